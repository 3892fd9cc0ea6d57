//! Online verification: it marks what differs on both sides, changes no disk state, and ends with its connection.

use std::time::Duration;

use farshore_agent::kernel::KernelError;
use farshore_lab::bandwidth::Channel;
use farshore_lab::storage::BLOCK_BYTES;
use farshore_site_recovery_core::drbd::model::VerifyStep;
use tokio::time::Instant;

use super::Drbd;
use super::rates::BLOCK;
use super::state::{Key, State, refused};

/// The least that it takes.
const DURATION: Duration = Duration::from_secs(10);
const DAMAGE: [u8; BLOCK_BYTES] = [0xa5; BLOCK_BYTES];

impl Drbd {
    /// Overwrites the last blocks of a disk below DRBD. One alone could be rewritten by the guest.
    pub fn corrupt(&self, cluster: &str, minor: i32) {
        let state = self.shared.lock();
        for ((place, _), own) in &state.resources {
            if place.cluster == cluster && own.config.minor == minor {
                for block in own.blocks.saturating_sub(8)..own.blocks {
                    own.data.write(block, DAMAGE.to_vec().into());
                }
            }
        }
    }

    /// Whether a disk still has one of those blocks.
    pub fn is_corrupt(&self, cluster: &str, minor: i32) -> bool {
        let state = self.shared.lock();
        state.resources.iter().any(|((place, _), own)| {
            let mut last = own.blocks.saturating_sub(8)..own.blocks;
            place.cluster == cluster
                && own.config.minor == minor
                && last.any(|block| own.data.read(block).as_deref() == Some(&DAMAGE[..]))
        })
    }
}

impl State {
    pub(super) fn verify(&mut self, key: &Key, step: VerifyStep) -> Result<(), KernelError> {
        let own = self.resource(key)?;
        let (strict, dirty) = (own.config.strict, own.md(|m| m.dirty.clone()));
        let id = own.connection.unwrap_or_default();
        let (bytes, cap) = (own.blocks * BLOCK, self.resync_cap(key));
        let Some(connection) = self.connections.get_mut(&id) else {
            return Err(refused(
                key,
                "(-15) Need a connection to start verify or resync",
            ));
        };
        if connection.sync.is_some() || connection.verifies_until.is_some() {
            return Err(refused(
                key,
                "(-8) Can not start OV/resync since it is already active",
            ));
        }
        let resyncs = matches!(step, VerifyStep::Resync(_));
        if resyncs && strict {
            return Err(refused(key, "(-25) No quorum"));
        }
        let (peer, now) = (connection.other(key).clone(), Instant::now());
        connection.verify_step = Some(step);
        if resyncs {
            self.begin_sync(id, key, &peer, false, &dirty, now);
        } else {
            connection.verifies_until = Some(now + DURATION);
            // Only checksums cross the link.
            let disks = [key, &peer].map(|side| Channel::disks(&side.0.node));
            connection.verify_reads = self
                .bandwidth
                .as_ref()
                .map(|all| all.start(&disks, bytes, cap));
        }
        self.touch(&key.0);
        self.touch(&peer.0);
        Ok(())
    }

    /// Ends the verifications that are due.
    pub(super) fn compare(&mut self, now: Instant) {
        let mut touched = Vec::new();
        for connection in self.connections.values_mut() {
            if connection.verifies_until.is_none_or(|until| now < until) {
                continue;
            }
            let sides = connection.sides.each_ref().map(|s| self.resources.get(s));
            let ([Some(a), Some(b)], None) = (sides, connection.silent_since) else {
                connection.verifies_until = Some(now + DURATION);
                continue;
            };
            let has_more = connection
                .verify_reads
                .as_ref()
                .is_some_and(|reads| reads.left() > 0);
            if has_more && !a.detached && !b.detached {
                connection.verifies_until = Some(now + DURATION);
                continue;
            }
            (connection.verifies_until, connection.verify_reads) = (None, None);
            touched.extend(connection.sides.iter().map(|side| side.0.clone()));
            if a.detached || b.detached {
                connection.verify_step = None;
                continue;
            }
            for block in [a, b].map(|r| r.data.written(0, r.blocks)).concat() {
                let in_flight = [a, b].map(|r| r.md(|m| m.active.values().any(|at| *at == block)));
                if !in_flight.contains(&true) && a.data.read(block) != b.data.read(block) {
                    a.md(|m| m.dirty.set(block, block + 1));
                    b.md(|m| m.dirty.set(block, block + 1));
                }
            }
        }
        touched.iter().for_each(|place| self.touch(place));
    }
}
