//! How a node finds out whether replication to a VM's disks stopped at one moment. [`crate::drbd::skew`] has the reasoning.

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use jiff::{SignedDuration, Timestamp};

use super::super::model::ResourceState;
use super::super::skew::{Alignment, Interruption};
use super::{kernel_name, was_up_to_date};

/// Keeps the [`Interruption`] of one DRBDResource. It is shown every state of the kernel, also while the API server is
/// unreachable.
#[derive(Clone, Debug, Default)]
pub struct Watch {
    /// The kernel's resources. Empty while there is nothing to record.
    names: Vec<String>,
    /// Whether this side was promoted. After a reboot it is still the primary.
    promoted: bool,
    /// The longest time between the first and the last disconnect after the loss of a site.
    window: SignedDuration,
    /// Whether this process has seen every state since all disks were in sync.
    continuous: bool,
    /// Bytes written to the disks of a standby, at the last look.
    written: Option<i64>,
    /// Whether this process has stopped all disks together, and has let none connect since.
    stopped_together: bool,
    record: Option<Interruption>,
}

impl Watch {
    /// Continues from what an earlier process has recorded.
    pub fn new(resource: &DRBDResource) -> Self {
        Self {
            record: Interruption::of(resource),
            ..Self::default()
        }
    }

    /// Takes the disks and the timeouts of a resource.
    pub fn follow(&mut self, resource: &DRBDResource) {
        let spec = &resource.spec;
        let applies = spec.volumes.len() > 1 && was_up_to_date(resource);
        let volumes = spec.volumes.iter().filter(|_| applies);
        self.names = volumes.map(|v| kernel_name(resource, v)).collect();
        self.promoted = crate::drbd::is_promoted(resource);
        self.window = crate::drbd::time_to_notice(resource);
    }

    /// Learns that the agent has stopped all disks together, or is about to connect or promote one.
    pub fn set_stopped_together(&mut self, stopped: bool) {
        self.stopped_together = stopped;
    }

    /// What goes into the status.
    pub fn record(&self) -> Option<Interruption> {
        self.record
    }

    /// Learns from the state of the node's resources. `None` is a kernel that cannot be read.
    pub fn look(&mut self, kernel: Option<&[ResourceState]>, now: Timestamp) {
        let Some(kernel) = kernel else {
            self.continuous = false;
            return;
        };
        let own = kernel.iter().filter(|s| self.names.contains(&s.name));
        let (states, disks) = (Vec::from_iter(own), self.names.len());
        let count = |is: &dyn Fn(&ResourceState) -> bool| states.iter().filter(|s| is(s)).count();
        let role = match self.promoted || count(&|s| s.role == Role::Primary) == disks {
            true => Role::Primary,
            false => Role::Secondary,
        };
        if count(&|s| is_current(s, role)) == disks {
            (self.record, self.written, self.continuous) = (None, None, true);
            return;
        }
        if self.record.is_some_and(|record| record.role != role) {
            (self.record, self.written, self.continuous) = (None, None, false);
        }
        let record = self.record.get_or_insert(Interruption {
            since: now,
            role,
            disks: Alignment::Disconnecting,
        });
        let receiving = count(&|s| receives(s, role));
        let written = states.iter().map(|s| s.written_bytes).sum();
        let before = self.written.replace(written);
        let was_written = role != Role::Primary && before.is_some_and(|before| written > before);
        // A connection that outlasts the window has a peer that is alive, and can write at any time.
        let is_leaving = record.disks == Alignment::Disconnecting
            && receiving < disks
            && now.duration_since(record.since) <= self.window;
        // A disk that is down or being attached has not changed. One that has begun a resync is no longer Outdated.
        let has_changed = |s: &ResourceState| {
            s.disk_state >= DiskState::Inconsistent && s.disk_state != DiskState::Outdated
        };
        let stands_still = role != Role::Primary
            && (self.stopped_together || record.disks == Alignment::StoppedTogether)
            && count(&has_changed) == 0;
        record.disks = match receiving {
            0 if stands_still => Alignment::StoppedTogether,
            _ if record.disks == Alignment::Skewed || was_written => Alignment::Skewed,
            0 if self.continuous => Alignment::Aligned,
            0 => Alignment::Unobserved,
            _ if is_leaving => Alignment::Disconnecting,
            _ => Alignment::Skewed,
        };
    }
}

fn replica(state: &ResourceState, role: Role) -> DiskState {
    match role {
        Role::Primary => state.peer_disk_state,
        _ => state.disk_state,
    }
}

/// Whether writes can reach the replica.
fn receives(state: &ResourceState, role: Role) -> bool {
    state.connection_state == ConnectionState::Connected
        && replica(state, role) >= DiskState::Inconsistent
}

/// Whether the replica has every acknowledged write.
fn is_current(state: &ResourceState, role: Role) -> bool {
    // Until the bitmaps are exchanged, the target of a resync can still be UpToDate.
    let awaits = match role {
        Role::Primary => ReplicationState::WFBitMapS,
        _ => ReplicationState::WFBitMapT,
    };
    receives(state, role)
        && replica(state, role) == DiskState::UpToDate
        && state.replication_state != awaits
}
