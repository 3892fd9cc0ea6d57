//! What a site stores of a point: one ConfigMap for the point, and one for each of its VMs, because the manifests of a
//! large group fit into no single object. Nothing of the zone owns them, so they outlive the hub, the group and the roles.

use std::collections::BTreeMap;

use farshore_common::object::{annotation, name, text};
use farshore_common::points::{Point, PointReason};
use farshore_common::{meta, migrate};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_group::PointFailure;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::NodeSelectorTerm;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::binding::HOSTNAME;
use crate::drbd::options::VolumeOptions;
use crate::hub_copy;
use crate::migrate::points::open_record;

/// The namespace of the records. `charts/zone-points-access.yaml` creates and guards it.
pub const NAMESPACE: &str = "site-recovery-points";
/// Label of a point's VM records, Secrets, VolumeSnapshots, contents and claims: its [`id`].
pub const POINT: &str = "siterecovery.trilio.io/recovery-point";
/// Annotation of a point's contents and claims: their VM, as `namespace/name`.
pub const OF_VM: &str = "siterecovery.trilio.io/point-of-vm";
/// Annotation of a point's ConfigMap: when a test last verified it.
pub const VERIFIED: &str = "siterecovery.trilio.io/verified-at";
/// Prefix of the annotations that keep a point from expiring.
const PIN: &str = "pin.siterecovery.trilio.io/";
const KEY: &str = "record";

/// The name of a point's ConfigMap. It fits into a label.
pub fn id(group: &str, point: &str) -> String {
    format!(
        "point-{}-{}",
        names::test_mark(group),
        names::test_mark(point)
    )
}

/// Selects the VM records and the VolumeSnapshots of a point.
pub fn selector(group: &str, point: &str) -> String {
    format!("{POINT}={}", id(group, point))
}

/// Selects the [`Record`]s of a group.
pub fn of_group(group: &str) -> String {
    format!("{}={group}", labels::PROTECTION_GROUP)
}

/// How far a point is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum State {
    /// Its snapshots are being taken.
    Taking,
    /// It can be used.
    Ready,
    /// It was discarded.
    Failed(PointFailure),
    /// It has expired. A pin comes too late.
    Deleting,
}

/// The record of a point.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// What the group's status shows.
    pub point: Point,
    /// How far it is.
    pub state: State,
    /// Fixed when it is ready, so that a shorter retention deletes nothing early.
    pub expires_at: Timestamp,
    /// How many snapshots it had when it became ready.
    #[serde(default)]
    pub snapshots: usize,
    /// Why a partial point lacks a VM that it should have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks: Option<PointFailure>,
    /// Whether replication was held for it.
    #[serde(default)]
    pub held: bool,
    /// What it holds. This follows soon after it has become ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<Inventory>,
    /// Whether its disks are the volumes that a restore has replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaced: bool,
    /// Whether that restore keeps no undo point. The record then exists only while the volumes change claims.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waived: bool,
    /// The site's copy of the hub's group, to recreate it.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub group_copy: Value,
    /// The point that expires once this one is ready, because the group is at its limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub displaces: Option<String>,
    /// For each VM as `namespace/name`, a mark of its DRBDResource. A VM that is recreated gets another.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replicas: BTreeMap<String, String>,
    /// Its VMs' places in the queue, while it is taken.
    #[serde(default, skip_serializing_if = "Turns::is_empty")]
    pub turns: Turns,
}

/// The VMs of a point that have had their turn and have no record, each as `namespace/name`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Turns {
    /// Those that have it now.
    pub begun: BTreeMap<String, Turn>,
    /// Those that have failed. They are not held a second time.
    pub failed: BTreeMap<String, PointFailure>,
    /// When the last turn began.
    pub last: Option<Timestamp>,
    /// Whether a VolumeGroupSnapshot has failed. Further VMs are held instead, unless they are strict.
    pub ungrouped: bool,
}

impl Turns {
    fn is_empty(&self) -> bool {
        self.last.is_none()
    }
}

/// The turn of one VM.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Turn {
    /// When it began.
    pub since: Timestamp,
    /// Whether it uses a VolumeGroupSnapshot.
    pub grouped: bool,
}

impl Record {
    /// The record of a point without disks.
    pub fn new(point: Point, state: State, expires_at: Timestamp) -> Self {
        Self {
            point,
            state,
            expires_at,
            snapshots: 0,
            lacks: None,
            held: false,
            inventory: None,
            replaced: false,
            waived: false,
            displaces: None,
            replicas: BTreeMap::new(),
            turns: Turns::default(),
            group_copy: Value::Null,
        }
    }

    /// Whether the schedule has begun it.
    pub fn is_scheduled(&self) -> bool {
        self.point.reason == PointReason::Scheduled
    }

    /// Whether it is a point on demand.
    pub fn is_requested(&self) -> bool {
        self.point.reason == PointReason::Requested
    }

    /// Whether it has its result.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ready | State::Failed(_))
    }

    /// Its VMs, once it has an inventory.
    pub fn vms(&self) -> &[VmRef] {
        self.inventory.as_ref().map_or(&[], |it| &it.vms)
    }

    /// Whether its inventory is missing or out of date. The VMs of an undo point add their `claims` one by one.
    pub fn needs_inventory(&self, claims: usize) -> bool {
        let is_behind = |it: &Inventory| {
            !it.kept || it.locations.iter().map(|at| at.disks.len()).sum::<usize>() < claims
        };
        !self.waived && self.inventory.as_ref().is_none_or(is_behind)
    }

    /// When replaced volumes expire. They take their full size, so they do not wait for a later point as snapshots do.
    pub fn end_of_volumes(&self, config_map: &Value) -> Option<Timestamp> {
        self.replaced.then(|| {
            pinned_until(config_map).map_or(self.expires_at, |pin| pin.max(self.expires_at))
        })
    }
}

/// A summary of a point's VM records, so that a list need not read them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inventory {
    /// Its VMs.
    pub vms: Vec<VmRef>,
    /// Its disks.
    pub locations: Vec<DisksAt>,
    /// Whether its storage is retained. Otherwise it is deleted with the VMs' namespaces.
    pub kept: bool,
}

/// The disks of a point that have one location.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DisksAt {
    /// That location.
    pub location: Location,
    /// For each disk, the index of its VM in the inventory.
    pub disks: Vec<usize>,
}

impl Inventory {
    /// Adds a VM.
    pub fn add(&mut self, of: &VmRecord) {
        let index = self.vms.len();
        self.vms.push(of.vm.clone());
        for location in of.disks.iter().map(Disk::location) {
            match self.locations.iter_mut().find(|it| it.location == location) {
                Some(known) => known.disks.push(index),
                None => self.locations.push(DisksAt {
                    location,
                    disks: vec![index],
                }),
            }
        }
    }

    /// The location of each disk of each VM.
    pub(super) fn by_vm(&self) -> BTreeMap<&VmRef, Vec<&Location>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for at in &self.locations {
            for vm in at.disks.iter().filter_map(|index| self.vms.get(*index)) {
                all.entry(vm).or_default().push(&at.location);
            }
        }
        all
    }
}

/// One VM of a point. It is written once its snapshots are known to show one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VmRecord {
    /// The VM.
    pub vm: VmRef,
    /// The site's VirtualMachine in its protected form, without status.
    pub manifest: Value,
    /// Its replicated disks. TPM and EFI state is one of them.
    pub disks: Vec<Disk>,
    /// Whether replication was held for it.
    #[serde(default)]
    pub held: bool,
    /// When its turn began. Its disks have every earlier write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// When the last of its snapshots was cut. Its disks have no later write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_at: Option<Timestamp>,
    /// The node of its replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The name of its ProtectionRequest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The site's copy of that request, to recreate it.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub request_copy: Value,
    /// The labels of its namespace.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub namespace_labels: BTreeMap<String, String>,
    /// None until the site has completed the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dependencies: Option<Dependencies>,
}

impl VmRecord {
    /// A record with only what the DRBDResource shows.
    pub fn new(resource: &DRBDResource, disks: Vec<Disk>, held: bool) -> Self {
        Self {
            vm: resource.vm(),
            manifest: Value::Null,
            disks,
            held,
            since: None,
            cut_at: None,
            node: resource.spec.node_name.clone(),
            request: meta::entry(&resource.metadata.labels, labels::PROTECTION_REQUEST)
                .map(Into::into),
            request_copy: hub_copy::read(&resource.metadata).unwrap_or_default(),
            namespace_labels: BTreeMap::new(),
            dependencies: None,
        }
    }

    /// The hostname label of the node that the VM was pinned to.
    pub fn hostname(&self) -> &str {
        text(&self.manifest["spec"]["template"]["spec"]["nodeSelector"][HOSTNAME])
    }
}

/// What a VM needs in its namespace besides its disks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Dependencies {
    /// The Secret beside the record that holds their manifests, if there are any.
    pub secret: Option<String>,
    /// Those that the site lacked or could not store, as `Kind namespace/name`.
    pub omitted: Vec<String>,
}

/// One disk of a point.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    /// As the DRBDResource had it.
    pub volume: DRBDVolumeSpec,
    /// Its options there.
    pub options: VolumeOptions,
    /// The VolumeSnapshot of its backing claim, in the VM's namespace. It serves only to find `data`.
    pub snapshot: String,
    /// None until the site has identified that snapshot, and if it was lost before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Data>,
    /// The manifest of its backing claim on this site, or null.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub claim: Value,
}

impl Disk {
    /// A disk that only names its VolumeSnapshot.
    pub fn new(volume: DRBDVolumeSpec, options: VolumeOptions, snapshot: String) -> Self {
        Self {
            volume,
            options,
            snapshot,
            data: None,
            claim: Value::Null,
        }
    }

    /// The snapshot that holds it, unless a volume does.
    pub fn identity(&self) -> Option<&Snapshot> {
        match &self.data.as_ref()?.source {
            Source::Snapshot(snapshot) => Some(snapshot),
            Source::Volume { .. } => None,
        }
    }

    pub(super) fn location(&self) -> Location {
        match &self.data {
            Some(data) => data.location.clone(),
            None => Location {
                storage_class: self.volume.storage_class.clone(),
                affinity: Vec::new(),
            },
        }
    }
}

/// Where the bytes of a disk are.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Data {
    /// What a clone is made from.
    pub source: Source,
    /// The PersistentVolume that had the disk. Empty if it was gone when the record was adopted.
    pub volume: String,
    /// The least size of a clone.
    pub bytes: i64,
    /// Where a clone can be.
    pub location: Location,
    /// When the snapshot was requested, or the volume replaced.
    pub taken_at: Timestamp,
}

/// What holds a disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Source {
    /// A snapshot of its volume.
    Snapshot(Snapshot),
    /// The volume itself, with a claim beside the record.
    Volume { claim: String },
}

/// The identity of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The name of its VolumeSnapshotContent.
    pub content: String,
    /// The UID of that.
    pub uid: String,
    /// Its CSI driver.
    pub driver: String,
    /// How that driver knows it.
    pub handle: String,
    /// Its VolumeSnapshotClass. The member of a group snapshot has none.
    pub class: Option<String>,
    /// The node whose sidecar manages it, where the driver has one on each node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
}

/// Where the clone of a disk can be.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Location {
    /// Its StorageClass.
    pub storage_class: String,
    /// The node affinity of the disk's volume. Empty if every node reaches it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub affinity: Vec<NodeSelectorTerm>,
}

/// The [`Record`] or [`VmRecord`] in a ConfigMap, unless it is damaged or has a newer format. Such a point is never deleted.
pub fn read<T: DeserializeOwned>(config_map: &Value) -> Option<T> {
    check_format(config_map).ok()?;
    let stored = text(&config_map["data"][KEY]);
    match open_record(stored) {
        Some(opened) => T::deserialize(opened).ok(),
        None => serde_json::from_str(stored).ok(),
    }
}

/// Refuses the record in a ConfigMap by name if it has a newer format.
pub fn check_format(config_map: &Value) -> Result<(), String> {
    let format = text(&config_map["data"][migrate::FIELD]).parse();
    migrate::check(format.unwrap_or(0))
        .map_err(|newer| format!("ConfigMap {NAMESPACE}/{} {newer}", name(config_map)))
}

/// The `data` of a ConfigMap with this record.
pub fn data(record: &impl Serialize) -> Value {
    json!({KEY: json!(record).to_string(), migrate::FIELD: migrate::FORMAT.to_string()})
}

pub(super) fn pin_key(holder: &str) -> String {
    format!("{PIN}{holder}")
}

/// A merge patch that pins a point's ConfigMap until a time, or releases it. It fails if the point has changed since it was
/// read, so one that was `Ready` stays so. `holder` is the UID of the request that uses it.
pub fn pin(config_map: &Value, holder: &str, until: Option<Timestamp>) -> Value {
    let (key, version) = (pin_key(holder), &config_map["metadata"]["resourceVersion"]);
    json!({"metadata": {"resourceVersion": version, "annotations": {key: until}}})
}

/// Until when this holder has pinned a point.
pub fn pinned_by(config_map: &Value, holder: &str) -> Option<Timestamp> {
    annotation(config_map, &pin_key(holder)).parse().ok()
}

/// The end of a point's last pin.
pub fn pinned_until(config_map: &Value) -> Option<Timestamp> {
    let keys = config_map["metadata"]["annotations"].as_object()?.keys();
    keys.filter_map(|key| pinned_by(config_map, key.strip_prefix(PIN)?))
        .max()
}
