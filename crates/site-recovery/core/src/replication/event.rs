//! RPOEvents: one immutable record for each change of a group's `rpoStatus`.
//!
//! The record is created before the status is stored. Its name ends with a hash over the stored
//! status that it leaves, so a process that died between the two finds the record again and neither
//! loses nor doubles it.

use std::collections::BTreeMap;

use farshore_common::conditions::whole_second;
use farshore_common::{Note, meta, words};
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::replication_group_status::{
    ReplicationGroupStatusStatus as Status, RpoStatus,
};
use farshore_site_recovery_api::rpo_event::{RPOEventSpec, RpoEventType};
use farshore_site_recovery_api::{RPOEvent, ReplicationGroupStatus};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use sha2::{Digest, Sha256};

use super::{Observed, vm};

/// Records kept for each group.
pub const KEPT: usize = 500;
const HASH: usize = 5;

/// The record of the change between two statuses, if `rpoStatus` changed. A group that begins
/// Compliant has nothing to tell.
pub(super) fn of_change(
    seen: &Observed,
    before: &Status,
    after: &Status,
    now: Timestamp,
) -> Option<RPOEvent> {
    let monitor = &seen.monitor;
    let new = after.rpo_status?;
    if before.rpo_status == Some(new)
        || (before.rpo_status.is_none() && new == RpoStatus::Compliant)
    {
        return None;
    }
    let previous = before.rpo_status.unwrap_or(RpoStatus::Unknown);
    if previous == new {
        return None;
    }
    let group = &monitor.spec.protection_group_ref.name;
    let moment = whole_second(now);
    let affected: Vec<String> = after
        .vms
        .iter()
        .filter(|v| !vm::is_in_sync(v))
        .map(|v| format!("{}/{}", v.vm_namespace, v.vm_name))
        .collect();
    let spec = RPOEventSpec {
        protection_group: group.clone(),
        replication_group_status: monitor.metadata.name.clone().unwrap_or_default(),
        previous_status: previous,
        new_status: new,
        event_type: type_of(previous, new),
        timestamp: Time(moment),
        current_rpo_seconds: after.current_rpo_seconds,
        rpo_objective_seconds: monitor.spec.rpo_objective_seconds,
        out_of_sync_bytes: after.out_of_sync_bytes,
        message: sentence(seen, previous, new, after, &affected),
        affected_vms: affected,
    };
    let stamp: String = moment
        .to_string()
        .chars()
        .filter(char::is_ascii_digit)
        .take(14)
        .collect();
    let name = format!(
        "{}-{stamp}-{}",
        group.chars().take(200).collect::<String>(),
        key(monitor, before, new)
    );
    let mut event = RPOEvent::new(&name, spec);
    let mut of = BTreeMap::new();
    let own = monitor.metadata.labels.as_ref();
    let zone = own.and_then(|l| l.get(labels::ZONE));
    of.extend(zone.map(|z| (labels::ZONE.to_string(), z.clone())));
    of.insert(labels::PROTECTION_GROUP.into(), group.clone());
    event.metadata = ObjectMeta {
        name: Some(name),
        namespace: monitor.metadata.namespace.clone(),
        labels: Some(of),
        // No owner: the record outlives its group, for whoever has to account for it.
        ..ObjectMeta::default()
    };
    Some(event)
}

/// The note of a record. What a test failover causes is recorded too, but it is expected, and so no warning.
pub(super) fn note(seen: &Observed, after: &Status, event: &RPOEvent) -> Note {
    let (reason, message) = (event.spec.event_type.as_str(), &event.spec.message);
    match event.spec.new_status {
        RpoStatus::Compliant => Note::normal(reason, message),
        RpoStatus::AtRisk | RpoStatus::Violated
            if is_tested(seen, after, event.spec.timestamp.0) =>
        {
            let cause = "A test failover holds replication for its snapshots.";
            Note::normal(reason, format!("{message} {cause}"))
        }
        _ => Note::warning(reason, message),
    }
}

/// Whether a test failover holds replication, and each VM that it does not hold is in sync or catching up.
fn is_tested(seen: &Observed, after: &Status, now: Timestamp) -> bool {
    let mut all = seen.members.iter().zip(&after.vms);
    seen.unresolved.is_empty()
        && seen
            .members
            .iter()
            .any(|m| vm::is_held_for_snapshots(seen, m, now))
        && all.all(|(m, state)| vm::is_held_for_snapshots(seen, m, now) || vm::is_connected(state))
}

/// Whether an existing record is that of the same change: it was made before the process died.
pub fn is_event_of(existing: &str, event: &RPOEvent) -> bool {
    let suffix = |name: &str| name.rsplit('-').next().map(ToString::to_string);
    let name = meta::name(&event.metadata);
    suffix(existing) == suffix(name)
}

/// Names of the oldest records above the number that is kept.
pub fn surplus(events: &[RPOEvent]) -> Vec<String> {
    let mut all: Vec<(Timestamp, &str)> = events
        .iter()
        .map(|e| (e.spec.timestamp.0, meta::name(&e.metadata)))
        .collect();
    all.sort();
    let over = all.len().saturating_sub(KEPT);
    all.into_iter()
        .take(over)
        .map(|(_, name)| name.to_string())
        .collect()
}

fn type_of(previous: RpoStatus, new: RpoStatus) -> RpoEventType {
    match (previous, new) {
        (_, RpoStatus::Violated) => RpoEventType::RPOViolated,
        (_, RpoStatus::AtRisk) => RpoEventType::RPOAtRisk,
        (_, RpoStatus::Unknown) => RpoEventType::ReplicationLost,
        (RpoStatus::Unknown, RpoStatus::Compliant) => RpoEventType::ReplicationRestored,
        (_, RpoStatus::Compliant) => RpoEventType::RPORecovered,
    }
}

fn sentence(
    seen: &Observed,
    previous: RpoStatus,
    new: RpoStatus,
    after: &Status,
    affected: &[String],
) -> String {
    let monitor = &seen.monitor;
    let group = &monitor.spec.protection_group_ref.name;
    let missing = &seen.unresolved;
    let rpo = match after.current_rpo_seconds {
        _ if after.vms.is_empty() => "no VM is protected".into(),
        _ if !missing.is_empty() => format!("RPO unknown ({} not found)", words::list(missing)),
        Some(seconds) => format!("RPO {seconds} s"),
        None => "RPO unknown (a VM was never in sync)".into(),
    };
    let bytes = after
        .out_of_sync_bytes
        .map_or("an unknown amount".into(), words::bytes);
    let who = if affected.is_empty() {
        let which = if missing.is_empty() {
            "every VM"
        } else {
            "every other VM"
        };
        format!("{which} in sync")
    } else {
        format!("not in sync: VM {}", words::list(affected))
    };
    format!(
        "ProtectionGroup {group} went from {previous} to {new}: {rpo}, objective {} s, {bytes} out of sync, {who}.",
        monitor.spec.rpo_objective_seconds
    )
}

/// Five characters over the stored status that the change leaves, and the new word.
fn key(monitor: &ReplicationGroupStatus, before: &Status, new: RpoStatus) -> String {
    const ALPHABET: &[u8; 36] = b"abcdefghijklmnopqrstuvwxyz0123456789";
    let stored = before.last_poll_time.as_ref().map(|t| t.0.as_second());
    let uid = monitor.metadata.uid.as_deref().unwrap_or_default();
    let digest = Sha256::digest(format!("{uid}/{stored:?}/{:?}/{new}", before.rpo_status));
    digest
        .iter()
        .take(HASH)
        .map(|b| char::from(ALPHABET[usize::from(*b) % ALPHABET.len()]))
        .collect()
}
