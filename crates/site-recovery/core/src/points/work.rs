//! What a site reads and writes for the points of one group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::kind::{CONFIG_MAP, Kind};
use farshore_common::meta;
use farshore_common::object::{is_deleted, is_owned_by, name, namespace, owners, uid};
use farshore_common::points::Point;
use farshore_common::snapshot::SNAPSHOT;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::protection_group::PointsOnSite;
use farshore_site_recovery_api::recovery_points::{
    PointCosts, PointDetails, REQUEST, RequestedPoint,
};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef};
use jiff::Timestamp;
use k8s_openapi::api::storage::v1::StorageClass;
use serde_json::{Value, json};

use super::queue::Demand;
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
    /// The members' DRBDResources. Before a VM is recorded they are read live, after the Leases.
    pub resources: BTreeMap<VmRef, Arc<DRBDResource>>,
    /// The group's mirror.
    pub mirror: Arc<ProtectionGroup>,
    /// The cluster's classes.
    pub classes: Arc<Classes>,
    /// The free bytes of the group's pools, where the storage reports them.
    pub free: BTreeMap<Pool, i64>,
    /// On the standby: what a point costs, beside those of the site's other groups.
    pub costs: Option<PointCosts>,
}

impl Observed {
    /// Whether the group has replicas here, and none is Primary. A group that is on both sites has a standby on each.
    pub fn is_standby(&self) -> bool {
        let is_secondary = |it: &Arc<DRBDResource>| it.spec.role != Role::Primary;
        if self.is_divided() {
            return self.resources.values().any(is_secondary);
        }
        !self.resources.is_empty() && self.resources.values().all(is_secondary)
    }

    /// Whether some members are active here, and others are not.
    pub(super) fn is_divided(&self) -> bool {
        !self.mirror.spec.stopped_vms.is_empty()
    }

    /// The name of the point on demand that this site is asked for.
    pub fn requested(&self) -> Option<&str> {
        let name = meta::annotation(&self.mirror.metadata, REQUEST);
        (!name.is_empty() && self.is_standby()).then_some(name)
    }
}

/// What a cluster has for snapshots.
#[derive(Clone, Default)]
pub struct Classes {
    /// Its StorageClasses.
    pub storage: Vec<StorageClass>,
    /// Its VolumeSnapshotClasses.
    pub snapshots: Vec<Value>,
    /// Its VolumeGroupSnapshotClasses.
    pub groups: Vec<Value>,
    /// Their `apiVersion`, if there are any.
    pub group_version: Option<&'static str>,
}

/// A pool on one node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pool {
    /// That node.
    pub node: String,
    /// Its annotation with the free bytes.
    pub annotation: String,
}

/// What to do about the points of a group.
#[derive(Debug, Default)]
pub struct Decision {
    /// The writes. One whose steps fail does not stop the others.
    pub work: Vec<Work>,
    /// What the group asks of the site's queue.
    pub demand: Demand,
    /// The VMs whose replication stays held.
    pub holding: BTreeSet<VmRef>,
    /// The usable points, oldest first.
    pub points: Vec<Point>,
    /// What else the mirror reports. None once nothing is stored.
    pub report: Option<PointsOnSite>,
    /// What sets some of the points apart.
    pub details: Vec<PointDetails>,
    /// The answer to the request for a point.
    pub requested: Option<RequestedPoint>,
    /// What a point costs this site.
    pub costs: Option<PointCosts>,
    /// This cluster, if it does not retain the storage of every point.
    pub not_retained_on: Vec<String>,
    /// When a point is next due or expires.
    pub next: Option<Timestamp>,
}

impl Decision {
    /// Whether this time has come. Otherwise the site decides again then.
    pub(super) fn has_come(&mut self, time: Timestamp, now: Timestamp) -> bool {
        if time > now {
            self.next = Some(self.next.map_or(time, |next| next.min(time)));
        }
        time <= now
    }

    pub(super) fn write(&mut self, step: Step) {
        self.work.push(Work {
            steps: Vec::new(),
            then: Some(step),
        });
    }

    /// The VMs that it records, each after its ConfigMap.
    pub fn vm_records(&self) -> impl Iterator<Item = (&Value, &VmRef)> {
        self.work
            .iter()
            .flat_map(|it| &it.steps)
            .filter_map(|step| match step {
                Step::RecordVm(object, it) => Some((object, &it.vm)),
                _ => None,
            })
    }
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
    /// Its VolumeGroupSnapshots.
    pub groups: Vec<(Kind, Value)>,
    /// Their members that do not have its label yet.
    pub new_members: Vec<Value>,
    /// Once it is ready: how many of its disks can be cloned.
    pub usable: usize,
    /// And the VMs that cannot be restored in place now.
    pub obstacles: BTreeMap<VmRef, Obstacle>,
}

/// One write. Each may be repeated.
#[derive(Debug)]
pub enum Step {
    /// Creates an object.
    Create(Kind, Value),
    /// Creates this ConfigMap, with the record and all that the VM needs, and retains its snapshots.
    RecordVm(Value, Box<VmRecord>),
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
    /// The last write, once all steps have succeeded.
    pub then: Option<Step>,
}

impl Stored {
    /// A point of which only the record was read.
    pub fn new(object: Value, record: Record) -> Self {
        Self {
            object,
            record,
            vms: BTreeMap::new(),
            snapshots: Vec::new(),
            groups: Vec::new(),
            new_members: Vec::new(),
            usable: 0,
            obstacles: BTreeMap::new(),
        }
    }

    /// Whether it is ready, and has any snapshot left.
    pub(super) fn is_listed(&self) -> bool {
        self.record.state == State::Ready && self.usable > 0 && !self.record.waived
    }

    /// Whether a part of it cannot be restored. This is never recorded, because a snapshot or a node may become ready again.
    pub fn has_lost_snapshots(&self) -> bool {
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
        let used = BTreeSet::from_iter(disks.map(|disk| disk.snapshot.as_str()));
        let (used, mut unused): (Vec<_>, Vec<_>) = self
            .snapshots
            .iter()
            .partition(|it| used.contains(name(*it)));
        // The members of a group can only be deleted with it.
        unused.retain(|it| !is_owned_by(*it, "VolumeGroupSnapshot"));
        let used_groups =
            BTreeSet::from_iter(used.into_iter().flat_map(|it| owners(it)).map(|it| it.uid));
        let groups = self
            .groups
            .iter()
            .filter(|(_, it)| !used_groups.contains(uid(it)));
        let unused = unused
            .into_iter()
            .map(|it| (SNAPSHOT, it))
            .chain(groups.map(|(kind, it)| (*kind, it)));
        let unused = unused.filter(|(_, it)| !is_deleted(*it));
        let unused =
            unused.map(|(kind, it)| Step::Delete(kind, namespace(it).into(), name(it).into()));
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
