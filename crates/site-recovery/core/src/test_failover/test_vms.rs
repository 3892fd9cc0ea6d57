//! The copies: a namespace, disks from the snapshots, and VMs like the standby's.

use std::collections::BTreeMap;

use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::words;
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::failover_request::{FailoverVmStatus, VmFailoverPhase};
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::made::{CLAIM, CONTENT, INSTANCE, Made, NAMESPACE, SNAPSHOT, VM, text, title};
use super::{Decision, Next, Scene, Step, isolation, set, snapshots};
use crate::needs::{self, Need};
use crate::protection::disks;
use crate::vm;

impl Scene<'_> {
    /// Labels of everything that the test makes.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let zone = self
            .seen
            .zone
            .as_ref()
            .and_then(|z| z.metadata.name.clone());
        BTreeMap::from([
            (labels::ZONE.to_owned(), zone.unwrap_or_default()),
            (labels::TEST_FAILOVER.to_owned(), self.name().to_owned()),
        ])
    }

    /// Name of a VM's copy: its own, with its namespace where another VM of the test has the same.
    pub fn copy(&self, vm: &VmRef) -> String {
        let shared = self
            .vms
            .iter()
            .filter(|other| other.name == vm.name)
            .count()
            > 1;
        if shared {
            format!("{}-{}", vm.name, vm.namespace)
        } else {
            vm.name.clone()
        }
    }
}

/// `Provisioning`: makes what is missing.
pub(super) fn make(scene: &Scene, _decision: &mut Decision) -> Next {
    let (Some(made), Some(resources), Some(vms)) = (
        scene.seen.target.made.present(),
        scene.seen.target.resources.present(),
        scene.seen.target.vms.present(),
    ) else {
        return Next::Wait(
            format!("cluster {} was not seen whole", scene.target),
            vec![],
        );
    };
    let mut wanted = vec![json!({
        "apiVersion": NAMESPACE.api_version, "kind": NAMESPACE.kind,
        "metadata": { "name": scene.namespace, "labels": scene.labels() },
    })];
    wanted.extend(isolation::policies(scene));
    let mut missing: Vec<Step> = steps(made, wanted);
    for of in &scene.vms {
        let Some((resource, standby)) = resources.get(of).zip(vms.get(of)) else {
            return Next::Wait(
                format!("VM {of} has no standby on cluster {}", scene.target),
                vec![],
            );
        };
        if made.get(VM, &scene.namespace, &scene.copy(of)).is_some() {
            continue;
        }
        match disks_of(scene, made, of, resource) {
            Ok(objects) => missing.extend(steps(made, objects)),
            Err(why) => return Next::Wait(why, missing),
        }
        missing.extend(references(scene, standby));
        missing.push(Step::Create(copy(scene, of, resource, standby)));
    }
    if missing.is_empty() {
        return Next::Done;
    }
    let what = missing.iter().filter_map(|s| match s {
        Step::Create(object) => Some(title(object)),
        _ => None,
    });
    Next::Wait(
        format!("{} are being made", words::list(&what.collect::<Vec<_>>())),
        missing,
    )
}

/// Creates what is not there.
fn steps(made: &Made, wanted: Vec<Value>) -> Vec<Step> {
    let is_there = |o: &Value| {
        let same = |m: &Value| {
            text(m, "/metadata/name") == text(o, "/metadata/name")
                && m["metadata"]["namespace"] == o["metadata"]["namespace"]
        };
        [NAMESPACE, super::made::POLICY, CLAIM, SNAPSHOT, CONTENT]
            .iter()
            .any(|k| o["kind"] == k.kind && made.of(*k).any(same))
    };
    wanted
        .into_iter()
        .filter(|o| !is_there(o))
        .map(Step::Create)
        .collect()
}

/// Disks of a copy. A claim is only made from a snapshot of its own namespace, so each snapshot is carried over: a
/// content that names the same data, and a snapshot that is bound to it. Removing them leaves the data alone.
fn disks_of(
    scene: &Scene,
    made: &Made,
    of: &VmRef,
    resource: &DRBDResource,
) -> Result<Vec<Value>, String> {
    let mut all = vec![];
    for volume in &resource.spec.volumes {
        let name = snapshots::name(scene, resource, volume);
        let Some(taken) = made.get(SNAPSHOT, &of.namespace, &name) else {
            return Err(format!("VolumeSnapshot {}/{name} is gone", of.namespace));
        };
        let content = scene
            .seen
            .target
            .contents
            .get(text(taken, "/status/boundVolumeSnapshotContentName"));
        let handle = content.map_or("", |c| text(c, "/status/snapshotHandle"));
        let Some(content) =
            content.filter(|_| taken["status"]["readyToUse"] == true && !handle.is_empty())
        else {
            return Err(format!("{} is not ready to use yet", title(taken)));
        };
        let metadata = |namespaced: bool| {
            let mut metadata = json!({ "name": name, "labels": scene.labels() });
            if namespaced {
                metadata["namespace"] = json!(scene.namespace);
            }
            metadata
        };
        all.push(json!({
            "apiVersion": CONTENT.api_version, "kind": CONTENT.kind, "metadata": metadata(false),
            "spec": {
                "deletionPolicy": "Retain",
                "driver": content["spec"]["driver"],
                "source": { "snapshotHandle": handle },
                "sourceVolumeMode": volume.volume_mode,
                "volumeSnapshotRef": { "namespace": scene.namespace, "name": name },
            },
        }));
        all.push(json!({
            "apiVersion": SNAPSHOT.api_version, "kind": SNAPSHOT.kind, "metadata": metadata(true),
            "spec": { "source": { "volumeSnapshotContentName": name } },
        }));
        all.push(json!({
            "apiVersion": CLAIM.api_version, "kind": CLAIM.kind, "metadata": metadata(true),
            "spec": {
                "accessModes": ["ReadWriteOnce"], "volumeMode": volume.volume_mode, "storageClassName": volume.storage_class,
                "resources": { "requests": { "storage": volume.size_bytes.to_string() } },
                "dataSource": { "apiGroup": "snapshot.storage.k8s.io", "kind": SNAPSHOT.kind, "name": name },
            },
        }));
    }
    Ok(all)
}

/// What the VM refers to in its namespace, and needs in that of the test.
fn references(scene: &Scene, standby: &Value) -> Vec<Step> {
    let needs = needs::of(standby).into_iter().filter(Need::is_portable);
    let copied = |need| Step::CopyNeed {
        need,
        to: scene.namespace.clone(),
        labels: scene.labels(),
    };
    needs.map(copied).collect()
}

fn copy(scene: &Scene, of: &VmRef, resource: &DRBDResource, standby: &Value) -> Value {
    let claims = resource
        .spec
        .volumes
        .iter()
        .map(|v| (v.name.clone(), snapshots::name(scene, resource, v)))
        .collect();
    let mut copy = disks::detached(standby, &claims);
    vm::leave_other_networks(&mut copy);
    copy["metadata"]["name"] = json!(scene.copy(of));
    copy["metadata"]["namespace"] = json!(scene.namespace);
    for (key, value) in scene.labels() {
        vm::label(&mut copy, &key, Some(&value));
        vm::set(
            &mut copy,
            &["spec", "template", "metadata", "labels", &key],
            json!(value),
        );
    }
    let strategy = if scene.seen.test.spec.start_vms {
        "Always"
    } else {
        "Halted"
    };
    vm::set(&mut copy, &["spec", "runStrategy"], json!(strategy));
    copy
}

/// `Starting`: whether every copy runs. That it did is kept: what a test looked at may be stopped after.
pub(super) fn started(scene: &Scene, decision: &mut Decision) -> Next {
    let before = std::mem::take(&mut decision.status.vm_statuses);
    let begun = |vm: &VmRef| {
        before
            .iter()
            .find(|s| s.vm_name == vm.name && s.vm_namespace == vm.namespace)
            .cloned()
    };
    let mut waits = vec![];
    for of in &scene.vms {
        let name = scene.copy(of);
        let made = scene.seen.target.made.present();
        let instance = made.and_then(|m| m.get(INSTANCE, &scene.namespace, &name));
        let phase = instance.map_or("", |i| text(i, "/status/phase"));
        let runs = phase == "Running";
        if !runs {
            waits.push(match phase {
                "" => format!(
                    "VirtualMachine {}/{name} has no instance yet",
                    scene.namespace
                ),
                phase => format!(
                    "VirtualMachineInstance {}/{name} is {phase}",
                    scene.namespace
                ),
            });
        }
        let now = Time(whole_second(scene.now));
        let old = begun(of);
        decision.status.vm_statuses.push(FailoverVmStatus {
            vm_name: of.name.clone(),
            vm_namespace: of.namespace.clone(),
            phase: match (scene.seen.test.spec.start_vms, runs) {
                (false, _) => VmFailoverPhase::Stopped,
                (true, true) => VmFailoverPhase::Running,
                (true, false) => VmFailoverPhase::Starting,
            },
            message: None,
            start_time: old
                .as_ref()
                .and_then(|o| o.start_time.clone())
                .or_else(|| Some(now.clone())),
            end_time: old.and_then(|o| o.end_time).or_else(|| runs.then_some(now)),
        });
    }
    if conditions::is_true(&decision.status.conditions, condition::STARTED) {
        return Next::Done;
    }
    let vms = match scene.vms.len() {
        1 => "1 copy was".to_owned(),
        n => format!("{n} copies were"),
    };
    if !scene.seen.test.spec.start_vms {
        let message = format!(
            "{vms} made in namespace {} and not started, as spec.startVMs asks",
            scene.namespace
        );
        set(
            scene,
            decision,
            condition::STARTED,
            Truth::True,
            condition::NOT_ASKED,
            &message,
        );
        return Next::Done;
    }
    if !waits.is_empty() {
        return Next::Wait(words::list(&waits), vec![]);
    }
    let message = format!(
        "{vms} seen to run in namespace {} on cluster {}",
        scene.namespace, scene.target
    );
    set(
        scene,
        decision,
        condition::STARTED,
        Truth::True,
        "AllRun",
        &message,
    );
    Next::Done
}
