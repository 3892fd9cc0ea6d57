//! The sizes and rates of a lab. `docs/development/lab.md` gives the source of each figure.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Bytes in a MiB.
pub const MIB: u64 = 1 << 20;
/// Bytes in a GiB.
pub const GIB: u64 = 1 << 30;
/// Bytes in a TiB.
pub const TIB: u64 = 1 << 40;

/// How large and how slow things are in a lab.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// Guests boot in seconds, data is copied almost at once, and storage never fills
    #[default]
    Quick,
    /// Guests boot in minutes, copies share a link of 1 Gbit/s, and storage has limits
    Production,
}

/// The figures of a profile. Sizes are bytes, rates are bytes per second, and `None` is no limit.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// The link between the sites, in each direction. All transfers share it.
    pub link_rate: Option<u64>,
    /// The disks of one node. All reads and writes share them.
    pub disk_rate: Option<u64>,
    /// The most that Velero uploads of one volume.
    pub backup_rate: Option<u64>,
    /// The most that Velero downloads of one volume.
    pub restore_rate: Option<u64>,
    /// The most that a storage array mirrors of one volume.
    pub array_rate: Option<u64>,
    /// From a VM instance on its node to a booted guest.
    pub vm_boot: Duration,
    /// From the request to stop to a guest that is off.
    pub vm_stop: Duration,
    /// What a guest or an application changes on each volume, besides the records that the lab checks.
    pub guest_write_rate: u64,
    /// The largest disk that scenarios and simulations use. Only a pool's size refuses a larger one.
    pub largest_disk: Option<u64>,
    /// What each snapshot costs a cluster's snapshot controller.
    pub snapshot_time: Duration,
    /// The most snapshots of one volume.
    pub snapshots_per_volume: Option<usize>,
    /// The pool of a storage class that all nodes share.
    pub shared_pool: Option<u64>,
    /// The pool on each node of a storage class with local volumes.
    pub node_pool: Option<u64>,
    /// The processors of a node.
    pub node_cpus: u64,
    /// The memory of a node.
    pub node_memory: u64,
    /// The most pods on a node.
    pub node_pods: u64,
}

const QUICK: Figures = Figures {
    link_rate: None,
    disk_rate: None,
    backup_rate: None,
    restore_rate: None,
    array_rate: None,
    vm_boot: Duration::from_millis(1500),
    vm_stop: Duration::from_millis(700),
    guest_write_rate: 0,
    largest_disk: None,
    snapshot_time: Duration::ZERO,
    snapshots_per_volume: None,
    shared_pool: None,
    node_pool: None,
    node_cpus: 8,
    node_memory: 32 * GIB,
    node_pods: 250,
};

const PRODUCTION: Figures = Figures {
    link_rate: Some(125_000_000),
    disk_rate: Some(250 * MIB),
    backup_rate: Some(100 * MIB),
    restore_rate: Some(50 * MIB),
    array_rate: Some(100 * MIB),
    vm_boot: Duration::from_secs(120),
    vm_stop: Duration::from_secs(120),
    guest_write_rate: MIB / 4,
    largest_disk: Some(4 * TIB),
    snapshot_time: Duration::from_millis(1800),
    snapshots_per_volume: Some(250),
    shared_pool: Some(100 * TIB),
    node_pool: Some(10 * TIB),
    node_cpus: 64,
    node_memory: 512 * GIB,
    node_pods: 250,
};

impl Profile {
    /// Its figures.
    pub const fn figures(self) -> &'static Figures {
        match self {
            Self::Quick => &QUICK,
            Self::Production => &PRODUCTION,
        }
    }

    /// Whether it is the default, which stored schedules omit.
    pub fn is_quick(&self) -> bool {
        *self == Self::Quick
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Quick => "quick",
            Self::Production => "production",
        })
    }
}
