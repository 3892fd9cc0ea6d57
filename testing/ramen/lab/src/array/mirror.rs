//! Mirroring that takes time by size. At each interval a volume takes a snapshot and sends what has changed over the lab's
//! link. The other copy changes only when all of that has arrived. A first sync and a resync send the whole volume.

use std::time::Duration;

use farshore_lab::bandwidth::{Bandwidth, Channel};
use farshore_lab::lab::LabOptions;
use tokio::time::Instant;

use super::volume::{LastSync, Mirror, Replica, Role, Snapshot, Volume};
use super::{Array, Group, WRITE_EVERY};
use crate::{SITES, peer_of};

/// The longest time between two looks at a running sync, whose share of the link may grow.
const LONGEST_POLL: Duration = Duration::from_secs(30);

/// What limits the syncs of all volumes.
pub(super) struct Rates {
    bandwidth: Bandwidth,
    per_volume: u64,
    /// The changed bytes that one record stands for.
    per_record: u64,
}

impl Mirror {
    /// A promotion discards what was on its way to that site.
    pub fn promoted(&mut self, site: &str) {
        self.running.take_if(|snapshot| snapshot.from != site);
        (self.flushing, self.next, self.last) = (None, None, None);
    }

    fn next_change(&self) -> Duration {
        match (&self.running, self.next) {
            (Some(snapshot), _) => {
                let left = snapshot.transfer.time_left().unwrap_or_default();
                (left / 2).min(LONGEST_POLL)
            }
            (None, Some(next)) if self.flushing.is_none() => {
                next.saturating_duration_since(Instant::now())
            }
            (None, _) => Duration::ZERO,
        }
    }
}

impl Volume {
    /// Completes the sync that has arrived, and begins one that is due.
    pub(super) fn advance(&mut self, rates: &Rates, connected: bool) {
        let sends = |site: &&str| {
            (self.role(site) == Some(Role::Primary) || self.mirror.flushing == Some(*site))
                && self
                    .role(peer_of(site))
                    .is_none_or(|role| role == Role::Secondary)
        };
        let source = SITES.into_iter().find(sends);
        self.mirror
            .running
            .take_if(|snapshot| Some(snapshot.from) != source);
        if let Some(snapshot) = &self.mirror.running {
            snapshot.transfer.set_paused(!connected);
        }
        let (Some(site), true) = (source, connected) else {
            return;
        };
        if let Some(arrived) = self.mirror.running.take_if(|it| it.transfer.left() == 0) {
            self.complete(arrived);
        }
        if self.mirror.running.is_none() {
            self.begin(site, rates);
        }
    }

    fn complete(&mut self, snapshot: Snapshot) {
        self.mirror.last = Some(LastSync {
            began: snapshot.taken,
            took: snapshot.taken.elapsed(),
            bytes: snapshot.transfer.done(),
        });
        let old = self.copies.get(peer_of(snapshot.from));
        let old = old.filter(|it| it.resync_at.is_none());
        self.mirror.before_last = old.map(|it| it.records.clone()).unwrap_or_default();
        self.replicated = snapshot.records.clone();
        let replica = Replica {
            role: Role::Secondary,
            records: snapshot.records,
            resync_at: None,
        };
        self.copies.insert(peer_of(snapshot.from), replica);
    }

    fn begin(&mut self, site: &'static str, rates: &Rates) {
        let (Some(own), now) = (self.copies.get(site), Instant::now()) else {
            return;
        };
        let mirror = &mut self.mirror;
        let bytes = match self.copies.get(peer_of(site)) {
            Some(theirs) if theirs.resync_at.is_none() => {
                let changed = own.records.missing_in(&theirs.records);
                if changed == 0 && mirror.flushing.take().is_some() {
                    return;
                }
                let is_due = mirror.flushing.is_some() || mirror.next.is_none_or(|at| at <= now);
                if !is_due || !theirs.can_follow(&own.records) {
                    return;
                }
                (changed * rates.per_record).min(mirror.size)
            }
            _ => mirror.size,
        };
        let link = [Channel::link_from(site)];
        mirror.next = Some(now + mirror.interval);
        mirror.running = Some(Snapshot {
            from: site,
            taken: now,
            records: own.records.clone(),
            transfer: rates.bandwidth.start(&link, bytes, Some(rates.per_volume)),
        });
    }
}

impl Array {
    /// Takes the rates of a lab's profile, if that has any.
    pub(crate) fn limit(&self, lab: &LabOptions) {
        let figures = lab.profile.figures();
        self.state().rates = figures.array_rate.map(|per_volume| Rates {
            bandwidth: lab.bandwidth.clone(),
            per_volume,
            per_record: figures.guest_write_rate,
        });
    }

    /// Changes the bytes per second that a pod writes to each volume. It has no effect in the profile quick.
    pub fn set_write_rate(&self, rate: u64) {
        if let Some(rates) = &mut self.state().rates {
            rates.per_record = rate;
        }
    }

    /// Sets a volume's size and interval. With `at_once`, its next sync does not wait for that interval.
    pub(crate) fn schedule(&self, handle: &str, size: u64, interval: Duration, at_once: bool) {
        if let Some(Volume { mirror, .. }) = self.state().volumes.get_mut(handle) {
            (mirror.size, mirror.interval) = (size, interval);
            if at_once {
                mirror.next = None;
            }
        }
    }

    /// Whether the first sync of any volume is outstanding.
    pub fn lacks_a_replica(&self) -> bool {
        let is_alone = |volume: &Volume| {
            volume.copies.len() == 1 && volume.copies.values().all(|it| it.role == Role::Primary)
        };
        self.state().volumes.values().any(is_alone)
    }

    /// How a group's syncs stand, if they take time.
    pub(crate) fn syncs(&self, group: &Group<'_>) -> Option<Syncs> {
        let state = self.state();
        state.rates.as_ref()?;
        let volumes = group.handles.iter().filter_map(|it| state.volumes.get(it));
        let all = Vec::from_iter(volumes.map(|volume| &volume.mirror));
        let each: Option<Vec<LastSync>> = all.iter().map(|mirror| mirror.last).collect();
        let last = each.into_iter().flatten().reduce(|a, b| LastSync {
            began: a.began.min(b.began),
            took: a.took.max(b.took),
            bytes: a.bytes + b.bytes,
        });
        let next = all.iter().map(|mirror| mirror.next_change()).min();
        Some(Syncs {
            last,
            running: all.iter().any(|mirror| mirror.running.is_some()),
            next_change: next.unwrap_or(LONGEST_POLL).max(WRITE_EVERY),
        })
    }
}

/// The syncs of a group.
#[derive(Clone, Copy)]
pub(crate) struct Syncs {
    /// `None` until each volume has had one.
    pub last: Option<LastSync>,
    pub running: bool,
    /// When to look again.
    pub next_change: Duration,
}
