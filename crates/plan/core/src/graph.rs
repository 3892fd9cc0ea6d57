//! Turns a plan into the actions of one run.
//!
//! A planned run or a restore splits each workload's failover at the engine's [hold](farshore_common::hold): `stop/…` in reverse order,
//! then `start/…` in order. Jobs, probes and approvals that depend on no workload come before the first stop.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::Seen;
use farshore_plan_api::plan::{Approval, Mode, ObjectRef, RecoveryPlanSpec, Step};
use farshore_plan_api::run::{Action, Stage, State, Task};
use farshore_testudo_api::DisasterGroup;

use crate::facts::{Facts, Key, LEVELS};
use crate::validate::{self, Invalid, MAX_STEPS, site_namespace, workloads};

const CHECK: &str = "check";
const RECHECK: &str = "recheck";

/// The plan, valid and in order, with a step for each member of a DisasterGroup. A group that cannot be read stays one
/// step, whose checks fail.
pub fn resolve(spec: &RecoveryPlanSpec, facts: &Facts) -> Result<RecoveryPlanSpec, Invalid> {
    validate::plan(spec)?;
    let (mut steps, mut last_of) = (Vec::new(), BTreeMap::<&str, Vec<String>>::new());
    for step in validate::in_order(&spec.steps)? {
        let before = step.depends_on.iter().flat_map(|name| &last_of[&**name]);
        let mut before = Vec::from_iter(before.cloned());
        for level in levels(step, facts) {
            let depends_on = before;
            before = level.iter().map(|step| step.name.clone()).collect();
            steps.extend(level.into_iter().map(|step| Step {
                depends_on: depends_on.clone(),
                ..step
            }));
        }
        last_of.insert(&step.name, before);
    }
    validate::each_workload_once(&steps)?;
    let why =
        format!("with the members of its DisasterGroups, the plan has over {MAX_STEPS} steps");
    validate::require(steps.len() <= MAX_STEPS, "spec.steps", why)?;
    Ok(RecoveryPlanSpec {
        steps,
        test: None,
        ..spec.clone()
    })
}

fn levels(step: &Step, facts: &Facts) -> Vec<Vec<Step>> {
    let itself = || vec![vec![step.clone()]];
    let Some(group) = &step.disaster_group else {
        return itself();
    };
    let Seen::Present(found) = facts.get_shared::<DisasterGroup>(&Key::of(LEVELS, group)) else {
        return itself();
    };
    let member = |name: &String| Step {
        name: format!("{}.{name}", step.name),
        disaster_group: None,
        disaster_instance: Some(ObjectRef {
            namespace: group.namespace.clone(),
            name: name.clone(),
        }),
        ..step.clone()
    };
    let levels = found.spec.levels.iter().filter(|level| !level.is_empty());
    let levels = Vec::from_iter(levels.map(|level| level.iter().map(member).collect()));
    if levels.is_empty() { itself() } else { levels }
}

pub(crate) fn is_workload(step: &Step) -> bool {
    !workloads(step).is_empty()
}

/// Whether a run of this mode has the step. What could reach production must be named for a test.
pub fn is_in(step: &Step, mode: Mode) -> bool {
    match &step.modes[..] {
        [] if mode == Mode::Test => {
            is_workload(step) || (step.probe.is_some() && site_namespace(step).is_some())
        }
        [] => true,
        modes => modes.contains(&mode),
    }
}

/// The Jobs, probes and DNS names of a resolved plan that follow only workloads which take no part in a run.
pub(crate) fn needless(
    plan: &RecoveryPlanSpec,
    mode: Mode,
    takes_part: impl Fn(&Step) -> bool,
) -> Vec<&str> {
    let (mut taken, mut left) = (BTreeSet::new(), BTreeSet::new());
    let mut found = Vec::new();
    for step in &plan.steps {
        let follows =
            |set: &BTreeSet<&str>| step.depends_on.iter().any(|it| set.contains(it.as_str()));
        let is_own = is_in(step, mode);
        let (is_taken, is_left) = if is_own && is_workload(step) {
            (takes_part(step), true)
        } else {
            (follows(&taken), follows(&left))
        };
        if is_taken {
            taken.insert(step.name.as_str());
        } else if is_left {
            left.insert(step.name.as_str());
            if is_own && !is_workload(step) && step.approval.is_none() {
                found.push(step.name.as_str());
            }
        }
    }
    found
}

/// Whether an action starts a workload, or its test copy, on the target.
pub(crate) fn is_move(task: &Task) -> bool {
    matches!(task.action, Action::Start | Action::Failover | Action::Test)
}

/// Such as `stop/db`.
pub(crate) fn name(action: Action, step: &str) -> String {
    format!("{}/{step}", action.as_str().to_lowercase())
}

pub(crate) fn task(action: Action, step: &str, stage: Stage, depends_on: Vec<String>) -> Task {
    Task {
        name: name(action, step),
        step: step.into(),
        action,
        stage,
        depends_on,
        state: State::Pending,
        message: None,
        start_time: None,
        end_time: None,
        milliseconds: None,
        predicted_milliseconds: None,
        owners: Vec::new(),
        timeout_seconds: None,
        requested: false,
        cancel_time: None,
        may_still_run: false,
        kept_off: false,
        witness_term: None,
        forced: false,
        left_vms: Vec::new(),
        data_loss: None,
        test_namespaces: BTreeMap::new(),
        guests_seen: false,
    }
}

fn check(name: &str, depends_on: Vec<String>) -> Task {
    Task {
        name: name.into(),
        ..task(Action::Check, "", Stage::Prepare, depends_on)
    }
}

/// A step of the run.
struct Node<'a> {
    step: &'a Step,
    action: Action,
    /// The actions that it waits for, past the steps that the run leaves out.
    after: BTreeSet<String>,
    /// The workloads that it depends on with no other workload between.
    workloads: BTreeSet<&'a str>,
}

fn nodes(plan: &RecoveryPlanSpec, mode: Mode) -> Vec<Node<'_>> {
    // For each step: what its dependents get of `after` and `workloads`.
    let mut passed_on = BTreeMap::<&str, (BTreeSet<String>, BTreeSet<&str>)>::new();
    let mut nodes = Vec::new();
    for step in &plan.steps {
        let (mut after, mut workloads) = (BTreeSet::new(), BTreeSet::new());
        for (actions, below) in step.depends_on.iter().filter_map(|n| passed_on.get(&**n)) {
            after.extend(actions.iter().cloned());
            workloads.extend(below.iter().copied());
        }
        if !is_in(step, mode) {
            passed_on.insert(&step.name, (after, workloads));
            continue;
        }
        let action = match mode {
            _ if step.job.is_some() => Action::Job,
            _ if step.dns.is_some() => Action::Dns,
            _ if step.probe.is_some() => Action::Probe,
            _ if step.approval.is_some() => Action::Approval,
            Mode::Planned | Mode::Failback | Mode::Restore => Action::Start,
            Mode::Unplanned => Action::Failover,
            Mode::Test => Action::Test,
        };
        let nearest = match is_workload(step) {
            true => BTreeSet::from([step.name.as_str()]),
            false => workloads.clone(),
        };
        passed_on.insert(&step.name, ([name(action, &step.name)].into(), nearest));
        nodes.push(Node {
            step,
            action,
            after,
            workloads,
        });
    }
    nodes
}

/// The actions of a run of a [resolved](resolve) plan, each after those that it depends on.
pub fn tasks(plan: &RecoveryPlanSpec, mode: Mode, has_points: bool) -> Vec<Task> {
    let nodes = nodes(plan, mode);
    let prepares = |node: &&Node| !is_workload(node.step) && node.workloads.is_empty();
    let of_node = |node: &Node, stage, first: String| {
        let waits_for_own = node.action == Action::Start || node.after.is_empty();
        let after = waits_for_own.then_some(first).into_iter();
        let after = after.chain(node.after.iter().cloned()).collect();
        let approval = node.step.approval.as_ref();
        Task {
            owners: approval.map(Approval::owners).unwrap_or_default(),
            timeout_seconds: approval.map(|_| node.step.timeout_seconds),
            ..task(node.action, &node.step.name, stage, after)
        }
    };
    let names = |tasks: &[Task]| Vec::from_iter(tasks.iter().map(|task| task.name.clone()));
    let instances = || {
        let steps = nodes.iter().map(|node| node.step);
        steps.filter(|step| step.disaster_instance.is_some())
    };

    let mut tasks = vec![check(CHECK, Vec::new())];
    let preparations = nodes.iter().filter(prepares);
    tasks.extend(preparations.map(|node| of_node(node, Stage::Prepare, CHECK.into())));
    if mode == Mode::Failback {
        // It overwrites volumes, so it waits for the approvals.
        let before = names(&tasks);
        let resync = |step: &Step| task(Action::Resync, &step.name, Stage::Prepare, before.clone());
        tasks.extend(instances().map(resync));
    }
    if mode.stops_first() {
        // Preparations may have taken long.
        let gate = if tasks.len() > 1 { RECHECK } else { CHECK };
        if gate == RECHECK {
            tasks.push(check(RECHECK, names(&tasks)));
        }
        for node in nodes.iter().rev().filter(|node| is_workload(node.step)) {
            let own = node.step.name.as_str();
            let users = nodes.iter().filter(|other| is_workload(other.step));
            let users = users.filter(|other| other.workloads.contains(own));
            let after = users.map(|user| name(Action::Stop, &user.step.name));
            let after = [gate.into()].into_iter().chain(after).collect();
            tasks.push(task(Action::Stop, own, Stage::Recover, after));
        }
    }
    for node in nodes.iter().filter(|node| !prepares(node)) {
        let first = match node.action {
            Action::Start => name(Action::Stop, &node.step.name),
            _ => CHECK.into(),
        };
        tasks.push(of_node(node, Stage::Recover, first));
    }
    let finish = |action, after, step: &Step| {
        task(
            action,
            &step.name,
            Stage::Finish,
            vec![name(after, &step.name)],
        )
    };
    if mode.is_planned() {
        tasks.extend(instances().map(|step| finish(Action::Reprotect, Action::Start, step)));
    }
    for node in nodes.iter().filter(|node| node.action == Action::Test) {
        let mut cleanup = finish(Action::Cleanup, Action::Test, node.step);
        if has_points {
            let verify = finish(Action::Verify, Action::Test, node.step);
            cleanup.depends_on.push(verify.name.clone());
            tasks.push(verify);
        }
        tasks.push(cleanup);
    }
    tasks
}
