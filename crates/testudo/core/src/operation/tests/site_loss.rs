//! A site is lost in the middle of an operation, and the user requests only what the instance offers.

use std::time::Duration;

use farshore_common::inventory::Resource;
use farshore_common::meta::time;
use farshore_testudo_api::instance::{ForcedFailover, StandbyLock};
use farshore_testudo_api::operation::{DisasterOperation, OperationState, OperationType, StepName};
use farshore_testudo_api::sync::{Cause, Run, RunResult};
use jiff::Timestamp;
use serde_json::{from_value, json};

use super::active;
use super::env::{OperationEnv, object};
use crate::application::Automation;
use crate::operation::{Action, levels};

fn undone_halfway() -> OperationEnv {
    let mut env = active();
    let undo = env.begin("undo", &[]);
    env.until_step(undo, StepName::ScaleUpSource);
    env.operations.clear();
    env.settle();
    env
}

#[test]
fn the_application_runs_after_the_loss_of_either_site_at_any_moment_of_any_operation() {
    let protected = OperationEnv::protected();
    for (setting, kind) in [
        (protected.clone(), "synconce"),
        (protected.clone(), "drill"),
        (protected, "failover"),
        (active(), "reprotect"),
        (active(), "undo"),
        (undone_halfway(), "cancel"),
    ] {
        for (moment, before) in setting.moments_of(kind).into_iter().enumerate() {
            for (lost, other) in [("east", "west"), ("west", "east")] {
                let mut env = before.clone();
                env.recover(lost);
                assert!(
                    env.instance.roles().unwrap().0 == other && env.clusters[other].runs(),
                    "{lost} at moment {moment} of {kind}: {}",
                    env.summary()
                );
                env.down.clear();
                env.settle();
                assert!(
                    env.clusters[other].runs() && !env.clusters[lost].runs(),
                    "{lost} returns after moment {moment} of {kind}: {}",
                    env.summary()
                );
            }
        }
    }
}

/// Loses the primary, and checks that a forced failover starts the application exactly if the instance says so.
fn checked_forecast(mut env: OperationEnv, lost: &'static str) -> Option<ForcedFailover> {
    env.down.insert(lost);
    env.tick();
    let (primary, standby) = env.instance.roles().unwrap();
    if primary != lost {
        return None;
    }
    let (standby, forecast) = (standby.to_owned(), env.instance.forced_failover());
    let message = env.run("failover", &["force"]).message;
    let is_promised = matches!(
        forecast,
        Some(ForcedFailover::Starts | ForcedFailover::StartsAfterRestore)
    );
    let runs = env.clusters[standby.as_str()].runs();
    assert_eq!(runs, is_promised, "{forecast:?}: {message:?}");
    forecast
}

#[test]
fn the_forecast_is_what_a_forced_failover_does() {
    use ForcedFailover::{NotSynced, Starts, StartsAfterRestore};
    let after = |change: fn(&mut OperationEnv)| {
        let mut env = OperationEnv::protected();
        change(&mut env);
        checked_forecast(env, "east").unwrap()
    };
    assert_eq!(after(|_| {}), Starts);
    let never_synced = after(|env| env.syncs.data.status.last_success = None);
    assert_eq!(never_synced, NotSynced);
    let new_scope = after(|env| env.instance.spec.namespaces.push("new".into()));
    assert_eq!(new_scope, Starts);
    let torn = after(|env| {
        env.syncs.data.status.torn = Some(Run::new(Cause::Schedule, "east", "west", time(env.now)));
    });
    assert_eq!(torn, StartsAfterRestore);
    let rebuilt = after(|env| {
        let status = env.config.status.as_mut().unwrap();
        status
            .replaced_clusters
            .insert("west".into(), time(env.now));
    });
    assert_eq!(rebuilt, NotSynced);
    let holds_point = after(|env| {
        let run = env.syncs.data.status.last_success.as_mut().unwrap();
        (run.trigger, run.manual) = (Cause::Repair, Some("restore".into()));
    });
    assert_eq!(holds_point, NotSynced);

    for (setting, kind, lost) in [
        (OperationEnv::protected(), "failover", "east"),
        (active(), "reprotect", "west"),
    ] {
        for moment in setting.moments_of(kind) {
            checked_forecast(moment, lost);
        }
    }
}

fn failed_over_without_east(switches: &[&str]) -> OperationEnv {
    let mut env = OperationEnv::protected();
    env.down.insert("east");
    env.run("failover", switches);
    env
}

#[test]
fn a_former_primary_that_returns_is_stopped_once_and_keeps_its_data() {
    let mut env = failed_over_without_east(&["force"]);
    env.on("east").automation.push(Automation {
        resource: Resource::default(),
        namespace: "shop".into(),
        name: "release".into(),
        hold: Some(json!({})),
        release: None,
    });
    env.down.clear();
    env.settle();
    assert_eq!(env.summary(), "Active west 0:3");
    assert!(env.clusters["east"].automation.is_empty());
    let status = env.instance.status.clone().unwrap();
    assert!(env.instance.lacks_standby() && !status.former_primary_is_saved);

    let mut undone = env.clone();
    undone.run("undo", &[]);
    assert_eq!(undone.summary(), "Protected east 3:0");

    env.on("east").workloads[0].replicas = 1;
    env.settle();
    assert_eq!(env.summary(), "Active west 1:3");
}

#[test]
fn a_former_primary_keeps_running_while_it_is_all_that_is_left_or_was_to_be_spared() {
    let mut env = failed_over_without_east(&["force"]);
    env.down = ["west"].into();
    env.settle();
    assert!(env.clusters["east"].runs());
    env.down.clear();
    env.on("west").workloads[0].replicas = 0;
    env.settle();
    assert!(env.clusters["east"].runs());
    env.on("west").workloads[0].replicas = 3;
    env.settle();
    assert_eq!(env.summary(), "Active west 0:3");

    let mut env = failed_over_without_east(&["force", "skipScaleDownSource"]);
    env.down.clear();
    env.settle();
    assert_eq!(env.summary(), "Active west 3:3");
}

#[test]
fn a_return_without_the_primary_leaves_its_writes_to_a_reprotect() {
    let mut env = active();
    env.recover("west");
    assert_eq!(env.summary(), "Active east 3:3");
    assert_eq!(
        env.instance.standby_lock(),
        Some(StandbyLock::FormerPrimary)
    );
    assert!(!env.instance.status.unwrap().former_primary_is_saved);
}

#[test]
fn a_forced_undo_does_not_wait_for_a_cancel_that_needs_the_lost_site() {
    let mut env = undone_halfway();
    let cancel = env.begin("cancel", &[]);
    env.until_step(cancel, StepName::ScaleUpSource);
    env.recover("west");
    assert_eq!(
        env.status(cancel).reason.unwrap(),
        "SupersededByNewOperation"
    );
}

/// An instance with the points `first` and `second`, whose primary is lost.
fn with_points() -> OperationEnv {
    let mut env = OperationEnv::protected();
    let status = env.instance.status.as_mut().unwrap();
    let points = ["first", "second"].map(|name| {
        json!({
            "name": name, "time": env.now, "reason": "Scheduled", "site": "west", "sourceCluster": "east", "storageRepository": "s3",
            "dataBackup": name, "resourceBackup": name, "resourceTime": env.now, "scopeHash": status.scope_hash,
        })
    });
    status.recovery_points = from_value(json!(points)).unwrap();
    env.down.insert("east");
    env
}

#[test]
fn a_standby_that_cannot_be_repaired_is_offered_the_point_from_before() {
    let mut env = with_points();
    let data = &mut env.syncs.data.status;
    let torn = Run {
        backup_name: Some("third".into()),
        status: Some(RunResult::Failed),
        ..Run::new(Cause::Schedule, "east", "west", time(env.now))
    };
    data.torn = Some(torn.clone());
    env.tick();
    assert_eq!(env.instance.fallback("east"), None);

    env.down.insert("store");
    env.syncs.data.status.history.push(Run {
        trigger: Cause::Repair,
        ..torn
    });
    let refusal = env.run("failover", &["force"]).message.unwrap();
    let command = "kubectl dr restore di/shop --point second --type unplanned --wait";
    assert!(refusal.ends_with(command), "{refusal}");
    let spec = env.instance.fallback("east").unwrap().spec;
    assert_eq!(
        (spec.operation_type, spec.force),
        (OperationType::Restore, true)
    );
    assert_eq!(spec.point.unwrap(), "second");
}

#[test]
fn a_failover_that_waits_for_a_sync_names_what_that_waits_for() {
    let mut env = OperationEnv::protected();
    env.sync_time.0 = Duration::from_hours(1);
    env.syncs.data.trigger.manual = Some("earlier".into());
    env.tick();
    env.down.insert("east");
    env.syncs.data.status.obstacle = Some("StorageRepository s3 is unreachable".into());
    let failover = env.begin("failover", &["force", "skipFinalSync"]);
    env.until_step(failover, StepName::ScaleDownSource);
    (0..6).for_each(|_| env.tick());
    let message = env.status(failover).message.unwrap();
    assert!(message.contains("s3 is unreachable"), "{message}");
}

#[test]
fn an_unfinished_restore_is_offered_its_own_point() {
    let mut env = with_points();
    let status = env.instance.status.as_mut().unwrap();
    status.restoring_point = Some("first".into());
    let point = status.recovery_points[0].clone();
    let restored = |part| Run {
        manual: Some("restore".into()),
        ..point.run(part, "west")
    };
    env.syncs.resources.status.last_success = Some(restored(env.syncs.resources.part));
    env.tick();
    let spec = env.instance.fallback("east").unwrap().spec;
    assert_eq!(spec.point.unwrap(), "first");

    env.syncs.data.status.last_success = Some(restored(env.syncs.data.part));
    env.tick();
    assert_eq!(env.instance.fallback("east").unwrap().spec.point, None);
    env.recover("east");
    assert_eq!(env.summary(), "Active west 3:3");
}

/// Whether level 1 has begun so many minutes after the operation of the only member of level 0 got this state.
fn begins_next_level(force: bool, state: OperationState, minutes: u64) -> bool {
    let spec = json!({"operationType": "failover", "groupName": "all", "force": force});
    let mut member: DisasterOperation = object(
        "op-db",
        json!({"operationType": "failover", "instanceName": "db", "force": force}),
    );
    member.metadata.owner_references = from_value(json!([{"uid": "op"}])).unwrap();
    member.metadata.creation_timestamp = Some(time(Timestamp::UNIX_EPOCH));
    member.status.get_or_insert_default().state = Some(state);
    let mut seen = levels::Observed {
        standbys: Vec::new(),
        operation: object("op", spec),
        group: Some(object("all", json!({"levels": [["db"], ["shop"]]}))),
        instances: Vec::new(),
        operations: vec![member],
    };
    let now = Timestamp::UNIX_EPOCH + Duration::from_mins(minutes);
    (0..4).any(|_| {
        let decision = levels::decide(&seen, now);
        seen.operation.status = Some(decision.status);
        (decision.actions.iter()).any(|it| matches!(it, Action::CreateOperation(_)))
    })
}

#[test]
fn in_a_disaster_a_member_that_has_failed_or_is_stuck_holds_no_other() {
    use OperationState::{Failed, Running};
    for (force, state, minutes, expected) in [
        (true, Failed, 0, true),
        (true, Running, 9, false),
        (true, Running, 10, true),
        (false, Failed, 0, false),
        (false, Running, 10, false),
    ] {
        let begins = begins_next_level(force, state, minutes);
        assert_eq!(begins, expected, "{force} {state} {minutes}");
    }
}
