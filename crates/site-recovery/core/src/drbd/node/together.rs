//! A standby that leaves its primary for a pause, a drain or a move stops all its disks at one moment. An unplanned failover
//! can then start from them: see [`crate::drbd::skew`].

use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};

use super::super::model::ResourceState;
use super::super::skew::{Alignment, Interruption};
use super::{Observed, Step, kernel_name};

/// Whether a disk has every write of its peer, and gets the next.
pub(super) fn is_in_sync(state: &ResourceState) -> bool {
    state.connection_state == ConnectionState::Connected
        && state.replication_state == ReplicationState::Established
        && state.disk_state == DiskState::UpToDate
}

/// The step that comes before a standby is disconnected or taken down, if it has several disks and all are in sync.
pub(super) fn stop(seen: &Observed) -> Option<Step> {
    let spec = &seen.resource.spec;
    if spec.role == Role::Primary || spec.volumes.len() < 2 || seen.options().strict {
        return None;
    }
    let names = Vec::from_iter(spec.volumes.iter().map(|v| kernel_name(&seen.resource, v)));
    // The step does not ask the primary, whose VM would freeze under quorum or without a disk of its own.
    let may_leave = |name: &String| {
        let has_quorum = seen.applied.get(name).is_some_and(|it| it.config.strict);
        let is_spare = |state: &ResourceState| {
            state.role == Role::Secondary
                && state.term.is_none()
                && state.peer_disk_state == DiskState::UpToDate
                && is_in_sync(state)
        };
        !has_quorum && seen.kernel.get(name).is_some_and(is_spare)
    };
    if !names.iter().all(may_leave) {
        return None;
    }
    Some(Step::StopTogether(names))
}

/// Whether the disks were stopped together, and only this process knows it.
pub(super) fn is_unreported(seen: &Observed) -> bool {
    let tells = |record: Option<Interruption>| {
        record.is_some_and(|it| it.disks == Alignment::StoppedTogether)
    };
    tells(seen.interruption) && !tells(Interruption::of(&seen.resource))
}
