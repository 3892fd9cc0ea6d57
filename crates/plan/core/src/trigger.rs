//! Creates the run of a plan with `spec.automatic` when a failover is due, and reports beforehand what it would do.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, meta, words};
use farshore_plan_api::plan::{Mode, RecoveryPlanSpec, Step, condition, reason};
use farshore_plan_api::run::User;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_site_recovery_api::witness::ARMED;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::access::{self, Refused};
use crate::facts::{Command, Facts};
use crate::graph::{is_in, is_workload};
use crate::own_run::{author, own_run, run_name};
use crate::steps::automatic::{due_since, group_of, leaves_failover_to_plans, witness_of};

/// The status, reason and message of the condition.
type Report = (Truth, &'static str, String);

/// What the plan's decision gets.
pub(crate) struct Writes<'a> {
    pub conditions: &'a mut Vec<Condition>,
    pub automatic_run: &'a mut Option<String>,
    pub commands: &'a mut Vec<Command>,
    pub notes: &'a mut Vec<Note>,
}

/// `resolved` is the plan's spec, or why this hub cannot run it.
pub(crate) fn decide(
    plan: &RecoveryPlan,
    resolved: Result<&RecoveryPlanSpec, String>,
    history: &[RecoveryRun],
    facts: &Facts,
    out: &mut Writes,
    now: Timestamp,
) {
    let (truth, reason, message) = match (resolved, author(plan)) {
        (Err(why), _) => (Truth::False, reason::NOT_ARMED, why),
        (_, None) => {
            let message = "The plan has no author, as after `pgctl recover`. Change its spec as a user who may run it.";
            (Truth::False, reason::NOT_AUTHORIZED, message.into())
        }
        (Ok(spec), Some(author)) => start(plan, spec, &author, history, facts, out)
            .or_else(|| refusal(plan, spec, &author, facts))
            .unwrap_or_else(|| readiness(spec, facts)),
    };
    if reason != reason::RUN_STARTED {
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

/// None unless a failover is due.
fn start(
    plan: &RecoveryPlan,
    spec: &RecoveryPlanSpec,
    author: &User,
    history: &[RecoveryRun],
    facts: &Facts,
    out: &mut Writes,
) -> Option<Report> {
    let due = steps(spec).filter_map(|step| {
        let group = group_of(step, facts)?;
        let witness = witness_of(&group)?;
        let (source, target) = spec.pair(&witness.active_cluster);
        let term = Sha256::digest(format!("{} {}", meta::uid(&group.metadata), witness.term));
        let name = run_name(plan, &format!("auto-{:.10}", hex::encode(term)));
        (source.name == witness.active_cluster).then_some((
            due_since(&group)?,
            &step.name,
            &target.name,
            name,
        ))
    });
    let (since, step, target, name) = due.min()?;
    // A run that has met this loss counts whatever its result: a user may have aborted it.
    let has_met_it = |run: &&RecoveryRun| {
        let status = run.status.as_ref();
        let to = status.and_then(|it| it.target_cluster.as_ref());
        let ended = status.and_then(|it| it.completion_time.as_ref());
        let goes_there = to.or(run.spec.target_cluster.as_ref()) == Some(target);
        meta::name(&run.metadata) == name
            || run.spec.mode == Mode::Unplanned && goes_there && ended.is_none_or(|it| it.0 > since)
    };
    let why = format!("A failover of step {step} is due");
    let met = history.iter().find(has_met_it);
    // Nor is a run created again that a user has deleted.
    if met.is_none() && out.automatic_run.as_ref() != Some(&name) {
        let (key, mut run) = own_run(plan, Mode::Unplanned, &name, author, &why);
        run["spec"]["targetCluster"] = json!(target);
        run["spec"]["automatic"] = json!(true);
        out.commands.push(Command::Create(key, run));
        let message = format!("{why}. Starting run {name} to {target}.");
        out.notes.push(Note::warning(reason::RUN_STARTED, message));
    }
    let name = met.map_or(&*name, |run| meta::name(&run.metadata));
    *out.automatic_run = Some(name.into());
    let namespace = meta::namespace(&plan.metadata);
    let message = format!("{why}. Run: pgctl -n {namespace} run status {name}");
    Some((Truth::True, reason::RUN_STARTED, message))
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

/// Why the step's group would start no run, as a sentence.
fn not_armed(step: &Step, facts: &Facts) -> Option<String> {
    let Some(group) = group_of(step, facts) else {
        return Some("Its group cannot be read.".into());
    };
    if !leaves_failover_to_plans(&group) {
        return Some("Its group needs spec.witness with failover: Manual.".into());
    }
    let all = group.status.as_ref().map_or(&[][..], |it| &it.conditions);
    let message = conditions::get(all, ARMED).map_or("", |it| &it.message);
    (!conditions::is_true(all, ARMED)).then(|| format!("Its witness is not armed. {message}"))
}

fn readiness(spec: &RecoveryPlanSpec, facts: &Facts) -> Report {
    let mut groups = steps(spec).filter(|it| it.protection_group.is_some());
    if let Some((step, why)) = groups.find_map(|it| Some((it, not_armed(it, facts)?))) {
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
