//! A disk that fails below DRBD (`on-io-error detach`).

use farshore_site_recovery_api::drbd::{DiskState, Role};

use super::state::{Key, State};

impl State {
    /// Whether a write to this resource's disk fails.
    pub(super) fn fails(&self, key: &Key) -> bool {
        let own = self.resources.get(key);
        own.is_some_and(|r| self.failing.contains(&(key.0.clone(), r.config.minor)))
    }

    /// The other end of the connection that a side believes in.
    pub(super) fn peer_key(&self, key: &Key) -> Option<Key> {
        let id = self.resources.get(key)?.connection?;
        Some(self.connections.get(&id)?.other(key).clone())
    }

    /// Gives up the disk after a write to this block has failed. The write is acknowledged if the other side has it.
    pub(super) fn detach(&mut self, key: &Key, block: u64) {
        let (generation, peer_key) = (self.generation(), self.peer_key(key));
        let Some(own) = self.resources.get_mut(key) else {
            return;
        };
        own.detached = true;
        if let Some(connection) = own.connection.and_then(|id| self.connections.get_mut(&id)) {
            connection.sync = None;
        }
        self.touch(&key.0);
        let Some((peer, peer_key)) = peer_key.and_then(|k| Some((self.resources.get_mut(&k)?, k)))
        else {
            return;
        };
        // A Primary refuses the change that would take its quorum. It leaves in the same generation.
        let needs_it = peer.config.strict && peer.config.two_copies && !peer.lacks_quorum();
        let refuses = peer.role == Role::Primary && needs_it;
        if refuses {
            peer.wants_peer = false;
            peer.failed_on_peer.push(block);
            self.part(&peer_key, false);
        } else {
            peer.md(|m| {
                m.branch(generation);
                m.dirty.set(block, block + 1);
            });
        }
        self.touch(&peer_key.0);
    }

    /// Attaches the disk again, and compares it with the peer's. One that still fails does so at the next write.
    pub(super) fn reattach(&mut self, key: &Key) {
        let Some(own) = self.resources.get_mut(key).filter(|r| r.detached) else {
            return;
        };
        own.detached = false;
        let is_primary = own.role == Role::Primary;
        own.md(|m| {
            m.disk = m.disk.min(match is_primary {
                true => DiskState::Inconsistent,
                false => DiskState::Outdated,
            });
        });
        self.part(key, false);
        self.touch(&key.0);
    }

    /// Begins a new generation, in which the peer lacks the writes that failed on it.
    pub(super) fn new_generation(&mut self, key: &Key) {
        let generation = self.generation();
        let Some(own) = self.resources.get_mut(key) else {
            return;
        };
        let failed = std::mem::take(&mut own.failed_on_peer);
        own.md(|m| {
            m.branch(generation);
            failed.into_iter().for_each(|b| m.dirty.set(b, b + 1));
        });
    }
}
