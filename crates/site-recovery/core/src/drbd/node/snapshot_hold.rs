//! Replication to a standby is held for a moment, so that snapshots of its disks fit together
//! (`spec.heldUntil`).
//!
//! What is promised: while `status.heldUntil` has the value that spec asks for, no write reaches any of the disks, and
//! all of them show one moment. So all volumes stop at once or none does, the status says it only after, and it is
//! taken back before replication goes on. A process that finds a hold that it did not carry out itself ends it.

use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::super::model::ResourceState;
use super::{Observed, kernel_name, together};

/// What a hold comes to now.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum SnapshotHold {
    /// Nothing is held, or nothing can be: everything goes its way.
    None,
    /// All volumes are to stop now.
    Begin(Time),
    /// All volumes stand still.
    Standing(Time),
    /// It is over: the status must say so before anything moves.
    End,
}

pub(super) fn of(seen: &Observed, now: Timestamp) -> SnapshotHold {
    let spec = &seen.resource.spec;
    let asked = spec
        .held_until
        .as_ref()
        .filter(|t| t.0 > now && spec.role != Role::Primary && !spec.paused);
    let states: Vec<Option<&ResourceState>> = spec
        .volumes
        .iter()
        .map(|v| seen.kernel.get(&kernel_name(&seen.resource, v)))
        .collect();
    let all = |is: fn(&ResourceState) -> bool| states.iter().all(|s| s.is_some_and(is));
    let apart = all(|s| s.connection_state == ConnectionState::StandAlone);
    if let Some(asked) = asked
        && seen.held.as_ref() == Some(asked)
        && apart
    {
        return SnapshotHold::Standing(asked.clone());
    }
    if seen
        .resource
        .status
        .as_ref()
        .is_some_and(|s| s.held_until.is_some())
    {
        return SnapshotHold::End;
    }
    let whole = all(together::is_in_sync);
    match asked {
        // The witness releases the primary first.
        Some(asked) if whole && seen.term().is_none() => SnapshotHold::Begin(asked.clone()),
        _ => SnapshotHold::None,
    }
}
