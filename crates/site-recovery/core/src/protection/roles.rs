//! Which side may be Primary. The rule of the role change: the side to be demoted is asked to be
//! Secondary at a new epoch; only when it was seen Secondary at that epoch is the other side asked
//! to be Primary. A node agent refuses an epoch older than the one it has carried out, so a late
//! writer cannot bring back an old role.
//!
//! An unplanned failover answers for one epoch ([`is_forced`]): in it a side may be Primary although the
//! other does not answer, or nobody is left on its node who would confirm Secondary. What the
//! other side does when it answers again is asked for at this epoch, too: Secondary.
//!
//! A side whose DRBDResource was seen gone, and whose VM was seen not to run, has given way too: the
//! agent lets go of the object only after it has taken DRBD down. Nobody would ever confirm for it.

use farshore_common::Seen;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};

use super::Side;

/// Epoch of the first roles: the pair is new, neither side has ever been Primary.
pub const FIRST_EPOCH: i64 = 1;

/// The epoch in which the roles of a request are, or will be, with this source.
pub fn epoch_with(request: &ProtectionRequest, source: &str) -> i64 {
    let status = request.status.as_ref();
    let epoch = status.and_then(|s| s.role_epoch).unwrap_or(FIRST_EPOCH);
    let flips = status.and_then(|s| s.target_cluster.as_deref()) == Some(source);
    if flips { epoch + 1 } else { epoch }
}

/// Whether an unplanned failover answers for this epoch of the request.
pub fn is_forced(request: &ProtectionRequest, epoch: i64) -> bool {
    let all = request.metadata.annotations.as_ref();
    let named = all.and_then(|a| a.get(annotations::FORCE_PRIMARY));
    named.and_then(|e| e.parse().ok()) == Some(epoch)
}

/// Whether that failover takes only disks from one moment.
pub fn is_consistent_only(request: &ProtectionRequest) -> bool {
    let all = request.metadata.annotations.as_ref();
    all.is_some_and(|a| a.contains_key(annotations::CONSISTENT_ONLY))
}

/// Whether the source may be Primary: the target is asked to be Secondary at this epoch and was seen
/// to be, or there is nothing left that could be Primary. In the first epoch no role precedes, so the
/// target need not have been seen yet.
pub fn may_promote(epoch: i64, target: &Side, is_forced: bool) -> bool {
    match &target.resource {
        Seen::Present(resource) => {
            let asked = resource.spec.role == Role::Secondary && resource.spec.role_epoch == epoch;
            let confirmed = epoch == FIRST_EPOCH || has(resource, Role::Secondary, epoch);
            asked && (confirmed || is_forced && target.is_node_lost())
        }
        Seen::Absent => epoch == FIRST_EPOCH || target.vmi.is_absent(),
        Seen::Unknown(_) => is_forced,
    }
}

/// Whether a side was seen in this role at this epoch.
pub fn has(resource: &DRBDResource, role: Role, epoch: i64) -> bool {
    resource
        .status
        .as_ref()
        .is_some_and(|s| s.role == Some(role) && s.role_epoch == Some(epoch))
}

/// Whether a side was seen in this role at this epoch; false while it is not known.
pub fn seen(resource: &Seen<DRBDResource>, role: Role, epoch: i64) -> bool {
    resource.present().is_some_and(|r| has(r, role, epoch))
}
