//! The DRBDResources of a pair: how they are created and what of them follows the request.

use std::collections::BTreeMap;

use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::{DRBDResourceSpec, DRBDVolumeSpec, VolumeMode};
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use farshore_site_recovery_api::{DRBDResource, LocalRef};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::context::RequestContext;
use super::{Side, Step, join_checks, policy, roles};
use crate::placement::Constraints;

/// The storage class of a PVC.
pub(crate) fn class_of(side: &Side, pvc: &str) -> Option<String> {
    let pvc = side.pvcs.get(pvc)?.present()?;
    pvc.spec
        .as_ref()?
        .storage_class_name
        .clone()
        .filter(|c| !c.is_empty())
}

/// The class on the other side: as the policy maps it; without any mapping, the class of that name.
pub(crate) fn mapped_class(ctx: &RequestContext, class: &str) -> Option<String> {
    let mappings = &ctx.policy?.spec.storage_class_mappings;
    if mappings.is_empty() {
        return Some(class.into());
    }
    mappings
        .iter()
        .find(|m| m.source == class)
        .map(|m| m.target.clone())
}

/// A new DRBDResource for one side of a pair. `None` while the storage class is not known.
pub(crate) fn new(
    ctx: &RequestContext,
    volumes: &[ProtectedVolume],
    side: Which,
    epoch: i64,
) -> Option<DRBDResource> {
    let is_source = side == Which::Source;
    let (cluster, peer_cluster, peer) = match side {
        Which::Source => (ctx.source, ctx.target, ctx.t),
        Which::Target => (ctx.target, ctx.source, ctx.s),
    };
    let disks = volumes.iter().enumerate();
    let disks = disks.map(|(index, volume)| disk(ctx, index, volume, is_source));
    let disks = disks.collect::<Option<Vec<_>>>()?;
    let policy = ctx.policy?;
    let primary = is_source && roles::may_promote(epoch, ctx.t, ctx.declared(epoch));
    let placement = ctx.seen.request.spec.placement.clone().unwrap_or_default();
    let mut resource = DRBDResource::new(
        &ctx.resource,
        DRBDResourceSpec {
            node_name: None,
            node_hint: if is_source {
                // Validation has chosen between the hint and the node on which the VM ran.
                let status = ctx.seen.request.status.as_ref();
                let chosen = status.and_then(|s| s.nodes.get(cluster).cloned());
                chosen.or(placement.source_node)
            } else {
                placement.target_node
            },
            vm_ref: LocalRef {
                name: ctx.vm.name.clone(),
            },
            zone: ctx.zone_name.into(),
            cluster: cluster.into(),
            peer_cluster: peer_cluster.into(),
            role: if primary {
                Role::Primary
            } else {
                Role::Secondary
            },
            role_epoch: epoch,
            role_confirmed_for: None,
            initial_source: is_source,
            protocol: ctx.seen.request.spec.replication_protocol,
            volumes: disks,
            joining: None,
            peer: peer.resource.present().and_then(|r| r.spec.local.clone()),
            local: None,
            net: policy.spec.net.clone(),
            resync_rate: policy.spec.resync_rate.clone(),
            paused: ctx.seen.request.spec.paused,
            held_until: None,
        },
    );
    resource.metadata = ObjectMeta {
        name: Some(ctx.resource.clone()),
        namespace: Some(ctx.vm.namespace.clone()),
        labels: Some(labels_of(ctx)),
        annotations: constraints(ctx, side)
            .map(|text| [(annotations::NODE_CONSTRAINTS.into(), text)].into()),
        ..ObjectMeta::default()
    };
    Some(resource)
}

/// The annotation `node-constraints` for one side. A standby whose source is not seen has its own VM to go by.
fn constraints(ctx: &RequestContext, side: Which) -> Option<String> {
    let standby = ctx.t.vm.present().filter(|_| side == Which::Target);
    vm_constraints(ctx.s.vm.present().or(standby)?, side).annotation()
}

/// A disk as one side has it. `None` while its storage class is not known.
fn disk(
    ctx: &RequestContext,
    index: usize,
    volume: &ProtectedVolume,
    is_source: bool,
) -> Option<DRBDVolumeSpec> {
    let class = class_of(ctx.s, &volume.pvc)?;
    Some(DRBDVolumeSpec {
        index: i32::try_from(index).ok()?,
        name: volume.name.clone(),
        pvc_name: volume.pvc.clone(),
        storage_class: match is_source {
            true => class,
            false => mapped_class(ctx, &class)?,
        },
        size_bytes: volume.size_bytes,
        volume_mode: VolumeMode::Block,
        port: volume.port,
    })
}

/// Labels of a DRBDResource, which the PVCs that are made for it inherit.
fn labels_of(ctx: &RequestContext) -> BTreeMap<String, String> {
    let mut all = ctx.labels();
    let uid = ctx.seen.request.metadata.uid.clone();
    all.extend(uid.map(|uid| (labels::PROTECTION_REQUEST_UID.to_string(), uid)));
    all
}

/// Whether this very request had the PVC made. Its name alone says nothing: what an earlier request of
/// the name made as a standby disk may have become the disk of the VM since.
pub(crate) fn made(ctx: &RequestContext, claim: &PersistentVolumeClaim) -> bool {
    let labels = claim.metadata.labels.as_ref();
    let uid = labels.and_then(|l| l.get(labels::PROTECTION_REQUEST_UID));
    uid.is_some() && uid == ctx.seen.request.metadata.uid.as_ref()
}

/// A side of a pair, named from the request's source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Which {
    Source,
    Target,
}

/// The changes of both DRBDResources that are due: roles, the peer's address, what the policy and the
/// request say, and whose data is kept after a split brain. A side that is not known or not there is left
/// alone.
pub(crate) fn changes(ctx: &RequestContext, epoch: i64) -> Vec<Step> {
    let declared = ctx.declared(epoch);
    let roles = roles::wanted(epoch, ctx.t, declared);
    let mut steps = Vec::new();
    // The side that gives way comes first.
    for (cluster, side, peer, role) in [
        (ctx.target, ctx.t, ctx.s, roles.target),
        (ctx.source, ctx.s, ctx.t, roles.source),
    ] {
        let Some(live) = side.resource.present() else {
            continue;
        };
        if live.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let mut spec = live.spec.clone();
        if let Some(role) = role.filter(|_| live.spec.role_epoch <= epoch) {
            (spec.role, spec.role_epoch) = (role, epoch);
        }
        // A node that has started anew asks whether its role still holds. It does while the request says so.
        let asked = live.status.as_ref().and_then(|s| s.role_asked_at.clone());
        if asked.is_some() && role_holds(live, cluster == ctx.source, epoch) {
            spec.role_confirmed_for = asked;
        }
        if let Some(local) = peer.resource.present().and_then(|p| p.spec.local.clone()) {
            spec.peer = Some(local);
        }
        follow_disks(ctx, &mut spec, cluster == ctx.source);
        spec.paused = ctx.seen.request.spec.paused;
        if let Some(policy) = ctx.policy {
            spec.net = policy.spec.net.clone();
            spec.resync_rate = policy.spec.resync_rate.clone();
        }
        let forced = (declared && spec.role == Role::Primary).then(|| epoch.to_string());
        let mut notes = vec![
            (annotations::FORCE_PRIMARY, forced),
            (annotations::RESOLVE_SPLIT_BRAIN, ctx.keeps()),
        ];
        // Until a node is bound, a change of the VM can make one eligible. Afterwards other VMs' anti-affinity is checked
        // against it; without the pinned host name, it is the same before and after a failover.
        if ctx.s.vm.present().is_some() {
            let which = match cluster == ctx.source && live.spec.node_name.is_none() {
                true => Which::Source,
                false => Which::Target,
            };
            notes.push((annotations::NODE_CONSTRAINTS, constraints(ctx, which)));
        }
        if let Some(patch) = patch(live, &spec, labels_of(ctx), notes) {
            steps.push(Step::PatchResource {
                cluster: cluster.into(),
                patch,
            });
        }
    }
    steps
}

/// The disks of one side as the request has them: grown, joined, joining.
fn follow_disks(ctx: &RequestContext, spec: &mut DRBDResourceSpec, is_source: bool) {
    let Some(status) = &ctx.seen.request.status else {
        return;
    };
    let before = spec.joining.take();
    for (index, volume) in status.volumes.iter().enumerate() {
        match spec.volumes.iter_mut().find(|v| v.name == volume.name) {
            // DRBD does not shrink.
            Some(live) => live.size_bytes = live.size_bytes.max(volume.size_bytes),
            None => {
                let same = before.clone().filter(|b| b.pvc_name == volume.pvc);
                let new = same.or_else(|| disk(ctx, index, volume, is_source));
                spec.volumes.extend(new);
            }
        }
    }
    let Some(new) = &status.joining else { return };
    let same = before.filter(|b| b.pvc_name == new.pvc);
    spec.joining = match join_checks::is_clear(ctx, new) {
        None => same,
        Some(true) => same.or_else(|| {
            let index = status.volumes.len();
            disk(ctx, index, new, is_source).filter(|_| join_checks::is_free(ctx, new))
        }),
        Some(false) => None,
    };
}

/// Whether this side is the one that shall be Primary, and is asked for nothing else.
fn role_holds(live: &DRBDResource, is_source: bool, epoch: i64) -> bool {
    is_source && live.spec.role == Role::Primary && live.spec.role_epoch == epoch
}

/// What differs in the spec, in these annotations, and in the labels by which everybody finds the resource.
fn patch(
    live: &DRBDResource,
    spec: &DRBDResourceSpec,
    marks: BTreeMap<String, String>,
    notes: Vec<(&str, Option<String>)>,
) -> Option<Value> {
    let metadata = &live.metadata;
    let old = json!({"spec": live.spec, "metadata": {
        "resourceVersion": metadata.resource_version,
        "labels": metadata.labels.clone().unwrap_or_default(),
        "annotations": metadata.annotations.clone().unwrap_or_default(),
    }});
    let mut new = old.clone();
    for (key, value) in marks {
        new["metadata"]["labels"][key] = value.into();
    }
    new["spec"] = serde_json::to_value(spec).ok()?;
    for (name, value) in notes {
        let all = new["metadata"]["annotations"].as_object_mut()?;
        match value {
            Some(value) => all.insert(name.into(), value.into()),
            None => all.remove(name),
        };
    }
    crate::vm::patch(&old, &new)
}

/// Whether Protocol A may be used in this zone.
pub(crate) fn protocol_a(ctx: &RequestContext) -> bool {
    policy::gate(ctx.zone, "ReplicationProtocolA")
}

/// What the VM requires of the node of one side.
pub(super) fn vm_constraints(vm: &Value, which: Which) -> Constraints {
    match which {
        Which::Source => Constraints::of_vm(vm),
        Which::Target => Constraints::of_standby(vm),
    }
}
