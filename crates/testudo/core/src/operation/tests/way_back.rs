//! What follows a restore with `spec.failBack`.

use std::time::Duration;

use farshore_common::meta::time;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationSpec, OperationType, StepName, StepState,
};

use super::active;
use super::env::OperationEnv;
use crate::operation::{Action, Decision, restore, way_back};

const RESTORE: usize = 0;
const REPROTECT: usize = 1;
const FAILBACK: usize = 2;

/// A restore has just completed on west. The syncs of the environment restore no points, so a failover stands in for it.
fn restored_with(change: impl FnOnce(&mut DisasterOperation)) -> OperationEnv {
    let mut env = active();
    let operation = &mut env.operations[RESTORE];
    operation.spec.operation_type = OperationType::Restore;
    operation.spec.point = Some("good".into());
    operation.spec.fail_back = Some(true);
    operation.status.as_mut().unwrap().completion_time = Some(time(env.now));
    change(operation);
    let mut out = Decision::about(operation);
    way_back::announce(operation, &mut out, env.now);
    operation.status = Some(out.status);
    let spec = DisasterOperationSpec::of(OperationType::Reprotect);
    let reprotect = restore::follower(operation, "reprotect", spec);
    env.act(Action::CreateOperation(reprotect));
    env
}

fn restored() -> OperationEnv {
    restored_with(|_| {})
}

/// The reason of `FailedBack` and the summary, once nothing more happens.
fn result(env: &mut OperationEnv) -> String {
    env.until(|env| !env.operations[RESTORE].awaits_failback());
    env.settle();
    let found = env.operations[RESTORE].failed_back();
    let why = found.map_or("Absent", |it| it.reason.as_str());
    format!("{why}: {}", env.summary())
}

#[test]
fn a_restore_ends_protected_on_the_site_where_the_application_ran() {
    let mut env = restored();
    assert_eq!(result(&mut env), "FailedBack: Protected east 3:0");
    let steps = env.status(FAILBACK).steps;
    assert!((steps.iter()).any(|it| it.name == StepName::Sync && it.state == StepState::Completed));
    let message = env.status(RESTORE).message.unwrap();
    assert!(message.contains("Cluster east is the primary"), "{message}");
    assert!(!message.contains("west is the primary"), "{message}");
}

#[test]
fn it_stays_without_the_field_without_an_undo_point_and_when_forced_or_withdrawn() {
    let mut env = restored_with(|it| it.spec.fail_back = None);
    assert_eq!(result(&mut env), "Absent: Protected west 0:3");

    let without_undo_point = restored_with(|it| {
        let mut steps = it.status.as_mut().unwrap().steps.iter_mut();
        steps.find(|it| it.name == StepName::Sync).unwrap().state = StepState::Skipped;
    });
    let forced = restored_with(|it| it.spec.force = true);
    let mut withdrawn = restored();
    withdrawn.operations[RESTORE].spec.fail_back = Some(false);
    for mut env in [without_undo_point, forced, withdrawn] {
        assert_eq!(result(&mut env), "NotRequested: Protected west 0:3");
    }
}

#[test]
fn another_operation_ends_it_until_the_failback_has_begun() {
    for (moment, kind) in [(REPROTECT, "synconce"), (FAILBACK, "drill")] {
        let mut env = restored();
        env.until(|env| env.operations.len() > moment);
        let other = env.begin(kind, &[]);
        assert_eq!(
            result(&mut env),
            "SupersededByNewOperation: Protected west 0:3"
        );
        assert_eq!(env.status(other).reason, None, "{kind}");
    }
}

#[test]
fn it_does_not_begin_after_a_long_outage_of_the_operator() {
    let moments: [fn(&OperationEnv) -> bool; 2] = [
        |env| env.operations.len() > REPROTECT,
        |env| env.operations.len() > FAILBACK,
    ];
    for moment in moments {
        let mut env = restored();
        env.until(moment);
        env.now += Duration::from_mins(11);
        assert_eq!(result(&mut env), "TimeoutExceeded: Protected west 0:3");
    }

    let mut env = restored();
    env.until(|env| env.syncs.data.status.run.is_some());
    env.now += Duration::from_hours(2);
    assert_eq!(result(&mut env), "TimeoutExceeded: Protected west 0:3");

    let mut env = restored();
    env.until(|env| env.operations[REPROTECT].has_ended());
    env.now += Duration::from_mins(11);
    assert_eq!(result(&mut env), "TimeoutExceeded: Protected west 0:3");
}

#[test]
fn a_failback_that_was_deleted_is_not_created_again() {
    let mut env = restored();
    env.until(|env| env.operations.len() > FAILBACK);
    env.tick();
    env.operations.pop();
    assert_eq!(result(&mut env), "ResourceNotFound: Protected west 0:3");
}

#[test]
fn the_application_runs_after_the_loss_of_either_site_at_any_moment_of_it() {
    let mut before = restored();
    while before.operations[RESTORE].awaits_failback() {
        for (lost, other) in [("east", "west"), ("west", "east")] {
            let mut env = before.clone();
            env.recover(lost);
            let outcome = result(&mut env);
            assert!(
                env.instance.roles().unwrap().0 == other && env.clusters[other].runs(),
                "{lost} is lost at {}: {outcome}",
                before.now
            );
        }
        before.tick();
    }
}
