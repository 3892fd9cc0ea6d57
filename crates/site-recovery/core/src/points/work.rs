//! What a site reads and writes for the points of one group.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::kind::{CONFIG_MAP, Kind};
use farshore_common::object::{is_deleted, name, namespace};
use farshore_common::snapshot::SNAPSHOT;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef};
use jiff::Timestamp;
use k8s_openapi::api::storage::v1::StorageClass;
use serde_json::{Value, json};

use super::record::{self, Record, State, VmRecord};
use super::restorable::Obstacle;
use crate::drbd::hold::HELD;
use crate::kinds::DRBD_RESOURCE;

/// Everything that the decision needs.
pub struct Observed {
    /// This cluster's name in the zone.
    pub cluster: String,
    /// The group's points.
    pub points: Vec<Stored>,
    /// While a point is taken: when the agent of each node has renewed its Lease. Read after the points.
    pub renewed: BTreeMap<String, Timestamp>,
    /// The members' DRBDResources. While a point is taken they are read live, after the Leases.
    pub resources: BTreeMap<VmRef, Arc<DRBDResource>>,
    /// The group's mirror, read like them.
    pub mirror: Arc<ProtectionGroup>,
    /// While a point is taken: the cluster's StorageClasses.
    pub storage_classes: Vec<StorageClass>,
    /// And its VolumeSnapshotClasses.
    pub snapshot_classes: Vec<Value>,
}

/// A point. Its VMs and snapshots are read only while it is taken or deleted.
pub struct Stored {
    /// Its ConfigMap.
    pub object: Value,
    /// The record in it.
    pub record: Record,
    /// The records of its VMs, by the names of their ConfigMaps.
    pub vms: BTreeMap<String, VmRecord>,
    /// Its VolumeSnapshots.
    pub snapshots: Vec<Value>,
    /// Once it is ready: how many of its disks can be cloned.
    pub usable: usize,
    /// And the VMs that cannot be restored in place now.
    pub obstacles: BTreeMap<VmRef, Obstacle>,
}

/// Whether a VolumeSnapshot can be cloned. It stops being ready when its content is gone.
pub fn is_usable(snapshot: &Value) -> bool {
    snapshot["status"]["readyToUse"] == true && !is_deleted(snapshot)
}

/// One write. Each may be repeated.
#[derive(Debug)]
pub enum Step {
    /// Creates an object.
    Create(Kind, Value),
    /// Creates this ConfigMap, with the record and all that the VM needs, and retains its snapshots.
    RecordVm(Value, VmRecord),
    /// Sends a merge patch, whose metadata names the object.
    Patch(Kind, Value),
    /// Deletes the object with this namespace and name.
    Delete(Kind, String, String),
}

/// The writes for one point.
#[derive(Debug, Default)]
pub struct Work {
    /// In any order.
    pub steps: Vec<Step>,
    /// The write of its record, once all steps have succeeded.
    pub then: Option<Step>,
}

impl Stored {
    /// Whether it is ready, and has any snapshot left.
    pub(super) fn is_listed(&self) -> bool {
        self.record.state == State::Ready && self.usable > 0 && !self.record.waived
    }

    /// Whether a part of it cannot be restored. This is never recorded, because a snapshot or a node may become ready again.
    pub(super) fn has_lost_snapshots(&self) -> bool {
        self.record.state == State::Ready
            && (self.usable < self.record.snapshots || !self.obstacles.is_empty())
    }

    /// The next writes of its deletion. Its retained storage is freed once its record has gone.
    pub(super) fn delete(&self) -> Work {
        if self.record.state == State::Deleting {
            return Work {
                steps: self.discard_all_but(&BTreeMap::new()),
                then: Some(delete_record(name(&self.object))),
            };
        }
        let marked = Record {
            state: State::Deleting,
            ..self.record.clone()
        };
        Work {
            steps: Vec::new(),
            then: Some(self.write(&marked)),
        }
    }

    /// Replaces the record, unless the point has changed since it was read, as by a pin.
    pub(super) fn write(&self, new: &Record) -> Step {
        let version = &self.object["metadata"]["resourceVersion"];
        let metadata = json!({"namespace": record::NAMESPACE, "name": name(&self.object), "resourceVersion": version});
        Step::Patch(
            CONFIG_MAP,
            json!({"metadata": metadata, "data": record::data(new)}),
        )
    }

    /// Deletes all VM records and snapshots but those of these VMs.
    pub(super) fn discard_all_but(&self, kept: &BTreeMap<&VmRef, &VmRecord>) -> Vec<Step> {
        let disks = kept.values().flat_map(|vm| &vm.disks);
        let used = std::collections::BTreeSet::from_iter(disks.map(|disk| disk.snapshot.as_str()));
        let unused = self
            .snapshots
            .iter()
            .filter(|s| !used.contains(name(*s)) && !is_deleted(*s));
        let unused = unused.map(|s| Step::Delete(SNAPSHOT, namespace(s).into(), name(s).into()));
        let records = self.vms.iter().filter(|(_, it)| !kept.contains_key(&it.vm));
        records
            .map(|(id, _)| delete_record(id))
            .chain(unused)
            .collect()
    }
}

pub(super) fn delete_record(id: &str) -> Step {
    Step::Delete(CONFIG_MAP, record::NAMESPACE.into(), id.into())
}

/// A ConfigMap for a record, without its data.
pub(super) fn config_map(id: &str, label: &str, value: &str) -> Value {
    CONFIG_MAP.manifest(
        json!({"metadata": {"namespace": record::NAMESPACE, "name": id, "labels": {label: value}}}),
    )
}

/// Sets or removes an annotation of a DRBDResource.
pub(super) fn annotate(resource: &DRBDResource, key: &str, value: Option<String>) -> Step {
    let of = &resource.metadata;
    let metadata = json!({"namespace": of.namespace, "name": of.name, "annotations": {key: value}});
    Step::Patch(DRBD_RESOURCE, json!({"metadata": metadata}))
}

/// Holds or resumes replication, unless the DRBDResource has changed since it was read.
pub(super) fn hold(resource: &DRBDResource, until: Option<Timestamp>) -> Step {
    let (of, mark) = (
        &resource.metadata,
        until.map(|at| at.as_second().to_string()),
    );
    let metadata = json!({
        "namespace": of.namespace, "name": of.name, "resourceVersion": of.resource_version, "annotations": {HELD: mark},
    });
    Step::Patch(
        DRBD_RESOURCE,
        json!({"metadata": metadata, "spec": {"heldUntil": until}}),
    )
}
