//! The indexes by which the workload manager finds DRBDResources.

use farshore_runtime::frame::Index;

/// By the name of their VM.
pub const BY_VM: Index = Index::unique(&["/spec/vmRef/name"]);
/// By the ports of their disks.
pub const BY_PORT: Index = Index::of(&["/spec/volumes/*/port", "/spec/joining/port"]);
/// By their backing PVCs.
pub const BY_CLAIM: Index = Index::of(&["/spec/volumes/*/pvcName", "/spec/joining/pvcName"]);
