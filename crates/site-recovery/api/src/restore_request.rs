//! RestoreRequest: recreates deleted VMs, or creates a copy of a VM, from a recovery point.

use std::collections::BTreeMap;

use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::failover_request::plan::ENDS;
pub use crate::recovery_points::OrphanedPoints;
use crate::{LocalRef, ProtectionRequest, VmRef};

/// The field manager of its controller.
pub const MANAGER: &str = "restore-controller";
/// Holds a request until its clones are removed.
pub const FINALIZER: &str = "siterecovery.trilio.io/restore-cleanup";
/// The UID of a RestoreRequest. It is a label of what that request has created on a site, and an annotation of a
/// ProtectionRequest until the restored VM is protected again.
pub const RESTORED_BY: &str = "siterecovery.trilio.io/restored-by";
/// Label of a site's namespace. With `true`, it consents to copies of other namespaces' VMs.
pub const ACCEPT_COPIES: &str = "siterecovery.trilio.io/accept-copies";
/// The condition of a request that has succeeded.
pub const COMPLETE: &str = "Complete";
/// The condition of a request that has failed.
pub const FAILED: &str = "Failed";

/// Values of `status.reason`.
pub mod reasons {
    /// The VMs are back.
    pub const RESTORED: &str = "Restored";
    /// The VMs still have replicas, so a FailoverRequest restores them.
    pub const STILL_REPLICATED: &str = "StillReplicated";
    /// A VM or a claim has a name that the restore needs.
    pub const NAME_TAKEN: &str = "NameTaken";
    /// A NetworkPolicy of its namespace would open a copy to other pods.
    pub const NOT_ISOLATED: &str = "NotIsolated";
    /// The spec cannot be carried out.
    pub const INVALID: &str = "InvalidRequest";
    /// The site does not have the point.
    pub const POINT_NOT_FOUND: &str = "PointNotFound";
    /// A site cannot be read.
    pub const CLUSTER_UNREACHABLE: &str = "ClusterUnreachable";
    /// Neither the point nor the site has an object that a VM needs.
    pub const DEPENDENCIES_MISSING: &str = "DependenciesMissing";
    /// A VM would lose its TPM and EFI state.
    pub const STATE_NOT_RESTORABLE: &str = "StateNotRestorable";
    /// The site's admission refuses a VM or a claim.
    pub const TARGET_REFUSES: &str = "TargetRefuses";
    /// A clone or its binding has failed.
    pub const STORAGE_FAILED: &str = "StorageFailed";
    /// A phase made no progress.
    pub const TIMED_OUT: &str = "TimedOut";
    /// The request came back from a backup of the hub.
    pub const RESTORED_FROM_BACKUP: &str = "RestoredFromBackup";
    /// The restored VM was deleted. Also a condition of a ProtectionRequest and its group, which is present while neither site
    /// has the VM.
    pub const VM_GONE: &str = "VMGone";
}

/// Recreates deleted VMs from a recovery point and protects them again, or creates a copy of a VM beside production. What is
/// left of their replicas becomes an undo point. Deleting the request cancels it, and deletes no VM.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "RestoreRequest",
    plural = "restorerequests",
    shortname = "rr",
    namespaced,
    status = "RestoreRequestStatus",
    derive = "PartialEq",
    validation = ("self.spec == oldSelf.spec", "spec is immutable: delete this RestoreRequest and create another"),
    printcolumn(name = "Group", type_ = "string", json_path = ".spec.protectionGroupRef.name"),
    printcolumn(name = "Point", type_ = "string", json_path = ".spec.point"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct RestoreRequestSpec {
    /// The group that the point was taken of. It may have been deleted.
    pub protection_group_ref: LocalRef,
    /// The name of the point.
    #[schemars(length(min = 1, max = 253))]
    pub point: String,
    /// The cluster that has the point. The VMs start there.
    #[schemars(length(min = 1, max = 63))]
    pub target_cluster: String,
    /// The VMs to restore. By default, all of the point's VMs that were deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vms: Vec<VmRef>,
    /// Creates an unprotected copy of one VM instead, and leaves production as it is.
    pub copy: Option<CopyTarget>,
    /// Goes on although the other cluster is unreachable. With it you confirm that the VMs do not run there.
    #[serde(default)]
    pub unplanned: bool,
    /// Lets a VM start with a new TPM and blank EFI variables if its own cannot be restored.
    #[serde(default)]
    pub allow_new_state: bool,
    /// Discards what is left of the VMs' replicas on both clusters, instead of keeping it as an undo point.
    #[serde(default)]
    pub skip_undo_point: bool,
    /// The timeout of the whole restore. By default, it times out after 600 s without progress.
    #[schemars(range(min = 1, max = 604800))]
    pub timeout_seconds: Option<i32>,
}

impl RestoreRequestSpec {
    /// Restores all deleted VMs of a point.
    pub fn new(group: &str, point: &str, site: &str) -> Self {
        Self {
            protection_group_ref: LocalRef { name: group.into() },
            point: point.into(),
            target_cluster: site.into(),
            vms: Vec::new(),
            copy: None,
            unplanned: false,
            allow_new_state: false,
            skip_undo_point: false,
            timeout_seconds: None,
        }
    }
}

/// Where a copy is created.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CopyTarget {
    /// The name of the new VM.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// Its namespace. By default, that of the original. Another one must not exist yet, or have the label
    /// `siterecovery.trilio.io/accept-copies: "true"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
}

impl CopyTarget {
    /// A copy of this name.
    pub fn new(name: &str, namespace: Option<&str>) -> Self {
        Self {
            name: name.into(),
            namespace: namespace.map(Into::into),
        }
    }
}

string_enum! {
    /// Phase of a restore. Nothing is created in a VM's namespace before Restoring.
    pub enum RestorePhase {
        Pending = "Pending", Cloning = "Cloning", Restoring = "Restoring", Starting = "Starting",
        Completed = "Completed", Failed = "Failed",
    }
}

impl RestorePhase {
    /// Whether it is the last.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Completed | Self::Failed)
    }
}

/// Progress and result of a restore.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreRequestStatus {
    /// Phase. Completed means that the VMs run, or are off as they were. Their first sync goes on afterwards.
    pub phase: Option<RestorePhase>,
    /// Why it has ended.
    pub reason: Option<String>,
    /// The current step, or the result.
    pub message: Option<String>,
    /// What does not come back as it was, and what is left for you to do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The group that protects the restored VMs. It is a new one if their own group is on the other cluster.
    pub group: Option<String>,
    /// The VMs that are restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vms: Vec<RestoredVm>,
    /// The bytes of the disks that have passed the current phase.
    pub progress: Option<Progress>,
    /// When it began.
    pub start_time: Option<Time>,
    /// When the current phase began.
    pub phase_start_time: Option<Time>,
    /// When it ended.
    pub completion_time: Option<Time>,
    /// Conditions: Complete or Failed, when it has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// One VM of a restore.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoredVm {
    /// The VM, as the point names it.
    pub vm: VmRef,
    /// The node on which its disks are cloned.
    pub node: String,
    /// The size of its disks.
    #[serde(default)]
    pub size_bytes: i64,
    /// The PersistentVolume of each disk, by the name of its new claim. It is empty until the clone is bound.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, String>,
    /// How its persistent TPM and EFI state is restored, if it has any.
    pub state: Option<StateRestore>,
    /// Whether its replica on the other cluster is overwritten, because the undo point has the same data or was skipped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reuses_standby: bool,
    /// The last phase that it has finished.
    pub finished: Option<RestorePhase>,
}

string_enum! {
    /// Claim: as a plain claim. Replica: below DRBD, so the VM starts only with its protection. New: not at all.
    pub enum StateRestore { Claim = "Claim", Replica = "Replica", New = "New" }
}

/// What becomes of the replica that a deleted VM has left on the site of its recovery point.
#[derive(schemars::JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retirement {
    /// The group of the point that is restored.
    pub group: String,
    /// The name of that point.
    pub point: String,
    /// The name of the undo point that gets the disks. Without one, they are deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_point: Option<String>,
    /// How many disks the undo point gets, from all VMs.
    #[serde(default)]
    pub disks: i32,
    /// Whether those are no complete state of the group.
    #[serde(default)]
    pub partial: bool,
    /// A deletion after this time is not that of the restore, and leaves the disks alone.
    pub until: Time,
}

impl Retirement {
    /// One that deletes the disks.
    pub fn new(restore: &RestoreRequestSpec, until: Time) -> Self {
        Self {
            group: restore.protection_group_ref.name.clone(),
            point: restore.point.clone(),
            undo_point: None,
            disks: 0,
            partial: false,
            until,
        }
    }
}

/// The reason with which a request would fail, from the warnings of its dry run.
pub fn refusal(plan: &[String]) -> Option<&str> {
    plan.iter().find_map(|line| {
        let rest = line.strip_prefix(ENDS)?.strip_prefix("Failed (")?;
        Some(rest.split_once(')')?.0)
    })
}

impl ProtectionRequest {
    /// Whether neither site has its VM, so that only a RestoreRequest brings the VM back.
    pub fn is_vm_gone(&self) -> bool {
        self.condition(reasons::VM_GONE).is_some()
    }
}
