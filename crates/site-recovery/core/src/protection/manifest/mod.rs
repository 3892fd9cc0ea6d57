//! What protection changes in the manifest of a VM, on the primary and on the standby.

pub mod blueprint;
pub mod copy;
pub(super) mod disk_io;
pub mod disks;
pub(super) mod identity;
pub mod networks;
pub(super) mod originals;
pub(crate) mod reapply;
pub mod revisions;
pub mod site_values;
pub(super) mod standby_vm;
pub mod volumes;
