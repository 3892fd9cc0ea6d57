//! Starts a run.

use farshore_client::plans::check_admission;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::Call;
use crate::api::endpoints::Written;
use crate::error::{ApiError, Result};
use crate::hub;

/// A run to start.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewRun {
    pub(in crate::api) mode: Mode,
    /// One of the plan's sites.
    pub(in crate::api) target_cluster: String,
    /// For a test or restore: each workload starts from its newest recovery point before this time.
    pub(in crate::api) before: Option<Time>,
    /// For a restore: keeps no points that undo it.
    pub(in crate::api) skip_undo_point: Option<bool>,
    /// For a restore: leaves the workloads on the points' site. Without it, a second run fails them back.
    pub(in crate::api) stay: Option<bool>,
    /// Gives the consent that an engine needs, such as to start on incomplete data. Without it, that step waits for an approval.
    pub(in crate::api) force: Option<bool>,
    /// From the dry run. The request is refused if the plan has changed since.
    pub(in crate::api) plan_generation: i64,
    /// The reason, for the record.
    #[serde(default)]
    pub(in crate::api) reason: Option<String>,
}

impl NewRun {
    fn spec(&self, call: &Call) -> Value {
        let mut spec = json!({
            "planRef": {"name": call.name("name")}, "planGeneration": self.plan_generation,
            "mode": self.mode, "targetCluster": self.target_cluster, "reason": self.reason,
        });
        if let Some(before) = &self.before {
            spec["before"] = json!(before);
        }
        if self.skip_undo_point == Some(true) {
            spec["skipUndoPoint"] = json!(true);
        }
        if self.mode == Mode::Restore && self.stay != Some(true) {
            spec["failBack"] = json!(true);
        }
        if self.force == Some(true) {
            spec["force"] = json!(true);
        }
        spec
    }

    /// Fails unless the hub would accept it as it is.
    pub(super) async fn check(&self, call: &Call) -> Result<()> {
        let mut metadata = call.metadata(call.name("name"));
        metadata["namespace"] = json!(call.namespace());
        let run = hub::typed::<RecoveryRun>(json!({"metadata": metadata, "spec": self.spec(call)}));
        Ok(check_admission(&call.hub().client, &run).await?)
    }
}

pub async fn create(call: Call, asked: NewRun) -> Result<Written> {
    let plan: RecoveryPlan = call.get().await?;
    if plan.metadata.generation != Some(asked.plan_generation) {
        return Err(ApiError::conflict(
            "The plan has changed since the dry run. Review the new dry run, and try again.",
        ));
    }
    if asked.before.is_some() {
        asked.check(&call).await?;
    }
    let (name, mode) = (call.name("name"), asked.mode.as_str().to_lowercase());
    let (metadata, spec) = (call.metadata(&format!("{name}-{mode}")), asked.spec(&call));
    call.create::<RecoveryRun>(metadata, spec).await
}
