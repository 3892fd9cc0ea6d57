//! What each decision of a failover rests on. That is read live before the decision is written; the rest may be cached.
//!
//! The ProtectionRequests and the other FailoverRequests are no evidence: their states are this process's own writes, and a
//! user's edit that the cache lacks is as one made a moment later.

use farshore_common::conditions;
use farshore_runtime::frame::Evidence;
use farshore_site_recovery_api::conditions::failover::ROLES_FLIPPED;
use farshore_site_recovery_api::failover_request::{FailoverRequestStatus, FailoverState};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_core::failover::{Decision, LockPurpose, Observed, Step, unplanned};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

pub const LOCK: Evidence = Evidence::numbered(0);
pub const GROUP: Evidence = Evidence::numbered(1);
pub const SOURCE_MIRROR: Evidence = Evidence::numbered(2);
pub const TARGET_MIRROR: Evidence = Evidence::numbered(3);
/// The members' DRBDResources on both sites.
pub const RESOURCES: Evidence = Evidence::numbered(4);
/// The members' nodes on the target.
pub const NODES: Evidence = Evidence::numbered(5);

/// All that is named.
pub fn named() -> Evidence {
    LOCK | GROUP | SOURCE_MIRROR | TARGET_MIRROR | RESOURCES | NODES
}

/// `before` is the stored status.
pub fn of(seen: &Observed, before: &FailoverRequestStatus, decision: &Decision) -> Evidence {
    use FailoverState as S;
    // A restore overwrites data, and is too rare for its reads to count.
    if seen.request.point().is_some() && before.completion_time.is_none() {
        return Evidence::ALL;
    }
    // These carry a resourceVersion, and change nothing on a site.
    let is_bookkeeping = |step: &&Step| match step {
        Step::AddFinalizer | Step::RemoveFinalizer => true,
        Step::WriteLock { purpose, .. } => {
            *purpose != LockPurpose::Take || before.start_time.is_none()
        }
        _ => false,
    };
    let steps = Vec::from_iter(decision.steps.iter().filter(|s| !is_bookkeeping(s)));
    let tells = |state| {
        let is_it = |step: &&Step| matches!(step, Step::SetDesiredState { desired, .. } if *desired == state);
        steps.iter().all(is_it)
    };
    let flips = |step: &&Step| matches!(step, Step::SetSourceCluster { .. });
    let same_facts = || {
        let fact = |c: &Condition| (c.type_.clone(), c.status.clone(), c.reason.clone());
        let after = decision.status.conditions.iter().map(fact);
        before.conditions.iter().map(fact).eq(after)
    };
    // Until then it decides whether the source is out of the way, and what data is at risk.
    let has_flipped = conditions::is_true(&decision.status.conditions, ROLES_FLIPPED);
    let never_flipped = conditions::get(&before.conditions, ROLES_FLIPPED).is_none();
    let is_planned = !unplanned::is(seen);
    let [from, to] = [before, &decision.status].map(|s| s.state.unwrap_or(S::Pending));
    match (from, to) {
        _ if from.is_terminal(seen.request.spec.queue) => Evidence::NONE,
        (S::Pending, S::Pending) | (S::Pending | S::Validating, S::Validating) => Evidence::NONE,
        (S::StoppingOnSource, S::StoppingOnSource) if steps.is_empty() && same_facts() => {
            Evidence::NONE
        }
        // Every role is the source's, so the target has no say, and may be the slow site that caused the rollback.
        (_, S::RollingBack)
            if is_planned && !seen.any_flipped() && (from == S::RollingBack || never_flipped) =>
        {
            Evidence::OWN | LOCK | GROUP | SOURCE_MIRROR
        }
        // Primary carries the epoch that it answers, and the site checks the disks before it starts a VM.
        (S::PromotingTarget, S::PromotingTarget | S::StartingOnTarget)
        | (S::StartingOnTarget, S::StartingOnTarget)
            if has_flipped && tells(DesiredState::Running) =>
        {
            Evidence::NONE
        }
        _ if !is_planned => Evidence::ALL,
        (S::Pending | S::Validating, S::RunningPreHooks | S::StoppingOnSource) => before_the_stop(),
        (S::StoppingOnSource, S::StoppingOnSource) if tells(DesiredState::Stopped) => {
            Evidence::OWN | LOCK
        }
        (S::StoppingOnSource, S::RemovingTaints | S::PromotingTarget) => before_the_role_change(),
        (S::PromotingTarget, S::PromotingTarget) if !has_flipped && steps.iter().all(flips) => {
            Evidence::OWN | LOCK | SOURCE_MIRROR
        }
        (S::PromotingTarget | S::StartingOnTarget, S::RunningPostHooks | S::Completed) => {
            TARGET_MIRROR
        }
        _ => Evidence::ALL,
    }
}

fn before_the_stop() -> Evidence {
    named()
}

/// Disks that are seen equal after the source was seen stopped hold every write.
fn before_the_role_change() -> Evidence {
    LOCK | SOURCE_MIRROR | RESOURCES | NODES
}
