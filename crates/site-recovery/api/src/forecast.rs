//! What a group's failover would do, as the failover's own checks decide it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

string_enum! {
    /// Which members a failover would start.
    pub enum ForecastOutcome { Complete = "Complete", Partial = "Partial", Blocked = "Blocked" }
}

/// What an unplanned failover without force would do if the group's site were lost now.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverForecast {
    /// The cluster that it would fail over to.
    pub target_cluster: String,
    /// Complete fails over every member, Partial leaves some behind, and Blocked does not begin.
    pub outcome: ForecastOutcome,
    /// The reason that the FailoverRequest would report, unless the outcome is Complete.
    pub reason: Option<String>,
    /// What is in the way, and the next command.
    pub message: Option<String>,
}
