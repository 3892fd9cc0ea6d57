//! The replication monitor: how much data of a group would be lost if its active cluster vanished
//! now, and a record of each change of the answer.
//!
//! - A VM is **in sync** while every volume is Connected and Established with both disks UpToDate,
//!   and both clusters say so, as far as they answer. Then nothing would be lost: its RPO is 0. A side whose agent is down
//!   does not answer.
//! - Bytes that are known to differ are remembered in the status until the sides are connected again.
//! - Else its RPO is the time since both sides were last seen equal. It rises until they are again.
//! - The group is `Violated` when a VM's RPO is above the objective, or a VM was never in sync;
//!   `AtRisk` when a VM is not in sync and not yet above; `Compliant` when all are in sync;
//!   `Unknown` when neither cluster answered three times in a row, and while no member has come
//!   under replication yet: nothing was promised.
//! - Every change of that word makes one RPOEvent, made before the word is stored.

mod event;
mod vm;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub use event::{KEPT, is_event_of, surplus};
use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::{Cause, Note, Problem, Seen, meta, words};
use farshore_site_recovery_api::conditions::replication as condition;
use farshore_site_recovery_api::replication_group_status::{
    ReplicationGroupStatusStatus as Status, RpoStatus, VmReplication,
};
use farshore_site_recovery_api::{
    DRBDResource, ProtectionRequest, RPOEvent, ReplicationGroupStatus, VmRef,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub use vm::is_stale;

use crate::message;
use crate::new_condition::NewCondition;
pub(crate) use vm::loss;

/// Polls without any answer after which nothing is known any more.
pub const MISSED_LIMIT: i32 = 3;

/// One poll of both clusters for one group.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The object whose status is written.
    pub monitor: ReplicationGroupStatus,
    /// The group's members.
    pub members: Vec<Arc<ProtectionRequest>>,
    /// Members of the group without a ProtectionRequest.
    pub unresolved: Vec<String>,
    /// Their DRBDResources by VM, on each cluster.
    pub clusters: BTreeMap<String, Seen<BTreeMap<VmRef, Arc<DRBDResource>>>>,
    /// Nodes that are not Ready, as cluster and name. They are read only while the other cluster is unreachable: then no
    /// peer would report their loss.
    pub lost_nodes: BTreeSet<(String, String)>,
    /// When this process polled before; None after a restart.
    pub last_poll: Option<Timestamp>,
}

/// What follows from a poll. The event is made first, then the status is written.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The new status.
    pub status: Status,
    /// The record of a change of `rpoStatus`.
    pub event: Option<RPOEvent>,
    /// The same as an Event for `kubectl describe`.
    pub notes: Vec<Note>,
    /// When to poll again.
    pub requeue: Duration,
}

/// Computes the health of a group from one poll.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let before = seen.monitor.status.clone().unwrap_or_default();
    let mut status = before.clone();
    status.observed_generation = seen.monitor.metadata.generation;
    status.last_poll_time = Some(Time(whole_second(now)));
    let unread: Vec<(&String, &Cause)> = seen
        .clusters
        .iter()
        .filter_map(|(cluster, look)| Some((cluster, look.unknown()?)))
        .collect();
    if unread.len() < seen.clusters.len() {
        status.missed_polls = None;
        look_at_vms(seen, &mut status, now);
        status.rpo_status = Some(if seen.members.iter().any(|m| crate::is_replicated(m)) {
            judge(seen, &status.vms)
        } else {
            RpoStatus::Unknown
        });
    } else {
        // What was last seen stays, until it is too old to be said. Only the RPO rises.
        let missed = before.missed_polls.unwrap_or(0).saturating_add(1);
        status.missed_polls = Some(missed.min(MISSED_LIMIT));
        let answered = seen
            .last_poll
            .or(before.last_poll_time.as_ref().map(|t| t.0));
        for vm in &mut status.vms {
            vm::age(vm, answered.filter(|_| missed == 1), now);
        }
        status.current_rpo_seconds = before.current_rpo_seconds.and(worst_rpo(&status.vms));
        if missed >= MISSED_LIMIT {
            status.rpo_status = Some(RpoStatus::Unknown);
        }
    }
    set_reachable(&mut status, seen, &unread, now);
    set_stale(&mut status, seen, now);
    set_healthy(&mut status, seen, now);
    let event = event::of_change(seen, &before, &status, now);
    let notes = Vec::from_iter(event.iter().map(|it| event::note(seen, &status, it)));
    let seconds = u64::try_from(seen.monitor.spec.polling_interval_seconds).unwrap_or(15);
    Decision {
        status,
        event,
        notes,
        requeue: Duration::from_secs(seconds.max(1)),
    }
}

/// Whether a status says more than the stored one and the passing of time. Between polls only that is written: the RPO
/// rises every second.
pub fn is_news(stored: &Status, new: &Status) -> bool {
    let timeless = |status: &Status| {
        let mut status = status.clone();
        (
            status.current_rpo_seconds,
            status.last_poll_time,
            status.missed_polls,
        ) = (None, None, None);
        for vm in &mut status.vms {
            vm.current_rpo_seconds = None;
        }
        status
    };
    new.missed_polls.is_none() && timeless(stored) != timeless(new)
}

/// The bytes that the standby of each VM is known to lack.
pub fn known_loss(monitor: &ReplicationGroupStatus) -> BTreeMap<VmRef, i64> {
    let vms = monitor.status.iter().flat_map(|s| &s.vms);
    vms.filter_map(|vm| {
        let of = VmRef::new(&vm.vm_namespace, &vm.vm_name);
        Some((
            of,
            vm.out_of_sync_bytes
                .filter(|n| *n > 0 && !vm::is_in_sync(vm))?,
        ))
    })
    .collect()
}

/// A standby that is connected reports for both sides.
fn set_stale(status: &mut Status, seen: &Observed, now: Timestamp) {
    let blind = status.missed_polls.is_some();
    let members = seen.members.iter().zip(&status.vms);
    let stale: Vec<(VmRef, String)> = members
        .filter(|(_, vm)| blind || !vm::is_connected(vm))
        .filter_map(|(member, _)| Some((member.vm(), vm::unobserved(seen, member)?)))
        .collect();
    if stale.is_empty() {
        return conditions::remove(&mut status.conditions, condition::STALE);
    }
    let since = message::since(&status.conditions, condition::STALE, Truth::True, now);
    let message = format!(
        "These values are the last known, from before {}: {}. More data may be out of sync.",
        words::moment(since),
        message::by_cause(stale)
    );
    let found = NewCondition::met(condition::PRIMARY_NOT_OBSERVED, message);
    set(status, condition::STALE, found, now);
}

fn look_at_vms(seen: &Observed, status: &mut Status, now: Timestamp) {
    let known: BTreeMap<VmRef, VmReplication> = status
        .vms
        .drain(..)
        .map(|vm| (VmRef::new(&vm.vm_namespace, &vm.vm_name), vm))
        .collect();
    status.vms = seen
        .members
        .iter()
        .map(|member| vm::look(seen, member, known.get(&member.vm()), now))
        .collect();
    let vms = &status.vms;
    status.current_rpo_seconds = worst_rpo(vms);
    let known: i64 = vms.iter().filter_map(|vm| vm.out_of_sync_bytes).sum();
    let uncounted =
        |vm: &VmReplication| vm.out_of_sync_bytes.is_none() && vm.last_in_sync_time.is_some();
    status.out_of_sync_bytes = (known > 0 || !vms.iter().any(uncounted)).then_some(known);
    status.connected_vms = Some(count(vms.iter().filter(|vm| vm::is_connected(vm))));
    status.total_vms = Some(count(vms.iter()) + i32::try_from(seen.unresolved.len()).unwrap_or(0));
}

/// A VM that was never in sync has no number, and then neither has the group.
fn worst_rpo(vms: &[VmReplication]) -> Option<i64> {
    let all: Option<Vec<i64>> = vms.iter().map(|vm| vm.current_rpo_seconds).collect();
    all.map(|all| all.into_iter().max().unwrap_or(0))
}

fn judge(seen: &Observed, vms: &[VmReplication]) -> RpoStatus {
    let objective = seen.monitor.spec.rpo_objective_seconds;
    let percent = i64::from(seen.monitor.spec.at_risk_percent);
    let Some(worst) = worst_rpo(vms).filter(|_| seen.unresolved.is_empty()) else {
        return RpoStatus::Violated;
    };
    let near = objective > 0 && worst.saturating_mul(100) > objective.saturating_mul(percent);
    if worst > objective {
        RpoStatus::Violated
    } else if near || vms.iter().any(|v| !vm::is_in_sync(v)) {
        RpoStatus::AtRisk
    } else {
        RpoStatus::Compliant
    }
}

/// The type of a condition that is False while this cluster cannot be read, and absent otherwise.
pub fn reachable_condition(cluster: &str) -> String {
    format!("{}.{cluster}", condition::REACHABLE)
}

fn set_reachable(
    status: &mut Status,
    seen: &Observed,
    unread: &[(&String, &Cause)],
    now: Timestamp,
) {
    let found = if unread.is_empty() {
        NewCondition::met("BothAnswer", "Both clusters are reachable.")
    } else {
        let fact = match unread.len() < seen.clusters.len() {
            true => "These values come from one cluster only",
            false => "These values are stale",
        };
        let cause = words::list_by(unread, |(cluster, why)| words::unavailable(cluster, why));
        let problem = Problem::new(fact, cause).run(format!(
            "kubectl -n {} describe protectionzone",
            namespace(seen)
        ));
        NewCondition::unmet("ClusterUnreachable", problem.to_string())
    };
    set(status, condition::REACHABLE, found, now);
    for (cluster, look) in &seen.clusters {
        let (all, generation) = (&mut status.conditions, status.observed_generation);
        crate::zone::access::report_rejection(all, cluster, look.unknown(), generation, now);
        let type_ = reachable_condition(cluster);
        if look.unknown().is_some() {
            let message = format!("Cannot read cluster {cluster}.");
            let found = NewCondition::unmet("ClusterUnreachable", message);
            set(status, &type_, found, now);
        } else {
            conditions::remove(&mut status.conditions, &type_);
        }
    }
}

fn set_healthy(status: &mut Status, seen: &Observed, now: Timestamp) {
    let behind = status.vms.iter().filter(|vm| !vm::is_in_sync(vm));
    let behind: Vec<_> = behind
        .map(|vm| (format!("{}/{}", vm.vm_namespace, vm.vm_name), vm::state(vm)))
        .collect();
    let mut late = Vec::from_iter((!behind.is_empty()).then(|| message::by_cause(behind)));
    late.extend(
        seen.unresolved
            .iter()
            .map(|m| format!("{m} (not protected)")),
    );
    let found = match status.rpo_status {
        Some(RpoStatus::Unknown) if status.missed_polls.is_none() => {
            let message = format!(
                "No member of the group is protected yet. Run: kubectl -n {} get protectionrequests",
                namespace(seen)
            );
            NewCondition::unknown(condition::NO_PROTECTED_MEMBERS, message)
        }
        None | Some(RpoStatus::Unknown) => {
            let message = "Neither cluster can be read. The last values may be stale.".to_string();
            NewCondition::unknown("ClusterUnreachable", message)
        }
        // The last verdict stands as long as `rpoStatus` does.
        Some(_) if status.missed_polls.is_some() => return,
        Some(_) if late.is_empty() => NewCondition::met("InSync", "Every VM is in sync."),
        Some(_) => {
            let message = format!(
                "Not in sync: {}. Run: kubectl -n {} get protectionrequests",
                words::list(&late),
                namespace(seen)
            );
            NewCondition::unmet("NotInSync", message)
        }
    };
    set(status, condition::HEALTHY, found, now);
}

fn set(status: &mut Status, type_: &str, found: NewCondition, now: Timestamp) {
    let generation = status.observed_generation;
    found.set(&mut status.conditions, type_, generation, now);
}

fn namespace(seen: &Observed) -> &str {
    meta::namespace(&seen.monitor.metadata)
}

fn count<T>(items: impl Iterator<Item = T>) -> i32 {
    i32::try_from(items.count()).unwrap_or(i32::MAX)
}
