//! Recovery points: snapshots of a standby's disks, which its own site takes, records and expires.
//!
//! | module | what |
//! | --- | --- |
//! | [`record`] | what a site stores |
//! | [`vm_record`], [`dependencies`] | how it records a VM, and adopts the records of release 0.2.0 |
//! | [`keeping`], [`reclaim`] | how the storage outlives the VM's namespace, and is freed |
//! | [`restorable`] | whether a VM can be restored now |
//! | [`clone`], [`rebind`] | how a disk gets from a point to a claim |
//! | [`undo`] | the point that consists of replaced volumes |
//! | [`site`] | which points a site begins, keeps and expires |
//! | `taking` | one point, from its first snapshot to its result |
//! | `moment` | when the snapshots of a VM show one moment |
//! | `report` | the status of the hub's group |

pub mod clone;
pub mod contents;
pub mod dependencies;
pub mod keeping;
pub(crate) mod moment;
pub mod rebind;
pub mod reclaim;
pub mod record;
pub(crate) mod report;
pub mod restorable;
pub mod settings;
pub mod site;
pub mod storage;
#[cfg(test)]
mod storage_tests;
mod taking;
#[cfg(test)]
mod tests;
pub mod undo;
pub mod vm_record;
pub mod work;
