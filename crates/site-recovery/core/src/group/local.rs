//! The group on one workload cluster: applies the mirror's `desiredState` to the VMs there and reports their state.
//! No other decision starts or stops a member of a group.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::text::shell;
use farshore_common::words::{count, list};
use farshore_common::{Cause, Note, ObjectRef, Problem, meta};
use farshore_site_recovery_api::conditions::group as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::protection_group::{
    CurrentState, DesiredState, GroupVmStatus, ProtectionGroupStatus,
};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{message, refs, vm};

/// How long until a group on the way is looked at again; changes of its VMs trigger it before.
const WAITING: Duration = Duration::from_secs(15);
/// How long until a group that is as desired is looked at again.
const SETTLED: Duration = Duration::from_secs(300);

/// What the local group reconciler looks at.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The mirror, as it is now.
    pub group: ProtectionGroup,
    /// Name of this cluster in its zone.
    pub cluster: String,
    /// The members of the mirror, as [`members`] lists them, with what was found of each.
    #[serde(default)]
    pub members: Vec<Member>,
}

/// One VM of the group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Member {
    /// The VM.
    pub vm: VmRef,
    /// Lower starts first, higher stops first.
    pub start_order: i32,
    /// Seconds between the former wave's readiness and this VM's start.
    pub start_delay_seconds: i32,
    /// The VirtualMachine; it must be read before the instance, so that "halted, and no instance"
    /// cannot be the moment before an instance appears.
    pub object: Option<Value>,
    /// Its VirtualMachineInstance.
    pub instance: Option<Instance>,
    /// The DRBDResource of its disks on this cluster.
    pub resource: Option<DRBDResource>,
}

/// A VirtualMachineInstance.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Instance {
    /// `status.phase`.
    pub phase: String,
    /// Node that it runs on.
    pub node: Option<String>,
    /// Its condition Ready, where it has one.
    pub ready: Option<bool>,
    /// Since when it is ready; since when it runs where it has no condition Ready.
    pub since: Option<Timestamp>,
    /// Whether it is being deleted.
    pub deleting: bool,
    /// Why it does not run or is not ready, in KubeVirt's words, as [`complaint`] finds them.
    pub message: Option<String>,
}

impl Instance {
    fn runs(&self) -> bool {
        self.phase == "Running" && !self.deleting
    }
}

/// What KubeVirt says is wrong with a VirtualMachine or its instance: the first of its conditions
/// that tells of a failure with a message.
pub fn complaint(object: &Value) -> Option<String> {
    /// Each with the status that means trouble; what lies nearest to the cause first.
    const TROUBLES: [(&str, &str); 4] = [
        ("Failure", "True"),
        ("PodScheduled", "False"),
        ("Synchronized", "False"),
        ("Ready", "False"),
    ];
    let all = object.pointer("/status/conditions")?.as_array()?;
    TROUBLES.iter().find_map(|(type_, status)| {
        // That a VM has no instance is seen, and no reason.
        let found = all.iter().find(|c| {
            c["type"] == *type_ && c["status"] == *status && c["reason"] != "VMINotExists"
        })?;
        let message = found["message"].as_str().unwrap_or_default().trim();
        let text = match found["reason"].as_str().unwrap_or_default() {
            "" => message.to_string(),
            reason if message.is_empty() => reason.to_string(),
            reason => format!("{reason}: {message}"),
        };
        (!message.is_empty()).then_some(text)
    })
}

/// A fact, and what KubeVirt says about it.
fn with_words(fact: String, words: Option<&str>) -> String {
    match words {
        Some(words) => format!("{fact} ({})", words.trim_end_matches('.')),
        None => fact,
    }
}

/// Starts or stops one VM.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// The VM.
    pub vm: VmRef,
    /// What it shall do.
    pub to: DesiredState,
    /// JSON merge patch of the VirtualMachine, with its resourceVersion as precondition.
    pub patch: Value,
}

/// What to do now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// Starts and stops; all of one decision may run side by side.
    pub steps: Vec<Step>,
    /// Status of the mirror.
    pub status: ProtectionGroupStatus,
    /// Events about the mirror.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// The members of a mirror that name a VM, with nothing found of them yet.
pub fn members(group: &ProtectionGroup) -> Vec<Member> {
    let named = group
        .spec
        .members
        .iter()
        .filter_map(|m| Some((m.vm_ref.clone()?, m)));
    named
        .map(|(vm, m)| Member {
            vm,
            start_order: m.start_order,
            start_delay_seconds: m.start_delay_seconds,
            ..Member::default()
        })
        .collect()
}

/// The status of a group that somebody has made here and not on the hub: nothing is done for it.
pub fn not_on_hub(group: &ProtectionGroup, now: Timestamp) -> ProtectionGroupStatus {
    let mut status = group.status.clone().unwrap_or_default();
    conditions::set(
        &mut status.conditions,
        condition::READY,
        Truth::False,
        "NotOnHub",
        "This ProtectionGroup is ignored: groups belong on the hub, in the zone's namespace, and are mirrored from there. Create it on the hub and delete this one.",
        group.metadata.generation,
        now,
    );
    status
}

/// Decides what the VMs of a mirror do now.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let desired = seen.group.spec.desired_state;
    let plan = match desired {
        DesiredState::Running => start(seen, now),
        DesiredState::Stopped => stop(seen),
    };
    let status = status(seen, &plan, now);
    let settled = matches!(
        (desired, status.current_state),
        (DesiredState::Running, Some(CurrentState::Running))
            | (DesiredState::Stopped, Some(CurrentState::Stopped))
    );
    let pause = if settled && plan.steps.is_empty() {
        SETTLED
    } else {
        WAITING
    };
    let notes = notes(seen, &plan, &status);
    Decision {
        steps: plan.steps,
        status,
        notes,
        requeue: Some(plan.again.map_or(pause, |again| again.min(pause))),
    }
}

/// Steps, and what the VMs wait for.
#[derive(Default)]
struct Plan {
    steps: Vec<Step>,
    waits: BTreeMap<VmRef, Problem>,
    /// When a start delay ends.
    again: Option<Duration>,
}

/// Members by start order.
fn waves(seen: &Observed) -> BTreeMap<i32, Vec<&Member>> {
    let mut waves: BTreeMap<i32, Vec<&Member>> = BTreeMap::new();
    for member in &seen.members {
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
fn start(seen: &Observed, now: Timestamp) -> Plan {
    let mut plan = Plan::default();
    let mut before = Before::Nothing;
    for (order, wave) in waves(seen) {
        for member in &wave {
            if let Err(why) = start_one(seen, member, before, now, &mut plan) {
                plan.waits.insert(member.vm.clone(), why);
            }
        }
        if !matches!(before, Before::Blocked(_)) {
            let since = wave.iter().filter_map(|m| m.instance.as_ref()?.since).max();
            before = if wave.iter().all(|m| is_up(m)) {
                Before::Up(since)
            } else {
                Before::Blocked(order)
            };
        }
    }
    plan
}

/// Whether the next wave may begin as far as this VM goes.
fn is_up(member: &Member) -> bool {
    member.object.is_some()
        && member
            .instance
            .as_ref()
            .is_some_and(|i| i.runs() && i.ready != Some(false))
}

fn start_one(
    seen: &Observed,
    member: &Member,
    before: Before,
    now: Timestamp,
    plan: &mut Plan,
) -> Result<(), Problem> {
    let vm = &member.vm;
    let cluster = &seen.cluster;
    let wait = |cause: String, object| {
        Problem::new(
            format!("VM {vm} has not started on {cluster}"),
            Cause::from(cause).about(object),
        )
    };
    let Some(object) = &member.object else {
        return Err(missing(seen, member));
    };
    if let Some(instance) = &member.instance {
        let words = instance.message.as_deref();
        let cause = match (instance.runs(), instance.ready) {
            (true, Some(false)) => {
                with_words("its instance is running but not Ready".into(), words)
            }
            (true, _) => return Ok(()),
            (false, _) if instance.deleting => "its previous instance is still stopping".into(),
            (false, _) => with_words(format!("its instance is {}", instance.phase), words),
        };
        return Err(wait(cause, refs::instance(cluster, vm)));
    }
    if !vm::is_halted(object) && object.pointer("/spec/runStrategy") != Some(&json!("Manual")) {
        let cause = with_words(
            "KubeVirt has not created its instance".into(),
            complaint(object).as_deref(),
        );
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
    if let Some(cause) = not_primary(member) {
        let object = member
            .resource
            .as_ref()
            .map_or_else(|| mirror(seen), refs::resource);
        return Err(wait(cause, object));
    }
    let mut new = object.clone();
    vm::resume(&mut new);
    if matches!(
        new.pointer("/spec/runStrategy").and_then(Value::as_str),
        Some("Manual" | "Halted")
    ) {
        // Neither makes a VM run.
        new["spec"]["runStrategy"] = json!("Always");
    }
    push(plan, vm, DesiredState::Running, object, &new);
    Ok(())
}

/// Why the VM's disks may not be written here; none when this side is Primary, by the newest epoch.
fn not_primary(member: &Member) -> Option<String> {
    let Some(resource) = &member.resource else {
        return Some("it has no DRBDResource".into());
    };
    let name = meta::name(&resource.metadata);
    let at = format!("DRBDResource {}/{name}", member.vm.namespace);
    if resource.metadata.deletion_timestamp.is_some() {
        return Some(format!("{at} is being deleted"));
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
fn stop(seen: &Observed) -> Plan {
    let mut plan = Plan::default();
    let mut closed_by: Option<i32> = None;
    for (order, wave) in waves(seen).into_iter().rev() {
        for member in &wave {
            if let Err(why) = stop_one(seen, member, closed_by, &mut plan) {
                plan.waits.insert(member.vm.clone(), why);
            }
        }
        if closed_by.is_none() && wave.iter().any(|m| m.instance.is_some()) {
            closed_by = Some(order);
        }
    }
    plan
}

fn stop_one(
    seen: &Observed,
    member: &Member,
    closed_by: Option<i32>,
    plan: &mut Plan,
) -> Result<(), Problem> {
    let vm = &member.vm;
    let cluster = &seen.cluster;
    let wait = |cause: &str, object| {
        Problem::new(
            format!("VM {vm} has not stopped on {cluster}"),
            Cause::from(cause).about(object),
        )
    };
    let Some(object) = &member.object else {
        return Err(missing(seen, member));
    };
    if !vm::is_halted(object) {
        // One without an instance is halted at once: it could appear any moment.
        if let Some(order) = closed_by.filter(|_| member.instance.is_some()) {
            return Err(wait(
                &format!("it waits for the VMs of start order {order}"),
                mirror(seen),
            ));
        }
        let mut new = object.clone();
        vm::halt(&mut new);
        push(plan, vm, DesiredState::Stopped, object, &new);
        return Ok(());
    }
    match &member.instance {
        None => Ok(()),
        Some(instance) => {
            let cause = if instance.deleting {
                "its instance is shutting down"
            } else {
                "its instance still exists"
            };
            let command = format!(
                "virtctl --context {cluster} -n {} stop {} --force --grace-period=0",
                shell(&vm.namespace),
                shell(&vm.name)
            );
            Err(wait(cause, refs::instance(cluster, vm))
                .advise(
                    "If the guest does not shut down, you can force it off; it loses unsaved data",
                )
                .run(command))
        }
    }
}

fn push(plan: &mut Plan, vm: &VmRef, to: DesiredState, old: &Value, new: &Value) {
    if let Some(patch) = vm::patch(old, new) {
        plan.steps.push(Step {
            vm: vm.clone(),
            to,
            patch,
        });
    }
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
    let cause = if role == Some(Role::Primary)
        || seen.group.spec.desired_state == DesiredState::Running
    {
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

fn status(seen: &Observed, plan: &Plan, now: Timestamp) -> ProtectionGroupStatus {
    let mut status = seen.group.status.clone().unwrap_or_default();
    status.vms = seen.members.iter().map(|m| vm_status(m, plan)).collect();
    let current = together(&status.vms);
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
    let (truth, reason, message) = readiness(seen, &status, plan, now);
    let generation = seen.group.metadata.generation;
    conditions::set(
        &mut status.conditions,
        condition::READY,
        truth,
        reason,
        message,
        generation,
        now,
    );
    status
}

fn vm_status(member: &Member, plan: &Plan) -> GroupVmStatus {
    let resource = member.resource.as_ref();
    let pinned = resource.and_then(|r| r.spec.node_name.clone());
    GroupVmStatus {
        name: member.vm.name.clone(),
        namespace: member.vm.namespace.clone(),
        state: state(member),
        replication: resource.and_then(replication),
        node: member
            .instance
            .as_ref()
            .and_then(|i| i.node.clone())
            .or(pinned),
        message: plan
            .waits
            .get(&member.vm)
            .map(|wait| wait.cause.to_string()),
    }
}

/// What one VM does. It is stopped only when no instance exists and none is about to. Unknown is one of which there is
/// nothing at all: an instance outlives its VirtualMachine when that is deleted with `--cascade=orphan`.
fn state(member: &Member) -> CurrentState {
    match (&member.object, &member.instance) {
        (None, None) => CurrentState::Unknown,
        (Some(object), None) if vm::is_halted(object) => CurrentState::Stopped,
        (Some(_), Some(instance)) if instance.runs() => CurrentState::Running,
        _ => CurrentState::Mixed,
    }
}

/// What the group does: unknown if any VM is, or if there is none; else what all do; else mixed.
fn together(vms: &[GroupVmStatus]) -> CurrentState {
    let all = |state| vms.iter().all(|v| v.state == state);
    if vms.is_empty() || vms.iter().any(|v| v.state == CurrentState::Unknown) {
        CurrentState::Unknown
    } else if all(CurrentState::Running) {
        CurrentState::Running
    } else if all(CurrentState::Stopped) {
        CurrentState::Stopped
    } else {
        CurrentState::Mixed
    }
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
) -> (Truth, &'static str, String) {
    let (cluster, total) = (&seen.cluster, seen.members.len());
    let (goal, reason, reached, direction) = match seen.group.spec.desired_state {
        DesiredState::Running => (CurrentState::Running, "Starting", "Running", 1),
        DesiredState::Stopped => (CurrentState::Stopped, "Stopping", "Stopped", -1),
    };
    if status.current_state == Some(goal) {
        return (
            Truth::True,
            reached,
            format!("{} {goal} on {cluster}.", count(total, "VM")),
        );
    }
    // A missing VM comes first, then the first wave that lags: it holds up the others.
    let waiting = seen
        .members
        .iter()
        .filter(|m| plan.waits.contains_key(&m.vm));
    let first = waiting.min_by_key(|m| (m.object.is_some(), direction * i64::from(m.start_order)));
    let problem = first.and_then(|m| plan.waits.get(&m.vm));
    if status.current_state == Some(CurrentState::Unknown) {
        return (
            Truth::Unknown,
            "VMsUnknown",
            problem.map_or("The mirror lists no VM.".into(), Problem::to_string),
        );
    }
    let done = status.vms.iter().filter(|vm| vm.state == goal).count();
    let line = format!("{reason} VMs on {cluster} ({done} of {total}).");
    let since = message::since(&status.conditions, condition::READY, Truth::False, now);
    let stuck = problem.filter(|_| now.duration_since(since) >= message::STUCK_AFTER);
    (
        Truth::False,
        reason,
        stuck.map_or(line.clone(), |problem| format!("{line} {problem}")),
    )
}

fn notes(seen: &Observed, plan: &Plan, status: &ProtectionGroupStatus) -> Vec<Note> {
    let mut notes = Vec::new();
    for (to, reason, verb) in [
        (DesiredState::Running, "StartingVMs", "Starting"),
        (DesiredState::Stopped, "StoppingVMs", "Stopping"),
    ] {
        let names: Vec<String> = plan
            .steps
            .iter()
            .filter(|s| s.to == to)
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

fn mirror(seen: &Observed) -> ObjectRef {
    refs::object("ProtectionGroup", &seen.group.metadata).on(&seen.cluster)
}

#[cfg(test)]
mod tests;
