//! Writes the record of one VM, so that it needs nothing of the VM's namespace afterwards.

use farshore_common::converge::{Decided, Pending, Reads, Write};
use farshore_common::kind::{
    self, CONFIG_MAP, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM,
};
use farshore_common::meta;
use farshore_common::object::{creation_time, label, labels, name, text, uid};
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CONTENT};
use farshore_common::storage::{Content, Volume};
use farshore_site_recovery_api::{DRBDResource, VmRef, names};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm};
use serde_json::{Value, json};

use super::record::{self, Data, Disk, Location, NAMESPACE, POINT, Snapshot, Source, VmRecord};
use super::{dependencies, keeping, rebind};
use crate::binding::HOSTNAME;
use crate::kinds::VM;

/// The name of a VM's ConfigMap in the point with this ID.
pub(super) fn id(point: &str, resource: &DRBDResource) -> String {
    format!(
        "{point}-{}",
        names::hash_of_resource(meta::name(&resource.metadata))
    )
}

fn owner(point: &Value) -> Value {
    CONFIG_MAP.manifest(json!({"name": name(point), "uid": uid(point)}))
}

/// The metadata of an object that is deleted with the record of its point.
pub(super) fn metadata(point: &Value, own_name: &str) -> Value {
    json!({"namespace": NAMESPACE, "name": own_name, "labels": {POINT: name(point)}, "ownerReferences": [owner(point)]})
}

/// The VM's manifest on this site.
pub(super) fn manifest(reads: &Reads, vm: &VmRef) -> Decided<Value> {
    let found = reads.get::<Value>(VM, &vm.namespace, &vm.name)?;
    let mut manifest =
        found.ok_or_else(|| Pending::Failed(format!("VirtualMachine {vm} does not exist")))?;
    crate::vm::remove(&mut manifest, &["status"]);
    Ok(manifest)
}

/// The writes that record a VM whose snapshots are cut.
pub fn create(reads: &Reads, config_map: &Value, of: &VmRecord) -> Decided<Vec<Write>> {
    let Some(point) = reads.get::<Value>(CONFIG_MAP, NAMESPACE, label(config_map, POINT))? else {
        return Ok(Vec::new());
    };
    let mut new = VmRecord {
        manifest: manifest(reads, &of.vm)?,
        ..of.clone()
    };
    let mut writes = complete(reads, &point, config_map, &mut new)?;
    if let Some(disk) = new
        .disks
        .iter()
        .find(|it| it.data.as_ref().is_none_or(|it| it.volume.is_empty()))
    {
        return Err(Pending::Failed(format!(
            "VolumeSnapshot {}/{} does not hold the volume of PVC {}",
            of.vm.namespace, disk.snapshot, disk.volume.pvc_name
        )));
    }
    let object =
        json!({"metadata": metadata(&point, name(config_map)), "data": record::data(&new)});
    writes.push(Write::Create(CONFIG_MAP, CONFIG_MAP.manifest(object)));
    Ok(writes)
}

/// The same for a stored record that lacks something, as that of an undo point does. Also returns the complete record.
pub fn adopt(
    reads: &Reads,
    point: &Value,
    config_map: &Value,
    old: &VmRecord,
) -> Decided<(VmRecord, Vec<Write>)> {
    let mut new = old.clone();
    let mut writes = complete(reads, point, config_map, &mut new)?;
    if new != *old {
        let patch =
            json!({"metadata": metadata(point, name(config_map)), "data": record::data(&new)});
        writes.push(Write::patch(CONFIG_MAP, config_map, patch));
    }
    Ok((new, writes))
}

/// Fills in what a record lacks, and returns the writes that must come before its own.
fn complete(
    reads: &Reads,
    point: &Value,
    config_map: &Value,
    of: &mut VmRecord,
) -> Decided<Vec<Write>> {
    let home = of.vm.namespace.clone();
    identify(reads, of, creation_time(config_map), |snapshot| {
        reads.get(SNAPSHOT, &home, snapshot)
    })?;
    let mut writes = Vec::new();
    for data in of.disks.iter().filter_map(|it| it.data.as_ref()) {
        writes.extend(keeping::retain(reads, name(point), &of.vm, data)?);
    }
    if let Some(stored) = &of.dependencies {
        writes.extend(dependencies::share(reads, stored, &owner(point))?);
    } else {
        let namespace = reads
            .get::<Value>(kind::NAMESPACE, "", &home)?
            .unwrap_or_default();
        of.namespace_labels = crate::needs::namespace_labels(&labels(&namespace));
        let (stored, secret) = dependencies::capture(reads, of, &owner(point))?;
        of.dependencies = Some(stored);
        writes.extend(secret);
    }
    Ok(writes)
}

/// Finds the data of the disks that only name a VolumeSnapshot. One that is newer than the record has replaced the point's.
pub fn identify(
    reads: &Reads,
    of: &mut VmRecord,
    recorded_at: Option<Timestamp>,
    snapshot: impl Fn(&str) -> Decided<Option<Value>>,
) -> Decided<()> {
    let host = of.hostname().to_owned();
    for disk in of.disks.iter_mut().filter(|it| it.data.is_none()) {
        let snapshot = snapshot(&disk.snapshot)?.unwrap_or_default();
        let bound = text(&snapshot["status"]["boundVolumeSnapshotContentName"]);
        if let Some(taken_at) = creation_time(&snapshot)
            && recorded_at.is_none_or(|at| taken_at <= at)
            && let Some(content) = reads.get::<Content>(SNAPSHOT_CONTENT, "", bound)?
            && content.spec.volume_snapshot_ref.uid == uid(&snapshot)
            && !content.status.snapshot_handle.is_empty()
        {
            describe(reads, disk, &content, &host, taken_at)?;
        }
    }
    Ok(())
}

fn describe(
    reads: &Reads,
    disk: &mut Disk,
    content: &Content,
    host: &str,
    taken_at: Timestamp,
) -> Decided<()> {
    let claim = reads.get::<Value>(
        CLAIM,
        &content.spec.volume_snapshot_ref.namespace,
        &disk.volume.pvc_name,
    )?;
    let bound = claim
        .as_ref()
        .map_or("", |it| text(&it["spec"]["volumeName"]));
    let volume = reads
        .get::<Volume>(PERSISTENT_VOLUME, "", bound)?
        .unwrap_or_default();
    let asked = disk
        .options
        .claim_bytes
        .unwrap_or(0)
        .max(disk.volume.size_bytes);
    let mut data = Data {
        source: Source::Snapshot(Snapshot::in_content(content)),
        volume: String::new(),
        // A class may have rounded the replica up, and restores nothing smaller.
        bytes: asked.max(content.status.restore_size),
        location: Location::of_clones(&volume, &disk.volume.storage_class),
        taken_at,
    };
    // Some snapshot controllers name no volume in the members of a group snapshot.
    let handle = &content.spec.source.volume_handle;
    if *handle == volume.spec.csi.volume_handle || handle.is_empty() {
        data.volume = name(&volume).into();
        if content.status.restore_size == 0 {
            data.bytes = asked.max(volume.bytes());
        }
    } else if !data.location.affinity.is_empty() && !host.is_empty() {
        // The replica was recreated since. A local snapshot has stayed on the node that the VM was pinned to.
        let on_host = NodeSelectorRequirement {
            key: HOSTNAME.into(),
            operator: "In".into(),
            values: Some(vec![host.into()]),
        };
        data.location.affinity = vec![NodeSelectorTerm {
            match_expressions: Some(vec![on_host]),
            match_fields: None,
        }];
    }
    disk.claim = claim.as_ref().map(rebind::manifest).unwrap_or_default();
    disk.data = Some(data);
    Ok(())
}

/// The record of a protected VM in a point, with the data of its disks.
pub fn find(reads: &Reads, group: &str, point: &str, resource: &DRBDResource) -> Decided<VmRecord> {
    let (vm, selector) = (resource.vm(), record::selector(group, point));
    let candidates = match reads.get::<Value>(
        CONFIG_MAP,
        NAMESPACE,
        &id(&record::id(group, point), resource),
    )? {
        Some(found) => vec![found],
        // Under another hub, the VM's DRBDResource had another name.
        None => reads.list(CONFIG_MAP, NAMESPACE, &selector)?,
    };
    candidates
        .iter()
        .try_for_each(record::check_format)
        .map_err(Pending::Failed)?;
    let mut all = candidates
        .iter()
        .filter_map(|it| Some((it, record::read::<VmRecord>(it)?)));
    let Some((object, mut found)) = all.find(|(_, it)| it.vm == vm) else {
        return Err(Pending::Failed(format!(
            "point {point} has no record of VM {vm}"
        )));
    };
    identify(reads, &mut found, creation_time(object), |wanted| {
        let all = reads.list::<Value>(SNAPSHOT, &vm.namespace, &selector)?;
        Ok(all.into_iter().find(|it| name(it) == wanted))
    })?;
    Ok(found)
}
