//! A dry run: what a run would do now.

use std::collections::BTreeMap;

use farshore_common::progress::rounded;
use farshore_common::{meta, words};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Check, Mode, Prediction};
use farshore_plan_api::run::{Action, DataLoss, StepPoint, Task};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use crate::facts::{Facts, Settings};
use crate::graph::{is_in, is_workload};
use crate::steps::request::listed;
use crate::steps::{self, Scope};
use crate::validate::{site_namespace, workloads};
use crate::way_back::{self, WayBack};
use crate::{checks, copies, graph, loss, points, predict, run, syncs, timeout};

/// What a run would do.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    pub mode: Mode,
    pub target_cluster: String,
    /// Whether the run has `spec.force`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// The same actions that the run would have.
    pub steps: Vec<Task>,
    pub checks: Vec<Check>,
    /// Why it cannot start; empty if it can. The hub's webhook checks the user's permissions.
    pub blockers: Vec<String>,
    /// What to know before it starts.
    pub cautions: Vec<String>,
    /// When stopped workloads roll back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deadlines: Vec<String>,
    /// By step. Only an unplanned run or a restore has any.
    pub data_at_risk: BTreeMap<String, DataLoss>,
    pub prediction: Prediction,
    /// Only a run for a time has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub points: Option<Points>,
    /// Of a restore: what returns with `spec.failBack`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failback: Option<WayBack>,
    /// The names of the runs that it would end. Its cautions have them too.
    #[serde(skip)]
    pub aborts: Vec<String>,
}

/// The recovery points that a run would start from.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Points {
    /// By step.
    pub chosen: BTreeMap<String, StepPoint>,
    /// The steps whose workloads have none before that time.
    pub without: Vec<String>,
    /// From the oldest of them to the newest.
    pub spread_seconds: i64,
}

impl Points {
    fn of(scope: &Scope) -> Option<Self> {
        let chosen = scope.points?;
        let times = || chosen.values().map(|point| point.time.0.as_second());
        let unread =
            Vec::from_iter(checks::unreadable(scope.plan, scope.facts).map(|(key, _)| key));
        let without = scope.plan.steps.iter().filter(|step| {
            is_in(step, scope.mode)
                && !chosen.contains_key(&step.name)
                && workloads(step).iter().any(|(_, key)| !unread.contains(key))
        });
        Some(Self {
            chosen: chosen.clone(),
            without: without.map(|step| step.name.clone()).collect(),
            spread_seconds: times().max().unwrap_or(0) - times().min().unwrap_or(0),
        })
    }

    fn caution(&self) -> Option<String> {
        let spread = SignedDuration::from_secs(self.spread_seconds);
        (self.spread_seconds > 0).then(|| {
            format!("The points are {spread:#} apart, so the workloads' data may not match.")
        })
    }
}

/// Reads only the hub. The checks of Jobs, probes and DNS are the operator's last, which has their kubeconfigs and its network.
pub fn preview(
    plan: &RecoveryPlan,
    mode: Mode,
    target: Option<&str>,
    before: Option<Timestamp>,
    force: bool,
    facts: &Facts,
    now: Timestamp,
) -> Result<Preview, String> {
    points::require_past(before, now).map_err(|why| why.to_string())?;
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let resolved = graph::resolve(&plan.spec, facts).map_err(|why| why.to_string())?;
    let (chosen, site) =
        points::choose(&resolved, mode, before, facts).map_err(|why| why.to_string())?;
    let target = run::target(&resolved, mode, target, site, facts)?;
    let mut tasks = graph::tasks(&resolved, mode, chosen.is_some());
    let scope = Scope {
        plan: &resolved,
        namespace,
        name,
        mode,
        target,
        facts,
        settings: &Settings::default(),
        now,
        // A failback's resync comes between.
        is_last_check: matches!(mode, Mode::Planned | Mode::Restore),
        is_preview: true,
        points: chosen.as_ref(),
        force,
    };
    let steps = || resolved.steps.iter().filter(|step| is_in(step, mode));
    let mut checks = checks::of_steps(&scope, |step| is_in(step, mode) && is_workload(step));
    if mode != Mode::Unplanned {
        steps::catch_up::excuse(&scope, &mut checks);
    }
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
    let restored = steps().filter(|_| mode == Mode::Restore);
    let discarded = restored.filter_map(|step| {
        let since = crate::points::complete_until(facts, step, scope.point(step)?);
        Some((step.name.clone(), scope.loss_since(Some(since))))
    });
    let points = Points::of(&scope);
    let (mut blockers, mut cautions) = (blockers(mode, &tasks, &checks), cautions(&scope));
    if mode == Mode::Restore && chosen.as_ref().is_none_or(|it| it.is_empty()) {
        blockers.push(points::NONE.into());
    }
    if force {
        cautions.push(forced(mode).into());
    }
    cautions.extend(listed(
        "Left out, because the workloads that they follow are not restored",
        &steps::without_workload(&scope),
    ));
    cautions.extend(points.as_ref().and_then(Points::caution));
    cautions.extend(steps::without_dry_run(&scope));
    cautions.extend(checks::notes(&checks));
    let history = predict::history(plan, facts);
    let failback = match &chosen {
        Some(chosen) if mode == Mode::Restore => {
            way_back::choose(&resolved, &target.name, chosen, &history, facts)
        }
        _ => None,
    };
    let mut aborts = Vec::new();
    for other in history {
        let name = meta::name(&other.metadata);
        match (other.has_ended(), loss::overtakes(&scope, &other)) {
            (true, _) => {}
            (_, true) => {
                cautions.push(format!("This aborts run {name}, which has not ended."));
                aborts.push(name.to_owned());
            }
            (_, false) => blockers.push(format!(
                "Run {name} of this plan has not ended. Wait for it, or abort it."
            )),
        }
    }
    blockers.extend(copies::refused(plan).map(String::from));
    let syncs = syncs::estimate(&resolved, mode, &target.name, &tasks, facts);
    let prediction = predict::predict(&mut tasks, &predict::measured(plan, mode, facts), &syncs);
    Ok(Preview {
        mode,
        target_cluster: target.name.clone(),
        force,
        prediction,
        deadlines: deadlines(&scope, &tasks),
        steps: tasks,
        checks,
        blockers,
        cautions,
        data_at_risk: at_risk.chain(discarded).collect(),
        points,
        failback,
        aborts,
    })
}

fn deadlines(scope: &Scope, tasks: &[Task]) -> Vec<String> {
    let mut lines = Vec::new();
    for task in tasks.iter().filter(|task| task.action == Action::Stop) {
        let Some(step) = run::step_of(scope.plan, task) else {
            continue;
        };
        if scope.mode == Mode::Restore && scope.point(step).is_none() {
            continue;
        }
        let sites = steps::locations(step, scope.facts);
        if scope.mode.is_planned() && sites.iter().all(|site| *site == scope.target.name) {
            continue;
        }
        let (name, timeout) = (&task.name, timeout::for_task(step, task));
        let after = |limit: SignedDuration| {
            format!(
                "{name} times out and rolls back after {}",
                rounded(limit.as_secs())
            )
        };
        if timeout.is_chosen() {
            lines.push(format!(
                "{} at the latest, its timeoutSeconds.",
                after(timeout.limit())
            ));
        } else if let Some(limit) = timeout::while_others_are_stopped(timeout, task, tasks) {
            lines.push(format!("{}, because other workloads are stopped meanwhile. If it is stopping by then, its engine's deadline applies.", after(limit)));
        }
        // A chosen timeout replaces the engine's. Ramen's is only lengthened.
        if scope.mode.is_planned()
            && (!timeout.is_chosen() || !step.dr_placement_controls.is_empty())
        {
            lines.extend(steps::engine_deadline(scope, step).map(|line| format!("{name}: {line}")));
        }
    }
    let moving = scope
        .plan
        .steps
        .iter()
        .filter(|step| scope.mode != Mode::Test && is_in(step, scope.mode));
    for step in moving {
        lines.extend(
            steps::differing_timeout(scope, step).map(|line| format!("Step {}: {line}", step.name)),
        );
    }
    lines
}

fn blockers(mode: Mode, tasks: &[Task], checks: &[Check]) -> Vec<String> {
    let mut all = Vec::new();
    if mode != Mode::Unplanned && checks.iter().any(checks::blocks) {
        let otherwise = match mode {
            Mode::Test | Mode::Restore => "",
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

/// What `spec.force` accepts.
fn forced(mode: Mode) -> &'static str {
    match mode {
        Mode::Unplanned => {
            "With force, a workload that cannot start otherwise starts on outdated, inconsistent or incomplete data. A failover of VMs may also disrupt other groups."
        }
        Mode::Restore => {
            "With force, what a point lacks keeps its present data. A restore of VMs may also disrupt other groups."
        }
        _ => "With force, a failover of VMs may disrupt other groups.",
    }
}

fn cautions(scope: &Scope) -> Vec<String> {
    let (source, steps) = (scope.source(), scope.plan.steps.iter());
    let open = steps.filter(|step| step.test_without_isolation && is_in(step, Mode::Test));
    let open = Vec::from_iter(open.map(|step| step.name.as_str()));
    match scope.mode {
        Mode::Unplanned => vec![format!(
            "The source may still be running. If {source} is only disconnected, its workloads keep running, and both sites will write. Make sure that {source} is down."
        )],
        // Only a run that names its mode gets here.
        Mode::Planned if scope.plan.planned_mode(&scope.target.name) == Mode::Failback => {
            let steps = scope.plan.steps.iter();
            let left_out =
                steps.filter(|step| is_in(step, Mode::Failback) && !is_in(step, Mode::Planned));
            let left_out = Vec::from_iter(left_out.map(|step| step.name.as_str()));
            Vec::from_iter(listed("Left out, because this is no failback", &left_out))
        }
        // A list of modes easily misses this one, which is the rarest.
        Mode::Restore => {
            let steps = scope.plan.steps.iter();
            let left_out =
                steps.filter(|step| !is_in(step, Mode::Restore) && step.modes != [Mode::Test]);
            let left_out = Vec::from_iter(left_out.map(|step| step.name.as_str()));
            Vec::from_iter(listed(
                "Left out, because their modes lack Restore",
                &left_out,
            ))
        }
        Mode::Test if !open.is_empty() && scope.points.is_none() => vec![format!(
            "Tested without network isolation, and so able to reach production: {}.",
            words::list(&open)
        )],
        _ => Vec::new(),
    }
}
