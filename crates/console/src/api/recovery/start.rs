//! Starts a run.

use farshore_plan_api::plan::Mode;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::Call;
use crate::api::endpoints::Written;
use crate::error::{ApiError, Result};

/// A run to start.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewRun {
    pub(in crate::api) mode: Mode,
    /// One of the plan's sites.
    pub(in crate::api) target_cluster: String,
    /// From the dry run. The request is refused if the plan has changed since.
    pub(in crate::api) plan_generation: i64,
    /// The reason, for the record.
    #[serde(default)]
    pub(in crate::api) reason: Option<String>,
}

impl NewRun {
    pub(super) fn spec(&self, call: &Call) -> Value {
        json!({
            "planRef": {"name": call.name("name")}, "planGeneration": self.plan_generation,
            "mode": self.mode, "targetCluster": self.target_cluster, "reason": self.reason,
        })
    }
}

pub async fn create(call: Call, asked: NewRun) -> Result<Written> {
    let plan: RecoveryPlan = call.get().await?;
    if plan.metadata.generation != Some(asked.plan_generation) {
        return Err(ApiError::conflict(
            "The plan has changed since the dry run. Review the new dry run, and try again.",
        ));
    }
    let (name, mode) = (call.name("name"), asked.mode.as_str().to_lowercase());
    let (metadata, spec) = (call.metadata(&format!("{name}-{mode}")), asked.spec(&call));
    call.create::<RecoveryRun>(metadata, spec).await
}
