//! Whose `spec.heldUntil` a DRBDResource has: a recovery point's or a test failover's.

use farshore_common::meta;
use farshore_site_recovery_api::DRBDResource;
use jiff::Timestamp;

/// Annotation of a DRBDResource: the `spec.heldUntil` that a point has set, in seconds. Another is a test failover's.
pub(crate) const HELD: &str = "siterecovery.trilio.io/held-for-point";

/// The end of a hold that is not a point's. Points and test failovers end only their own holds.
pub(crate) fn held_by_test(resource: &DRBDResource) -> Option<Timestamp> {
    let until = resource.spec.held_until.as_ref()?.0;
    (meta::annotation(&resource.metadata, HELD) != until.as_second().to_string()).then_some(until)
}
