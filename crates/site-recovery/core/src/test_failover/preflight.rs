//! What a test covers, and whether it can run at all.

use std::collections::BTreeSet;

use farshore_common::Seen;
use farshore_common::words::{self};
use farshore_site_recovery_api::conditions::request::{REPLICAS_DIFFER, REPLICAS_VERIFIED};
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::failover_request::{FailoverVmStatus, VmFailoverPhase};
use farshore_site_recovery_api::test_failover::{NetworkIsolation, TestPhase};
use farshore_site_recovery_api::{DRBDResource, VmRef, restore};

use super::{
    Decision, Failure, Next, Observed, SNAPSHOT_LIMIT, TestContext, isolation, point, snapshots,
    test_networks, timeout,
};
use crate::activity::{Activities, Activity, Lock, Running};
use crate::drbd::hold::held_by_test;
use crate::drbd::node_move::MOVING_NODE;
use crate::failover::resolve_members;

/// The cluster that runs the group, or the VMs that the test names.
fn active(seen: &Observed) -> Option<&str> {
    let mut all = seen.requests.iter();
    let named = all.find(|r| seen.test.spec.vm_names.contains(&r.spec.vm_name));
    let first = named.or(seen.requests.first())?;
    Some(&first.spec.source_cluster)
}

fn begun_on(seen: &Observed) -> Option<&str> {
    seen.test.status.as_ref()?.target_cluster.as_deref()
}

/// The cluster that the test runs on: the one that it began on, whatever the group does since; else the one that it
/// names; else that of its point; else the group's standby. Empty when there is none.
pub fn target(seen: &Observed) -> &str {
    let mut clusters = seen.zone.iter().flat_map(|z| z.cluster_names());
    let standby = || clusters.find(|c| active(seen).is_some_and(|active| active != *c));
    let point = seen.group.as_ref().zip(seen.test.point());
    let point = point.and_then(|(group, point)| restore::find(group, point, None).ok());
    begun_on(seen)
        .or(seen.test.spec.target_cluster.as_deref())
        .or(point.map(|it| it.site.as_str()))
        .or_else(standby)
        .unwrap_or_default()
}

/// Finds the VMs that are copied.
pub(super) fn choose(ctx: &mut TestContext) -> Result<(), Failure> {
    let (seen, spec) = (ctx.seen, &ctx.seen.test.spec);
    let named = &spec.protection_group_ref.name;
    let Some(group) = &seen.group else {
        let message = format!(
            "ProtectionGroup {}/{named} does not exist. Create a new TestFailover for an existing group.",
            ctx.hub_namespace()
        );
        return Err(Failure::new(condition::GROUP_NOT_FOUND, message));
    };
    let clusters: Vec<&str> = seen.zone.iter().flat_map(|z| z.cluster_names()).collect();
    let (members, _) = resolve_members(group, &seen.requests);
    if members.is_empty() {
        // Whether one comes under protection is waited for.
        return Ok(());
    }
    if !clusters.contains(&ctx.target.as_str()) {
        let message = format!(
            "Cluster {:?} is not in the zone, which has {}.",
            ctx.target,
            clusters.join(" and ")
        );
        return Err(Failure::new(condition::UNKNOWN_CLUSTER, message));
    }
    let mut all: Vec<VmRef> = members.iter().map(|m| m.vm()).collect();
    if !spec.vm_names.is_empty() {
        let unknown: Vec<&String> = spec
            .vm_names
            .iter()
            .filter(|n| !all.iter().any(|vm| vm.name == **n))
            .collect();
        if !unknown.is_empty() {
            let message = format!(
                "spec.vmNames lists {}, which ProtectionGroup {named} does not protect.",
                words::list(&unknown)
            );
            return Err(Failure::new(condition::VM_NOT_FOUND, message));
        }
        all.retain(|vm| spec.vm_names.contains(&vm.name));
    }
    if let Some(name) = seen.test.point() {
        if begun_on(seen).is_none() {
            restore::find(group, name, spec.target_cluster.as_deref())
                .map_err(|problem| Failure::new(restore::POINT_NOT_FOUND, problem))?;
        }
        all = point::vms(ctx, name, all)?;
    } else if begun_on(seen).is_none() && active(seen) == Some(ctx.target.as_str()) {
        let message = format!(
            "ProtectionGroup {named} is running on {}, and a test runs on the standby cluster. Omit spec.targetCluster.",
            ctx.target
        );
        return Err(Failure::new(condition::ALREADY_ACTIVE, message));
    } else if begun_on(seen).is_none()
        && (group.status.as_ref()).is_some_and(|it| !it.away_vms.is_empty())
        && let Some(there) =
            (members.iter()).find(|m| m.spec.source_cluster == ctx.target && all.contains(&m.vm()))
    {
        let message = format!(
            "ProtectionGroup {named} is on two clusters, and VM {} runs on {}, where the test would run. List the VMs of one cluster in spec.vmNames, or fail the group over to one cluster first.",
            there.vm(),
            ctx.target
        );
        return Err(Failure::new(condition::ALREADY_ACTIVE, message));
    }
    // A test keeps the VMs that it began with. A later member would be snapshotted and started after the test has passed.
    if let Some(status) = &seen.test.status
        && !status.vm_statuses.is_empty()
    {
        let begun = status.vm_statuses.iter();
        let begun = BTreeSet::from_iter(begun.map(|it| (&it.vm_namespace, &it.vm_name)));
        all.retain(|vm| begun.contains(&(&vm.namespace, &vm.name)));
        if all.is_empty() {
            let message = format!("ProtectionGroup {named} no longer has a VM of this test.");
            return Err(Failure::new(condition::VM_NOT_FOUND, message));
        }
    }
    ctx.vms = all;
    Ok(())
}

/// The test has run before, and came back from a backup or from Git.
pub(super) fn restored(seen: &Observed, phase: TestPhase) -> Option<Failure> {
    let origin = seen.origin();
    let mirror = Vec::from_iter(seen.target.mirror.present());
    let message = origin
        .restored_from_backup(seen.test.status.is_none())
        .or_else(|| origin.applied_again(&mirror))?;
    (phase != TestPhase::CleaningUp).then(|| Failure::new(condition::RESTORED, message))
}

/// The FailoverRequest that moves the group now.
pub(super) fn failover_that_runs(ctx: &TestContext) -> Option<String> {
    let runs = |f: &&farshore_site_recovery_api::FailoverRequest| {
        let state = f.status.as_ref().and_then(|s| s.state);
        f.status.as_ref().is_some_and(|s| s.lock.is_some())
            && state.is_some_and(|s| !s.is_terminal(f.spec.queue))
    };
    let lock = Lock::held_by(ctx.seen.failovers.iter().find(runs)?);
    lock.preempts(Activity::Test).then_some(lock.holder)
}

/// What keeps the test from holding a VM's replication. The primary's site is not read, so its move is known from the request.
fn blocker(ctx: &TestContext, standby: &DRBDResource) -> Option<Running> {
    let vm = standby.vm();
    let request = ctx
        .seen
        .requests
        .iter()
        .find(|it| it.spec.vm_name == vm.name && it.spec.vm_namespace == vm.namespace)?;
    // A holder of the lock has ended the test already.
    let mut all = Activities::on_hub(
        &Seen::Absent,
        request,
        Seen::Present(standby),
        Seen::Absent,
        ctx.now,
    );
    all.remove(Activity::Test);
    let node_move = request.condition(MOVING_NODE);
    all.add_if(
        Activity::MovePrimary,
        node_move.is_some_and(|it| it.status == "True"),
    );
    all.blocker(Activity::Test)
}

/// `Pending`: whether every disk is whole, still, and of a kind that can be snapshotted.
pub(super) fn ready(ctx: &TestContext, decision: &mut Decision) -> Next {
    let has_point = ctx.seen.test.point().is_some() && begun_on(ctx.seen).is_some();
    if has_point || snapshots::are_taken(ctx, &decision.status) {
        return Next::Done;
    }
    let waits = match lacks(ctx, decision) {
        Next::Done => {
            decision.status.target_cluster = Some(ctx.target.clone());
            decision.status.test_namespace = Some(ctx.namespace.clone());
            if decision.status.vm_statuses.is_empty() {
                decision.status.vm_statuses = ctx.vms.iter().map(pending).collect();
            }
            return Next::Done;
        }
        Next::Fail(failure) => return Next::Fail(failure),
        Next::Wait(waits, _) => waits,
    };
    if timeout::has_stalled(ctx, decision, SNAPSHOT_LIMIT) {
        let message = format!(
            "Timed out after {} s waiting to take snapshots: {waits}.",
            SNAPSHOT_LIMIT.as_secs()
        );
        return Next::Fail(Failure::new(condition::SNAPSHOT_TIMEOUT, message));
    }
    Next::Wait(waits, vec![])
}

fn pending(vm: &VmRef) -> FailoverVmStatus {
    FailoverVmStatus {
        vm_name: vm.name.clone(),
        vm_namespace: vm.namespace.clone(),
        phase: VmFailoverPhase::Pending,
        message: None,
        start_time: None,
        end_time: None,
    }
}

fn lacks(ctx: &TestContext, decision: &Decision) -> Next {
    let not_yet = |why: String| Next::Wait(why, vec![]);
    let spec = &ctx.seen.test.spec;
    if spec.start_vms
        && spec.network_isolation == NetworkIsolation::Isolated
        && !isolation::is_enforced(ctx)
    {
        let message = format!(
            "The test VMs could reach production, so nothing was started: the network of {} is not known to enforce NetworkPolicies (OVN-Kubernetes is). To start them without isolation, set spec.networkIsolation to None in a new TestFailover. To create only their disks, set spec.startVMs to false.",
            ctx.target
        );
        return Next::Fail(Failure::new(condition::CNI_NOT_SUPPORTED, message));
    }
    if let Err(failure) = test_networks::check(ctx) {
        return Next::Fail(failure);
    }
    let Seen::Present(resources) = &ctx.seen.target.resources else {
        return not_yet(format!("cluster {} has no DRBDResources", ctx.target));
    };
    for vm in &ctx.vms {
        let Some(resource) = resources.get(vm) else {
            return not_yet(format!(
                "VM {vm} has no DRBDResource on cluster {}",
                ctx.target
            ));
        };
        if ctx.seen.test.point().is_some() {
            continue;
        }
        let differs = ctx.seen.requests.iter().any(|request| {
            let verified = request.condition(REPLICAS_VERIFIED);
            request.vm() == *vm && verified.is_some_and(|it| it.reason == REPLICAS_DIFFER)
        });
        if differs {
            let message = format!(
                "Cannot test VM {vm}: its replicas differ, so replication would not resume after the test's snapshots. See the condition ReplicasVerified of its ProtectionRequest."
            );
            return Next::Fail(Failure::new(REPLICAS_DIFFER, message));
        }
        if resource.spec.options.strict {
            let message = format!(
                "Cannot test VM {vm}: it is in strict mode, so its writes would freeze while replication is held for the snapshots. Turn off spec.strict of its DRBDReplicationPolicy for the test, then create a new TestFailover."
            );
            return Next::Fail(Failure::new(condition::STRICT_MODE, message));
        }
        let status = resource.status.clone().unwrap_or_default();
        for volume in &resource.spec.volumes {
            if snapshots::class(ctx, &volume.storage_class).is_none() {
                let message = format!(
                    "Cannot take snapshots on {}: there is no VolumeSnapshotClass for the driver of StorageClass {} (volume {} of VM {vm}). Install one. Run: kubectl --context {} get volumesnapshotclass",
                    ctx.target, volume.storage_class, volume.name, ctx.target
                );
                return Next::Fail(Failure::new(condition::SNAPSHOTS_NOT_SUPPORTED, message));
            }
        }
        let has_begun = held_by_test(resource).is_some_and(|until| until > ctx.now)
            || snapshots::is_taken(ctx, &decision.status, vm);
        if !has_begun && let Some(other) = blocker(ctx, resource) {
            return not_yet(format!(
                "VM {vm} cannot be tested while {}. {}",
                other.cause(),
                other.advice()
            ));
        }
        let whole = status.disk_state == Some(DiskState::UpToDate)
            && status.connection_state == Some(ConnectionState::Connected);
        // A hold of ours is no trouble: it ends by itself. Nor is the resync after it.
        if !whole
            && resource.spec.held_until.is_none()
            && !snapshots::is_taken(ctx, &decision.status, vm)
        {
            let state = |s: Option<&'static str>| s.unwrap_or("not reported");
            return not_yet(format!(
                "the disks of VM {vm} on cluster {} are {} and their connection is {}",
                ctx.target,
                state(status.disk_state.map(DiskState::as_str)),
                state(status.connection_state.map(ConnectionState::as_str))
            ));
        }
    }
    match ctx.vms.is_empty() {
        true => not_yet("no VM of the group is protected".into()),
        false => Next::Done,
    }
}
