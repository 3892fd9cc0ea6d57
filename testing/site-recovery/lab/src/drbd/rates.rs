//! How long copies take in the profile production, and what guests write besides their numbered blocks.
//!
//! Every disk counts as full of data, so checksums save no time. Only byte counts move.

use std::time::Duration;

use farshore_lab::bandwidth::{Bandwidth, Channel, Transfer};
use farshore_lab::profile::{MIB, Profile};
use farshore_lab::storage::BLOCK_BYTES;
use tokio::time::Instant;

use super::Drbd;
use super::bitmap::Bitmap;
use super::state::{Key, State};

pub(super) const BLOCK: u64 = BLOCK_BYTES as u64;
/// `DRBD_SYNC_MARK_STEP`: how often a resync reports its progress.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// DRBD takes a disk for busy after 64 sectors of other I/O. Above this rate, it does so in each of its turns of 100 ms.
const BUSY_RATE: u64 = 64 * 512 * 10;
/// What the activity log covers with the agent's `al-extents`.
const ACTIVITY_LOG_BLOCKS: u64 = 6007 * 4 * MIB / BLOCK;

impl Drbd {
    /// The same with the rates of a profile. A quick one keeps those of its options.
    #[must_use]
    pub fn with_profile(self, profile: Profile, bandwidth: &Bandwidth) -> Self {
        if !profile.is_quick() {
            self.shared.lock().bandwidth = Some(bandwidth.clone());
            self.set_guest_write_rate(profile.figures().guest_write_rate);
        }
        self
    }

    /// The bytes that resyncs have found to differ. With checksums, DRBD sends only those.
    pub fn resynced_bytes(&self) -> u64 {
        self.shared.lock().resynced_blocks * BLOCK
    }

    /// How many resyncs have gone through a whole disk.
    pub fn full_syncs(&self) -> u64 {
        self.shared.lock().full_syncs
    }

    /// Sets the bytes per second that guests write to each replicated disk, in the profile production.
    pub fn set_guest_write_rate(&self, rate: u64) {
        self.shared.lock().guest_write_rate = rate;
    }
}

impl State {
    /// What a write to this side passes: its disks and, while it is connected, the link and the peer's disks.
    pub(super) fn write_path(&self, key: &Key) -> Vec<Channel> {
        let mut path = vec![Channel::disks(&key.0.node)];
        if let Some((peer, _)) = self.peer_key(key) {
            path.push(Channel::link_from(&key.0.cluster));
            path.push(Channel::disks(&peer.node));
        }
        path
    }

    /// Starts a transfer, unless the profile is quick.
    pub(super) fn transfer(
        &self,
        path: &[Channel],
        bytes: u64,
        cap: Option<u64>,
    ) -> Option<Transfer> {
        Some(self.bandwidth.as_ref()?.start(path, bytes, cap))
    }

    /// The limit of a resync or a verification: `c-max-rate`, and `c-min-rate` while a guest keeps the disk busy.
    /// `requester` is the target of a resync, or the side that verifies. Zero turns either setting off.
    pub(super) fn resync_cap(&self, requester: &Key) -> Option<u64> {
        let own = self.resources.get(requester)?;
        let mut sides = [own].into_iter().chain(self.reachable_peer(requester));
        let is_busy = self.guest_write_rate > BUSY_RATE && sides.any(|r| r.load.counted.is_some());
        let rate = &own.config.resync_rate;
        let limits = [rate.max_kibps, if is_busy { rate.min_kibps } else { 0 }];
        let kibps = limits.into_iter().filter(|kibps| *kibps > 0).min()?;
        Some(kibps.unsigned_abs().saturating_mul(1024))
    }

    /// The blocks that a resync must also cover because this side crashed as Primary.
    pub(super) fn activity_log(&self, key: &Key) -> Bitmap {
        match self.resources.get(key) {
            Some(own) if self.guest_write_rate > 0 && own.md(|m| m.crashed_primary) => {
                Bitmap::all(own.blocks.min(ACTIVITY_LOG_BLOCKS))
            }
            _ => Bitmap::default(),
        }
    }

    /// Counts the guest's load up to a write that goes to the peer.
    pub(super) fn replicate_load(&mut self, key: &Key) {
        let Some(bandwidth) = &self.bandwidth else {
            return;
        };
        let (path, rate) = (self.write_path(key), Some(self.guest_write_rate));
        if let Some(own) = self.resources.get_mut(key) {
            own.load.counted = Some(Instant::now());
            let start = || bandwidth.start(&path, u64::MAX, rate);
            own.load.replication.get_or_insert_with(start).set_cap(rate);
        }
    }

    /// Marks the guest's load up to a write that the peer misses. It is sequential, which keeps the bitmap small.
    pub(super) fn mark_load(&mut self, key: &Key) {
        let (now, rate) = (Instant::now(), self.guest_write_rate);
        let Some(own) = self.resources.get_mut(key) else {
            return;
        };
        let elapsed = now - own.load.counted.replace(now).unwrap_or(now);
        let blocks = rate * elapsed.as_millis() as u64 / 1000 / BLOCK;
        let from = own.load.next_block;
        let to = own.blocks.min(from + blocks);
        own.load.next_block = to % own.blocks.max(1);
        own.md(|m| m.dirty.set(from, to));
    }
}
