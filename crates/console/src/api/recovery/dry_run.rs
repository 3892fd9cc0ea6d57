//! What a run would do: the preview of `pgctl run start --dry-run`, and what would keep the run from starting.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_client::plans::decide;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Check, CheckResult, Mode, Prediction};
use farshore_plan_api::run::StepPoint;
use farshore_plan_core::preview::{Preview, preview};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::Instant;

use super::refusal::sentence;
use super::start::NewRun;
use super::{answers, engine_checks};
use crate::api::Call;
use crate::api::plan::{Plan, snapshot_if_ready};
use crate::error::{ApiError, Result};

use farshore_workloads::assess::restore::NO_UNDO_POINTS;
use farshore_workloads::board::runs::RunStep;
use farshore_workloads::response_types;

/// The check of a workload whose volumes on the target a failback overwrites.
const RESYNC: &str = "Resync";
/// For the engines' checks of an unplanned run.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);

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
    let mut dry_run = without_engines(
        &call,
        asked.mode,
        asked.target_cluster.as_deref(),
        asked.before,
        asked.force == Some(true),
        asked.stay == Some(true),
    )
    .await?;
    if asked.skip_undo_point == Some(true) {
        dry_run.cautions.push(NO_UNDO_POINTS.into());
    }
    if dry_run.mode == Mode::Unplanned {
        let deadline = Instant::now() + ENGINE_TIMEOUT;
        let found = engine_checks::of(&call, &dry_run.target_cluster, deadline).await;
        dry_run.cautions.extend(found.cautions);
    }
    Ok(dry_run)
}

pub async fn without_engines(
    call: &Call,
    mode: Mode,
    target: Option<&str>,
    before: Option<Time>,
    force: bool,
    stay: bool,
) -> Result<DryRun> {
    let plan: RecoveryPlan = call.get().await?;
    let (hub, now) = (&call.hub().client, call.console.clock.now());
    let time = before.as_ref().map(|time| time.0);
    let found = decide(hub, |facts| {
        preview(&plan, mode, target, time, force, facts, now)
    })
    .await;
    let mut found = found.map_err(|why| ApiError::invalid(why + "."))?;
    if let Some(failback) = found.failback.as_ref().filter(|_| !stay) {
        found.cautions.push(failback.sentence());
    }
    let mut dry_run = DryRun::of(&plan, found);
    if let Some(snapshot) = snapshot_if_ready(call).await {
        for risk in &mut dry_run.data_at_risk {
            answers::data_at_risk(&snapshot.board, &plan, &risk.step, &mut risk.message);
        }
        for check in &mut dry_run.checks {
            answers::cause(&snapshot.board, &plan, &check.step, &mut check.message);
        }
    }
    let run = NewRun {
        mode,
        target_cluster: dry_run.target_cluster.clone(),
        plan_generation: dry_run.plan_generation,
        before,
        skip_undo_point: None,
        stay: Some(stay),
        force: Some(force),
        reason: None,
    };
    if let Err(refusal) = run.check(call).await {
        dry_run.blockers.push(sentence(&refusal.message));
    }
    Ok(dry_run)
}

impl DryRun {
    fn of(plan: &RecoveryPlan, preview: Preview) -> Self {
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
            blockers: preview.blockers,
            cautions: [preview.cautions, preview.deadlines].concat(),
            destructive: matches!(preview.mode, Mode::Unplanned | Mode::Restore)
                || preview.force
                || checks.iter().any(|check| check.name == RESYNC),
            steps: preview.steps.iter().map(RunStep::of).collect(),
            checks,
            data_at_risk: at_risk.collect(),
            prediction: preview.prediction,
        }
    }
}

/// The dry run in the shape of the engines' plans. Its cautions are the checks that do not pass.
impl From<DryRun> for Plan {
    fn from(dry_run: DryRun) -> Self {
        let step = |step: &RunStep| match step.depends_on.is_empty() {
            true => step.name.clone(),
            false => format!("{}, after {}", step.name, step.depends_on.join(", ")),
        };
        let checks = dry_run.checks.iter();
        let risks = dry_run.data_at_risk.iter();
        Self {
            blockers: dry_run.blockers,
            cautions: checks
                .map(|c| format!("{}: {}", c.step, c.message))
                .collect(),
            downtime: Some(match dry_run.prediction.rto_seconds {
                Some(seconds) => format!("About {seconds} s. {}", dry_run.prediction.message),
                None => dry_run.prediction.message,
            }),
            data_at_risk: risks
                .map(|r| format!("{}: {}", r.step, r.message))
                .collect(),
            destructive: dry_run.destructive,
            steps: dry_run.steps.iter().map(step).collect(),
            ..Self::default()
        }
    }
}
