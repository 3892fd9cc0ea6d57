//! Strict mode: DRBD's quorum suspends I/O while the peer is away.

use farshore_common::conditions::Truth;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;

use super::super::model::Series;
use super::observed::is_stale;
use super::volume::protection_request;
use super::{Finding, Observed, Plan, Step, kernel_name, node};

/// Ends a suspension when strict mode is no longer asked for. `Adjust` does so too, but needs the devices to be seen.
///
/// A Primary that has lost its role is not resumed: it would acknowledge writes that the new Primary does not have.
pub(super) fn resume(seen: &Observed, plan: &mut Plan) {
    let keeps_role = seen.resource.spec.role == Role::Primary && !is_stale(seen);
    if keeps_role && !seen.options().strict {
        let suspended = seen.kernel.values().filter(|s| s.no_quorum);
        plan.steps
            .extend(suspended.map(|s| Step::LiftQuorum(s.name.clone())));
    }
}

/// How to go on without the peer.
pub(super) fn remedy(seen: &Observed) -> String {
    format!(
        "Writes on one site alone are lost if that site fails. To allow them, on the hub. Run: kubectl -n {} annotate protectionrequest {} {}=true",
        names::zone_namespace(&seen.resource.spec.zone),
        protection_request(&seen.resource),
        annotations::ALLOW_SINGLE_SITE
    )
}

/// The condition `StrictMode`.
pub(super) fn finding(seen: &Observed) -> Option<Finding> {
    let (resource, node) = (&seen.resource, node(seen));
    if !seen.options().strict {
        return None;
    }
    let is_configured = resource.spec.volumes.iter().all(|v| {
        let name = kernel_name(resource, v);
        let applied = seen.applied.get(&name);
        seen.kernel.contains_key(&name) && applied.is_some_and(|a| a.config.strict)
    });
    let mut states = seen.kernel.values();
    Some(if seen.series == Series::V84 {
        let message = format!(
            "Strict mode is not in force: node {node} runs DRBD 8.4, which has no quorum. Writes continue without the peer. Load DRBD 9 on that node."
        );
        (Truth::False, "DRBD84", message)
    } else if states.any(|s| s.no_quorum && s.role == Role::Primary) {
        let message = format!(
            "The VM's I/O is suspended until the peer on {} is connected. {}",
            resource.spec.peer_cluster,
            remedy(seen)
        );
        (Truth::True, condition::SUSPENDED, message)
    } else if is_configured {
        let message = format!("Node {node} acknowledges no write without its peer.");
        (Truth::True, "Enforced", message)
    } else {
        let message = format!("Strict mode is not configured on node {node} yet.");
        (Truth::False, "Pending", message)
    })
}
