//! A resync that has copied everything and does not end.
//!
//! Seen with DRBD 8.4.11: the target is UpToDate and Established, and the source stays SyncSource at 100 % for good. The
//! VM would never count as protected. Only a new handshake lets the two compare their states again.

use farshore_common::Note;
use farshore_site_recovery_api::drbd::ReplicationState;
use jiff::{SignedDuration, Timestamp};

use super::super::model::{ResourceConfig, ResourceState};
use super::{Observed, Plan, SLOW, Step};

/// A resync ends within milliseconds of its last block.
const STALL_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// Whether this is the source of a resync with nothing left to send.
pub fn is_drained(state: &ResourceState) -> bool {
    state.replication_state == ReplicationState::SyncSource && state.out_of_sync_bytes == 0
}

pub(super) fn reconnect(seen: &Observed, wanted: ResourceConfig, now: Timestamp, plan: &mut Plan) {
    let Some(since) = seen.drained_since.get(&wanted.name) else {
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
