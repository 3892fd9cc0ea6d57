//! The startup taint: no VM is scheduled to a node whose DRBD has not converged since its agent
//! started.

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};

use super::super::model::ResourceState;
use super::kernel_name;
use crate::drbd::{is_drained, volume_lost};

/// Whether a resource of this node has converged: every device is up, and its connection is
/// Connected, or Connecting with a readable local disk. A paused one does without a connection, and so
/// does one in split brain; one that is being deleted does not count, nor one that has lost a volume: only a
/// person can fix that, and the VMs of the others need the node. One that is staged is not meant to be up.
pub fn converged(resource: &DRBDResource, kernel: &[ResourceState]) -> bool {
    if resource.metadata.deletion_timestamp.is_some()
        || volume_lost(resource).is_some()
        || resource.spec.options.staged
        // It waits for the workload manager, which the next drain may send to this node.
        || is_drained(resource)
    {
        return true;
    }
    resource.spec.volumes.iter().all(|volume| {
        let name = kernel_name(resource, volume);
        let Some(state) = kernel.iter().find(|s| s.name == name) else {
            return false;
        };
        let readable = matches!(
            state.disk_state,
            DiskState::UpToDate | DiskState::Consistent | DiskState::Outdated
        );
        match state.connection_state {
            ConnectionState::Connected => true,
            ConnectionState::Connecting => readable,
            _ => (resource.spec.paused || state.split_brain) && readable,
        }
    })
}
