//! A workload's recovery point in a run: whether it can be used, and the verdict of its test.

use farshore_common::verdict::{VERDICT, Verdict};
use farshore_plan_api::plan::{CheckResult, Mode, Step};
use farshore_plan_api::run::{Action, Stage, State, StepPoint, Task, has_seen_guests};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::json;

use super::request::{Context, Finding, Halt, Outcome, Scope};
use crate::facts::{Command, Key};
use crate::graph;
use crate::points::{Listed, workload};

/// The check of a workload without a point. A test leaves it out, and a restore does not touch it.
pub(super) fn missing(scope: &Scope, step: &Step) -> Finding {
    let fact = match workload(step) {
        Some(key) => format!("{} has no recovery point before that time.", key.object()),
        None => "Ramen keeps no recovery points.".into(),
    };
    match scope.mode {
        Mode::Test => (
            "Testable",
            CheckResult::Warning,
            format!("Not tested: {fact}"),
        ),
        _ => (
            "Point",
            CheckResult::Warning,
            format!("{fact} It is not restored, and keeps its present data."),
        ),
    }
}

/// The Jobs, probes and DNS names that a restore leaves out. They follow only workloads without a point, and would
/// look for those on the target, or send clients there.
pub(crate) fn without_workload<'a>(scope: &Scope<'a>) -> Vec<&'a str> {
    if scope.mode != Mode::Restore {
        return Vec::new();
    }
    graph::needless(scope.plan, scope.mode, |step| scope.point(step).is_some())
}

/// The step's point if the target holds it, or the check that it fails.
pub(super) fn usable<'a>(scope: &Scope<'a>, step: &Step) -> Result<&'a StepPoint, Finding> {
    let key = workload(step).ok_or_else(|| missing(scope, step))?;
    let listed: Listed = scope.find(&key)?;
    let point = scope.point(step).ok_or_else(|| missing(scope, step))?;
    let target = &scope.target.name;
    let why = match listed.named(&point.name) {
        Some(found) if found.site == *target => return Ok(point),
        Some(found) => format!(
            "starts on {}, not on {target}. Choose that site or another time, or leave the step out with its modes",
            found.site
        ),
        None => "no longer exists. Create a new run".into(),
    };
    let message = format!("Point {} of {} {why}.", point.name, key.object());
    Err(("Point", CheckResult::Failed, message))
}

/// A probe may read any workload's data, so its failure counts against all points of the run.
fn verdict(tasks: &[Task]) -> Verdict {
    let unmet = || {
        let all = tasks.iter().filter(|task| task.stage != Stage::Finish);
        all.filter(|task| matches!(task.state, State::Failed | State::Skipped))
    };
    let is_failed_probe = |task: &Task| {
        task.state == State::Failed && matches!(task.action, Action::Probe | Action::Job)
    };
    match unmet().next() {
        None => Verdict::Passed,
        Some(_) if unmet().any(is_failed_probe) => Verdict::Failed,
        Some(_) => Verdict::Pending,
    }
}

#[derive(Deserialize)]
struct Test {
    metadata: ObjectMeta,
}

/// Gives the engine's test the run's verdict, and waits until the point shows it.
pub(super) fn verify(cx: &mut Context, test: &Key) -> Outcome {
    let skip = |why: &str| Err(Halt::Skip(format!("The point is not marked: {why}.")));
    let verdict = verdict(cx.run.tasks());
    let tested = workload(cx.step).zip(cx.scope.point(cx.step));
    let Some((key, point)) = tested.filter(|_| verdict != Verdict::Pending) else {
        return skip("the test is incomplete");
    };
    let own = cx.run.tasks().iter().filter(|it| it.step == cx.step.name);
    if verdict == Verdict::Passed && !has_seen_guests(cx.scope.plan, own) {
        return skip("its VMs were only powered on");
    }
    let listed: Listed = cx.scope.workload(&key)?;
    let Some(point) = listed.named(&point.name) else {
        return skip("it no longer exists");
    };
    let Some(Test { metadata }) = cx.earlier::<Test>(test)? else {
        return skip(&format!("{} was deleted", test.object()));
    };
    let name = &point.name;
    match (verdict, &point.verified_at) {
        (Verdict::Failed, None) => return Ok(format!("Point {name} is not verified.")),
        (Verdict::Passed, Some(_)) if point.verified_at >= metadata.creation_timestamp => {
            return Ok(format!("Point {name} is verified."));
        }
        _ => {}
    }
    if Verdict::of(&metadata) != verdict {
        let patch =
            json!({ "metadata": { "uid": metadata.uid, "annotations": { VERDICT: verdict } } });
        cx.commands.push(Command::Patch(test.clone(), patch));
    }
    Err(Halt::Wait(format!("Recording the result on point {name}.")))
}
