//! What release 0.1.0 has left on a node and on its claims.

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd_resource::options::Origin;

/// The `.res` file `new` with the activity log of the file `before`, if that has DRBD's default. DRBD refuses to resize the log
/// of a device that is being written to.
pub fn with_activity_log_of(before: &str, new: &str) -> String {
    const OPTION: &str = "al-extents ";
    if before.contains("on-io-error detach;")
        && !before.contains(OPTION)
        && let Some((head, rest)) = new.split_once(OPTION)
        && let Some((_, tail)) = rest.split_once("; ")
    {
        return [head, tail].concat();
    }
    new.into()
}

/// Whether a backing claim that has no record of its request gets one, so that it can be enlarged. Copies of read-only disks
/// were created without it.
pub(crate) fn lacks_request(resource: &DRBDResource, claim: &str) -> bool {
    matches!(
        resource.spec.options.origin(claim),
        Some(Origin::ReadOnly { .. })
    )
}
