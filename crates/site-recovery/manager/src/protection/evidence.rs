//! What each decision about a protection rests on. That is read live before the decision is written; the rest may be cached.

use farshore_runtime::frame::Evidence;
use farshore_site_recovery_api::meta::annotations::{
    CONSISTENT_ONLY, FORCE_PRIMARY, SOURCE_HASH, STANDBY_HASH,
};
use farshore_site_recovery_api::protection_request::{ProtectionPhase, ProtectionRequestStatus};
use farshore_site_recovery_api::witness::TERM;
use farshore_site_recovery_core::protection::{self, Decision, Observed, Step};
use serde_json::Value;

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
    steps.fold(begins, |all, step| all | of_step(seen, step))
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

fn only(part: &Value, fields: &[&str]) -> bool {
    part.as_object()
        .is_some_and(|part| part.keys().all(|key| fields.contains(&key.as_str())))
}

fn changes_only_the_role(patch: &Value) -> bool {
    let annotations = patch["metadata"].get("annotations");
    only(&patch["spec"], &["role", "roleEpoch"])
        && only(&patch["metadata"], &["annotations", "resourceVersion"])
        && annotations.is_none_or(|all| only(all, &[FORCE_PRIMARY, CONSISTENT_ONLY, TERM]))
}

/// A role change that is not forced needs none: the old side's role carries the epoch that it answers, and the writes carry
/// the resourceVersion. A forced one rests on the request that forces it, and on the old side being out of the way.
fn of_established(seen: &Observed, step: &Step) -> Evidence {
    let request = &seen.request;
    let is_routine = match step {
        Step::ReportDrbdVolume { .. } => true,
        Step::PatchResource { patch, .. } if changes_only_the_role(patch) => {
            if super::is_forced(request) {
                return Evidence::OWN | RESOURCES | OTHER_SIDE;
            }
            only(&patch["metadata"], &["resourceVersion"])
        }
        // A restarted node waits for it. A failover would show in the request, or in the epoch of a DRBDResource.
        Step::PatchResource { patch, .. }
            if only(&patch["spec"], &["roleConfirmedFor"])
                && only(&patch["metadata"], &["resourceVersion"]) =>
        {
            return Evidence::OWN | RESOURCES;
        }
        // It only records what the standby's cluster has made of our last write.
        Step::PatchVm { patch, .. }
            if only(patch, &["metadata"])
                && only(&patch["metadata"], &["annotations", "resourceVersion"])
                && only(
                    &patch["metadata"]["annotations"],
                    &[STANDBY_HASH, SOURCE_HASH],
                ) =>
        {
            true
        }
        // The former primary becomes the standby. It is halted, and stays so.
        Step::PatchVm { cluster, patch, .. } => {
            protection::is_changing_roles(request)
                && *cluster != request.spec.source_cluster
                && ["running", "runStrategy"]
                    .iter()
                    .all(|f| patch["spec"].get(f).is_none())
        }
        Step::PatchClaimMetadata { .. } => true,
        _ => false,
    };
    match is_routine {
        true => Evidence::NONE,
        false => Evidence::ALL,
    }
}

/// The server refuses to create what exists, and to patch what has changed.
fn of_building(seen: &Observed, step: &Step) -> Evidence {
    let before_downtime = Evidence::OWN | SOURCE_VM | RESOURCES;
    let is_source = |cluster: &String| *cluster == seen.request.spec.source_cluster;
    match step {
        Step::AddFinalizer
        | Step::ShareSecret
        | Step::CreateNamespace { .. }
        | Step::AnnotateNamespace { .. }
        | Step::CreateDrbdVolume { .. }
        | Step::ReportDrbdVolume { .. }
        | Step::PatchClaimMetadata { .. }
        | Step::CreateResource { .. }
        | Step::CreateVm { .. } => Evidence::NONE,
        // The end of the staging is an annotation. It gives DRBD the disks, which the VM must have let go of.
        Step::PatchResource { cluster, patch } => {
            match is_source(cluster) && !only(&patch["metadata"], &["resourceVersion"]) {
                true => before_downtime,
                false => Evidence::NONE,
            }
        }
        // One without a spec only marks the VM. The others stop it, swap its disks or start it.
        Step::PatchVm { cluster, patch, .. } if is_source(cluster) => match patch.get("spec") {
            Some(_) => before_downtime,
            None => Evidence::NONE,
        },
        _ => Evidence::ALL,
    }
}
