//! The consent that an engine asks for before it starts a workload on doubtful data.
//!
//! The step then waits for an approval that names the loss. Only a user gives it: by that approval, or by `spec.force`.

use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::{Approval, Step};

/// Begins the name of that approval.
const FORCE: &str = "force.";
/// The longest timeout of a step. Its approver may be asleep.
const APPROVAL_SECONDS: i32 = 86_400;

/// The name of a step's approval.
pub(crate) fn name(step: &str) -> String {
    format!("{FORCE}{step}")
}

/// The step that an approval gives consent to. None for any other approval.
pub(crate) fn subject(approval: &str) -> Option<&str> {
    approval.strip_prefix(FORCE)
}

pub(crate) fn is_given(run: &RecoveryRun, step: &str) -> bool {
    let mut given = run.spec.approvals.iter();
    run.spec.force || given.any(|it| subject(&it.step) == Some(step) && it.by.is_some())
}

/// An approval that a run adds to its copy of the plan.
pub(crate) fn approval(name: String, message: String) -> Step {
    Step {
        name,
        timeout_seconds: APPROVAL_SECONDS,
        approval: Some(Approval {
            message: Some(message),
            ..Approval::default()
        }),
        ..Step::default()
    }
}
