//! The PVCs of a resource: data, DRBD metadata, and the origins of copies.

use std::collections::BTreeMap;

use farshore_common::words::bytes;
use farshore_common::{Cause, Note, Problem};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use jiff::Timestamp;

use super::sizing::{self, Wanted};
use super::step::Fallback;
use super::{
    Claim, Decision, NewClaim, NewCondition, Observed, Step, VolumeClaims, kubectl, local, marks,
    previous, reasons,
};
use crate::binding;
use crate::drbd::options::Origin;
use crate::drbd::{node, restore};

/// Which PVCs hold the data: those that were bound first under their names, or that a restore has recreated.
pub(super) fn backing(seen: &Observed) -> BTreeMap<String, String> {
    let status = seen.resource.status.as_ref();
    let mut known = status.map(|s| s.backing_uids.clone()).unwrap_or_default();
    for (volume, claims) in seen.resource.spec.all_volumes().zip(&seen.volumes) {
        if let Some(claim) = claims.backing.as_ref().filter(|c| c.bound)
            && marks::refusal(seen, volume, claims).is_none()
        {
            let name = volume.pvc_name.clone();
            // Without metadata everything is copied: then any volume will do, but not a stranger's in place of a replica.
            let may_replace = claim.created || !node::was_up_to_date(&seen.resource);
            let fresh = (claims.metadata.is_none() && may_replace) || !known.contains_key(&name);
            if fresh
                || restore::replaces(&seen.resource, &name)
                || is_new(seen, volume)
                || replaces_nothing(seen, volume, claim)
            {
                known.insert(name, claim.uid.clone());
            }
        }
    }
    known
}

/// Whether placement created a claim before this side held any data. A recreated standby may have seen the claim of the
/// replica before it under that name.
fn replaces_nothing(seen: &Observed, volume: &DRBDVolumeSpec, claim: &Claim) -> bool {
    let resource = &seen.resource;
    // Metadata that is older than the claim may count blocks as synced that went to another volume.
    let has_older_metadata = seen.all_volumes().any(|(other, claims)| {
        let metadata = claims.metadata.as_ref();
        other.index == volume.index
            && metadata.is_some_and(|it| is_owned(seen, it) && it.created_at < claim.created_at)
    });
    let is_new_standby = !has_older_metadata
        && !resource.spec.initial_source
        && resource.spec.role != Role::Primary
        && !node::was_up_to_date(resource);
    (seen.is_blank() || is_new_standby) && is_ours(seen, volume, claim)
}

/// Whether a disk joins the others and DRBD has not taken it up yet. What is there of it is of one that had its place before.
pub(super) fn is_new(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    let joins = |index: Option<i32>| index == Some(volume.index);
    let status = seen.resource.status.as_ref();
    let told = status.and_then(|s| s.joining.as_ref());
    joins(seen.resource.spec.joining.as_ref().map(|v| v.index)) && !joins(told.map(|v| v.index))
}

/// Creates what is missing and may be created; the verdicts on data and metadata, and whether an anchor pod may be
/// created: every PVC exists or is being created, and none is wrong.
pub(super) fn provide(
    seen: &Observed,
    decision: &mut Decision,
    now: Timestamp,
) -> (NewCondition, NewCondition, bool) {
    let (mut backing, mut metadata) = (Tally::default(), Tally::default());
    let none = VolumeClaims::default();
    let covered = seen.resource.spec.volumes.len();
    for (position, volume) in seen.resource.spec.all_volumes().enumerate() {
        let claims = seen.volumes.get(position).unwrap_or(&none);
        // What a disk that joins waits for is no trouble of the others.
        let (mut own, mut own_metadata) = (Tally::default(), Tally::default());
        let (backing, metadata) = match position < covered {
            true => (&mut backing, &mut metadata),
            false => (&mut own, &mut own_metadata),
        };
        decision.steps.extend(record_request(seen, volume, claims));
        let data = look_at_data(seen, volume, claims, now);
        // Data before metadata: metadata without data then always means that the data was lost.
        let go_on = !matches!(data, ClaimState::Failed(..)) || claims.metadata.is_some();
        backing.count(data, decision);
        match go_on {
            true => metadata.count(look_at_metadata(seen, volume, claims, now), decision),
            false => metadata.count(ClaimState::Provisioning(None), decision),
        }
        if let Some(origin) = look_at_origin(seen, volume, claims, now) {
            backing.count(origin, decision);
        }
    }
    // What DRBD has used already it goes on using while it grows.
    let in_use = seen.covered().all(|(_, claims)| claims.metadata.is_some());
    let complete = [&backing, &metadata]
        .iter()
        .all(|tally| !tally.blocked && (in_use || !tally.growing));
    (
        backing.verdict("data"),
        metadata.verdict("metadata"),
        complete,
    )
}

fn record_request(seen: &Observed, volume: &DRBDVolumeSpec, claims: &VolumeClaims) -> Option<Step> {
    let claim = claims
        .backing
        .as_ref()
        .filter(|c| c.unrecorded && c.bound)?;
    crate::migrate::node::lacks_request(&seen.resource, &volume.pvc_name).then(|| {
        Step::RecordRequest {
            name: volume.pvc_name.clone(),
            bytes: claim.asked,
        }
    })
}

/// One PVC.
enum ClaimState {
    Ready,
    /// Not there or not bound yet; created with this step.
    Provisioning(Option<NewClaim>),
    /// Not bound, for a known cause.
    Pending(Problem),
    /// It holds no data and goes, by this step if it is not being deleted yet, to be recreated.
    Replacing(Option<(Step, Note)>),
    /// Smaller than what it shall hold, and being enlarged, by this step if it was not asked for yet.
    Growing(Option<Step>, Problem),
    Failed(&'static str, Problem),
}

#[derive(Default)]
struct Tally {
    well: usize,
    making: usize,
    growing: bool,
    /// Whether a PVC cannot be attached.
    blocked: bool,
    failed: Option<(&'static str, Problem)>,
    waiting: Option<(&'static str, Problem)>,
}

impl Tally {
    fn count(&mut self, look: ClaimState, decision: &mut Decision) {
        match look {
            ClaimState::Ready => self.well += 1,
            ClaimState::Provisioning(new) => {
                self.making += 1;
                decision.steps.extend(new.map(Step::CreateClaim));
            }
            ClaimState::Pending(message) => {
                self.waiting
                    .get_or_insert((reasons::CLAIM_PENDING, message));
            }
            ClaimState::Replacing(replace) => {
                self.making += 1;
                self.blocked = true;
                if let Some((step, note)) = replace {
                    decision.steps.push(step);
                    decision.notes.push(note);
                }
            }
            ClaimState::Growing(grow, message) => {
                self.growing = true;
                self.waiting
                    .get_or_insert((reasons::VOLUME_GROWING, message));
                decision.steps.extend(grow);
            }
            ClaimState::Failed(reason, message) => {
                self.blocked = true;
                self.failed.get_or_insert((reason, message));
            }
        }
    }

    fn verdict(self, what: &str) -> NewCondition {
        match self.failed.or(self.waiting) {
            Some((reason, message)) => NewCondition::unmet(reason, message),
            None if self.making > 0 => {
                let message = format!(
                    "Provisioning the {what} PVCs ({} of {}).",
                    self.well,
                    self.well + self.making
                );
                NewCondition::unmet(reasons::PROVISIONING, message)
            }
            None => NewCondition::met(
                reasons::READY,
                format!("The {what} PVCs are bound ({}).", self.well),
            ),
        }
    }
}

/// Whether placement created the data PVC of a volume. The disk of a VM that was once a standby has the same marks.
pub(super) fn is_ours(seen: &Observed, volume: &DRBDVolumeSpec, claim: &Claim) -> bool {
    claim.created && (!seen.resource.spec.initial_source || is_copy(seen, volume))
}

fn is_copy(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    seen.options().origin(&volume.pvc_name).is_some()
}

fn look_at_data(
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    claims: &VolumeClaims,
    now: Timestamp,
) -> ClaimState {
    let (name, spec) = (&volume.pvc_name, &seen.resource.spec);
    let (wanted, copy) = (sizing::data(seen, volume), is_copy(seen, volume));
    let status = seen.resource.status.as_ref();
    // Where the VM was when it was protected. Once it has replicated, that site can be the standby like the other.
    let first_source = spec.initial_source && !node::was_up_to_date(&seen.resource);
    let of_vm = first_source || spec.role == Role::Primary;
    let Some(claim) = &claims.backing else {
        let was_bound = status.is_some_and(|s| s.backing_uids.contains_key(name));
        let replaced = Fallback::all(&seen.resource.metadata).contains_key(name);
        let unused = (seen.is_blank() && (copy || !of_vm))
            || (replaced && !was_bound)
            || is_new(seen, volume);
        let held = claims.metadata.as_ref().is_some_and(|m| is_owned(seen, m));
        if held && !unused {
            let message = lost(
                seen,
                "The replicated data is lost",
                name,
                "is gone, and an empty volume must not replace it",
            )
            .advise(recovery_advice(seen));
            return ClaimState::Failed(reasons::VOLUME_LOST, message);
        }
        if of_vm && !(copy && unused) {
            let message = lost(
                seen,
                "The VM's disk is missing",
                name,
                "does not exist, and an empty volume must not replace it",
            );
            return ClaimState::Failed(reasons::PVC_NOT_FOUND, message);
        }
        return ClaimState::Provisioning(Some(wanted.new));
    };
    let is_replaced = backing(seen).get(name).is_some_and(|uid| *uid != claim.uid)
        && !replaces_nothing(seen, volume, claim);
    let has_lost_data =
        is_replaced && node::was_up_to_date(&seen.resource) && !is_new(seen, volume);
    if !has_lost_data && let Some(refusal) = marks::refusal(seen, volume, claims) {
        let message = problem(
            seen,
            "Cannot create the replica",
            name,
            &refusal.to_string(),
        );
        let advice = binding::advice(&refusal, &claim.metadata);
        return ClaimState::Failed(reasons::VOLUME_NOT_OURS, message.advise(advice));
    }
    if is_replaced {
        let message = lost(
            seen,
            "The replicated data is lost",
            name,
            "was replaced by another volume",
        )
        .advise(recovery_advice(seen));
        return ClaimState::Failed(reasons::VOLUME_LOST, message);
    }
    let ours = is_ours(seen, volume, claim);
    // A VM's disk is as large as its owner wants it, and may be larger than its claim says: the agent checks the device.
    let mut entries = status.iter().flat_map(|s| &s.volumes);
    let holds = entries.any(|v| v.index == volume.index && v.size_bytes >= Some(volume.size_bytes));
    // An image file is sparse, so its size proves nothing about a claim that was asked to be larger.
    let sparse = wanted.new.filesystem && wanted.has_claim_bytes && claim.asked < volume.size_bytes;
    let large_enough = (of_vm && !copy) || (!ours && holds && !sparse && !seen.is_blank());
    let needs = if large_enough { 0 } else { wanted.needs };
    let empty = ours && (seen.is_blank() || !claim.bound);
    judge(seen, &Wanted { needs, ..wanted }, claim, empty, now)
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

fn look_at_metadata(
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    claims: &VolumeClaims,
    now: Timestamp,
) -> ClaimState {
    let wanted = sizing::metadata(seen, volume);
    let name = &wanted.new.name;
    let Some(claim) = &claims.metadata else {
        let used = [
            reasons::READY,
            reasons::VOLUME_LOST,
            reasons::VOLUME_TERMINATING,
        ];
        let before = previous(seen, condition::METADATA_READY);
        let had = before.is_some_and(|c| used.contains(&c.reason.as_str()))
            || node::was_up_to_date(&seen.resource);
        let primary = seen.resource.spec.role == Role::Primary;
        if had && primary && !is_new(seen, volume) && !seen.is_blank() {
            let message = lost(
                seen,
                "The DRBD metadata of the Primary is lost",
                name,
                "is gone, and new metadata would mark the data Inconsistent",
            )
            .advise("Fail over to the other cluster, or unprotect the VM and protect it again");
            return ClaimState::Failed(reasons::VOLUME_LOST, message);
        }
        // A Secondary gets fresh metadata and with it a full sync from its peer.
        return ClaimState::Provisioning(Some(wanted.new));
    };
    if !is_owned(seen, claim) {
        let message = problem(
            seen,
            "Cannot create the DRBD metadata",
            name,
            "belongs to another resource",
        )
        .advise("It is replaced once it is gone. If it stays, delete it")
        .run(kubectl(seen, &format!("delete pvc {name}")));
        return ClaimState::Failed(reasons::VOLUME_NOT_OURS, message);
    }
    judge(seen, &wanted, claim, seen.is_blank() || !claim.bound, now)
}

/// The PVC that a volume is a copy of, where this side needs it.
fn look_at_origin(
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    claims: &VolumeClaims,
    now: Timestamp,
) -> Option<ClaimState> {
    let options = seen.options();
    match (options.origin(&volume.pvc_name)?, &claims.origin) {
        (
            Origin::State {
                claim,
                storage_class,
            },
            found,
        ) => {
            let wanted = sizing::state(seen, volume, claim, storage_class);
            match found {
                None => Some(ClaimState::Provisioning(Some(wanted.new))),
                // While the VM is protected, its state is on the replicated volume.
                Some(claim) if claim.bound => None,
                Some(claim) => Some(judge(seen, &wanted, claim, claim.created, now)),
            }
        }
        (Origin::ReadOnly { .. }, _) if !seen.is_staged_source() => None,
        (Origin::ReadOnly { claim: name }, None) => {
            let message = lost(seen, "Cannot copy a read-only disk", name, "does not exist");
            Some(ClaimState::Failed(reasons::PVC_NOT_FOUND, message))
        }
        (Origin::ReadOnly { claim: name }, Some(claim)) => {
            let user = seen.users_of(name).next();
            let user = user.filter(|_| claim.is_exclusive() && seen.anchor.is_none())?;
            let state = format!("is ReadWriteOncePod, and {user} uses it");
            let message = problem(seen, "Cannot copy a read-only disk", name, &state)
                .advise("Stop that until the VM is protected");
            Some(ClaimState::Failed(reasons::IN_USE_ELSEWHERE, message))
        }
    }
}

pub(super) fn is_owned(seen: &Observed, claim: &Claim) -> bool {
    claim.owner.is_some() && claim.owner == seen.resource.metadata.uid
}

/// The state of a PVC that exists. One that is `empty` is placement's own and holds no data, so it may be recreated.
fn judge(
    seen: &Observed,
    wanted: &Wanted,
    claim: &Claim,
    empty: bool,
    now: Timestamp,
) -> ClaimState {
    let name = &wanted.new.name;
    if claim.lost {
        let message = problem(
            seen,
            "A volume is lost",
            name,
            "has lost its PersistentVolume",
        );
        return ClaimState::Failed(reasons::VOLUME_LOST, message.advise(recovery_advice(seen)));
    }
    if claim.deleting && empty {
        return ClaimState::Replacing(None);
    }
    if claim.deleting {
        let message = problem(
            seen,
            "Data is about to be lost",
            name,
            "is being deleted, and lasts only while a pod uses it",
        )
        .advise(recovery_advice(seen));
        return ClaimState::Failed(reasons::VOLUME_TERMINATING, message);
    }
    if claim.block == wanted.new.filesystem {
        let state = match claim.block {
            true => "has volumeMode Block, not Filesystem",
            false => "has volumeMode Filesystem, not Block",
        };
        let message = problem(seen, "The disk cannot be replicated", name, state);
        return ClaimState::Failed(reasons::UNSUPPORTED_VOLUME_TYPE, message);
    }
    let replace = |with: Fallback, why: &str| replacing(name, claim, with, why);
    if claim.bytes < wanted.needs {
        let expands = claim.bound && !seen.fixed_classes.contains(&wanted.new.storage_class);
        if empty && !expands {
            return replace(
                Fallback::of(&wanted.new),
                "it is too small, and cannot be expanded",
            );
        }
        return too_small(seen, wanted, claim);
    }
    if claim.bound {
        return ClaimState::Ready;
    }
    let class = &wanted.new.storage_class;
    if let Some(first) = wanted.first_try.filter(|_| empty)
        && claim.class.as_ref().is_some_and(|has| has != class)
        && sizing::is_stuck(claim.created_at, now)
    {
        return replace(first, &format!("its StorageClass is now {class}"));
    }
    let why = match &claim.warning {
        _ if seen.missing_classes.contains(class) => format!("StorageClass {class} does not exist"),
        warning => {
            let why = warning.as_ref().map(|w| w.message.trim_end_matches('.'));
            if let Some(next) = Fallback::after(seen, claim, now).filter(|_| empty) {
                return replace(next, why.unwrap_or("it got no volume"));
            }
            // A claim that waits for its first consumer has no event; the scheduler has the cause.
            let anchor = seen.anchor.as_ref().filter(|a| a.node.is_none());
            match why.or(anchor.and_then(|a| a.message.as_deref())) {
                Some(why) if sizing::is_stuck(claim.created_at, now) => why.into(),
                _ => return ClaimState::Provisioning(None),
            }
        }
    };
    let state = format!("is Pending ({why})");
    let warning = claim.warning.as_ref();
    let is_refused = seen.missing_classes.contains(class)
        || warning.is_some_and(|w| w.reason == sizing::PROVISIONING_FAILED);
    let advice = wanted.first_try.filter(|_| is_refused).map(|_| format!("If StorageClass {class} cannot provision small empty volumes, name another in spec.metadataStorageClasses.{} of the DRBDReplicationPolicy", seen.cluster));
    let problem = problem(seen, "A volume is not provisioned", name, &state);
    ClaimState::Pending(problem.advise(advice.unwrap_or_default()))
}

fn replacing(name: &str, claim: &Claim, with: Fallback, why: &str) -> ClaimState {
    let message = format!("Recreating PVC {name} {with}: {why}.");
    let step = Step::ReplaceClaim {
        name: name.into(),
        uid: claim.uid.clone(),
        version: claim.version.clone(),
        with,
    };
    ClaimState::Replacing(Some((step, Note::warning("ClaimReplaced", message))))
}

fn too_small(seen: &Observed, wanted: &Wanted, claim: &Claim) -> ClaimState {
    let name = &wanted.new.name;
    let (has, needs) = (bytes(claim.bytes), bytes(wanted.needs));
    if !claim.bound {
        let message = problem(
            seen,
            "A volume is too small",
            name,
            &format!("has {has} and needs {needs}"),
        )
        .advise("Expand it, or delete it if it is unused so that it is recreated")
        .run(kubectl(seen, &format!("edit pvc {name}")));
        return ClaimState::Failed(reasons::VOLUME_TOO_SMALL, message);
    }
    let message = problem(
        seen,
        &format!("Expanding a volume to {needs}"),
        name,
        &format!("has {has}"),
    )
    .advise("Its StorageClass must set allowVolumeExpansion");
    let grow = (claim.asked < wanted.needs).then(|| Step::GrowClaim {
        name: name.clone(),
        bytes: wanted.needs,
    });
    ClaimState::Growing(grow, message)
}

fn problem(seen: &Observed, fact: &str, pvc: &str, state: &str) -> Problem {
    Problem::new(fact, Cause::of(local(seen, "PVC", pvc), state))
}

/// A problem with a PVC that may be gone: the command lists those that are left.
fn lost(seen: &Observed, fact: &str, pvc: &str, state: &str) -> Problem {
    problem(seen, fact, pvc, state).run(kubectl(seen, "get pvc"))
}
