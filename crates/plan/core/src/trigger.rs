//! Creates the run of a plan with `spec.automatic` when a failover is due, and reports beforehand what it would do.
//!
//! Both go through `loss_of` and `respond`, so the promise has no obstacles of its own.

use std::collections::BTreeSet;

use farshore_common::conditions::{self, Truth};
use farshore_common::problem::split_command;
use farshore_common::{Note, meta, words};
use farshore_plan_api::plan::{Mode, RecoveryPlanSpec, Step, condition, reason};
use farshore_plan_api::run::{Action, State, Task, User};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::witness::{ARMED, FAILOVER_DUE};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::access::{self, Refused};
use crate::facts::{Command, Facts};
use crate::graph::{self, is_in, is_workload};
use crate::loss::{failover_of, meets};
use crate::own_run::{author, own_run, run_name};
use crate::steps::automatic::{due_since, group_of, leaves_failover_to_plans, witness_of};
use crate::steps::consent;

/// The status, reason and message of the condition.
type Report = (Truth, &'static str, String);

/// What the plan's decision gets.
pub(crate) struct Writes<'a> {
    pub conditions: &'a mut Vec<Condition>,
    pub automatic_run: &'a mut Option<String>,
    pub commands: &'a mut Vec<Command>,
    pub notes: &'a mut Vec<Note>,
}

/// The loss of a group's site in one term of its witness.
struct Loss<'a> {
    step: &'a Step,
    group: ProtectionGroup,
    term: i64,
    target: &'a str,
}

/// What a plan does about a loss.
enum Response<'a> {
    /// It creates the run of this name.
    Create(String),
    /// It leaves the loss to this run, whatever its result: a user may have aborted it.
    Leave(&'a RecoveryRun),
}

/// Why a run does not fail a group over.
enum Obstacle<'a> {
    /// With the cause.
    GivenUp(&'a str),
    Paused,
    /// With the approval's message.
    Approval(&'a str),
}

/// `resolved` is the plan's spec, or why it is invalid. `is_own` is false once another hub has taken the plan over.
pub(crate) fn decide(
    plan: &RecoveryPlan,
    resolved: Result<&RecoveryPlanSpec, String>,
    is_own: bool,
    history: &[RecoveryRun],
    facts: &Facts,
    out: &mut Writes,
    now: Timestamp,
) {
    let due = due_losses(&plan.spec, facts);
    let (truth, reason, message) = match (resolved, author(plan)) {
        _ if !is_own => {
            let message = "Another hub has taken the plan over.";
            (Truth::False, reason::NOT_ARMED, message.into())
        }
        (Err(why), _) => match due.first() {
            Some(loss) => {
                let (namespace, name) = meta::namespace_and_name(&loss.group.metadata);
                let why = format!("The plan is invalid: {why}");
                let command = by_hand(&format!("pg/{namespace}/{name}"), loss);
                stalled(loss, &why, &format!("{command} --ignore-recovery-plans"))
            }
            None => (Truth::False, reason::NOT_ARMED, why),
        },
        (_, None) => {
            let why = "The plan has no author, as after `kubectl dr recover`.";
            match due.first() {
                Some(loss) => stalled(loss, why, &run_by_hand(plan, loss)),
                None => {
                    let message = format!("{why} Change its spec as a user who may run it.");
                    (Truth::False, reason::NOT_AUTHORIZED, message)
                }
            }
        }
        (Ok(spec), Some(author)) => start(plan, &due, &author, history, out)
            .or_else(|| refusal(plan, spec, &author, facts))
            .unwrap_or_else(|| foresee(plan, spec, history, facts)),
    };
    if due.is_empty() {
        *out.automatic_run = None;
    }
    let (all, generation) = (&mut *out.conditions, plan.metadata.generation);
    conditions::set(
        all,
        condition::AUTOMATIC,
        truth,
        reason,
        message,
        generation,
        now,
    );
}

fn steps(spec: &RecoveryPlanSpec) -> impl Iterator<Item = &Step> {
    spec.steps.iter().filter(|it| is_in(it, Mode::Unplanned))
}

/// The loss that a step's group reports by this condition, or why the plan sees none, as a sentence. [`FAILOVER_DUE`]
/// reports a loss that has happened, and [`ARMED`] that a lost site would be one.
fn loss_of<'a>(
    spec: &'a RecoveryPlanSpec,
    step: &'a Step,
    type_: &str,
    facts: &Facts,
) -> Result<Loss<'a>, String> {
    let group = group_of(step, facts).ok_or("Its group cannot be read.")?;
    if !leaves_failover_to_plans(&group) {
        return Err("Its group needs spec.witness with failover: Manual.".into());
    }
    let all = group.status.as_ref().map_or(&[][..], |it| &it.conditions);
    let Some(witness) = witness_of(&group).filter(|_| conditions::is_true(all, type_)) else {
        let message = conditions::get(all, type_).map_or("", |it| &it.message);
        return Err(format!("Its witness is not armed. {message}"));
    };
    let (term, site) = (witness.term, &witness.active_cluster);
    let (source, target) = spec.pair(site);
    if source.name != *site {
        return Err(format!(
            "Its group runs on {site}, which is no site of the plan."
        ));
    }
    Ok(Loss {
        step,
        group,
        term,
        target: &target.name,
    })
}

/// The oldest first.
fn due_losses<'a>(spec: &'a RecoveryPlanSpec, facts: &Facts) -> Vec<Loss<'a>> {
    let due = steps(spec).filter_map(|step| loss_of(spec, step, FAILOVER_DUE, facts).ok());
    let mut due = Vec::from_iter(due);
    due.sort_by_key(|loss| due_since(&loss.group));
    due
}

fn respond<'a>(plan: &RecoveryPlan, loss: &Loss, history: &'a [RecoveryRun]) -> Response<'a> {
    let runs = history.iter();
    let runs = runs.filter(|run| meets(run, loss.step, &loss.group, loss.target));
    // One that can still do it comes first, and then the latest.
    let rank = |run: &&RecoveryRun| {
        let is_given_up = matches!(obstacle(run, loss.step), Some(Obstacle::GivenUp(_)));
        (!is_given_up, run.metadata.creation_timestamp.clone())
    };
    if let Some(run) = runs.max_by_key(rank) {
        return Response::Leave(run);
    }
    // A site can return and be lost again in one term.
    let was_called_off = |run: &RecoveryRun| {
        let failover = failover_of(run, loss.step);
        !run.spec.abort
            && failover.is_some_and(|it| it.state.has_ended() && it.witness_term.is_none())
    };
    let mut cause = format!("{} {}", meta::uid(&loss.group.metadata), loss.term);
    loop {
        let hash = hex::encode(Sha256::digest(cause.as_bytes()));
        let name = run_name(plan, &format!("auto-{hash:.10}"));
        match history.iter().find(|run| meta::name(&run.metadata) == name) {
            None => return Response::Create(name),
            Some(run) if was_called_off(run) => cause.push('+'),
            Some(run) => return Response::Leave(run),
        }
    }
}

fn obstacle<'a>(run: &'a RecoveryRun, step: &Step) -> Option<Obstacle<'a>> {
    let status = run.status.as_ref()?;
    let Some(failover) = failover_of(run, step) else {
        let result = status.message.as_deref().unwrap_or_default();
        return run.has_ended().then_some(Obstacle::GivenUp(result));
    };
    match failover.state {
        State::Failed => Some(Obstacle::GivenUp(failover.message.as_deref()?)),
        State::Skipped => {
            let failed = run.tasks().iter().find(|it| it.state == State::Failed);
            let failed = failed.and_then(|it| it.message.as_deref());
            let cause = failed.or(status.abort_reason.as_deref());
            Some(Obstacle::GivenUp(cause.unwrap_or_default()))
        }
        State::Pending if run.spec.paused => Some(Obstacle::Paused),
        State::Pending | State::Running => awaited_approval(run, failover).map(Obstacle::Approval),
        _ => None,
    }
}

/// The message of an approval that an action waits for, directly or not.
fn awaited_approval<'a>(run: &'a RecoveryRun, task: &Task) -> Option<&'a str> {
    let mut awaited = BTreeSet::from([task.name.clone()]);
    // Each action comes after those that it depends on.
    for it in run.tasks().iter().rev() {
        if awaited.contains(&it.name) && !it.state.has_ended() {
            awaited.extend(it.depends_on.iter().cloned());
            awaited.insert(graph::name(Action::Approval, &consent::name(&it.step)));
        }
    }
    let mut open = run.tasks().iter().filter(|it| awaited.contains(&it.name));
    let open = open.find(|it| (it.action, it.state) == (Action::Approval, State::Running))?;
    open.message.as_deref()
}

fn by_hand(name: &str, loss: &Loss) -> String {
    format!(
        "kubectl dr failover {name} --to {} --type unplanned",
        loss.target
    )
}

fn run_by_hand(plan: &RecoveryPlan, loss: &Loss) -> String {
    by_hand(&format!("plan/{}", meta::path(&plan.metadata)), loss)
}

fn is_due(loss: &Loss) -> String {
    format!("A failover of step {} is due", loss.step.name)
}

fn stalled(loss: &Loss, why: &str, command: &str) -> Report {
    let message = format!("{}, and does not start. {why} Run: {command}", is_due(loss));
    (Truth::False, reason::FAILOVER_STALLED, message)
}

/// The report about a loss that has its run.
fn follow(plan: &RecoveryPlan, loss: &Loss, name: &str, obstacle: Option<Obstacle>) -> Report {
    let (namespace, why) = (meta::namespace(&plan.metadata), is_due(loss));
    let message = match obstacle {
        Some(Obstacle::GivenUp(cause)) => {
            let cause = format!(
                "Run {name} has not failed it over. {}",
                split_command(cause).0
            );
            return stalled(loss, &cause, &run_by_hand(plan, loss));
        }
        Some(Obstacle::Paused) => {
            let resume = format!("kubectl dr -n {namespace} run resume {name}");
            return stalled(loss, &format!("Run {name} is paused."), &resume);
        }
        Some(Obstacle::Approval(message)) => format!("{why}. {message}"),
        None => format!("{why}. Run: kubectl dr -n {namespace} run status {name}"),
    };
    (Truth::True, reason::RUN_STARTED, message)
}

/// None unless a failover is due. One run serves all groups that have lost their site.
fn start(
    plan: &RecoveryPlan,
    due: &[Loss],
    author: &User,
    history: &[RecoveryRun],
    out: &mut Writes,
) -> Option<Report> {
    let (mut unmet, mut met) = (Vec::new(), Vec::new());
    for loss in due {
        match respond(plan, loss, history) {
            Response::Create(name) => unmet.push((loss, name)),
            Response::Leave(run) => met.push((loss, run, obstacle(run, loss.step))),
        }
    }
    let created = out.automatic_run.clone();
    if let Some((loss, name)) = unmet.iter().find(|it| created.as_ref() == Some(&it.1)) {
        let why = format!("Its run {name} is not found. A deleted run is not created again.");
        return Some(stalled(loss, &why, &run_by_hand(plan, loss)));
    }
    if let Some((loss, name)) = unmet.first() {
        let (why, target) = (is_due(loss), loss.target);
        let (key, mut run) = own_run(plan, Mode::Unplanned, name, author, &why);
        run["spec"]["targetCluster"] = json!(target);
        run["spec"]["automatic"] = json!(true);
        out.commands.push(Command::Create(key, run));
        let message = format!("{why}. Starting run {name} to {target}.");
        out.notes.push(Note::warning(reason::RUN_STARTED, message));
        *out.automatic_run = Some(name.clone());
        return Some(follow(plan, loss, name, None));
    }
    let (loss, run, obstacle) = met.into_iter().min_by_key(|it| it.2.is_none())?;
    let name = meta::name(&run.metadata);
    *out.automatic_run = Some(name.into());
    Some(follow(plan, loss, name, obstacle))
}

/// The run would find a permission missing only when it is too late to grant it.
fn refusal(
    plan: &RecoveryPlan,
    spec: &RecoveryPlanSpec,
    author: &User,
    facts: &Facts,
) -> Option<Report> {
    let needed = access::to_run_automatically(spec, meta::namespace(&plan.metadata), facts);
    Some(match access::authorize(author, &needed, facts).err()? {
        Refused::Denied(why) => {
            let message = format!(
                "A run would be refused: {why}. Grant that, or change the spec as a user who may."
            );
            (Truth::False, reason::NOT_AUTHORIZED, message)
        }
        Refused::Unknown(cause) => {
            let message = format!("Cannot check the author's permissions: {cause}.");
            (Truth::Unknown, reason::NOT_AUTHORIZED, message)
        }
    })
}

/// What the plan would do if each group lost its site now.
fn foresee(
    plan: &RecoveryPlan,
    spec: &RecoveryPlanSpec,
    history: &[RecoveryRun],
    facts: &Facts,
) -> Report {
    let namespace = meta::namespace(&plan.metadata);
    let not_armed = |step: &Step| {
        let loss = match loss_of(spec, step, ARMED, facts) {
            Ok(loss) => loss,
            Err(why) => return Some(why),
        };
        let Response::Leave(run) = respond(plan, &loss, history) else {
            return None;
        };
        let name = meta::name(&run.metadata);
        match obstacle(run, step)? {
            Obstacle::GivenUp(_) | Obstacle::Paused => Some(format!(
                "Run {name} was left unfinished in the witness's present term, which starts no other. Run: kubectl -n {namespace} delete recoveryrun {name}"
            )),
            Obstacle::Approval(_) => None,
        }
    };
    let mut groups = steps(spec).filter(|it| it.protection_group.is_some());
    if let Some((step, why)) = groups.find_map(|it| Some((it, not_armed(it)?))) {
        let message = format!("Step {} would not fail over by itself. {why}", step.name);
        return (Truth::False, reason::NOT_ARMED, message.trim_end().into());
    }
    let waits =
        |it: &&Step| it.approval.is_some() || is_workload(it) && it.protection_group.is_none();
    let message = match &Vec::from_iter(steps(spec).filter(waits).map(|it| &it.name))[..] {
        [] => "A lost site starts a run, which needs no approval.".into(),
        steps => format!(
            "A lost site starts a run. These steps wait for an approval: {}.",
            words::list(steps)
        ),
    };
    (Truth::True, reason::ARMED, message)
}
