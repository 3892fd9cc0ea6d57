//! The PVCs of a resource: data and DRBD metadata.

use std::collections::BTreeMap;

use farshore_common::conditions::{self, Truth};
use farshore_common::words::bytes;
use farshore_common::{Cause, Problem};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::names as name_of;

use super::{
    Claim, Decision, NewClaim, NewCondition, Observed, Step, VolumeClaims, kubectl, local, reasons,
    resource_name,
};
use crate::drbd::node;

const MIB: i64 = 1024 * 1024;

/// Size of the external metadata of a volume for one peer, in bytes: 36 KiB and one bit for each
/// 4 KiB of data (DRBD user's guide, "Estimating metadata size"), in whole MiB.
pub fn metadata_bytes(data_bytes: i64) -> i64 {
    let div_ceil = |n: i64, by: i64| n / by + i64::from(n % by != 0);
    let bitmap = div_ceil(data_bytes.max(0), 32 * 1024);
    div_ceil(36 * 1024 + bitmap, MIB) * MIB
}

/// The PVCs that the anchor pod attaches, data before metadata.
pub(super) fn names(seen: &Observed) -> Vec<String> {
    let resource = resource_name(seen);
    let volumes = &seen.resource.spec.volumes;
    let data = volumes.iter().map(|v| v.pvc_name.clone());
    data.chain(
        volumes
            .iter()
            .map(|v| name_of::metadata_pvc(&resource, v.index)),
    )
    .collect()
}

/// Which PVCs hold the data: those that were bound first under their names.
pub(super) fn backing(seen: &Observed) -> BTreeMap<String, String> {
    let status = seen.resource.status.as_ref();
    let mut known = status.map(|s| s.backing_uids.clone()).unwrap_or_default();
    for (volume, claims) in seen.resource.spec.all_volumes().zip(&seen.volumes) {
        if let Some(claim) = claims.backing.as_ref().filter(|c| c.bound) {
            let name = volume.pvc_name.clone();
            // Without metadata everything is copied: then any volume will do.
            if claims.metadata.is_none() || !known.contains_key(&name) || is_new(seen, volume) {
                known.insert(name, claim.uid.clone());
            }
        }
    }
    known
}

/// Whether a disk joins the others and DRBD has not taken it up yet. What is there of it is of one that had its place before.
fn is_new(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    let joins = |index: Option<i32>| index == Some(volume.index);
    let status = seen.resource.status.as_ref();
    let told = status.and_then(|s| s.joining.as_ref());
    joins(seen.resource.spec.joining.as_ref().map(|v| v.index)) && !joins(told.map(|v| v.index))
}

/// Creates what is missing and may be created; the verdicts on data and metadata, and whether every
/// PVC exists or is being created and none is wrong.
pub(super) fn provide(
    seen: &Observed,
    decision: &mut Decision,
) -> (NewCondition, NewCondition, bool) {
    let mut backing = Tally::default();
    let mut metadata = Tally::default();
    let none = VolumeClaims::default();
    for (position, volume) in seen.resource.spec.volumes.iter().enumerate() {
        let claims = seen.volumes.get(position).unwrap_or(&none);
        let data = look_at_data(seen, volume, claims);
        // Data before metadata: metadata without data then always means that the data was lost.
        let go_on = data.usable();
        backing.count(data, decision);
        if go_on {
            metadata.count(look_at_metadata(seen, volume, claims), decision);
        } else {
            metadata.count(ClaimState::Provisioning(None), decision);
        }
    }
    // What DRBD has used already it goes on using while it grows.
    let first = &seen.volumes[..seen.resource.spec.volumes.len().min(seen.volumes.len())];
    let in_use = first.iter().all(|v| v.metadata.is_some());
    let harmless = |wrong: &(&str, Problem)| wrong.0 == reasons::VOLUME_GROWING && in_use;
    let complete = [&backing.wrong, &metadata.wrong]
        .into_iter()
        .all(|wrong| wrong.as_ref().is_none_or(harmless));
    // What a disk that joins waits for is no trouble of the others.
    let after = seen.resource.spec.volumes.len();
    for (volume, claims) in seen
        .resource
        .spec
        .all_volumes()
        .zip(&seen.volumes)
        .skip(after)
    {
        for look in [
            look_at_data(seen, volume, claims),
            look_at_metadata(seen, volume, claims),
        ] {
            Tally::default().count(look, decision);
        }
    }
    (
        backing.verdict("data"),
        metadata.verdict("metadata"),
        complete,
    )
}

/// One PVC.
enum ClaimState {
    Ready,
    /// Not there or not bound yet; created with this step.
    Provisioning(Option<NewClaim>),
    /// Smaller than what it shall hold, and being enlarged, by this step if it was not asked for yet.
    Growing(Option<Step>, Problem),
    Failed(&'static str, Problem),
}

impl ClaimState {
    fn usable(&self) -> bool {
        !matches!(self, Self::Failed(..))
    }
}

#[derive(Default)]
struct Tally {
    well: usize,
    making: usize,
    wrong: Option<(&'static str, Problem)>,
}

impl Tally {
    fn count(&mut self, look: ClaimState, decision: &mut Decision) {
        match look {
            ClaimState::Ready => self.well += 1,
            ClaimState::Provisioning(new) => {
                self.making += 1;
                decision.steps.extend(new.map(Step::CreateClaim));
            }
            ClaimState::Growing(grow, message) => {
                self.wrong.get_or_insert((reasons::VOLUME_GROWING, message));
                decision.steps.extend(grow);
            }
            ClaimState::Failed(reason, message) => {
                self.wrong.get_or_insert((reason, message));
            }
        }
    }

    fn verdict(self, what: &str) -> NewCondition {
        match self.wrong {
            Some((reason, message)) => NewCondition::new(Truth::False, reason, message),
            None if self.making > 0 => {
                let message = format!(
                    "Provisioning the {what} PVCs ({} of {}).",
                    self.well,
                    self.well + self.making
                );
                NewCondition::new(Truth::False, reasons::PROVISIONING, message)
            }
            None => NewCondition::new(
                Truth::True,
                reasons::READY,
                format!("The {what} PVCs are bound ({}).", self.well),
            ),
        }
    }
}

fn look_at_data(seen: &Observed, volume: &DRBDVolumeSpec, claims: &VolumeClaims) -> ClaimState {
    let name = &volume.pvc_name;

    let spec = &seen.resource.spec;
    // Where the VM was when it was protected. Once it has replicated, that site can be the standby like the other.
    let first_source = spec.initial_source && !node::was_up_to_date(&seen.resource);
    let Some(claim) = &claims.backing else {
        let held = claims.metadata.as_ref().is_some_and(|m| is_ours(seen, m));
        if held && !is_new(seen, volume) {
            let message = lost(
                seen,
                "The replicated data is lost",
                name,
                "is gone, and an empty volume must not replace it",
            )
            .advise(recovery_advice(seen));
            return ClaimState::Failed(reasons::VOLUME_LOST, message);
        }
        if first_source || spec.role == Role::Primary {
            let message = lost(
                seen,
                "The VM's disk is missing",
                name,
                "does not exist, and an empty volume must not replace it",
            );
            return ClaimState::Failed(reasons::PVC_NOT_FOUND, message);
        }
        return ClaimState::Provisioning(Some(NewClaim {
            name: name.clone(),
            storage_class: volume.storage_class.clone(),
            bytes: volume.size_bytes,
            owned: false,
            selected_node: None,
        }));
    };
    if backing(seen).get(name).is_some_and(|uid| *uid != claim.uid) {
        let message = lost(
            seen,
            "The replicated data is lost",
            name,
            "was replaced by another volume",
        )
        .advise(recovery_advice(seen));
        return ClaimState::Failed(reasons::VOLUME_LOST, message);
    }
    // The VM's own disk is as large as its owner wants it.
    let ours = spec.role != Role::Primary && !first_source;
    if let Some(wrong) = unfit(seen, name, claim, (volume.size_bytes, ours)) {
        return wrong;
    }
    if claim.bound {
        ClaimState::Ready
    } else {
        ClaimState::Provisioning(None)
    }
}

/// What a person does when a disk is lost: the copy takes the place of the VM's own, and is never given up for it.
fn recovery_advice(seen: &Observed) -> String {
    let spec = &seen.resource.spec;
    match spec.role {
        Role::Primary => format!(
            "Use an unplanned failover to {}, which has a replica",
            spec.peer_cluster
        ),
        _ => "Unprotect the VM and protect it again, which resyncs every disk".into(),
    }
}

fn look_at_metadata(seen: &Observed, volume: &DRBDVolumeSpec, claims: &VolumeClaims) -> ClaimState {
    let name = name_of::metadata_pvc(&resource_name(seen), volume.index);
    let size = metadata_bytes(volume.size_bytes);

    let Some(claim) = &claims.metadata else {
        let before = seen
            .resource
            .status
            .as_ref()
            .map(|s| s.conditions.as_slice())
            .unwrap_or_default();
        let had = conditions::is_true(before, condition::METADATA_READY)
            || conditions::get(before, condition::METADATA_READY)
                .is_some_and(|c| c.reason == reasons::VOLUME_LOST);
        if had && seen.resource.spec.role == Role::Primary && !is_new(seen, volume) {
            let message = lost(
                seen,
                "The DRBD metadata of the Primary is lost",
                &name,
                "is gone, and new metadata would mark the data Inconsistent",
            )
            .advise("Fail over to the other cluster, or unprotect the VM and protect it again");
            return ClaimState::Failed(reasons::VOLUME_LOST, message);
        }
        // A Secondary gets fresh metadata and with it a full sync from its peer.
        return ClaimState::Provisioning(Some(NewClaim {
            name,
            storage_class: volume.storage_class.clone(),
            bytes: size,
            owned: true,
            selected_node: None,
        }));
    };
    if !is_ours(seen, claim) {
        let message = problem(
            seen,
            "Cannot create the DRBD metadata",
            &name,
            "belongs to another resource",
        )
        .advise("It is replaced once it is gone. If it stays, delete it")
        .run(kubectl(seen, &format!("delete pvc {name}")));
        return ClaimState::Failed(reasons::VOLUME_NOT_OURS, message);
    }
    if let Some(wrong) = unfit(seen, &name, claim, (size, true)) {
        return wrong;
    }
    if claim.bound {
        ClaimState::Ready
    } else {
        ClaimState::Provisioning(None)
    }
}

fn is_ours(seen: &Observed, claim: &Claim) -> bool {
    claim.owner.is_some() && claim.owner == seen.resource.metadata.uid
}

/// What makes a PVC unfit for DRBD, which needs so many bytes of it; one that `grows` is asked to.
fn unfit(
    seen: &Observed,
    name: &str,
    claim: &Claim,
    (size, grows): (i64, bool),
) -> Option<ClaimState> {
    if !claim.block {
        let message = problem(
            seen,
            "The disk cannot be replicated",
            name,
            "has volumeMode Filesystem",
        )
        .advise("Move the disk to a Block PVC");
        return Some(ClaimState::Failed(
            reasons::UNSUPPORTED_VOLUME_TYPE,
            message,
        ));
    }
    if claim.bytes < size {
        let (has, needs) = (bytes(claim.bytes), bytes(size));
        if !grows || !claim.bound {
            let message = problem(
                seen,
                "A volume is too small",
                name,
                &format!("has {has} and needs {needs}"),
            )
            .advise("Expand it, or delete it if it is unused so that it is recreated")
            .run(kubectl(seen, &format!("edit pvc {name}")));
            return Some(ClaimState::Failed(reasons::VOLUME_TOO_SMALL, message));
        }
        let message = problem(
            seen,
            &format!("Expanding a volume to {needs}"),
            name,
            &format!("has {has}"),
        )
        .advise("Its StorageClass must set allowVolumeExpansion");
        let grow = (claim.asked < size).then(|| Step::GrowClaim {
            name: name.into(),
            bytes: size,
        });
        return Some(ClaimState::Growing(grow, message));
    }
    if claim.deleting {
        let message = problem(
            seen,
            "Data is about to be lost",
            name,
            "is being deleted, and lasts only while a pod uses it",
        )
        .advise(recovery_advice(seen));
        return Some(ClaimState::Failed(reasons::VOLUME_TERMINATING, message));
    }
    None
}

fn problem(seen: &Observed, fact: &str, pvc: &str, state: &str) -> Problem {
    Problem::new(fact, Cause::of(local(seen, "PVC", pvc), state))
}

/// A problem with a PVC that may be gone: the command lists those that are left.
fn lost(seen: &Observed, fact: &str, pvc: &str, state: &str) -> Problem {
    problem(seen, fact, pvc, state).run(kubectl(seen, "get pvc"))
}
