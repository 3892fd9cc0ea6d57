//! A completed restore creates the run of its [way back](crate::way_back), and reports it in the condition `FailedBack`.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Note, meta};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::condition::{COMPLETE, FAILED_BACK};
use farshore_plan_api::run::{Failback, Phase};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{Decision, POLL};
use crate::facts::{Command, Facts, Key, RUN};
use crate::steps::request::listed;
use crate::way_back::WayBack;

/// The reason until the run was seen to exist. It is never created again after that.
const REQUESTING: &str = "Requesting";
const IN_PROGRESS: &str = "InProgress";
const NOT_REQUESTED: &str = "NotRequested";
const DELETED: &str = "Deleted";
/// How long after the restore's end the run may be created. An operator that returns later must not stop the workloads.
const TO_REQUEST: SignedDuration = SignedDuration::from_mins(10);

pub(super) fn named(restore: &RecoveryRun, way: WayBack) -> Failback {
    let (name, uid) = (meta::name(&restore.metadata), meta::uid(&restore.metadata));
    Failback {
        run: format!("{}-back-{uid:.5}", farshore_common::names::cut(name, 50)),
        cluster: way.cluster,
        steps: way.steps,
    }
}

/// For a run that has just completed.
pub(super) fn announce(restore: &RecoveryRun, out: &mut Decision, now: Timestamp) {
    let Some(failback) = restore.failback() else {
        return;
    };
    // An abort or another run has come too late to change the restore.
    let report = match &out.status.abort_reason {
        Some(why) => missed(failback, Phase::Aborted.as_str(), why),
        None => {
            let sentence = format!("Failing back to {}.", failback.cluster);
            (Truth::Unknown, REQUESTING, sentence)
        }
    };
    set(restore, report, out, now);
}

/// For a run that has ended.
pub(super) fn follow(
    restore: &RecoveryRun,
    facts: &Facts,
    last_error: Option<&Cause>,
    out: &mut Decision,
    now: Timestamp,
) {
    if !restore.awaits_failback() {
        return;
    }
    let Some(failback) = restore.failback() else {
        return;
    };
    let (name, namespace) = (&failback.run, meta::namespace(&restore.metadata));
    let key = Key::new(RUN, namespace, name);
    out.again = Some(POLL);
    let Ok(found) = facts.get::<RecoveryRun>(&key).known() else {
        return;
    };
    let own = meta::name(&restore.metadata);
    let found = found.filter(|run| run.followed_restore() == Some(own));
    let is_requested = (restore.failed_back()).is_some_and(|it| it.reason != REQUESTING);
    let ended = out.status.completion_time.as_ref().map_or(now, |it| it.0);
    let report = if let Some(run) = found {
        copy_progress(&run, out);
        report_of(restore, failback, &run)
    } else if is_requested {
        missed(failback, DELETED, &format!("Run {name} was deleted."))
    } else if restore.metadata.deletion_timestamp.is_some() {
        missed(failback, DELETED, "The restore is being deleted.")
    } else if now >= ended + TO_REQUEST {
        let error = last_error.map_or("timed out".into(), ToString::to_string);
        let why = format!("Run {name} was not created: {error}.");
        missed(failback, NOT_REQUESTED, &why)
    } else {
        let run = manifest(restore, failback);
        out.commands.push(Command::Create(key, run));
        return;
    };
    set(restore, report, out, now);
}

/// The status, reason and message of the condition.
type Report = (Truth, &'static str, String);

fn missed(failback: &Failback, reason: &'static str, why: &str) -> Report {
    let sentence = format!(
        "The failback to {} has not completed. {why}",
        failback.cluster
    );
    (Truth::False, reason, sentence)
}

fn report_of(restore: &RecoveryRun, failback: &Failback, run: &RecoveryRun) -> Report {
    let name = &failback.run;
    let message = run.status.as_ref().and_then(|it| it.message.as_deref());
    let message = message.unwrap_or("Waiting for it to begin.");
    match run.phase() {
        Some(Phase::Completed) => {
            let points = restore.status.iter().flat_map(|it| &it.points);
            let restored = points.flat_map(|all| all.keys());
            let staying = Vec::from_iter(restored.filter(|it| !failback.steps.contains(it)));
            let staying = listed(" Not failed back", &staying).unwrap_or_default();
            let sentence = format!("Run {name} has failed back. {message}{staying}");
            (Truth::True, FAILED_BACK, sentence)
        }
        Some(phase @ (Phase::Failed | Phase::Aborted)) => {
            let why = format!("Run {name} has ended as {phase}. {message}");
            missed(failback, phase.as_str(), &why)
        }
        _ => {
            let sentence = format!(
                "Failing back to {} with run {name}. {message}",
                failback.cluster
            );
            (Truth::Unknown, IN_PROGRESS, sentence)
        }
    }
}

/// Whoever waits for the restore times out only without progress.
fn copy_progress(run: &RecoveryRun, out: &mut Decision) {
    let Some(status) = &run.status else {
        return;
    };
    let ends = run.tasks().iter().filter_map(|it| it.end_time.as_ref());
    let advances = status.last_progress_times.values().map(|it| it.0);
    if let Some(last) = ends.map(|it| it.0).chain(advances).max() {
        let times = &mut out.status.last_progress_times;
        times.insert("failback".into(), meta::time(last));
    }
    out.status.progress.clone_from(&status.progress);
}

fn set(restore: &RecoveryRun, report: Report, out: &mut Decision, now: Timestamp) {
    let ((truth, reason, sentence), status) = (report, &mut out.status);
    let result = conditions::get(&status.conditions, COMPLETE).map_or("", |it| &it.message);
    status.message = Some(format!("{result} {sentence}"));
    out.again = (truth == Truth::Unknown).then_some(POLL);
    if truth != Truth::Unknown {
        status.progress = None;
        status.last_progress_times.clear();
    }
    if truth == Truth::False {
        out.notes.push(Note::warning("NotFailedBack", &sentence));
    }
    let (all, generation) = (&mut status.conditions, restore.metadata.generation);
    conditions::set(all, FAILED_BACK, truth, reason, sentence, generation, now);
}

/// It is for the plan that the user has seen, and has that user's permissions. It takes no `force`: that was for the restore.
fn manifest(restore: &RecoveryRun, failback: &Failback) -> Value {
    let (spec, name) = (&restore.spec, meta::name(&restore.metadata));
    let plan = restore.status.as_ref().and_then(|it| it.plan.as_ref());
    let mode = plan.map(|plan| plan.planned_mode(&failback.cluster));
    let owner = json!({ "apiVersion": RUN.api_version, "kind": RUN.kind, "name": name, "uid": restore.metadata.uid });
    json!({
        "apiVersion": RUN.api_version, "kind": RUN.kind,
        "metadata": { "name": failback.run, "ownerReferences": [owner] },
        "spec": {
            "planRef": spec.plan_ref, "planGeneration": spec.plan_generation, "planUid": spec.plan_uid,
            "mode": mode, "targetCluster": failback.cluster, "paused": spec.paused,
            "reason": format!("The restore {name} has moved the workloads."), "requestedBy": spec.requested_by,
        },
    })
}
