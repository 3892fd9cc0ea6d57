//! Steps that wait for syncs of hours.

use std::time::Duration;

use farshore_testudo_api::operation::StepName;

use super::env::OperationEnv;

const HOUR: Duration = Duration::from_hours(1);

fn with_syncs_of_three_hours() -> OperationEnv {
    let mut env = OperationEnv::protected();
    env.instance.spec.operation_timeout_minutes = None;
    (env.moment, env.sync_time) = (HOUR / 12, (3 * HOUR, 3 * HOUR));
    env
}

#[test]
fn a_step_times_out_only_without_progress_unless_its_timeout_was_chosen() {
    for (minutes, hours_of_progress, result) in [
        (None, 3, "completed"),
        (Some(60), 3, "completed"),
        (Some(90), 3, "Timed out after 90 min:"),
        (None, 1, "Timed out after 60 min without progress"),
    ] {
        let mut env = with_syncs_of_three_hours();
        env.instance.spec.operation_timeout_minutes = minutes;
        env.sync_time.1 = hours_of_progress * HOUR;
        let message = env.run("synconce", &[]).message.unwrap();
        assert!(message.contains(result), "{message}");
    }
}

#[test]
fn a_stopped_application_waits_for_twice_the_prediction_and_an_hour_whatever_the_progress() {
    for (hours, result) in [(6, "failover completed"), (8, "Timed out after 420 min")] {
        let mut env = with_syncs_of_three_hours();
        // The preview rests on this sync. The slower one of FinalSync does not extend its deadline.
        env.run("synconce", &[]);
        env.sync_time = (4 * HOUR, 4 * HOUR);
        let failover = env.begin("failover", &[]);
        env.until_step(failover, StepName::Sync);
        env.sync_time = (hours * HOUR, hours * HOUR);
        let deadline = env.now + 7 * HOUR;
        env.tick();
        let shown = env.status(failover).rollback_deadline;
        assert_eq!(shown.unwrap().0, deadline);
        env.settle();
        let message = env.status(failover).message.unwrap();
        assert!(message.contains(result), "{message}");
    }
}

#[test]
fn a_forced_failover_waits_for_a_long_restore_that_writes_to_the_standby() {
    let mut env = with_syncs_of_three_hours();
    env.syncs.data.trigger.manual = Some("earlier".into());
    env.tick();
    env.down.insert("east");
    assert_eq!(env.run("failover", &["force"]).reason, None);
}

#[test]
fn nothing_is_stopped_for_a_last_sync_that_would_time_out() {
    let mut env = with_syncs_of_three_hours();
    env.run("synconce", &[]);
    env.instance.spec.operation_timeout_minutes = Some(30);
    let status = env.run("failover", &["lossless", "skipFinalSync"]);
    assert_eq!(status.auto_cancel_trigger_step, Some(StepName::PreCheck));
    assert!(status.message.unwrap().contains("would take about 3 h"));
}

#[test]
fn nothing_is_stopped_if_the_final_sync_shows_that_the_previewed_deadline_is_too_short() {
    let mut env = with_syncs_of_three_hours();
    let message = env.run("failover", &[]).message.unwrap();
    assert!(message.contains("would take about 3 h"), "{message}");
    assert_eq!(env.run("failover", &[]).reason, None);
}
