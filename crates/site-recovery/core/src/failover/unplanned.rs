//! What an unplanned failover does otherwise (S2): the source is lost, or nobody can ask it.
//!
//! - Only the target is asked before it begins. Its disks need not equal the source's, but each must hold a
//!   whole state of its VM; `force` takes also one that is known to be old or half copied.
//! - The source is told to stop if it answers. One that is silent is not waited for longer than
//!   [`UNREACHABLE_TIMEOUT`], and is told as soon as it answers again. One that answers and goes on running is no lost
//!   site: the failover turns back.
//! - A source that is silent and whose disks are still connected to the target's is alive: its VMs run on, and nothing
//!   is moved.
//! - The flip answers for the new role epoch, in which DRBD on the target may become Primary without the
//!   other side's word ([`roles::declared`]).
//! - What may be lost by it is said in the condition `DataAtRisk`.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::Note;
use farshore_common::conditions::Truth;
use farshore_common::words::{self, moment};
use farshore_site_recovery_api::conditions::{failover as reason, request as condition};
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use jiff::SignedDuration;

use super::context::FailoverContext;
use super::evidence::{data_at_risk, hears_peer, source_stopped, unreplicated};
use super::journal::Journal;
use super::observed::{Observed, Side};
use crate::protection::roles;

/// How long a source must have been silent before the failover goes on without it.
pub const UNREACHABLE_TIMEOUT: SignedDuration = SignedDuration::from_secs(10);
/// How long a source that answers has to stop its VMs.
pub const STOP_LIMIT: Duration = Duration::from_secs(60);

/// Whether a failover is unplanned.
pub fn is(seen: &Observed) -> bool {
    seen.request.spec.failover_type == FailoverType::Unplanned
}

/// Why nobody answers for the VMs on the source of an unplanned failover, if nobody does: its API server is
/// silent, or the nodes of all VMs that were not seen stopped are.
pub fn unreachable(seen: &Observed) -> Option<String> {
    if !is(seen) {
        return None;
    }
    let source = &seen.source;
    if let Some(why) = source.mirror.unknown().or(source.resources.unknown()) {
        return Some(why.to_string());
    }
    let mut lost = BTreeSet::new();
    for vm in seen.members.iter().map(|m| m.vm()) {
        if !stopped(source, &vm) {
            let (node, _) = source.node(&vm).filter(|(_, reports)| !reports)?;
            lost.insert(node);
        }
    }
    let lost: Vec<&String> = lost.into_iter().collect();
    (!lost.is_empty()).then(|| format!("its node {} does not report", words::list(&lost)))
}

/// What the mirror on the source says of this VM, since it was told to stop.
fn told(source: &Side, vm: &VmRef) -> Option<CurrentState> {
    let mirror = source.mirror.present()?;
    let status = mirror.status.as_ref()?;
    let fresh = status.observed_generation >= mirror.metadata.generation;
    if mirror.spec.desired_state != DesiredState::Stopped || !fresh {
        return None;
    }
    let mut all = status.vms.iter();
    let of = all.find(|v| v.namespace == vm.namespace && v.name == vm.name);
    of.map(|v| v.state)
}

fn stopped(source: &Side, vm: &VmRef) -> bool {
    told(source, vm) == Some(CurrentState::Stopped)
}

/// Whether the source is out of the way: it was seen stopped, or it is silent and this failover is not to
/// wait for it. Err says what was seen instead.
pub fn source_released(seen: &FailoverContext) -> Result<(), String> {
    if is_over(seen) {
        return Ok(());
    }
    source_stopped(seen).or_else(|fact| match (unreachable(seen), alive(seen)) {
        (Some(_), None) => Ok(()),
        (Some(_), Some(alive)) => Err(format!("{fact}; {alive}")),
        (None, _) => Err(fact),
    })
}

/// Whether none of the VMs can run on the source any more: each was seen stopped there, or is gone with its disks.
pub fn is_over(seen: &Observed) -> bool {
    let source = &seen.source;
    // A mirror says Unknown of a VM that has neither a VirtualMachine nor an instance.
    let gone = |vm: &VmRef| {
        told(source, vm) == Some(CurrentState::Unknown) && source.resource(vm).is_absent()
    };
    let over = |vm: VmRef| stopped(source, &vm) || gone(&vm);
    is(seen) && !seen.members.is_empty() && seen.members.iter().all(|m| over(m.vm()))
}

/// What tells that the nodes of a silent source are alive, if anything does: DRBD there is connected to the target, so
/// its VMs run as far as anybody knows, and DRBD lets nobody become Primary beside them.
pub fn alive(seen: &Observed) -> Option<String> {
    let (source, target) = (&seen.source, &seen.target);
    let vms = seen.members.iter().map(|m| m.vm());
    let linked: Vec<VmRef> = vms
        .filter(|vm| !stopped(source, vm) && hears_peer(target, vm))
        .collect();
    (!linked.is_empty()).then(|| {
        format!(
            "DRBD of VM {} on cluster {} is connected to cluster {}, so the site is not lost and the VM may run there",
            words::list_by(&linked, VmRef::to_string),
            source.cluster,
            target.cluster
        )
    })
}

/// The role epoch that the flip of this member answers for.
pub fn answers_for(seen: &Observed, member: &ProtectionRequest) -> Option<i64> {
    is(seen).then(|| roles::epoch_with(member, &seen.target.cluster))
}

/// Whether the role of this member is on the target, and this failover answers for it where it has to.
pub fn flipped(seen: &Observed, member: &ProtectionRequest) -> bool {
    let declared = answers_for(seen, member).is_none_or(|epoch| roles::declared(member, epoch));
    seen.flipped(member) && declared
}

/// Says, before the roles change, what the target lacks of what the VMs have written.
pub fn report_data_at_risk(seen: &FailoverContext, journal: &mut Journal) {
    if !is(seen) || journal.reason_of(reason::DATA_AT_RISK).is_some() {
        return;
    }
    let (source, target) = (&seen.source.cluster, &seen.target.cluster);
    let (missing, unknown) = data_at_risk(seen);
    let lacks = missing
        .iter()
        .map(|(vm, bytes)| format!("VM {vm}: {}", words::bytes(*bytes)));
    let lacks: Vec<String> = lacks.collect();
    let last_seen = |vm| {
        let request = seen.members.iter().find(|m| m.vm() == vm);
        let time = request.and_then(|r| r.status.as_ref()?.last_in_sync_time.as_ref());
        let since = time.map(|t| format!(" (last seen in sync at {})", moment(t.0)));
        format!("VM {vm}{}", since.unwrap_or_default())
    };
    let unknown: Vec<String> = unknown.into_iter().map(last_seen).collect();
    let (why_unknown, silence) = match seen.source.mirror.unknown() {
        Some(_) => (reason::CLUSTER_UNREACHABLE, "does not answer".to_owned()),
        None => (
            reason::NOT_COUNTED,
            format!(
                "has lost its connection to cluster {target} and has not told since what it wrote"
            ),
        ),
    };
    let (truth, why, sentence) = match (lacks.as_slice(), unknown.as_slice()) {
        ([], []) => (
            Truth::False,
            "NothingMissing",
            format!(
                "Cluster {target} held everything that the VMs had written on cluster {source}."
            ),
        ),
        ([_, ..], _) => (
            Truth::True,
            "BlocksMissing",
            format!(
                "Cluster {target} lacks what cluster {source} wrote while the two were apart: {}. It is still on the disks of cluster {source}.",
                words::list(&lacks)
            ),
        ),
        ([], _) => (
            Truth::Unknown,
            why_unknown,
            format!(
                "Cluster {source} {silence}. Cluster {target} holds everything that was written while the two were connected; whether cluster {source} wrote more after that, nobody can say: {}.",
                words::list(&unknown)
            ),
        ),
    };
    let waits_for_none = |m: &&ProtectionRequest| m.spec.replication_protocol == Protocol::A;
    let behind = seen.members.iter().filter(waits_for_none);
    let behind: Vec<String> = behind.map(|m| m.vm().to_string()).collect();
    let sentence = match (truth, behind.as_slice()) {
        (Truth::Unknown, [_, ..]) => format!(
            "{sentence} That does not hold for the writes of the last moments of VM {}: protocol A does not wait for the other side.",
            words::list(&behind)
        ),
        _ => sentence,
    };
    let lost: Vec<String> = unreplicated(seen)
        .into_iter()
        .map(|(_, what)| what)
        .collect();
    let (truth, why, sentence) = match lost.is_empty() {
        true => (truth, why, sentence),
        false => (
            Truth::True,
            condition::UNREPLICATED_VOLUME,
            format!(
                "Cluster {target} has no copy of some disks: {}. Of the others: {sentence}",
                words::list(&lost)
            ),
        ),
    };
    if truth != Truth::False {
        journal.note(Note::warning(reason::DATA_AT_RISK, &sentence));
    }
    journal.fact(reason::DATA_AT_RISK, truth, why, &sentence);
}
