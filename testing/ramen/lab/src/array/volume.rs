//! One volume: its copies, their roles, and what its application may expect of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_lab::bandwidth::Transfer;
use tokio::time::Instant;

use crate::{Records, SITES, peer_of};

/// Where the one copy of a stretched volume is.
pub(super) const BOTH: &str = "both";

/// The state of a volume's syncs.
#[derive(Default)]
pub(super) struct Mirror {
    pub size: u64,
    pub interval: Duration,
    /// When the next sync is due. `None` is at once.
    pub next: Option<Instant>,
    /// The site that was demoted, and still has writes to send.
    pub flushing: Option<&'static str>,
    pub running: Option<Snapshot>,
    pub last: Option<LastSync>,
    /// What the replica held before the last sync. A first sync or a resync begins with nothing.
    pub before_last: Records,
}

pub(super) struct Snapshot {
    pub from: &'static str,
    pub taken: Instant,
    pub records: Records,
    pub transfer: Transfer,
}

/// What csi-addons reports of a completed sync.
#[derive(Clone, Copy)]
pub(crate) struct LastSync {
    pub began: Instant,
    pub took: Duration,
    pub bytes: u64,
}

/// What a copy is to the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Role {
    /// Nothing; it can be written.
    #[default]
    Unreplicated,
    /// It can be written, and the other follows.
    Primary,
    /// It can be neither mounted nor written.
    Secondary,
}

/// How a secondary copy stands to the other, from good to bad.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Standing {
    InSync,
    Resyncing,
    /// It holds records that the other lacks, and nobody has allowed to drop them.
    Diverged,
}

/// How data reaches the other site now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    Down,
    Instant,
    Limited,
}

#[derive(Clone, Default)]
pub(super) struct Replica {
    pub role: Role,
    pub records: Records,
    /// From when it is overwritten with the other.
    pub resync_at: Option<Instant>,
}

impl Replica {
    pub fn can_follow(&self, records: &Records) -> bool {
        self.records.missing_in(records) == 0
    }
}

#[derive(Default)]
pub(super) struct Volume {
    pub lun: Option<String>,
    pub copies: BTreeMap<&'static str, Replica>,
    pub next_record: u64,
    /// Where the application arrived last. What it writes elsewhere, as on a site that returns, it cannot expect to keep.
    pub home: &'static str,
    /// Sites on which a start of the application is no arrival.
    pub visited: BTreeSet<&'static str>,
    pub acknowledged: Records,
    pub replicated: Records,
    pub mirror: Mirror,
    /// The key of its lineage, once its data has been copied to or from another volume.
    pub origin: Option<String>,
    /// Whether a transfer into it has begun and not ended.
    pub is_torn: bool,
    /// The namespace of the test failover for which it was cloned.
    pub test_namespace: Option<String>,
}

impl Volume {
    pub fn new(site: &'static str, stretched: bool) -> Self {
        Self {
            copies: [(if stretched { BOTH } else { site }, Replica::default())].into(),
            ..Self::default()
        }
    }

    pub fn copy(&self, site: &str) -> Option<&Replica> {
        self.copies.get(site).or(self.copies.get(BOTH))
    }

    pub fn role(&self, site: &str) -> Option<Role> {
        self.copy(site).map(|copy| copy.role)
    }

    pub fn is_stretched(&self) -> bool {
        self.copies.contains_key(BOTH)
    }

    /// A pod starts. If it is an arrival: what it finds, what was acknowledged, and what was replicated.
    pub fn arrive(&mut self, site: &'static str) -> Option<[Records; 3]> {
        let found = self.copy(site)?.records.clone();
        if self.is_stretched() {
            self.visited.remove(peer_of(site));
            self.replicated = self.acknowledged.clone();
        }
        if !self.visited.insert(site) {
            return None;
        }
        self.home = site;
        let acknowledged = std::mem::replace(&mut self.acknowledged, found.clone());
        Some([found, acknowledged, self.replicated.clone()])
    }

    pub fn write(&mut self, site: &'static str) {
        let place = if self.is_stretched() { BOTH } else { site };
        let Some(copy) = self
            .copies
            .get_mut(place)
            .filter(|copy| copy.role != Role::Secondary)
        else {
            return;
        };
        copy.records.push(self.next_record);
        self.next_record += 1;
        if self.home == site {
            self.acknowledged = copy.records.clone();
        }
    }

    pub fn replicate(&mut self) {
        for site in SITES {
            if self.role(site) == Some(Role::Primary) {
                self.send(site, Instant::now());
            }
        }
    }

    /// Brings the other copy up to date if it can follow, or is to be overwritten by `now`. Returns whether it was.
    fn send(&mut self, site: &'static str, now: Instant) -> bool {
        let Some(records) = self.copy(site).map(|copy| copy.records.clone()) else {
            return false;
        };
        let peer = self.copies.entry(peer_of(site)).or_insert_with(|| Replica {
            role: Role::Secondary,
            ..Replica::default()
        });
        let follows = peer.role == Role::Secondary
            && peer
                .resync_at
                .map_or_else(|| peer.can_follow(&records), |at| at <= now);
        if follows {
            (peer.records, peer.resync_at) = (records.clone(), None);
            self.replicated = records;
        }
        follows
    }

    pub fn mirrors(&self, site: &'static str) -> Result<(), String> {
        let peer = peer_of(site);
        match (self.copy(site), self.copy(peer)) {
            (_, Some(theirs)) if theirs.role == Role::Primary => {
                Err(format!("is also primary on {peer}"))
            }
            (Some(own), Some(theirs))
                if theirs.resync_at.is_some() || !theirs.can_follow(&own.records) =>
            {
                Err(format!("needs a resync on {peer}"))
            }
            _ => Ok(()),
        }
    }

    pub fn promote(&mut self, site: &'static str, link: Link, alone: bool) -> Result<(), String> {
        let rival = link != Link::Down && self.role(peer_of(site)) == Some(Role::Primary);
        let copy = self
            .copies
            .get_mut(site)
            .ok_or_else(|| format!("has no copy on {site}"))?;
        if copy.role == Role::Primary {
            return Ok(());
        }
        if alone && rival {
            return Err(format!("is still primary on {}", peer_of(site)));
        }
        (copy.role, copy.resync_at) = (Role::Primary, None);
        self.mirror.promoted(site);
        if link == Link::Instant {
            self.send(site, Instant::now());
        }
        Ok(())
    }

    pub fn demote(
        &mut self,
        site: &'static str,
        link: Link,
        resync: Option<Duration>,
    ) -> Result<Standing, String> {
        let peer = peer_of(site);
        let superseded = self.role(peer) == Some(Role::Primary);
        let was_primary = self.role(site) == Some(Role::Primary);
        if was_primary && !superseded && link == Link::Limited {
            self.mirror.flushing = Some(site);
        } else if was_primary && !superseded {
            // What the other site is still resyncing is part of the flush.
            let resynced = self.copy(peer).and_then(|copy| copy.resync_at);
            let flushed =
                link == Link::Instant && self.send(site, resynced.unwrap_or_else(Instant::now));
            if !flushed && resync.is_none() {
                return Err(format!("cannot be flushed to {peer}"));
            }
        }
        let theirs = self
            .copy(peer)
            .map(|copy| copy.records.clone())
            .unwrap_or_default();
        let Some(copy) = self
            .copies
            .get_mut(site)
            .filter(|copy| copy.role != Role::Unreplicated)
        else {
            return Ok(Standing::InSync);
        };
        copy.role = Role::Secondary;
        self.visited.remove(site);
        let diverged = !copy.can_follow(&theirs) || self.mirror.flushing == Some(site);
        if superseded && (was_primary || diverged) && copy.resync_at.is_none() {
            copy.resync_at = resync.map(|takes| Instant::now() + takes);
        }
        Ok(match (copy.resync_at, diverged) {
            (Some(_), _) => Standing::Resyncing,
            (None, true) => Standing::Diverged,
            (None, false) => Standing::InSync,
        })
    }

    pub fn disable(&mut self, site: &'static str) {
        if let Some(copy) = self
            .copies
            .get_mut(site)
            .filter(|copy| copy.role == Role::Primary)
        {
            copy.role = Role::Unreplicated;
            self.lun = None;
            self.mirror = Mirror::default();
            self.copies.retain(|_, copy| copy.role != Role::Secondary);
        }
    }

    /// A secondary's deletion leaves the replica; a primary's takes it along. Returns whether nothing is left.
    pub fn delete(&mut self, site: &'static str) -> bool {
        if self.role(site) != Some(Role::Secondary) {
            self.disable(site);
            self.visited.remove(site);
            self.copies
                .retain(|place, _| *place != site && *place != BOTH);
        }
        self.copies.is_empty()
    }
}

/// The site of this name in a recording.
pub(super) fn site(name: &serde_json::Value) -> &'static str {
    let mut all = SITES.into_iter().chain([BOTH]);
    all.find(|site| name == site).unwrap_or_default()
}
