//! Where the plan operator proposes a command to find something out, a dry run has the answer, from the board.

use crate::board::rows::{Exposure, Subject};
use crate::board::{Board, Health, plans};
use farshore_common::problem::split_command;
use farshore_common::words;
use farshore_plan_api::RecoveryPlan;

/// The group of VMs that a step fails over. The messages of the other engines have their answers.
fn group<'a>(board: &'a Board, plan: &RecoveryPlan, step: &str) -> Option<&'a Subject> {
    let named = plans::named(plan.spec.steps.iter().find(|it| it.name == step)?);
    let mut all = board.groups.iter().map(|row| &row.subject);
    all.find(|it| named.contains(&it.id))
}

/// Replaces a message about a step's data at risk. The board also knows of a lost site before the group's status does.
pub(super) fn data_at_risk(board: &Board, plan: &RecoveryPlan, step: &str, message: &mut String) {
    let Some(group) = group(board, plan, step) else {
        return;
    };
    *message = match &group.exposure {
        Exposure::Nothing => "None, while the sites stay connected.".into(),
        Exposure::Moments => "The writes in flight.".into(),
        Exposure::Since { time } => format!(
            "Any writes after {}, when the sites were last in sync.",
            words::moment(time.0)
        ),
        Exposure::Everything => {
            "All data of at least one disk, which has no usable replica.".into()
        }
        Exposure::Untold | Exposure::Unknown => {
            "The writes since the sites were last in sync. That time is not reported yet.".into()
        }
    };
}

/// Adds what is wrong with a step's group to a check that refers to a command for that.
pub(super) fn cause(board: &Board, plan: &RecoveryPlan, step: &str, message: &mut String) {
    let ((fact, Some(command)), Some(group)) = (split_command(message), group(board, plan, step))
    else {
        return;
    };
    let Some(why) = group.verdict.message.as_deref() else {
        return;
    };
    let (why, _) = split_command(why);
    if group.verdict.health != Health::Ok && !fact.contains(why) {
        *message = format!("{fact} {why} Run: {command}");
    }
}
