//! A dry run: what a run would do now.

use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Check, Mode, Prediction};
use farshore_plan_api::run::{DataLoss, Task};
use jiff::Timestamp;
use serde::Serialize;

use crate::facts::{Facts, Settings};
use crate::graph::{is_in, is_workload};
use crate::steps::{self, Scope};
use crate::validate::site_namespace;
use crate::{checks, graph, predict, run};

/// What a run would do.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    pub mode: Mode,
    pub target_cluster: String,
    /// The same actions that the run would have.
    pub steps: Vec<Task>,
    pub checks: Vec<Check>,
    /// By step. Only an unplanned run has any.
    pub data_at_risk: BTreeMap<String, DataLoss>,
    pub prediction: Prediction,
}

/// Reads only the hub. The checks of Jobs and probes are the operator's last, which has their kubeconfigs.
pub fn preview(
    plan: &RecoveryPlan,
    mode: Mode,
    target: Option<&str>,
    facts: &Facts,
    now: Timestamp,
) -> Result<Preview, String> {
    let namespace = meta::namespace(&plan.metadata);
    let resolved = graph::resolve(&plan.spec, facts).map_err(|why| why.to_string())?;
    let target = run::target(&resolved, mode, target, facts)?;
    let mut tasks = graph::tasks(&resolved, mode);
    let scope = Scope {
        plan: &resolved,
        namespace,
        mode,
        target,
        facts,
        settings: &Settings::default(),
        now,
        // A failback's resync comes between.
        is_last_check: mode == Mode::Planned,
    };
    let steps = || resolved.steps.iter().filter(|step| is_in(step, mode));
    let mut checks = checks::of_steps(&scope, |step| is_in(step, mode) && is_workload(step));
    if let Some(status) = &plan.status {
        let is_same_site = status.target_cluster.as_ref() == Some(&target.name);
        for step in
            steps().filter(|s| !is_workload(s) && (is_same_site || site_namespace(s).is_none()))
        {
            checks.extend(
                status
                    .checks
                    .iter()
                    .filter(|c| c.step == step.name)
                    .cloned(),
            );
        }
    }
    let moves = steps().filter(|step| {
        mode == Mode::Unplanned && steps::location(step, facts).as_ref() != Some(&target.name)
    });
    let at_risk =
        moves.filter_map(|step| Some((step.name.clone(), steps::data_at_risk(&scope, step)?)));
    Ok(Preview {
        mode,
        target_cluster: target.name.clone(),
        prediction: predict::predict(&mut tasks, &predict::measured(plan, facts)),
        steps: tasks,
        checks,
        data_at_risk: at_risk.collect(),
    })
}
