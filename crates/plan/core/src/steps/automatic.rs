//! How an automatic run differs from a user's: it accepts no loss of data by itself. Each workload has an approval,
//! which a witness makes needless.

use farshore_common::conditions;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::{Mode, RecoveryPlanSpec, Step};
use farshore_plan_api::run::{Action, State, Task};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::witness::{
    ARMED, FAILOVER_DUE, WitnessFailover, WitnessState, WitnessStatus, reasons,
};
use jiff::Timestamp;

use super::consent;
use super::request::Scope;
use crate::facts::{Facts, GROUP, Key};
use crate::graph::{is_in, is_workload};

/// Begins the name of the approval that a workload's step gets.
pub(super) const ACCEPT_LOSS: &str = "accept-loss.";

/// None if the step has no group, or that cannot be read.
pub(crate) fn group_of(step: &Step, facts: &Facts) -> Option<ProtectionGroup> {
    let key = Key::of(GROUP, step.protection_group.as_ref()?);
    facts.workload(&key).known().ok()?
}

/// Whether all members have their role on this site.
pub(super) fn is_on(group: &ProtectionGroup, site: &str) -> bool {
    let status = group.status.as_ref();
    status.is_some_and(|it| it.active_cluster.as_deref() == Some(site) && it.away_vms.is_empty())
}

pub(crate) fn witness_of(group: &ProtectionGroup) -> Option<&WitnessStatus> {
    group.status.as_ref()?.witness.as_ref()
}

/// With `failover: Automatic`, the group creates its own request, whatever the plan's order.
pub(crate) fn leaves_failover_to_plans(group: &ProtectionGroup) -> bool {
    let witness = group.spec.witness.as_ref();
    witness.is_some_and(|it| it.failover == WitnessFailover::Manual)
}

/// Since when the group waits for a failover that loses nothing.
pub(crate) fn due_since(group: &ProtectionGroup) -> Option<Timestamp> {
    let due = conditions::get(&group.status.as_ref()?.conditions, FAILOVER_DUE)?;
    (due.status == "True" && leaves_failover_to_plans(group)).then_some(due.last_transition_time.0)
}

/// Gives each workload of a resolved plan its approval. They all wait from the start, so that one visit can give them.
pub(crate) fn add_approvals(plan: &mut RecoveryPlanSpec) {
    let mut approvals = Vec::new();
    for step in &mut plan.steps {
        if !is_workload(step) || !is_in(step, Mode::Unplanned) {
            continue;
        }
        let name = format!("{ACCEPT_LOSS}{}", step.name);
        let message = match step.protection_group {
            Some(_) => {
                "is not due for a failover, which could lose data. It needs no approval once it is due"
            }
            None => "loses the writes since its last sync",
        };
        step.depends_on.push(name.clone());
        let message = format!("Step {} {message}.", step.name);
        approvals.push(consent::approval(name, message));
    }
    plan.steps.splice(..0, approvals);
}

/// Why one of those approvals is not needed. None for any that the plan's author has written.
pub(crate) fn needless(scope: &Scope, approval: &Step) -> Option<String> {
    let name = approval.name.strip_prefix(ACCEPT_LOSS)?;
    let step = scope.plan.steps.iter().find(|it| it.name == name)?;
    let group = group_of(step, scope.facts)?;
    let target = &scope.target.name;
    if is_on(&group, target) {
        return Some(format!("Not needed: the group is on {target}."));
    }
    due_since(&group).map(|_| format!("Not needed: {target} has every acknowledged write."))
}

/// The witness's term, if the step's request may run only as its takeover. Site Recovery checks that again.
pub(crate) fn term(run: &RecoveryRun, scope: &Scope, step: &Step) -> Option<i64> {
    let approval = format!("{ACCEPT_LOSS}{}", step.name);
    let is_accepted = run.spec.approvals.iter().any(|it| it.step == approval);
    let witness = group_of(step, scope.facts).and_then(|it| it.status?.witness);
    // No term is 0, so such a request is refused.
    (run.spec.automatic && !is_accepted).then(|| witness.map_or(0, |it| it.term))
}

/// Why the run is aborted.
pub(crate) fn called_off(run: &RecoveryRun, scope: &Scope) -> Option<String> {
    if !run.spec.automatic {
        return None;
    }
    let steps = scope
        .plan
        .steps
        .iter()
        .filter(|it| it.protection_group.is_some());
    let groups = Vec::from_iter(steps.map(|step| group_of(step, scope.facts)));
    let target = &scope.target.name;
    // The run that this starts must not wait behind an approval.
    let has_lost_target = |group: &ProtectionGroup| {
        let witness = witness_of(group);
        due_since(group).is_some() && witness.is_some_and(|it| it.active_cluster == *target)
    };
    if groups.iter().flatten().any(has_lost_target) {
        return Some(format!("A failover from {target} is due now."));
    }
    let may_have_moved = |it: &Task| {
        it.action == Action::Failover
            && !matches!(
                it.state,
                State::Pending | State::Failed | State::Skipped | State::Unchanged
            )
    };
    let is_taken_on = !run.spec.approvals.is_empty() || run.tasks().iter().any(may_have_moved);
    let has_passed = groups
        .iter()
        .all(|it| it.as_ref().is_some_and(needs_no_takeover));
    (has_passed && !is_taken_on)
        .then(|| format!("No failover from {} is due any more.", scope.source()))
}

/// That no failover is due is not enough: the hub may have failed to read the standby once.
fn needs_no_takeover(group: &ProtectionGroup) -> bool {
    let all = group.status.as_ref().map_or(&[][..], |it| &it.conditions);
    let is_connected = conditions::is_true(all, ARMED)
        && conditions::get(all, FAILOVER_DUE).is_some_and(|it| it.reason == reasons::NOT_DUE);
    match witness_of(group).map(|it| it.state) {
        Some(WitnessState::Armed) => is_connected,
        Some(WitnessState::TakenOver) => false,
        _ => true,
    }
}
