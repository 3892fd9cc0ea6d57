//! A DisasterInstance of Testudo.

use std::collections::BTreeMap;

use farshore_common::hold::HELD;
use farshore_common::outcome::End;
use farshore_common::problem::split_command;
use farshore_common::{conditions, meta};
use farshore_plan_api::RUN;
use farshore_plan_api::plan::{CheckResult, Mode, ObjectRef};
use farshore_plan_api::run::{Action, DataLoss, Task};
use farshore_testudo_api::drill::{DisasterDrillSpec, DrillState};
use farshore_testudo_api::instance::{self, FsmState};
use farshore_testudo_api::operation::{
    self, DisasterOperationSpec, DisasterOperationStatus, OperationState, OperationType, StepName,
    StepState,
};
use farshore_testudo_api::points;
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation};
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::point::verify;
use super::request::{
    Context, Finding, Halt, Outcome, Running, Scope, condition, no_loss, passed, quote,
    with_command,
};
use super::restore::Stop;
use crate::facts::{DRILL, Facts, INSTANCE, Key, OPERATION};
use crate::timeout;

/// How long the later steps of a restore wait for the undo point of an application that already runs.
const UNDO_POINT_WAIT: SignedDuration = SignedDuration::from_mins(1);

pub(super) fn location(at: &ObjectRef, facts: &Facts) -> Option<String> {
    let instance = facts.get_shared::<DisasterInstance>(&Key::of(INSTANCE, at));
    Some(instance.present()?.roles()?.0.into())
}

pub(super) fn checks(scope: &Scope, at: &ObjectRef) -> Vec<Finding> {
    let key = Key::of(INSTANCE, at);
    let instance = match scope.find::<DisasterInstance>(&key) {
        Ok(instance) => instance,
        Err(finding) => return vec![finding],
    };
    let clusters = instance.roles().map_or(Vec::new(), |(a, b)| vec![a, b]);
    if clusters.first() == Some(&scope.target.name.as_str()) {
        return vec![scope.arrived(&key, running(scope, at))];
    }
    let mut findings = vec![scope.sites(&key, &clusters)];
    findings.extend(outdated_operator(scope, &instance));
    if scope.mode == Mode::Failback && instance.lacks_standby() && !scope.is_last_check {
        let message = format!(
            "The failback first overwrites the volumes of {} on {}, after saving them as a recovery point.",
            key.object(),
            scope.target.name
        );
        findings.push(("Resync", CheckResult::Warning, message));
        return findings;
    }
    let all = instance.conditions();
    // The engine's own check decides whether what Recoverable names keeps a failover from starting.
    let if_unrecoverable = match instance.incomplete_standby() {
        Some(_) => CheckResult::Failed,
        None => CheckResult::Warning,
    };
    let if_unprotected = match instance.state() {
        FsmState::Paused => CheckResult::Warning,
        _ => CheckResult::Failed,
    };
    // The instance's checks have passed, and its failover waits for the sync. No run is refused for that.
    let recoverable = if instance.is_standby_updating() {
        passed(instance::condition::RECOVERABLE)
    } else {
        condition(
            &key,
            all,
            instance::condition::RECOVERABLE,
            if_unrecoverable,
        )
    };
    findings.extend([
        condition(&key, all, instance::condition::PROTECTED, if_unprotected),
        recoverable,
    ]);
    findings
}

fn outdated_operator(scope: &Scope, instance: &DisasterInstance) -> Option<Finding> {
    let what = match scope.mode {
        Mode::Planned | Mode::Failback => OperationType::Failover,
        Mode::Test => OperationType::Drill,
        _ => return None,
    };
    let why = instance.outdated_operator(what, false)?;
    Some(("Operator", CheckResult::Failed, why))
}

pub(super) fn point_check(scope: &Scope, at: &ObjectRef, point: &str) -> Finding {
    let found = match scope.find::<DisasterInstance>(&Key::of(INSTANCE, at)) {
        Ok(instance) => instance,
        Err(finding) => return finding,
    };
    if let Some(finding) = outdated_operator(scope, &found) {
        return finding;
    }
    let usable = match scope.mode {
        Mode::Test => found.testable(point),
        _ => {
            let purpose = points::Purpose::Restore {
                force: false,
                allow_incomplete: scope.force,
            };
            found.usable(point, purpose)
        }
    };
    let claims = found
        .status
        .as_ref()
        .map(|it| &it.recovery_point_claims[..]);
    match usable.map(|it| it.gaps(claims.unwrap_or_default())) {
        Ok(gaps) if gaps.is_empty() => passed("Point"),
        Ok(gaps) => ("Point", CheckResult::Warning, gaps.join(" ")),
        Err(refusal) => ("Point", CheckResult::Failed, refusal.message),
    }
}

/// Whether an instance runs on the target, which is its primary. The roles alone do not show a failover that stopped halfway.
fn running(scope: &Scope, at: &ObjectRef) -> Running {
    use instance::reason::{
        BOTH_STANDBY, EXPECTED_ROLE_MATCHED, FAILBACK_OPERATION_FAILED, FAILBACK_OPERATION_MISSING,
        FAILOVER_OPERATION_FAILED, FAILOVER_OPERATION_MISSING, ROLE_REVERSED,
    };
    let key = Key::of(INSTANCE, at);
    let found: DisasterInstance = scope.workload(&key)?;
    let (object, target) = (key.object(), &scope.target.name);
    let down = |why: &str| with_command(&key, &format!("{object} does not run on {target}. {why}"));
    let state = found.state();
    if matches!(state, FsmState::FailingOver | FsmState::FailingBack) {
        return Err(Halt::Wait(down(&format!("It is {state}."))));
    }
    if found.roles().is_none_or(|(primary, _)| primary != target) {
        return Err(Halt::Fail(down("Its primary cluster has changed.")));
    }
    let status = found.status.unwrap_or_default();
    let drift = conditions::get(&status.conditions, instance::condition::ROLE_DRIFT);
    let is_halfway = matches!(
        status.reason.as_deref(),
        Some(
            FAILOVER_OPERATION_FAILED
                | FAILOVER_OPERATION_MISSING
                | FAILBACK_OPERATION_FAILED
                | FAILBACK_OPERATION_MISSING
        )
    );
    match drift.map(|drift| (drift.reason.as_str(), &drift.message)) {
        Some((BOTH_STANDBY | ROLE_REVERSED, why)) => Err(Halt::Fail(down(why))),
        Some((EXPECTED_ROLE_MATCHED, _)) => Ok(None),
        _ if is_halfway => Err(Halt::Fail(down(&status.message.unwrap_or_default()))),
        _ => Ok(None),
    }
}

/// What to report of an instance on the target whose replicas Testudo has not seen, as while the other site is lost.
fn unverified(scope: &Scope, at: &ObjectRef) -> Option<String> {
    let found: DisasterInstance = scope.find(&Key::of(INSTANCE, at)).ok()?;
    let drift = conditions::get(found.conditions(), instance::condition::ROLE_DRIFT)?;
    (drift.reason == instance::reason::CHECK_FAILED).then(|| {
        format!(
            "Already on {}. Not verified that it runs: {}",
            scope.target.name, drift.message
        )
    })
}

pub(super) fn data_at_risk(scope: &Scope, at: &ObjectRef) -> Option<DataLoss> {
    let instance: DisasterInstance = scope.find(&Key::of(INSTANCE, at)).ok()?;
    Some(scope.loss_since(instance.recovery_point()))
}

pub(super) fn advance(cx: &mut Context, task: &mut Task, at: &ObjectRef) -> Outcome {
    match task.action {
        Action::Test => drill(cx, task, at),
        Action::Verify => {
            let test = cx.key(DRILL, &at.namespace, task.action);
            verify(cx, &test)
        }
        Action::Cleanup => cx.clean_up(&cx.key(DRILL, &at.namespace, task.action)),
        Action::Rollback => roll_back(cx, at),
        Action::Resync | Action::Reprotect => reprotect(cx, task, at),
        // A failover that has completed has checked the replicas.
        _ => cx.recover(
            task,
            |cx, task| fail_over(cx, task, at),
            |scope, has_moved| {
                if has_moved {
                    Ok(None)
                } else {
                    running(scope, at)?;
                    unverified(scope, at).map_or(Ok(None), |it| Err(Halt::Unchanged(it)))
                }
            },
        ),
    }
}

pub(super) fn downtime(scope: &Scope, at: &ObjectRef) -> Option<String> {
    let instance: DisasterInstance = scope.find(&Key::of(INSTANCE, at)).ok()?;
    Some(
        conditions::get(instance.conditions(), "ExpectedDowntime")?
            .message
            .clone(),
    )
}

fn with_timeout(cx: &Context, mut spec: Value) -> Value {
    if let Some(seconds) = timeout::chosen(cx.step) {
        spec["timeoutMinutes"] = seconds.unsigned_abs().div_ceil(60).into();
    }
    spec
}

fn spec(cx: &Context, at: &ObjectRef, operation: OperationType) -> Value {
    with_timeout(
        cx,
        DisasterOperationSpec::on_instance(&at.name, operation).smallest(),
    )
}

fn outcome(key: &Key, operation: &DisasterOperation) -> Outcome {
    let message = quote(
        key,
        operation.status.as_ref().and_then(|s| s.message.as_deref()),
    );
    match operation.outcome().end {
        Some(End::Succeeded) => Ok(message),
        Some(_) => Err(Halt::Fail(with_command(key, &message))),
        None => Err(Halt::Wait(message)),
    }
}

fn fail_over(cx: &mut Context, task: &mut Task, at: &ObjectRef) -> Outcome {
    let key = cx.key(OPERATION, &at.namespace, task.action);
    let operation: DisasterOperation = cx.request(task, &key, |cx, task| {
        let own = Key::of(INSTANCE, at);
        let instance: DisasterInstance = cx.scope.workload(&own)?;
        if task.action == Action::Failover
            && let Some(fallback) = instance.fallback(cx.scope.source())
        {
            if !task.forced {
                return Err(Halt::Consent(fallback.loss));
            }
            return Ok(cx.manifest(&key, task, with_timeout(cx, json!(fallback.spec))));
        }
        // A failover names no target: it goes to whichever cluster is the secondary.
        let point = cx.scope.point(cx.step);
        match instance.roles() {
            Some((primary, _)) if primary == cx.scope.target.name && point.is_some() => {
                let why = format!(
                    "A point is restored on the standby, and {primary} is now the primary."
                );
                return Err(Halt::Fail(with_command(&own, &why)));
            }
            Some((primary, _)) if primary == cx.scope.target.name => {
                return cx.scope.already_there();
            }
            Some((_, secondary)) if secondary == cx.scope.target.name => {}
            Some((a, b)) => return Err(Halt::Fail(cx.scope.sites(&own, &[a, b]).2)),
            None => {
                return Err(Halt::Wait(with_command(
                    &own,
                    "The instance has no roles yet.",
                )));
            }
        }
        if let Some(point) = point {
            let spec = DisasterOperationSpec {
                skip_final_sync: cx.run.spec.skip_undo_point,
                allow_incomplete_standby: cx.scope.force,
                ..DisasterOperationSpec::restore(&at.name, &point.name)
            };
            return Ok(cx.manifest(&key, task, with_timeout(cx, spec.smallest())));
        }
        let mut spec = spec(cx, at, OperationType::Failover);
        if task.action != Action::Stop {
            spec["force"] = true.into();
        }
        // Not before Testudo has asked: with this field, it does not try to repair the standby.
        if task.forced {
            spec["allowIncompleteStandby"] = true.into();
        }
        Ok(cx.manifest(&key, task, spec))
    })?;
    let status = operation.status.clone().unwrap_or_default();
    if !operation.has_ended() {
        let stop = stop_progress(&status);
        cx.steer_request(&key, &operation.metadata, task.action, stop)?;
        if task.action == Action::Stop && stop == Stop::Held {
            let source = cx.scope.source();
            let synced = if cx.scope.mode.is_planned() {
                ", and is synced"
            } else {
                ""
            };
            return Ok(format!("The application on {source} has stopped{synced}."));
        }
    }
    if operation.spec.operation_type == OperationType::Restore
        && has_slow_undo_point(cx, task, &status)
    {
        return Ok(quote(
            &key,
            Some("The application runs. It has no standby until its undo point is taken."),
        ));
    }
    if task.action == Action::Failover
        && !task.forced
        && operation.state() == OperationState::Failed
        && status.reason.as_deref() == Some(operation::reason::STANDBY_INCOMPLETE)
    {
        // A user may have failed it over meanwhile.
        if location(at, cx.scope.facts).as_ref() == Some(&cx.scope.target.name) {
            return cx.scope.already_there();
        }
        let instance: DisasterInstance = cx.scope.workload(&Key::of(INSTANCE, at))?;
        let lack = quote(&key, status.message.as_deref());
        let loss = instance.fallback(cx.scope.source()).map(|it| it.loss);
        return Err(Halt::Consent(
            loss.unwrap_or_else(|| split_command(&lack).0.into()),
        ));
    }
    let message = outcome(&key, &operation)?;
    let began = Scope {
        now: status.start_time.map_or(cx.scope.now, |start| start.0),
        ..cx.scope
    };
    task.data_loss = Some(match is_lossless(&operation) {
        true => no_loss(),
        false => began.loss_since(status.recovery_point.map(|point| point.0)),
    });
    Ok(message)
}

fn stop_progress(status: &DisasterOperationStatus) -> Stop {
    let mut steps = status.steps.iter();
    if conditions::is_true(&status.conditions, HELD) {
        Stop::Held
    } else if steps.any(|step| step.name == StepName::ScaleDownSource && step.start_time.is_some())
    {
        Stop::Begun
    } else {
        Stop::NotBegun
    }
}

/// After ransomware, that backup uploads every byte. It must neither keep later steps down nor time this one out.
fn has_slow_undo_point(cx: &Context, task: &Task, restore: &DisasterOperationStatus) -> bool {
    let now = cx.scope.now;
    let is_late = task
        .start_time
        .as_ref()
        .is_some_and(|began| now >= timeout::for_task(cx.step, task).deadline(began.0, None));
    restore.steps.iter().any(|step| {
        let is_slow = step
            .start_time
            .as_ref()
            .is_some_and(|since| now >= since.0 + UNDO_POINT_WAIT);
        step.name == StepName::Sync && step.state == StepState::Running && (is_slow || is_late)
    })
}

fn is_lossless(failover: &DisasterOperation) -> bool {
    let all = failover.status.as_ref().map_or(&[][..], |s| &s.conditions);
    conditions::is_true(all, operation::condition::LOSSLESS)
        && conditions::get(all, operation::condition::VOLUMES_LEFT_BEHIND).is_none()
}

fn roll_back(cx: &mut Context, at: &ObjectRef) -> Outcome {
    let key = cx.key(OPERATION, &at.namespace, Action::Rollback);
    let Some(operation) = cx.earlier::<DisasterOperation>(&key)? else {
        return Err(Halt::Unchanged(format!("There is no {}.", key.object())));
    };
    let status = operation.status.clone().unwrap_or_default();
    let is_back = status.auto_cancel_status == Some(OperationState::Completed);
    match outcome(&key, &operation) {
        Err(Halt::Fail(_)) if is_back || status.steps.is_empty() => {
            let instance = cx.scope.find::<DisasterInstance>(&Key::of(INSTANCE, at));
            let paused = match instance.is_ok_and(|it| it.state() == FsmState::Paused) {
                true => {
                    " Its syncs are paused: create a DisasterOperation with operationType: resume."
                }
                false => "",
            };
            Ok(format!(
                "The application is on {}.{paused}",
                cx.scope.source()
            ))
        }
        Ok(message) => Err(Halt::Fail(message)),
        other => {
            if !operation.has_ended() {
                cx.steer_request(
                    &key,
                    &operation.metadata,
                    Action::Rollback,
                    stop_progress(&status),
                )?;
            }
            other
        }
    }
}

/// Makes the former primary the standby: before a failback, and after a failover that left nothing behind there.
fn reprotect(cx: &mut Context, task: &mut Task, at: &ObjectRef) -> Outcome {
    let key = cx.key(OPERATION, &at.namespace, task.action);
    let operation: DisasterOperation = cx.request(task, &key, |cx, task| {
        let instance: DisasterInstance = cx.scope.workload(&Key::of(INSTANCE, at))?;
        let is_there = instance
            .roles()
            .is_some_and(|(on, _)| on == cx.scope.target.name);
        if task.action == Action::Resync && is_there {
            return cx.scope.already_there();
        }
        if !instance.lacks_standby() {
            return Err(Halt::Unchanged("The instance has a standby.".into()));
        }
        if task.action == Action::Reprotect {
            left_nothing_behind(cx, at, &instance)?;
        }
        Ok(cx.manifest(&key, task, spec(cx, at, OperationType::Reprotect)))
    })?;
    outcome(&key, &operation)
}

/// Whether the former primary may be overwritten, by the failover that made it one. That may be an earlier run's.
fn left_nothing_behind(cx: &Context, at: &ObjectRef, instance: &DisasterInstance) -> Outcome<()> {
    let all = cx.scope.list::<DisasterOperation>(OPERATION, &at.namespace);
    let all = all.map_err(Halt::Wait)?;
    let status = instance.status.clone().unwrap_or_default();
    let began = |op: &DisasterOperation| op.status.as_ref()?.start_time.clone();
    // One from before the last reprotect says nothing about a later failover, whose operation may have been deleted.
    let failovers = all.iter().filter(|op| {
        op.spec.instance_name.as_ref() == Some(&at.name)
            && op.spec.operation_type.fails_over()
            && op.state() == OperationState::Completed
            && began(op) >= status.standby_unlock_time
    });
    let last = failovers.max_by_key(|op| began(op));
    let has_drifted = conditions::is_true(&status.conditions, instance::condition::ROLE_DRIFT);
    let is_own = |op: &DisasterOperation| meta::label(&op.metadata, RUN) == cx.run_uid();
    // The source of an earlier failover may have been started since.
    let about = match last {
        Some(op) if !is_lossless(op) => {
            Key::new(OPERATION, &at.namespace, meta::name(&op.metadata))
        }
        Some(op) if is_own(op) || !has_drifted => return Ok(()),
        _ => Key::of(INSTANCE, at),
    };
    let message = "The instance has no standby: the source may hold data that the target lacks. Save it, then reprotect.";
    Err(Halt::Skip(with_command(&about, message)))
}

fn drill(cx: &mut Context, task: &mut Task, at: &ObjectRef) -> Outcome {
    let point = cx.scope.point(cx.step);
    let key = cx.key(DRILL, &at.namespace, task.action);
    let drill: DisasterDrill = cx.request(task, &key, |cx, task| {
        let instance: DisasterInstance = cx.scope.workload(&Key::of(INSTANCE, at))?;
        let copies = instance.spec.namespaces.iter();
        let copies = copies.map(|name| (name.clone(), cx.unique(name, Action::Test)));
        let mut spec = DisasterDrillSpec::of_instance(&at.name, BTreeMap::from_iter(copies));
        spec.target_cluster = Some(cx.scope.target.name.clone());
        spec.point = point.map(|point| point.name.clone());
        if point.is_none() && cx.step.test_without_isolation {
            spec.network_isolation = Some(operation::NetworkIsolation::None);
        }
        Ok(cx.manifest(&key, task, json!(spec)))
    })?;
    if task.data_loss.is_none() {
        task.data_loss = data_at_risk(&cx.scope, at);
    }
    let outcome = drill.outcome();
    let message = quote(&key, outcome.message.as_deref());
    // The steps after it need the copy.
    let is_removed = matches!(
        drill.state(),
        DrillState::CleaningUp | DrillState::CleanedUp
    );
    match outcome.end {
        Some(End::Succeeded) if !is_removed => {
            task.test_namespaces = drill.spec.namespace_mapping;
            Ok(message)
        }
        None if !is_removed => Err(Halt::Wait(message)),
        _ => Err(Halt::Fail(message)),
    }
}
