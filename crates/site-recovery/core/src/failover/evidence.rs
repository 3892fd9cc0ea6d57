//! The evidence that lets a failover continue. Each check passes, or returns what was seen instead. Unknown never passes.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{Cause, Problem, Seen, words};
use farshore_site_recovery_api::conditions::request;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDResourceStatus;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState, GroupVmStatus};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, ProtectionRequest, VmRef};

use super::context::{FailoverContext, Member};
use super::observed::{Observed, Side};
use crate::drbd::restore::is_half_restored;
use crate::drbd::skew::{self, Interruption, Skew};
use crate::drbd::{is_suspended, volume_lost};
use crate::replication::is_stale;
use crate::zone::access;
use crate::{message, refs};

/// Whether the source's mirror was told to stop and reports that all its VMs have stopped.
pub fn source_stopped(seen: &FailoverContext) -> Result<(), Problem> {
    group_reports(
        seen,
        &seen.source,
        DesiredState::Stopped,
        CurrentState::Stopped,
    )
}

/// Whether DRBD is Primary on this side for every VM. The problem shows the state of both sides.
pub fn all_primary(seen: &FailoverContext, side: &Side) -> Result<(), Problem> {
    let vms = seen.vms.iter().map(|m| &m.vm);
    let lagging: Vec<&VmRef> = vms.filter(|vm| is_primary(side, vm).is_err()).collect();
    if lagging.is_empty() && !seen.vms.is_empty() {
        return Ok(());
    }
    let fact = format!("The disks are not Primary on {}", side.cluster);
    let cause = message::by_cause(lagging.iter().map(|vm| (vm, both_sides(seen, vm))));
    Err(about_disks(fact, cause, side, lagging.first().copied()))
}

/// A problem whose object is the DRBDResource of this VM, if that exists.
pub fn about_disks(fact: String, cause: String, side: &Side, vm: Option<&VmRef>) -> Problem {
    match vm.map(|vm| side.resource(vm)) {
        Some(Seen::Present(resource)) => {
            Problem::new(fact, Cause::from(cause).about(refs::resource(resource)))
        }
        _ => Problem::new(fact, cause).run(format!(
            "kubectl --context {} get drbdresource -A",
            side.cluster
        )),
    }
}

/// What DRBD is instead of Primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotPrimary<'a> {
    /// There is no resource.
    NoResource,
    /// The cluster did not answer, for this reason.
    Unreadable(&'a Cause),
    /// The agent has not reported a role.
    NoRole,
    /// The agent reported it before the roles changed: it is no answer to the flip.
    OldEpoch,
    /// Another role.
    Role(Role),
}

impl std::fmt::Display for NotPrimary<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NoResource => f.write_str("is not configured"),
            Self::Unreadable(why) => write!(f, "cannot be read ({why})"),
            Self::NoRole => f.write_str("has no role yet"),
            Self::OldEpoch => f.write_str("has not confirmed the new role"),
            Self::Role(role) => write!(f, "is {role}"),
        }
    }
}

/// Whether DRBD was seen Primary for this VM on this side; Err says what was seen instead.
pub fn is_primary<'a>(side: &'a Side, vm: &VmRef) -> Result<(), NotPrimary<'a>> {
    let resource = match &side.resources {
        Seen::Present(all) => all.get(vm).ok_or(NotPrimary::NoResource)?,
        Seen::Absent => return Err(NotPrimary::NoResource),
        Seen::Unknown(why) => return Err(NotPrimary::Unreadable(why)),
    };
    let status = resource.status.as_ref().ok_or(NotPrimary::NoRole)?;
    let epoch = status.role_epoch;
    match status.role.ok_or(NotPrimary::NoRole)? {
        Role::Primary if epoch.is_none_or(|e| e >= resource.spec.role_epoch) => Ok(()),
        Role::Primary => Err(NotPrimary::OldEpoch),
        role => Err(NotPrimary::Role(role)),
    }
}

/// Whether DRBD on the target can have been Primary for a VM since the roles changed. It was not if its agent reports
/// Secondary and has not carried out a promotion.
pub fn may_have_been_primary(target: &Side, vm: &VmRef) -> bool {
    let Seen::Present(resource) = target.resource(vm) else {
        return true;
    };
    let status = resource.status.as_ref();
    let carried_out = status.and_then(|s| s.role_epoch);
    let promoted =
        resource.spec.role == Role::Primary && carried_out >= Some(resource.spec.role_epoch);
    promoted || status.and_then(|s| s.role) != Some(Role::Secondary)
}

/// Whether the disks of a VM on this side hold everything that was written.
pub fn is_up_to_date(side: &Side, vm: &VmRef) -> bool {
    let resource = side.resource(vm);
    let stays = |r: &&DRBDResource| r.metadata.deletion_timestamp.is_none();
    let status = resource
        .present()
        .copied()
        .filter(stays)
        .and_then(|r| r.status.as_ref());
    status.is_some_and(|s| s.disk_state == Some(DiskState::UpToDate) && s.split_brain != Some(true))
}

/// Role, disk and connection of a VM on both sides, for a person.
fn both_sides(seen: &FailoverContext, vm: &VmRef) -> String {
    let side = |side: &Side| {
        let told = match side.resource(vm) {
            Seen::Absent => "no DRBDResource".into(),
            Seen::Unknown(why) => format!("unknown, {why}"),
            Seen::Present(resource) => {
                let status = resource.status.clone().unwrap_or_default();
                let leaving = resource
                    .metadata
                    .deletion_timestamp
                    .as_ref()
                    .map_or("", |_| ", being deleted");
                let or = |word: Option<&'static str>| word.unwrap_or("not reported");
                format!(
                    "{}, disk {}, connection {}{leaving}",
                    status.role.map_or("no role", Role::as_str),
                    or(status.disk_state.map(DiskState::as_str)),
                    or(status.connection_state.map(ConnectionState::as_str))
                )
            }
        };
        format!("{}: {told}", side.cluster)
    };
    format!("{}; {}", side(&seen.source), side(&seen.target))
}

/// What makes the disks of a VM unequal, as this side reports it.
pub fn out_of_sync(side: &Side, vm: &VmRef) -> Option<String> {
    let resource = match side.resource(vm) {
        Seen::Present(resource) => resource,
        Seen::Absent => return Some("no DRBDResource".into()),
        Seen::Unknown(why) => return Some(format!("DRBDResource cannot be read ({why})")),
    };
    if resource.metadata.deletion_timestamp.is_some() {
        return Some("DRBDResource is being deleted".into());
    }
    if resource.spec.paused {
        return Some("replication paused by spec.paused of the ProtectionRequest".into());
    }
    let Some(status) = &resource.status else {
        return Some("no status reported".into());
    };
    if volume_lost(resource).is_some() {
        return Some("volume lost".into());
    }
    if status.split_brain == Some(true) {
        return Some("split brain".into());
    }
    match status.connection_state {
        Some(ConnectionState::Connected) => {}
        Some(other) => return Some(format!("connection {other}")),
        None => return Some("connection not reported".into()),
    }
    match status.disk_state {
        Some(DiskState::UpToDate) => {}
        Some(other) => return Some(format!("disk {other}")),
        None => return Some("disk not reported".into()),
    }
    let late = status.volumes.iter().find(|v| {
        v.replication_state != ReplicationState::Established
            || v.peer_disk_state != DiskState::UpToDate
    });
    late.map(|v| {
        format!(
            "volume {} is {} with peer disk {}",
            v.index, v.replication_state, v.peer_disk_state
        )
    })
}

/// The VMs that their owners keep off, on a side that is told to run.
pub fn kept_off(side: &Side) -> BTreeSet<VmRef> {
    let mirror = side.mirror.present().filter(|m| {
        let observed = m.status.as_ref().and_then(|s| s.observed_generation);
        m.spec.desired_state == DesiredState::Running && observed >= m.metadata.generation
    });
    let vms = mirror
        .into_iter()
        .flat_map(|m| &m.status)
        .flat_map(|s| &s.vms);
    vms.filter(|vm| vm.off)
        .map(|vm| VmRef::new(&vm.namespace, &vm.name))
        .collect()
}

/// Whether the agents of both sides are alive and report the disks of a VM in sync.
pub fn is_in_sync(seen: &Observed, vm: &VmRef) -> bool {
    [&seen.source, &seen.target].into_iter().all(|side| {
        out_of_sync(side, vm).is_none() && !side.resource(vm).present().is_some_and(|r| is_stale(r))
    })
}

/// Whether DRBD on this side hears the other one, as far as its agent says and can say.
pub fn hears_peer(side: &Side, vm: &VmRef) -> bool {
    current_status(side, vm).is_some_and(|s| s.connection_state == Some(ConnectionState::Connected))
}

/// Whether it does on the connection of at least one disk.
pub fn hears_peer_on_any_disk(side: &Side, vm: &VmRef) -> bool {
    hears_peer(side, vm) || current_status(side, vm).is_some_and(skew::is_partly_connected)
}

/// The status of a VM's disks, if their agent and their node report.
fn current_status<'a>(side: &'a Side, vm: &VmRef) -> Option<&'a DRBDResourceStatus> {
    let resource = *side.resource(vm).present()?;
    let reports = side.node(vm).is_some_and(|(_, reports)| reports) && !is_stale(resource);
    resource.status.as_ref().filter(|_| reports)
}

/// The VMs whose disks on the target are not promoted yet, and may be from different moments.
pub fn skewed(seen: &Observed) -> Vec<(VmRef, Skew)> {
    let members = seen.members.iter();
    Vec::from_iter(members.filter_map(|m| Some((m.vm(), skew_of(seen, m)?))))
}

/// Why that is so for one member.
pub(super) fn skew_of(seen: &Observed, member: &ProtectionRequest) -> Option<Skew> {
    // Under quorum, no write is acknowledged unless every earlier one is on the standby.
    if super::witness::is_armed(seen) {
        return None;
    }
    let vm = member.vm();
    let [primary, standby] =
        [&seen.source, &seen.target].map(|side| side.resource(&vm).present().copied());
    if seen.flipped(member) {
        // An earlier failover has changed the role, and the agent has not promoted the disks.
        let record = Interruption::of(standby?).filter(|r| r.role != Role::Primary)?;
        return Skew::recorded(record.disks);
    }
    let skew = skew::of(member, primary, standby, standby.is_some_and(is_stale))?;
    // A source that is alive stops the VM first, and then sends the rest.
    let catches_up = skew == Skew::ProtocolA
        && is_in_sync(seen, &vm)
        && seen.source.node(&vm).is_none_or(|(_, reports)| reports);
    (!catches_up).then_some(skew)
}

/// The members whose disks on the target are half restored.
pub fn half_restored(seen: &Observed) -> Vec<&VmRef> {
    let all = seen.target.resources.present().into_iter().flatten();
    all.filter(|(_, it)| is_half_restored(it))
        .map(|(vm, _)| vm)
        .collect()
}

/// What was seen of each VM that writes to disks of which the target has no copy at all.
pub fn unreplicated(seen: &Observed) -> Vec<String> {
    let stays = seen.members.iter().filter(|m| !seen.flipped(m));
    let told = stays.filter_map(|m| m.condition(request::UNREPLICATED_VOLUME));
    Vec::from_iter(told.map(|c| c.message.trim_end_matches('.').to_owned()))
}

/// What the target lacks of each member. The source knows what it could not send, but for its last seconds as Primary:
/// it counts, and tells, only now and then. The target knows it only while it is connected: alone, it was told of the last
/// write by nobody. Unless its node is known to report, it may have been alone since its last word. Where neither
/// knows, what the replication monitor last knew is a lower bound.
pub fn data_at_risk(seen: &Observed) -> (BTreeMap<VmRef, i64>, Vec<VmRef>) {
    let (mut missing, mut unknown) = (BTreeMap::new(), Vec::new());
    let told = |side: &Side, vm: &VmRef, alone: bool| {
        let status = side.status(vm)?;
        let knows = alone || hears_peer(side, vm);
        let bytes = || status.volumes.iter().map(|v| v.out_of_sync_bytes).sum();
        (knows && !status.volumes.is_empty()).then(bytes)
    };
    let connected = |side: &Side, vm: &VmRef| {
        Some(side.status(vm)?.connection_state? == ConnectionState::Connected)
    };
    for vm in seen.members.iter().map(|m| m.vm()) {
        // That nothing is missing is believed of a source that is connected, or has given up the role. One that calls
        // itself connected while the target is not has reported nothing since they were parted.
        let stale = match connected(&seen.source, &vm) {
            Some(true) => connected(&seen.target, &vm) == Some(false),
            _ => seen.source.status(&vm).and_then(|s| s.role) != Some(Role::Secondary),
        } || seen
            .source
            .resource(&vm)
            .present()
            .is_some_and(|r| is_stale(r));
        let sides = [
            told(&seen.source, &vm, true).filter(|bytes| *bytes > 0 || !stale),
            told(&seen.target, &vm, false),
        ];
        let last_known = || seen.known_loss.get(&vm).copied();
        match sides.into_iter().flatten().max().or_else(last_known) {
            Some(0) => {}
            Some(_) if counts_held_writes(seen, &vm) => unknown.push(vm),
            Some(bytes) => {
                missing.insert(vm, bytes);
            }
            None => unknown.push(vm),
        }
    }
    (missing, unknown)
}

/// Whether a strict source was powered off beside an intact replica. It then counts writes that were never acknowledged.
pub(super) fn counts_held_writes(seen: &Observed, vm: &VmRef) -> bool {
    let (source, target) = (&seen.source, &seen.target);
    source
        .resource(vm)
        .present()
        .is_some_and(|r| is_suspended(r))
        && source.status(vm).and_then(|s| s.role) != Some(Role::Primary)
        && target.status(vm).and_then(|s| s.disk_state) == Some(DiskState::Consistent)
}

/// Whether a mirror was told this and reports that, for the very spec that tells it.
pub fn reports(mirror: &ProtectionGroup, told: DesiredState, state: CurrentState) -> bool {
    let status = mirror.status.as_ref();
    mirror.spec.desired_state == told
        && status.and_then(|s| s.current_state) == Some(state)
        && status.and_then(|s| s.observed_generation) >= mirror.metadata.generation
        && mirror.metadata.generation.is_some()
}

/// Whether a side's mirror lists every VM of this failover, has this desired state and reports that it is reached.
pub fn group_reports(
    seen: &FailoverContext,
    side: &Side,
    desired: DesiredState,
    state: CurrentState,
) -> Result<(), Problem> {
    let cluster = &side.cluster;
    let verb = match desired {
        DesiredState::Running => "started",
        DesiredState::Stopped => "stopped",
    };
    let fact = format!("Cannot confirm that the VMs on {cluster} have {verb}");
    let mirror = complete_mirror(seen, side, &fact)?;
    if reports(mirror, desired, state) {
        return Ok(());
    }
    let unconfirmed = |why: &str| Problem::new(&fact, Cause::of(seen.mirror_ref(cluster), why));
    if mirror.spec.desired_state != desired {
        return Err(unconfirmed(&format!(
            "has desiredState {}",
            mirror.spec.desired_state
        )));
    }
    let status = mirror.status.as_ref();
    let Some(status) = status.filter(|s| s.observed_generation >= mirror.metadata.generation)
    else {
        return Err(unconfirmed("has not reported on its new desiredState"));
    };
    // The first wave that lags holds up the others.
    let members = mirror.spec.members.iter();
    let members = members.filter_map(|m| Some((m.vm_ref.as_ref()?, m)));
    let members = BTreeMap::from_iter(members.map(|(vm, m)| ((&vm.namespace, &vm.name), m)));
    let wave = |status: &&GroupVmStatus| {
        let member = members.get(&(&status.namespace, &status.name));
        let order = member.map_or(0, |m| i64::from(m.start_order));
        if desired == DesiredState::Running {
            order
        } else {
            -order
        }
    };
    let Some(lagging) = status
        .vms
        .iter()
        .filter(|vm| vm.state != state && !(desired == DesiredState::Running && vm.off))
        .min_by_key(wave)
    else {
        return Err(unconfirmed(&format!("does not report {state}")));
    };
    let vm = VmRef::new(&lagging.namespace, &lagging.name);
    let cause = lagging
        .message
        .clone()
        .unwrap_or_else(|| format!("its state is {}", lagging.state));
    let object = match lagging.state {
        CurrentState::Mixed if desired == DesiredState::Stopped => refs::instance(cluster, &vm),
        _ => refs::vm(cluster, &vm),
    };
    Err(Problem::new(
        format!("VM {vm} has not {verb} on {cluster}"),
        Cause::from(cause).about(object),
    ))
}

/// A side's mirror, if it lists every VM of this failover. `fact` is what follows if it does not.
pub fn complete_mirror<'a>(
    seen: &FailoverContext,
    side: &'a Side,
    fact: &str,
) -> Result<&'a ProtectionGroup, Problem> {
    let object = seen.mirror_ref(&side.cluster);
    let mirror = match &side.mirror {
        Seen::Present(mirror) => mirror,
        Seen::Absent => {
            let command =
                seen.hub_command(&format!("describe protectiongroup {}", seen.group_name()));
            return Err(Problem::new(fact, Cause::of(object, "does not exist")).run(command));
        }
        Seen::Unknown(why) => {
            return Err(access::unreadable(&seen.zone, &side.cluster, why).problem(fact));
        }
    };
    let listed = || mirror.spec.members.iter().filter_map(|m| m.vm_ref.as_ref());
    // Mostly it lists the same VMs in the same order, and then no set is needed.
    let mut in_order = listed();
    if seen.vms.iter().all(|m| in_order.any(|vm| *vm == m.vm)) {
        return Ok(mirror);
    }
    let listed: BTreeSet<&VmRef> = listed().collect();
    let lacking: Vec<&Member> = seen
        .vms
        .iter()
        .filter(|m| !listed.contains(&m.vm))
        .collect();
    if lacking.is_empty() {
        return Ok(mirror);
    }
    let names = words::list_by(&lacking, |m| m.vm.to_string());
    let problem = Problem::new(fact, Cause::of(object, format!("does not list VM {names}")));
    let removed: Vec<String> = lacking
        .iter()
        .filter(|m| !m.in_group)
        .map(|m| m.vm.to_string())
        .collect();
    Err(match removed.is_empty() {
        true => problem,
        false => problem.advise(format!(
            "VM {} was removed from the group. Add it to spec.members again, or start it manually",
            words::list(&removed)
        )),
    })
}
