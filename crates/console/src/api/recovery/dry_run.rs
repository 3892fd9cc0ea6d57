//! What a run would do, and what would keep it from starting.

use std::collections::BTreeMap;

use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Check, CheckResult, Mode, Prediction};
use farshore_plan_api::run::StepPoint;
use farshore_plan_core::preview::Preview;
use farshore_workloads::board::runs::RunStep;
use farshore_workloads::propose::Proposal;
use farshore_workloads::propose::run::{self, NewRun};
use farshore_workloads::response_types;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::Deserialize;

use super::refusal::sentence;
use crate::api::Call;
use crate::api::operate::Known;
use crate::error::{ApiError, Result};

/// The run to preview.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DryRunRequest {
    mode: Mode,
    /// One of the plan's sites. The default is the primary for a failback, the standby for a test, and else the recovery site.
    #[serde(default)]
    target_cluster: Option<String>,
    /// For a test or restore: each workload starts from its newest recovery point before this time.
    before: Option<Time>,
    /// For a restore: keeps no points that undo it.
    skip_undo_point: Option<bool>,
    /// For a restore: leaves the workloads on the points' site.
    stay: Option<bool>,
    /// Gives the consent that an engine needs, such as to start on incomplete data.
    force: Option<bool>,
}

response_types! {
    /// What a run would do if it started now. The operator checks everything again when it starts.
    pub struct DryRun {
        mode: Mode,
        target_cluster: String,
        plan_generation: i64,
        /// Why it cannot start; empty if it can.
        blockers: Vec<String>,
        /// What to know before it starts.
        cautions: Vec<String>,
        /// Whether it can lose data. The console then asks you to type the plan's name.
        destructive: bool,
        steps: Vec<RunStep>,
        /// The checks that do not pass, the worst first.
        checks: Vec<Check>,
        /// With `before`: the recovery point of each step that has one.
        points: BTreeMap<String, StepPoint>,
        /// With `before`: the steps whose workload has none.
        without_point: Vec<String>,
        /// Only an unplanned run or a restore has any.
        data_at_risk: Vec<DataAtRisk>,
        prediction: Prediction,
    }

    /// The writes of one step's workload that the run would lose.
    pub struct DataAtRisk {
        step: String,
        /// At most the writes of so many seconds; null if that is unknown.
        seconds: Option<i64>,
        message: String,
    }
}

pub async fn of(call: Call, asked: DryRunRequest) -> Result<DryRun> {
    let (known, id) = Known::about::<RecoveryPlan>(&call).await?;
    let new = NewRun {
        to: asked.target_cluster,
        before: asked.before.map(|time| time.0),
        force: asked.force == Some(true),
        stay: asked.stay == Some(true),
        skip_undo_point: asked.skip_undo_point == Some(true),
        ..NewRun::new(&id, asked.mode)
    };
    let proposer = known.proposer(&call);
    let (preview, proposal) = proposer.decide(|cx| run::preview(cx, &new)).await;
    let plan = proposer
        .objects
        .find::<RecoveryPlan>(&call.namespace(), call.name("name"));
    let Some((preview, plan)) = preview.zip(plan) else {
        let why = proposal.blockers.into_iter().next();
        let (message, field) = why.map(|why| (why.message, why.field)).unwrap_or_default();
        return Err(ApiError {
            field,
            ..ApiError::invalid(message)
        });
    };
    Ok(DryRun::new(plan, preview, &proposal))
}

impl DryRun {
    fn new(plan: &RecoveryPlan, preview: Preview, proposal: &Proposal) -> Self {
        let failback = Vec::from_iter(preview.failback.iter().map(|back| back.sentence()));
        let mut checks = preview.checks;
        checks.retain(|check| check.result != CheckResult::Passed);
        checks.sort_by_key(|check| check.result);
        let at_risk = preview.data_at_risk.into_iter();
        let at_risk = at_risk.map(|(step, loss)| DataAtRisk {
            step,
            seconds: loss.seconds,
            message: loss.message,
        });
        let (points, without_point) = preview
            .points
            .map(|it| (it.chosen, it.without))
            .unwrap_or_default();
        Self {
            points,
            without_point,
            mode: preview.mode,
            target_cluster: preview.target_cluster,
            plan_generation: plan.metadata.generation.unwrap_or_default(),
            blockers: proposal
                .blockers
                .iter()
                .map(|blocker| sentence(&blocker.message))
                .collect(),
            cautions: [preview.cautions, failback, preview.deadlines].concat(),
            destructive: proposal.destructive,
            steps: preview.steps.iter().map(RunStep::of).collect(),
            checks,
            data_at_risk: at_risk.collect(),
            prediction: preview.prediction,
        }
    }
}
