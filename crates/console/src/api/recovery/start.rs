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
    pub(super) fn manifest(&self, call: &Call) -> Value {
        let (plan, mode) = (call.name("name"), self.mode.as_str().to_lowercase());
        let spec = json!({
            "planRef": {"name": plan}, "planGeneration": self.plan_generation, "mode": self.mode,
            "targetCluster": self.target_cluster, "reason": self.reason,
        });
        json!({"metadata": call.metadata(&format!("{plan}-{mode}")), "spec": spec})
    }
}

pub async fn create(call: Call, asked: NewRun) -> Result<Written> {
    let (hub, namespace) = (call.hub(), call.namespace());
    let plan: RecoveryPlan = hub.get(&namespace, call.name("name")).await?;
    if plan.metadata.generation != Some(asked.plan_generation) {
        return Err(ApiError::conflict(
            "The plan has changed since the dry run. Review the new dry run, and try again.",
        ));
    }
    let run = asked.manifest(&call);
    Ok(vec![hub.create::<RecoveryRun>(&namespace, run).await?])
}
