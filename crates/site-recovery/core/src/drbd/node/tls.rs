//! TLS on one node: the switch to it and back, and what is reported of it.
//!
//! The manager orders both sides to switch. The standby leaves as if the link had failed, so its disks stay fit for an
//! unplanned failover. Until both have switched, their handshakes fail and leave one StandAlone, which is retried
//! like any connection that the kernel has given up.

use farshore_common::conditions::Truth;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};

use super::super::model::{ResourceConfig, ResourceState};
use super::super::tls::Obstacle;
use super::{Finding, Observed, Plan, SLOW, Step, node, strict};

/// No event tells that `tlshd` has started or ended, and the manager must not switch on an old report.
pub(super) fn check_again(seen: &Observed, plan: &mut Plan) {
    let options = seen.options();
    if seen.tls_obstacle.is_some() || options.check_tls && !options.tls {
        plan.again(SLOW);
    }
}

/// Keeps the kernel's setting while the connection must stay. A witness may have been armed, or a disk may have failed,
/// since the order was given.
pub(super) fn postpone(seen: &Observed, state: &ResourceState, wanted: &mut ResourceConfig) {
    // DRBD refuses to disconnect under quorum, so the step that ends quorum must come first.
    let applied = seen.applied.get(&state.name);
    let has_quorum =
        wanted.strict || state.term.is_some() || applied.is_some_and(|it| it.config.strict);
    let is_needed =
        state.peer_role == Role::Primary && state.peer_disk_state != DiskState::UpToDate;
    // Old tools report every connection as clear text, which must not be written to the file.
    let is_known = !seen
        .tls_obstacle
        .as_ref()
        .is_some_and(Obstacle::prevents_configuration);
    // Only the standby can stop all its disks at one moment, so a primary switches once its peer has left.
    let waits_for_peer = state.role == Role::Primary;
    if is_known
        && state.connection_state == ConnectionState::Connected
        && (has_quorum || is_needed || waits_for_peer)
    {
        wanted.tls = state.tls;
    }
}

/// Reconnects a resource whose kernel has the other setting. Returns whether nothing else is to be done with it.
pub(super) fn switch(
    seen: &Observed,
    state: &ResourceState,
    wanted: &ResourceConfig,
    plan: &mut Plan,
) -> bool {
    if state.tls == wanted.tls {
        return false;
    }
    // Old tools also report a connection with TLS as one without.
    let obstacle = seen.tls_obstacle.as_ref();
    if wanted.tls && obstacle.is_some_and(Obstacle::prevents_configuration) {
        return true;
    }
    match state.connection_state {
        ConnectionState::StandAlone => return false,
        ConnectionState::Connected => {
            let is_planned = |it: &Step| matches!(it, Step::DropConnections(_));
            if !plan.steps.iter().any(is_planned) {
                let due = seen.kernel.values().filter(|it| {
                    it.tls == state.tls && it.connection_state == ConnectionState::Connected
                });
                let names = due.map(|it| it.name.clone()).collect();
                plan.steps.push(Step::DropConnections(names));
            }
        }
        _ => plan.steps.push(Step::StandAlone(state.name.clone())),
    }
    // A disk is attached only after its own checks.
    if state.disk_state != DiskState::Diskless {
        plan.steps.extend(strict::adjust(state, wanted.clone()));
    }
    true
}

/// Why the node cannot use TLS, as sentences.
pub(super) fn problem(seen: &Observed) -> Option<String> {
    let obstacle = seen.tls_obstacle.as_ref()?;
    let (node, cluster) = (node(seen), &seen.resource.spec.cluster);
    Some(format!(
        "Node {node} on {cluster} cannot use TLS: {obstacle}."
    ))
}

/// The condition `TLSReady`.
pub(super) fn readiness(seen: &Observed) -> Option<Finding> {
    seen.needs_tls().then(|| match problem(seen) {
        Some(message) => (Truth::False, condition::TLS_NOT_READY, message),
        None => {
            let message = format!("Node {} can use TLS.", node(seen));
            (Truth::True, "Ready", message)
        }
    })
}

/// The condition `Encrypted`. It changes when the last volume has switched.
pub(super) fn encryption(seen: &Observed) -> Option<Finding> {
    let (truth, reason, what) = if !seen.options().tls {
        if !seen.kernel.values().any(|it| it.tls) {
            return None;
        }
        (Truth::True, "TLS", "still uses TLS")
    } else if seen.kernel.is_empty() {
        (Truth::Unknown, "DeviceNotUp", "reports no device")
    } else if seen.kernel.values().all(|it| it.tls) {
        (Truth::True, "TLS", "connects only with TLS")
    } else if matches!(seen.tls_obstacle, Some(Obstacle::Tools(_))) {
        let what = "cannot be asked about TLS with the agent's drbd-utils";
        (Truth::Unknown, condition::TLS_NOT_READY, what)
    } else {
        (Truth::False, "Pending", "does not use TLS yet")
    };
    let message = format!("DRBD on node {} {what}.", node(seen));
    Some((truth, reason, message))
}
