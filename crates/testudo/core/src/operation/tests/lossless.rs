//! Lossless failovers, disturbed at every moment.

use farshore_common::conditions;
use farshore_testudo_api::operation::{DisasterOperationStatus, StepName};
use serde_json::json;

use super::env::OperationEnv;
use crate::operation::{poll_interval, source_pods};

fn moments() -> Vec<OperationEnv> {
    OperationEnv::protected().moments_of("failover")
}

/// The condition's status. True is checked against the time of the backup.
fn verdict(status: &DisasterOperationStatus) -> &str {
    let verdict = &conditions::get(&status.conditions, "Lossless")
        .unwrap()
        .status;
    let stop = &status.steps[3];
    assert_eq!(stop.name, StepName::ScaleDownSource);
    assert!(verdict != "True" || status.recovery_point >= stop.completion_time);
    verdict
}

#[test]
fn a_failover_is_lossless_unless_it_opts_out() {
    for (switches, is_lossless) in [
        (&[][..], true),
        (&["allowIncompleteStandby"], true),
        (&["lossless", "force"], true),
        (&["lossless", "skipFinalSync"], true),
        (&["!lossless"], false),
        (&["force"], false),
        (&["skipFinalSync"], false),
        (&["skipScaleDownSource"], false),
    ] {
        let status = OperationEnv::protected().run("failover", switches);
        assert_eq!(status.reason, None, "{switches:?}");
        let reported = conditions::is_true(&status.conditions, "Lossless");
        assert_eq!(reported, is_lossless, "{switches:?}");
    }
}

#[test]
fn a_failover_that_began_without_a_last_sync_keeps_its_steps() {
    for mut env in OperationEnv::protected().moments_with("failover", &["!lossless"]) {
        let has_begun = !env.status(0).steps.is_empty();
        env.operations[0].spec.lossless = None;
        env.settle();
        let status = env.status(0);
        assert_eq!(env.summary(), "Active west 0:3");
        assert_eq!(status.steps.len(), if has_begun { 7 } else { 8 });
        let result = conditions::get(&status.conditions, "Lossless");
        assert_eq!(result.is_none(), has_begun);
    }
}

#[test]
fn a_lossless_failover_can_be_cancelled_or_deleted_at_any_moment() {
    for mut env in moments() {
        let mut deleted = env.clone();
        if env.run("cancel", &[]).reason.is_some() {
            env.run("undo", &[]);
        }
        assert_eq!(env.summary(), "Protected east 3:0");

        deleted.operations.clear();
        deleted.run("failover", &["skipFinalSync"]);
        assert_eq!(deleted.summary(), "Active west 0:3");
    }
}

#[test]
fn whenever_the_source_is_lost_force_gets_through_and_reports_the_loss() {
    let mut verdicts = Vec::new();
    // One that is forced before it begins has no last sync.
    for mut env in moments()
        .into_iter()
        .filter(|env| !env.status(0).steps.is_empty())
    {
        env.down.insert("east");
        env.operations[0].spec.force = true;
        env.settle();
        assert!(
            env.summary().starts_with("Active west"),
            "{}",
            env.summary()
        );
        verdicts.push(verdict(&env.status(0)).to_owned());
    }
    verdicts.dedup();
    assert_eq!(verdicts, ["False", "True"]);
}

#[test]
fn lossless_can_be_turned_on_until_the_stop_begins_and_off_until_the_last_sync_ends() {
    let mut verdicts = Vec::new();
    for mut env in OperationEnv::protected().moments_with("failover", &["!lossless"]) {
        let too_late = conditions::get(&env.status(0).conditions, "SourceFenced").is_some();
        env.operations[0].spec.lossless = Some(true);
        env.settle();
        assert_eq!(verdict(&env.status(0)) == "False", too_late);
    }
    for mut env in moments()
        .into_iter()
        .filter(|env| env.status(0).steps.len() == 8)
    {
        env.operations[0].spec.lossless = Some(false);
        env.settle();
        assert_eq!(env.summary(), "Active west 0:3");
        verdicts.push(verdict(&env.status(0)).to_owned());
    }
    verdicts.dedup();
    assert_eq!(verdicts, ["False", "True"]);
}

#[test]
fn a_target_that_does_not_start_is_rolled_back_to_the_source_of_the_last_sync() {
    let mut env = OperationEnv::protected();
    env.stuck.insert("west");
    let status = env.run("failover", &["lossless", "skipFinalSync"]);
    assert_eq!(
        status.auto_cancel_trigger_step,
        Some(StepName::CheckReplicas)
    );
    assert_eq!(env.summary(), "Protected east 3:0");
}

#[test]
fn a_step_that_waits_for_pods_is_polled_at_a_tenth_of_its_age() {
    let mut env = OperationEnv::protected();
    env.begin("failover", &[]);
    for (step, expected) in [
        (StepName::FinalSync, [5000, 5000, 5000]),
        (StepName::CheckReplicas, [500, 2000, 5000]),
    ] {
        env.until_step(0, step);
        let after = |seconds| {
            let now = env.now + std::time::Duration::from_secs(seconds);
            poll_interval(&env.operations[0], &Default::default(), now).as_millis()
        };
        assert_eq!([0, 20, 600].map(after), expected);
    }
}

#[test]
fn a_quota_is_overdrawn_only_by_what_pods_use() {
    for (resource, used, hard, expected) in [
        ("pods", "2", "2", false),
        ("count/pods", "3", "2", true),
        ("requests.cpu", "1500m", "1200m", true),
        ("limits.cpu", "1500m", "2", false),
        ("limits.memory", "1025Mi", "1Gi", true),
        ("requests.storage", "2Gi", "1Gi", false),
    ] {
        let quota = crate::typed(
            json!({"spec": {"hard": {resource: hard}}, "status": {"used": {resource: used}}}),
        );
        assert_eq!(source_pods::is_overdrawn(&quota), expected, "{resource}");
    }
}
