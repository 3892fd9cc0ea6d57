//! Operations from end to end. At every moment [`OperationEnv`] checks that one operation is at work, that the application is not
//! started on two clusters without a warning, and that no sync meets it.

mod checks;
mod deadlines;
mod env;
mod lossless;
mod pairs;
mod parts;
mod site_loss;
mod warnings;
mod way_back;

use env::{OperationEnv, source_fenced};
use farshore_testudo_api::operation::{AutoCancelMode, RetryPolicy, StepName};

fn active() -> OperationEnv {
    let mut env = OperationEnv::protected();
    assert_eq!(source_fenced(&env.run("failover", &[])), "True");
    assert_eq!(env.summary(), "Active west 0:3");
    env
}

fn reversed() -> OperationEnv {
    let mut env = active();
    env.run("reprotect", &[]);
    assert_eq!(env.summary(), "Protected west 0:3");
    env
}

#[test]
fn a_cancel_at_any_moment_returns_to_the_primary_of_the_status_or_is_too_late() {
    for mut env in reversed().moments_of("failover") {
        let too_late = env.status(2).current_step == Some(StepName::SwitchRoles);
        let cancel = env.run("cancel", &[]);
        if too_late {
            assert_eq!(cancel.reason.unwrap(), "InvalidState");
            env.run("undo", &[]);
        } else {
            assert_eq!(env.status(2).reason.unwrap(), "SupersededByNewOperation");
        }
        assert_eq!(env.summary(), "Protected west 0:3");
    }
}

#[test]
fn a_cancelled_undo_leaves_the_former_primary_its_data() {
    let mut env = active();
    let undo = env.begin("undo", &[]);
    env.until_step(undo, StepName::ScaleUpSource);
    env.run("cancel", &[]);
    assert_eq!(env.summary(), "Active west 0:3");
}

#[test]
fn whenever_the_source_is_lost_a_forced_failover_gets_through() {
    for moment in OperationEnv::protected().moments_of("failover") {
        for patient in [false, true] {
            let mut env = moment.clone();
            env.down.extend(["east", "store"]);
            if patient {
                env.settle();
            }
            env.now += std::time::Duration::from_secs(1);
            env.run("failover", &["force"]);
            assert!(
                ["Active west 0:3", "Active west 3:3"].contains(&&*env.summary()),
                "{}",
                env.summary()
            );
            env.down.clear();
            env.run("reprotect", &[]);
            assert_eq!(env.summary(), "Protected west 0:3");
        }
    }
}

#[test]
fn whenever_the_target_is_lost_the_application_can_be_had_back_on_the_source() {
    for mut env in OperationEnv::protected().moments_of("failover") {
        env.down.insert("west");
        env.settle();
        let way_back = if env.status(0).reason.is_none() {
            "undo"
        } else {
            "cancel"
        };
        assert_eq!(env.run(way_back, &["force"]).reason, None);
        assert!(env.summary().contains(" east 3:"), "{}", env.summary());
    }
}

#[test]
fn a_failover_that_is_deleted_at_any_moment_can_be_carried_on_or_cancelled() {
    for mut env in OperationEnv::protected().moments_of("failover") {
        env.operations.clear();
        env.settle();
        assert_eq!(
            env.reason() == "FailoverOperationMissing",
            env.instance.standby_locked()
        );
        let mut other = env.clone();
        env.run("failover", &["skipFinalSync"]);
        assert_eq!(env.summary(), "Active west 0:3");
        other.run("cancel", &[]);
        assert_eq!(other.summary(), "Protected east 3:0");
    }
}

#[test]
fn a_run_that_was_under_way_is_no_final_sync() {
    let mut env = OperationEnv::protected();
    env.syncs.data.trigger.manual = Some("earlier".into());
    let failover = env.begin("failover", &[]);
    env.until_step(failover, StepName::FinalSync);
    assert!(env.syncs.data.status.run.is_some());
    env.settle();
    let status = env.status(failover);
    assert!(status.recovery_point >= status.steps[2].start_time);
}

#[test]
fn a_lost_source_is_left_only_by_force_and_is_said_to_be_unfenced() {
    let mut env = OperationEnv::protected();
    env.down.insert("east");
    let planned = env.run("failover", &[]);
    assert_eq!(
        planned.auto_cancel_mode,
        Some(AutoCancelMode::DirectRollback)
    );
    assert!(planned.message.unwrap().contains("spec.force"));
    let forced = env.run("failover", &["force"]);
    assert_eq!(source_fenced(&forced), "Unknown");
    assert!(
        forced
            .message
            .unwrap()
            .contains("may still run on cluster east")
    );

    assert_eq!(
        env.run("undo", &["force"]).reason.unwrap(),
        "ClusterConnectionFailed"
    );
    env.down.clear();
    env.tick();
    assert_eq!(env.reason(), "BothActiveObserved");
    env.settle();
    assert_eq!((&*env.summary(), env.reason()), ("Active west 0:3", ""));
}

#[test]
fn pods_that_do_not_end_or_start_roll_a_failover_back() {
    for (cluster, step) in [
        ("east", StepName::ScaleDownSource),
        ("west", StepName::CheckReplicas),
    ] {
        let mut env = OperationEnv::protected();
        env.stuck.insert(cluster);
        let status = env.run("failover", &[]);
        assert_eq!(status.auto_cancel_trigger_step, Some(step));
        assert_eq!(status.reason.unwrap(), "TimeoutExceeded");
        let has_reprotect = env.operations.len() == 2;
        assert_eq!(has_reprotect, step == StepName::CheckReplicas);
        assert_eq!(env.summary(), "Protected east 3:0");
    }
}

#[test]
fn after_a_disaster_a_target_that_is_not_ready_keeps_running() {
    let mut env = OperationEnv::protected();
    env.stuck.extend(["east", "west"]);
    let status = env.run("failover", &["force"]);
    assert_eq!(source_fenced(&status), "False");
    assert!(status.manual_intervention_required);
    assert_eq!(
        (&*env.summary(), env.reason()),
        ("Failed east 0:3", "FailoverOperationFailed")
    );
}

#[test]
fn a_pod_that_cannot_be_scaled_down_is_named_before_anything_is_stopped() {
    let mut env = OperationEnv::protected();
    env.on("east").unmanaged_pods.push("Pod shop/pg-1".into());
    let status = env.run("failover", &[]);
    assert!(status.message.unwrap().contains("Pod shop/pg-1"));
    assert_eq!(status.auto_cancel_steps[1].state.as_str(), "Skipped");
}

#[test]
fn a_torn_standby_is_repaired_or_refused_unless_a_person_takes_it() {
    let mut env = OperationEnv::protected();
    env.syncs.data.status.torn = env.syncs.data.status.last_success.clone();
    env.down.insert("east");
    let mut repaired = env.clone();
    assert!(
        repaired
            .run("failover", &["force"])
            .recovery_point
            .is_some()
    );
    assert_eq!(repaired.syncs.data.status.torn, None);

    env.down.insert("store");
    assert_eq!(
        env.run("failover", &["force"]).reason.unwrap(),
        "StandbyIncomplete"
    );
    assert_eq!(env.summary(), "ConfigError east 3:0");
    assert_eq!(
        env.run("failover", &["force", "allowIncompleteStandby"])
            .recovery_point,
        None
    );
    assert_eq!(env.summary(), "Active west 3:3");
}

#[test]
fn a_standby_that_was_not_synced_since_the_roles_changed_protects_nothing() {
    let mut env = active();
    assert_eq!(env.run("synconce", &[]).reason.unwrap(), "InvalidState");
    env.run("reprotect", &["skipFinalSync"]);
    assert_eq!(env.summary(), "Initializing west 0:3");
    assert_eq!(env.instance.status.as_ref().unwrap().rpo, None);
    assert_eq!(
        env.run("failover", &["skipFinalSync"]).reason.unwrap(),
        "StandbyIncomplete"
    );
}

#[test]
fn a_second_failover_is_refused_and_other_operations_wait() {
    let mut env = OperationEnv::protected();
    let first = env.begin("failover", &[]);
    env.until_step(first, StepName::FinalSync);
    let second = env.begin("failover", &[]);
    env.run("reprotect", &[]);
    assert!(
        env.status(second)
            .message
            .unwrap()
            .contains("is already running")
    );
    assert_eq!(env.summary(), "Protected west 0:3");
}

#[test]
fn a_retry_asks_for_another_run() {
    let mut env = OperationEnv::protected();
    env.down.insert("store");
    let sync = env.begin("syncdata", &[]);
    env.operations[sync].spec.retry_policy = Some(RetryPolicy {
        max_retries: Some(2),
        retry_interval_seconds: None,
    });
    env.settle();
    assert_eq!(env.status(sync).reason.unwrap(), "SyncFailed");
    assert_eq!(
        env.syncs
            .both()
            .map(|sync| sync.status.history.len())
            .collect::<Vec<_>>(),
        [1, 4]
    );

    env.down.clear();
    env.settle();
    assert_eq!(env.reason(), "DataSyncFailed");
    env.run("reset", &[]);
    assert_eq!(env.summary(), "Protected east 3:0");
}

#[test]
fn a_rollback_leaves_a_paused_instance_paused() {
    let mut env = OperationEnv::protected();
    env.run("pause", &[]);
    env.stuck.insert("east");
    env.run("failover", &[]);
    assert_eq!(env.summary(), "Paused east 3:0");
    env.run("resume", &[]);
    assert_eq!(env.summary(), "Protected east 3:0");
}

#[test]
fn a_reset_accepts_a_failover_that_was_done_by_hand() {
    let mut env = OperationEnv::protected();
    env.on("west").workloads[0].replicas = 2;
    env.settle();
    assert_eq!(env.reason(), "RoleDriftDetected");
    assert!(
        env.run("reset", &[])
            .message
            .unwrap()
            .contains("runs on both")
    );
    env.on("east").workloads[0].replicas = 0;
    assert!(
        env.run("reprotect", &[])
            .message
            .unwrap()
            .contains("would be overwritten")
    );
    env.run("reset", &[]);
    assert_eq!(env.summary(), "Active west 0:2");
}

#[test]
fn the_rpo_is_the_age_of_a_backup_when_the_next_has_arrived() {
    let mut env = OperationEnv::protected();
    env.now += std::time::Duration::from_hours(1);
    env.run("synconce", &[]);
    env.run("synconce", &[]);
    let rpo = env.instance.status.unwrap().rpo.unwrap();
    let runs = &env.syncs.data.status.history;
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
    let mut env = OperationEnv::protected();
    let volume = |pvc: &str, state: &str| {
        serde_json::from_value(serde_json::json!({"namespace": "shop", "pvc": pvc, "state": state}))
            .unwrap()
    };
    env.syncs.data.status.volumes = vec![volume("db", "Verified"), volume("reports", "NotMounted")];
    env.on("west").workloads[0].name = "other".into();
    let refused = env.run("failover", &["force"]).message.unwrap();
    assert!(
        refused.contains("shop/deployments/web") && refused.contains("PVC shop/db"),
        "{refused}"
    );
    assert_eq!(env.summary(), "Protected east 3:0");

    env.on("west").workloads[0].name = "web".into();
    env.on("west").claims.push("PVC shop/db".into());
    assert!(
        env.run("failover", &[])
            .message
            .unwrap()
            .contains("did not copy PVC shop/reports")
    );
}

#[test]
fn a_namespace_that_is_added_is_synced_before_it_counts_as_protected() {
    let mut env = OperationEnv::protected();
    env.instance.spec.namespaces.push("billing".into());
    env.until(|env| env.summary() == "Initializing east 3:0");
    env.settle();
    assert_eq!(env.summary(), "Protected east 3:0");
    assert_eq!(env.syncs.data.status.history.len(), 2);
}

#[test]
fn an_undo_does_not_return_to_a_cluster_that_has_lost_its_volumes() {
    let mut env = active();
    let volumes = serde_json::json!([{"namespace": "shop", "pvc": "db", "state": "Verified"}]);
    env.syncs.data.status.volumes = serde_json::from_value(volumes).unwrap();
    assert_eq!(env.run("undo", &[]).reason.unwrap(), "InvalidState");
    assert_eq!(env.summary(), "Active west 0:3");
    env.on("east").claims.push("PVC shop/db".into());
    env.run("undo", &[]);
    assert_eq!(env.summary(), "Protected east 3:0");
}

#[test]
fn no_operation_completes_with_the_application_running_nowhere() {
    let mut env = active();
    env.on("east").workloads[0].original_replicas = None;
    assert!(
        env.run("undo", &[])
            .message
            .unwrap()
            .contains("scaled down manually")
    );
    assert_eq!(env.summary(), "Active west 0:3");

    let mut env = OperationEnv::protected();
    env.record = None;
    env.run("failover", &["allowIncompleteStandby"]);
    assert_eq!(env.summary(), "Active west 0:1");
}

#[test]
fn a_trigger_that_waited_for_the_lock_does_not_overwrite_a_target_before_it_is_saved() {
    let mut env = OperationEnv::protected();
    env.stuck.insert("west");
    let failover = env.begin("failover", &[]);
    env.until_step(failover, StepName::CheckReplicas);
    let runs = env.syncs.data.status.history.len();
    env.syncs.data.trigger.manual = Some(env.now.to_string());
    env.until(|env| {
        env.operations.len() == 2 && env.status(1).current_step == Some(StepName::UndoPoint)
    });
    assert_eq!(env.syncs.data.status.run, None);
    assert_eq!(env.syncs.data.status.history.len(), runs);
}

#[test]
fn a_rollback_to_a_lost_source_gives_way_to_a_forced_failover() {
    let mut env = OperationEnv::protected();
    env.stuck.insert("west");
    let first = env.begin("failover", &["force"]);
    env.until(|env| env.status(first).auto_cancel_current_step == Some(StepName::ScaleUpSource));
    env.down.insert("east");
    env.stuck.clear();
    env.run("failover", &["force"]);
    assert_eq!(env.summary(), "Active west 0:3");
}

#[test]
fn a_cancel_that_comes_too_late_for_an_undo_says_so() {
    let mut env = active();
    let undo = env.begin("undo", &[]);
    env.until_step(undo, StepName::SwitchRoles);
    assert!(
        env.run("cancel", &[])
            .message
            .unwrap()
            .contains("undo completed first")
    );
}

#[test]
fn a_started_target_is_not_given_up_for_a_source_whose_volumes_were_not_read() {
    let mut env = OperationEnv::protected();
    env.stuck.insert("west");
    assert_eq!(
        source_fenced(&env.run("failover", &["skipFinalSync"])),
        "True"
    );
    assert_eq!(env.summary(), "Failed east 0:3");
}

#[test]
fn one_lost_answer_does_not_make_a_forced_failover_leave_the_source_running() {
    for mut env in OperationEnv::protected().moments_of("failover") {
        env.operations[0].spec.force = true;
        env.down.insert("east");
        let lost = env.now;
        env.until(|env| env.now > lost);
        env.down.clear();
        env.settle();
        assert_eq!(source_fenced(&env.status(0)), "True");
    }
}

#[test]
fn a_replaced_cluster_is_neither_a_standby_nor_a_place_to_return_to() {
    let replace = |env: &mut OperationEnv, cluster: &str| {
        let status = env.config.status.as_mut().unwrap();
        status
            .replaced_clusters
            .insert(cluster.into(), farshore_common::meta::time(env.now));
    };
    let mut env = OperationEnv::protected();
    replace(&mut env, "west");
    env.until(|env| env.summary() == "Initializing east 3:0");
    env.until(|env| env.summary() == "Protected east 3:0");
    env.run("failover", &[]);
    replace(&mut env, "east");
    assert!(
        env.run("undo", &[])
            .message
            .unwrap()
            .contains("was replaced")
    );
    env.run("reprotect", &[]);
    assert_eq!(env.summary(), "Protected west 0:3");
}

#[test]
fn a_reset_releases_the_automation_of_the_new_primary() {
    let mut env = OperationEnv::protected();
    env.on("east").workloads[0].replicas = 0;
    env.on("west").workloads[0].replicas = 2;
    env.on("west")
        .automation
        .push(crate::application::Automation {
            resource: Default::default(),
            namespace: "shop".into(),
            name: "web".into(),
            hold: None,
            release: Some(serde_json::json!({})),
        });
    env.settle();
    env.run("reset", &[]);
    assert_eq!(env.summary(), "Active west 0:2");
    assert_eq!(env.on("west").automation, []);
}

#[test]
fn a_failover_names_automation_that_it_could_not_read_on_the_source() {
    let mut env = OperationEnv::protected();
    env.on("east").automation_unread = Some("no answer".into());
    let status = env.run("failover", &[]);
    assert_eq!(env.summary(), "Active west 0:3");
    let fenced = farshore_common::conditions::get(&status.conditions, "SourceFenced").unwrap();
    assert!(
        fenced
            .message
            .contains("could not hold any automation that could not be read"),
        "{fenced:?}"
    );
}

#[test]
fn a_missing_permission_for_restore_hooks_blocks_no_lossless_failover() {
    use crate::recoverable::{Report, Severity};
    for (switches, summary) in [
        (&[][..], "Active west 0:3"),
        (&["!lossless"], "Protected east 3:0"),
    ] {
        let (mut env, mut report) = (OperationEnv::protected(), Report::default());
        report.add_for_hooks(Severity::Missing, "No permission.".into());
        env.standby = Some(report);
        env.run("failover", switches);
        assert_eq!(env.summary(), summary);
    }
}

/// A forced failover that is about to check a pod with a restore hook.
fn before_restore_hook() -> OperationEnv {
    let mut env = OperationEnv::protected();
    env.hooks.wanted = true;
    let pod = serde_json::json!({"metadata": {"namespace": "shop", "name": "web-1"}});
    env.on("west")
        .hooked_pods
        .push(crate::application::HookedPod {
            pod: crate::typed(pod),
            workload: "Deployment shop/web".into(),
            replicas: 1,
        });
    let failover = env.begin("failover", &["force"]);
    env.until_step(failover, StepName::CheckReplicas);
    env
}

#[test]
fn a_failover_that_began_without_restore_hooks_runs_none() {
    for enabled in [true, false] {
        let mut env = before_restore_hook();
        env.operations[0]
            .status
            .as_mut()
            .unwrap()
            .restore_hooks_enabled &= enabled;
        env.settle();
        let message = env.status(0).message.unwrap();
        assert_eq!(message.contains("began before"), !enabled, "{message}");
    }
}

#[test]
fn a_permission_for_restore_hooks_that_cannot_be_checked_times_out() {
    let mut env = before_restore_hook();
    env.hooks.unchecked = Some("no answer".into());
    env.settle();
    assert_eq!(env.status(0).reason.unwrap(), "TimeoutExceeded");
}
