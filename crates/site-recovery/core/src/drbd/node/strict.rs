//! Strict mode: DRBD's quorum suspends I/O unless a write reaches two UpToDate disks.
//!
//! `quorum-minimum-redundancy` needs the agent's help, as seen on DRBD 9.2.18 and 9.3.3:
//!
//! - A Primary refuses every change that would take its quorum. So it gets the option only with both disks UpToDate, or
//!   while it has no quorum anyway ([`needs_two_copies`]). Until then the agent suspends it.
//! - It also refuses the report that the peer's disk has failed, and goes StandAlone. Reconnected like that, both sides
//!   count as equal although the failed write is missing ([`before_attach`]).
//! - A resync does not begin before the writes in flight are acknowledged, and those wait for its end
//!   ([`blocks_resync`]). Only `allow-single-site` ends that: they would be acknowledged with one copy.
//!
//! A frozen Primary never gets a new data generation: after a failover, that would be a split brain. It needs none. DRBD
//! resyncs from a Primary that has lost quorum, unless both sides remember their last connection. So a side that knows of
//! a difference deletes its connection.

use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;

use super::super::model::{ResourceConfig, ResourceState, Series};
use super::observed::is_stale;
use super::{Finding, Observed, Plan, Step, kernel_name, node, protection_request};

/// Suspends a Primary that does not have `quorum-minimum-redundancy` yet, until both disks are UpToDate. Ends every
/// suspension when strict mode is no longer asked for: `Adjust` does so too, but needs the devices to be seen.
///
/// A Primary that has lost its role is not resumed: it would acknowledge writes that the new Primary does not have.
pub(super) fn suspend_or_resume(seen: &Observed, plan: &mut Plan) {
    let resource = &seen.resource;
    let keeps_role = resource.spec.role == Role::Primary && !is_stale(seen);
    let strict = seen.options().strict && seen.series == Series::V9;
    if !strict && !was_strict(seen) {
        // A suspension by `drbdsetup suspend-io` is then an administrator's.
        let frozen = seen.kernel.values().filter(|s| s.no_quorum && keeps_role);
        return plan
            .steps
            .extend(frozen.map(|s| Step::LiftQuorum(s.name.clone())));
    }
    if keeps_role && !strict {
        // With quorum off, DRBD forgets that it had lost it, and would drop these blocks from the bitmap when it connects.
        let ahead =
            states(seen).filter(|s| has_unsent_writes(s) && s.disk_state == DiskState::UpToDate);
        plan.steps
            .extend(ahead.map(|s| Step::NewGeneration(s.name.clone())));
        return plan.steps.extend(seen.kernel.values().flat_map(thaw));
    }
    for state in states(seen) {
        let name = state.name.clone();
        if keeps_role && has_one_copy(state) {
            plan.steps
                .extend((!state.suspended).then_some(Step::SuspendIo(name)));
        } else if state.suspended && (keeps_role || state.role != Role::Primary) {
            plan.steps.push(Step::ResumeIo(name));
        }
    }
}

/// Whether the mode is still reported. That ends only when nothing is suspended any more.
fn was_strict(seen: &Observed) -> bool {
    let status = seen.resource.status.as_ref();
    status.is_some_and(|s| conditions::get(&s.conditions, condition::STRICT_MODE).is_some())
}

/// The steps that let the I/O of a resource go on with one copy.
pub(super) fn thaw(state: &ResourceState) -> impl Iterator<Item = Step> {
    let name = || state.name.clone();
    let lift = state.no_quorum.then(|| Step::LiftQuorum(name()));
    let resume = state.suspended.then(|| Step::ResumeIo(name()));
    lift.into_iter().chain(resume)
}

/// The resources that strict mode covers: all but that of a disk that joins.
fn states(seen: &Observed) -> impl Iterator<Item = &ResourceState> {
    let volumes = seen.resource.spec.volumes.iter();
    volumes.filter_map(|v| seen.kernel.get(&kernel_name(&seen.resource, v)))
}

/// Whether held writes keep a resync from beginning, as after a reboot of the standby's node.
fn blocks_resync(state: &ResourceState) -> bool {
    state.holds_writes && state.replication_state == ReplicationState::WFBitMapS
}

/// Whether a resource in strict mode gets `quorum-minimum-redundancy`.
pub(super) fn needs_two_copies(seen: &Observed, name: &str) -> bool {
    let Some(state) = seen.kernel.get(name) else {
        return true;
    };
    let applied = seen.applied.get(name);
    let has_it = applied.is_some_and(|a| a.config.strict && a.config.two_copies);
    has_it || !has_one_copy(state)
}

/// Whether this is a connected Primary that has quorum although a disk is not UpToDate.
fn has_one_copy(state: &ResourceState) -> bool {
    state.role == Role::Primary
        && !state.no_quorum
        && state.connection_state == ConnectionState::Connected
        && state.disk_state.min(state.peer_disk_state) < DiskState::UpToDate
}

/// The steps that end a frozen guest, if this side has lost its role or an unplanned failover is stopping the VM.
pub(super) fn power_off(seen: &Observed) -> Vec<Step> {
    let is_asked = seen.resource.spec.role != Role::Primary || seen.options().powers_off();
    if !is_asked || is_stale(seen) {
        return Vec::new();
    }
    kill_and_demote(seen)
}

/// A process with a held write cannot exit before the demotion, which reports that write as successful. So the guest is
/// killed first, and never sees the result.
pub(super) fn kill_and_demote(seen: &Observed) -> Vec<Step> {
    let frozen = Vec::from_iter(seen.kernel.values().filter(|s| s.is_frozen()));
    if frozen.is_empty() {
        return Vec::new();
    }
    let mut steps = vec![Step::KillWriters(
        seen.kernel.values().map(|s| s.minor).collect(),
    )];
    steps.extend(frozen.iter().map(|s| Step::ForceSecondary(s.name.clone())));
    steps
}

/// Whether this side was demoted, or has crashed, with writes that the peer may lack.
fn has_unsent_writes(state: &ResourceState) -> bool {
    state.no_quorum
        && state.role != Role::Primary
        && state.connection_state != ConnectionState::Connected
        && state.out_of_sync_bytes > 0
}

/// The steps that configure a resource that is up, and connect it. After a forced demotion, the writes that were held are
/// on this disk alone, and need a resync even if the peer was never promoted.
pub(super) fn adjust(state: &ResourceState, wanted: ResourceConfig) -> Vec<Step> {
    let differs = has_unsent_writes(state) && state.connection_state == ConnectionState::StandAlone;
    let before = differs.then(|| Step::DeleteConnection(state.name.clone()));
    before.into_iter().chain([Step::Adjust(wanted)]).collect()
}

/// A standby whose disk has failed lacks a write. A suspended Primary drops that write only in a handshake that begins a
/// resync. Otherwise every later connection ends with a protocol error.
pub(super) fn before_attach(state: &ResourceState) -> Option<Step> {
    let applies = state.no_quorum && state.role != Role::Primary;
    applies.then(|| Step::DeleteConnection(state.name.clone()))
}

/// Why a resource is suspended, as a clause.
pub(super) fn cause(seen: &Observed, state: &ResourceState) -> String {
    let spec = &seen.resource.spec;
    let (own, peer) = (&spec.cluster, &spec.peer_cluster);
    let detached = |disk| disk < DiskState::Inconsistent;
    if detached(state.disk_state) {
        format!("a disk on {own} has failed")
    } else if state.connection_state != ConnectionState::Connected {
        format!("the peer on {peer} is not connected")
    } else if detached(state.peer_disk_state) {
        format!("a disk on {peer} has failed")
    } else if blocks_resync(state) {
        format!(
            "a disk on {peer} needs a resync, which DRBD does not begin until you allow writes on one site"
        )
    } else {
        "a disk is resyncing".into()
    }
}

/// How to go on without the peer.
pub(super) fn remedy(seen: &Observed) -> String {
    if seen.term().is_some() {
        return format!(
            "The witness decides which site continues. See the condition WitnessArmed on the hub. Run: kubectl -n {} describe protectiongroup {}",
            names::zone_namespace(&seen.resource.spec.zone),
            seen.resource
                .spec
                .witness
                .as_ref()
                .map_or("", |it| &it.group)
        );
    }
    format!(
        "Writes on one site alone are lost if that site fails. To allow them, on the hub. Run: kubectl -n {} annotate protectionrequest {} {}=true",
        names::zone_namespace(&seen.resource.spec.zone),
        protection_request(&seen.resource),
        annotations::ALLOW_SINGLE_SITE
    )
}

/// The condition `StrictMode`.
pub(super) fn finding(seen: &Observed) -> Option<Finding> {
    let (resource, node) = (&seen.resource, node(seen));
    let is_leaving = was_strict(seen) && states(seen).any(|s| s.suspended);
    if !seen.options().strict && !is_leaving {
        return None;
    }
    // After a reboot, the primary is not promoted without quorum.
    let waits =
        |s: &&ResourceState| s.is_frozen() || s.no_quorum && resource.spec.role == Role::Primary;
    let is_configured = resource.spec.volumes.iter().all(|v| {
        let name = kernel_name(resource, v);
        let applied = seen.applied.get(&name);
        seen.kernel.contains_key(&name) && applied.is_some_and(|a| a.config.strict)
    });
    Some(if seen.series == Series::V84 {
        let message = format!(
            "Strict mode is not in force: node {node} runs DRBD 8.4, which has no quorum. Writes continue without the peer. Load DRBD 9 on that node."
        );
        (Truth::False, "DRBD84", message)
    } else if let Some(state) = states(seen).find(waits) {
        let message = format!(
            "The VM's I/O is suspended: {}. {}",
            cause(seen, state),
            remedy(seen)
        );
        (Truth::True, condition::SUSPENDED, message)
    } else if is_configured && !states(seen).any(has_one_copy) {
        let message = format!("Node {node} acknowledges no write with one copy.");
        (Truth::True, "Enforced", message)
    } else {
        let message = format!("Strict mode is not configured on node {node} yet.");
        (Truth::False, "Pending", message)
    })
}
