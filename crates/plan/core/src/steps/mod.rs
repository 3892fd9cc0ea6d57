//! What each kind of step checks, requests and waits for.

pub(crate) mod automatic;
pub(crate) mod catch_up;
pub(crate) mod consent;
pub(crate) mod dns;
pub(crate) mod drpc;
mod group;
mod instance;
pub(crate) mod job;
mod point;
pub(crate) mod request;
mod restore;
pub(crate) mod work;

use farshore_common::{Cause, Problem, Seen, words};
use farshore_plan_api::plan::{Check, CheckResult, Step};
use farshore_plan_api::run::{Action, DataLoss, Task};
use farshore_testudo_api::DisasterGroup;
pub(crate) use group::without_dry_run;
pub(crate) use point::without_workload;
pub(crate) use request::{Context, Halt, Outcome, Scope};

use crate::facts::{Facts, Key, LEVELS};
use crate::graph::{self, is_move, is_workload};
use crate::validate::workloads_before;

const NO_WORKLOAD: &str = "Left out: the workloads that it follows are not restored.";

/// Whether the step's workload must start from a recovery point. A DisasterGroup that is still a step has no members.
fn needs_point(scope: &Scope, step: &Step) -> bool {
    scope.points.is_some() && is_workload(step) && step.disaster_group.is_none()
}

/// The workload's present health does not count: it may be what the run is to fix.
fn point_checks(scope: &Scope, step: &Step) -> Vec<request::Finding> {
    if let Some(finding) = group::gone_vms(scope, step) {
        return vec![finding];
    }
    let point = match point::usable(scope, step) {
        Ok(point) => &point.name,
        Err(finding) => return vec![finding],
    };
    let groups = step.protection_group.iter();
    let instances = step.disaster_instance.iter();
    groups
        .flat_map(|at| group::point_checks(scope, at, point))
        .chain(instances.map(|at| instance::point_check(scope, at, point)))
        .collect()
}

/// The checks of one step.
pub(crate) fn checks(scope: &Scope, step: &Step) -> Vec<Check> {
    let findings = if needs_point(scope, step) {
        point_checks(scope, step)
    } else if without_workload(scope).contains(&step.name.as_str()) {
        vec![("Point", CheckResult::Warning, NO_WORKLOAD.into())]
    } else if let Some(group) = &step.protection_group {
        group::checks(scope, group)
    } else if let Some(instance) = &step.disaster_instance {
        instance::checks(scope, instance)
    } else if let Some(group) = &step.disaster_group {
        let key = Key::of(LEVELS, group);
        let (result, message) = match scope.facts.get::<DisasterGroup>(&key) {
            Seen::Unknown(cause) => (CheckResult::Unknown, request::unreadable(&key, cause)),
            _ => (CheckResult::Failed, no_members(&key)),
        };
        vec![("Members", result, message)]
    } else if !step.dr_placement_controls.is_empty() {
        drpc::checks(scope, step)
    } else if step.approval.is_some() {
        Vec::new()
    } else if let Some(name) = &step.dns {
        dns::checks(scope, name, home(scope, step).as_deref())
    } else {
        job::checks(scope, step)
    };
    let check = |(name, result, message)| Check::new(&step.name, name, result, message);
    findings.into_iter().map(check).collect()
}

/// The site that runs all workloads that a step depends on, if one does.
fn home(scope: &Scope, step: &Step) -> Option<String> {
    let before = workloads_before(&scope.plan.steps, step).into_iter();
    let mut sites = before.flat_map(|it| locations(it, scope.facts));
    let first = sites.next()?;
    sites.all(|site| site == first).then_some(first)
}

fn no_members(group: &Key) -> String {
    let cause = Cause::of(group.object(), "does not exist or has no members");
    Problem::new("There is nothing to recover", cause).into()
}

/// The site of each of a step's workloads, as far as it is known.
pub(crate) fn locations(step: &Step, facts: &Facts) -> Vec<String> {
    let groups = step
        .protection_group
        .iter()
        .flat_map(|at| group::locations(at, facts));
    let instances = step
        .disaster_instance
        .iter()
        .map(|at| instance::location(at, facts));
    let drpcs = step
        .dr_placement_controls
        .iter()
        .map(|at| drpc::location(at, facts));
    groups.chain(instances.chain(drpcs).flatten()).collect()
}

/// What an unplanned failover of the workload would lose now.
pub(crate) fn data_at_risk(scope: &Scope, step: &Step) -> Option<DataLoss> {
    match (&step.protection_group, &step.disaster_instance) {
        (Some(group), _) => group::data_at_risk(scope, group),
        (_, Some(instance)) => instance::data_at_risk(scope, instance),
        _ => drpc::data_at_risk(scope, &step.dr_placement_controls),
    }
}

/// What a workload's engine expects of its downtime in a planned failover, with the engine's deadline.
pub(crate) fn engine_deadline(scope: &Scope, step: &Step) -> Option<String> {
    match (&step.protection_group, &step.disaster_instance) {
        (Some(group), _) => group::downtime(scope, group),
        (_, Some(instance)) => instance::downtime(scope, instance),
        _ => step.dr_placement_controls.first().map(|at| {
let longer = crate::timeout::chosen(step).map_or("", |_| ", or after the step's timeout if that is longer");
            format!(
                "A relocation rolls back at its own deadline{longer}. Run: kubectl dr -n {} failover drpc/{} --to {} --ignore-recovery-plans --dry-run",
                at.namespace, at.name, scope.target.name
            )
        }),
    }
}

/// A sentence if the engine gets another timeout than the one that the step has chosen.
pub(crate) fn differing_timeout(scope: &Scope, step: &Step) -> Option<String> {
    let chosen = crate::timeout::chosen(step)?;
    match (&step.protection_group, &step.disaster_instance) {
        (Some(_), _) => {
            let sent = group::accepted_timeout(step);
            (sent != chosen).then(|| {
                format!(
                    "Site Recovery gets {sent} s instead of {chosen} s. That is its least timeout."
                )
            })
        }
        (_, Some(_)) if chosen % 60 != 0 => Some(format!(
            "Testudo gets {chosen} s rounded up to whole minutes."
        )),
        _ if scope.mode.is_planned() => drpc::own_timeouts(scope, &step.dr_placement_controls),
        _ => None,
    }
}

/// Takes an action of a step one round further.
pub(crate) fn advance(cx: &mut Context, task: &mut Task) -> Outcome {
    let scope = cx.scope;
    let point = scope.point(cx.step);
    // Without its point, the request would start the present state.
    if point.is_none() && needs_point(&scope, cx.step) {
        let (.., message) = point::missing(&scope, cx.step);
        return Err(match task.action {
            Action::Test => Halt::NotTested(message),
            _ => Halt::Unchanged(message),
        });
    }
    if without_workload(&scope).contains(&cx.step.name.as_str()) {
        return Err(Halt::Unchanged(NO_WORKLOAD.into()));
    }
    let message = advance_by_kind(cx, task)?;
    if let Some(point) = point.filter(|_| is_move(task)) {
        let since = crate::points::complete_until(scope.facts, cx.step, point);
        task.data_loss = Some(scope.loss_since(Some(since)));
    }
    Ok(message)
}

fn advance_by_kind(cx: &mut Context, task: &mut Task) -> Outcome {
    let step = cx.step;
    if let Some(group) = &step.protection_group {
        group::advance(cx, task, group)
    } else if let Some(instance) = &step.disaster_instance {
        instance::advance(cx, task, instance)
    } else if let Some(group) = &step.disaster_group {
        Err(Halt::Fail(no_members(&Key::of(LEVELS, group))))
    } else if !step.dr_placement_controls.is_empty() {
        drpc::advance(cx, task, &step.dr_placement_controls)
    } else if task.action == Action::Approval {
        approval(cx, task)
    } else if let Some(name) = &step.dns {
        dns::advance(cx, task, name)
    } else {
        job::advance(cx, task)
    }
}

fn approval(cx: &Context, task: &Task) -> Outcome {
    let (run, step) = (cx.run, cx.step);
    let given = run.spec.approvals.iter().find(|a| a.step == step.name);
    if let Some(by) = given.and_then(|given| given.by.as_ref()) {
        return Ok(format!("Approved by {by}."));
    }
    if let Some(why) = automatic::needless(&cx.scope, step) {
        return Err(Halt::Unchanged(why));
    }
    let guarded = consent::subject(&step.name).or(step.name.strip_prefix(automatic::ACCEPT_LOSS));
    let guarded = guarded.map(|it| graph::name(Action::Failover, it));
    let mut tasks = run.tasks().iter();
    if let Some(over) = tasks.find(|it| Some(&it.name) == guarded.as_ref() && it.state.has_ended())
    {
        return Err(Halt::Unchanged(format!(
            "Not needed: {} has ended.",
            over.name
        )));
    }
    let question = step.approval.as_ref().and_then(|a| a.message.as_deref());
    let until = task.deadline();
    let until = until.map(|time| format!(" until {}", words::moment(time.0)));
    Err(Halt::Wait(format!(
        "Waiting for approval by {}{}. {}Run: kubectl dr -n {} run approve {} {}",
        words::list(&task.owners),
        until.unwrap_or_default(),
        question.map_or(String::new(), |text| format!("{} ", text.trim())),
        cx.scope.namespace,
        farshore_common::meta::name(&run.metadata),
        step.name
    )))
}
