//! The anchor pods that keep the volumes of a DRBDResource attached to its node.

use farshore_common::text::shell;
use farshore_common::words::list;
use farshore_common::{Cause, Note, Problem};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::{DRBDVolumeSpec, VolumeMode};
use farshore_site_recovery_api::names;

use super::fit::OUT_OF_SERVICE;
use super::{
    Anchor, Claim, Decision, Mount, NewAnchor, NewCondition, Node, Observed, Step, VolumeClaims,
    claims, handover_pod, local, origin_claim, reasons, resource_name, vm,
};
use crate::drbd::REATTACHED;
use crate::drbd::node::was_up_to_date;
use crate::drbd::options::{Origin, staged_disk};
use crate::refs;

type Volume<'a> = (&'a DRBDVolumeSpec, &'a VolumeClaims);

/// The anchor pods that exist, with their names.
pub(super) fn all(seen: &Observed) -> impl Iterator<Item = (String, &Anchor)> {
    let first = seen
        .anchor
        .iter()
        .map(|a| (names::anchor_pod(&resource_name(seen)), a));
    let added = seen
        .added
        .iter()
        .map(|(index, a)| (added_name(seen, *index), a));
    let handover = seen
        .handover
        .iter()
        .map(|a| (handover_pod(&resource_name(seen)), a));
    first.chain(added).chain(handover)
}

fn added_name(seen: &Observed, index: i32) -> String {
    names::added_anchor_pod(&resource_name(seen), index)
}

/// Creates and replaces the anchor pods. Returns why one is withheld although the PVCs are `complete`.
pub(super) fn provide(
    seen: &Observed,
    node: &str,
    complete: bool,
    decision: &mut Decision,
) -> Option<NewCondition> {
    let name = names::anchor_pod(&resource_name(seen));
    if seen.is_out_of_service() {
        vacate(seen, decision);
        let cause = format!("has the taint {OUT_OF_SERVICE}");
        let problem = Problem::new(
            format!("Cannot attach the disks of VM {}", vm(seen)),
            Cause::of(refs::node(&seen.cluster, node), cause),
        )
        .advise("They are attached again when the taint is removed");
        return Some(NewCondition::unmet(reasons::ANCHOR_NOT_RUNNING, problem));
    }
    if let Some(drained) = drained(seen, node) {
        if is_temporary(seen) {
            delete_all(seen, decision);
        }
        return Some(drained);
    }
    if let Some(first) = &seen.anchor {
        replace_if_useless(seen, node, (&name, None), first, decision);
        add(seen, node, first, decision);
        return None;
    }
    if !complete {
        return None;
    }
    let elsewhere = seen.vm_node.as_deref().filter(|n| *n != node);
    if let Some(other) = elsewhere.filter(|_| !seen.is_staged_source()) {
        let cause = Cause::from(format!("VM {} uses its disks on node {other}", vm(seen)))
            .about(local(seen, "VMI", &seen.resource.spec.vm_ref.name));
        let wait = Problem::new(format!("Cannot attach the disks to node {node}"), cause)
            .advise("Stop the VM, or run it on that node");
        return Some(NewCondition::unmet(reasons::IN_USE_ELSEWHERE, wait));
    }
    let volumes: Vec<Volume> = seen.covered().collect();
    decision
        .steps
        .push(new_anchor(seen, name, node, &volumes, true));
    None
}

impl Observed {
    /// Whether the bound node is out of service. With the effect NoSchedule, a Ready node still runs its VMs.
    pub fn is_out_of_service(&self) -> bool {
        let bound = self.resource.spec.node_name.as_ref();
        let node = self.nodes.iter().find(|n| Some(&n.name) == bound);
        node.is_some_and(|node| {
            let mut taints = node.taints.iter();
            taints.any(|t| t.key == OUT_OF_SERVICE && (t.effect == "NoExecute" || !node.ready))
        })
    }
}

/// Deletes the anchor pods of a node that is out of service: its repair waits until no volume is attached. Kubernetes
/// does not evict them, because a toleration cannot exclude one taint.
pub(super) fn vacate(seen: &Observed, decision: &mut Decision) {
    let mut claims = seen
        .volumes
        .iter()
        .flat_map(|v| v.backing.iter().chain(&v.metadata));
    // The pods are all that keeps the data of such a PVC.
    let holds_data = claims.any(|c| c.deleting && c.bound);
    if !seen.is_out_of_service() || holds_data {
        return;
    }
    delete_all(seen, decision);
}

/// Deletes every anchor pod.
pub(super) fn delete_all(seen: &Observed, decision: &mut Decision) {
    for (name, anchor) in all(seen).filter(|(_, a)| !a.deleting) {
        let uid = anchor.uid.clone();
        decision.steps.push(Step::DeleteAnchor { name, uid });
    }
}

/// The condition `Reattached`. Nothing evicts these anchors a second time, so it records that they have to be deleted.
pub(super) fn reattached(seen: &Observed, node: &str) -> Option<NewCondition> {
    let cordoned = seen.nodes.iter().any(|n| n.name == node && n.cordoned);
    let remains =
        super::previous(seen, REATTACHED).is_some() && all(seen).any(|(_, pod)| !pod.deleting);
    (cordoned && (remains || seen.options().reattach)).then(|| {
        let message =
            format!("The disks are attached to node {node} until the failover has ended.");
        NewCondition::met("PlannedFailover", message)
    })
}

/// Whether the anchors leave as soon as they are not needed. They are all that keeps the data of a PVC that is being deleted.
fn is_temporary(seen: &Observed) -> bool {
    let mut claims = seen.volumes.iter().flat_map(VolumeClaims::iter);
    super::previous(seen, REATTACHED).is_some() && !claims.any(|c| c.deleting)
}

/// The condition `Released`.
pub(super) fn released(seen: &Observed, node: &str) -> Option<NewCondition> {
    let drained = drained(seen, node).filter(|_| seen.resource.spec.role == Role::Primary)?;
    Some(NewCondition::met(reasons::NODE_DRAINED, drained.message))
}

/// The verdict on a side whose anchor pod has left a cordoned node. A new one would keep the drain from ending.
fn drained(seen: &Observed, node: &str) -> Option<NewCondition> {
    let (spec, options) = (&seen.resource.spec, seen.options());
    let reported = seen.resource.status.as_ref().and_then(|s| s.role);
    let (side, in_use) = match spec.role {
        Role::Primary => (
            "primary",
            seen.vm_runs || options.export_state || !crate::drbd::is_promoted(&seen.resource),
        ),
        _ => (
            "standby",
            reported == Some(Role::Primary) || options.holds_writes(),
        ),
    };
    let needed =
        in_use || options.reattach || (spec.initial_source && !was_up_to_date(&seen.resource));
    let cordoned = seen.nodes.iter().any(|n| n.name == node && n.cordoned);
    let left = is_temporary(seen)
        || seen.anchor.as_ref().is_none_or(|first| {
            let stays = |index| seen.added.get(&index).is_some_and(|a| !a.deleting);
            first.deleting
                || seen
                    .covered()
                    .any(|v| lacks(seen, first, v).is_some() && !stays(v.0.index))
        });
    if needed || !cordoned || !left {
        return None;
    }
    let problem = Problem::new(
        format!("The {side} disks of VM {} are detached", vm(seen)),
        Cause::of(refs::node(&seen.cluster, node), "is cordoned"),
    )
    .advise("Replication resumes when the node is uncordoned")
    .run(format!(
        "kubectl --context {} uncordon {node}",
        shell(&seen.cluster)
    ));
    Some(NewCondition::unmet(reasons::NODE_DRAINED, problem))
}

/// The PVCs of a volume that its VM can also use without DRBD: the data, and the plain PVC of persistent state.
fn usable_by_vm<'a>(
    seen: &Observed,
    (volume, claims): Volume<'a>,
) -> Vec<(String, Option<&'a Claim>)> {
    let mut all = vec![(volume.pvc_name.clone(), claims.backing.as_ref())];
    if let Some(Origin::State { claim, .. }) = seen.options().origin(&volume.pvc_name) {
        all.push((claim.clone(), claims.origin.as_ref()));
    }
    all
}

/// Those of them that only one pod can have.
pub(super) fn exclusive(seen: &Observed, volume: Volume) -> Vec<String> {
    let all = usable_by_vm(seen, volume).into_iter();
    all.filter(|(_, claim)| claim.is_some_and(Claim::is_exclusive))
        .map(|(name, _)| name)
        .collect()
}

/// A PVC of a volume that the first anchor pod does not have.
fn lacks(seen: &Observed, first: &Anchor, volume: Volume) -> Option<String> {
    // A disk that was removed and added again has new metadata.
    let metadata = names::metadata_pvc(&resource_name(seen), volume.0.index);
    let names = usable_by_vm(seen, volume).into_iter().map(|(name, _)| name);
    let mut names = names.chain(seen.has_removed_disk(first).then_some(metadata));
    names.find(|name| first.claims.is_some() && !first.has(name))
}

/// Whether a PVC is left to a VM that may still run on it, and that could not start beside an anchor pod.
fn is_reserved(
    seen: &Observed,
    node: &str,
    volume: &DRBDVolumeSpec,
    (name, claim): (&str, &Claim),
) -> bool {
    let copy = name == volume.pvc_name && seen.options().origin(name).is_some();
    let mut nodes = seen
        .users_of(name)
        .map(|u| &u.node)
        .chain([&seen.vm_node])
        .flatten();
    let elsewhere = nodes.any(|n| n != node);
    seen.is_staged_source()
        && !copy
        && claim.bound
        && (claim.is_exclusive() || (elsewhere && !claim.is_shared()))
}

/// The PVCs of a volume that no new anchor pod can have now.
fn held(seen: &Observed, node: &str, volume: Volume) -> Vec<String> {
    let held = |(name, claim): (String, Option<&Claim>)| {
        let claim = claim?;
        let added = seen
            .added
            .get(&volume.0.index)
            .is_some_and(|a| a.has(&name));
        let taken = claim.is_exclusive() && (added || seen.users_of(&name).next().is_some());
        (taken || is_reserved(seen, node, volume.0, (&name, claim))).then_some(name)
    };
    usable_by_vm(seen, volume)
        .into_iter()
        .filter_map(held)
        .collect()
}

/// An anchor pod for these volumes: data, then metadata, then origins. A read-only origin is attached where it is copied.
pub(super) fn new_anchor(
    seen: &Observed,
    name: String,
    node: &str,
    volumes: &[Volume],
    first: bool,
) -> Step {
    let (options, staged) = (seen.options(), seen.is_staged_source());
    let (mut data, mut metadata, mut origins) = (Vec::new(), Vec::new(), Vec::new());
    let mut left_out = Vec::new();
    let added = staged_disk(&seen.resource);
    let is_added = volumes.iter().any(|(volume, _)| added == Some(*volume));
    let of_vm = if staged || is_added {
        Mount::FilesystemOfVm
    } else {
        Mount::Filesystem
    };
    for &(volume, claims) in volumes {
        let origin = options.origin(&volume.pvc_name);
        let mounted = |mount| (volume.volume_mode == VolumeMode::Filesystem).then_some(mount);
        let mount = if origin.is_some() {
            Mount::Filesystem
        } else {
            of_vm
        };
        data.push((volume.pvc_name.clone(), mounted(mount)));
        metadata.push((
            names::metadata_pvc(&resource_name(seen), volume.index),
            mounted(Mount::Filesystem),
        ));
        match (origin, &claims.origin) {
            (Some(Origin::State { claim, .. }), _) => origins.push((claim.clone(), Some(of_vm))),
            (Some(Origin::ReadOnly { claim }), Some(found)) if (staged && first) || is_added => {
                let mount = if found.block {
                    Mount::ReadOnlyBlock
                } else {
                    Mount::ReadOnlyFilesystem
                };
                origins.push((claim.clone(), Some(mount)));
            }
            _ => {}
        }
        left_out.extend(held(seen, node, (volume, claims)));
        // A ReadWriteOncePod claim cannot be handed over, so its pod would keep other disks attached after their removal.
        let needs_own_pod = volumes.len() > 1 && !options.staged;
        let taken = |name: &str| seen.anchor.as_ref().is_some_and(|a| a.has(name));
        let all = exclusive(seen, (volume, claims)).into_iter();
        left_out.extend(all.filter(|name| needs_own_pod || taken(name)));
    }
    let mut new = NewAnchor {
        name,
        node: node.into(),
        claims: Vec::new(),
        mounts: Default::default(),
    };
    for (claim, mount) in [data, metadata, origins].concat() {
        if !left_out.contains(&claim) && !new.claims.contains(&claim) {
            new.mounts.extend(mount.map(|mount| (claim.clone(), mount)));
            new.claims.push(claim);
        }
    }
    Step::CreateAnchor(new)
}

/// A pod cannot be given further volumes, and DRBD must not lose those that it has: a volume that was added later, or
/// that the VM held, gets an anchor pod of its own.
fn add(seen: &Observed, node: &str, first: &Anchor, decision: &mut Decision) {
    for (volume, claims) in seen.all_volumes() {
        let name = added_name(seen, volume.index);
        let ready = claims.backing.is_some()
            && claims.metadata.is_some()
            && !claims.iter().any(|c| c.deleting);
        match seen.added.get(&volume.index) {
            Some(anchor) => replace_if_useless(seen, node, (&name, Some(volume)), anchor, decision),
            None if lacks(seen, first, (volume, claims)).is_none() => {}
            None if ready && held(seen, node, (volume, claims)).is_empty() => {
                decision
                    .steps
                    .push(new_anchor(seen, name, node, &[(volume, claims)], false));
            }
            None => {}
        }
    }
}

/// Deletes an anchor pod that does not attach what it is for, a single volume or all, so that it is recreated.
fn replace_if_useless(
    seen: &Observed,
    node: &str,
    (name, of): (&str, Option<&DRBDVolumeSpec>),
    anchor: &Anchor,
    decision: &mut Decision,
) {
    let options = seen.options();
    let (mut recreated, mut origin_deleted, mut in_the_way) = (false, false, false);
    for (volume, claims) in seen.all_volumes() {
        let metadata = names::metadata_pvc(&resource_name(seen), volume.index);
        let data = claims
            .backing
            .as_ref()
            .map(|c| (&volume.pvc_name, c, claims::is_ours(seen, volume, c)));
        let metadata = claims
            .metadata
            .as_ref()
            .map(|c| (&metadata, c, claims::is_owned(seen, c)));
        for (name, claim, ours) in data.into_iter().chain(metadata) {
            if claim.deleting && claim.bound && anchor.has(name) {
                // The old replica of a disk that is added again. A pod that runs is handed over instead.
                let is_obsolete = claims::is_new(seen, volume)
                    && seen.resource.spec.role != Role::Primary
                    && !(of.is_none() && anchor.runs());
                if !(is_obsolete || ours && seen.is_blank()) {
                    // The pod is all that keeps the data from being deleted.
                    return;
                }
                recreated = true;
            }
        }
        // Only a scheduled pod keeps a PVC from being deleted.
        recreated |= anchor.node.is_some()
            && !anchor.runs()
            && (of.is_some_and(|v| v.index == volume.index)
                || (of.is_none() && anchor.has(&volume.pvc_name)))
            && claims.iter().any(|c| c.deleting && !c.bound && !c.lost);
        let origin = origin_claim(&options, volume).zip(claims.origin.as_ref());
        origin_deleted |= origin.is_some_and(|(name, claim)| claim.deleting && anchor.has(name));
        in_the_way |= usable_by_vm(seen, (volume, claims))
            .iter()
            .any(|(name, claim)| {
                // A claim that the anchor's own scheduling has bound had no VM on it.
                let reserved =
                    |c: &Claim| !c.is_exclusive() && is_reserved(seen, node, volume, (name, c));
                anchor.has(name) && claim.is_some_and(reserved)
            });
    }
    let label = seen.nodes.iter().find(|n| n.name == node);
    let label = label
        .and_then(Node::hostname)
        .zip(anchor.selects.as_deref());
    let of_another = |v: &DRBDVolumeSpec| {
        let own =
            anchor.has(&v.pvc_name) || origin_claim(&options, v).is_some_and(|c| anchor.has(c));
        let in_first = seen.anchor.as_ref().is_some_and(|a| a.has(&v.pvc_name));
        anchor.claims.is_some() && !own && !in_first
    };
    let why = if anchor.deleting {
        return;
    } else if anchor.node.as_deref().is_some_and(|n| n != node) {
        "it is on the wrong node".into()
    } else if anchor.node.is_none() && label.is_some_and(|(has, wants)| has != wants) {
        "its nodeSelector does not match the node".into()
    } else if of.is_some_and(of_another) {
        "it belongs to an earlier disk".into()
    } else if anchor.owner != seen.resource.metadata.uid {
        "it belongs to an earlier DRBDResource".into()
    } else if anchor.has_ended() {
        format!("it is {}", anchor.phase)
    } else if recreated {
        "one of its PVCs is being recreated".into()
    } else if origin_deleted && !anchor.runs() {
        "it cannot start with a PVC that is being deleted".into()
    } else if !anchor.runs() && seen.has_removed_disk(anchor) {
        "it cannot start with the PVCs of a removed disk".into()
    } else if in_the_way {
        "the VM needs its disks on another node".into()
    } else {
        return;
    };
    decision.notes.push(Note::warning(
        "AnchorReplaced",
        format!("Recreating anchor pod {name}: {why}."),
    ));
    decision.steps.push(Step::DeleteAnchor {
        name: name.into(),
        uid: anchor.uid.clone(),
    });
}

/// The verdict on the anchor pods when all PVCs are well.
pub(super) fn verdict(seen: &Observed, node: &str) -> NewCondition {
    let name = names::anchor_pod(&resource_name(seen));
    let handover = seen.handover.as_ref().filter(|pod| pod.runs());
    if let Some(wrong) = not_running(seen, node, &name, handover.or(seen.anchor.as_ref())) {
        return wrong;
    }
    let mut waiting = Vec::new();
    for volume in seen.covered() {
        if seen
            .anchor
            .as_ref()
            .is_none_or(|first| lacks(seen, first, volume).is_none())
        {
            continue;
        }
        let (own, held) = (seen.added.get(&volume.0.index), held(seen, node, volume));
        if own.is_none() && !held.is_empty() {
            waiting.extend(held);
        } else if let Some(wrong) = not_running(seen, node, &added_name(seen, volume.0.index), own)
        {
            return wrong;
        }
    }
    if let Some(claim) = waiting.first() {
        let holder = seen
            .users_of(claim)
            .next()
            .filter(|_| !seen.is_staged_source());
        let message = format!(
            "PVC {} cannot be shared with {}, and is attached to node {node} once that has stopped.",
            list(&waiting),
            holder.map_or_else(|| format!("VM {}", vm(seen)), ToString::to_string),
        );
        return NewCondition::unmet(reasons::EXCLUSIVE_CLAIM_IN_USE, message);
    }
    let volumes = seen.resource.spec.volumes.iter();
    let claims: Vec<&str> = volumes.map(|v| v.pvc_name.as_str()).collect();
    let mut message = format!(
        "{} attached to node {node} by anchor pod {name}.",
        list(&claims)
    );
    let options = seen.options();
    for (volume, claims) in seen.covered() {
        let modes = options
            .volumes
            .get(&volume.pvc_name)
            .map(|v| &v.access_modes);
        let asked = modes.into_iter().flatten().any(|m| m == "ReadWriteMany");
        if asked && claims.backing.as_ref().is_some_and(|c| !c.is_shared()) {
            let (name, class) = (&volume.pvc_name, &volume.storage_class);
            message += &format!(
                " PVC {name} is not ReadWriteMany: StorageClass {class} did not provision that."
            );
        }
    }
    NewCondition::met(reasons::ATTACHED, message)
}

fn not_running(
    seen: &Observed,
    node: &str,
    name: &str,
    anchor: Option<&Anchor>,
) -> Option<NewCondition> {
    let by = match anchor {
        Some(a) if a.runs() && a.node.as_deref() == Some(node) => return None,
        None => "does not exist yet".to_string(),
        Some(a) if a.deleting => "is still being deleted".into(),
        Some(Anchor {
            message: Some(why), ..
        }) => format!("is not running ({why})"),
        Some(a) if a.stalled => "is not running".into(),
        Some(a) => format!("is {}", a.phase),
    };
    let wait = Problem::new(
        format!(
            "The disks of VM {} are not attached to node {node}",
            vm(seen)
        ),
        Cause::of(local(seen, "Pod", name), by),
    );
    Some(NewCondition::unmet(reasons::ANCHOR_NOT_RUNNING, wait))
}
