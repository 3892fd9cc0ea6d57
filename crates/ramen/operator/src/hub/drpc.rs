//! The reconciler of DRPlacementControls.

use std::time::Duration;

use farshore_common::meta::{self, path};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::meta::finalizers;
use farshore_ramen_core::drpc::{Observed, Step, decide};
use farshore_runtime::reconcile::Requeue;
use serde_json::json;

use super::transport::RemoteObject;
use super::{Context, observe};
use crate::{Result, shared};

/// Pause after a step failed. It does not grow: somebody is waiting for this application.
const RETRY: Duration = Duration::from_secs(3);

pub(super) async fn reconcile(cx: &Context, drpc: DRPlacementControl) -> Result<Requeue> {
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

async fn once(cx: &Context, drpc: DRPlacementControl) -> Result<Duration> {
    let mut o = Box::pin(observe::drpc(cx, drpc)).await?;
    let decision = decide(&o, cx.frame.now());
    cx.frame.write_status(&mut o.drpc, &decision.status).await?;
    cx.frame.publish(&o.drpc, &decision.notes).await;
    let done = Box::pin(act(cx, &mut o, &decision.steps)).await;
    cx.frame.record_steps(&done);
    done.map(|()| decision.requeue)
}

async fn act(cx: &Context, o: &mut Observed, steps: &[Step]) -> Result<()> {
    let (frame, meta) = (&cx.frame, o.drpc.metadata.clone());
    let (namespace, name) = meta::namespace_and_name(&meta);
    let vrg = RemoteObject::vrg(&meta, o.namespace().unwrap_or_default());
    let namespaces: Vec<RemoteObject> = o
        .namespaces()
        .into_iter()
        .map(|name| RemoteObject::namespace(&meta, name))
        .collect();
    // What one cluster refuses must not keep the other from being told, nor the placement from being written: each step is
    // justified by what was observed, not by the step before.
    let mut result = Ok(());
    for step in steps {
        match step {
            Step::AddFinalizer => frame.add_finalizer(&mut o.drpc, finalizers::DRPC).await?,
            Step::RemoveFinalizer if result.is_ok() => {
                frame
                    .remove_finalizer(&mut o.drpc, finalizers::DRPC)
                    .await?
            }
            Step::RemoveFinalizer => {}
            Step::PatchMetadata(marks) => {
                frame
                    .own::<DRPlacementControl>(namespace)
                    .merge(name, &json!({"metadata": marks}))
                    .await?
            }
            Step::Delete => {
                frame
                    .own::<DRPlacementControl>(namespace)
                    .delete(name)
                    .await?
            }
            Step::Write(write) => shared::write(frame, write).await?,
            Step::Namespace { cluster, name } => {
                result = result.and(
                    cx.to(cluster)
                        .send(&RemoteObject::namespace(&meta, name), json!({}))
                        .await,
                )
            }
            Step::Send(cluster, wish) => {
                result = result.and(cx.to(cluster).send(&vrg, json!(wish)).await)
            }
            Step::Withdraw(cluster) => result = result.and(cx.to(cluster).withdraw(&vrg).await),
            Step::CleanUp(cluster) => {
                for object in namespaces.iter().chain([&vrg]) {
                    cx.to(cluster).forget(object).await?;
                }
            }
        }
    }
    result
}
