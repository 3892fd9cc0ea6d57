//! Starts a run.

use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::Mode;
use farshore_workloads::propose::{Intent, run};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::api::Call;
use crate::api::endpoints::Written;
use crate::api::operate::{self, Known};
use crate::error::Result;

/// A run to start.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewRun {
    mode: Mode,
    /// One of the plan's sites.
    target_cluster: String,
    /// For a test or restore: each workload starts from its newest recovery point before this time.
    before: Option<Time>,
    /// For a restore: keeps no points that undo it.
    skip_undo_point: Option<bool>,
    /// For a restore: leaves the workloads on the points' site. Without it, a second run fails them back.
    stay: Option<bool>,
    /// Gives the consent that an engine needs, such as to start on incomplete data. Without it, that step waits for an approval.
    force: Option<bool>,
    /// From the dry run. The request is refused if the plan has changed since.
    plan_generation: i64,
    /// The reason, for the record.
    #[serde(default)]
    reason: Option<String>,
}

pub async fn create(call: Call, asked: NewRun) -> Result<Written> {
    let (known, id) = Known::about::<RecoveryPlan>(&call).await?;
    let intent = Intent::Run(run::NewRun {
        to: Some(asked.target_cluster),
        before: asked.before.map(|time| time.0),
        force: asked.force == Some(true),
        stay: asked.stay == Some(true),
        skip_undo_point: asked.skip_undo_point == Some(true),
        reason: asked.reason,
        generation: Some(asked.plan_generation),
        skip_preview: true,
        ..run::NewRun::new(&id, asked.mode)
    });
    let proposal = known.proposer(&call).propose(&intent).await;
    operate::send(&call, proposal).await
}
