//! What happens when the anchor pod goes, and the kubelet takes the volumes away from under DRBD.

use farshore_common::conditions::Truth;
use farshore_common::meta;
use farshore_site_recovery_api::conditions::resource::ANCHOR_GONE;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::names;

use super::super::model::{ResourceState, Series};
use super::{Finding, Observed, Plan, Step, node, together};

/// Whether no pod keeps all volumes attached.
pub(super) fn is_gone(seen: &Observed) -> bool {
    seen.anchor.as_ref().is_none_or(|a| a.terminating)
        || seen.volumes.iter().any(|v| v.anchor_terminating)
}

/// Takes a standby down while its volumes are still there, so that its peer knows what to send later. Returns whether it does.
pub(super) fn take_down_standby(seen: &Observed, plan: &mut Plan) -> bool {
    let options = seen.options();
    let is_strict = options.holds_writes() && seen.series == Series::V9;
    // The VM would freeze: in strict mode, or because its own disk is not UpToDate.
    let is_needed = |s: &ResourceState| {
        s.connection_state == ConnectionState::Connected
            && s.peer_role == Role::Primary
            && (is_strict || s.peer_disk_state != DiskState::UpToDate)
    };
    let mut states = seen.kernel.values();
    let goes = is_gone(seen)
        && seen.resource.spec.role != Role::Primary
        && !seen.kernel.is_empty()
        && states.all(|s| s.role == Role::Secondary && !is_needed(s));
    if goes {
        // A strict Primary refuses to let its peer go in order. It must keep its quorum rule, for a VM that starts meanwhile.
        let held = seen.kernel.values().filter(|s| {
            options.vm_off
                && s.connection_state == ConnectionState::Connected
                && s.peer_role == Role::Primary
        });
        let held = Vec::from_iter(held.map(|s| s.name.clone()));
        if held.is_empty() {
            plan.steps.extend(together::stop(seen));
        } else {
            plan.steps.push(Step::ForceDisconnect(held));
        }
        plan.steps
            .extend(seen.kernel.keys().cloned().map(Step::Down));
    }
    goes
}

/// Takes down a primary that placement has released, and keeps it down. Returns whether it is released.
///
/// The loss of its anchor is not enough: DRBD 8.4 does not show whether the VM has a device open.
pub(super) fn release_primary(seen: &Observed, plan: &mut Plan) -> bool {
    let Some(released) = crate::drbd::released(&seen.resource) else {
        return false;
    };
    if seen.kernel.values().all(|s| !s.open) {
        // All are demoted first: a peer that a Primary leaves is Outdated, although it has every write.
        let names = || seen.kernel.keys().cloned();
        plan.steps.extend(names().map(Step::Secondary));
        plan.steps.extend(names().map(Step::Down));
    }
    plan.hold(ANCHOR_GONE, released.message.clone());
    true
}

/// The condition `AnchorLost`.
pub(super) fn finding(seen: &Observed) -> Option<Finding> {
    let resource = &seen.resource;
    if !is_gone(seen) || seen.kernel.is_empty() || resource.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let namespace = meta::namespace(&resource.metadata);
    let pod = names::anchor_pod(meta::name(&resource.metadata));
    let message = format!(
        "Anchor pod {namespace}/{pod} was deleted while its volumes are in use on node {}. DRBD keeps running, but the storage driver may detach them until the pod is back. Run: kubectl --context {} -n {namespace} describe pod {pod}",
        node(seen),
        resource.spec.cluster
    );
    Some((Truth::True, "AnchorDeleted", message))
}
