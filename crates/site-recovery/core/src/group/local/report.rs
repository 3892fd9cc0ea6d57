//! The status and the events of a mirror.

use farshore_common::conditions::{self, Truth};
use farshore_common::words::{count, list, list_by};
use farshore_common::{Note, Problem};
use farshore_site_recovery_api::conditions::group as condition;
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::protection_group::{
    CurrentState, DesiredState, GroupVmStatus, ProtectionGroupStatus,
};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use jiff::Timestamp;

use super::plan::Plan;
use super::{Member, Observed};
use crate::message;
use crate::new_condition::NewCondition;
use crate::run_state;

pub(super) fn status(seen: &Observed, plan: &Plan, now: Timestamp) -> ProtectionGroupStatus {
    let mut status = seen.group.status.clone().unwrap_or_default();
    status.vms = seen.members.iter().map(|m| vm_status(m, plan)).collect();
    let current = together(seen, &status.vms);
    status.current_state = Some(current);
    // Together with the evaluation: whoever waits for a state compares this with the generation it wrote.
    status.observed_generation = seen.group.metadata.generation;
    let running = status
        .vms
        .iter()
        .filter(|v| v.state == CurrentState::Running)
        .count();
    status.ready_vms = Some(i32::try_from(running).unwrap_or(i32::MAX));
    status.total_vms = Some(i32::try_from(status.vms.len()).unwrap_or(i32::MAX));
    let ready = readiness(seen, &status, plan, now);
    let generation = seen.group.metadata.generation;
    ready.set(&mut status.conditions, condition::READY, generation, now);
    if !plan.is_migrating {
        let (all, type_) = (&mut status.conditions, condition::RUN_STATE_KEPT);
        run_states(seen).set(all, type_, generation, now);
    }
    status
}

fn run_states(seen: &Observed) -> NewCondition {
    let withheld = |m: &Member| {
        Some((
            m.vm.clone(),
            run_state::withheld_strategy(m.object.as_ref()?)?,
        ))
    };
    let withheld = Vec::from_iter(seen.members.iter().filter_map(withheld));
    if withheld.is_empty() {
        let message = "Each VM runs as its owner chose while the group is running here.";
        return NewCondition::met("Kept", message);
    }
    let message = format!(
        "These powered-off VMs are Halted, because setting their own run strategy would boot them: {}. Each gets it back when you start it.",
        list_by(&withheld, |(vm, strategy)| format!("{vm} ({strategy})"))
    );
    NewCondition::unmet(condition::STRATEGY_WITHHELD, message)
}

fn vm_status(member: &Member, plan: &Plan) -> GroupVmStatus {
    let resource = member.resource.as_deref();
    let off = plan.off.contains(&member.vm);
    let wait = plan.waits.get(&member.vm);
    let pinned = resource.and_then(|r| r.spec.node_name.clone());
    GroupVmStatus {
        name: member.vm.name.clone(),
        namespace: member.vm.namespace.clone(),
        state: if off {
            CurrentState::Stopped
        } else {
            state(member)
        },
        replication: resource.and_then(replication),
        node: member
            .instance
            .as_ref()
            .and_then(|i| i.node.clone())
            .or(pinned),
        off,
        message: wait
            .map(|wait| wait.cause.to_string())
            .or(off.then(|| "its owner keeps it powered off".into())),
    }
}

/// What one VM does. It is stopped only when no instance exists and none is about to. Unknown is one of which there is
/// nothing at all: an instance outlives its VirtualMachine when that is deleted with `--cascade=orphan`.
fn state(member: &Member) -> CurrentState {
    match (&member.object, &member.instance) {
        (None, None) => CurrentState::Unknown,
        (Some(object), None) if run_state::is_at_rest(object, member.guest()) => {
            CurrentState::Stopped
        }
        (Some(_), Some(instance)) if instance.runs() => CurrentState::Running,
        _ => CurrentState::Mixed,
    }
}

/// What the group does here. The VMs that a running mirror keeps stopped count only while they are not down.
fn together(seen: &Observed, vms: &[GroupVmStatus]) -> CurrentState {
    let spec = &seen.group.spec;
    if spec.desired_state == DesiredState::Stopped || spec.stopped_vms.is_empty() {
        return CurrentState::together(vms);
    }
    let runs = |vm: &GroupVmStatus| seen.group.runs(&VmRef::new(&vm.namespace, &vm.name));
    let (running, stopped): (Vec<_>, Vec<_>) = vms.iter().cloned().partition(runs);
    let is_up =
        |vm: &GroupVmStatus| matches!(vm.state, CurrentState::Running | CurrentState::Mixed);
    if stopped.iter().any(is_up) {
        return CurrentState::Mixed;
    }
    CurrentState::together(&running)
}

/// Replication in a word: the connection while it is down, else the disk.
fn replication(resource: &DRBDResource) -> Option<String> {
    let status = resource.status.as_ref()?;
    if status.split_brain == Some(true) {
        return Some("SplitBrain".into());
    }
    match status.connection_state {
        Some(ConnectionState::Connected) | None => status.disk_state.map(|d| d.to_string()),
        Some(other) => Some(other.to_string()),
    }
}

fn readiness(
    seen: &Observed,
    status: &ProtectionGroupStatus,
    plan: &Plan,
    now: Timestamp,
) -> NewCondition {
    let runs = seen.group.spec.desired_state == DesiredState::Running;
    let told = seen
        .members
        .iter()
        .filter(|m| seen.group.runs(&m.vm) == runs);
    let (cluster, total) = (&seen.cluster, told.count() - plan.off.len());
    let (goal, reason, reached, direction) = match seen.group.spec.desired_state {
        DesiredState::Running => (CurrentState::Running, "Starting", "Running", 1),
        DesiredState::Stopped => (CurrentState::Stopped, "Stopping", "Stopped", -1),
    };
    if status.current_state == Some(goal) {
        let mut message = format!("{} {goal} on {cluster}.", count(total, "VM"));
        if !plan.off.is_empty() {
            let off = Vec::from_iter(plan.off.iter().map(ToString::to_string));
            message = format!("{message} Powered off by the owner: {}.", list(&off));
        }
        return NewCondition::met(reached, message);
    }
    // A missing VM comes first, then the first wave that lags: it holds up the others.
    let waiting = seen
        .members
        .iter()
        .filter(|m| plan.waits.contains_key(&m.vm));
    let first = waiting.min_by_key(|m| (m.object.is_some(), direction * i64::from(m.start_order)));
    let problem = first.and_then(|m| plan.waits.get(&m.vm));
    if status.current_state == Some(CurrentState::Unknown) {
        return NewCondition::unknown(
            "VMsUnknown",
            problem.map_or("The mirror lists no VM.".into(), Problem::to_string),
        );
    }
    let done = status.vms.iter().filter(|vm| vm.state == goal).count();
    let line = format!("{reason} VMs on {cluster} ({done} of {total}).");
    let since = message::since(&status.conditions, condition::READY, Truth::False, now);
    let stuck = problem.filter(|_| now.duration_since(since) >= message::STUCK_AFTER);
    NewCondition::unmet(
        reason,
        stuck.map_or(line.clone(), |problem| format!("{line} {problem}")),
    )
}

pub(super) fn notes(seen: &Observed, plan: &Plan, status: &ProtectionGroupStatus) -> Vec<Note> {
    let mut notes = Vec::new();
    for (to, reason, verb) in [
        (DesiredState::Running, "StartingVMs", "Starting"),
        (DesiredState::Stopped, "StoppingVMs", "Stopping"),
    ] {
        let names: Vec<String> = plan
            .steps
            .iter()
            .filter(|s| s.to == Some(to))
            .map(|s| s.vm.to_string())
            .collect();
        if !names.is_empty() {
            notes.push(Note::normal(
                reason,
                format!(
                    "{verb} {} on {}: {}.",
                    count(names.len(), "VM"),
                    seen.cluster,
                    list(&names)
                ),
            ));
        }
    }
    let before = seen.group.status.as_ref().and_then(|s| s.current_state);
    if status.current_state == Some(CurrentState::Unknown) && before != Some(CurrentState::Unknown)
    {
        let message = conditions::get(&status.conditions, condition::READY)
            .map(|c| c.message.clone())
            .unwrap_or_default();
        notes.push(Note::warning("VMsUnknown", message));
    }
    notes
}
