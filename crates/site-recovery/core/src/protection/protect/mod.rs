//! Protecting a VM: check the request, stage the pair, switch the disks, and roll back if that fails.

pub(super) mod bring_up;
pub(super) mod claim_checks;
pub mod dry_run;
pub(crate) mod interrupted;
pub mod lost_ports;
pub(super) mod nodes;
pub mod permit;
pub mod quota;
pub(super) mod rollback;
pub(super) mod staging;
pub(super) mod validate;
pub(super) mod verdict;
