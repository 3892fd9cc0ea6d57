//! DRGlobalGroup: an overview of all applications of one storage replication group.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Action;
use super::drpc::{Phase, Progression};

/// Lists the DRPCs that share a global VolumeGroupReplication, and what each waits for. The hub creates and deletes it.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "DRGlobalGroup",
    plural = "drglobalgroups",
    shortname = "drgg",
    status = "DRGlobalGroupStatus",
    derive = "PartialEq",
    printcolumn(name = "Members", type_ = "integer", json_path = ".status.size"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".status.cluster"),
    printcolumn(name = "Waiting", type_ = "integer", json_path = ".status.waiting"),
    printcolumn(name = "Summary", type_ = "string", json_path = ".status.summary"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DRGlobalGroupSpec {}

/// The members.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRGlobalGroupStatus {
    /// Number of members.
    #[serde(default)]
    pub size: i64,
    /// Number of members that are waiting.
    #[serde(default)]
    pub waiting: i64,
    /// The members' primary cluster, or both clusters while they differ.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    /// The actions that the members request.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub summary: String,
    /// The members, waiting ones first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<GroupMember>,
}

/// One DRPC.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupMember {
    /// Namespace of the DRPC.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Name of the DRPC.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The DRPC's spec.action.
    pub action: Option<Action>,
    /// The requested cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// The DRPC's phase.
    pub phase: Option<Phase>,
    /// The DRPC's progression.
    pub progression: Option<Progression>,
    /// What the DRPC waits for. Set only for the first 100 members, to keep the object small.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub waits_for: String,
}
