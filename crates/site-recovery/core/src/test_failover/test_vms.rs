//! The test VMs: a namespace, disks from the snapshots, and VMs like the standby's.

use std::collections::BTreeMap;

use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::words;
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::failover_request::{FailoverVmStatus, VmFailoverPhase};
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::objects::{CLAIM, CONTENT, INSTANCE, NAMESPACE, SNAPSHOT, TestObjects, VM, text, title};
use super::{Decision, Next, Step, TestContext, isolation, set, snapshots};
use crate::needs::{self, Need};
use crate::protection::disks;
use crate::vm;

impl TestContext<'_> {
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
pub(super) fn make(ctx: &TestContext, _decision: &mut Decision) -> Next {
    let (Some(made), Some(resources), Some(vms)) = (
        ctx.seen.target.made.present(),
        ctx.seen.target.resources.present(),
        ctx.seen.target.vms.present(),
    ) else {
        return Next::Wait(
            format!("cluster {} could not be read completely", ctx.target),
            vec![],
        );
    };
    let mut wanted = vec![json!({
        "apiVersion": NAMESPACE.api_version, "kind": NAMESPACE.kind,
        "metadata": { "name": ctx.namespace, "labels": ctx.labels() },
    })];
    wanted.extend(isolation::policies(ctx));
    let mut missing: Vec<Step> = steps(made, wanted);
    for of in &ctx.vms {
        let Some((resource, standby)) = resources.get(of).zip(vms.get(of)) else {
            return Next::Wait(
                format!("VM {of} has no standby on cluster {}", ctx.target),
                vec![],
            );
        };
        if made.get(VM, &ctx.namespace, &ctx.copy(of)).is_some() {
            continue;
        }
        match disks_of(ctx, made, of, resource) {
            Ok(objects) => missing.extend(steps(made, objects)),
            Err(why) => return Next::Wait(why, missing),
        }
        missing.extend(references(ctx, standby));
        missing.push(Step::Create(copy(ctx, of, resource, standby)));
    }
    if missing.is_empty() {
        return Next::Done;
    }
    let what = missing.iter().filter_map(|s| match s {
        Step::Create(object) => Some(title(object)),
        _ => None,
    });
    Next::Wait(
        format!("{} not created yet", words::list(&what.collect::<Vec<_>>())),
        missing,
    )
}

/// Creates what is not there.
fn steps(made: &TestObjects, wanted: Vec<Value>) -> Vec<Step> {
    let is_there = |o: &Value| {
        let same = |m: &Value| {
            text(m, "/metadata/name") == text(o, "/metadata/name")
                && m["metadata"]["namespace"] == o["metadata"]["namespace"]
        };
        [NAMESPACE, super::objects::POLICY, CLAIM, SNAPSHOT, CONTENT]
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
    ctx: &TestContext,
    made: &TestObjects,
    of: &VmRef,
    resource: &DRBDResource,
) -> Result<Vec<Value>, String> {
    let mut all = vec![];
    for volume in &resource.spec.volumes {
        let name = snapshots::name(ctx, resource, volume);
        let Some(taken) = made.get(SNAPSHOT, &of.namespace, &name) else {
            return Err(format!("VolumeSnapshot {}/{name} is gone", of.namespace));
        };
        let content = ctx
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
            let mut metadata = json!({ "name": name, "labels": ctx.labels() });
            if namespaced {
                metadata["namespace"] = json!(ctx.namespace);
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
                "volumeSnapshotRef": { "namespace": ctx.namespace, "name": name },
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
fn references(ctx: &TestContext, standby: &Value) -> Vec<Step> {
    let needs = needs::of(standby).into_iter().filter(Need::is_portable);
    let copied = |need| Step::CopyNeed {
        need,
        to: ctx.namespace.clone(),
        labels: ctx.labels(),
    };
    needs.map(copied).collect()
}

fn copy(ctx: &TestContext, of: &VmRef, resource: &DRBDResource, standby: &Value) -> Value {
    let claims = resource
        .spec
        .volumes
        .iter()
        .map(|v| (v.name.clone(), snapshots::name(ctx, resource, v)))
        .collect();
    let mut copy = disks::detached(standby, &claims);
    vm::leave_other_networks(&mut copy);
    copy["metadata"]["name"] = json!(ctx.copy(of));
    copy["metadata"]["namespace"] = json!(ctx.namespace);
    for (key, value) in ctx.labels() {
        vm::label(&mut copy, &key, Some(&value));
        vm::set(
            &mut copy,
            &["spec", "template", "metadata", "labels", &key],
            json!(value),
        );
    }
    let strategy = if ctx.seen.test.spec.start_vms {
        "Always"
    } else {
        "Halted"
    };
    vm::set(&mut copy, &["spec", "runStrategy"], json!(strategy));
    copy
}

/// `Starting`: whether every copy runs. That it did is kept: what a test looked at may be stopped after.
pub(super) fn started(ctx: &TestContext, decision: &mut Decision) -> Next {
    let before = std::mem::take(&mut decision.status.vm_statuses);
    let begun = |vm: &VmRef| {
        before
            .iter()
            .find(|s| s.vm_name == vm.name && s.vm_namespace == vm.namespace)
            .cloned()
    };
    let mut waits = vec![];
    for of in &ctx.vms {
        let name = ctx.copy(of);
        let made = ctx.seen.target.made.present();
        let instance = made.and_then(|m| m.get(INSTANCE, &ctx.namespace, &name));
        let phase = instance.map_or("", |i| text(i, "/status/phase"));
        let runs = phase == "Running";
        if !runs {
            waits.push(match phase {
                "" => format!(
                    "VirtualMachine {}/{name} has no instance yet",
                    ctx.namespace
                ),
                phase => format!("VirtualMachineInstance {}/{name} is {phase}", ctx.namespace),
            });
        }
        let now = Time(whole_second(ctx.now));
        let old = begun(of);
        decision.status.vm_statuses.push(FailoverVmStatus {
            vm_name: of.name.clone(),
            vm_namespace: of.namespace.clone(),
            phase: match (ctx.seen.test.spec.start_vms, runs) {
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
    let vms = match ctx.vms.len() {
        1 => "1 test VM was".to_owned(),
        n => format!("{n} test VMs were"),
    };
    if !ctx.seen.test.spec.start_vms {
        let message = format!(
            "{vms} created in namespace {} and not started, because spec.startVMs is false.",
            ctx.namespace
        );
        set(
            ctx,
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
        "{vms} started in namespace {} on {}.",
        ctx.namespace, ctx.target
    );
    set(
        ctx,
        decision,
        condition::STARTED,
        Truth::True,
        "AllRun",
        &message,
    );
    Next::Done
}
