//! The role of this side.
//!
//! Force is used in two cases alone. The first full sync: the side that ran the VM is declared the
//! source of two empty generations, once in the life of a pair. And an unplanned failover: the
//! manager names the very epoch for which it takes the responsibility.

use farshore_site_recovery_api::conditions::request;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;
use jiff::Timestamp;

use super::super::model::{ResourceState, Series};
use super::super::node_move::{self, NodeMove};
use super::super::skew::Skew;
use super::observed::is_stale;
use super::{
    Observed, Plan, Step, WAITING, kernel_name, label, restore, strict, was_up_to_date, witness,
};
use crate::refs;

/// Epoch of the first roles; in it no failover has happened yet.
const FIRST_EPOCH: i64 = 1;
/// After a boot a side gives its peer this long to show up before it becomes Primary alone: the
/// peer may have been promoted meanwhile.
const ALONE_GRACE_SECONDS: i64 = 10;

/// Whether the first step is a demotion.
pub fn must_demote(seen: &Observed) -> bool {
    let is_primary = seen.kernel.values().any(|s| s.role == Role::Primary);
    (is_primary && seen.resource.spec.role != Role::Primary && !is_stale(seen))
        || !strict::power_off(seen).is_empty()
}

/// Becomes Secondary, if that is asked for; refuses a role of an older epoch.
pub(super) fn demote(seen: &Observed, plan: &mut Plan) {
    let spec = &seen.resource.spec;
    if is_stale(seen) {
        return plan.fail(
            "StaleRole",
            format!(
                "Role {} of epoch {} is ignored: DRBDResource {} is already at epoch {}. The zone manager sends a newer epoch.",
                spec.role,
                spec.role_epoch,
                label(&seen.resource),
                seen.resource
                    .status
                    .as_ref()
                    .and_then(|s| s.role_epoch)
                    .unwrap_or_default()
            ),
        );
    }
    if spec.role != Role::Primary {
        for state in seen.kernel.values().filter(|s| s.role == Role::Primary) {
            plan.steps.push(Step::Secondary(state.name.clone()));
        }
    }
}

/// Becomes Primary, if that is asked for.
pub(super) fn promote(seen: &Observed, now: Timestamp, plan: &mut Plan) {
    let spec = &seen.resource.spec;
    if spec.role != Role::Primary || seen.options().powers_off() {
        return;
    }
    let states: Vec<&ResourceState> = spec
        .volumes
        .iter()
        .filter_map(|v| seen.kernel.get(&kernel_name(&seen.resource, v)))
        .collect();
    // All or none: a VM starts only when every disk is Primary.
    if states.len() < spec.volumes.len() {
        return;
    }
    let takeover = witness::takeover(seen);
    let is_alone = |s: &&ResourceState| {
        s.role != Role::Primary && s.connection_state != ConnectionState::Connected
    };
    let is_first = !crate::drbd::is_promoted(&seen.resource);
    if let Some(Err(why)) = takeover.filter(|_| is_first && states.iter().any(is_alone)) {
        return plan.hold(
            "AwaitsWitness",
            format!(
                "Cannot promote the disks of {} without their peer: {why}. A failover with force: true promotes them anyway.",
                label(&seen.resource)
            ),
        );
    }
    // In a term, no write was acknowledged unless every earlier one is here.
    if let Some(why) = not_one_moment(seen, &states).filter(|_| takeover != Some(Ok(()))) {
        return plan.hold(
            request::DISKS_SKEWED,
            format!(
                "Cannot promote the disks of {}: {why}. They are promoted when they are in sync, or by a failover with force: true.",
                label(&seen.resource)
            ),
        );
    }
    for state in states.iter().filter(|s| s.role != Role::Primary) {
        if state.connection_state == ConnectionState::Connected && state.peer_role == Role::Primary
        {
            plan.hold(
                "PeerIsPrimary",
                format!(
                    "Cannot promote {}: its peer on {} is still Primary. Run: {}",
                    state.name,
                    spec.peer_cluster,
                    describe_peer(seen)
                ),
            );
            continue;
        }
        if !role_is_confirmed(seen, state) {
            if state.connection_state == ConnectionState::Connecting
                && !grace_is_over(seen, &state.name, now)
            {
                plan.again(WAITING);
                continue;
            }
            plan.asks = true;
            plan.hold(
                "AwaitsManager",
                format!(
                    "Cannot promote {}: this node restarted and cannot reach its peer, so the VM may be running on {}. It is promoted when the peer connects or the zone manager confirms the role. Check on the hub. Run: kubectl -n {} get protectionrequests",
                    state.name,
                    spec.peer_cluster,
                    names::zone_namespace(&spec.zone)
                ),
            );
            continue;
        }
        if awaits_size(seen, state) {
            plan.hold(
                "Waiting",
                format!(
                    "Cannot promote {} before it has connected to {} and agreed on a size. Run: {}",
                    state.name,
                    spec.peer_cluster,
                    describe_peer(seen)
                ),
            );
            continue;
        }
        let is_blocked = state.no_quorum && seen.options().strict;
        if may_force(seen, state) {
            // Even force does not promote without quorum. If strict mode is still asked for, it is back before the role is reported.
            plan.steps
                .extend(is_blocked.then(|| Step::LiftQuorum(state.name.clone())));
            // To DRBD 9 this disk is UpToDate, so it would begin a new data generation only with the first write. Until
            // then, an old primary that returns passes for equal. An Outdated disk gets one in the promotion itself.
            // Unlike `new-current-uuid`, that leaves no gap for a crash, and a repetition causes no full resync.
            if seen.series == Series::V9 && state.disk_state == DiskState::Consistent {
                plan.steps.push(Step::Outdate(state.name.clone()));
            }
            plan.steps.push(Step::Primary {
                resource: state.name.clone(),
                force: true,
            });
            continue;
        }
        if is_blocked {
            plan.hold(
                "NoQuorum",
                format!(
                    "Cannot promote {} in strict mode: {}. {}",
                    state.name,
                    strict::cause(seen, state),
                    strict::remedy(seen)
                ),
            );
            continue;
        }
        let readable =
            state.disk_state == DiskState::UpToDate || state.peer_disk_state == DiskState::UpToDate;
        if !readable && !was_handed_over(seen, state) {
            plan.hold(
                "NoUpToDateData",
                format!(
                    "Cannot promote {}: its data on {} is {}, the data on {} is {}, and the connection is {}. One side must be UpToDate and connected. Fix the link between the nodes. Run: {}",
                    state.name,
                    spec.cluster,
                    state.disk_state,
                    spec.peer_cluster,
                    state.peer_disk_state,
                    state.connection_state,
                    describe_peer(seen)
                ),
            );
            continue;
        }
        if state.connection_state == ConnectionState::Connecting
            && !grace_is_over(seen, &state.name, now)
        {
            plan.again(WAITING);
            continue;
        }
        plan.steps.push(Step::Primary {
            resource: state.name.clone(),
            force: false,
        });
    }
}

/// The step that tells the next node of a moving primary whether its disks have all that the VM wrote.
pub(super) fn hand_over(seen: &Observed) -> Option<Step> {
    let spec = &seen.resource.spec;
    node_move::destination(&seen.resource)?;
    let mut record = NodeMove::of(&seen.resource)?;
    let is_primary = |name: String| {
        seen.kernel
            .get(&name)
            .is_some_and(|s| s.role == Role::Primary)
    };
    let has_failed =
        |s: &ResourceState| s.role == Role::Primary && s.disk_state != DiskState::UpToDate;
    let mut names = spec.volumes.iter().map(|v| kernel_name(&seen.resource, v));
    let before = record.up_to_date_at;
    if seen.kernel.values().any(has_failed) {
        record.up_to_date_at = None;
    } else if spec.role == Role::Primary && names.all(is_primary) {
        record.up_to_date_at = Some(spec.role_epoch);
    }
    (record.up_to_date_at != before).then_some(Step::RecordMove(record.up_to_date_at))
}

/// Whether a disk counts as Consistent only because its last Primary was another node of this site.
fn was_handed_over(seen: &Observed, state: &ResourceState) -> bool {
    let epoch = NodeMove::of(&seen.resource).and_then(|it| it.up_to_date_at);
    state.disk_state == DiskState::Consistent && epoch == Some(seen.resource.spec.role_epoch)
}

/// Why an unplanned failover without `force` may not have these disks. It has checked them, but a site that returns can
/// begin to resync one before they are promoted.
fn not_one_moment(seen: &Observed, states: &[&ResourceState]) -> Option<String> {
    let resource = &seen.resource;
    let notes = resource.metadata.annotations.as_ref()?;
    let carried_out = resource.status.as_ref().and_then(|s| s.role_epoch);
    if !notes.contains_key(annotations::CONSISTENT_ONLY)
        || carried_out >= Some(resource.spec.role_epoch)
        || states.iter().all(|s| s.role == Role::Primary)
    {
        return None;
    }
    let is_half_synced = |s: &&&ResourceState| {
        s.disk_state == DiskState::Inconsistent && s.peer_disk_state != DiskState::UpToDate
    };
    if let Some(state) = states.iter().find(is_half_synced) {
        return Some(format!("{} is Inconsistent", state.name));
    }
    Skew::recorded(seen.interruption?.disks).map(|skew| skew.to_string())
}

/// Whether the role that is asked for is known to hold still. What a process finds when it begins may have
/// been written before its node was down, and the VM may have left since; a peer that is connected would
/// show it, else the manager must say so. Before any role was carried out, there is nothing to leave.
fn role_is_confirmed(seen: &Observed, state: &ResourceState) -> bool {
    let spec = &seen.resource.spec;
    let status = seen.resource.status.as_ref();
    let first = spec.role_epoch == FIRST_EPOCH && status.and_then(|s| s.role_epoch).is_none();
    let confirmed = spec.role_confirmed_for.as_ref().map(|t| t.0.as_second());
    state.connection_state == ConnectionState::Connected
        || seen.found.epoch < spec.role_epoch
        || confirmed == Some(seen.found.at.as_second())
        || first
        || restore::keeps_role(seen)
}

/// Whether what has confirmed the role so far no longer counts: the group can fail over while its primary is down.
pub fn must_reconfirm(seen: &Observed) -> bool {
    crate::drbd::released(&seen.resource).is_some()
        || (seen.kernel.is_empty()
            && crate::drbd::is_promoted(&seen.resource)
            && !restore::keeps_role(seen))
}

/// A claim that was created for a copy may be larger than its peer's. Promoted alone, the device would keep all of it,
/// and refuse the peer as too small.
fn awaits_size(seen: &Observed, state: &ResourceState) -> bool {
    let (resource, options) = (&seen.resource, seen.options());
    let mut volumes = resource.spec.volumes.iter();
    let is_copy = volumes
        .any(|v| kernel_name(resource, v) == state.name && options.origin(&v.pvc_name).is_some());
    is_copy
        && resource.spec.role_epoch == FIRST_EPOCH
        && state.disk_state == DiskState::Inconsistent
        && state.connection_state != ConnectionState::Connected
}

fn may_force(seen: &Observed, state: &ResourceState) -> bool {
    let spec = &seen.resource.spec;
    if state.peer_disk_state == DiskState::UpToDate {
        return false;
    }
    let first_sync = spec.initial_source
        && spec.role_epoch == FIRST_EPOCH
        && state.disk_state == DiskState::Inconsistent
        && !was_up_to_date(&seen.resource);
    let all = seen.resource.metadata.annotations.as_ref();
    let named = all
        .and_then(|a| a.get(annotations::FORCE_PRIMARY))
        .and_then(|e| e.parse::<i64>().ok());
    let unplanned = named == Some(spec.role_epoch)
        && state.connection_state != ConnectionState::Connected
        && matches!(
            state.disk_state,
            DiskState::Consistent | DiskState::Outdated | DiskState::Inconsistent
        );
    first_sync || unplanned
}

fn grace_is_over(seen: &Observed, name: &str, now: Timestamp) -> bool {
    let applied = seen.applied.get(name);
    applied.is_some_and(|a| now.as_second() - a.at.as_second() >= ALONE_GRACE_SECONDS)
        || restore::keeps_role(seen)
}

fn describe_peer(seen: &Observed) -> String {
    refs::resource(&seen.resource)
        .on(&seen.resource.spec.peer_cluster)
        .describe_command()
}
