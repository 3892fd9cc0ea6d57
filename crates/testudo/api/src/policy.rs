//! DisasterPolicy: a schedule that syncs and backups share.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A schedule for DataSyncs, ResourceSyncs or AppBackups.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterPolicy",
    plural = "disasterpolicies",
    namespaced,
    status = "DisasterPolicyStatus",
    derive = "PartialEq",
    printcolumn(name = "Type", type_ = "string", json_path = ".spec.type"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "State", type_ = "string", json_path = ".spec.state"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(
        name = "LastExecution",
        type_ = "date",
        json_path = ".status.lastExecutionTime"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DisasterPolicySpec {
    /// What the policy schedules.
    #[serde(rename = "type")]
    pub type_: PolicyType,
    /// Five cron fields, a descriptor such as `@daily`, or `@every 1d`.
    #[schemars(length(min = 1, max = 253))]
    pub schedule: String,
    /// IANA time zone of the schedule, such as Europe/Berlin; UTC when absent.
    pub time_zone: Option<String>,
    /// A Disabled policy schedules nothing.
    pub state: PolicyState,
    /// Nothing is scheduled before this time.
    pub start_time: Option<Time>,
    /// How long backups are kept, such as `30d` or `720h`. For AutoBackup only.
    #[schemars(length(max = 64))]
    #[x_kube(validation = farshore_common::time::rule("self == '' || IS_DURATION", super::NO_DURATION))]
    pub ttl: Option<String>,
    /// Free-form description.
    pub description: Option<String>,
}

impl DisasterPolicySpec {
    /// The schedule, if the policy is enabled and has begun.
    pub fn schedule_at(&self, now: jiff::Timestamp) -> Option<&str> {
        let begun = self.start_time.as_ref().is_none_or(|start| start.0 <= now);
        (begun && self.state == PolicyState::Enabled).then_some(&self.schedule)
    }
}

string_enum! {
    /// What a policy schedules.
    pub enum PolicyType { AutoBackup = "AutoBackup", DataSync = "DataSync", ResourceSync = "ResourceSync" }
}

string_enum! {
    /// Whether a policy is enabled.
    pub enum PolicyState { Enabled = "Enabled", Disabled = "Disabled" }
}

string_enum! {
    /// State of a DisasterPolicy.
    pub enum PolicyPhase { Active = "Active", Deleting = "Deleting" }
}

/// Validity of the schedule, and its last and next run.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DisasterPolicyStatus {
    /// Absent while the schedule is invalid.
    pub phase: Option<PolicyPhase>,
    /// The effective state. It is also Disabled before startTime.
    pub last_state: Option<PolicyState>,
    /// The last scheduled time.
    pub last_execution_time: Option<Time>,
    /// The next scheduled time.
    pub next_execution_time: Option<Time>,
    /// InvalidSchedule, StepOutOfRange, RetentionTooShort or DeletionBlocked.
    pub reason: Option<String>,
    /// What is wrong, and how to fix it.
    pub message: Option<String>,
    /// The generation that was checked.
    pub observed_generation: Option<i64>,
}

#[cfg(test)]
mod tests {
    use kube::CustomResourceExt;

    use super::DisasterPolicy;

    #[test]
    fn a_list_of_policies_shows_why_one_is_invalid() {
        let version = DisasterPolicy::crd().spec.versions.remove(0);
        let mut columns = version.additional_printer_columns.into_iter().flatten();
        assert!(columns.any(|c| c.json_path == ".status.reason" && c.priority.is_none()));
    }
}
