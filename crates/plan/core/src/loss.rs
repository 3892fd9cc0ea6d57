//! Whether a run meets a loss, and which run makes way for another.
//!
//! A loss belongs to a group and a term of its witness. A run meets it only if its failover of that group is still to
//! come, or was due in that term. A run that cannot meet a loss never holds up one that can.

use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::{Mode, Step};
use farshore_plan_api::run::{Action, Stage, State, Task};
use farshore_site_recovery_api::ProtectionGroup;

use crate::graph::{self, is_in, is_workload};
use crate::steps::automatic::{due_since, group_of, witness_of};
use crate::steps::{self, Scope, consent};
use crate::validate::workloads;

/// None for a run to the default site that has not begun.
pub(crate) fn target_of(run: &RecoveryRun) -> Option<&str> {
    let status = run.status.as_ref();
    let begun = status.and_then(|it| it.target_cluster.as_deref());
    begun.or(run.spec.target_cluster.as_deref())
}

/// A run's unplanned failover of a step's workloads. Its copy of the plan may have another name for the step.
pub(crate) fn failover_of<'a>(run: &'a RecoveryRun, step: &Step) -> Option<&'a Task> {
    let mut steps = run.status.as_ref()?.plan.as_ref()?.steps.iter();
    let own = steps.find(|it| workloads(it) == workloads(step))?;
    let mut tasks = run.tasks().iter();
    tasks.find(|it| it.action == Action::Failover && it.step == own.name)
}

fn is_aborting(run: &RecoveryRun) -> bool {
    let status = run.status.as_ref();
    status.is_some_and(|it| it.abort_reason.is_some())
}

/// Whether further actions begin.
fn proceeds(run: &RecoveryRun) -> bool {
    !(run.has_ended() || run.spec.paused || run.spec.abort || is_aborting(run))
}

/// Whether a failover can still serve a new term.
fn is_unspent(task: &Task) -> bool {
    !(task.state.has_ended() || task.requested && task.witness_term.is_some())
}

/// A failover that is due loses nothing, so it must not wait behind such a one.
fn awaits_consent(run: &RecoveryRun, task: &Task) -> bool {
    let approval = graph::name(Action::Approval, &consent::name(&task.step));
    let mut tasks = run.tasks().iter();
    tasks.any(|it| it.name == approval && !it.state.has_ended())
}

fn is_still_to_come(run: &RecoveryRun, step: &Step) -> bool {
    proceeds(run) && (run.tasks().is_empty() || failover_of(run, step).is_some_and(is_unspent))
}

/// Records the term of each group whose failover is due. It stays if a user then pauses or aborts the run: that is
/// their decision about this loss.
pub(crate) fn note_terms(run: &RecoveryRun, scope: &Scope, tasks: &mut [Task]) {
    if run.spec.paused || is_aborting(run) {
        return;
    }
    for task in tasks {
        if task.action != Action::Failover || !is_unspent(task) || awaits_consent(run, task) {
            continue;
        }
        let step = scope.plan.steps.iter().find(|it| it.name == task.step);
        let Some(group) = step.and_then(|it| group_of(it, scope.facts)) else {
            continue;
        };
        let witness = due_since(&group).and(witness_of(&group));
        let witness = witness.filter(|it| it.active_cluster != scope.target.name);
        if witness.is_some() || task.state == State::Pending {
            task.witness_term = witness.map(|it| it.term);
        }
    }
}

/// Whether a run meets the loss of a step's group in its present term, whatever the result.
pub(crate) fn meets(run: &RecoveryRun, step: &Step, group: &ProtectionGroup, target: &str) -> bool {
    let failover = failover_of(run, step);
    let used = failover.and_then(|it| it.witness_term);
    let is_held_up = failover.is_some_and(|it| awaits_consent(run, it));
    // A group that was recreated counts its terms from the start.
    let has_used_term = used.is_some()
        && used == witness_of(group).map(|it| it.term)
        && run.metadata.creation_timestamp >= group.metadata.creation_timestamp;
    run.spec.mode == Mode::Unplanned
        && target_of(run) == Some(target)
        && (has_used_term || (is_still_to_come(run, step) && !is_held_up))
}

/// Whether a run of this mode ends a running one of the other, whatever that has done.
pub(crate) fn supersedes(new: Mode, old: Mode) -> bool {
    (old == Mode::Test && new != Mode::Test) || (old.stops_first() && new == Mode::Unplanned)
}

/// Whether a run is the failback of a restore, and has stopped nothing. It may wait for hours, and no user has chosen its
/// time, so every other run ends it, and it ends none.
pub(crate) fn gives_way(run: &RecoveryRun) -> bool {
    let has_begun = |task: &Task| task.stage == Stage::Recover && task.start_time.is_some();
    run.followed_restore().is_some() && !run.tasks().iter().any(has_begun)
}

/// Whether a new run ends one that has not ended. Of two unplanned runs, the old one stays if it does all that the new one would.
pub(crate) fn overtakes(new: &Scope, old: &RecoveryRun) -> bool {
    if gives_way(old) {
        return true;
    }
    if new.mode != Mode::Unplanned || old.spec.mode != Mode::Unplanned {
        return supersedes(new.mode, old.spec.mode);
    }
    let target = new.target.name.as_str();
    let is_missed = |step: &Step| {
        is_workload(step)
            && is_in(step, Mode::Unplanned)
            && !is_still_to_come(old, step)
            && steps::locations(step, new.facts)
                .iter()
                .any(|it| it != target)
    };
    !proceeds(old)
        || target_of(old).is_some_and(|it| it != target)
        || (new.force && !old.spec.force)
        || new.plan.steps.iter().any(is_missed)
}
