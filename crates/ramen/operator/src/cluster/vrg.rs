//! The reconciler of VolumeReplicationGroups.

use std::time::Duration;

use farshore_common::converge::Write;
use farshore_common::meta::{self, path};
use farshore_common::{CauseKind, same_but_for};
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::meta::{finalizers, labels};
use farshore_ramen_core::stored::Stored;
use farshore_ramen_core::vrg::{Decision, Observed, Step, decide, unobserved};
use farshore_ramen_core::{kinds, migrate};
use farshore_runtime::frame::Evidence;
use farshore_runtime::reconcile::Requeue;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::json;

use super::{Context, observe};
use crate::{ReconcileError, Result, shared};

/// Pause before a VRG looks again whose step was held back by a pod that is not its own: no watch tells it of that.
const HELD_BACK: Duration = Duration::from_secs(5);

/// Fields of the status whose change alone claims nothing new.
const ROUTINE: &[&str] = &[
    "conditions",
    "protectedPVCs",
    "pvcgroups",
    "removedPVCs",
    "observedGeneration",
    "observedSpec",
    "observedEpoch",
    "lastUpdateTime",
    "prepareForFinalSyncComplete",
    "finalSyncComplete",
    "lastGroupSyncTime",
    "lastGroupSyncDuration",
    "lastGroupSyncBytes",
];

pub(super) async fn reconcile(cx: &Context, vrg: VolumeReplicationGroup) -> Result<Requeue> {
    let (frame, mut vrg) = (&cx.frame, migrate::open_vrg(vrg));
    let mut o = match Box::pin(observe::vrg(cx, vrg.clone())).await {
        Ok(o) => o,
        Err(error) => {
            // The hub sees no log. An API server that is away cannot be told.
            if error.0.kind != CauseKind::Unreachable {
                let status = unobserved(&vrg, &error.0, frame.now());
                frame.write_status(&mut vrg, &status).await?;
            }
            return Err(error);
        }
    };
    let mut decision = decide(&o, frame.now());
    let mut _vgr_lock = None;
    if let Some(group) = o
        .global()
        .filter(|_| writes_shared(&decision))
        .map(str::to_owned)
    {
        // One VRG at a time, and on what is true now. Mostly a sibling has done it meanwhile.
        frame.confirm().await;
        _vgr_lock = Some(cx.state.vgr_lock.lock().await);
        observe::shared(frame, &mut o).await?;
        decision = decide(&o, frame.now());
        if writes_shared(&decision) {
            o.siblings = cx.state.siblings.live(frame, &group).await?;
            if !o.is_primary() && !o.is_deleted() {
                o.group_users = observe::group_users(frame, &group).await?;
                if o.demotes_group_for_relocation() {
                    o.bystanders = Box::pin(super::relocation::bystanders(frame, &group)).await?;
                }
            }
            decision = decide(&o, frame.now());
        }
    }
    if decision.steps.is_empty() && !claims_more(&o, &decision) {
        frame.rests_on(Evidence::NONE).await;
    }
    frame.write_status(&mut o.vrg, &decision.status).await?;
    frame.publish(&o.vrg, &decision.notes).await;
    let done = Box::pin(act(cx, &mut o, &decision.steps)).await;
    Box::pin(super::kube_objects::act(cx, &o, &decision.steps)).await;
    cx.frame.record_steps(&done);
    done.map(|()| {
        Requeue::After(if o.last_error.is_some() {
            // The status still quotes it.
            Duration::ZERO
        } else if o.group_users.is_empty() && o.bystanders.is_empty() {
            decision.requeue
        } else {
            HELD_BACK
        })
    })
}

/// Whether the status has something new that the hub or a sibling may act on: a state, or a condition that has become true
/// for this spec. Anything else can only make them wait.
fn claims_more(o: &Observed, decision: &Decision) -> bool {
    let (Some(old), new) = (&o.vrg.status, &decision.status) else {
        return true;
    };
    let is_known = |new: &Condition| {
        let same = |old: &Condition| {
            (&old.type_, &old.status, &old.reason) == (&new.type_, &new.status, &new.reason)
                && old.observed_generation == new.observed_generation
        };
        new.status != "True" || old.conditions.iter().any(same)
    };
    old.state != new.state
        || !same_but_for(ROUTINE, &json!(old), &json!(new))
        || old.protected_pvcs.len() != new.protected_pvcs.len()
        || !new.conditions.iter().all(is_known)
}

fn writes_shared(decision: &Decision) -> bool {
    decision
        .steps
        .iter()
        .any(|step| matches!(step, Step::WriteShared(_)))
}

async fn act(cx: &Context, o: &mut Observed, steps: &[Step]) -> Result<()> {
    let (frame, store, own) = (&cx.frame, cx.store(&o.config), path(&o.vrg.metadata));
    let failed =
        |profile: &str, why| ReconcileError::new(format!("writing to S3 profile {profile}: {why}"));
    // One store that fails, or one replication that is refused, must not keep the others from being written.
    let mut outcome = Ok(());
    for step in steps {
        // Also those that write to S3.
        frame.confirm().await;
        match step {
            Step::AddFinalizer => frame.add_finalizer(&mut o.vrg, finalizers::VRG).await?,
            Step::RemoveFinalizer => frame.remove_finalizer(&mut o.vrg, finalizers::VRG).await?,
            Step::KubeObjects(_) => {}
            Step::Join(group) => {
                let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
                let patch = json!({"metadata": {"labels": {labels::GLOBAL_VGR: group}}});
                frame
                    .own::<VolumeReplicationGroup>(namespace)
                    .merge(name, &patch)
                    .await?;
            }
            Step::Write(write @ Write::Create(kind, _)) if *kind == kinds::VR => {
                outcome = outcome.and(shared::write(frame, write).await);
            }
            Step::Write(write) | Step::WriteShared(write) => shared::write(frame, write).await?,
            Step::Store(profile, stored) => {
                outcome = outcome.and(
                    store
                        .replace(profile, &own, stored)
                        .await
                        .map_err(|why| failed(profile, why)),
                )
            }
            Step::DeleteStored(profile) => store
                .replace(profile, &own, &Stored::default())
                .await
                .map_err(|why| failed(profile, why))?,
        }
    }
    outcome
}
