//! The local group controller: mirrors of ProtectionGroups, and the VMs that they name. It writes
//! the run state of group members and the mirrors' status; nothing else does.

mod observe;

use std::time::Duration;

use farshore_common::Note;
use farshore_runtime::frame::{Controller, Pace};
use farshore_runtime::reconcile::{During, ReconcileError, Requeue};
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::{ProtectionGroup, VmRef};
use farshore_site_recovery_core::group::local::{self, Decision, Member, Observed, Step};
use farshore_site_recovery_core::group::{is_mirror, on_site};
use farshore_site_recovery_core::kinds::VM;
use futures::{StreamExt, TryStreamExt};
use kube::ResourceExt;
use serde_json::Value;

use crate::context::Context;

/// VMs of one decision at a time.
const WRITES: usize = 16;
/// Pause after a live read has contradicted the cache.
const AFTER_STALE_READ: Duration = Duration::from_millis(500);

/// The controller of this cluster's ProtectionGroups.
pub fn controller(cx: &Context) -> Controller {
    let pace = |group: &ProtectionGroup| Pace {
        members: group.spec.members.len(),
        ..Pace::default()
    };
    Controller::with_pace(cx, pace, |cx, group| Box::pin(reconcile(cx, group)))
        .named(managers::PROTECTION_GROUP)
        .concurrency(4)
}

async fn reconcile(cx: &Context, group: ProtectionGroup) -> Result<Requeue, ReconcileError> {
    // Deleting a mirror leaves its VMs as they are.
    if group.metadata.deletion_timestamp.is_some() {
        return Ok(Requeue::Change);
    }
    let (groups, mut metadata) = (cx.beside(&group), group.metadata.clone());
    if !is_mirror(&group) {
        if let Some(status) = on_site::status(&group, cx.now()) {
            groups
                .patch_status(&mut metadata, &group.status, &status)
                .await?;
        }
        return Ok(Requeue::Change);
    }
    let seen = observe::observe(cx, group).await?;
    let decision = local::decide(&seen, cx.now());
    if cx.has_used_cache() && only_starts(&seen, &decision) {
        if !may_start(cx, &seen, &decision.steps).await? {
            return Ok(Requeue::After(AFTER_STALE_READ));
        }
        cx.trust_cache();
    }
    let acted = act(cx, &decision.steps).await;
    cx.publish(&seen.group, &decision.notes).await;
    if let Some(error) = acted.as_ref().err().filter(|error| !error.is_conflict()) {
        cx.publish(
            &seen.group,
            &[Note::warning("VMWriteFailed", error.to_string())],
        )
        .await;
    }
    groups
        .patch_status(&mut metadata, &seen.group.status, &decision.status)
        .await?;
    acted.map(|()| decision.requeue.into())
}

/// Whether the decision only starts VMs, and reports that the group is on its way. VMs start in many small batches, as their
/// disks are promoted, and a live read of all members for each batch would take longer than the starts.
fn only_starts(seen: &Observed, decision: &Decision) -> bool {
    let starts = |step: &Step| step.to == Some(DesiredState::Running);
    seen.group.spec.desired_state == DesiredState::Running
        && matches!(
            decision.status.current_state,
            Some(CurrentState::Stopped | CurrentState::Mixed)
        )
        && decision.steps.iter().all(starts)
}

/// Whether live reads find the mirror as it was seen, and the disks of each VM that starts Primary.
async fn may_start(cx: &Context, seen: &Observed, steps: &[Step]) -> Result<bool, ReconcileError> {
    if steps.is_empty() {
        return Ok(true);
    }
    let reads = Vec::from_iter(steps.iter().map(|step| is_primary(cx, seen, &step.vm)));
    let reads = futures::stream::iter(reads).buffered(WRITES);
    let all: Vec<bool> = reads.try_collect().await?;
    let mirrors = cx.live().unwatched().beside(&seen.group);
    let live = mirrors.get(&seen.group.name_any()).await?;
    Ok(!all.contains(&false)
        && live.is_some_and(|live| live.resource_version() == seen.group.resource_version()))
}

/// Whether a live read finds the VM's disks Primary here.
async fn is_primary(cx: &Context, seen: &Observed, vm: &VmRef) -> Result<bool, ReconcileError> {
    let member = seen.members.iter().find(|member| member.vm == *vm);
    let Some(resource) = member.and_then(|member| member.resource.as_ref()) else {
        return Ok(false);
    };
    let live = cx.live().unwatched().beside(resource);
    let member = Member {
        resource: live.get(&resource.name_any()).await?,
        ..Member::default()
    };
    Ok(local::not_primary(&member).is_none())
}

/// Runs the steps side by side. One that fails does not stop the others; the first error is returned.
async fn act(cx: &Context, steps: &[Step]) -> Result<(), ReconcileError> {
    let writes = Vec::from_iter(steps.iter().map(|step| async move {
        let written = cx
            .local::<Value>(VM, &step.vm.namespace)
            .merge(&step.vm.name, &step.patch)
            .await;
        written.during(match step.to {
            Some(to) => format!("making VirtualMachine {} {to}", step.vm),
            None => format!("keeping the run strategy of VirtualMachine {}", step.vm),
        })
    }));
    let results: Vec<Result<(), ReconcileError>> = futures::stream::iter(writes)
        .buffered(WRITES)
        .collect()
        .await;
    results.into_iter().collect()
}
