//! Snapshots of the standby's disks that show one moment of each VM.
//!
//! Each disk is replicated over a connection of its own, so snapshots taken one after the other, or behind
//! connections that were dropped one after the other, could hold a write without the one before it on another disk:
//! a state that the VM never was in. So replication to all disks of a VM is held at one moment
//! (`DRBDResource.spec.heldUntil`), the snapshots are cut, and it goes on. The VM does not wait for that; what it
//! writes meanwhile is copied after. The hold ends by itself, whoever dies.

use farshore_common::Seen;
use farshore_common::conditions::whole_second;
use farshore_common::words::{self, moment};
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::test_failover::TestFailoverStatus;
use farshore_site_recovery_api::{DRBDResource, VmRef, names};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::made::{self, SNAPSHOT, text};
use super::{Decision, Failure, Next, SNAPSHOT_LIMIT, Scene, Step};

/// Longest time that replication is held for one attempt.
const HOLD: SignedDuration = SignedDuration::from_secs(60);
const DEFAULT_CLASS: &str = "snapshot.storage.kubernetes.io/is-default-class";

/// Name of the snapshot of a volume; what is made of it has the same.
pub(super) fn name(scene: &Scene, resource: &DRBDResource, volume: &DRBDVolumeSpec) -> String {
    let resource = resource.metadata.name.as_deref().unwrap_or_default();
    format!(
        "test-{}-{}-{}",
        names::test_mark(scene.uid()),
        names::hash_of_resource(resource),
        volume.index
    )
}

/// The VolumeSnapshotClass for volumes of a storage class: the default of its driver, else the first by name.
pub(super) fn class(scene: &Scene, storage_class: &str) -> Option<String> {
    let classes = scene.seen.target.storage_classes.present()?;
    let driver = &classes
        .iter()
        .find(|c| c.metadata.name.as_deref() == Some(storage_class))?
        .provisioner;
    let all = scene.seen.target.snapshot_classes.present()?;
    let mut fit: Vec<&Value> = all
        .iter()
        .filter(|c| c["driver"] == driver.as_str())
        .collect();
    fit.sort_by_key(|c| {
        (
            c["metadata"]["annotations"][DEFAULT_CLASS] != "true",
            text(c, "/metadata/name").to_owned(),
        )
    });
    fit.first().map(|c| text(c, "/metadata/name").to_owned())
}

fn resource<'a>(scene: &'a Scene, vm: &VmRef) -> Option<&'a DRBDResource> {
    scene.seen.target.resources.present()?.get(vm)
}

/// Whether the snapshots of all VMs were cut while they were held.
pub(super) fn are_taken(scene: &Scene, status: &TestFailoverStatus) -> bool {
    !status.snapshots.is_empty() && scene.vms.iter().all(|vm| is_taken(scene, status, vm))
}

fn is_taken(scene: &Scene, status: &TestFailoverStatus, vm: &VmRef) -> bool {
    resource(scene, vm).is_some_and(|r| {
        let taken = |v| {
            status
                .snapshots
                .contains(&format!("{}/{}", vm.namespace, name(scene, r, v)))
        };
        r.spec.volumes.iter().all(taken)
    })
}

/// Steps that let replication go on wherever this test may hold it.
pub(super) fn let_go(scene: &Scene) -> Vec<Step> {
    let resources = scene.seen.target.resources.present();
    let held = resources
        .into_iter()
        .flatten()
        .filter(|(_, r)| r.spec.held_until.is_some());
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
pub(super) fn take(scene: &Scene, decision: &mut Decision) -> Next {
    let mut steps = vec![];
    let mut waits = vec![];
    for vm in &scene.vms {
        let Some(resource) = resource(scene, vm) else {
            waits.push(format!(
                "VM {vm} has no DRBDResource on cluster {}",
                scene.target
            ));
            continue;
        };
        if !is_taken(scene, &decision.status, vm) {
            match of_vm(scene, vm, resource) {
                Ok(taken) => decision.status.snapshots.extend(taken),
                Err((wait, due)) => {
                    waits.push(wait);
                    steps.extend(due);
                    continue;
                }
            }
        }
        if resource.spec.held_until.is_some() {
            steps.push(hold(resource, None));
        }
    }
    if waits.is_empty() {
        decision.steps.extend(steps);
        return Next::Done;
    }
    let since = scene.since(decision);
    if scene.now >= since + SNAPSHOT_LIMIT + SNAPSHOT_LIMIT {
        let message = format!(
            "the test began at {}, and not every disk has a snapshot: {}",
            moment(since),
            words::list(&waits)
        );
        return Next::Fail(Failure::new(condition::SNAPSHOT_TIMEOUT, message));
    }
    Next::Wait(words::list(&waits), steps)
}

/// The snapshots of one VM, as `namespace/name`, or what they wait for and what is due.
fn of_vm(
    scene: &Scene,
    vm: &VmRef,
    resource: &DRBDResource,
) -> Result<Vec<String>, (String, Vec<Step>)> {
    let Seen::Present(made) = &scene.seen.target.made else {
        return Err(("what the test has made is not known".into(), vec![]));
    };
    let names: Vec<(String, &DRBDVolumeSpec)> = resource
        .spec
        .volumes
        .iter()
        .map(|v| (name(scene, resource, v), v))
        .collect();
    let found: Vec<&Value> = names
        .iter()
        .filter_map(|(n, _)| made.get(SNAPSHOT, &vm.namespace, n))
        .collect();
    let asked = resource
        .spec
        .held_until
        .as_ref()
        .filter(|t| t.0 > scene.now);
    let held =
        asked.is_some() && resource.status.as_ref().and_then(|s| s.held_until.as_ref()) == asked;
    if !held && !found.is_empty() {
        // They may have been cut at any time.
        let drop = found
            .iter()
            .filter(|s| s["metadata"]["deletionTimestamp"].is_null())
            .map(|s| delete(s))
            .collect();
        return Err((
            format!(
                "the hold of VM {vm} was over before its snapshots were cut, and is begun again"
            ),
            drop,
        ));
    }
    if !held {
        let due = match asked {
            Some(_) => vec![],
            None => vec![hold(resource, Some(Time(whole_second(scene.now) + HOLD)))],
        };
        return Err((
            format!(
                "replication to the disks of VM {vm} on cluster {} is to be held for a moment",
                scene.target
            ),
            due,
        ));
    }
    let missing: Vec<Step> = names
        .iter()
        .filter(|(n, _)| made.get(SNAPSHOT, &vm.namespace, n).is_none())
        .map(|(n, volume)| Step::Create(snapshot(scene, vm, n, volume)))
        .collect();
    if !missing.is_empty() {
        return Err((format!("the snapshots of VM {vm} are being made"), missing));
    }
    let uncut = found.iter().find(|s| {
        s["metadata"]["deletionTimestamp"].is_string() || text(s, "/status/creationTime").is_empty()
    });
    if let Some(uncut) = uncut {
        let error = match text(uncut, "/status/error/message") {
            "" => String::new(),
            error => format!(" ({error})"),
        };
        return Err((
            format!("{} is not cut yet{error}", made::title(uncut)),
            vec![],
        ));
    }
    Ok(names
        .into_iter()
        .map(|(n, _)| format!("{}/{n}", vm.namespace))
        .collect())
}

fn snapshot(scene: &Scene, vm: &VmRef, name: &str, volume: &DRBDVolumeSpec) -> Value {
    json!({
        "apiVersion": SNAPSHOT.api_version, "kind": SNAPSHOT.kind,
        "metadata": { "name": name, "namespace": vm.namespace, "labels": scene.labels() },
        "spec": {
            "volumeSnapshotClassName": class(scene, &volume.storage_class),
            "source": { "persistentVolumeClaimName": volume.pvc_name },
        },
    })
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
