//! Synchronisation: at each tick, the first dirty blocks go from source to target.

use std::time::Duration;

use farshore_site_recovery_api::drbd::DiskState;
use tokio::time::Instant;

use super::bitmap::Bitmap;
use super::metadata::{Handshake, handshake};
use super::rates::{BLOCK, REPORT_INTERVAL};
use super::state::{Key, Resync, State, percent};

const TICK: Duration = Duration::from_millis(100);

impl State {
    pub(crate) fn begin_sync(
        &mut self,
        id: u64,
        source: &Key,
        target: &Key,
        full: bool,
        dirty: &Bitmap,
        now: Instant,
    ) {
        let generation = self.generation();
        let is_whole = |blocks| dirty.count() == Bitmap::all(blocks).count();
        let blocks = self.resources.get(source).map(|it| it.blocks);
        self.full_syncs += u64::from(full || blocks.is_some_and(is_whole));
        let (Some(from), Some(to)) = (self.resources.get(source), self.resources.get(target))
        else {
            return;
        };
        let mut dirty = if full {
            Bitmap::all(from.blocks)
        } else {
            dirty.clone()
        };
        let blocked = from.holds_writes();
        if blocked {
            from.md(|m| m.active.values().for_each(|b| dirty.set(*b, b + 1)));
        }
        let before = to.disk();
        let total = dirty.count();
        from.md(|m| {
            m.begin_source(generation);
            m.disk = DiskState::UpToDate;
            m.dirty = dirty.clone();
        });
        to.md(|m| {
            m.begin_target(generation);
            if blocked {
                m.disk = before.min(DiskState::Outdated);
            }
            m.dirty = dirty;
            m.last_primary = false;
        });
        // The target may be a Primary that was cut off without good data of its own.
        let target_is_primary = to.role == farshore_site_recovery_api::drbd::Role::Primary;
        from.md(|m| m.last_primary = !target_is_primary);
        to.md(|m| m.last_primary = target_is_primary);
        let transfer = self.transfer(
            &self.write_path(source),
            total * BLOCK,
            self.resync_cap(target),
        );
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.sync = Some(Resync {
                source: source.clone(),
                total,
                next: now + TICK,
                transfer,
                blocked,
            });
        }
        if total == 0 {
            self.finish_sync(id);
        }
    }

    /// The identifiers of two connected sides changed: starts the sync that they ask for.
    pub(crate) fn sync_as_they_met(&mut self, key: &Key) {
        let Some(id) = self.resources.get(key).and_then(|r| r.connection) else {
            return;
        };
        let Some(peer) = self.connections.get(&id).map(|c| c.other(key).clone()) else {
            return;
        };
        let (Some(a), Some(b)) = (self.resources.get(key), self.resources.get(&peer)) else {
            return;
        };
        let own = a.md(|m| m.clone());
        if let Handshake::Source { full } = b.md(|theirs| handshake(&own, theirs)) {
            self.begin_sync(id, key, &peer, full, &own.dirty, Instant::now());
        }
    }

    /// Begins each resync whose source has quorum again. Its held writes are acknowledged, and reach the peer by the resync.
    /// Tells whether there was one.
    pub(crate) fn unblock(&mut self) -> bool {
        let mut touched = Vec::new();
        for connection in self.connections.values_mut() {
            let Some(sync) = connection.sync.as_mut().filter(|s| s.blocked) else {
                continue;
            };
            let source = self.resources.get(&sync.source);
            let Some(from) = source.filter(|from| !from.holds_writes()) else {
                continue;
            };
            from.md(|m| m.active.clear());
            sync.blocked = false;
            let source = sync.source.clone();
            if let Some(to) = self.resources.get(connection.other(&source)) {
                to.md(|m| m.disk = DiskState::Inconsistent);
            }
            touched.extend(connection.sides.iter().map(|side| side.0.clone()));
        }
        touched.iter().for_each(|place| self.touch(place));
        !touched.is_empty()
    }

    /// Moves every sync on that is due.
    pub(crate) fn tick(&mut self, now: Instant) {
        let due: Vec<u64> = self
            .connections
            .iter()
            .filter(|(_, c)| c.sync.as_ref().is_some_and(|s| now >= s.next))
            .map(|(id, _)| *id)
            .collect();
        for id in due {
            if let Some(budget) = self.budget(id) {
                self.copy(id, budget);
            }
            let interval = self.adjust_transfer(id).unwrap_or(TICK);
            if let Some(sync) = self.connections.get_mut(&id).and_then(|c| c.sync.as_mut()) {
                sync.next = now + interval;
            }
        }
    }

    /// The blocks that a sync has moved since its last tick; none if its peer is unreachable.
    fn budget(&self, id: u64) -> Option<u64> {
        let connection = self.connections.get(&id)?;
        let blocks = match &connection.sync.as_ref()?.transfer {
            Some(transfer) => transfer.take().div_ceil(BLOCK),
            None => (self.options.sync_bytes_per_second / 10 / BLOCK).max(1),
        };
        connection.silent_since.is_none().then_some(blocks)
    }

    /// Makes a sync's transfer follow the bitmap, the link and the settings. Returns the time until its next tick.
    fn adjust_transfer(&self, id: u64) -> Option<Duration> {
        let connection = self.connections.get(&id)?;
        let sync = connection.sync.as_ref()?;
        let transfer = sync.transfer.as_ref()?;
        transfer.set_paused(sync.blocked || connection.silent_since.is_some());
        transfer.set_cap(self.resync_cap(connection.other(&sync.source)));
        transfer.set_left(self.resources.get(&sync.source)?.md(|m| m.dirty.count()) * BLOCK);
        let left = transfer.time_left().unwrap_or(REPORT_INTERVAL);
        Some(left.clamp(TICK, REPORT_INTERVAL))
    }

    fn copy(&mut self, id: u64, mut budget: u64) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let Some(sync) = &connection.sync else {
            return;
        };
        let (total, reports_each_tick) = (sync.total, sync.transfer.is_some());
        let (source, target) = (sync.source.clone(), connection.other(&sync.source).clone());
        let (Some(from), Some(to)) = (self.resources.get(&source), self.resources.get(&target))
        else {
            return;
        };
        if sync.blocked {
            return;
        }
        if let Some((block, _)) = from.md(|m| m.dirty.first()).filter(|_| self.fails(&target)) {
            return self.detach(&target, block);
        }
        let mut copied = 0;
        let before = percent(total, from.md(|m| m.dirty.count()));
        while budget > 0 {
            let Some((start, end)) = from.md(|m| m.dirty.first()) else {
                break;
            };
            let end = end.min(start + budget);
            budget -= end - start;
            copied += end - start;
            let mut blocks = from.data.written(start, end);
            blocks.extend(to.data.written(start, end));
            for block in blocks {
                self.resynced_blocks += u64::from(from.data.read(block) != to.data.read(block));
                match from.data.read(block) {
                    Some(data) => to.data.write(block, data),
                    None => to.data.clear(block),
                }
            }
            from.md(|m| m.dirty.unset(start, end));
            to.md(|m| m.dirty.unset(start, end));
        }
        let left = from.md(|m| m.dirty.count());
        if let Some(to) = self.resources.get_mut(&target) {
            to.written += copied;
        }
        if left == 0 {
            self.finish_sync(id);
        } else if reports_each_tick || percent(total, left) != before {
            self.touch(&source.0);
            self.touch(&target.0);
        }
    }

    pub(crate) fn finish_sync(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let Some(sync) = connection.sync.take() else {
            return;
        };
        let target = connection.other(&sync.source).clone();
        let (Some(from), Some(to)) = (
            self.resources.get(&sync.source),
            self.resources.get(&target),
        ) else {
            return;
        };
        let current = from.md(|m| {
            m.finish_source();
            m.current
        });
        to.md(|m| m.finish_target(current));
        self.touch(&sync.source.0);
        self.touch(&target.0);
    }
}
