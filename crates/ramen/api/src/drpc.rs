//! DRPlacementControl: where one application runs, and its failover and relocation.

use farshore_common::progress::Progress;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Action, Opaque, upstream_fields};

/// Protects the PVCs of one application and decides on which cluster it runs.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "DRPlacementControl",
    plural = "drplacementcontrols",
    namespaced,
    shortname = "drpc",
    status = "DRPlacementControlStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "preferredCluster",
        type_ = "string",
        json_path = ".spec.preferredCluster"
    ),
    printcolumn(
        name = "failoverCluster",
        type_ = "string",
        json_path = ".spec.failoverCluster"
    ),
    printcolumn(name = "desiredState", type_ = "string", json_path = ".spec.action"),
    printcolumn(name = "currentState", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Protected",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Protected\")].status"
    ),
    printcolumn(
        name = "progression",
        type_ = "string",
        json_path = ".status.progression",
        priority = 2
    ),
    printcolumn(
        name = "start time",
        type_ = "string",
        json_path = ".status.actionStartTime",
        priority = 2
    ),
    printcolumn(
        name = "duration",
        type_ = "string",
        json_path = ".status.actionDuration",
        priority = 2
    ),
    printcolumn(
        name = "peer ready",
        type_ = "string",
        json_path = ".status.conditions[1].status",
        priority = 2
    ),
    printcolumn(
        name = "placed on",
        type_ = "string",
        json_path = ".status.preferredDecision.clusterName",
        priority = 2
    ),
    printcolumn(
        name = "reason",
        type_ = "string",
        json_path = ".status.conditions[0].reason",
        priority = 2
    ),
    printcolumn(
        name = "Recoverable",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Recoverable\")].status"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DRPlacementControlSpec {
    /// The application's Placement or PlacementRule, in this namespace. The kind is optional. With the direct transport the whole
    /// reference may be empty; you then deploy the application yourself on the cluster in status.preferredDecision.
    #[x_kube(validation = ("self == oldSelf", "placementRef is immutable"))]
    pub placement_ref: ObjectReference,
    /// The DRPolicy.
    #[x_kube(validation = ("self == oldSelf", "drPolicyRef is immutable"))]
    pub dr_policy_ref: ObjectReference,
    /// The PVCs to protect. An empty selector selects all PVCs in the application's namespace.
    #[x_kube(validation = ("self == oldSelf", "pvcSelector is immutable"))]
    pub pvc_selector: LabelSelector,
    /// Where the application is deployed first, and the target of Relocate.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub preferred_cluster: String,
    /// The target of Failover.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub failover_cluster: String,
    /// Failover starts the application on failoverCluster without waiting for the other cluster; unreplicated data is lost.
    /// Relocate stops the application first and loses no data.
    pub action: Option<Action>,
    /// The application's namespaces, for a DRPC in the ops namespace. Without kubeObjectProtection only their PVCs are protected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protected_namespaces: Vec<String>,
    /// Not supported. No action runs while it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Also captures the application's other resources with Velero, and restores them on the other cluster.
    #[serde(default)]
    #[schemars(schema_with = "upstream_fields::kube_object_protection")]
    pub kube_object_protection: Option<Opaque>,
    /// Settings for the PVCs that VolSync replicates.
    #[serde(default)]
    #[schemars(schema_with = "upstream_fields::vol_sync")]
    pub vol_sync_spec: Option<Opaque>,
    /// Not needed: a namespace that Ramen creates on the standby always gets the primary's sa.scc annotations, if they are free there.
    #[serde(
        rename = "retainNamespaceSCCAcrossPeers",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub retain_namespace_scc_across_peers: bool,
}

impl DRPlacementControlSpec {
    /// The cluster that the application shall run on.
    pub fn target(&self) -> &str {
        match self.action {
            Some(Action::Failover) => &self.failover_cluster,
            Some(Action::Relocate) | None => &self.preferred_cluster,
        }
    }
}

string_enum! {
    /// Phase of an application.
    pub enum Phase {
        WaitForUser = "WaitForUser", Initiating = "Initiating", Deploying = "Deploying", Deployed = "Deployed",
        FailingOver = "FailingOver", FailedOver = "FailedOver", Relocating = "Relocating", Relocated = "Relocated",
        Deleting = "Deleting",
    }
}

string_enum! {
    /// The current step of an action.
    pub enum Progression {
        Completed = "Completed", CreatingMw = "CreatingMW", UpdatingPlRule = "UpdatingPlRule",
        WaitForReadiness = "WaitForReadiness", CleaningUp = "Cleaning Up", WaitOnUserToCleanUp = "WaitOnUserToCleanUp",
        CheckingFailoverPrerequisites = "CheckingFailoverPrerequisites", FailingOverToCluster = "FailingOverToCluster",
        WaitForFencing = "WaitForFencing", WaitForStorageMaintenanceActivation = "WaitForStorageMaintenanceActivation",
        PreparingFinalSync = "PreparingFinalSync", ClearingPlacement = "ClearingPlacement",
        RunningFinalSync = "RunningFinalSync", EnsuringVolumesAreSecondary = "EnsuringVolumesAreSecondary",
        WaitOnGlobalAction = "WaitOnGlobalAction", WaitingForResourceRestore = "WaitingForResourceRestore",
        Deleting = "Deleting", Paused = "Paused",
    }
}

/// Where the application runs, and what it waits for.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRPlacementControlStatus {
    /// WaitForUser, Initiating, Deploying, Deployed, FailingOver, FailedOver, Relocating, Relocated or Deleting.
    #[serde(default, deserialize_with = "upstream_fields::known")]
    #[schemars(with = "Option<String>")]
    pub phase: Option<Phase>,
    /// The current step of the action. Completed once the other cluster is a secondary again.
    #[serde(default, deserialize_with = "upstream_fields::known")]
    #[schemars(with = "Option<String>")]
    pub progression: Option<Progression>,
    /// The generation that this status describes.
    pub observed_generation: Option<i64>,
    /// The action and target to which actionStartTime refers.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub observed_action: String,
    /// When the action was requested.
    pub action_start_time: Option<Time>,
    /// Duration of the action, such as 42s.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub action_duration: String,
    /// The cluster on which the application was last placed. It has the newest data.
    pub preferred_decision: Option<PreferredDecision>,
    /// The cluster that was promoted last. The VRGs and the placement are derived from it.
    pub primary: Option<Primary>,
    /// A global group that this application could not join, because the group runs on the other cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub refused_by_group: String,
    /// What the replica may lack, if it was promoted for the other members of a global group. The application starts on it
    /// only when you accept that loss.
    pub unaccepted_loss: Option<String>,
    /// Whether the hub has chosen the namespace of the VRGs, and an ApplicationSet may still name another.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_application_set: bool,
    /// The maintenance modes that the target's storage must be in during a failover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required_maintenance_modes: Vec<RequiredMode>,
    /// `Available`, `PeerReady` and `Protected`, in this order; `GlobalAction`, `ReadyToMove`, `Stalled` and `Unsupported`
    /// where they apply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// What the primary VRG reports.
    pub resource_conditions: Option<ResourceConditions>,
    /// When this status last changed.
    pub last_update_time: Option<Time>,
    /// The time up to which all PVCs are replicated.
    pub last_group_sync_time: Option<Time>,
    /// Duration of the slowest PVC's last sync.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_group_sync_duration: String,
    /// Bytes transferred by the last syncs of all PVCs.
    pub last_group_sync_bytes: Option<i64>,
    /// Number of failovers that placed the application.
    pub failovers: Option<i64>,
    /// Number of relocations that placed the application.
    pub relocations: Option<i64>,
    /// When the capture ended from which a failover would restore the application's resources.
    pub last_kube_object_protection_time: Option<Time>,
    /// Whether spec.kubeObjectProtection has taken effect only with an upgrade, and nothing is captured yet. A failover then
    /// restores only the volumes, as it did before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_over_without_capture: bool,
    /// The first sync or resync that the condition Syncing names. The storage reports only completed syncs, so this counts
    /// whole PVCs by their requested size.
    pub progress: Option<Progress>,
    /// When the running relocation stopped the application, or was released from its hold.
    pub stop_time: Option<Time>,
    /// When that relocation rolls back, unless it has placed the application on the target.
    pub rollback_time: Option<Time>,
    /// The names of the protected PVCs that VolSync replicates. The application can be tested if that is all of them.
    #[serde(default, rename = "volSyncPVCs", skip_serializing_if = "Vec::is_empty")]
    pub vol_sync_pvcs: Vec<String>,
    /// With Ceph RBD: the newest sync of all PVCs. A failover during a transfer discards it, so lastGroupSyncTime is earlier.
    pub newest_group_sync_time: Option<Time>,
}

/// A cluster in a placement decision.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreferredDecision {
    /// Name of the cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_name: String,
    /// The cluster's namespace on the hub, equal to its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_namespace: String,
}

/// The current primary cluster.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Primary {
    /// The cluster.
    pub cluster: String,
    /// Increases with each promotion. Both VRGs carry it.
    pub epoch: i64,
    /// The action that promoted the cluster. Absent for the first deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Action>,
    /// Stage of the promotion.
    pub stage: Stage,
}

string_enum! {
    /// Promoting: the volumes are being promoted. Placed: the application is placed on the cluster. Vacating: a relocation is
    /// removing the application.
    pub enum Stage { Promoting = "Promoting", Placed = "Placed", Vacating = "Vacating" }
}

/// Storage that must be prepared for a failover.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequiredMode {
    /// The CSI driver.
    pub storage_provisioner: String,
    /// The replication ID.
    #[serde(rename = "targetID")]
    pub target_id: String,
}

/// A VRG and its conditions.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceConditions {
    /// The VRG.
    #[serde(default)]
    pub resource_meta: ResourceMeta,
    /// The VRG's conditions. Absent while its cluster is unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// A VRG, and the PVCs that it last protected as primary.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceMeta {
    /// VolumeReplicationGroup.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// Name of the VRG.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Namespace of the VRG.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Generation of the VRG.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// Names of the protected PVCs. The application is not started on a cluster where one is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protectedpvcs: Vec<String>,
    /// Groups of PVCs that are replicated together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pvcgroups: Vec<super::vrg::PvcGroup>,
    /// Written only by RamenDR's operator.
    #[serde(skip)]
    #[schemars(!skip)]
    pub resource_version: Option<String>,
    /// Written only by RamenDR's operator.
    #[serde(rename = "protectedStaticIPVMs", skip)]
    #[schemars(!skip)]
    pub protected_static_ip_vms: Option<Vec<Opaque>>,
}
