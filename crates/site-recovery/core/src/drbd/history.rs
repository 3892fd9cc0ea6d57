//! What a node has to remember of a resource, because DRBD's status does not show it.
//!
//! A side that has lost its peer goes on calling its data UpToDate, and DRBD would promote it, although the peer may
//! have written since. So only the side that was Primary last is believed; the other is Consistent, which
//! [`roles`](super::node::roles) promotes in an unplanned failover alone. A history that is lost errs that way too.
//!
//! A split brain is told once, by an event. After that it looks like any disconnect.

use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use serde::{Deserialize, Serialize};

use super::model::ResourceState;

/// The past of one resource on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct History {
    /// Whether this side was Primary after the peer was, as far as it has seen.
    pub last_primary: bool,
    /// Whether a split brain was found, and nothing was done about it since.
    pub split_brain: bool,
}

impl History {
    /// Learns from a state as the kernel tells it, and gives what is true of the resource.
    pub fn interpret(&mut self, mut state: ResourceState) -> ResourceState {
        // 8.4 says Connected before the two have compared their data, and also where that ends in a split brain.
        if state.connection_state == ConnectionState::Connected
            && state.replication_state == ReplicationState::Off
        {
            state.connection_state = ConnectionState::Connecting;
        }
        let connected = state.connection_state == ConnectionState::Connected;
        if !connected {
            // What the peer was when it left is no news of it.
            (state.peer_role, state.peer_disk_state) = (Role::Unknown, DiskState::DUnknown);
        }
        let is_behind = matches!(
            state.disk_state,
            DiskState::Inconsistent | DiskState::Outdated
        );
        if state.role == Role::Primary {
            // One that has lost its disk writes to the peer alone, and cannot note that in its metadata.
            self.last_primary = state.disk_state >= DiskState::Inconsistent;
        } else if state.peer_role == Role::Primary || is_behind {
            self.last_primary = false;
        }
        if !connected && !self.last_primary && state.disk_state == DiskState::UpToDate {
            state.disk_state = DiskState::Consistent;
        }
        self.split_brain &= !connected;
        state.split_brain = self.split_brain;
        state
    }
}
