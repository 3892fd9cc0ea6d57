//! TestFailover: isolated test VMs of a group on the standby cluster.

use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::LocalRef;
use crate::failover_request::FailoverVmStatus;
use crate::protection_group::{OnFailure, sixty};

/// Starts isolated test VMs from snapshots on the standby cluster, without affecting production. The test and
/// everything that it created are removed when you set spec.cleanup, when its TTL expires, or when you delete it.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "TestFailover",
    validation = ("self.metadata.name.size() <= 63", "the name of a TestFailover has at most 63 characters: it is the value of the label siterecovery.trilio.io/test-failover on what belongs to it"),
    plural = "testfailovers",
    shortname = "tf",
    namespaced,
    status = "TestFailoverStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Group",
        type_ = "string",
        json_path = ".spec.protectionGroupRef.name"
    ),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Namespace",
        type_ = "string",
        json_path = ".status.testNamespace"
    ),
    printcolumn(name = "Expires", type_ = "string", json_path = ".status.expiryTime"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.point) == has(oldSelf.point) && (!has(self.point) || self.point == oldSelf.point)", "spec.point is immutable"))]
pub struct TestFailoverSpec {
    /// The group, in the same namespace.
    pub protection_group_ref: LocalRef,
    /// The cluster to test on; the standby when absent.
    pub target_cluster: Option<String>,
    /// The recovery point to test, in place of the present data. The annotation `siterecovery.trilio.io/point` does the same.
    #[schemars(length(min = 1, max = 253))]
    pub point: Option<String>,
    /// Names of the VMs to test; all when empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vm_names: Vec<String>,
    /// With Isolated, the test VMs are cut off from the network. They are not started on a cluster that is not known to
    /// enforce that.
    #[serde(default = "isolated")]
    pub network_isolation: NetworkIsolation,
    /// Seconds until the test is cleaned up automatically.
    #[serde(default = "one_hour")]
    #[schemars(range(min = 60, max = 604800))]
    pub ttl_seconds: i32,
    /// Ends the test and removes what it created.
    #[serde(default)]
    pub cleanup: bool,
    /// Whether to start the test VMs. If false, only their disks and VirtualMachines are created.
    #[serde(default = "yes", rename = "startVMs")]
    pub start_vms: bool,
    /// Jobs that verify the test VMs.
    pub hooks: Option<TestHooks>,
}

impl TestFailoverSpec {
    /// An isolated test of all VMs of a group, on its standby.
    pub fn new(group: &str) -> Self {
        Self {
            protection_group_ref: LocalRef { name: group.into() },
            target_cluster: None,
            point: None,
            vm_names: Vec::new(),
            network_isolation: isolated(),
            ttl_seconds: one_hour(),
            cleanup: false,
            start_vms: yes(),
            hooks: None,
        }
    }
}

fn isolated() -> NetworkIsolation {
    NetworkIsolation::Isolated
}
fn one_hour() -> i32 {
    3600
}
fn yes() -> bool {
    true
}

string_enum! {
    /// Isolation of test VMs.
    pub enum NetworkIsolation { Isolated = "Isolated", None = "None" }
}

/// Jobs that verify the test VMs.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TestHooks {
    /// Jobs that run in the test namespace, one after the other, once all test VMs are Ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verify: Vec<VerifyHook>,
}

/// A Job that verifies the test VMs.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyHook {
    /// Name of the hook in status and events.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// A batch/v1 JobTemplateSpec.
    #[schemars(schema_with = "crate::crds::job_template")]
    pub job_template: serde_json::Value,
    /// Timeout of the hook in seconds.
    #[serde(default = "sixty")]
    #[schemars(range(min = 1, max = 3600))]
    pub timeout_seconds: i32,
    /// No effect; accepted so that a failover's hook can be copied here.
    pub namespace: Option<String>,
    /// No effect; accepted so that a failover's hook can be copied here.
    pub on_failure: Option<OnFailure>,
}

string_enum! {
    /// Phase of a test.
    pub enum TestPhase {
        Pending = "Pending", Snapshotting = "Snapshotting", Provisioning = "Provisioning", Starting = "Starting",
        Running = "Running", Verifying = "Verifying", CleaningUp = "CleaningUp", Completed = "Completed", Failed = "Failed",
    }
}

string_enum! {
    /// Whether isolation is enforced.
    pub enum Isolation { Enforced = "Enforced", NotEnforced = "NotEnforced" }
}

/// Progress of a test.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TestFailoverStatus {
    /// Phase.
    pub phase: Option<TestPhase>,
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// The cluster that the test runs on.
    pub target_cluster: Option<String>,
    /// The generated namespace of the test VMs. You cannot set it.
    pub test_namespace: Option<String>,
    /// The recovery point that is tested.
    pub point: Option<String>,
    /// Progress of each VM.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vm_statuses: Vec<FailoverVmStatus>,
    /// The VolumeSnapshots behind the test VMs, as namespace/name. Those of one VM are consistent with each other.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<String>,
    /// Objects that the cleanup has not removed yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leftovers: Vec<String>,
    /// Whether isolation is enforced.
    pub isolation: Option<Isolation>,
    /// When the test began.
    pub start_time: Option<Time>,
    /// When the test is cleaned up automatically.
    pub expiry_time: Option<Time>,
    /// The bytes of the disks that have passed the current step: their resync, their snapshots, or the start of their test VMs.
    pub progress: Option<Progress>,
    /// Conditions: IsolationEnforced, Started, Verified; Complete and Failed when it has ended. Present only where they
    /// apply: GuestsReady, GuestsSeen, StateRestored, and `Hook.verify-N` for each hook that has started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

impl TestFailoverStatus {
    /// Whether every guest is known to have booted. Without that a test verifies nothing, and has no RTO.
    pub fn has_seen_guests(&self) -> bool {
        farshore_common::conditions::is_true(&self.conditions, crate::conditions::test::GUESTS_SEEN)
    }
}
