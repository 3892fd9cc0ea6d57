//! Up to release 0.3.0, admission accepted any name as the requester of an operation.

use kube::{Resource, ResourceExt};

/// Annotation that sets a checked requester apart from those. On a request it is `true`. On a DRPC it is the UID, so that one
/// from a backup is admitted, and names no one.
pub const REQUESTER_CHECKED: &str = "farshore/requester-checked";

/// Whether admission has checked the user that this operation names.
pub(crate) fn has_checked_requester<K: Resource<DynamicType = ()>>(object: &K) -> bool {
    let mark = object.annotations().get(REQUESTER_CHECKED);
    mark.is_some_and(|mark| match &*K::kind(&()) {
        "DRPlacementControl" => object.meta().uid.as_ref() == Some(mark),
        _ => mark == "true",
    })
}
