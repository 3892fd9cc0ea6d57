//! The move of a replica to another node of its site.

use farshore_common::meta;
use farshore_site_recovery_api::DRBDResource;
pub use farshore_site_recovery_api::drbd_resource::node_move::{NodeMove, Place, Stage};
use farshore_site_recovery_api::meta::finalizers;

/// A request's condition that is True while a replica moves, and False while its move waits to begin. Also a reason of `Protected`.
pub const MOVING_NODE: &str = "MovingNode";

/// The next node of a resource that has to leave its present one now.
pub fn destination(resource: &DRBDResource) -> Option<Place> {
    let record = NodeMove::of(resource).filter(|it| it.stage == Stage::Reattaching)?;
    Some(record.to).filter(|to| resource.spec.node_name.as_ref() != Some(&to.node))
}

/// The same, once the present node has released the disks. Its agent holds a finalizer for as long as DRBD may use them.
pub fn released_for(resource: &DRBDResource) -> Option<Place> {
    if meta::has_finalizer(&resource.metadata, finalizers::DRBD_TEARDOWN) {
        return None;
    }
    destination(resource)
}
