//! Starts and stops the VMs of a mirror in waves, and leaves to each owner whether their VM runs at all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::kubevirt::Vm;
use farshore_common::text::shell;
use farshore_common::{Cause, ObjectRef, Problem, meta};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::protection_group::DesiredState;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::instance::{complaint, with_words};
use super::{Member, Observed, Step};
use crate::activity::Activities;
use crate::run_state::{self, Guest};
use crate::{migrate, refs, vm};

/// Steps, and what the VMs wait for.
#[derive(Default)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    pub waits: BTreeMap<VmRef, Problem>,
    /// VMs of a running group that are off by their owner's choice.
    pub off: BTreeSet<VmRef>,
    /// Whether a migration has still to annotate a VM.
    pub is_migrating: bool,
    /// When a start delay ends.
    pub again: Option<Duration>,
}

impl Plan {
    /// Lets `edit` change the member's VM, and records the write and what it waits for.
    fn visit(
        &mut self,
        seen: &Observed,
        member: &Member,
        edit: impl FnOnce(&mut Self, &mut Value) -> Result<(), Problem>,
    ) {
        let Some(old) = member.object.as_deref() else {
            self.waits.insert(member.vm.clone(), missing(seen, member));
            return;
        };
        let mut new = old.clone();
        if migrate::group::starts_halted_member(&seen.group, &member.vm) {
            run_state::assume_running(&mut new);
            self.is_migrating |= new != *old;
        }
        if let Err(why) = edit(self, &mut new) {
            self.waits.insert(member.vm.clone(), why);
        }
        if let Some(patch) = vm::patch(old, &new) {
            let guest = member.guest();
            let to = match (vm::is_halted(old), vm::is_halted(&new)) {
                _ if !run_state::wants_running(&new, guest) => None,
                (true, false) => Some(DesiredState::Running),
                (false, true) => Some(DesiredState::Stopped),
                _ => None,
            };
            let vm = member.vm.clone();
            self.steps.push(Step { vm, to, patch });
        }
    }
}

/// The members that the mirror tells to run, or the others, by start order.
fn waves(seen: &Observed, desired: DesiredState) -> BTreeMap<i32, Vec<&Member>> {
    let mut waves: BTreeMap<i32, Vec<&Member>> = BTreeMap::new();
    let is_told = |m: &&Member| seen.group.runs(&m.vm) == (desired == DesiredState::Running);
    for member in seen.members.iter().filter(is_told) {
        waves.entry(member.start_order).or_default().push(member);
    }
    waves
}

/// What precedes a wave.
#[derive(Clone, Copy)]
enum Before {
    /// It is the first.
    Nothing,
    /// The wave before is up since then.
    Up(Option<Timestamp>),
    /// The wave of this order is not up.
    Blocked(i32),
}

/// Lower waves first; a wave begins when the one before it is up, each VM after its delay.
pub(super) fn start(seen: &Observed, plan: &mut Plan, now: Timestamp) {
    let mut before = Before::Nothing;
    for (order, wave) in waves(seen, DesiredState::Running) {
        let mut off = BTreeSet::new();
        for member in &wave {
            plan.visit(seen, member, |plan, machine| {
                run_state::restart_after_eviction(machine, member.guest(), now);
                if run_state::wants_running(machine, member.guest()) {
                    return start_one(seen, member, machine, before, now, plan);
                }
                off.insert(&member.vm);
                leave_off(seen, member, machine, plan)
            });
        }
        let due = Vec::from_iter(wave.iter().filter(|m| !off.contains(&m.vm)));
        if !matches!(before, Before::Blocked(_)) && !due.is_empty() {
            let since = due.iter().filter_map(|m| m.instance.as_ref()?.since).max();
            before = if due.iter().all(|m| is_up(m)) {
                Before::Up(since)
            } else {
                Before::Blocked(order)
            };
        }
    }
}

/// Whether the next wave may begin as far as this VM goes.
fn is_up(member: &Member) -> bool {
    // The instance of a halted VM is about to go, or is gone already and only in a cache.
    let (Some(machine), Some(instance)) = (&member.object, &member.instance) else {
        return false;
    };
    !vm::is_halted(machine) && instance.why_not_up(machine).is_none()
}

/// A VM that its owner keeps off gets its run strategy back, and is not started.
fn leave_off(
    seen: &Observed,
    member: &Member,
    machine: &mut Value,
    plan: &mut Plan,
) -> Result<(), Problem> {
    let (cluster, vm, guest) = (&seen.cluster, &member.vm, member.guest());
    if let Some(instance) = member
        .instance
        .as_ref()
        .filter(|_| guest != Guest::Succeeded)
    {
        let cause = format!(
            "its owner is stopping it, and {}",
            instance.why_not_gone(machine)
        );
        return Err(Problem::new(
            format!("VM {vm} has not stopped on {cluster}"),
            Cause::from(cause).about(refs::instance(cluster, vm)),
        ));
    }
    let mut released = machine.clone();
    run_state::give_back(&mut released, guest);
    if released != *machine {
        // Its owner can start it from then on.
        on_primary(seen, member)?;
        *machine = released;
    }
    plan.off.insert(vm.clone());
    Ok(())
}

fn not_started(seen: &Observed, member: &Member, cause: String, object: ObjectRef) -> Problem {
    Problem::new(
        format!("VM {} has not started on {}", member.vm, seen.cluster),
        Cause::from(cause).about(object),
    )
}

fn start_one(
    seen: &Observed,
    member: &Member,
    machine: &mut Value,
    before: Before,
    now: Timestamp,
    plan: &mut Plan,
) -> Result<(), Problem> {
    let (cluster, vm, guest) = (&seen.cluster, &member.vm, member.guest());
    let wait = |cause, object| not_started(seen, member, cause, object);
    run_state::finish_start(machine, guest);
    if let Some(instance) = &member.instance {
        let Some(mut cause) = instance.why_not_up(machine) else {
            return Ok(());
        };
        let strategy = Vm(machine).run_strategy_name();
        if let (Guest::Failed, Some(name @ ("Manual" | "Once"))) = (guest, strategy) {
            cause = format!("{cause}, and the run strategy {name} does not restart it");
        }
        return Err(wait(cause, refs::instance(cluster, vm)));
    }
    if !vm::is_halted(machine) {
        let fact = "KubeVirt has not created its instance".into();
        let cause = with_words(fact, complaint(machine));
        return Err(wait(cause, refs::vm(cluster, vm)));
    }
    if let Before::Blocked(order) = before {
        return Err(wait(
            format!("it waits for the VMs of start order {order}"),
            mirror(seen),
        ));
    }
    if let Before::Up(Some(ready)) = before {
        let at = ready
            .saturating_add(SignedDuration::from_secs(member.start_delay_seconds.into()))
            .unwrap_or(ready);
        if now < at {
            let rest = Duration::try_from(at.duration_since(now)).unwrap_or_default();
            plan.again = Some(plan.again.map_or(rest, |a| a.min(rest)));
            return Err(wait(
                format!(
                    "it waits for its start delay of {} s",
                    member.start_delay_seconds
                ),
                mirror(seen),
            ));
        }
    }
    on_primary(seen, member)?;
    run_state::give_back(machine, guest);
    Ok(())
}

fn on_primary(seen: &Observed, member: &Member) -> Result<(), Problem> {
    let Some(cause) = not_primary(member) else {
        return Ok(());
    };
    let resource = member.resource.as_deref();
    let object = resource.map_or_else(|| mirror(seen), refs::resource);
    Err(not_started(seen, member, cause, object))
}

/// Why the VM's disks may not be written here; none when this side is Primary, by the newest epoch.
pub fn not_primary(member: &Member) -> Option<String> {
    let Some(resource) = &member.resource else {
        return Some("it has no DRBDResource".into());
    };
    let name = meta::name(&resource.metadata);
    let at = format!("DRBDResource {}/{name}", member.vm.namespace);
    if resource.metadata.deletion_timestamp.is_some() {
        return Some(format!("{at} is being deleted"));
    }
    if let Some(other) = Activities::start_blocker(resource) {
        return Some(other.cause());
    }
    let status = resource.status.as_ref();
    let role = status.and_then(|s| s.role).unwrap_or(Role::Unknown);
    if role != Role::Primary {
        return Some(format!("{at} is {role}, not Primary"));
    }
    // A Primary that shall become Secondary, or has not heard of the newest epoch, is no ground to start on.
    if resource.spec.role != Role::Primary {
        return Some(format!("{at} is about to become {}", resource.spec.role));
    }
    let epoch = status.and_then(|s| s.role_epoch).unwrap_or(0);
    (epoch < resource.spec.role_epoch).then(|| {
        format!(
            "{at} has not confirmed role epoch {} yet",
            resource.spec.role_epoch
        )
    })
}

/// Higher waves first; a wave begins when the ones before it are down.
pub(super) fn stop(seen: &Observed, plan: &mut Plan) {
    let mut closed_by: Option<i32> = None;
    for (order, wave) in waves(seen, DesiredState::Stopped).into_iter().rev() {
        for member in &wave {
            plan.visit(seen, member, |_, machine| {
                stop_one(seen, member, machine, closed_by)
            });
        }
        if closed_by.is_none() && wave.iter().any(|m| m.instance.is_some()) {
            closed_by = Some(order);
        }
    }
}

fn stop_one(
    seen: &Observed,
    member: &Member,
    machine: &mut Value,
    closed_by: Option<i32>,
) -> Result<(), Problem> {
    let (cluster, vm, guest) = (&seen.cluster, &member.vm, member.guest());
    let wait = |cause: String, object| {
        Problem::new(
            format!("VM {vm} has not stopped on {cluster}"),
            Cause::from(cause).about(object),
        )
    };
    let primary = member
        .resource
        .as_ref()
        .is_some_and(|r| r.spec.role == Role::Primary);
    if !vm::is_halted(machine) {
        // One without an instance is halted at once: it could appear any moment.
        if let Some(order) = closed_by.filter(|_| member.instance.is_some()) {
            let cause = format!("it waits for the VMs of start order {order}");
            return Err(wait(cause, mirror(seen)));
        }
        if primary {
            run_state::stop(machine, guest);
        } else {
            run_state::hold(machine, guest);
        }
        return Ok(());
    }
    if primary {
        // Recorded now, for it may be the standby next.
        run_state::hold(machine, guest);
    } else {
        // Until the hub has written what its primary does.
        run_state::assume_running(machine);
    }
    let Some(instance) = &member.instance else {
        return Ok(());
    };
    let problem = wait(instance.why_not_gone(machine), refs::instance(cluster, vm));
    if instance.phase != "Running" {
        return Err(problem);
    }
    let command = format!(
        "virtctl --context {cluster} -n {} stop {} --force --grace-period=0",
        shell(&vm.namespace),
        shell(&vm.name)
    );
    Err(problem
        .advise("If the guest does not shut down, you can force it off; it loses unsaved data")
        .run(command))
}

/// A member without a VirtualMachine. The way out is part of the cause, because the hub sees only that.
fn missing(seen: &Observed, member: &Member) -> Problem {
    let (cluster, vm) = (&seen.cluster, &member.vm);
    if member.instance.is_some() {
        let cause = "its instance is still running, but its VirtualMachine was deleted. Failover is blocked until you recreate the VirtualMachine from its disks or delete the instance";
        return Problem::new(
            format!("VM {vm} cannot be started or stopped on {cluster}"),
            Cause::from(cause).about(refs::instance(cluster, vm)),
        );
    }
    let role = member.resource.as_ref().map(|r| r.spec.role);
    let cause = if role.is_none() && seen.group.runs(vm) {
        "neither the VirtualMachine nor its DRBDResource exists. If the other cluster has a replica, use an unplanned failover. If not, kubectl dr restore brings the VM back from a recovery point"
    } else if role == Some(Role::Primary) || seen.group.runs(vm) {
        "the VirtualMachine does not exist. Its disks are kept. Failover is blocked until you recreate it from them or delete its ProtectionRequest"
    } else {
        "the standby VirtualMachine does not exist. It is recreated automatically"
    };
    Problem::new(
        format!("The state of VM {vm} on {cluster} is unknown"),
        Cause::from(cause).about(refs::vm(cluster, vm)),
    )
    .run(format!(
        "kubectl --context {cluster} -n {} get vm,vmi",
        shell(&vm.namespace)
    ))
}

fn mirror(seen: &Observed) -> ObjectRef {
    refs::object("ProtectionGroup", &seen.group.metadata).on(&seen.cluster)
}
