//! When a side's checksum algorithms follow the policy.
//!
//! DRBD drops a new connection whose sides have different algorithms. It refuses another algorithm while a sync or a
//! verification runs, and with it every other change.

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::replication_policy::NetOptions;

use crate::drbd::{sync, verification};
use crate::replication::is_stale;

/// The options for a new side, whose peer may not have followed the policy yet.
pub(super) fn first(wanted: &NetOptions, peer: Option<&DRBDResource>) -> NetOptions {
    with_algorithms(wanted, peer.map_or(wanted, |it| &it.spec.net))
}

/// The options for a side that exists. Both sides change together, or one catches up with the other.
pub(super) fn next(
    wanted: &NetOptions,
    own: &DRBDResource,
    peer: Option<&DRBDResource>,
) -> NetOptions {
    let is_busy = |it: &DRBDResource| sync::runs(it) || verification::pending(it).is_some();
    let may_change = peer.is_some_and(|peer| {
        let has_changed = with_algorithms(wanted, &peer.spec.net) == *wanted;
        let are_ready = !is_busy(peer) && !is_stale(peer) && !is_stale(own);
        !is_busy(own) && (has_changed || are_ready)
    });
    with_algorithms(wanted, if may_change { wanted } else { &own.spec.net })
}

fn with_algorithms(options: &NetOptions, of: &NetOptions) -> NetOptions {
    NetOptions {
        verify_algorithm: of.verify_algorithm.clone(),
        csums_algorithm: of.csums_algorithm.clone(),
        ..options.clone()
    }
}
