//! The local group controller: mirrors of ProtectionGroups, and the VMs that they name. It writes
//! the run state of group members and the mirrors' status; nothing else does.

mod observe;

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::Note;
use farshore_common::kubevirt::{RunStrategy, Vm};
use farshore_runtime::frame::{Controller, Evidence, Pace};
use farshore_runtime::reconcile::{During, ReconcileError, Requeue};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::protection_group::{
    CurrentState, DesiredState, ProtectionGroupStatus,
};
use farshore_site_recovery_core::group::local::{self, Decision, Member, Observed, Step};
use farshore_site_recovery_core::group::{is_mirror, on_site};
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::replication::is_stale;
use futures::{StreamExt, TryStreamExt};
use kube::ResourceExt;
use observe::{INSTANCES, VMS};
use serde_json::Value;

use crate::context::Context;

/// The fields of a status that only report progress.
const PROGRESS: &[&str] = &["message", "readyVMs", "vms"];
/// VMs of one decision at a time.
const WRITES: usize = 16;
/// Pause after a live read has contradicted the cache.
const AFTER_STALE_READ: Duration = Duration::from_millis(500);

/// The controller of this cluster's ProtectionGroups.
pub fn controller(cx: &Context) -> Controller {
    Controller::new(cx, |cx, group| Box::pin(reconcile(cx, group)))
        .paced_by(pace)
        .named(managers::PROTECTION_GROUP)
        .concurrency(4)
}

/// A start ends a downtime, and a stop begins one.
fn pace(group: &ProtectionGroup) -> Pace {
    let starts = group.spec.desired_state == DesiredState::Running;
    // Each member has a VM and an instance.
    Pace::of_group(2 * group.spec.members.len()).first(starts.into())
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
    let rests_on = evidence(&seen, &decision);
    cx.rests_on(rests_on).await;
    if rests_on == Evidence::NONE && !may_start(cx, &seen, &decision.steps).await? {
        return Ok(Requeue::After(AFTER_STALE_READ));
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
    // Whoever waits for a VM whose node is lost acts on the states of the others.
    let is_paced = !seen.members.iter().any(has_lost_agent);
    groups
        .progress(if is_paced { PROGRESS } else { &[] })
        .patch_status(&mut metadata, &seen.group.status, &decision.status)
        .await?;
    acted.map(|()| decision.requeue.into())
}

/// Whether it runs, and would be started again if its guest had just shut down.
fn runs_always(member: &Member) -> bool {
    let always = |vm: &Value| Vm(vm).run_strategy() == RunStrategy::Always;
    member.instance.is_some() && member.object.as_deref().is_some_and(always)
}

fn has_lost_agent(member: &Member) -> bool {
    member.resource.as_deref().is_some_and(is_stale)
}

/// What is read live before a decision is written. A start has [`may_start`] instead: VMs start in many small
/// batches, as their disks are promoted.
fn evidence(seen: &Observed, decision: &Decision) -> Evidence {
    let (old, new) = (seen.group.status.as_ref(), &decision.status);
    let claim = |s: &ProtectionGroupStatus| (s.current_state, s.observed_generation);
    let is_new = old.map(claim) != Some(claim(new));
    let only = |to| decision.steps.iter().all(|step| step.to == Some(to));
    match (seen.group.spec.desired_state, new.current_state) {
        _ if decision.steps.is_empty() && old == Some(new) => Evidence::NONE,
        // A failover of some members waits for their own states, and not for the group's.
        _ if !seen.group.spec.stopped_vms.is_empty() => Evidence::ALL,
        (desired, _) if !only(desired) => Evidence::ALL,
        (_, Some(CurrentState::Unknown) | None) => Evidence::ALL,
        (DesiredState::Stopped, state) => {
            let is_awaited = (is_new && state == Some(CurrentState::Stopped))
                || seen.members.iter().any(has_lost_agent);
            let of_report = if is_awaited {
                VMS | INSTANCES
            } else {
                Evidence::NONE
            };
            match (
                decision.steps.is_empty(),
                seen.members.iter().all(runs_always),
            ) {
                (true, _) => of_report,
                (false, true) => of_report | Evidence::OWN,
                // A stop records whether the guest was running, and waits for the start orders after it.
                (false, false) => of_report | Evidence::OWN | INSTANCES,
            }
        }
        (DesiredState::Running, Some(CurrentState::Running)) if !decision.steps.is_empty() => {
            Evidence::ALL
        }
        (DesiredState::Running, Some(CurrentState::Running)) if is_new => INSTANCES,
        _ => Evidence::NONE,
    }
}

/// Whether live reads find the mirror as it was seen, and the disks of each VM that starts Primary.
async fn may_start(cx: &Context, seen: &Observed, steps: &[Step]) -> Result<bool, ReconcileError> {
    if steps.is_empty() {
        return Ok(true);
    }
    let starts = BTreeSet::from_iter(steps.iter().map(|step| &step.vm));
    let members = seen.members.iter().filter(|m| starts.contains(&m.vm));
    let reads = Vec::from_iter(members.map(|member| is_primary(cx, member)));
    let reads = futures::stream::iter(reads).buffered(WRITES);
    let all: Vec<bool> = reads.try_collect().await?;
    let mirrors = cx.live().unwatched().beside(&seen.group).shared();
    let live = mirrors.get(&seen.group.name_any()).await?;
    Ok(!all.contains(&false)
        && live.is_some_and(|live| live.resource_version() == seen.group.resource_version()))
}

/// Whether a live read finds the VM's disks Primary here.
async fn is_primary(cx: &Context, member: &Member) -> Result<bool, ReconcileError> {
    let Some(resource) = member.resource.as_deref() else {
        return Ok(false);
    };
    let live = cx.live().unwatched().beside(resource).shared();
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
