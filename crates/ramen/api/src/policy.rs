//! DRPolicy: a pair of clusters, and the storage classes that they have in common.

use farshore_common::LocalRef;
use farshore_common::time;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Opaque, upstream_fields};

/// Pairs two DRClusters and sets how often volumes are replicated between them.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "DRPolicy",
    plural = "drpolicies",
    status = "DRPolicyStatus",
    derive = "PartialEq",
    printcolumn(name = "Type", type_ = "string", json_path = ".status.drType"),
    printcolumn(
        name = "Interval",
        type_ = "string",
        json_path = ".spec.schedulingInterval"
    ),
    printcolumn(
        name = "Validated",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Validated\")].status"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(validation = ("has(oldSelf.replicationClassSelector) == has(self.replicationClassSelector)", "replicationClassSelector is immutable"))]
#[x_kube(validation = ("has(oldSelf.volumeSnapshotClassSelector) == has(self.volumeSnapshotClassSelector)", "volumeSnapshotClassSelector is immutable"))]
#[serde(rename_all = "camelCase")]
pub struct DRPolicySpec {
    /// Time between syncs, such as 5m. It must equal the schedulingInterval parameter of a replication class. `0m` leaves the
    /// timing to the storage system. Leave it empty for storage that both clusters share.
    #[schemars(length(max = 64))]
    #[x_kube(validation = time::rule(
        "self.matches('^([0-9]+[mhd])?$') || IS_DURATION && !self.contains('.') && SECONDS % 60 == 0",
        "must be whole minutes in m, h, d or w, such as 5m, 1h30m or 1d",
    ))]
    #[x_kube(validation = ("self == oldSelf", "schedulingInterval is immutable"))]
    pub scheduling_interval: String,
    /// Narrows the replication classes to choose from, by matchLabels.
    #[x_kube(validation = ("self == oldSelf", "replicationClassSelector is immutable"))]
    #[serde(default)]
    pub replication_class_selector: LabelSelector,
    /// Narrows the VolumeSnapshotClasses that VolSync may use.
    #[x_kube(validation = ("self == oldSelf", "volumeSnapshotClassSelector is immutable"))]
    #[serde(default)]
    pub volume_snapshot_class_selector: LabelSelector,
    /// Has no effect: VolSync replicates each PVC by itself.
    pub volume_group_snapshot_class_selector: Option<LabelSelector>,
    /// Names of the two DRClusters.
    #[x_kube(validation = ("size(self) == 2", "drClusters requires a list of 2 clusters"))]
    #[x_kube(validation = ("self == oldSelf", "drClusters is immutable"))]
    pub dr_clusters: Vec<String>,
    /// Has no effect: addresses are not translated.
    #[serde(default, deserialize_with = "upstream_fields::optional_reference")]
    #[schemars(with = "Option<upstream_fields::OptionalName>")]
    pub network_mapping_ref: Option<LocalRef>,
}

impl DRPolicySpec {
    /// `schedulingInterval` as csi-addons and replication classes write it: one number with m, h or d. Such a text is kept,
    /// because classes are matched by it.
    pub fn interval(&self) -> String {
        let text = &self.scheduling_interval;
        let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
        if ["", "m", "h", "d"].contains(&unit) {
            return text.clone();
        }
        match time::duration(text).map(|length| length.as_secs().div_ceil(60)) {
            Ok(minutes @ 1..) if minutes.is_multiple_of(1440) => format!("{}d", minutes / 1440),
            Ok(minutes @ 1..) if minutes.is_multiple_of(60) => format!("{}h", minutes / 60),
            Ok(minutes) => format!("{minutes}m"),
            Err(_) => text.clone(),
        }
    }
}

string_enum! {
    /// Whether two clusters share their storage (Metro) or replicate it (Regional).
    pub enum DrType { Metro = "Metro", Regional = "Regional" }
}

/// The storage classes that both clusters have.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRPolicyStatus {
    /// `Validated`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Derived from the peer classes. Absent while there are none.
    pub dr_type: Option<DrType>,
    /// Classes that are replicated.
    #[serde(rename = "async")]
    pub async_: Option<PeerClasses>,
    /// Classes that are shared.
    pub sync: Option<PeerClasses>,
    /// The same as async.peerClasses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_classes: Vec<PeerClass>,
    /// Written only by RamenDR's operator.
    #[serde(skip)]
    #[schemars(!skip)]
    pub network_peers: Option<Vec<Opaque>>,
}

/// Peer classes of one type.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerClasses {
    /// One for each StorageClass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_classes: Vec<PeerClass>,
}

/// A StorageClass that both clusters have, and how its volumes are replicated.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerClass {
    /// Label `replicationid` of the VolumeReplicationClasses.
    #[serde(
        rename = "replicationID",
        default,
        skip_serializing_if = "String::is_empty"
    )]
    pub replication_id: String,
    /// Label `groupreplicationid` of the VolumeGroupReplicationClasses.
    #[serde(
        rename = "groupreplicationID",
        default,
        skip_serializing_if = "String::is_empty"
    )]
    pub group_replication_id: String,
    /// Label `storageid` on each cluster; one if they share it.
    #[serde(rename = "storageID", default, skip_serializing_if = "Vec::is_empty")]
    pub storage_id: Vec<String>,
    /// Name of the StorageClass.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub storage_class_name: String,
    /// The IDs of both clusters.
    #[serde(rename = "clusterIDs", default, skip_serializing_if = "Vec::is_empty")]
    pub cluster_ids: Vec<String>,
    /// Whether volumes are replicated as a group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub grouping: bool,
    /// Whether the vendor's controller replicates them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub offloaded: bool,
    /// Whether all applications share one group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub global: bool,
}
