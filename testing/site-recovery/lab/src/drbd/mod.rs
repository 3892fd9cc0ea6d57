//! The DRBD kernel module of every node of the lab, simulated behind the agent's [`Kernel`]:
//! roles, disk and connection states, generation identifiers, dirty bitmaps, resync, split brain,
//! over real bytes.
//!
//! Followed is DRBD 9 with two nodes, protocol C and a fencing policy: a side that has lost its
//! peer calls its data UpToDate only if it was the last Primary; the other falls back to
//! Consistent (or Outdated, when the Primary said goodbye) and is promoted by force alone. In strict
//! mode a side without its peer has no quorum: its I/O waits, and it cannot be promoted. With
//! `quorum-minimum-redundancy` that also holds while a disk is not UpToDate, with the traps that DRBD 9.2.18 has there.
//!
//! [`Kernel`]: farshore_agent::kernel::Kernel

mod bitmap;
mod device;
mod failure;
mod handshake;
mod kernel;
mod metadata;
mod network;
mod node_storage;
mod rates;
mod recorded;
mod state;
mod sync;
mod verify;
mod volumes;

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_agent::kernel::{KernelError, SharedKernel};
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_core::drbd::tls::Obstacle;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use device::Device;
pub use metadata::Metadata;
pub use node_storage::NodeStorage;

use farshore_lab::notify::OrderedNotify;
use farshore_lab::storage::Storage;
use state::{Place, State};

/// Speeds of the simulated hardware.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Speed of a sync, in bytes of device per second, per volume. The profile production has its own rates.
    pub sync_bytes_per_second: u64,
    /// One way over the replication link.
    pub latency: Duration,
    /// Silence after which a peer counts as gone.
    pub peer_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sync_bytes_per_second: 100 << 20,
            latency: Duration::from_micros(500),
            peer_timeout: Duration::from_secs(6),
        }
    }
}

/// Every node's DRBD and the link between the clusters.
#[derive(Clone)]
pub struct Drbd {
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    state: Mutex<State>,
    storage: Storage,
    /// Told when the next deadline may have moved.
    moved: Notify,
    /// Notifies when the link, a node or a connection changes; writes under way wait for it.
    changes: OrderedNotify,
}

impl Drbd {
    /// A world without nodes, its link up. Must be called within a tokio runtime; time passes in it
    /// until `shutdown`.
    pub fn new(storage: Storage, options: Options, shutdown: CancellationToken) -> Self {
        let shared = Arc::new(Shared {
            state: Mutex::new(State::new(options)),
            storage,
            moved: Notify::new(),
            changes: OrderedNotify::default(),
        });
        tokio::spawn(run(Arc::clone(&shared), shutdown));
        Self { shared }
    }

    /// The DRBD of one node. Each call gives a handle of its own, which has not seen anything yet.
    pub fn kernel(&self, cluster: &str, node: &str) -> SharedKernel {
        let place = Place::new(cluster, node);
        let version = self.shared.lock().subscribe(&place);
        Arc::new(kernel::NodeKernel::new(
            Arc::clone(&self.shared),
            place,
            version,
        ))
    }

    /// Opens a device, as QEMU does for a VM's disk; `by` names who does.
    ///
    /// # Errors
    /// `NotFound` if the node has no such device, `Other` unless its role is Primary.
    pub fn open(
        &self,
        cluster: &str,
        node: &str,
        minor: i32,
        by: &str,
    ) -> Result<Device, KernelError> {
        Device::open(&self.shared, &Place::new(cluster, node), minor, by)
    }

    /// Cuts or heals the link between the clusters.
    pub fn link(&self, up: bool) {
        self.shared.change(|state| state.link_up = up);
    }

    /// Whether the link between the clusters is up.
    pub fn link_is_up(&self) -> bool {
        self.shared.lock().link_up
    }

    /// Whether a sync has yet to complete a disk on a cluster, of the resources whose names begin with `prefix`.
    pub fn is_inconsistent(&self, cluster: &str, prefix: &str) -> bool {
        let state = self.shared.lock();
        state.resources.iter().any(|((place, name), resource)| {
            place.cluster == cluster
                && name.starts_with(prefix)
                && resource.disk() == DiskState::Inconsistent
        })
    }

    /// Sets the time for one way over the link.
    pub fn set_latency(&self, one_way: Duration) {
        self.shared.change(|state| state.options.latency = one_way);
    }

    /// Drops the packets to these ports between the clusters, as a firewall does.
    pub fn block_ports(&self, ports: Option<RangeInclusive<u16>>) {
        self.shared.change(|state| state.blocked_ports = ports);
    }

    /// Has each connection notice a silence this much later than the one before it, as their keep-alive timers do.
    pub fn stagger_timeouts(&self, by: Duration) {
        self.shared.change(|state| state.stagger = by);
    }

    /// Has every write to the disk below a device fail from now on, or repairs it. DRBD notices it at the next write.
    pub fn fail_disk(&self, cluster: &str, node: &str, minor: i32, fails: bool) {
        let disk = (Place::new(cluster, node), minor);
        self.shared.change(|state| match fails {
            true => state.failing.insert(disk),
            false => state.failing.remove(&disk),
        });
    }

    /// Changes the storage of a cluster's nodes.
    pub fn change_storage(&self, cluster: &str, change: impl FnOnce(&mut NodeStorage)) {
        self.shared.change(|state| {
            change(state.node_storage.entry(cluster.into()).or_default());
            for place in Vec::from_iter(state.nodes.keys().cloned()) {
                state.touch(&place);
            }
        });
    }

    /// Has another program listen on a port of a node, or end.
    pub fn occupy_port(&self, cluster: &str, node: &str, port: u16, taken: bool) {
        let mut state = self.shared.lock();
        let ports = &mut state.node(&Place::new(cluster, node)).ports;
        match taken {
            true => ports.insert(port),
            false => ports.remove(&port),
        };
    }

    /// Gives a node addresses besides those of its Node object.
    ///
    /// # Panics
    /// If one is not an IP address.
    pub fn set_addresses(&self, cluster: &str, node: &str, addresses: Vec<String>) {
        let parse = |a: &String| a.parse::<IpAddr>().expect("an IP address");
        let place = Place::new(cluster, node);
        self.shared.lock().node(&place).addresses = addresses.iter().map(parse).collect();
    }

    /// Loads or removes a node's module. Its resources go with it, as in a restart into a kernel that has none.
    pub fn set_module(&self, cluster: &str, node: &str, loaded: bool) {
        let place = Place::new(cluster, node);
        self.shared.change(|state| state.set_module(&place, loaded));
    }

    /// Has the TLS handshakes of a cluster's nodes fail, or succeed as they do by default. Connections that exist stay.
    pub fn set_tls_obstacle(&self, cluster: &str, obstacle: Option<Obstacle>) {
        let mut state = self.shared.lock();
        for (_, node) in (state.nodes.iter_mut()).filter(|(place, _)| place.cluster == cluster) {
            node.tls_obstacle.clone_from(&obstacle);
        }
    }

    /// Has all TLS handshakes fail for a cause that no agent can see, such as a firewall that inspects them.
    pub fn fail_handshakes(&self, fail: bool) {
        self.shared.lock().fails_handshakes = fail;
    }

    /// Whether a node's module is loaded.
    pub fn has_module(&self, cluster: &str, node: &str) -> bool {
        self.shared.lock().node(&Place::new(cluster, node)).module
    }

    /// The loop devices of a node.
    pub fn loop_devices(&self, cluster: &str, node: &str) -> Vec<String> {
        let mut state = self.shared.lock();
        state
            .node(&Place::new(cluster, node))
            .loops
            .keys()
            .cloned()
            .collect()
    }

    /// Crashes a node, which forgets everything but its disks, or boots it.
    pub fn set_node(&self, cluster: &str, node: &str, up: bool) {
        let place = Place::new(cluster, node);
        self.shared.change(|state| state.set_node(&place, up));
    }
}

impl Shared {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the world and lets everything follow that follows at once.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = farshore_lab::processes::simulating(|| {
            let mut state = self.lock();
            let result = change(&mut state);
            state.settle(Instant::now());
            result
        });
        self.changes.notify();
        self.moved.notify_one();
        result
    }
}

/// Lets time pass: timeouts and sync ticks.
async fn run(shared: Arc<Shared>, shutdown: CancellationToken) {
    loop {
        let deadline = shared.lock().deadline();
        let due = async {
            match deadline {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            () = shared.moved.notified() => continue,
            () = due => {}
        }
        let may_go_on = shared.lock().settle(Instant::now());
        if may_go_on {
            shared.changes.notify();
        }
    }
}
