//! Resources in the kernel that outlived their DRBDResource: it was given up while the node or its agent was not heard of.
//! They hold a name, a minor number and a port that a later one may get, and their state says nothing of that one.
//!
//! What no agent is known to have configured is somebody else's, and is never taken for a leftover.

use farshore_site_recovery_api::{DRBDResource, names};

use super::super::model::ResourceState;
use super::kernel_name;

/// Whether it was configured for another DRBDResource than this one.
pub fn is_anothers(state: &ResourceState, resource: &DRBDResource) -> bool {
    state.owner.is_some() && state.owner != resource.metadata.uid
}

/// Whether it is another's, and has what this DRBDResource needs.
pub fn is_in_the_way(state: &ResourceState, resource: &DRBDResource) -> bool {
    let mut volumes = resource.spec.all_volumes();
    is_anothers(state, resource)
        && volumes
            .any(|v| kernel_name(resource, v) == state.name || names::minor(v.port) == state.minor)
}

/// Names of the leftovers. `all` are the node's DRBDResources, listed after `states` was read: a list from before
/// would lack the owner of what was configured meanwhile.
pub fn among(states: &[ResourceState], all: &[DRBDResource]) -> Vec<String> {
    let is_left = |s: &&ResourceState| s.owner.is_some() && all.iter().all(|r| is_anothers(s, r));
    states
        .iter()
        .filter(is_left)
        .map(|s| s.name.clone())
        .collect()
}
