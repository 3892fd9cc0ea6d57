//! How far syncs have come, and how long they take on the link that they share.

use farshore_common::progress::{Progress, Timeout, rounded};
use farshore_common::words;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState};
use farshore_site_recovery_api::drbd_resource::{DRBDVolumeSpec, DRBDVolumeStatusEntry};
use farshore_site_recovery_api::protection_request::{ProtectedVolume, ProtectionPhase};
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use jiff::{SignedDuration, Timestamp};

use super::link_test::Throughput;

/// Assumed where the link was not measured: about 1 Gbit/s.
const ASSUMED_BYTES_PER_SECOND: i64 = 100 << 20;
/// The share of the link that the deadline of an offline protection allows for.
const OFFLINE_BYTES_PER_SECOND: i64 = 10 << 20;
/// What it allows besides the copying.
const OFFLINE_TIMEOUT: SignedDuration = SignedDuration::from_secs(300);

/// The longest that a VM stays stopped for its first sync. It depends only on the VM's size and the policy's maximum rate,
/// so that a preview can show it, and syncs that begin later cannot extend it.
pub fn offline_limit(bytes: i64, max_kibps: i64) -> SignedDuration {
    let rate = match max_kibps {
        1.. => max_kibps.saturating_mul(1024).min(OFFLINE_BYTES_PER_SECOND),
        _ => OFFLINE_BYTES_PER_SECOND,
    };
    Timeout::new(None, OFFLINE_TIMEOUT).while_stopped(SignedDuration::from_secs(bytes / rate))
}

fn entries(resource: &DRBDResource) -> impl Iterator<Item = &DRBDVolumeStatusEntry> {
    let status = resource.status.iter();
    status.flat_map(|it| it.volumes.iter().chain(&it.joining))
}

/// Whether a disk of this side is syncing.
pub(crate) fn runs(resource: &DRBDResource) -> bool {
    use ReplicationState::{Established, Off};
    entries(resource).any(|it| {
        it.connection_state == ConnectionState::Connected
            && !matches!(it.replication_state, Established | Off)
    })
}

/// Until its sync has begun, a disk counts as wholly different. Otherwise the work would grow when DRBD finds out more.
fn bytes_in_sync(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> i64 {
    use ReplicationState::{PausedSyncS, PausedSyncT, SyncSource, SyncTarget};
    let Some(entry) = entries(resource).find(|it| it.index == volume.index) else {
        return 0;
    };
    let has_begun = matches!(
        entry.replication_state,
        SyncSource | SyncTarget | PausedSyncS | PausedSyncT
    );
    if has_begun || [entry.disk_state, entry.peer_disk_state] == [DiskState::UpToDate; 2] {
        return volume
            .size_bytes
            .saturating_sub(entry.out_of_sync_bytes)
            .max(0);
    }
    0
}

/// The size of all disks of a side.
pub(crate) fn size(resource: &DRBDResource) -> i64 {
    let sizes = resource.spec.all_volumes().map(|it| it.size_bytes);
    sizes.fold(0, i64::saturating_add)
}

/// How much of the disks of these VMs is in sync. Pass one side of each.
pub(crate) fn progress<'a>(
    before: Option<&Progress>,
    resources: impl IntoIterator<Item = &'a DRBDResource>,
    now: Timestamp,
) -> Progress {
    let (mut done, mut total) = (0_i64, 0_i64);
    for resource in resources {
        let volumes = resource.spec.all_volumes();
        done = volumes
            .map(|it| bytes_in_sync(resource, it))
            .fold(done, i64::saturating_add);
        total = total.saturating_add(size(resource));
    }
    // With a disk more or less, it is other work.
    let before = before.filter(|it| it.bytes_total == total);
    Progress::observe(before, done, total, now)
}

/// A record that has advanced at least once. The first one is no progress.
pub(crate) fn measured(progress: Option<&Progress>) -> Option<&Progress> {
    progress.filter(|it| it.bytes_per_second.is_some())
}

/// The bytes that each disk of a VM has yet to send from `source`, in a sync that runs or is about to.
pub fn backlog(request: &ProtectionRequest, source: &str) -> Vec<i64> {
    let Some(status) = &request.status else {
        return Vec::new();
    };
    if request.spec.source_cluster != source || request.spec.paused {
        return Vec::new();
    }
    let left = |volume: &ProtectedVolume| match volume.connection_state {
        _ if status.phase == Some(ProtectionPhase::CreatingDRBD) => Some(volume.size_bytes),
        Some(ConnectionState::Connected) => volume.out_of_sync_bytes,
        _ => None,
    };
    let joining = status.joining.iter().map(|it| it.size_bytes);
    let all = status.volumes.iter().filter_map(left).chain(joining);
    all.filter(|bytes| *bytes > 0).collect()
}

/// One direction of the link between the sites. Each disk has its own connection, and so gets an equal share.
#[derive(Clone, Debug, Default)]
pub struct Link {
    /// The policy's maximum for each disk in KiB per second; 0 is unlimited.
    pub max_kibps: i64,
    /// Its minimum, to which DRBD slows the sync of a busy disk; 0 never slows it.
    pub min_kibps: i64,
    /// Its budget for all syncs together.
    pub budget_kibps: Option<i64>,
    /// What `kubectl dr check --link` has measured.
    pub measured: Option<Throughput>,
    /// The bytes that each disk of other VMs has to send.
    pub others: Vec<i64>,
}

impl Link {
    fn maximum(&self) -> Option<i64> {
        (self.max_kibps > 0).then(|| self.max_kibps.saturating_mul(1024))
    }

    fn throughput(&self) -> i64 {
        self.measured
            .map_or(ASSUMED_BYTES_PER_SECOND, |it| it.bytes_per_second)
    }

    fn bytes_per_second(&self) -> i64 {
        let budget = self.budget_kibps.map(|it| it.saturating_mul(1024));
        self.throughput().min(budget.unwrap_or(i64::MAX))
    }

    /// The seconds until disks of these sizes are synced. The share of a disk that is done goes to the rest.
    pub fn seconds(&self, disks: &[i64]) -> i64 {
        let largest = disks.iter().copied().max().unwrap_or(0);
        let mut all = [disks, self.others.as_slice()].concat();
        all.sort_unstable();
        let maximum = self.maximum().map_or(f64::MAX, |it| it as f64);
        let (mut sent, mut seconds) = (0, 0.0);
        for (ended, bytes) in all.iter().map(|it| largest.min(*it).max(0)).enumerate() {
            let share = self.bytes_per_second() as f64 / (all.len() - ended) as f64;
            seconds += (bytes - sent) as f64 / share.min(maximum);
            sent = bytes;
        }
        seconds.ceil() as i64
    }

    /// A sentence for a sync beside a running guest, if that can make it last minutes longer.
    pub fn busy_guest_warning(&self, disks: &[i64]) -> Option<String> {
        let minimum = self.min_kibps.saturating_mul(1024);
        let seconds = disks.iter().max()?.checked_div(minimum)?;
        (seconds > self.seconds(disks).saturating_add(120)).then(|| {
            format!(
                "A busy guest can slow the sync to {}/s for each disk, and it then takes {}. To prevent that, raise spec.resyncRate.minKiBps of the DRBDReplicationPolicy.",
                words::bytes(minimum),
                rounded(seconds)
            )
        })
    }

    /// What [`Self::seconds`] rests on, beginning with the size of these disks.
    pub fn describe(&self, disks: &[i64]) -> String {
        let sum = |all: &[i64]| words::bytes(all.iter().copied().fold(0, i64::saturating_add));
        let origin = match self.measured {
            _ if self.bytes_per_second() < self.throughput() => {
                "the policy's budget for all syncs".into()
            }
            Some(link) => format!(
                "the link's throughput at {}; slower disks, and the writes of VMs protected since, make it longer",
                words::moment(link.measured_at)
            ),
            None => "assumed, because `kubectl dr check --link` has not measured the link".into(),
        };
        let mut text = format!(
            "{} at {}/s ({origin})",
            sum(disks),
            words::bytes(self.bytes_per_second())
        );
        if let Some(maximum) = self.maximum() {
            text += &format!(
                ", at most {}/s for each disk (the policy's maximum)",
                words::bytes(maximum)
            );
        }
        if !self.others.is_empty() {
            text += &format!(
                ", sharing the link with {} ({} to sync)",
                words::count(self.others.len(), "other disk"),
                sum(&self.others)
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_share_the_link_equally_up_to_the_maximum_of_each() {
        let mib = |all: &[i64]| Vec::from_iter(all.iter().map(|it| it << 20));
        for (own, others, max_mibps, seconds) in [
            (vec![1000], vec![], 0, 5),
            (vec![1000], vec![], 900, 5),
            (vec![1000], vec![1000; 7], 0, 40),
            (vec![1000], vec![9000], 0, 10),
            (vec![9000], vec![1000], 0, 50),
            (vec![1000, 1000], vec![], 10, 100),
            (vec![2000], vec![1000; 3], 100, 30),
        ] {
            let link = Link {
                max_kibps: max_mibps << 10,
                min_kibps: 0,
                budget_kibps: None,
                measured: Some(Throughput {
                    bytes_per_second: 200 << 20,
                    measured_at: Timestamp::UNIX_EPOCH,
                }),
                others: mib(&others),
            };
            assert_eq!(link.seconds(&mib(&own)), seconds, "{own:?} {link:?}");
        }
    }

    #[test]
    fn a_budget_below_the_link_s_throughput_takes_its_place() {
        for (budget_mibps, seconds, origin) in [(10, 200, "budget"), (500, 20, "assumed")] {
            let link = Link {
                budget_kibps: Some(budget_mibps << 10),
                others: vec![1000 << 20],
                ..Link::default()
            };
            assert_eq!(link.seconds(&[1000 << 20]), seconds);
            assert!(link.describe(&[1000 << 20]).contains(origin));
        }
    }
}
