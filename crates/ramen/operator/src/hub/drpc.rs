//! The reconciler of DRPlacementControls.

use std::time::Duration;

use farshore_common::meta::{self, path};
use farshore_common::{CauseKind, Note};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::AVAILABLE;
use farshore_ramen_api::hub_copy::RECOVERING;
use farshore_ramen_api::meta::finalizers;
use farshore_ramen_core::drpc::{
    Observed, Step, decide, is_namespace, lacks_permission_to_label, unobserved,
};
use farshore_ramen_core::migrate;
use farshore_runtime::frame::{Evidence, Pace};
use farshore_runtime::reconcile::Requeue;
use serde_json::json;

use super::transport::RemoteObject;
use super::{Context, observe, volsync_key};
use crate::{Result, shared};

/// Pause after a step failed. It does not grow: somebody is waiting for this application.
const RETRY: Duration = Duration::from_secs(3);
/// Time between two looks at a DRPC that a newer hub has taken over.
const SUPERSEDED: Duration = Duration::from_mins(10);

/// An application that may be down goes before one that runs and only cleans up.
pub(super) fn pace(drpc: &DRPlacementControl) -> Pace {
    let runs = drpc.condition(AVAILABLE).is_some_and(|it| {
        it.status == "True" && it.observed_generation == drpc.metadata.generation
    });
    Pace::default().first((!runs).into())
}

pub(super) async fn reconcile(cx: &Context, drpc: DRPlacementControl) -> Result<Requeue> {
    if !meta::annotation(&drpc.metadata, RECOVERING).is_empty() {
        return Ok(Requeue::Change);
    }
    let own = path(&drpc.metadata);
    let done = Box::pin(once(cx, drpc)).await;
    match done {
        Ok(requeue) => Ok(Requeue::After(requeue)),
        Err(error) if error.is_conflict() => Ok(Requeue::After(RETRY / 15)),
        Err(error) => {
            tracing::warn!(drpc = own, %error, "reconcile failed; retrying in {} s", RETRY.as_secs());
            Ok(Requeue::After(RETRY))
        }
    }
}

async fn once(cx: &Context, mut drpc: DRPlacementControl) -> Result<Duration> {
    let frame = &cx.frame;
    let mut o = match Box::pin(observe::drpc(cx, drpc.clone())).await {
        Ok(o) => o,
        Err(error) if error.is_conflict() || error.0.kind == CauseKind::Unreachable => {
            return Err(error);
        }
        Err(error) => {
            let status = unobserved(&drpc, &error.0, frame.now());
            frame.write_status(&mut drpc, &status).await?;
            return Err(error);
        }
    };
    let sites = o.policy.as_ref().map_or(&[][..], |it| &it.spec.dr_clusters);
    // One site is enough: the placement and the other site's VRG belong to the same application.
    if let Some(newer) = cx.state.claims.newer_hub(frame, sites).await? {
        let status = newer.drpc_status(&o.drpc, frame.now());
        frame.write_status(&mut o.drpc, &status).await?;
        return Ok(SUPERSEDED);
    }
    if let Some(pause) = cx.state.polling.adjust(cx.state.transport, &o).await {
        return Ok(pause);
    }
    let mut decision = decide(&o, frame.now());
    let mut _first_member_lock = None;
    if decision.joins_group()
        && o.peers.iter().all(|peer| peer.deleted)
        && let Some(group) = o.asks_group()
    {
        // The first member decides on which cluster the group is primary. So one at a time, and on what is true now.
        _first_member_lock = Some(cx.state.first_member_lock.lock().await);
        o.peers = cx.state.peers.live(frame, &group).await?;
        decision = decide(&o, frame.now());
    }
    // All that a status is made from is this process's own write, a user's edit, or a view, which may be of any age.
    if decision.steps.is_empty() {
        frame.rests_on(Evidence::NONE).await;
    }
    let written = frame.write_status(&mut o.drpc, &decision.status).await;
    if let Err(error) = &written {
        // No condition can carry this one.
        let is_new = o.last_error.as_ref() != Some(&error.0);
        if is_new && !error.is_conflict() && error.0.kind != CauseKind::Unreachable {
            let note = Note::warning("StatusNotWritten", error.to_string());
            frame.publish(&o.drpc, &[note]).await;
            frame.record_steps(&written);
        }
    }
    written?;
    frame.publish(&o.drpc, &decision.notes).await;
    let done = Box::pin(act(cx, &mut o, &decision.steps)).await;
    frame.record_steps(&done);
    match done {
        Err(error)
            if o.last_error.as_ref() == Some(&error.0) && lacks_permission_to_label(&error.0) =>
        {
            Ok(decision.requeue)
        }
        // The status still shows the error.
        Ok(()) if o.last_error.is_some() => Ok(RETRY / 15),
        done => done.map(|()| decision.requeue),
    }
}

async fn act(cx: &Context, o: &mut Observed, steps: &[Step]) -> Result<()> {
    let (frame, meta) = (&cx.frame, o.drpc.metadata.clone());
    let (namespace, name) = meta::namespace_and_name(&meta);
    let drpcs = frame.own::<DRPlacementControl>(namespace);
    let vrg = RemoteObject::vrg(&meta, o.namespace().unwrap_or_default());
    let namespace_of = |name: &str| RemoteObject::namespace(&meta, name);
    // What one cluster refuses must not keep the other from being told, nor the placement from being written: each step is
    // justified by what was observed, not by the step before.
    let (mut result, mut labelled) = (Ok(()), Ok(()));
    for step in steps {
        match step {
            Step::AddFinalizer => frame.add_finalizer(&mut o.drpc, finalizers::DRPC).await?,
            Step::RemoveFinalizer if result.is_ok() => {
                frame
                    .remove_finalizer(&mut o.drpc, finalizers::DRPC)
                    .await?
            }
            Step::RemoveFinalizer => {}
            Step::PatchMetadata(marks) => drpcs.merge(name, &json!({"metadata": marks})).await?,
            Step::Delete => drpcs.delete(name).await?,
            Step::Write(write) => shared::write(frame, write).await?,
            Step::Namespace {
                cluster,
                name,
                manifest,
            } => match cx
                .to(cluster)
                .send(&namespace_of(name), manifest.clone())
                .await
            {
                Err(error) if lacks_permission_to_label(&error.0) => labelled = Err(error),
                sent => result = result.and(sent),
            },
            Step::CreateNamespace(cluster, name) => {
                result = result.and(cx.to(cluster).create(&namespace_of(name)).await)
            }
            Step::ForgetNamespace(cluster, name) => {
                result = result.and(cx.to(cluster).forget(&namespace_of(name)).await)
            }
            Step::Send(cluster, wish) => {
                let site = o.sites.iter().find(|site| site.name == *cluster);
                let manifest = migrate::vrg_for_site(wish, site.and_then(|it| it.view.present()));
                result = result.and(cx.to(cluster).send(&vrg, json!(manifest)).await)
            }
            Step::SendKey { cluster, namespace } => {
                result = result.and(Box::pin(volsync_key::send(cx, cluster, namespace)).await)
            }
            Step::Withdraw(cluster) => result = result.and(cx.to(cluster).withdraw(&vrg).await),
            Step::CleanUp(cluster) => {
                let (link, named) = (cx.to(cluster), &o.drpc.spec.protected_namespaces);
                for name in named.iter().map(String::as_str).chain(o.namespace()) {
                    if is_namespace(name) {
                        link.forget(&namespace_of(name)).await?;
                    }
                }
                link.forget(&vrg).await?;
                link.release(&vrg).await?;
            }
        }
    }
    result.and(labelled)
}
