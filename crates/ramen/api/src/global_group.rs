//! DRGlobalGroup: all applications of one storage replication group, at a glance.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Action;
use super::drpc::{Phase, Progression};

/// Shows the DRPCs that share a global VolumeGroupReplication, and what each waits for. The hub makes and removes it.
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
    /// How many there are.
    #[serde(default)]
    pub size: i64,
    /// How many of them wait for something.
    #[serde(default)]
    pub waiting: i64,
    /// Their primary cluster; both while they differ.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    /// What they ask for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub summary: String,
    /// Those that wait come first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<GroupMember>,
}

/// One DRPC.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupMember {
    /// Its namespace.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Its spec.action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Action>,
    /// The cluster that it asks for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// Its phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,
    /// Its progression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progression: Option<Progression>,
    /// What it waits for. Only the first 100 members have it, so that the object stays small.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub waits_for: String,
}
