//! What a scenario can change about the simulators while they run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jiff::SignedDuration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How the simulators behave.
#[derive(Clone, Debug)]
pub struct Knobs {
    /// The storage controller of each site that differs from the default.
    pub vendors: BTreeMap<String, Vendor>,
    /// From a change of a ManifestWork to its application.
    pub work_delay: Duration,
    /// The shortest time from a change of an object to that of its ManagedClusterView.
    pub view_delay: Duration,
    /// Between two reads for each ManagedClusterView, in place of its `updateIntervalSeconds`.
    pub view_interval: Option<Duration>,
    /// From the loss of a site to `ManagedClusterConditionAvailable=Unknown`.
    pub unknown_after: Duration,
    /// How long a VolumeAttachment outlives its last pod.
    pub detach: Duration,
    /// The sites on which VolumeSnapshots are cut and bound, but do not get ready.
    pub stuck_snapshots: BTreeSet<String>,
    /// The sites on which a new ReplicationDestination gets no address from a load balancer.
    pub no_load_balancer: BTreeSet<String>,
    /// How long a transfer of VolSync takes for each GiB of its volume, on top of three seconds.
    pub transfer_per_gib: Duration,
}

impl Default for Knobs {
    fn default() -> Self {
        Self {
            vendors: BTreeMap::new(),
            work_delay: Duration::ZERO,
            view_delay: Duration::from_millis(200),
            view_interval: None,
            unknown_after: Duration::from_secs(15),
            detach: Duration::from_secs(1),
            stuck_snapshots: BTreeSet::new(),
            no_load_balancer: BTreeSet::new(),
            transfer_per_gib: Duration::from_secs(1),
        }
    }
}

/// How the storage vendor's controller and csi-addons behave on one site.
#[derive(Clone, Debug)]
pub struct Vendor {
    /// From a new spec to the deed.
    pub delay: Duration,
    /// How long a resync takes.
    pub resync: Duration,
    /// It does nothing at all.
    pub paused: bool,
    /// Whether an external VGR gets conditions. By default it does unless it is global and its class has the interval `0m`.
    pub conditions: Option<bool>,
    /// Whether an external VGR gets `status.observedGeneration`. By default it does if it gets conditions.
    pub observed_generation: Option<bool>,
    /// Between two reports of `lastSyncTime`; zero is never. By default, the interval of the class.
    pub sync_every: Option<Duration>,
    /// Added to the `lastSyncTime` that is reported. A negative one makes every sync look late.
    pub clock_offset: SignedDuration,
    /// A primary reports `Replicating=False` with this message and no new sync, as it does when it cannot mirror.
    pub not_replicating: Option<String>,
    /// A group of csi-addons that selects more claims keeps its members, and changes only its message.
    pub max_group_claims: usize,
    /// What the driver tells of the volumes' handles on the other site.
    pub destination: Destination,
    /// Promotions fail with this message.
    pub fail_promote: Option<String>,
    /// Demotions fail with this message.
    pub fail_demote: Option<String>,
    /// Promotions are not tried: `Validated=False` with this message.
    pub invalid: Option<String>,
    /// A promotion fails while the other site can be reached and is primary.
    pub refuse_second_primary: bool,
    /// Whether an external VGR gets `status.persistentVolumeClaimsRefList`.
    pub list_claims: bool,
    /// Whether MaintenanceModes are activated.
    pub maintenance: bool,
    /// For the class `sc-ceph`: a forced promotion does not hang on a broken transfer. Transfers go on all the same.
    pub rbd_mirror_stopped: bool,
    /// For the class `sc-ceph`: no released PV is deleted.
    pub provisioner_stopped: bool,
}

/// What a driver tells of the handles on the other site. The array uses the same on both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Nothing: it lacks that capability.
    Same,
    /// That it does not know them yet.
    Pending,
    /// The handles.
    Known,
}

impl Default for Vendor {
    fn default() -> Self {
        Self {
            delay: Duration::from_secs(1),
            resync: Duration::from_secs(3),
            paused: false,
            conditions: None,
            observed_generation: None,
            sync_every: None,
            clock_offset: SignedDuration::ZERO,
            not_replicating: None,
            max_group_claims: 100,
            destination: Destination::Same,
            fail_promote: None,
            fail_demote: None,
            invalid: None,
            refuse_second_primary: false,
            list_claims: true,
            maintenance: true,
            rbd_mirror_stopped: false,
            provisioner_stopped: false,
        }
    }
}

/// The knobs and the power of the sites, with the simulators that want to hear of a change.
#[derive(Default)]
pub(super) struct Setting(Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    pub knobs: Knobs,
    pub store_failed: BTreeMap<String, bool>,
    down_since: BTreeMap<String, Instant>,
    listeners: Vec<Arc<Notify>>,
}

impl State {
    pub fn set_power(&mut self, cluster: &str, up: bool) {
        if up {
            self.down_since.remove(cluster);
        } else {
            self.down_since
                .entry(cluster.into())
                .or_insert_with(Instant::now);
        }
    }
}

impl Setting {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        state.listeners.iter().for_each(|l| l.notify_one());
        change(&mut state)
    }

    /// Is notified of each change from now on.
    pub fn listen(&self) -> Arc<Notify> {
        let listener = Arc::new(Notify::new());
        self.state().listeners.push(listener.clone());
        listener
    }

    pub fn knob<T>(&self, read: impl FnOnce(&Knobs) -> T) -> T {
        read(&self.state().knobs)
    }

    pub fn vendor(&self, site: &str) -> Vendor {
        self.knob(|knobs| knobs.vendors.get(site).cloned().unwrap_or_default())
    }

    /// How long a cluster has been without power, if it is.
    pub fn down_for(&self, cluster: &str) -> Option<Duration> {
        self.state().down_since.get(cluster).map(Instant::elapsed)
    }
}
