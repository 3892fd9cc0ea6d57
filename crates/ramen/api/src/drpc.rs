//! DRPlacementControl: where one application runs, and how it is moved.

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Action, Opaque};

/// Protects the PVCs of one application and decides on which cluster it runs.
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
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DRPlacementControlSpec {
    /// The Placement or PlacementRule of the application, in this namespace. With direct access to the clusters the kind
    /// may be empty: a person then deploys the application where status.preferredDecision points.
    #[x_kube(validation = ("self == oldSelf", "placementRef is immutable"))]
    pub placement_ref: ObjectReference,
    /// The DRPolicy.
    #[x_kube(validation = ("self == oldSelf", "drPolicyRef is immutable"))]
    pub dr_policy_ref: ObjectReference,
    /// The PVCs to protect. Empty selects all of the application's namespace.
    #[x_kube(validation = ("self == oldSelf", "pvcSelector is immutable"))]
    pub pvc_selector: LabelSelector,
    /// Where the application is deployed first, and the target of Relocate.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub preferred_cluster: String,
    /// The target of Failover.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub failover_cluster: String,
    /// Failover starts the application on failoverCluster without waiting for the other; what was not replicated is lost.
    /// Relocate stops it first, and loses nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Action>,
    /// The application's namespaces, for a DRPC in the ops namespace. Only their PVCs are protected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protected_namespaces: Vec<String>,
    /// Not supported: no action is carried out while it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Has no effect: only PVs and PVCs are protected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_object_protection: Option<Opaque>,
    /// Has no effect: VolSync is not supported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vol_sync_spec: Option<Opaque>,
    /// Has no effect.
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
    /// Where an application stands.
    pub enum Phase {
        WaitForUser = "WaitForUser", Initiating = "Initiating", Deploying = "Deploying", Deployed = "Deployed",
        FailingOver = "FailingOver", FailedOver = "FailedOver", Relocating = "Relocating", Relocated = "Relocated",
        Deleting = "Deleting",
    }
}

string_enum! {
    /// The step that an action is at.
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
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRPlacementControlStatus {
    /// Where the application stands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,
    /// The step of the action. Completed once the other cluster is a secondary again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progression: Option<Progression>,
    /// The generation that this status answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The action and its target that actionStartTime belongs to.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub observed_action: String,
    /// When that was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action_start_time: Option<Time>,
    /// How long it took, such as 42s.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub action_duration: String,
    /// The cluster that the application was last placed on: the one with its newest data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred_decision: Option<PreferredDecision>,
    /// The cluster that was promoted last. The VRGs and the placement follow from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<Primary>,
    /// A global group that this application could not join, because that runs on the other cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub refused_by_group: String,
    /// The maintenance modes that the storage of the target must be in during a failover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required_maintenance_modes: Vec<RequiredMode>,
    /// `Available`, `PeerReady` and `Protected`, in this order; `GlobalAction`, `ReadyToMove`, `Stalled` and `Unsupported`
    /// where they apply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// What the primary VRG reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_conditions: Option<ResourceConditions>,
    /// When this status last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_update_time: Option<Time>,
    /// The moment up to which all PVCs are replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_group_sync_time: Option<Time>,
    /// How long the slowest PVC's last sync took.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_group_sync_duration: String,
    /// Bytes that the last syncs of all PVCs carried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_group_sync_bytes: Option<i64>,
    /// Failovers that have placed the application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failovers: Option<i64>,
    /// Relocations that have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relocations: Option<i64>,
}

/// A cluster, as a placement names it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreferredDecision {
    /// Its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_name: String,
    /// Its namespace on the hub: the same.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_namespace: String,
}

/// One cluster's time as the primary.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Primary {
    /// The cluster.
    pub cluster: String,
    /// Rises with each promotion. Both VRGs carry it.
    pub epoch: i64,
    /// What promoted it; absent for the first deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Action>,
    /// How far it is.
    pub stage: Stage,
}

string_enum! {
    /// Promoting: its volumes are being made primary. Placed: the application belongs there. Vacating: a relocation is
    /// taking it away.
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
    /// Absent while its cluster does not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// A VRG, and what it protected when it was last seen with the application.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceMeta {
    /// VolumeReplicationGroup.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// Its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Its namespace.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Its generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// Names of its PVCs. The application is not started where one of them is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protectedpvcs: Vec<String>,
    /// Those that are replicated together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pvcgroups: Vec<super::vrg::PvcGroup>,
}
