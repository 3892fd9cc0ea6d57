//! The one interface through which the agent drives DRBD on its node. [`crate::host`] implements it with
//! DRBD's tools, and the lab with a simulated kernel.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_site_recovery_core::drbd::model::{ResourceConfig, ResourceState, Series};
use futures::future::BoxFuture;

/// The DRBD of the node that this process runs on.
pub type SharedKernel = Arc<dyn Kernel>;

/// Operations on one node's DRBD. All are idempotent: asking for what already is so succeeds.
pub trait Kernel: Send + Sync {
    /// Which DRBD the node runs.
    fn series(&self) -> Series;

    /// Waits until something about any resource of this node may have changed since the last call
    /// (as `drbdsetup events2` tells); returns at once the first time.
    fn changed(&self) -> BoxFuture<'_, ()>;

    /// State of every resource of this node, by name (`drbdsetup status --json`).
    fn status(&self) -> BoxFuture<'_, Result<Vec<ResourceState>, KernelError>>;

    /// What a support bundle holds of this node: texts by file name (`res/<resource>.res`, `status.json`, …), with
    /// secrets masked. It only reads; what cannot be read says why in its text.
    fn report(&self) -> BoxFuture<'_, BTreeMap<String, String>>;

    /// The device under which the kubelet offers a block volume to a pod of this node, or `None`
    /// while it is not attached here.
    fn volume_device(
        &self,
        pod_uid: &str,
        pv_name: &str,
    ) -> BoxFuture<'_, Result<Option<String>, KernelError>>;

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

    /// Writes the configuration and brings the running resource in line with it: attach, connect
    /// (`drbdadm adjust`; `up` would fail on a second call). A connected Primary whose device is smaller than
    /// configured makes it as large as both sides have room for (`drbdadm resize --assume-clean`, which succeeds
    /// also where nothing grew): nobody has written to what is new of it.
    fn adjust(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Becomes Primary. `force` also from Inconsistent or Outdated data (`drbdadm primary --force`):
    /// only for the first full sync and for unplanned failovers.
    fn primary(&self, resource: &str, force: bool) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Becomes Secondary; fails with [`KernelError::HeldOpen`] while the device is in use.
    fn secondary(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

    /// Drops the connection; `connect` restores it.
    fn disconnect(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;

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

    /// Detaches, disconnects and forgets the resource and its file; metadata stays on its device.
    fn down(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>>;
}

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
    /// Anything else that the tools print.
    #[error("{0}")]
    Other(String),
}
