//! Operations from end to end. At every moment [`World`] checks that one operation is at work, that the application is not
//! started on two clusters without a warning, and that no sync meets it.

mod parts;
mod warnings;
mod world;

use farshore_testudo_api::operation::{AutoCancelMode, RetryPolicy, StepName};
use world::{World, source_fenced};

fn active() -> World {
    let mut world = World::protected();
    assert_eq!(source_fenced(&world.run("failover", &[])), "True");
    assert_eq!(world.summary(), "Active west 0:3");
    world
}

fn reversed() -> World {
    let mut world = active();
    world.run("reprotect", &[]);
    assert_eq!(world.summary(), "Protected west 0:3");
    world
}

#[test]
fn a_cancel_at_any_moment_returns_to_the_primary_of_the_status_or_is_too_late() {
    for mut world in reversed().moments_of("failover") {
        let too_late = world.status(2).current_step == Some(StepName::SwitchRoles);
        let cancel = world.run("cancel", &[]);
        if too_late {
            assert_eq!(cancel.reason.unwrap(), "InvalidState");
            world.run("undo", &[]);
        } else {
            assert_eq!(world.status(2).reason.unwrap(), "SupersededByNewOperation");
        }
        assert_eq!(world.summary(), "Protected west 0:3");
    }
}

#[test]
fn a_cancelled_undo_leaves_the_former_primary_its_data() {
    let mut world = active();
    let undo = world.begin("undo", &[]);
    world.until_step(undo, StepName::ScaleUpSource);
    world.run("cancel", &[]);
    assert_eq!(world.summary(), "Active west 0:3");
}

#[test]
fn whenever_the_source_is_lost_a_forced_failover_gets_through() {
    for moment in World::protected().moments_of("failover") {
        for patient in [false, true] {
            let mut world = moment.clone();
            world.down.extend(["east", "store"]);
            if patient {
                world.settle();
            }
            world.now += std::time::Duration::from_secs(1);
            world.run("failover", &["force"]);
            assert!(
                ["Active west 0:3", "Active west 3:3"].contains(&&*world.summary()),
                "{}",
                world.summary()
            );
            world.down.clear();
            world.run("reprotect", &[]);
            assert_eq!(world.summary(), "Protected west 0:3");
        }
    }
}

#[test]
fn whenever_the_target_is_lost_the_application_can_be_had_back_on_the_source() {
    for mut world in World::protected().moments_of("failover") {
        world.down.insert("west");
        world.settle();
        let way_back = if world.status(0).reason.is_none() {
            "undo"
        } else {
            "cancel"
        };
        assert_eq!(world.run(way_back, &["force"]).reason, None);
        assert!(
            world.summary().starts_with("ConfigError east 3:"),
            "{}",
            world.summary()
        );
    }
}

#[test]
fn a_failover_that_is_deleted_at_any_moment_can_be_carried_on_or_cancelled() {
    for mut world in World::protected().moments_of("failover") {
        world.operations.clear();
        world.settle();
        assert_eq!(
            world.reason() == "FailoverOperationMissing",
            world.instance.standby_locked()
        );
        let mut other = world.clone();
        world.run("failover", &["skipFinalSync"]);
        assert_eq!(world.summary(), "Active west 0:3");
        other.run("cancel", &[]);
        assert_eq!(other.summary(), "Protected east 3:0");
    }
}

#[test]
fn a_run_that_was_under_way_is_no_final_sync() {
    let mut world = World::protected();
    world.syncs.data.trigger.manual = Some("earlier".into());
    let failover = world.begin("failover", &[]);
    world.until_step(failover, StepName::FinalSync);
    assert!(world.syncs.data.status.run.is_some());
    world.settle();
    let status = world.status(failover);
    assert!(status.recovery_point >= status.steps[2].start_time);
}

#[test]
fn a_lost_source_is_left_only_by_force_and_is_said_to_be_unfenced() {
    let mut world = World::protected();
    world.down.insert("east");
    let planned = world.run("failover", &[]);
    assert_eq!(
        planned.auto_cancel_mode,
        Some(AutoCancelMode::DirectRollback)
    );
    assert!(planned.message.unwrap().contains("spec.force"));
    let forced = world.run("failover", &["force"]);
    assert_eq!(source_fenced(&forced), "Unknown");
    assert!(
        forced
            .message
            .unwrap()
            .contains("may still run on cluster east")
    );

    assert_eq!(
        world.run("undo", &["force"]).reason.unwrap(),
        "ClusterConnectionFailed"
    );
    world.down.clear();
    world.settle();
    assert_eq!(
        (&*world.summary(), world.reason()),
        ("Active west 3:3", "BothActiveObserved")
    );
}

#[test]
fn pods_that_do_not_end_or_start_roll_a_failover_back() {
    for (cluster, step) in [
        ("east", StepName::ScaleDownSource),
        ("west", StepName::CheckReplicas),
    ] {
        let mut world = World::protected();
        world.stuck.insert(cluster);
        let status = world.run("failover", &[]);
        assert_eq!(status.auto_cancel_trigger_step, Some(step));
        assert_eq!(status.reason.unwrap(), "TimeoutExceeded");
        if step == StepName::CheckReplicas {
            assert_eq!(
                world.summary(),
                "Paused east 3:0",
                "what the target wrote is kept"
            );
            world.run("resume", &[]);
        }
        assert_eq!(world.summary(), "Protected east 3:0");
    }
}

#[test]
fn after_a_disaster_a_target_that_is_not_ready_keeps_running() {
    let mut world = World::protected();
    world.stuck.extend(["east", "west"]);
    let status = world.run("failover", &["force"]);
    assert_eq!(source_fenced(&status), "False");
    assert!(status.manual_intervention_required);
    assert_eq!(
        (&*world.summary(), world.reason()),
        ("Failed east 0:3", "FailoverOperationFailed")
    );
}

#[test]
fn a_pod_that_cannot_be_scaled_down_is_named_before_anything_is_stopped() {
    let mut world = World::protected();
    world.on("east").unmanaged_pods.push("Pod shop/pg-1".into());
    let status = world.run("failover", &[]);
    assert!(status.message.unwrap().contains("Pod shop/pg-1"));
    assert_eq!(status.auto_cancel_steps[1].state.as_str(), "Skipped");
}

#[test]
fn a_torn_standby_is_repaired_or_refused_unless_a_person_takes_it() {
    let mut world = World::protected();
    world.syncs.data.status.torn = world.syncs.data.status.last_success.clone();
    world.down.insert("east");
    let mut repaired = world.clone();
    assert!(
        repaired
            .run("failover", &["force"])
            .recovery_point
            .is_some()
    );
    assert_eq!(repaired.syncs.data.status.torn, None);

    world.down.insert("store");
    assert_eq!(
        world.run("failover", &["force"]).reason.unwrap(),
        "StandbyIncomplete"
    );
    assert_eq!(world.summary(), "ConfigError east 3:0");
    assert_eq!(
        world
            .run("failover", &["force", "allowIncompleteStandby"])
            .recovery_point,
        None
    );
    assert_eq!(world.summary(), "Active west 3:3");
}

#[test]
fn a_standby_that_was_not_synced_since_the_roles_changed_protects_nothing() {
    let mut world = active();
    assert_eq!(world.run("synconce", &[]).reason.unwrap(), "InvalidState");
    world.run("reprotect", &["skipFinalSync"]);
    assert_eq!(world.summary(), "Initializing west 0:3");
    assert_eq!(world.instance.status.as_ref().unwrap().rpo, None);
    assert_eq!(
        world.run("failover", &["skipFinalSync"]).reason.unwrap(),
        "StandbyIncomplete"
    );
}

#[test]
fn a_second_failover_is_refused_and_other_operations_wait() {
    let mut world = World::protected();
    let first = world.begin("failover", &[]);
    world.until_step(first, StepName::FinalSync);
    let second = world.begin("failover", &[]);
    world.run("reprotect", &[]);
    assert!(
        world
            .status(second)
            .message
            .unwrap()
            .contains("is under way")
    );
    assert_eq!(world.summary(), "Protected west 0:3");
}

#[test]
fn a_retry_asks_for_another_run() {
    let mut world = World::protected();
    world.down.insert("store");
    let sync = world.begin("syncdata", &[]);
    world.operations[sync].spec.retry_policy = Some(RetryPolicy {
        max_retries: Some(2),
        retry_interval_seconds: None,
    });
    world.settle();
    assert_eq!(world.status(sync).reason.unwrap(), "SyncFailed");
    assert_eq!(
        world
            .syncs
            .both()
            .map(|sync| sync.status.history.len())
            .collect::<Vec<_>>(),
        [1, 4]
    );

    world.down.clear();
    world.settle();
    assert_eq!(world.reason(), "DataSyncFailed");
    world.run("reset", &[]);
    assert_eq!(world.summary(), "Protected east 3:0");
}

#[test]
fn a_rollback_leaves_a_paused_instance_paused() {
    let mut world = World::protected();
    world.run("pause", &[]);
    world.stuck.insert("east");
    world.run("failover", &[]);
    assert_eq!(world.summary(), "Paused east 3:0");
    world.run("resume", &[]);
    assert_eq!(world.summary(), "Protected east 3:0");
}

#[test]
fn a_reset_accepts_a_failover_that_was_done_by_hand() {
    let mut world = World::protected();
    world.on("west").workloads[0].replicas = 2;
    world.settle();
    assert_eq!(world.reason(), "RoleDriftDetected");
    assert!(
        world
            .run("reset", &[])
            .message
            .unwrap()
            .contains("runs on both")
    );
    world.on("east").workloads[0].replicas = 0;
    assert!(
        world
            .run("reprotect", &[])
            .message
            .unwrap()
            .contains("would be overwritten")
    );
    world.run("reset", &[]);
    assert_eq!(world.summary(), "Active west 0:2");
}

#[test]
fn the_rpo_is_the_age_of_a_backup_when_the_next_has_arrived() {
    let mut world = World::protected();
    world.now += std::time::Duration::from_hours(1);
    world.run("synconce", &[]);
    world.run("synconce", &[]);
    let rpo = world.instance.status.unwrap().rpo.unwrap();
    let runs = &world.syncs.data.status.history;
    let between =
        |a: usize, b: usize| runs[b].backup_time.0.as_second() - runs[a].backup_time.0.as_second();
    assert_eq!(rpo.recovery_point, runs[2].backup_time);
    assert_eq!(
        (rpo.worst_seconds, rpo.last_seconds),
        (Some(between(0, 1) + 20), Some(between(1, 2) + 20))
    );
}

#[test]
fn a_standby_that_lost_a_workload_or_a_volume_is_refused_and_uncopied_volumes_are_named() {
    let mut world = World::protected();
    let volume = |pvc: &str, state: &str| {
        serde_json::from_value(serde_json::json!({"namespace": "shop", "pvc": pvc, "state": state}))
            .unwrap()
    };
    world.syncs.data.status.volumes =
        vec![volume("db", "Verified"), volume("reports", "NotMounted")];
    world.on("west").workloads[0].name = "other".into();
    let refused = world.run("failover", &["force"]).message.unwrap();
    assert!(
        refused.contains("shop/deployments/web") && refused.contains("PVC shop/db"),
        "{refused}"
    );
    assert_eq!(world.summary(), "Protected east 3:0");

    world.on("west").workloads[0].name = "web".into();
    world.on("west").claims.push("PVC shop/db".into());
    assert!(
        world
            .run("failover", &[])
            .message
            .unwrap()
            .contains("did not copy PVC shop/reports")
    );
}

#[test]
fn a_namespace_that_is_added_is_synced_before_it_counts_as_protected() {
    let mut world = World::protected();
    world.instance.spec.namespaces.push("billing".into());
    world.until(|world| world.summary() == "Initializing east 3:0");
    world.settle();
    assert_eq!(world.summary(), "Protected east 3:0");
    assert_eq!(world.syncs.data.status.history.len(), 2);
}

#[test]
fn an_undo_does_not_return_to_a_cluster_that_has_lost_its_volumes() {
    let mut world = active();
    let volumes = serde_json::json!([{"namespace": "shop", "pvc": "db", "state": "Verified"}]);
    world.syncs.data.status.volumes = serde_json::from_value(volumes).unwrap();
    assert_eq!(world.run("undo", &[]).reason.unwrap(), "InvalidState");
    assert_eq!(world.summary(), "Active west 0:3");
    world.on("east").claims.push("PVC shop/db".into());
    world.run("undo", &[]);
    assert_eq!(world.summary(), "Protected east 3:0");
}

#[test]
fn no_operation_completes_with_the_application_running_nowhere() {
    let mut world = active();
    world.on("east").workloads[0].original_replicas = None;
    assert!(world.run("undo", &[]).message.unwrap().contains("by hand"));
    assert_eq!(world.summary(), "Active west 0:3");

    let mut world = World::protected();
    world.record = None;
    world.run("failover", &["allowIncompleteStandby"]);
    assert_eq!(world.summary(), "Active west 0:1");
}

#[test]
fn a_trigger_that_waited_for_the_lock_does_not_overwrite_a_target_after_its_rollback() {
    let mut world = World::protected();
    world.stuck.insert("west");
    let failover = world.begin("failover", &[]);
    world.until_step(failover, StepName::CheckReplicas);
    let runs = world.syncs.data.status.history.len();
    world.syncs.data.trigger.manual = Some(world.now.to_string());
    world.settle();
    assert_eq!(world.summary(), "Paused east 3:0");
    assert_eq!(world.syncs.data.status.history.len(), runs);
}

#[test]
fn a_rollback_to_a_lost_source_gives_way_to_a_forced_failover() {
    let mut world = World::protected();
    world.stuck.insert("west");
    let first = world.begin("failover", &["force"]);
    world.until(|world| {
        world.status(first).auto_cancel_current_step == Some(StepName::ScaleUpSource)
    });
    world.down.insert("east");
    world.stuck.clear();
    world.run("failover", &["force"]);
    assert_eq!(world.summary(), "Active west 0:3");
}

#[test]
fn a_cancel_that_comes_too_late_for_an_undo_says_so() {
    let mut world = active();
    let undo = world.begin("undo", &[]);
    world.until_step(undo, StepName::SwitchRoles);
    assert!(
        world
            .run("cancel", &[])
            .message
            .unwrap()
            .contains("has completed first")
    );
}

#[test]
fn a_started_target_is_not_given_up_for_a_source_whose_volumes_were_not_read() {
    let mut world = World::protected();
    world.stuck.insert("west");
    assert_eq!(
        source_fenced(&world.run("failover", &["skipFinalSync"])),
        "True"
    );
    assert_eq!(world.summary(), "Failed east 0:3");
}

#[test]
fn one_lost_answer_does_not_make_a_forced_failover_leave_the_source_running() {
    for mut world in World::protected().moments_of("failover") {
        world.operations[0].spec.force = true;
        world.down.insert("east");
        let lost = world.now;
        world.until(|world| world.now > lost);
        world.down.clear();
        world.settle();
        assert_eq!(source_fenced(&world.status(0)), "True");
    }
}

#[test]
fn a_replaced_cluster_is_neither_a_standby_nor_a_place_to_return_to() {
    let replace = |world: &mut World, cluster: &str| {
        let status = world.config.status.as_mut().unwrap();
        status
            .replaced_clusters
            .insert(cluster.into(), super::time(world.now));
    };
    let mut world = World::protected();
    replace(&mut world, "west");
    world.until(|world| world.summary() == "Initializing east 3:0");
    world.until(|world| world.summary() == "Protected east 3:0");
    world.run("failover", &[]);
    replace(&mut world, "east");
    assert!(
        world
            .run("undo", &[])
            .message
            .unwrap()
            .contains("was replaced")
    );
    world.run("reprotect", &[]);
    assert_eq!(world.summary(), "Protected west 0:3");
}
