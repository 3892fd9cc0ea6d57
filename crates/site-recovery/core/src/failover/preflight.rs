//! What must hold before anything is stopped. A planned failover needs both sides and equal disks, an
//! unplanned one the target and whole disks there.

use std::collections::BTreeSet;

use farshore_common::{Seen, conditions, words};
use farshore_site_recovery_api::conditions::{
    failover as reason, group as group_condition, request as condition,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeStatusEntry;
use farshore_site_recovery_api::meta::{components, labels, taints};
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState, GroupVmStatus};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use k8s_openapi::api::core::v1::Node;

use super::context::{FailoverContext, Member};
use super::evidence::{is_primary, mirror_gap, out_of_sync, reports};
use super::journal::Failure;
use super::observed::Side;
use super::{scheduling, unplanned};
use crate::placement;

/// Something that may heal by itself or by a person: the failover waits for it within its budget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// Reason of the condition `Complete`.
    pub reason: &'static str,
    /// The fact, as a clause that names its objects.
    pub fact: String,
    /// A command that shows it.
    pub command: String,
}

/// An error in the request itself, which waiting cannot heal. Needs no lock.
pub fn input_error(seen: &FailoverContext) -> Option<Failure> {
    let spec = &seen.request.spec;
    let zone = seen.zone.metadata.name.as_deref().unwrap_or_default();
    let clusters: Vec<&str> = seen
        .zone
        .spec
        .clusters
        .iter()
        .map(|c| c.name.as_str())
        .collect();
    if seen.group.is_none() {
        let message = format!(
            "ProtectionGroup {} not found in namespace {1}. Nothing was changed. Create a new FailoverRequest whose spec.protectionGroupRef names one of: kubectl get protectiongroup -n {1}",
            seen.group_name(),
            seen.namespace()
        );
        return Some(Failure::new(reason::GROUP_NOT_FOUND, message));
    }
    if !clusters.contains(&spec.target_cluster.as_str()) {
        let message = format!(
            "spec.targetCluster {:?} is not a cluster of ProtectionZone {zone}. Nothing was changed. Create a new FailoverRequest whose spec.targetCluster is one of: {}",
            spec.target_cluster,
            words::list(&clusters)
        );
        return Some(Failure::new(reason::UNKNOWN_CLUSTER, message));
    }
    if spec.abort {
        let message = "Aborted by spec.abort before anything was begun. Nothing was changed.";
        return Some(Failure::new(reason::ABORTED, message));
    }
    None
}

/// The group is already where the request wants it. A failover to the same target that ended half
/// way does not count: members split between the clusters, or flipped but not running, go on.
pub fn already_active(seen: &FailoverContext) -> Option<Failure> {
    let group = seen.group.as_ref()?;
    let all_flipped = seen.unresolved.is_empty() && seen.all_flipped();
    let mirror = seen.target.mirror.present()?;
    let stopped_on_purpose = group.spec.desired_state == DesiredState::Stopped
        && mirror.spec.desired_state == DesiredState::Stopped
        && seen
            .members
            .iter()
            .all(|m| is_primary(&seen.target, &m.vm()).is_ok());
    let at_rest =
        reports(mirror, DesiredState::Running, CurrentState::Running) || stopped_on_purpose;
    let message = format!(
        "{}. Nothing was changed. To move the group away from there, create a FailoverRequest whose spec.targetCluster is {}; look with: kubectl get protectiongroup -n {} {}",
        active_sentence(seen),
        seen.source.cluster,
        seen.namespace(),
        seen.group_name()
    );
    (all_flipped && at_rest).then(|| Failure::new(reason::ALREADY_ACTIVE, message))
}

/// The group was on the target when this request was first seen, and another request moves it away,
/// or has. To wait for that one and then undo it is nothing that anybody asked for.
pub fn overtaken(seen: &FailoverContext, by: Option<&str>) -> Failure {
    let (by, when) = match by {
        Some(by) => (format!("{by} has its lock now"), "when that one has ended"),
        None => ("another request has moved it since".into(), "now"),
    };
    let message = format!(
        "{} when this request was made, and {by}. This request ends and does nothing; if the group shall be on cluster {1} after that, create a new one {when}. Look with: kubectl get failoverrequest -n {2}",
        active_sentence(seen).replacen(" is already ", " was already ", 1),
        seen.target.cluster,
        seen.namespace()
    );
    Failure::new(reason::ALREADY_ACTIVE, message)
}

fn active_sentence(seen: &FailoverContext) -> String {
    format!(
        "spec.targetCluster {:?} is already the active cluster of ProtectionGroup {}",
        seen.target.cluster,
        seen.group_name()
    )
}

/// The first thing in the way of a failover that has stopped nothing yet.
pub fn obstacle(seen: &FailoverContext) -> Option<Obstacle> {
    reachable(seen)
        .or_else(|| behind(seen))
        .or_else(|| stoppable(seen))
        .or_else(|| protected(seen))
        .or_else(|| mirrored(seen))
        .or_else(|| standby_ready(seen))
        .or_else(|| at_rest(seen))
        .or_else(|| complete(seen))
        .or_else(|| disks(seen))
}

/// A hub that was restored from an older backup would stop VMs where they run.
fn behind(seen: &FailoverContext) -> Option<Obstacle> {
    let is_elsewhere = |member: &&ProtectionRequest| {
        let conditions = member.status.as_ref().map_or(&[][..], |s| &s.conditions);
        let told = conditions::get(conditions, condition::PROTECTED);
        let there = match seen.target.resource(&member.vm()) {
            Seen::Present(resource) => resource.spec.role == Role::Primary,
            _ => false,
        };
        told.is_some_and(|c| c.reason == condition::HUB_BEHIND) && !there
    };
    let elsewhere: Vec<&ProtectionRequest> = seen.members.iter().filter(is_elsewhere).collect();
    (!elsewhere.is_empty()).then(|| Obstacle {
        reason: condition::HUB_BEHIND,
        fact: format!(
            "the hub has older data than its clusters, where VM {} runs on the other side; move the group there with failoverType unplanned first, which stops nothing",
            words::list_by(&elsewhere, |m| m.vm().to_string())
        ),
        command: format!("kubectl describe protectionrequest -n {}", seen.namespace()),
    })
}

/// The clusters that must answer before anything is stopped: an unplanned failover asks its target alone.
fn asked<'a>(seen: &'a FailoverContext) -> Vec<&'a Side> {
    match unplanned::is(seen) {
        true => vec![&seen.target],
        false => vec![&seen.source, &seen.target],
    }
}

/// What the disks lack: they must be equal, and for an unplanned failover whole on the target.
pub fn disks(seen: &FailoverContext) -> Option<Obstacle> {
    if unplanned::is(seen) {
        return whole(seen);
    }
    in_sync(seen)
}

/// Whether disks are being made equal now: that ends by itself, and may take the whole budget.
pub fn resync_runs(seen: &FailoverContext) -> bool {
    let sides = [&seen.source, &seen.target];
    let mut resources = seen
        .vms
        .iter()
        .flat_map(|m| sides.map(|side| side.resource(&m.vm)))
        .filter_map(|r| r.present().and_then(|r| r.status.as_ref()));
    let syncs = |s: &DRBDVolumeStatusEntry| {
        use ReplicationState::{Established, Off};
        s.connection_state == ConnectionState::Connected
            && !matches!(s.replication_state, Established | Off)
    };
    resources.any(|s| s.volumes.iter().any(syncs))
}

/// The clusters answer.
fn reachable(seen: &FailoverContext) -> Option<Obstacle> {
    let fault = |side: &Side| crate::zone::access::kubeconfig_fault(&seen.zone, &side.cluster);
    let unknown = |side: &Side| {
        let why = side.mirror.unknown().or(side.resources.unknown())?;
        Some(fault(side).map_or_else(
            || format!("cluster {} does not answer ({why})", side.cluster),
            |fault| fault.by,
        ))
    };
    let unreachable: Vec<String> = asked(seen).into_iter().filter_map(unknown).collect();
    let look = format!("kubectl get protectionzone -n {} -o yaml", seen.namespace());
    let lost =
        !unplanned::is(seen) && unknown(&seen.source).is_some() && fault(&seen.source).is_none();
    (!unreachable.is_empty()).then(|| Obstacle {
        reason: reason::CLUSTER_UNREACHABLE,
        fact: unreachable.join(" and "),
        command: match lost {
            true => format!(
                "{look}; if the site of cluster {} is lost, abort this request, if it still waits, and create one with failoverType unplanned",
                seen.source.cluster
            ),
            false => look,
        },
    })
}

/// Every VM whose role is on the source can be seen stopped there: it exists. One that does not run there
/// for another reason may move, since the other cluster can be its way out.
fn stoppable(seen: &FailoverContext) -> Option<Obstacle> {
    let mirror = seen
        .source
        .mirror
        .present()
        .filter(|_| !unplanned::is(seen))?;
    let stays = |vm: &GroupVmStatus| {
        let mut vms = seen.vms.iter();
        let of = vms.find(|m| m.vm.namespace == vm.namespace && m.vm.name == vm.name);
        of.is_some_and(|m| !m.request.is_some_and(|r| seen.flipped(r)))
    };
    let told = mirror.status.iter().flat_map(|s| &s.vms);
    let gone: Vec<String> = told
        .filter(|vm| vm.state == CurrentState::Unknown && stays(vm))
        .map(|vm| format!("{}/{}", vm.namespace, vm.name))
        .collect();
    (!gone.is_empty()).then(|| Obstacle {
        reason: reason::MEMBERS_NOT_PROTECTED,
        fact: format!(
            "cluster {} has no VirtualMachine {}, so the group cannot be seen stopped there; create it again from its disks, or delete its ProtectionRequest and take it out of the group",
            seen.source.cluster,
            words::list(&gone)
        ),
        command: format!("kubectl --context {} get vm -A", seen.source.cluster),
    })
}

/// Every member has a ProtectionRequest, and it is Protected. One that a failover to this target
/// has flipped before may still be on its way.
fn protected(seen: &FailoverContext) -> Option<Obstacle> {
    let mut bad = seen
        .unresolved
        .iter()
        .map(|m| format!("{m} (not found)"))
        .collect::<Vec<_>>();
    for member in &seen.members {
        let phase = member.status.as_ref().and_then(|s| s.phase);
        let good = match phase {
            Some(ProtectionPhase::Protected) => true,
            Some(ProtectionPhase::FailingOver | ProtectionPhase::Degraded) => {
                seen.flipped(member) || unplanned::is(seen)
            }
            _ => false,
        };
        let leaving = leaves(seen, member);
        if !good || leaving {
            let name = member.metadata.name.as_deref().unwrap_or_default();
            let phase = match phase {
                _ if leaving => "being deleted",
                Some(phase) => phase.as_str(),
                None => "without phase",
            };
            let conditions = member.status.as_ref().map_or(&[][..], |s| &s.conditions);
            let why = conditions::get(conditions, condition::PROTECTED)
                .filter(|c| c.status != "True" && c.reason != phase)
                .map_or(String::new(), |c| format!(", {}", c.reason));
            bad.push(format!("ProtectionRequest {name} ({phase}{why})"));
        }
    }
    if seen.members.is_empty() && bad.is_empty() {
        bad.push("the group has no members".into());
    }
    let others = seen.members.len() + seen.unresolved.len() > bad.len();
    let way_out = match unplanned::is(seen) && others {
        true => {
            "; a VM that has no whole copy cannot be moved: take it out of spec.members of the group, and the others can"
        }
        false => "",
    };
    (!bad.is_empty()).then(|| Obstacle {
        reason: reason::MEMBERS_NOT_PROTECTED,
        fact: format!(
            "not every member is Protected: {}{way_out}",
            words::list(&bad)
        ),
        command: format!("kubectl get protectionrequest -n {}", seen.namespace()),
    })
}

/// Whether a request is on its way out. Its deletion waits while its site is silent, and a VM on a site that is lost is
/// still moved: the request may have been deleted by mistake, and goes when the site is back.
fn leaves(seen: &FailoverContext, request: &ProtectionRequest) -> bool {
    let phase = request.status.as_ref().and_then(|s| s.phase);
    let still_protected = unplanned::is(seen) && phase != Some(ProtectionPhase::Unprotecting);
    request.metadata.deletion_timestamp.is_some() && !still_protected
}

/// A VM of the failover that is not protected as it was when validation was over: its request is
/// gone or going, or it has got a disk that is not replicated. Unequal disks are not asked for here.
pub fn protection_lost(seen: &FailoverContext) -> Option<String> {
    let lost = |member: &Member| {
        let Some(request) = member.request.filter(|_| member.in_group) else {
            return Some("has no ProtectionRequest in the group any more");
        };
        if leaves(seen, request) {
            return Some("is being unprotected");
        }
        let status = request.status.as_ref();
        let protected =
            status.and_then(|s| conditions::get(&s.conditions, condition::PROTECTED))?;
        let new_disk = protected.reason == condition::UNREPLICATED_VOLUME;
        (protected.status == "False" && new_disk && !unplanned::is(seen))
            .then_some("has a disk that is not replicated")
    };
    let bad: Vec<String> = seen
        .vms
        .iter()
        .filter_map(|m| Some(format!("VM {} {}", m.vm, lost(m)?)))
        .collect();
    (!bad.is_empty()).then(|| words::list(&bad))
}

/// The clusters have the mirror of the group, and it names every member.
fn mirrored(seen: &FailoverContext) -> Option<Obstacle> {
    let gaps = asked(seen)
        .into_iter()
        .filter_map(|side| mirror_gap(seen, side));
    let bad: Vec<String> = gaps.collect();
    // A member that another group has is in no mirror: the group itself knows why.
    let group = seen.group.as_ref().and_then(|g| g.status.as_ref());
    let own = group
        .and_then(|s| conditions::get(&s.conditions, group_condition::MEMBERS_PROTECTED))
        .filter(|c| c.status == "False")
        .map_or_else(String::new, |c| {
            format!(" ({} says: {})", seen.group_title(), c.message)
        });
    (!bad.is_empty()).then(|| Obstacle {
        reason: reason::MIRROR_NOT_READY,
        fact: format!("{}{own}", bad.join(" and ")),
        command: format!(
            "kubectl get protectiongroup -n {} {} -o yaml",
            seen.namespace(),
            seen.group_name()
        ),
    })
}

/// The target has what the VMs refer to beside their disks. A site that is lost is left all the same: its other VMs start.
fn complete(seen: &FailoverContext) -> Option<Obstacle> {
    let lacks = |member: &&Member| {
        let request = member.request.filter(|r| !seen.flipped(r));
        let status = request.and_then(|r| r.status.as_ref());
        status
            .and_then(|s| conditions::get(&s.conditions, condition::DEPENDENCIES_MISSING))
            .is_some()
    };
    let bad: Vec<&Member> = seen.vms.iter().filter(lacks).collect();
    let first = bad.first().filter(|_| !unplanned::is(seen))?;
    let request = first.request.and_then(|r| r.metadata.name.as_deref())?;
    Some(Obstacle {
        reason: condition::DEPENDENCIES_MISSING,
        fact: format!(
            "cluster {} lacks what VirtualMachine {} refers to, so that it would not start there; the condition {} of its ProtectionRequest names it",
            seen.target.cluster,
            words::list_by(&bad, |m| m.vm.to_string()),
            condition::DEPENDENCIES_MISSING
        ),
        command: format!(
            "kubectl -n {} describe protectionrequest {request}",
            seen.namespace()
        ),
    })
}

/// On the target nothing of the group runs or stops any more. Its VMs would start late: KubeVirt ends the old instances first.
fn at_rest(seen: &FailoverContext) -> Option<Obstacle> {
    if unplanned::is(seen) {
        return None;
    }
    let stops = |request: &ProtectionRequest| {
        let conditions = request.status.as_ref().map(|s| &s.conditions);
        conditions
            .and_then(|all| conditions::get(all, condition::STANDBY_IN_STEP))
            .is_some_and(|told| told.reason == condition::STANDBY_NOT_HALTED)
    };
    let members = seen.vms.iter();
    let busy: Vec<(&VmRef, &ProtectionRequest)> = members
        .filter_map(|m| Some((&m.vm, m.request?)))
        .filter(|(_, r)| !seen.flipped(r) && stops(r))
        .collect();
    let (_, first) = busy.first()?;
    Some(Obstacle {
        reason: reason::STANDBY_NOT_READY,
        fact: format!(
            "VirtualMachine {} is not halted yet on cluster {}",
            words::list_by(&busy, |(vm, _)| vm.to_string()),
            seen.target.cluster
        ),
        command: format!(
            "kubectl -n {} describe protectionrequest {}",
            seen.namespace(),
            first.metadata.name.as_deref().unwrap_or_default()
        ),
    })
}

/// On the target every member has a VirtualMachine that can be started, and disks on a node.
fn standby_ready(seen: &FailoverContext) -> Option<Obstacle> {
    let mut bad = Vec::new();
    for Member { vm, .. } in &seen.vms {
        match &seen.standby {
            Seen::Present(there) if there.contains_key(vm) => {}
            Seen::Present(_) | Seen::Absent => {
                bad.push(format!("VirtualMachine {vm} does not exist"))
            }
            Seen::Unknown(why) => bad.push(format!("VirtualMachine {vm} cannot be read ({why})")),
        }
        let node = match seen.target.resource(vm) {
            Seen::Present(resource) => resource.spec.node_name.as_deref(),
            Seen::Absent => {
                bad.push(format!("DRBDResource of VM {vm} does not exist"));
                continue;
            }
            Seen::Unknown(_) => None,
        };
        let Some(node) = node else {
            bad.push(format!("DRBDResource of VM {vm} is not bound to a node"));
            continue;
        };
        match seen.nodes.get(node) {
            // A lost site is left all the same: its other VMs start.
            Some(Seen::Present(found)) if !unplanned::is(seen) => {
                let cluster = &seen.target.cluster;
                let obstacle = closed(cluster, node, found).or_else(|| without_agent(seen, node));
                bad.extend(obstacle.or_else(|| unschedulable(seen, vm, found)));
            }
            // Without its agent no disk there becomes Primary, and what is told of it is old.
            Some(Seen::Present(_)) if seen.agents.unknown().is_none() => {
                bad.extend(without_agent(seen, node));
            }
            Some(Seen::Present(_)) => {}
            Some(Seen::Unknown(why)) => bad.push(format!("Node {node} cannot be read ({why})")),
            Some(Seen::Absent) | None => bad.push(format!("Node {node} of VM {vm} does not exist")),
        }
    }
    if !unplanned::is(seen) {
        bad.extend(scheduling::conflicts(seen));
    }
    // Several VMs have one node.
    let mut told = BTreeSet::new();
    bad.retain(|fact| told.insert(fact.clone()));
    (!bad.is_empty()).then(|| Obstacle {
        reason: reason::STANDBY_NOT_READY,
        fact: format!(
            "cluster {} is not ready to run the group: {}",
            seen.target.cluster,
            words::list(&bad)
        ),
        command: format!(
            "kubectl --context {} get vm,drbdresource -A",
            seen.target.cluster
        ),
    })
}

/// Says that nobody would make the disks on a node Primary, if that is so.
fn without_agent(seen: &FailoverContext, node: &str) -> Option<String> {
    let cluster = &seen.target.cluster;
    match &seen.agents {
        Seen::Present(ready) if ready.contains(node) => None,
        Seen::Unknown(why) => Some(format!("its drbd-node-agents cannot be read ({why})")),
        _ => Some(format!(
            "no drbd-node-agent is Ready on Node {node}, so that no disk becomes Primary there (kubectl --context {cluster} get pods -A -o wide -l {}={})",
            labels::COMPONENT,
            components::DRBD_NODE_AGENT
        )),
    }
}

/// Why the scheduler would not put a standby VM on the node of its disks. The failover itself removes quorum taints.
fn unschedulable(seen: &FailoverContext, vm: &VmRef, node: &Node) -> Option<String> {
    let node = placement::Node::of(node);
    let misfits = node.launcher_misfits(seen.standby.present()?.get(vm)?, &taints::QUORUM);
    let misfit = misfits.first()?;
    Some(format!(
        "VM {vm} cannot start on Node {}, which holds its disks and {misfit}",
        node.name
    ))
}

/// Why no VM can begin on a node, if that is so.
fn closed(cluster: &str, name: &str, node: &Node) -> Option<String> {
    let spec = node.spec.as_ref()?;
    if spec.unschedulable == Some(true) {
        return Some(format!(
            "Node {name} is cordoned, so that no VM starts there (kubectl --context {cluster} uncordon {name})"
        ));
    }
    let mut taints = spec.taints.iter().flatten();
    taints.any(|t| t.key == taints::NOT_READY).then(|| {
        format!(
            "Node {name} has the taint {}, which its drbd-node-agent takes off when it is ready",
            taints::NOT_READY
        )
    })
}

/// Whether the target holds a whole state of every VM whose role is still on the source.
fn whole(seen: &FailoverContext) -> Option<Obstacle> {
    let force = seen.request.spec.force;
    let (mut bad, mut split) = (Vec::new(), Vec::new());
    for member in &seen.vms {
        if member.request.is_some_and(|r| seen.flipped(r)) {
            continue;
        }
        let resource = match seen.target.resource(&member.vm) {
            Seen::Present(resource) => resource,
            Seen::Absent => {
                bad.push(format!("VM {}: no DRBDResource", member.vm));
                continue;
            }
            Seen::Unknown(why) => {
                bad.push(format!("VM {}: cannot be read ({why})", member.vm));
                continue;
            }
        };
        let status = resource.status.as_ref();
        // One side alone may have found it. What a lost node said last can be old, so `force` overrules the source.
        let source = seen.source.resource(&member.vm);
        let source = source
            .present()
            .filter(|_| !force)
            .and_then(|r| r.status.as_ref());
        if status
            .into_iter()
            .chain(source)
            .any(|s| s.split_brain == Some(true))
        {
            split.push(member);
        }
        let volumes = status.map(|s| s.volumes.as_slice()).unwrap_or_default();
        if volumes.len() < resource.spec.volumes.len() {
            bad.push(format!("VM {}: not every disk is reported", member.vm));
        }
        let usable = |disk: DiskState| match disk {
            DiskState::UpToDate | DiskState::Consistent => true,
            DiskState::Outdated | DiskState::Inconsistent => force,
            _ => false,
        };
        bad.extend(
            volumes
                .iter()
                .filter(|v| !usable(v.disk_state))
                .map(|v| format!("VM {}: volume {} is {}", member.vm, v.index, v.disk_state)),
        );
    }
    if let Some(first) = split.first() {
        let request = first.request.and_then(|r| r.metadata.name.as_deref());
        return Some(Obstacle {
            reason: reason::TARGET_INCONSISTENT,
            fact: format!(
                "VM {} is in split brain: both clusters wrote while apart, and DRBD connects and promotes nothing until you choose whose data is kept",
                words::list_by(&split, |m| m.vm.to_string())
            ),
            command: format!(
                "kubectl -n {} describe protectionrequest {}",
                seen.namespace(),
                request.unwrap_or_default()
            ),
        });
    }
    let advice = if force {
        ""
    } else {
        "; a request with force: true takes what is Outdated or Inconsistent as it is, and the guest may not start from it"
    };
    (!bad.is_empty()).then(|| Obstacle {
        reason: reason::TARGET_INCONSISTENT,
        fact: format!(
            "cluster {} does not hold a whole state of each VM: {}{advice}",
            seen.target.cluster,
            words::list(&bad)
        ),
        command: format!(
            "kubectl --context {} get drbdresource -A",
            seen.target.cluster
        ),
    })
}

/// The disks of every member whose role is still on the source are equal on both sides. Checked
/// before anything is stopped, and again when everything is: only then nothing can be lost.
fn in_sync(seen: &FailoverContext) -> Option<Obstacle> {
    let mut bad = Vec::new();
    for Member { vm, request, .. } in &seen.vms {
        if request.is_some_and(|r| seen.flipped(r)) {
            continue;
        }
        for side in [&seen.source, &seen.target] {
            if let Some(what) = out_of_sync(side, vm) {
                bad.push(format!("VM {vm} on cluster {}: {what}", side.cluster));
            }
        }
        // Before the flip the target is Secondary; a Primary there would mean two writers.
        if is_primary(&seen.target, vm).is_ok() {
            bad.push(format!(
                "VM {vm} is Primary on cluster {} before the flip",
                seen.target.cluster
            ));
        }
    }
    (!bad.is_empty()).then(|| Obstacle {
        reason: reason::NOT_IN_SYNC,
        fact: format!(
            "the disks are not equal on both sides: {}",
            words::list(&bad)
        ),
        command: format!(
            "kubectl get replicationgroupstatus -n {} {}-replication -o yaml",
            seen.namespace(),
            seen.group_name()
        ),
    })
}
