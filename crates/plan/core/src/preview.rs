//! A dry run: what a run would do now.

use std::collections::BTreeMap;

use farshore_common::{meta, words};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Check, Mode, Prediction};
use farshore_plan_api::run::{Action, DataLoss, Task};
use jiff::Timestamp;
use serde::Serialize;

use crate::facts::{Facts, Settings};
use crate::graph::{is_in, is_workload};
use crate::steps::{self, Scope};
use crate::validate::site_namespace;
use crate::{checks, copies, graph, predict, run};

/// What a run would do.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    pub mode: Mode,
    pub target_cluster: String,
    /// The same actions that the run would have.
    pub steps: Vec<Task>,
    pub checks: Vec<Check>,
    /// Why it cannot start; empty if it can. The hub's webhook checks the user's permissions.
    pub blockers: Vec<String>,
    /// What to know before it starts.
    pub cautions: Vec<String>,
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
        let of_sites = status.checks.iter().filter(|check| check.step.is_empty());
        checks.extend(of_sites.filter(|_| is_same_site).cloned());
    }
    let moves = steps().filter(|step| {
        let sites = steps::locations(step, facts);
        mode == Mode::Unplanned && (sites.is_empty() || sites.iter().any(|s| *s != target.name))
    });
    let at_risk =
        moves.filter_map(|step| Some((step.name.clone(), steps::data_at_risk(&scope, step)?)));
    let (mut blockers, mut cautions) = (blockers(mode, &tasks, &checks), cautions(&scope));
    cautions.extend(checks::notes(&checks));
    for other in predict::history(plan, facts) {
        let name = meta::name(&other.metadata);
        match (other.has_ended(), run::supersedes(mode, other.spec.mode)) {
            (true, _) => {}
            (_, true) => cautions.push(format!("This aborts run {name}, which has not ended.")),
            (_, false) => blockers.push(format!(
                "Run {name} of this plan has not ended. Wait for it, or abort it."
            )),
        }
    }
    blockers.extend(copies::refused(plan).map(String::from));
    Ok(Preview {
        mode,
        target_cluster: target.name.clone(),
        prediction: predict::predict(&mut tasks, &predict::measured(plan, facts)),
        steps: tasks,
        checks,
        blockers,
        cautions,
        data_at_risk: at_risk.collect(),
    })
}

fn blockers(mode: Mode, tasks: &[Task], checks: &[Check]) -> Vec<String> {
    let mut all = Vec::new();
    if mode != Mode::Unplanned && checks.iter().any(checks::blocks) {
        let otherwise = match mode {
            Mode::Test => "",
            _ => " If the source is lost, choose an unplanned failover.",
        };
        all.push(format!(
            "Fix the checks that are Failed or Unknown.{otherwise}"
        ));
    }
    let is_left_out = |task: &Task| {
        let mut checks = checks.iter();
        checks.any(|check| check.step == task.step && check.name == "Testable")
    };
    let mut tests = tasks.iter().filter(|task| task.action == Action::Test);
    if mode == Mode::Test && tests.all(is_left_out) {
        all.push("No workload of the plan can be tested.".into());
    }
    all
}

fn cautions(scope: &Scope) -> Vec<String> {
    let (source, steps) = (scope.source(), scope.plan.steps.iter());
    let open = steps.filter(|step| step.test_without_isolation && is_in(step, Mode::Test));
    let open = Vec::from_iter(open.map(|step| step.name.as_str()));
    match scope.mode {
        Mode::Unplanned => vec![format!(
            "The source may still be running. If {source} is only disconnected, its workloads keep running, and both sites will write. Make sure that {source} is down."
        )],
        Mode::Test if !open.is_empty() => vec![format!(
            "Tested without network isolation, and so able to reach production: {}.",
            words::list(&open)
        )],
        _ => Vec::new(),
    }
}
