//! Adding a disk to a protected VM, and removing one.

pub(super) mod join;
pub(super) mod leave;
