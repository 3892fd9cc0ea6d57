//! Test failovers. You create a DRTest on the hub, which sends a VolumeReplicationGroupTest to the standby cluster.

use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_common::words::list;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DRPlacementControl;
use crate::drpc::Stage;
use crate::volsync::FOR_ALL_PVCS;

/// On a DRPC whose VRGs are in another namespace, naming that: whoever may create a DRTest beside it may test it.
pub const ALLOW_TESTS: &str = "ramendr.openshift.io/allow-tests";
/// On both kinds, while a copy may exist.
pub const FINALIZER: &str = "ramendr.openshift.io/test-copy";
/// Label of a test's namespaces and other objects: the test's ID.
pub const LABEL: &str = "ramendr.openshift.io/test";
/// With a test's ID appended, the label of a received snapshot that the test uses. Replication keeps that snapshot.
pub const HOLD_PREFIX: &str = "test.ramendr.openshift.io/";

/// The reasons of a test that has failed.
pub mod reason {
    /// It was not started. The message says what a test needs.
    pub const REFUSED: &str = "Refused";
    /// The copy could not be created.
    pub const COPY_FAILED: &str = "CopyFailed";
    /// A step took longer than `spec.timeoutSeconds`.
    pub const TIMED_OUT: &str = "TimedOut";
    /// A failover, a relocation or a deletion ended it.
    pub const INTERRUPTED: &str = "Interrupted";
    /// It was cleaned up or deleted before it had a result.
    pub const CANCELLED: &str = "Cancelled";
}

/// Starts a copy of an application in new namespaces on its standby cluster, from the snapshots that VolSync has delivered.
/// The application and its replication continue. The copy is removed when you set spec.cleanup, when it expires, when you
/// delete the test, or when the application fails over.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "DRTest",
    plural = "drtests",
    namespaced,
    status = "TestStatus",
    derive = "PartialEq",
    printcolumn(name = "DRPC", type_ = "string", json_path = ".spec.drpcName"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".status.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(name = "Expires", type_ = "string", json_path = ".status.expiryTime"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DRTestSpec {
    /// The DRPlacementControl, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self == oldSelf", "drpcName is immutable"))]
    pub drpc_name: String,
    /// With Isolated, the copy's pods reach only each other and DNS, and may not be privileged.
    #[serde(default)]
    #[x_kube(validation = ("self == oldSelf", "networkIsolation is immutable"))]
    pub network_isolation: NetworkIsolation,
    /// Seconds that the copy may take to start. Its volumes get as long again, and more for large ones. 900 by default.
    #[schemars(range(min = 1, max = 604800))]
    pub timeout_seconds: Option<i32>,
    /// Seconds from the result until the copy is removed. 3600 by default.
    #[schemars(range(min = 60, max = 604800))]
    pub ttl_seconds: Option<i32>,
    /// Removes the copy, and keeps the result.
    #[serde(default)]
    pub cleanup: bool,
}

impl DRTestSpec {
    /// An isolated test of an application.
    pub fn new(drpc: &str) -> Self {
        Self {
            drpc_name: drpc.into(),
            ..Self::default()
        }
    }
}

/// The part of a DRTest that runs on the standby cluster. The hub creates and deletes it.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "VolumeReplicationGroupTest",
    plural = "volumereplicationgrouptests",
    shortname = "vrgtest",
    namespaced,
    status = "TestStatus",
    derive = "PartialEq",
    printcolumn(name = "VRG", type_ = "string", json_path = ".spec.vrgName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Expires", type_ = "string", json_path = ".status.expiryTime"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct VolumeReplicationGroupTestSpec {
    /// The secondary VolumeReplicationGroup, in the same namespace.
    #[x_kube(validation = ("self == oldSelf", "vrgName is immutable"))]
    pub vrg_name: String,
    /// As in the DRTest.
    #[serde(default)]
    pub network_isolation: NetworkIsolation,
    /// As in the DRTest.
    pub timeout_seconds: Option<i32>,
    /// As in the DRTest.
    pub ttl_seconds: Option<i32>,
    /// As in the DRTest.
    #[serde(default)]
    pub cleanup: bool,
}

string_enum! {
    /// Isolation of a test's pods.
    pub enum NetworkIsolation { Isolated = "Isolated", None = "None" }
}

#[allow(
    clippy::derivable_impls,
    reason = "the macro takes no attribute on a variant"
)]
impl Default for NetworkIsolation {
    fn default() -> Self {
        Self::Isolated
    }
}

string_enum! {
    /// Phase of a test. It stays Succeeded or Failed after the copy is removed.
    pub enum TestPhase { Pending = "Pending", Running = "Running", Succeeded = "Succeeded", Failed = "Failed" }
}

/// Progress and result of a test.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TestStatus {
    /// Phase. Succeeded means that the copy's pods have become ready; with volumesOnly, that its PVCs are bound.
    pub phase: Option<TestPhase>,
    /// Why it has failed: Refused, CopyFailed, TimedOut, Interrupted or Cancelled.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// What it waits for, or its result.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// What the removal of the copy waits for, or has left.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cleanup_message: String,
    /// On the hub: the standby cluster. Absent if the test was refused.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    /// On the hub: the namespace of the VolumeReplicationGroupTest there.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub vrg_namespace: String,
    /// On the hub: the DRPC's lastGroupSyncTime when the test began. The copy has every write before this time.
    pub last_group_sync_time: Option<Time>,
    /// The copy's namespace for each of the application's.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub namespaces: BTreeMap<String, String>,
    /// The PVCs that are copied, as `namespace/name` of the application.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// Whether no workload is started, because none is captured, as with GitOps.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub volumes_only: bool,
    /// The capture from which the application's objects are restored.
    pub capture: Option<TestedCapture>,
    /// How the copy differs from what a failover would start, a sentence each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<String>,
    /// When it began.
    pub start_time: Option<Time>,
    /// When all of its PVCs were bound.
    pub volumes_ready_time: Option<Time>,
    /// When its present step times out.
    pub deadline: Option<Time>,
    /// When it succeeded or failed.
    pub completion_time: Option<Time>,
    /// When the copy will be removed.
    pub expiry_time: Option<Time>,
    /// Since when nothing of the copy exists.
    pub cleanup_time: Option<Time>,
}

/// The capture that a test restores.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TestedCapture {
    /// When it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_time: Option<Time>,
    /// The store that has the test's version of it.
    pub s3_profile_name: String,
    /// The PVCs, as `namespace/name`, that a pod used then. In the copy, each must have a ready pod.
    #[serde(rename = "mountedPVCs", skip_serializing_if = "Vec::is_empty")]
    pub mounted_pvcs: Vec<String>,
    /// The number of pods and VMs that its workloads ask for. The copy must have as many that are ready.
    pub replicas: i64,
}

impl TestStatus {
    /// Whether it has succeeded or failed. Its copy may still exist.
    pub fn has_result(&self) -> bool {
        matches!(self.phase, Some(TestPhase::Succeeded | TestPhase::Failed))
    }
}

/// Why an application can never be tested as it is protected. The operator, recovery plans and the tools all ask this.
pub fn unsupported(drpc: &DRPlacementControl) -> Option<String> {
    // Admission sees only the DRTest, whose author may have no permission for the application's namespace.
    let (own, name) = meta::namespace_and_name(&drpc.metadata);
    let used = drpc.vrg_meta().map_or("", |vrg| &vrg.namespace);
    if !["", own, meta::annotation(&drpc.metadata, ALLOW_TESTS)].contains(&used) {
        return Some(format!(
            "Its application is in namespace {used}. Whoever may create DRPCs there must allow its tests. Run: kubectl -n {own} annotate drpc {name} --overwrite {ALLOW_TESTS}={used}"
        ));
    }
    let all = drpc.vrg_meta().map_or(&[][..], |vrg| &vrg.protectedpvcs);
    if all.is_empty() {
        return Some(
            "It has no protected PVC, and a test starts from the snapshots of those.".into(),
        );
    }
    // PVCs of several namespaces can have the same name.
    let mut mirrored = all.to_vec();
    for copied in drpc.status.iter().flat_map(|status| &status.vol_sync_pvcs) {
        if let Some(at) = mirrored.iter().position(|it| it == copied) {
            mirrored.remove(at);
        }
    }
    (!mirrored.is_empty()).then(|| {
        format!(
            "The storage replicates PVC {}, and a test needs snapshots from VolSync. Test with a relocation in a maintenance window, or protect the application again with the annotation {FOR_ALL_PVCS}=true.",
            list(&mirrored)
        )
    })
}

/// Why a test cannot start now. It includes [`unsupported`].
pub fn refusal(drpc: &DRPlacementControl) -> Option<String> {
    let rests = drpc.primary().is_some_and(|it| {
        it.stage == Stage::Placed
            && (drpc.spec.action.is_none() || drpc.spec.target() == it.cluster)
    });
    let why = if drpc.metadata.deletion_timestamp.is_some() {
        "It is being deleted."
    } else if !rests {
        "It is being deployed, relocated or failed over. Wait until it is Protected."
    } else if let Some(why) = unsupported(drpc) {
        return Some(why);
    } else if drpc.recovery_point().is_none() {
        "The standby does not have a snapshot of every PVC yet. Wait until it is Protected."
    } else {
        return None;
    };
    Some(why.into())
}
