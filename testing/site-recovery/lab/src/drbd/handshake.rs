//! How two peers connect, compare their data and disconnect.

use std::time::Duration;

use farshore_site_recovery_api::drbd::{DiskState, Role};
use tokio::time::Instant;

use super::bitmap::Bitmap;
use super::metadata::{Handshake, handshake};
use super::state::{Connection, Key, State};

impl State {
    /// Lets everything happen that is due now. Tells whether writes that wait may go on.
    pub(crate) fn settle(&mut self, now: Instant) -> bool {
        let lost = self.notice_silence(now);
        self.seek_peers(now);
        let unblocked = self.unblock();
        self.tick(now);
        self.compare(now);
        self.hear() || lost || unblocked
    }

    fn notice_silence(&mut self, now: Instant) -> bool {
        let mut lost = Vec::new();
        // Every command comes here, and looking each side up by its name would take most of an agent's time.
        let sending = self
            .resources
            .values()
            .filter(|r| self.passes(r.config.local.port));
        let mut sending = Vec::from_iter(sending.filter_map(|r| r.connection));
        sending.sort_unstable();
        let mut connections = std::mem::take(&mut self.connections);
        for (nth, (id, connection)) in (0..).zip(&mut connections) {
            connection.lag = self.stagger * nth;
            let first = sending.partition_point(|other| other < id);
            if sending.get(first + 1) == Some(id) {
                connection.silent_since = None;
                continue;
            }
            let here = connection.sides.each_ref().map(|side| {
                self.resources
                    .get(side)
                    .is_some_and(|r| r.connection == Some(*id))
            });
            let mut sides = connection
                .sides
                .iter()
                .filter_map(|s| self.resources.get(s));
            let passes = self.link_up && sides.all(|r| self.passes(r.config.local.port));

            let since = *connection.silent_since.get_or_insert(now);
            // A node that is up again refuses the packets of the life before: noticed at once.
            let refused = passes
                && connection
                    .sides
                    .iter()
                    .zip(here)
                    .all(|((place, _), here)| here || self.node_up(place));
            if refused || now >= since + self.timeout(connection) || here == [false, false] {
                lost.push(*id);
            }
        }
        self.connections = connections;
        for id in &lost {
            self.lose(*id, false);
        }
        !lost.is_empty()
    }

    /// Sides that reach each other tell of their role and disk. Tells whether one has learned that its peer is UpToDate.
    fn hear(&mut self) -> bool {
        for (key, own) in &self.resources {
            let connection = own.connection.and_then(|id| self.connections.get_mut(&id));
            if let Some(connection) = connection.filter(|c| c.silent_since.is_none()) {
                connection.heard[usize::from(connection.sides[0] != *key)] = (own.role, own.disk());
            }
        }
        let mut learned = false;
        for (key, own) in &mut self.resources {
            let connection = own.connection.and_then(|id| self.connections.get(&id));
            if let Some(connection) = connection.filter(|c| c.silent_since.is_none()) {
                let is = connection.heard_of_other(key).1 == DiskState::UpToDate;
                learned |= is && !own.peer_up_to_date;
                own.peer_up_to_date = is;
            }
        }
        learned
    }

    /// A side leaves its connection in good order: a peer that can be reached knows at once,
    /// otherwise it notices the silence.
    pub(crate) fn part(&mut self, key: &Key, goodbye: bool) {
        let Some(id) = self.resources.get(key).and_then(|r| r.connection) else {
            return;
        };
        if self.reachable_peer(key).is_some() {
            self.lose(id, goodbye);
        } else {
            self.leave(key, false, Role::Unknown);
        }
    }

    /// Ends a connection for whoever still believes in it.
    fn lose(&mut self, id: u64, goodbye: bool) {
        let Some(connection) = self.connections.remove(&id) else {
            return;
        };
        let [a, b] = &connection.sides;
        let [(role_a, _), (role_b, _)] = connection.heard;
        for (side, peer_role) in [(a, role_b), (b, role_a)] {
            if self
                .resources
                .get(side)
                .is_some_and(|r| r.connection == Some(id))
            {
                self.leave(side, goodbye, peer_role);
            }
        }
    }

    /// One side goes on without its peer.
    pub(super) fn leave(&mut self, key: &Key, goodbye: bool, peer_role: Role) {
        let generation = self.generation();
        let Some(own) = self.resources.get_mut(key) else {
            return;
        };
        (own.connection, own.peer_up_to_date) = (None, false);
        own.load.replication = None;
        own.md(|m| {
            // Without quorum they wait, and are sent again when the peer is back.
            let under_way = match own.config.strict {
                true => Default::default(),
                false => std::mem::take(&mut m.active),
            };
            // Writes under way may not have reached the peer. They are acknowledged here alone,
            // unless this side has no good data to go on with.
            if !under_way.is_empty() && m.disk != DiskState::Inconsistent {
                m.branch(generation);
            }
            for block in under_way.into_values() {
                m.dirty.set(block, block + 1);
            }
            if m.disk == DiskState::UpToDate && !m.last_primary {
                m.disk = if goodbye && peer_role == Role::Primary {
                    DiskState::Outdated
                } else {
                    DiskState::Consistent
                };
            }
        });
        self.touch(&key.0);
    }

    fn seek_peers(&mut self, now: Instant) {
        if !self.link_up {
            return;
        }
        let seeking: Vec<Key> = self
            .resources
            .iter()
            .filter(|(_, r)| r.wants_peer && r.connection.is_none())
            .filter(|(_, r)| self.passes(r.config.local.port))
            .map(|(key, _)| key.clone())
            .collect();
        for key in seeking {
            if let Some(peer) = self.answering_peer(&key) {
                self.shake_hands(&key, &peer, now);
            }
        }
    }

    /// The resource on the other side that seeks this one and agrees about addresses and ids.
    fn answering_peer(&self, key: &Key) -> Option<Key> {
        let own = self.resources.get(key)?;
        if !own.wants_peer || own.connection.is_some() {
            return None;
        }
        // The zone may call its clusters by other names than the lab does.
        let nodes = self.nodes.keys();
        let mut places = nodes.filter(|p| p.node == own.config.peer.node && **p != key.0);
        let (there, peer) = places.find_map(|place| {
            let there = (place.clone(), key.1.clone());
            let peer = self.resources.get(&there)?;
            Some((there, peer))
        })?;
        let agreed = peer.config.local == own.config.peer && peer.config.peer == own.config.local;
        (agreed && peer.wants_peer && peer.connection.is_none()).then_some(there)
    }

    fn shake_hands(&mut self, a: &Key, b: &Key, now: Instant) {
        let (Some(own), Some(peer)) = (self.resources.get(a), self.resources.get(b)) else {
            return;
        };
        let lacks_tls = |key: &Key| {
            self.nodes
                .get(&key.0)
                .is_some_and(|it| it.tls_obstacle.is_some())
        };
        if own.config.shared_secret != peer.config.shared_secret
            || own.config.tls != peer.config.tls
            || own.config.tls && (self.fails_handshakes || lacks_tls(a) || lacks_tls(b))
            || own.config.protocol != peer.config.protocol
        {
            return self.stand_alone(a, b, false);
        }
        if own.detached || peer.detached {
            return self.join(a, b, None, &Bitmap::default(), now);
        }
        // A write that failed on the peer is resynced only if the peer does not remember the connection.
        let own_is_ahead = !own.failed_on_peer.is_empty() && !peer.was_connected;
        if own_is_ahead || (!peer.failed_on_peer.is_empty() && !own.was_connected) {
            self.new_generation(if own_is_ahead { a } else { b });
            return self.shake_hands(a, b, now);
        }
        // DRBD's rule `reconnected` drops what a forced demotion has marked, although the disks differ.
        if own.was_connected
            && peer.was_connected
            && own.md(|m| m.current) == peer.md(|m| m.current)
        {
            for side in [own, peer] {
                side.md(|m| {
                    if m.crashed_primary {
                        m.dirty = Bitmap::default();
                    }
                });
            }
        }
        let mut meeting = own.md(|m| m.clone());
        let verdict = {
            let theirs = peer.md(|m| m.clone());
            let verdict = handshake(&meeting, &theirs);
            meeting.dirty.union(&theirs.dirty);
            verdict
        };
        let verdict = match verdict {
            Handshake::Unrelated => return self.stand_alone(a, b, false),
            Handshake::SplitBrain => match (own.discard_my_data, peer.discard_my_data) {
                (true, false) => Handshake::Target { full: false },
                (false, true) => Handshake::Source { full: false },
                _ => return self.stand_alone(a, b, true),
            },
            // A peer that was restarted does not get held writes sent again, but a resync.
            Handshake::Same if own.holds_writes() && !peer.was_connected => {
                Handshake::Source { full: false }
            }
            Handshake::Same if peer.holds_writes() && !own.was_connected => {
                Handshake::Target { full: false }
            }
            other => other,
        };
        let target = match verdict {
            Handshake::Target { .. } => Some(own),
            Handshake::Source { .. } => Some(peer),
            _ => None,
        };
        // Two Primaries are refused, and so is a Primary with good data that would have to give
        // it up; both go on trying (`rr-conflict retry-connect`).
        let two_primaries = own.role == Role::Primary && peer.role == Role::Primary;
        if two_primaries
            || target
                .is_some_and(|t| t.role == Role::Primary && t.disk() != DiskState::Inconsistent)
        {
            return;
        }
        for side in [a, b] {
            meeting.dirty.union(&self.activity_log(side));
        }
        self.join(a, b, Some(verdict), &meeting.dirty, now);
    }

    /// Without a verdict, one side has no disk to compare.
    fn join(&mut self, a: &Key, b: &Key, verdict: Option<Handshake>, dirty: &Bitmap, now: Instant) {
        let id = self.number();
        let blocks = [a, b]
            .iter()
            .filter_map(|k| self.resources.get(*k))
            .map(|r| r.blocks)
            .min()
            .unwrap_or(0);
        for key in [a, b] {
            if let Some(side) = self.resources.get_mut(key) {
                side.blocks = blocks;
                side.connection = Some(id);
                side.discard_my_data = false;
                side.split_brain = false;
                side.was_connected = true;
                side.md(|m| {
                    (m.crashed_primary, m.agreed_blocks) = (false, blocks);
                });
            }
        }
        self.connections.insert(
            id,
            Connection {
                sides: [a.clone(), b.clone()],
                heard: [(Role::Unknown, DiskState::DUnknown); 2],
                silent_since: None,
                lag: Duration::ZERO,
                sync: None,
                verifies_until: None,
                verify_reads: None,
                verify_step: None,
            },
        );
        match verdict {
            Some(Handshake::Source { full }) => self.begin_sync(id, a, b, full, dirty, now),
            Some(Handshake::Target { full }) => self.begin_sync(id, b, a, full, dirty, now),
            Some(_) => self.same_data(a, b),
            None => {}
        }
        self.touch(&a.0);
        self.touch(&b.0);
    }

    /// The generations agree: whoever had doubts about its data has them no more.
    fn same_data(&mut self, a: &Key, b: &Key) {
        let (Some(own), Some(peer)) = (self.resources.get(a), self.resources.get(b)) else {
            return;
        };
        if own.disk() != DiskState::Inconsistent {
            for side in [own, peer] {
                side.md(|m| {
                    assert!(m.dirty.is_empty(), "the same generation, yet blocks differ");
                    m.disk = DiskState::UpToDate;
                });
            }
        }
        // One of the two may call its data good when they part again.
        let both = own.md(|m| m.last_primary) && peer.md(|m| m.last_primary);
        if both {
            let keeper_is_own = own.role == Role::Primary || peer.role != Role::Primary;
            let other = if keeper_is_own { peer } else { own };
            other.md(|m| m.last_primary = false);
        }
    }

    fn stand_alone(&mut self, a: &Key, b: &Key, split_brain: bool) {
        for key in [a, b] {
            if let Some(side) = self.resources.get_mut(key) {
                side.wants_peer = false;
                side.discard_my_data = false;
                side.split_brain = split_brain;
            }
            self.touch(&key.0);
        }
    }
}
