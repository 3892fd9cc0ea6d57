//! Snapshots of the standby's disks that show one moment of each VM.
//!
//! Replication is held for them, by the rule of `points::moment`.
//!
//! Each hold is one attempt, and its end is in the names of its snapshots. Those of a failed attempt stay until the test
//! is cleaned up: deleting a snapshot that is still being cut can take longer than the test.

use farshore_common::words::{self};
use farshore_common::{Seen, meta};
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::test_failover::TestFailoverStatus;
use farshore_site_recovery_api::{DRBDResource, VmRef, names};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::objects::{self, SNAPSHOT, text};
use super::{Decision, Failure, Next, SNAPSHOT_LIMIT, Step, TestContext, timeout};
use crate::drbd::hold::held_by_test;
use crate::points::moment::{self, Cut};

/// Longest time that replication is held for one attempt. A shorter one would not shorten the pause: the hold is
/// released once the snapshots are cut, and an attempt that expires begins again.
const HOLD: SignedDuration = SNAPSHOT_LIMIT;
/// No further VM is held while so many disks are. A snapshot controller takes seconds for each, so the holds of a large
/// group would expire in its queue.
const DISKS_AT_ONCE: usize = 16;

/// Name of what is made of the snapshot of a volume. The names of its snapshots begin with it.
pub(super) fn name(ctx: &TestContext, resource: &DRBDResource, volume: &DRBDVolumeSpec) -> String {
    let resource = meta::name(&resource.metadata);
    format!(
        "test-{}-{}-{}",
        names::test_mark(ctx.uid()),
        names::hash_of_resource(resource),
        volume.index
    )
}

/// Name of the snapshot of a volume that was cut within a hold.
pub(super) fn taken(status: &TestFailoverStatus, vm: &VmRef, name: &str) -> Option<String> {
    let path = format!("{}/{name}", vm.namespace);
    let mut attempts = status
        .snapshots
        .iter()
        .filter_map(|s| s.strip_prefix(path.as_str()));
    // A further digit would belong to the index of another volume.
    let attempt = attempts.rfind(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))?;
    Some(format!("{name}{attempt}"))
}

/// The VolumeSnapshotClass for volumes of a storage class.
pub(super) fn class(ctx: &TestContext, storage_class: &str) -> Option<String> {
    let classes = ctx.seen.target.storage_classes.present()?;
    let all = ctx.seen.target.snapshot_classes.present()?;
    moment::class(classes, all, storage_class)
}

fn resource<'a>(ctx: &'a TestContext, vm: &VmRef) -> Option<&'a DRBDResource> {
    ctx.seen.target.resources.present()?.get(vm)
}

/// Whether the snapshots of all VMs were cut while they were held.
pub(super) fn are_taken(ctx: &TestContext, status: &TestFailoverStatus) -> bool {
    !status.snapshots.is_empty() && ctx.vms.iter().all(|vm| is_taken(ctx, status, vm))
}

/// The same for one VM.
pub(super) fn is_taken(ctx: &TestContext, status: &TestFailoverStatus, vm: &VmRef) -> bool {
    resource(ctx, vm).is_some_and(|r| {
        let mut volumes = r.spec.volumes.iter();
        volumes.all(|v| taken(status, vm, &name(ctx, r, v)).is_some())
    })
}

/// Steps that let replication go on wherever this test may hold it.
pub(super) fn let_go(ctx: &TestContext) -> Vec<Step> {
    let resources = ctx.seen.target.resources.present();
    let held = resources
        .into_iter()
        .flatten()
        .filter(|(_, r)| held_by_test(r).is_some());
    held.map(|(_, r)| hold(r, None)).collect()
}

fn hold(resource: &DRBDResource, until: Option<Time>) -> Step {
    let meta = &resource.metadata;
    Step::Hold {
        resource: (
            meta.namespace.clone().unwrap_or_default(),
            meta.name.clone().unwrap_or_default(),
        ),
        until,
        resource_version: meta.resource_version.clone(),
    }
}

/// `Snapshotting`: takes them, and begins again with a VM whose hold was over too early.
pub(super) fn take(ctx: &TestContext, decision: &mut Decision) -> Next {
    let mut steps = vec![];
    let mut waits = vec![];
    let mut held_disks = 0;
    for vm in &ctx.vms {
        let Some(resource) = resource(ctx, vm) else {
            waits.push(format!(
                "VM {vm} has no DRBDResource on cluster {}",
                ctx.target
            ));
            continue;
        };
        if !is_taken(ctx, &decision.status, vm) {
            if held_disks >= DISKS_AT_ONCE && held_by_test(resource).is_none() {
                continue;
            }
            match of_vm(ctx, vm, resource) {
                Ok(taken) => decision.status.snapshots.extend(taken),
                Err((wait, due)) => {
                    held_disks += resource.spec.volumes.len();
                    waits.push(wait);
                    steps.extend(due);
                    continue;
                }
            }
        }
        if held_by_test(resource).is_some() {
            steps.push(hold(resource, None));
        }
    }
    if waits.is_empty() {
        decision.steps.extend(steps);
        return Next::Done;
    }
    if timeout::has_stalled(ctx, decision, SNAPSHOT_LIMIT * 2) {
        let message = format!(
            "Timed out after {} s waiting for the snapshots: {}.",
            2 * SNAPSHOT_LIMIT.as_secs(),
            words::list(&waits)
        );
        return Next::Fail(Failure::new(condition::SNAPSHOT_TIMEOUT, message));
    }
    Next::Wait(words::list(&waits), steps)
}

/// The snapshots of one VM, as `namespace/name`, or what they wait for and what is due.
fn of_vm(
    ctx: &TestContext,
    vm: &VmRef,
    resource: &DRBDResource,
) -> Result<Vec<String>, (String, Vec<Step>)> {
    let Seen::Present(made) = &ctx.seen.target.made else {
        return Err(("the objects of the test cannot be read".into(), vec![]));
    };
    let not_held = |due: Vec<Step>| {
        (
            format!("replication of VM {vm} to {} is not held yet", ctx.target),
            due,
        )
    };
    let named = |volume: &DRBDVolumeSpec| name(ctx, resource, volume);
    let find = |name: &str| made.get(SNAPSHOT, &vm.namespace, name);
    match moment::cut_held(resource, HOLD, ctx.now, named, find) {
        Cut::Hold(until) => Err(not_held(vec![hold(resource, Some(until))])),
        Cut::NotHeld => Err(not_held(vec![])),
        Cut::Create(missing) => {
            let steps = missing.into_iter().map(|(name, volume)| {
                let metadata =
                    json!({ "name": name, "namespace": vm.namespace, "labels": ctx.labels() });
                Step::Create(moment::manifest(
                    metadata,
                    class(ctx, &volume.storage_class),
                    volume,
                ))
            });
            Err((
                format!("the snapshots of VM {vm} are not created yet"),
                steps.collect(),
            ))
        }
        Cut::Pending(uncut) => {
            let error = match text(uncut, "/status/error/message") {
                "" => String::new(),
                error => format!(" ({error})"),
            };
            Err((
                format!("{} is not taken yet{error}", objects::title(uncut)),
                vec![],
            ))
        }
        Cut::Done(all) => Ok(all.into_iter().map(farshore_common::object::path).collect()),
    }
}

/// Deletes an object that was seen.
pub(super) fn delete(object: &Value) -> Step {
    let some = |path| Some(text(object, path).to_owned()).filter(|t| !t.is_empty());
    Step::Delete {
        api_version: text(object, "/apiVersion").into(),
        kind: text(object, "/kind").into(),
        namespace: some("/metadata/namespace"),
        name: text(object, "/metadata/name").into(),
        uid: some("/metadata/uid"),
    }
}
