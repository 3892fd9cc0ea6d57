//! States that DRBD should pass through at once, and can stay in for good.
//!
//! - A resync has copied everything and does not end. Seen with DRBD 8.4.11: the target is UpToDate and Established, and
//!   the source stays SyncSource at 100 %. The VM would never count as protected. Only a new handshake lets the two
//!   compare their states again.
//! - A disk that is attached while connected stays Negotiating. DRBD 9.3.3 tells the peer first, and ignores an answer that
//!   arrives before its own change of state. A Primary then holds all I/O.

use std::time::Duration;

use farshore_common::Note;
use farshore_site_recovery_api::drbd::{DiskState, ReplicationState};
use jiff::{SignedDuration, Timestamp};

use super::super::model::{ResourceConfig, ResourceState};
use super::{Observed, Plan, SLOW, Step};

/// A resync ends within milliseconds of its last block.
const STALL_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);
/// An attach takes one round trip. A guest's I/O waits meanwhile.
const ATTACH_TIMEOUT: SignedDuration = SignedDuration::from_secs(5);

/// Whether a resource is in one of these states.
pub fn is_suspect(state: &ResourceState) -> bool {
    is_drained(state) || state.disk_state == DiskState::Negotiating
}

/// Whether this is the source of a resync with nothing left to send.
fn is_drained(state: &ResourceState) -> bool {
    state.replication_state == ReplicationState::SyncSource && state.out_of_sync_bytes == 0
}

pub(super) fn reconnect(seen: &Observed, wanted: ResourceConfig, now: Timestamp, plan: &mut Plan) {
    let is_resync = seen.kernel.get(&wanted.name).is_some_and(is_drained);
    let Some(since) = seen.stalled_since.get(&wanted.name).filter(|_| is_resync) else {
        return;
    };
    if now.duration_since(*since) >= STALL_TIMEOUT {
        let message = format!(
            "Reconnecting {}: its resync has had nothing left to send for {} s but has not finished. The VM keeps running.",
            wanted.name,
            STALL_TIMEOUT.as_secs()
        );
        plan.warning = Some(Note::warning("ResyncStalled", message));
        plan.steps
            .extend([Step::Disconnect(wanted.name.clone()), Step::Adjust(wanted)]);
    }
    plan.again(SLOW);
}

/// Detaches the disks that have stayed Negotiating, so that they are attached again. Returns whether there are any.
///
/// A disconnect would end that state too, but leaves the old data attached, with no peer to say that it is old.
pub(super) fn abort_attach(seen: &Observed, now: Timestamp, plan: &mut Plan) -> bool {
    let negotiating = (seen.kernel.values()).filter(|s| s.disk_state == DiskState::Negotiating);
    let mut stalled = Vec::new();
    for state in negotiating {
        plan.again(Duration::from_secs(1));
        let since = seen.stalled_since.get(&state.name);
        if since.is_some_and(|since| now.duration_since(*since) >= ATTACH_TIMEOUT) {
            stalled.push(state.name.clone());
        }
    }
    if stalled.is_empty() {
        return false;
    }
    let message = format!(
        "Attaching the disk of {} again: DRBD has not finished comparing it with the peer's. A VM on this node waits for its I/O until then.",
        stalled.join(", ")
    );
    plan.warning = Some(Note::warning("AttachStalled", message));
    plan.steps.extend(stalled.into_iter().map(Step::Detach));
    true
}
