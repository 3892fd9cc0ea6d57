//! Recovery points: snapshots of a standby's disks, which its own site takes, records and expires.
//!
//! | module | what |
//! | --- | --- |
//! | [`record`] | what a site stores |
//! | [`vm_record`], [`dependencies`] | how it records a VM |
//! | [`keeping`], [`reclaim`] | how the storage outlives the VM's namespace, and is freed |
//! | [`restorable`] | whether a VM can be restored now |
//! | [`clone`], [`rebind`] | how a disk gets from a point to a claim |
//! | [`undo`] | the point that consists of replaced volumes |
//! | [`site`], `begin`, `expiry` | which points a site begins, keeps and expires |
//! | [`queue`] | whose snapshots are next |
//! | `taking`, `turn` | one point, and one of its VMs |
//! | `moment`, [`group_snapshot`] | when the snapshots of a VM show one moment |
//! | [`limits`], [`preview`] | what a schedule costs, and whether a site can keep it |
//! | `request` | how the hub follows a point on demand |
//! | `listing`, [`report`] | the status of a mirror, and of the hub's group |

mod begin;
pub mod clone;
pub mod contents;
pub mod dependencies;
mod expiry;
pub mod group_snapshot;
pub mod keeping;
pub mod limits;
mod listing;
pub(crate) mod moment;
pub mod preview;
pub mod queue;
pub mod rebind;
pub mod reclaim;
pub mod record;
pub mod report;
pub(crate) mod request;
pub mod restorable;
pub mod settings;
pub mod site;
mod storage;
#[cfg(test)]
mod storage_tests;
mod taking;
#[cfg(test)]
mod tests;
mod turn;
pub mod undo;
pub mod vm_record;
pub mod work;
