//! The test VMs: a namespace, disks from the snapshots, and VMs like the standby's.

use std::collections::BTreeMap;

use farshore_common::names::{NAME_LIMIT, derived};
use farshore_common::snapshot::is_clone;
use farshore_common::storage::{self, Content};
use farshore_common::{meta, object, quantity, words};
use farshore_site_recovery_api::drbd_resource::{DRBDVolumeSpec, VolumeMode};
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::test_failover::TestFailoverStatus;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use serde::Deserialize;
use serde_json::{Value, json};

use super::objects::{ACCOUNT, CLAIM, CONTENT, NAMESPACE, SNAPSHOT, TestObjects, VM, text, title};
use super::{
    Decision, Next, Step, TestContext, isolation, network, snapshots, state, test_networks,
};
use crate::needs::{self, Need};
use crate::placement::{self, HOSTNAME, SELECTED_NODE};
use crate::points::record::{self, Data, Snapshot, Source};
use crate::points::{clone, moment};
use crate::protection::STATE_LABEL;
use crate::protection::manifest::blueprint::pin_node;
use crate::protection::manifest::disks;
use crate::{binding, vm};

/// With these labels, Argo CD or Helm would take a test VM for a part of production's release.
const RELEASE_LABELS: [&str; 2] = ["app.kubernetes.io/instance", "app.kubernetes.io/managed-by"];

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
            derived(&vm.name, &format!("-{}", vm.namespace), NAME_LIMIT)
        } else {
            vm.name.clone()
        }
    }
}

/// `Provisioning`: makes what is missing.
pub(super) fn make(ctx: &TestContext, decision: &mut Decision) -> Next {
    state::report(ctx, decision);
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
    if let Err(failure) = test_networks::check(ctx) {
        return Next::Fail(failure);
    }
    let mut wanted = vec![json!({
        "apiVersion": NAMESPACE.api_version, "kind": NAMESPACE.kind,
        "metadata": { "name": ctx.namespace, "labels": namespace_labels(ctx) },
    })];
    wanted.extend(isolation::policies(ctx));
    let mut missing: Vec<Step> = steps(made, wanted);
    let mut waits = Vec::new();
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
        missing.extend(steps(made, snapshots_of_volumes(ctx, of, resource)));
        let objects = match disks_of(ctx, &decision.status, made, of, resource) {
            Ok(objects) => objects,
            Err(why) => return Next::Wait(why, missing),
        };
        let mut claims = objects.iter().filter(|it| it["kind"] == CLAIM.kind);
        let unsafe_claim = claims.find_map(|claim| check_binding(ctx, made, claim).err());
        missing.extend(steps(made, objects));
        if let Some(why) = unsafe_claim {
            waits.push(why);
            continue;
        }
        missing.extend(references(ctx, standby));
        missing.extend(steps(made, network::objects(ctx, standby)));
        missing.push(Step::Create(copy(ctx, of, resource, standby)));
    }
    if !waits.is_empty() {
        return Next::Wait(words::list(&waits), missing);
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

/// The node of a test VM. A claim that names it is provisioned without a pod, so it can be checked before the VM exists.
fn node_name<'a>(ctx: &'a TestContext, resource: &DRBDResource) -> Option<&'a str> {
    let host = placement::hostname(resource)?;
    let mut all = ctx.seen.target.nodes.present()?.iter();
    let node = all.find(|it| meta::label(&it.metadata, HOSTNAME) == host)?;
    Some(meta::name(&node.metadata))
}

/// Fails while a test VM could write to a volume that is not the clone of its snapshot.
fn check_binding(ctx: &TestContext, made: &TestObjects, wanted: &Value) -> Result<(), String> {
    let claim = made
        .get(CLAIM, &ctx.namespace, object::name(wanted))
        .unwrap_or(wanted);
    if text(claim, "/spec/volumeName").is_empty() {
        return Err(format!("{} is not bound yet", title(claim)));
    }
    let Some(name) = super::objects::volume_to_check(claim) else {
        return Ok(());
    };
    let volume = ctx.seen.target.volumes.get(name);
    match (volume, serde_json::from_value(claim["metadata"].clone())) {
        (Some(volume), Ok(claim)) if is_clone(volume, &claim) => Ok(()),
        (Some(_), _) => Err(binding::not_a_clone(&object::path(claim), name)),
        (None, _) => Err(format!("PersistentVolume {name} cannot be read")),
    }
}

/// Those of the VMs' namespaces that decide how pods run. Where they differ, the first VM's count.
fn namespace_labels(ctx: &TestContext) -> BTreeMap<String, String> {
    let known = ctx.seen.target.namespace_labels.present();
    let of_vms = ctx
        .vms
        .iter()
        .rev()
        .filter_map(|vm| known?.get(&vm.namespace));
    let all = of_vms.flat_map(needs::namespace_labels);
    // Argo CD would add the namespace to what it manages.
    let all = all.filter(|(key, _)| !key.starts_with("argocd.argoproj.io/"));
    all.chain(ctx.labels()).collect()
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

/// The disks of an undo point are claims in another namespace, so the test takes snapshots of them.
fn snapshots_of_volumes(ctx: &TestContext, of: &VmRef, resource: &DRBDResource) -> Vec<Value> {
    let wanted = |volume: &DRBDVolumeSpec| {
        let Source::Volume { claim } = &data(ctx, of, volume)?.source else {
            return None;
        };
        let metadata = json!({"namespace": record::NAMESPACE, "name": snapshots::name(ctx, resource, volume), "labels": ctx.labels()});
        let kept = DRBDVolumeSpec {
            pvc_name: claim.clone(),
            ..volume.clone()
        };
        Some(moment::manifest(
            metadata,
            snapshots::class(ctx, &volume.storage_class),
            &kept,
        ))
    };
    resource.spec.volumes.iter().filter_map(wanted).collect()
}

/// What the tested point has of a disk.
fn data<'a>(ctx: &'a TestContext, of: &VmRef, volume: &DRBDVolumeSpec) -> Option<&'a Data> {
    ctx.seen
        .target
        .point
        .present()?
        .disk(of, &volume.name)?
        .data
        .as_ref()
}

/// A snapshot that the test has taken, and the least size of its clone. A class may have rounded the replica up.
fn own_snapshot(
    ctx: &TestContext,
    made: &TestObjects,
    namespace: &str,
    name: &str,
) -> Result<(Snapshot, i64), String> {
    let taken = made
        .get(SNAPSHOT, namespace, name)
        .ok_or_else(|| format!("VolumeSnapshot {namespace}/{name} does not exist"))?;
    let snapshot = storage::Snapshot::deserialize(taken).unwrap_or_default();
    let content = ctx.seen.target.contents.get(snapshot.content_name());
    let content = content
        .and_then(|it| Content::deserialize(it).ok())
        .unwrap_or_default();
    if !snapshot.is_ready() || content.status.snapshot_handle.is_empty() {
        return Err(format!("{} is not ready to use yet", title(taken)));
    }
    let bytes = quantity::bytes(snapshot.restore_size()).unwrap_or(0);
    Ok((
        Snapshot::in_content(&content),
        bytes.max(content.status.restore_size),
    ))
}

/// The disks of a copy, each with its snapshot imported into the test's namespace.
fn disks_of(
    ctx: &TestContext,
    status: &TestFailoverStatus,
    made: &TestObjects,
    of: &VmRef,
    resource: &DRBDResource,
) -> Result<Vec<Value>, String> {
    let mut all = vec![];
    let options = &resource.spec.options;
    for volume in &resource.spec.volumes {
        let is_state = state::volume(resource) == Some(volume);
        if is_state && state::obstacle(ctx, of, volume).is_some() {
            continue;
        }
        let name = snapshots::name(ctx, resource, volume);
        let (snapshot, least) = match data(ctx, of, volume).map(|it| (&it.source, it.bytes)) {
            Some((Source::Snapshot(snapshot), bytes)) => (snapshot.clone(), bytes),
            Some((Source::Volume { .. }, _)) => own_snapshot(ctx, made, record::NAMESPACE, &name)?,
            None => {
                let source = snapshots::taken(status, of, &name).unwrap_or_default();
                own_snapshot(ctx, made, &of.namespace, &source)?
            }
        };
        let metadata = json!({ "name": name, "labels": ctx.labels(), "namespace": ctx.namespace });
        let mut of_claim = metadata.clone();
        if let Some(node) = node_name(ctx, resource) {
            of_claim["annotations"][SELECTED_NODE] = json!(node);
        }
        let mut mode = volume.volume_mode;
        if is_state {
            of_claim["labels"][STATE_LABEL] = json!(of.name);
            mode = VolumeMode::Filesystem;
        }
        let claimed = options
            .volumes
            .get(&volume.pvc_name)
            .and_then(|v| v.claim_bytes);
        let size = least.max(claimed.unwrap_or(0)).max(volume.size_bytes);
        let classes = ctx.seen.target.snapshot_classes.present();
        all.extend(clone::import(
            &snapshot,
            &metadata,
            classes.map_or(&[], Vec::as_slice),
            volume.volume_mode,
            mode,
        ));
        all.push(json!({
            "apiVersion": CLAIM.api_version, "kind": CLAIM.kind, "metadata": of_claim,
            "spec": {
                "accessModes": ["ReadWriteOnce"], "volumeMode": mode, "storageClassName": volume.storage_class,
                "resources": { "requests": { "storage": size.to_string() } },
                "dataSource": { "apiGroup": "snapshot.storage.k8s.io", "kind": SNAPSHOT.kind, "name": name },
            },
        }));
    }
    Ok(all)
}

/// What the VM refers to in its namespace, and needs in that of the test.
fn references(ctx: &TestContext, standby: &Value) -> Vec<Step> {
    let step = |need: Need| {
        if need.kind == ACCOUNT {
            // Only its name: with production's permissions the test could change production.
            return Some(Step::Create(json!({
                "apiVersion": ACCOUNT.api_version, "kind": ACCOUNT.kind,
                "metadata": { "name": need.name, "namespace": ctx.namespace, "labels": ctx.labels() },
            })));
        }
        need.is_portable().then(|| Step::CopyNeed {
            need,
            to: ctx.namespace.clone(),
            labels: ctx.labels(),
        })
    };
    needs::of(standby).into_iter().filter_map(step).collect()
}

/// Removes what would collide with production, displace other pods, or refer to the VM's own namespace. Of its other networks than
/// the pod network, it keeps the entries of `test_networks`.
pub(crate) fn set_apart(copy: &mut Value, test_networks: &BTreeMap<String, String>) {
    for key in RELEASE_LABELS {
        vm::label(copy, key, None);
    }
    vm::leave_other_networks(copy, test_networks);
    if let Some(template) = copy.pointer_mut("/spec/template") {
        farshore_common::isolation::set_apart(template);
    }
    for matcher in ["instancetype", "preference"] {
        vm::remove(copy, &["spec", matcher, "revisionName"]);
    }
    vm::annotate(copy, annotations::RUN_STRATEGY, None);
}

fn copy(ctx: &TestContext, of: &VmRef, resource: &DRBDResource, standby: &Value) -> Value {
    let claims = resource
        .spec
        .volumes
        .iter()
        .map(|v| (v.name.clone(), snapshots::name(ctx, resource, v)))
        .collect();
    let mut copy = disks::detached(standby, &claims);
    set_apart(&mut copy, &test_networks::of(ctx, of, standby));
    // Node-local storage restores a snapshot only on its own node.
    if let Some(node) = placement::hostname(resource) {
        pin_node(&mut copy, node);
    }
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
