//! What is known against a release of DRBD.

use farshore_site_recovery_api::DRBDResource;

/// The oldest releases without [`may_diverge`], for a message.
pub(crate) const FIXED: &str = "9.2.20 or 9.3.4";

fn numbers(version: &str) -> Vec<u32> {
    let parts = version.split(['.', '-']);
    parts.map_while(|it| it.parse().ok()).collect()
}

/// The version that a side's agent reports.
pub(crate) fn of(resource: &DRBDResource) -> Option<&str> {
    resource.status.as_ref()?.module_version.as_deref()
}

/// Whether a side has disks in DRBD, and no version that can be judged.
pub(crate) fn is_unreported(resource: &DRBDResource) -> bool {
    let is_up = (resource.status.as_ref()).is_some_and(|it| it.connection_state.is_some());
    is_up && of(resource).is_none_or(|it| numbers(it).len() < 3)
}

/// Whether it can leave replicas different, and call both UpToDate.
pub(crate) fn may_diverge(version: &str) -> bool {
    matches!(
        numbers(version)[..],
        [9, 0..=1, ..] | [9, 2, 0..=19, ..] | [9, 3, 0..=3, ..]
    )
}

/// Whether a verification can crash its node.
pub(crate) fn may_crash_in_verification(version: &str) -> bool {
    matches!(
        numbers(version)[..],
        [9, 0..=1, ..] | [9, 2, 0..=18, ..] | [9, 3, 0..=2, ..]
    )
}
