//! Every decision of Site Recovery, pure: no I/O, no async, no clock, no client.
//!
//! A reconciler elsewhere reads the world into one of the `Observed` structs of this crate, calls
//! `decide(&Observed, now)` and carries out the steps that come back, in order. A reader learns how
//! protection and failover work from this folder alone.

pub mod activity;
pub mod admission;
pub mod binding;
mod boot;
mod by_member;
pub mod drbd;
pub mod explain;
pub mod failover;
pub mod group;
pub mod hub_copy;
mod ignored;
pub mod kinds;
mod message;
pub mod migrate;
pub mod needs;
pub mod networks;
mod new_condition;
pub mod outside_group;
pub mod ownership;
pub mod placement;
pub mod points;
pub mod protection;
pub mod rebuild;
pub mod recovery;
mod refs;
pub mod remedy;
pub mod replication;
pub mod restore_request;
pub mod rule;
pub mod run_state;
pub mod site_access;
pub mod surroundings;
pub mod test_failover;
pub mod vm;
pub mod witness;
pub mod zone;

use farshore_common::meta::has_finalizer;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::{
    DEPENDENCIES_MISSING, NO_ELIGIBLE_NODE, RECOVERABLE, STRICT,
};
use farshore_site_recovery_api::failover_request::{FailoverRequestStatus, FailoverState};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};

/// The maximum number of replicated disks of a VM.
const MOST_DISKS: usize = 15;

/// The reason and the condition with which a request reports that its VM would not start on the standby. A planned failover
/// refuses such a member, a rule does not add it, and the witness does not restart it for another VM's lost node.
fn prevents_start(request: &ProtectionRequest) -> Option<(&'static str, &Condition)> {
    let found = request.condition(RECOVERABLE)?;
    let mut reasons = [DEPENDENCIES_MISSING, NO_ELIGIBLE_NODE].into_iter();
    Some((reasons.find(|it| *it == found.reason)?, found))
}

/// Whether a failover has passed its checks. One that has not has changed nothing.
fn has_begun(status: &FailoverRequestStatus) -> bool {
    use FailoverState::{Blocked, Failed, Pending, Validating};
    let mut steps = status.steps.iter();
    steps.any(|it| !matches!(it.name, Pending | Validating | Blocked | Failed))
}

/// Whether the first sync of a request is complete, so that its VM runs from the replicated disks.
fn is_replicated(request: &ProtectionRequest) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    let phase = request.status.as_ref().and_then(|s| s.phase);
    matches!(phase, Some(Protected | Degraded | FailingOver))
}

/// Whether a deleted request only waits for other VMs to restart. That can take hours, so its group's failovers include it.
fn waits_to_be_unprotected(request: &ProtectionRequest) -> bool {
    use farshore_site_recovery_api::conditions::request::{UNPROTECTED, WAITING_FOR_TURN};
    let removal = request.condition(UNPROTECTED);
    is_replicated(request) && removal.is_some_and(|removal| removal.reason == WAITING_FOR_TURN)
}

/// Whether the policy of a protected VM asks for strict mode.
fn is_strict(request: &ProtectionRequest) -> bool {
    request.condition(STRICT).is_some()
}

/// Orders objects by creation, then by name.
fn age(of: &ObjectMeta) -> (Option<jiff::Timestamp>, &str) {
    let created = of.creation_timestamp.as_ref().map(|at| at.0);
    (created, farshore_common::meta::name(of))
}
