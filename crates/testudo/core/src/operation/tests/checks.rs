//! What a failover does with the check of its standby.

use farshore_common::conditions::{self, Truth};
use farshore_testudo_api::operation::{OperationState, StepName};

use super::env::OperationEnv;
use crate::recoverable::{Report, Severity};

fn finding(severity: Severity) -> OperationEnv {
    let (mut env, mut report) = (OperationEnv::protected(), Report::default());
    report.add(severity, "It lacks gold.");
    env.standby = Some(report);
    env
}

#[test]
fn a_planned_failover_is_refused_only_for_what_would_keep_the_application_down() {
    for (severity, step) in [
        (Severity::Missing, Some(StepName::PreCheck)),
        (Severity::Unreachable, Some(StepName::PreCheck)),
        (Severity::Restorable, Some(StepName::ScaleDownSource)),
        (Severity::Unheld, None),
        (Severity::Differs, None),
        (Severity::Unread, None),
        (Severity::Denied, None),
    ] {
        let status = finding(severity).run("failover", &[]);
        assert_eq!(status.auto_cancel_trigger_step, step, "{severity:?}");
        let stopped = conditions::get(&status.conditions, "SourceFenced");
        assert_eq!(stopped.is_some(), step.is_none(), "{severity:?}");
    }
}

#[test]
fn a_failover_that_must_go_on_warns() {
    for switches in [
        &["force"][..],
        &["allowIncompleteStandby"],
        &["skipFinalSync", "skipScaleDownSource"],
    ] {
        let status = finding(Severity::Missing).run("failover", switches);
        assert_eq!(status.state, Some(OperationState::Completed));
        assert!(status.message.unwrap().ends_with("It lacks gold."));
    }
}

#[test]
fn a_forced_failover_that_cannot_check_repeats_the_last_check() {
    let mut env = finding(Severity::Unreachable);
    let known = &mut env.instance.status.as_mut().unwrap().conditions;
    let (reason, message) = ("StandbyIncomplete", "It lacked silver.");
    conditions::set(
        known,
        "Recoverable",
        Truth::False,
        reason,
        message,
        None,
        env.now,
    );
    assert!(
        env.run("failover", &["force"])
            .message
            .unwrap()
            .ends_with(message)
    );
}
