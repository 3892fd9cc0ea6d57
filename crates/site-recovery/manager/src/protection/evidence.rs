//! What each decision about a protection rests on. That is read live before the decision is written; the rest may be cached.

use farshore_runtime::frame::Evidence;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, ProtectionRequestStatus};
use farshore_site_recovery_core::protection::{Basis, Decision, Observed, Step};

/// The VM on the source, and after it its instance.
pub const SOURCE_VM: Evidence = Evidence::numbered(0);
/// The DRBDResources of both sides.
pub const RESOURCES: Evidence = Evidence::numbered(1);
/// The rest of the side that is not the source: whether it answers, its VM and its node.
pub const OTHER_SIDE: Evidence = Evidence::numbered(2);

/// Everything that deletes, resyncs, adopts, refuses or rolls back rests on all reads.
pub fn of(seen: &Observed, decision: &Decision) -> Evidence {
    let request = &seen.request;
    if request.metadata.deletion_timestamp.is_some() {
        return Evidence::ALL;
    }
    let old = request.status.clone().unwrap_or_default();
    let of_step = if is_established(seen, &old, &decision.status) {
        of_established
    } else if is_building(&old) && (is_building(&decision.status) || has_ended(&old, decision)) {
        of_building
    } else {
        return Evidence::ALL;
    };
    // Only if there is no pair yet may ports be chosen for one.
    let begins = match old.volumes.len() == decision.status.volumes.len() {
        true => Evidence::NONE,
        false => RESOURCES,
    };
    let steps = decision.steps.iter();
    steps.fold(begins, |all, step| all | of_step(step))
}

fn is_established(
    seen: &Observed,
    old: &ProtectionRequestStatus,
    new: &ProtectionRequestStatus,
) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    let established =
        |s: &ProtectionRequestStatus| matches!(s.phase, Some(Protected | Degraded | FailingOver));
    established(old)
        && established(new)
        && (old.bypassed, &old.joining) == (new.bypassed, &new.joining)
        && old.leaving == new.leaving
        && seen.sides.values().all(|side| !side.resource.is_absent())
}

fn is_building(status: &ProtectionRequestStatus) -> bool {
    use ProtectionPhase::{CreatingDRBD, Pending, Syncing, Validating};
    let rolls_back = farshore_common::conditions::is_true(
        &status.conditions,
        farshore_site_recovery_api::conditions::request::ROLLED_BACK,
    );
    !rolls_back
        && matches!(
            status.phase,
            None | Some(Pending | Validating | CreatingDRBD | Syncing)
        )
}

fn has_ended(old: &ProtectionRequestStatus, decision: &Decision) -> bool {
    (old.phase, decision.status.phase)
        == (
            Some(ProtectionPhase::Syncing),
            Some(ProtectionPhase::Protected),
        )
}

/// The reads that an edit has declared.
fn declared(basis: Basis) -> Evidence {
    let pair = Evidence::OWN | RESOURCES;
    match basis {
        Basis::Caches => Evidence::NONE,
        Basis::Pair => pair,
        Basis::PairAndStandby => pair | OTHER_SIDE,
        Basis::PairAndSourceVm => pair | SOURCE_VM,
        Basis::Everything => Evidence::ALL,
    }
}

fn of_established(step: &Step) -> Evidence {
    match step {
        Step::PatchResource { basis, .. } | Step::PatchVm { basis, .. } => declared(*basis),
        Step::ReportDrbdVolume { .. } | Step::PatchClaimMetadata { .. } => Evidence::NONE,
        _ => Evidence::ALL,
    }
}

/// The server refuses to create what exists.
fn of_building(step: &Step) -> Evidence {
    match step {
        Step::AddFinalizer
        | Step::ShareSecret
        | Step::CreateNamespace { .. }
        | Step::AnnotateNamespace { .. }
        | Step::CreateDrbdVolume { .. }
        | Step::CreateResource { .. }
        | Step::CreateVm { .. } => Evidence::NONE,
        _ => of_established(step),
    }
}
