//! The PVCs of a resource: data and DRBD metadata.

use std::collections::BTreeMap;

use farshore_common::conditions::{self, Truth};
use farshore_common::words::bytes;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::names as name_of;

use super::{
    Claim, Decision, NewClaim, NewCondition, Observed, Step, VolumeClaims, namespace, path,
    reasons, resource_name,
};
use crate::drbd::node;

const MIB: i64 = 1024 * 1024;

/// Size of the external metadata of a volume for one peer, in bytes: 36 KiB and one bit for each
/// 4 KiB of data (DRBD user's guide, "Estimating metadata size"), in whole MiB.
pub fn metadata_bytes(data_bytes: i64) -> i64 {
    let bitmap = data_bytes.max(0).div_ceil_positive(32 * 1024);
    (36 * 1024 + bitmap).div_ceil_positive(MIB) * MIB
}

trait DivCeil {
    fn div_ceil_positive(self, by: i64) -> i64;
}

impl DivCeil for i64 {
    /// Rounded up; of a number that is not negative.
    fn div_ceil_positive(self, by: i64) -> i64 {
        self / by + i64::from(self % by != 0)
    }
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
    let harmless = |wrong: &(&str, String)| wrong.0 == reasons::VOLUME_GROWING && in_use;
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
    Growing(Option<Step>, String),
    Failed(&'static str, String),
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
    wrong: Option<(&'static str, String)>,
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
                    "{} of {} {what} PVCs are bound; the others are bound when their storage is made and the anchor pod is scheduled",
                    self.well,
                    self.well + self.making
                );
                NewCondition::new(Truth::False, reasons::PROVISIONING, message)
            }
            None => NewCondition::new(
                Truth::True,
                reasons::READY,
                format!("{} {what} PVCs bound", self.well),
            ),
        }
    }
}

fn look_at_data(seen: &Observed, volume: &DRBDVolumeSpec, claims: &VolumeClaims) -> ClaimState {
    let name = &volume.pvc_name;
    let at = path(seen, name);
    let spec = &seen.resource.spec;
    // Where the VM was when it was protected. Once it has replicated, that site can be the standby like the other.
    let first_source = spec.initial_source && !node::was_up_to_date(&seen.resource);
    let Some(claim) = &claims.backing else {
        let held = claims.metadata.as_ref().is_some_and(|m| is_ours(seen, m));
        if held && !is_new(seen, volume) {
            let message = format!(
                "PVC {at} with the replicated data is gone while its DRBD metadata is still there; an empty volume must not take its place. {}. See which claims are left: kubectl -n {} get pvc",
                recovery_advice(seen),
                namespace(seen)
            );
            return ClaimState::Failed(reasons::VOLUME_LOST, message);
        }
        if first_source || spec.role == Role::Primary {
            let message = format!(
                "PVC {at} of the VM's disk does not exist; an empty volume must not take the place of the source. Look with: kubectl -n {} get pvc",
                namespace(seen)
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
        let message = format!(
            "PVC {at} is another one than that with the replicated data, which is gone: DRBD must not take it for the copy. {}. See which claims are left: kubectl -n {} get pvc",
            recovery_advice(seen),
            namespace(seen)
        );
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
            "Cluster {} has a copy: start the VM's group there with a FailoverRequest whose failoverType is unplanned",
            spec.peer_cluster
        ),
        _ => "Remove and renew the VM's protection, which copies every disk".into(),
    }
}

fn look_at_metadata(seen: &Observed, volume: &DRBDVolumeSpec, claims: &VolumeClaims) -> ClaimState {
    let name = name_of::metadata_pvc(&resource_name(seen), volume.index);
    let size = metadata_bytes(volume.size_bytes);
    let at = path(seen, &name);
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
            let message = format!(
                "PVC {at} with DRBD's metadata is gone on the Primary; new metadata would mark its data as Inconsistent. Make the other side Primary, or remove and renew the VM's protection. See which claims are left: kubectl -n {} get pvc",
                namespace(seen)
            );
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
        let message = format!(
            "PVC {at} does not belong to this resource and holds metadata of something else; it is replaced as soon as it is gone. If nothing deletes it: kubectl -n {} delete pvc {name}",
            namespace(seen)
        );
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
    let at = path(seen, name);
    let namespace = namespace(seen);
    if !claim.block {
        let message = format!(
            "PVC {at} has volumeMode Filesystem; only Block volumes are replicated. Move the disk to a Block PVC: kubectl -n {namespace} get pvc {name} -o yaml"
        );
        return Some(ClaimState::Failed(
            reasons::UNSUPPORTED_VOLUME_TYPE,
            message,
        ));
    }
    if claim.bytes < size {
        let (has, needs) = (bytes(claim.bytes), bytes(size));
        if !grows || !claim.bound {
            let message = format!(
                "PVC {at} has {has}, {needs} are needed; it is looked at every 10 s. Enlarge it (or delete it, if it is unused, so that it is made anew): kubectl -n {namespace} edit pvc {name}"
            );
            return Some(ClaimState::Failed(reasons::VOLUME_TOO_SMALL, message));
        }
        let message = format!(
            "PVC {at} has {has} and is being enlarged to {needs}, which its StorageClass must allow (allowVolumeExpansion). See how far it is: kubectl -n {namespace} describe pvc {name}"
        );
        let grow = (claim.asked < size).then(|| Step::GrowClaim {
            name: name.into(),
            bytes: size,
        });
        return Some(ClaimState::Growing(grow, message));
    }
    if claim.deleting {
        let message = format!(
            "PVC {at} is being deleted; its data lasts only as long as a pod uses it. {}. See what uses it: kubectl -n {namespace} describe pvc {name}",
            recovery_advice(seen)
        );
        return Some(ClaimState::Failed(reasons::VOLUME_TERMINATING, message));
    }
    None
}
