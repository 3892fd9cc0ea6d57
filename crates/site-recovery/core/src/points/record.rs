//! What a site stores of a point: one ConfigMap for the point, and one for each of its VMs, because the manifests of a
//! large group fit into no single object. Nothing of the zone owns them, so they outlive the hub, the group and the roles.

use farshore_common::object::{annotation, text};
use farshore_common::points::Point;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_group::PointFailure;
use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::drbd::options::VolumeOptions;

/// The namespace of the records. `charts/zone-points-access.yaml` creates and guards it.
pub const NAMESPACE: &str = "site-recovery-points";
/// Label of a point's VM records and VolumeSnapshots: its [`id`].
pub const POINT: &str = "siterecovery.trilio.io/recovery-point";
/// Annotation of a mirror: the name of a point that its site is to take now, before a restore.
pub const TAKE: &str = "siterecovery.trilio.io/take-point";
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
    /// Fixed when it is begun, so that a shorter retention deletes nothing early.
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
}

/// One disk of a point.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    /// As the DRBDResource had it.
    pub volume: DRBDVolumeSpec,
    /// Its options there.
    pub options: VolumeOptions,
    /// The VolumeSnapshot of its backing claim, in the VM's namespace.
    pub snapshot: String,
}

/// The [`Record`] or [`VmRecord`] in a ConfigMap, unless it is damaged.
pub fn read<T: DeserializeOwned>(config_map: &Value) -> Option<T> {
    serde_json::from_str(text(&config_map["data"][KEY])).ok()
}

/// The `data` of a ConfigMap with this record.
pub fn data(record: &impl Serialize) -> Value {
    json!({KEY: json!(record).to_string()})
}

/// A merge patch that pins a point's ConfigMap until a time, or releases it. It fails if the point has changed since it was
/// read, so one that was `Ready` stays so. `holder` is the UID of the request that uses it.
pub fn pin(config_map: &Value, holder: &str, until: Option<Timestamp>) -> Value {
    let (key, version) = (
        format!("{PIN}{holder}"),
        &config_map["metadata"]["resourceVersion"],
    );
    json!({"metadata": {"resourceVersion": version, "annotations": {key: until}}})
}

/// Until when this holder has pinned a point.
pub fn pinned_by(config_map: &Value, holder: &str) -> Option<Timestamp> {
    annotation(config_map, &format!("{PIN}{holder}"))
        .parse()
        .ok()
}

/// The end of a point's last pin.
pub fn pinned_until(config_map: &Value) -> Option<Timestamp> {
    let keys = config_map["metadata"]["annotations"].as_object()?.keys();
    keys.filter_map(|key| pinned_by(config_map, key.strip_prefix(PIN)?))
        .max()
}
