//! DisasterGroup: instances that are operated together, in order.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::operation::RetryPolicy;

/// Orders DisasterInstances in levels. An operation on the group runs level by level.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterGroup",
    plural = "disastergroups",
    shortname = "dg",
    namespaced,
    status = "DisasterGroupStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Total",
        type_ = "integer",
        json_path = ".status.totalInstances"
    ),
    printcolumn(
        name = "Ready",
        type_ = "integer",
        json_path = ".status.readyInstances"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DisasterGroupSpec {
    /// Names of DisasterInstances, level 0 first. The members of a level run in parallel.
    pub levels: Vec<Vec<String>>,
    /// How operations run through the levels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<GroupPolicy>,
}

/// How operations run through the levels of a group.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupPolicy {
    /// Whether further members start after one has failed. Default `Stop`. A forced failover or undo always continues.
    pub fail_policy: Option<FailPolicy>,
    /// Maximum number of members that run in parallel. No limit if absent or 0.
    #[schemars(range(min = 0))]
    pub parallelism: Option<i32>,
    /// Timeout of each step of a member, in minutes, unless the operation sets one.
    #[schemars(range(min = 0, max = 1440))]
    pub timeout_min: Option<i32>,
    /// Retry policy of each member, unless the operation sets one.
    pub retry_policy: Option<RetryPolicy>,
}

string_enum! {
    /// What happens after a member fails.
    pub enum FailPolicy { Stop = "Stop", Continue = "Continue" }
}

/// Status of a group.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterGroupStatus {
    /// Number of members.
    #[serde(default)]
    pub total_instances: i32,
    /// Number of members that are Protected.
    #[serde(default)]
    pub ready_instances: i32,
    /// What is wrong, in CamelCase.
    pub reason: Option<String>,
    /// What is wrong, and how to fix it.
    pub message: Option<String>,
    /// `Ready`: all members are Protected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// Types of its conditions.
pub mod condition {
    pub const READY: &str = "Ready";
}

/// Reasons of its status and condition.
pub mod reason {
    pub const INVALID_SPEC: &str = "InvalidSpec";
    pub const INSTANCE_NOT_FOUND: &str = "InstanceNotFound";
    pub const INSTANCE_FAILED: &str = "InstanceFailed";
    pub const INSTANCE_NOT_PROTECTED: &str = "InstanceNotProtected";
    pub const ALL_PROTECTED: &str = "AllProtected";
}
