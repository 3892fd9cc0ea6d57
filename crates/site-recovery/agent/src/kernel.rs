//! The one interface through which the agent drives its node: DRBD, volumes and the network. [`crate::host`] implements
//! it with the node's tools, and the lab with a simulated kernel.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use farshore_site_recovery_api::drbd_resource::{BackingDisk, VolumeMode};
use farshore_site_recovery_core::drbd::link_test::Received;
use farshore_site_recovery_core::drbd::model::{
    Conflict, Disk, Holder, ResourceConfig, ResourceState, Series, VerifyStep,
};
use farshore_site_recovery_core::drbd::tls;
use futures::future::BoxFuture;

/// The DRBD of the node that this process runs on.
pub type SharedKernel = Arc<dyn Kernel>;

/// Operations on one node's DRBD. All are idempotent: asking for what already is so succeeds.
pub trait Kernel: Volumes + Network + Send + Sync {
    /// Which DRBD the node runs.
    fn series(&self) -> Series;

    /// The version of the module that is loaded, if it is known.
    fn version(&self) -> Option<String> {
        None
    }

    /// Which DRBD is ready for use. Loads it where none is.
    fn module(&self) -> BoxFuture<'_, Result<Series, KernelError>>;

    /// Why the node cannot replicate with TLS.
    fn tls_obstacle(&self) -> BoxFuture<'_, Option<tls::Obstacle>>;

    /// Waits until something about any resource of this node may have changed since the last call
    /// (as `drbdsetup events2` tells); returns at once the first time.
    fn changed(&self) -> BoxFuture<'_, ()>;

    /// State of every resource of this node, by name (`drbdsetup status --json`).
    fn status(&self) -> BoxFuture<'_, Result<Vec<ResourceState>, KernelError>>;

    /// What a support bundle holds of this node: texts by file name (`res/<resource>.res`, `status.json`, …), with
    /// secrets masked. It only reads; what cannot be read says why in its text.
    fn report(&self) -> BoxFuture<'_, BTreeMap<String, String>>;

    /// Whether the metadata device carries DRBD metadata of this resource already.
    fn has_metadata(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<bool, KernelError>>;

    /// Writes fresh metadata (`drbdadm create-md`): the disk becomes Inconsistent, everything counts as different from the
    /// peer. With `first`, the data is UpToDate and begins a generation of its own (`drbdmeta set-gi`): a peer with fresh
    /// metadata gets all of it, any other is refused as unrelated.
    fn create_metadata(
        &self,
        config: &ResourceConfig,
        first: bool,
    ) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Gives the metadata of a resource that is down a new generation, in which its data is UpToDate and every block differs
    /// from the peer's. That is one write, so it also holds after a crash.
    fn invalidate_peer(&self, config: &ResourceConfig) -> Done<'_>;

    /// Writes the configuration and brings the running resource in line with it: attach, connect
    /// (`drbdadm adjust`; `up` would fail on a second call). A connected Primary whose device is smaller than
    /// configured makes it as large as both sides have room for (`drbdadm resize --assume-clean`, which succeeds
    /// also where nothing grew): nobody has written to what is new of it.
    fn adjust(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Like [`Self::adjust`], but leaves a detached disk as it is.
    fn adjust_network(&self, config: &ResourceConfig) -> Done<'_>;

    /// Becomes Primary. `force` also from Inconsistent or Outdated data (`drbdadm primary --force`):
    /// only for the first full sync and for unplanned failovers.
    fn primary(&self, resource: &str, force: bool) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Becomes Secondary; fails with [`KernelError::HeldOpen`] while the device is in use.
    fn secondary(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Sends SIGKILL to the processes that have one of these devices open for writing. It does not wait for their exit.
    fn kill_writers(&self, minors: &[i32]) -> Done<'_>;

    /// Stops the processes that write to one of the `paused` devices, and continues the others that write to one of the
    /// `resumed`.
    fn pause_writers(&self, paused: &[i32], resumed: &[i32]) -> Done<'_>;

    /// Becomes Secondary although the device is in use, and StandAlone if the peer is away. Held writes succeed, and new
    /// I/O fails until the device is closed. DRBD 9 only.
    fn force_secondary(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Turns quorum off until the next [`Self::adjust`], so that suspended I/O goes on. DRBD 9 only.
    fn lift_quorum(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Lets no new I/O begin, until [`Self::resume_io`].
    fn suspend_io(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Ends that, and judges the quorum again by the present configuration.
    fn resume_io(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Begins a new data generation on a side without a connection (`drbdsetup new-current-uuid`).
    fn new_generation(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Detaches the disk by force, also while the command that attaches it hangs.
    fn detach(&self, resource: &str) -> Done<'_>;

    /// Marks the disk of a Secondary without a connection as Outdated.
    fn outdate(&self, resource: &str) -> Done<'_>;

    /// Deletes the connection until the next [`Self::adjust`] (`drbdsetup del-peer`). The bitmap stays. DRBD 9 only.
    fn delete_connection(&self, resource: &str) -> Done<'_>;

    /// Begins a step of online verification on a connected Primary. [`ResourceState::verify_step`] then reports it.
    fn verify(&self, resource: &str, step: VerifyStep) -> Done<'_>;

    /// Drops the connection; `connect` restores it.
    fn disconnect(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Stops looking for a peer that is away. The disk is not outdated, so that an unplanned failover needs no force.
    fn stand_alone(&self, resource: &str) -> Done<'_>;

    /// Drops connections as a link that fails would, and at one moment where the node can. No disk is outdated, so that an
    /// unplanned failover needs no force.
    fn drop_connections(&self, resources: &[String]) -> Done<'_>;

    /// Drops the connections of several resources at one moment, provided that all are connected; else it fails and
    /// drops none. No write to any of them is on this node's disks unless all writes that the peer had acknowledged
    /// before it, to any of them, are. (`drbdadm disconnect` for one after the other does not promise that: their
    /// traffic is stopped together first, and the peer goes on when the connections are gone.)
    fn disconnect_together(&self, resources: &[String]) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Connects; with `discard_my_data` this side's changes since the split are given up.
    fn connect(
        &self,
        resource: &str,
        discard_my_data: bool,
    ) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Detaches, disconnects and forgets the resource, its file and its loop devices; metadata stays on its device.
    fn down(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;
}

/// A DRBD resource of one DRBDResource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// DRBD's name of the resource.
    pub resource: String,
    /// UID of the DRBDResource.
    pub uid: String,
}

/// A claim in a pod of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    /// UID of the pod.
    pub pod_uid: String,
    /// UID of the PVC.
    pub claim_uid: String,
    /// Name of its PV.
    pub pv: String,
    /// Its mode.
    pub mode: VolumeMode,
}

/// The volumes of a node. None of these needs the DRBD module, and each can be repeated.
pub trait Volumes {
    /// A pod's volume; `None` unless the kubelet has attached it since the node started. An error if it is another
    /// device than it was before.
    fn volume<'a>(
        &'a self,
        owner: &'a Owner,
        attachment: &'a Attachment,
    ) -> BoxFuture<'a, Result<Option<Disk>, KernelError>>;

    /// The UID of any pod of this node that has a CSI volume.
    fn pod_with(&self, pv: &str) -> Option<String>;

    /// What the node has stacked on a device, apart from DRBD.
    fn holders(&self, device: &str) -> Vec<Holder>;

    /// A volume's sector size, and what the node would do with it below the DRBD device of this minor number. It does not
    /// touch the volume.
    fn backing(&self, disk: &Disk, minor: i32) -> BackingDisk;

    /// The first bytes of a volume's content, or all of one that is shorter.
    fn head<'a>(
        &'a self,
        disk: &'a Disk,
        bytes: usize,
    ) -> BoxFuture<'a, Result<Vec<u8>, KernelError>>;

    /// The size of all files in a folder.
    fn used_bytes<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<i64, KernelError>>;

    /// Creates a sparse `disk.img` in a folder or grows it, and the loop device over it too. It never shrinks.
    fn ensure_image<'a>(&'a self, folder: &'a str, bytes: i64) -> Done<'a>;

    /// Puts a loop device over the `disk.img` of a folder.
    fn attach_image<'a>(&'a self, owner: &'a Owner, folder: &'a str) -> Done<'a>;

    /// Copies a range of one volume's content to the same place in another, and flushes it.
    fn copy<'a>(&'a self, from: &'a Disk, to: &'a Disk, offset: i64, bytes: i64) -> Done<'a>;

    /// Makes a file system of this size on a Primary's device, with the files of a folder in it.
    fn import_state<'a>(&'a self, folder: &'a str, minor: i32, bytes: i64) -> Done<'a>;

    /// Replaces the files of a folder with those on a Primary's device. It fails while the device is mounted.
    fn export_state<'a>(&'a self, folder: &'a str, minor: i32) -> Done<'a>;

    /// Detaches the loop devices of a resource that is not up, and forgets it. It fails only if the resource may be up.
    fn release<'a>(&'a self, owner: &'a Owner) -> Done<'a>;
}

/// The network of a node.
pub trait Network {
    /// Its addresses, without loopback and link-local ones.
    fn addresses(&self) -> Vec<IpAddr>;

    /// The TCP ports on which something listens.
    fn listening(&self) -> Vec<u16>;

    /// What would keep a new resource from listening here with this minor number.
    fn conflict(&self, local: SocketAddr, minor: i32) -> BoxFuture<'_, Option<Conflict>>;

    /// The time until a TCP connection is accepted or refused, or why neither happened within [`PROBE_TIMEOUT`].
    fn probe(
        &self,
        from: Option<IpAddr>,
        to: SocketAddr,
    ) -> BoxFuture<'_, Result<Duration, String>>;

    /// Listens for the transfer of the link test `id`, from this address only. The port is free again when the result is dropped.
    ///
    /// # Errors
    /// Why it cannot listen.
    fn receive(&self, local: SocketAddr, from: IpAddr, id: &str) -> Result<Transfer, String>;

    /// Sends that transfer, and returns the path's MTU. Only a greeting is sent unless the test's receiver responds.
    fn send<'a>(
        &'a self,
        from: IpAddr,
        to: SocketAddr,
        id: &'a str,
    ) -> BoxFuture<'a, Result<u32, String>>;
}

/// A transfer that is awaited.
pub type Transfer = BoxFuture<'static, Result<Received, String>>;

/// Long enough for a lost SYN to be sent again.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// An operation without a result.
pub type Done<'a> = BoxFuture<'a, Result<(), KernelError>>;

/// Why DRBD refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KernelError {
    /// Exit 11, (-12): somebody has the device open.
    #[error("DRBD device of {resource} is held open by {by}; stop what uses it")]
    HeldOpen {
        /// DRBD's name of the resource.
        resource: String,
        /// Process that holds it.
        by: String,
    },
    /// Exit 11, (-1): the peer is Primary.
    #[error("{resource} cannot become Primary: its peer is Primary")]
    PeerIsPrimary {
        /// DRBD's name of the resource.
        resource: String,
    },
    /// Exit 17, (-2): no UpToDate data here.
    #[error(
        "{resource} cannot become Primary: its data is {state} and no UpToDate peer is connected"
    )]
    NeedUpToDateData {
        /// DRBD's name of the resource.
        resource: String,
        /// Disk state here.
        state: String,
    },
    /// Exit 10: no such resource.
    #[error("DRBD knows no resource {resource} on this node")]
    NotFound {
        /// DRBD's name of the resource.
        resource: String,
    },
    /// A command did not end within its deadline. What it was to do may happen all the same.
    #[error(
        "`{command}` timed out. Check the node's kernel log and its storage; a command that is stuck in the kernel may need a restart of the node"
    )]
    TimedOut {
        /// The command line.
        command: String,
    },
    /// No module is loaded, so nothing is up. It holds the cause.
    #[error("{0}")]
    NoModule(String),
    /// Something else has taken the place of a `disk.img`. It holds the cause.
    #[error("{0}")]
    ImageReplaced(String),
    /// Anything else that the tools print.
    #[error("{0}")]
    Other(String),
}
