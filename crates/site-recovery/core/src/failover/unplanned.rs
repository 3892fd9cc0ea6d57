//! How an unplanned failover differs: the source is lost or unreachable.
//!
//! - Only the target is asked before it begins. Its disks need not equal the source's, but each must be
//!   consistent, and all of one VM from the same moment; `force` takes also disks that are half copied or skewed.
//! - The source is told to stop if it answers. One that is silent is not waited for longer than
//!   [`UNREACHABLE_TIMEOUT`], and is told as soon as it answers again. One that answers and goes on running is no lost
//!   site: the failover turns back.
//! - A source that is silent and whose disks are still connected to the target's is alive: its VMs run on, and nothing
//!   is moved.
//! - The flip answers for the new role epoch, in which DRBD on the target may become Primary without the
//!   other side's word ([`roles::is_forced`]).
//! - What may be lost by it is said in the condition `DataAtRisk`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::conditions::Truth;
use farshore_common::words::{self, moment};
use farshore_common::{Cause, Note, Problem};
use farshore_site_recovery_api::conditions::{failover as reason, request as condition};
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use jiff::{SignedDuration, Timestamp};

use super::context::FailoverContext;
use super::evidence::{
    counts_held_writes, data_at_risk, hears_peer_on_any_disk, skewed, source_stopped, unreplicated,
};
use super::journal::Journal;
use super::observed::{Observed, Side};
use crate::drbd::skew::is_outdated;
use crate::protection::roles;
use crate::zone::access;
use crate::{message, refs};

/// How long a source must have been silent before the failover goes on without it. The time before the request counts.
pub const UNREACHABLE_TIMEOUT: SignedDuration = SignedDuration::from_secs(10);
/// How long a source that answers has to stop its VMs, unless their grace periods are longer.
pub const STOP_LIMIT: Duration = Duration::from_secs(60);

/// Whether a failover is unplanned.
pub fn is(seen: &Observed) -> bool {
    seen.request.spec.failover_type == FailoverType::Unplanned
}

/// Why the state of the source's VMs is unknown in an unplanned failover: its API server is unreachable, or the nodes of
/// all VMs that were not seen stopped are not reporting.
pub fn unreachable(seen: &Observed) -> Option<Cause> {
    if !is(seen) {
        return None;
    }
    let source = &seen.source;
    if let Some(why) = source.mirror.unknown().or(source.resources.unknown()) {
        return Some(access::unreadable(&seen.zone, &source.cluster, why).cause);
    }
    let (told, mut lost) = (Told::by(source), BTreeSet::new());
    for vm in seen.members.iter().map(|m| m.vm()) {
        if !told.stopped(&vm) {
            let (node, _) = source.node(&vm).filter(|(_, reports)| !reports)?;
            lost.insert(node);
        }
    }
    let lost: Vec<&String> = lost.into_iter().collect();
    let first = refs::node(&source.cluster, lost.first()?);
    Some(Cause::from(format!("Node {} is not reporting", words::list(&lost))).about(first))
}

/// Since when the source has been unreachable, if it still is. The hub's group remembers that across a restart.
pub fn lost_since(seen: &Observed) -> Option<Timestamp> {
    seen.source.mirror.unknown()?;
    let status = seen.group.iter().flat_map(|group| &group.status);
    let clusters = status.flat_map(|status| &status.clusters);
    let source = clusters.filter(|c| c.cluster == seen.source.cluster);
    let recorded = source.filter_map(|c| Some(c.unreachable_since.as_ref()?.0));
    recorded.chain(seen.source_silent_since).min()
}

/// What the mirror on the source says of each VM, since it was told to stop.
struct Told<'a>(BTreeMap<(&'a str, &'a str), CurrentState>);

impl<'a> Told<'a> {
    fn by(source: &'a Side) -> Self {
        let fresh = source.mirror.present().and_then(|mirror| {
            let status = mirror.status.as_ref()?;
            let is_fresh = status.observed_generation >= mirror.metadata.generation;
            (is_fresh && mirror.spec.desired_state == DesiredState::Stopped).then_some(status)
        });
        let vms = fresh.into_iter().flat_map(|status| &status.vms);
        Self(BTreeMap::from_iter(
            vms.map(|vm| ((&*vm.namespace, &*vm.name), vm.state)),
        ))
    }

    fn is(&self, vm: &VmRef, state: CurrentState) -> bool {
        let all: &BTreeMap<(&str, &str), CurrentState> = &self.0;
        all.get(&(&*vm.namespace, &*vm.name)) == Some(&state)
    }

    fn stopped(&self, vm: &VmRef) -> bool {
        self.is(vm, CurrentState::Stopped)
    }
}

/// Whether the source is out of the way: it was seen stopped, or it is silent and this failover is not to
/// wait for it. Err says what was seen instead.
pub fn source_released(seen: &FailoverContext) -> Result<(), Problem> {
    if is_over(seen) {
        return Ok(());
    }
    source_stopped(seen).or_else(|fact| match unreachable(seen).map(|_| alive(seen)) {
        Some(None) => Ok(()),
        Some(Some(alive)) => Err(fact.advise(alive)),
        None => Err(fact),
    })
}

/// Whether none of the VMs can run on the source any more: each was seen stopped there, or is gone with its disks. A restore
/// also brings back a VM whose disks are left. They are demoted before the target is promoted, as always.
pub fn is_over(seen: &Observed) -> bool {
    let restores = seen.request.point().is_some();
    if !(is(seen) || restores) || seen.members.is_empty() {
        return false;
    }
    let (source, told) = (&seen.source, Told::by(&seen.source));
    // A mirror says Unknown of a VM that has neither a VirtualMachine nor an instance.
    let gone = |vm: &VmRef| {
        told.is(vm, CurrentState::Unknown) && (restores || source.resource(vm).is_absent())
    };
    let over = |vm: VmRef| told.stopped(&vm) || gone(&vm);
    seen.members.iter().all(|m| over(m.vm()))
}

/// What tells that the nodes of a silent source are alive, if anything does: DRBD there is connected to the target, so
/// its VMs run as far as anybody knows, and DRBD lets nobody become Primary beside them.
pub fn alive(seen: &Observed) -> Option<String> {
    let (source, target) = (&seen.source, &seen.target);
    let (told, vms) = (Told::by(source), seen.members.iter().map(|m| m.vm()));
    let linked: Vec<VmRef> = vms
        .filter(|vm| !told.stopped(vm) && hears_peer_on_any_disk(target, vm))
        .collect();
    (!linked.is_empty()).then(|| {
        format!(
            "The site is not lost: DRBD on {} is still connected to {}, so VM {} may be running there",
            target.cluster,
            source.cluster,
            words::list_by(&linked, VmRef::to_string)
        )
    })
}

/// The role epoch that the flip of this member answers for.
pub fn answers_for(seen: &Observed, member: &ProtectionRequest) -> Option<i64> {
    is(seen).then(|| roles::epoch_with(member, &seen.target.cluster))
}

/// Sets `DataAtRisk`, before the roles change: which of the VMs' writes the target lacks.
pub fn report_data_at_risk(seen: &FailoverContext, journal: &mut Journal) {
    if !is(seen) || journal.reason_of(reason::DATA_AT_RISK).is_some() {
        return;
    }
    let (source, target) = (&seen.source.cluster, &seen.target.cluster);
    let (missing, unknown) = match super::witness::takeover(seen) {
        Some(_) => Default::default(),
        None => data_at_risk(seen),
    };
    let (behind, unknown): (Vec<VmRef>, Vec<VmRef>) =
        unknown.into_iter().partition(|vm| is_behind(seen, vm));
    let (mut truth, mut why, mut sentence) = if !missing.is_empty() {
        (
            Truth::True,
            "BlocksMissing",
            format!(
                "Data loss: at least {}{}. The data is still on the disks of {source}.",
                list_all(&by_vm(&missing)),
                last_in_sync(seen, missing.keys())
            ),
        )
    } else if unknown.is_empty() {
        (
            Truth::False,
            "NothingMissing",
            format!("No data loss: {target} has every write from {source}."),
        )
    } else {
        let (why, state) = match seen.source.mirror.unknown() {
            Some(_) => (reason::CLUSTER_UNREACHABLE, "is unreachable"),
            None if unknown.iter().all(|vm| counts_held_writes(seen, vm)) => (
                reason::NOT_COUNTED,
                "also counts the writes that strict mode held, which were never acknowledged",
            ),
            None => (
                reason::NOT_COUNTED,
                "has not reported its writes since replication stopped",
            ),
        };
        let last_seen = last_in_sync(seen, &unknown);
        let mut sentence = format!(
            "Data loss is unknown for VM {}{last_seen}: {source} {state}. Cluster {target} has every write up to the disconnect; later writes are unknown.",
            list_all(&Vec::from_iter(unknown.iter().map(VmRef::to_string)))
        );
        let asynchronous = seen
            .members
            .iter()
            .filter(|m| m.spec.replication_protocol == Protocol::A);
        let asynchronous: Vec<String> = asynchronous.map(|m| m.vm().to_string()).collect();
        if !asynchronous.is_empty() {
            sentence += &format!(
                " VM {} may also lack its last writes before the disconnect: protocol A does not wait for the replica.",
                words::list(&asynchronous)
            );
        }
        (Truth::Unknown, why, sentence)
    };
    if !missing.is_empty() && !unknown.is_empty() {
        let vms = list_all(&Vec::from_iter(unknown.iter().map(VmRef::to_string)));
        sentence += &format!(" Data loss is unknown for VM {vms}.");
    }
    if let Some(loss) = loss_of_behind(seen, &behind) {
        if truth == Truth::False {
            sentence.clear();
        }
        if truth != Truth::True {
            (truth, why) = (Truth::True, "ReplicationStopped");
        }
        sentence = format!("{loss} {sentence}").trim_end().to_owned();
    }
    let lost: Vec<String> = unreplicated(seen);
    if !lost.is_empty() {
        (truth, why) = (Truth::True, condition::UNREPLICATED_VOLUME);
        sentence = format!(
            "Cluster {target} has no replica of some disks: {}. For the replicated disks: {sentence}",
            list_all(&lost)
        );
    }
    let differing = seen.members.iter().filter(|m| {
        m.condition(condition::REPLICAS_VERIFIED)
            .is_some_and(|c| c.status == "False")
    });
    let differing = Vec::from_iter(differing.map(|m| m.vm().to_string()));
    if !differing.is_empty() {
        if truth == Truth::False {
            (truth, why) = (Truth::Unknown, condition::REPLICAS_DIFFER);
        }
        sentence = format!(
            "The replicas differed at the last verification of VM {}. {sentence}",
            list_all(&differing)
        );
    }
    if let Some(warning) = skew_warning(seen) {
        if truth == Truth::False {
            (truth, why) = (Truth::Unknown, condition::DISKS_SKEWED);
            sentence.clear();
        }
        sentence = format!("{warning} {sentence}").trim_end().to_owned();
    }
    if truth != Truth::False {
        journal.note(Note::warning(reason::DATA_AT_RISK, &sentence));
    }
    journal.fact(reason::DATA_AT_RISK, truth, why, &sentence);
}

/// Whether replication to a VM's disks on the target was stopped in order while its primary went on.
pub(super) fn is_behind(seen: &Observed, vm: &VmRef) -> bool {
    let resource = seen.target.resource(vm);
    resource.present().is_some_and(|it| is_outdated(it))
}

/// What these VMs lose, which are behind by an amount that no site has counted.
pub(super) fn loss_of_behind(seen: &Observed, vms: &[VmRef]) -> Option<String> {
    if vms.is_empty() {
        return None;
    }
    Some(format!(
        "Data loss: every write of VM {} since its replication was stopped{}. The data is still on the disks of {}.",
        list_all(&Vec::from_iter(vms.iter().map(VmRef::to_string))),
        last_in_sync(seen, vms),
        seen.source.cluster
    ))
}

/// What `force` accepts of [`skewed`] disks.
pub(super) fn skew_warning(seen: &Observed) -> Option<String> {
    let all = skewed(seen);
    (is(seen) && seen.request.spec.force && !all.is_empty()).then(|| {
        format!(
            "Cluster {} has disks that may be from different moments: {}.",
            seen.target.cluster,
            message::by_cause(all.iter().map(|(vm, skew)| (vm, skew.to_string())))
        )
    })
}

/// `4 KiB of VM shop/db01`, for each VM.
pub(super) fn by_vm(missing: &BTreeMap<VmRef, i64>) -> Vec<String> {
    let one = |(vm, bytes): (&VmRef, &i64)| format!("{} of VM {vm}", words::bytes(*bytes));
    missing.iter().map(one).collect()
}

/// ` (last seen in sync at …)`, with the earliest time of these VMs.
pub(super) fn last_in_sync<'a>(
    seen: &Observed,
    vms: impl IntoIterator<Item = &'a VmRef>,
) -> String {
    let vms: BTreeSet<&VmRef> = vms.into_iter().collect();
    let members = seen.members.iter().filter(|m| vms.contains(&m.vm()));
    let times = members.filter_map(|m| Some(m.status.as_ref()?.last_in_sync_time.as_ref()?.0));
    let earliest = times.min();
    earliest.map_or_else(String::new, |at| {
        format!(" (last seen in sync at {})", moment(at))
    })
}

/// After a disaster this condition is the only record of which VMs lost data, so it names as many as it has room for.
fn list_all(items: &[String]) -> String {
    const ROOM: usize = 9_000;
    let mut length = 0;
    let fits = |item: &&String| {
        length += item.len() + 2;
        length <= ROOM
    };
    let shown: Vec<&str> = items.iter().take_while(fits).map(String::as_str).collect();
    match items.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
