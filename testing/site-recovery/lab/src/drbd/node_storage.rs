//! The storage of a cluster's nodes, and what their LVM and multipath do with it.

use farshore_site_recovery_api::drbd_resource::BackingDisk;
use farshore_site_recovery_core::drbd::model::Holder;

/// The same for every volume of a cluster. The default has sectors of 512 bytes, and neither LVM nor multipath.
#[derive(Clone, Debug, Default)]
pub struct NodeStorage {
    /// The sector size of block volumes, and the effect of the nodes' settings.
    pub backing: BackingDisk,
    /// What an installer has left at the start of each disk. The lab's guests write only numbered blocks.
    pub head: Vec<u8>,
    /// It has claimed each block volume, so DRBD cannot attach one.
    pub backing_holder: Option<Holder>,
    /// It keeps each Primary's device open, so DRBD cannot demote one.
    pub device_holder: Option<Holder>,
}
