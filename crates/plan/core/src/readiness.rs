//! A plan's status: its checks, its last test, and the next one.

use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::schedule::{self, Schedule};
use farshore_common::{Cause, Note, meta, words};
use farshore_plan_api::plan::{
    Check, Mode, RecoveryPlanSpec, RecoveryPlanStatus, Verification, condition, reason,
};
use farshore_plan_api::run::{Action, Phase, State};
use farshore_plan_api::{RESTORED, RecoveryPlan, RecoveryRun, SCHEDULED};
use jiff::Timestamp;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::access::{self, Refused};
use crate::dns::endpoint;
use crate::facts::{Command, Facts, Key, PLAN, RUN, Settings};
use crate::own_run::{author, awaits_author, own_run, run_name};
use crate::trigger::{self, Writes};
use crate::{changes, checks, copies, graph, permissions, predict};

/// The engines' objects are watched; this is for the sites.
const POLL: Duration = Duration::from_secs(30);
/// The number of scheduled tests that are kept when they have ended.
const KEPT_TESTS: usize = 10;

/// What to write: the commands first, then the status that counts them as done.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    pub status: RecoveryPlanStatus,
    pub commands: Vec<Command>,
    /// Writes to the sites. Their failure holds nothing up.
    pub copies: Vec<Command>,
    pub notes: Vec<Note>,
    pub again: Duration,
}

/// Names a plan whose author lacks a permission that the webhook asks for.
fn report_author(
    plan: &RecoveryPlan,
    facts: &Facts,
    status: &mut RecoveryPlanStatus,
    now: Timestamp,
) {
    let needed = access::to_delegate(&plan.spec, meta::namespace(&plan.metadata));
    let all = &mut status.conditions;
    match author(plan).map(|author| access::authorize(&author, &needed, facts)) {
        Some(Err(Refused::Denied(why))) => conditions::set(
            all,
            condition::EXCEEDS_AUTHOR,
            Truth::True,
            "Forbidden",
            format!(
                "The plan does more than its last author may: {why}. Only users who may do that themselves can run it. Review its Jobs and DNS names."
            ),
            plan.metadata.generation,
            now,
        ),
        None if awaits_author(plan) && !needed.is_empty() => {
            let (namespace, name) = meta::namespace_and_name(&plan.metadata);
            let message = format!(
                "The plan was restored from a site, so it has no author. Only users who may create its Jobs and change its names can run it. Review those, and become its author. Run: kubectl -n {namespace} annotate recoveryplan {name} {RESTORED}-"
            );
            let (type_, generation) = (condition::EXCEEDS_AUTHOR, plan.metadata.generation);
            conditions::set(
                all,
                type_,
                Truth::True,
                "NoAuthor",
                message,
                generation,
                now,
            );
        }
        Some(Err(Refused::Unknown(_))) => {}
        Some(Ok(())) | None => conditions::remove(all, condition::EXCEEDS_AUTHOR),
    }
}

/// Decides about a plan. `last_error` is why its copies could not be written.
pub fn decide(
    plan: &RecoveryPlan,
    facts: &Facts,
    settings: &Settings,
    last_error: Option<&Cause>,
    now: Timestamp,
) -> Decision {
    let plan = &copies::with_record(plan, facts);
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let mut out = Decision {
        status: plan.status.clone().unwrap_or_default(),
        commands: Vec::new(),
        copies: Vec::new(),
        notes: Vec::new(),
        again: POLL,
    };
    out.status.observed_generation = plan.metadata.generation;
    out.status.measured_milliseconds = predict::measured(plan, Mode::Unplanned, facts);
    let history = predict::history(plan, facts);
    let resolved = graph::resolve(&plan.spec, facts);
    let (ready, verified) = match &resolved {
        Ok(resolved) => {
            let (target, all) =
                checks::readiness(resolved, (namespace, name), facts, settings, now);
            let ready = match checks::summary(&all) {
                None => (true, reason::CHECKS_PASSED, passed(&target.name, &all)),
                Some(problem) if all.iter().any(checks::blocks) => {
                    (false, reason::CHECKS_FAILED, problem)
                }
                Some(problem) => (false, reason::WARNINGS, problem),
            };
            let mut tasks = graph::tasks(resolved, Mode::Unplanned, false);
            out.status.prediction = Some(predict::predict(
                &mut tasks,
                &out.status.measured_milliseconds,
                &Default::default(),
            ));
            out.status.target_cluster = Some(target.name.clone());
            out.status.checks = all;
            (
                ready,
                verified(plan, resolved, &history, facts, &mut out.status),
            )
        }
        Err(why) => {
            (out.status.checks, out.status.prediction) = (Vec::new(), None);
            let invalid = (false, reason::INVALID_SPEC, why.to_string());
            (invalid.clone(), invalid)
        }
    };
    let (copied, about_copies);
    (out.copies, copied, about_copies) =
        copies::keep(plan, &out.status, facts, settings, last_error);
    for (type_, (holds, reason, message)) in [
        (condition::READY, ready),
        (condition::VERIFIED, verified),
        (
            condition::COPIED,
            (copied == reason::COPIED, copied, about_copies),
        ),
    ] {
        let all = &mut out.status.conditions;
        // A run stops workloads or holds their replication, and reports what goes wrong itself.
        let is_expected = type_ == condition::READY && history.iter().any(|run| !run.has_ended());
        if !holds && !is_expected && type_ != condition::COPIED && conditions::is_true(all, type_) {
            out.notes.push(Note::warning(reason, &message));
        }
        conditions::set(
            all,
            type_,
            Truth::from(holds),
            reason,
            message,
            plan.metadata.generation,
            now,
        );
    }
    copies::report_credentials(plan, &mut out.status.conditions, facts, now);
    permissions::report(plan, &mut out.status.conditions, facts, now);
    report_author(plan, facts, &mut out.status, now);
    let knows_runs = facts.list::<IgnoredAny>(RUN, namespace).present().is_some();
    if knows_runs && !copies::is_refusal(copied) {
        test_on_schedule(plan, &history, &mut out, now);
    }
    if !plan.spec.automatic {
        conditions::remove(&mut out.status.conditions, condition::AUTOMATIC);
        out.status.automatic_run = None;
    } else if knows_runs {
        let resolved = resolved.as_ref().map_err(|why| format!("{why}."));
        let is_own = !copies::is_refusal(copied);
        let mut writes = Writes {
            conditions: &mut out.status.conditions,
            automatic_run: &mut out.status.automatic_run,
            commands: &mut out.commands,
            notes: &mut out.notes,
        };
        trigger::decide(plan, resolved, is_own, &history, facts, &mut writes, now);
    }
    let is_idle = knows_runs && history.iter().all(RecoveryRun::has_ended);
    out.commands.extend(match copies::is_refusal(copied) {
        // This hub's external-dns would keep undoing what the other hub's runs change.
        true => endpoint::remove(&plan.metadata, facts),
        false => endpoint::keep(&plan.metadata, &plan.spec.steps, is_idle, facts),
    });
    out
}

/// For a decision whose commands have failed: the test or automatic run that it has started is created again.
pub fn keep_due(status: &mut RecoveryPlanStatus, stored: Option<&RecoveryPlanStatus>) {
    status.next_schedule_time = stored.and_then(|it| it.next_schedule_time.clone());
    status.automatic_run = stored.and_then(|it| it.automatic_run.clone());
    let before = stored.and_then(|it| conditions::get(&it.conditions, condition::AUTOMATIC));
    conditions::remove(&mut status.conditions, condition::AUTOMATIC);
    status.conditions.extend(before.cloned());
}

/// The message of a plan that is ready.
fn passed(target: &str, all: &[Check]) -> String {
    let ready = format!("The plan can fail over to {target}.");
    match &Vec::from_iter(checks::notes(all))[..] {
        [] => ready,
        [note] => format!("{ready} {note}"),
        all @ [first, ..] => format!("{ready} status.checks has {} notes. {first}", all.len()),
    }
}

fn ended_at(run: &RecoveryRun) -> Option<Timestamp> {
    Some(run.status.as_ref()?.completion_time.as_ref()?.0)
}

fn verification(run: &RecoveryRun) -> Option<Verification> {
    let tasks = || run.tasks().iter();
    let status = run.status.as_ref()?;
    let not_tested = status.plan.as_ref()?.steps.iter().filter(|step| {
        let is_left_out = graph::is_workload(step) && !graph::is_in(step, Mode::Test);
        is_left_out || tasks().any(|t| t.step == step.name && t.state == State::NotTested)
    });
    let probes = tasks()
        .filter(|t| matches!(t.action, Action::Probe | Action::Job) && t.state == State::Completed);
    Some(Verification {
        run: meta::name(&run.metadata).into(),
        time: meta::time(ended_at(run)?),
        target_cluster: status.target_cluster.clone()?,
        not_tested: not_tested.map(|step| step.name.clone()).collect(),
        guests_seen: (tasks().filter(|task| task.guests_seen))
            .map(|task| task.step.clone())
            .collect(),
        probes: probes.count().try_into().ok()?,
        fingerprints: status.fingerprints.clone()?,
    })
}

/// Updates the last verification, which outlives its run, and returns the condition.
fn verified(
    plan: &RecoveryPlan,
    resolved: &RecoveryPlanSpec,
    history: &[RecoveryRun],
    facts: &Facts,
    status: &mut RecoveryPlanStatus,
) -> (bool, &'static str, String) {
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let newest = |phase| {
        let tests = history
            .iter()
            .filter(|r| r.verifies_plan() && r.phase() == Some(phase));
        tests.max_by_key(|run| ended_at(run))
    };
    let passed = newest(Phase::Completed).and_then(verification);
    let all = [status.last_verified.take(), passed].into_iter().flatten();
    status.last_verified = all.max_by_key(|last| last.time.clone());
    let last = status.last_verified.as_ref();
    if let Some(last) = last.filter(|_| checks::unreadable(resolved, facts).next().is_none()) {
        let current = changes::of_plan(resolved, facts);
        status.changed_since_verified = changes::of_steps(&last.fingerprints, &current);
    }
    let since = last.map(|last| last.time.0 + Duration::from_secs(1));
    if let Some(failed) = newest(Phase::Failed).filter(|run| ended_at(run) >= since) {
        let run = meta::name(&failed.metadata);
        let message = format!("Test {run} failed. Run: kubectl dr -n {namespace} run status {run}");
        return (false, reason::TEST_FAILED, message);
    }
    let test = format!("Run: kubectl dr -n {namespace} run start {name} --mode test");
    let Some(last) = last else {
        return (
            false,
            reason::NEVER_TESTED,
            format!("No test has passed. {test}"),
        );
    };
    if !status.changed_since_verified.is_empty() {
        let changed = words::list_by(&status.changed_since_verified, |c| c.step.clone());
        return (
            false,
            reason::CHANGED,
            format!("Changed since test {}: {changed}. {test}", last.run),
        );
    }
    if let Some(target) = status
        .target_cluster
        .as_ref()
        .filter(|t| **t != last.target_cluster)
    {
        let (run, tested) = (&last.run, &last.target_cluster);
        let message =
            format!("Test {run} ran on {tested}, and a recovery now goes to {target}. {test}");
        return (false, reason::CHANGED, message);
    }
    let passed = match last.probes {
        0 => format!(
            "Test {} started the workloads. No probe checked them.",
            last.run
        ),
        n => format!(
            "Test {} passed {}.",
            last.run,
            words::count(n.unsigned_abs() as usize, "probe")
        ),
    };
    let mut gaps = String::new();
    if !last.not_tested.is_empty() {
        gaps += &format!(" Not tested: {}.", words::list(&last.not_tested));
    }
    let steps = resolved.steps.iter();
    let unseen = Vec::from_iter(steps.filter(|step| last.is_only_powered_on(step)));
    if !unseen.is_empty() {
        let names = words::list_by(&unseen, |step| step.name.clone());
        gaps += &format!(" Only powered on: {names}.");
    }
    if gaps.is_empty() {
        return (true, reason::PASSED, passed);
    }
    (true, reason::PARTLY_TESTED, passed + &gaps)
}

fn test_on_schedule(
    plan: &RecoveryPlan,
    history: &[RecoveryRun],
    out: &mut Decision,
    now: Timestamp,
) {
    let namespace = meta::namespace(&plan.metadata);
    let is_scheduled = |run: &&RecoveryRun| {
        run.spec.mode == Mode::Test && !meta::label(&run.metadata, SCHEDULED).is_empty()
    };
    let mut ended = Vec::from_iter(
        history
            .iter()
            .filter(is_scheduled)
            .filter(|run| run.has_ended()),
    );
    ended.sort_by_key(|run| std::cmp::Reverse(ended_at(run)));
    let old = ended.iter().skip(KEPT_TESTS);
    out.commands.extend(
        old.map(|run| Command::Delete(Key::new(RUN, namespace, meta::name(&run.metadata)))),
    );

    let test = plan.spec.test.as_ref();
    let schedule =
        test.and_then(|test| Schedule::parse(&test.schedule, test.time_zone.as_deref()).ok());
    let next = schedule.as_ref().and_then(|schedule| schedule.next(now));
    // Only a tick that the status has announced is due, so adding a schedule starts no test.
    let announced = std::mem::replace(&mut out.status.next_schedule_time, next.map(meta::time));
    out.again = next.map_or(POLL, |next| schedule::until(next, now).min(POLL));
    let Some(tick) = announced.filter(|tick| tick.0 <= now && schedule.is_some()) else {
        return;
    };
    let name = run_name(plan, &format!("test-{}", tick.0.as_second()));
    out.status.last_schedule_time = Some(tick);
    let running = history
        .iter()
        .find(|run| !run.has_ended() && meta::name(&run.metadata) != name);
    if let Some(running) = running {
        let message = format!(
            "Skipped the scheduled test: run {} has not ended.",
            meta::name(&running.metadata)
        );
        return out.notes.push(Note::warning("TestSkipped", message));
    }
    let Some(author) = author(plan) else {
        let message = "Skipped the scheduled test: the plan has no author, as after `kubectl dr recover`. Change its spec as a user who may run the test.";
        return out.notes.push(Note::warning("TestSkipped", message));
    };
    let (key, mut run) = own_run(plan, Mode::Test, &name, &author, "Scheduled test");
    let owner = json!({ "apiVersion": PLAN.api_version, "kind": PLAN.kind, "name": plan.metadata.name, "uid": plan.metadata.uid });
    run["metadata"]["labels"] = json!({ SCHEDULED: "true" });
    run["metadata"]["ownerReferences"] = json!([owner]);
    if test.is_some_and(|test| test.newest_points) {
        run["spec"]["before"] = json!(meta::time(now));
    }
    out.commands.push(Command::Create(key, run));
}
