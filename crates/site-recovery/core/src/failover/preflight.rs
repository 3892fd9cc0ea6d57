//! Preflight checks: what must hold before anything is stopped. A planned failover needs both clusters and disks in
//! sync. An unplanned one needs the target, with consistent disks.

use std::collections::BTreeSet;

use farshore_common::{Cause, Problem, Seen, conditions, meta, words};
use farshore_site_recovery_api::conditions::{
    failover as reason, group as group_condition, request as condition,
    resource::{DEVICE_HELD, NODE_DRAINED},
};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::meta::{components, labels, taints};
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState, GroupVmStatus};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{ProtectionRequest, VmRef, names, restore};
use k8s_openapi::api::core::v1::Node;

use super::context::{FailoverContext, Member};
use super::evidence::{complete_mirror, is_primary, kept_off, out_of_sync, reports};
use super::journal::Failure;
use super::observed::Side;
use super::overlap::Overlap;
use super::{readiness, replica, scheduling, unplanned};
use crate::drbd::sync;
use crate::zone::access;
use crate::{message, placement, refs};

/// A problem that the failover waits for, until its timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// Reason of the condition `Complete`.
    pub reason: &'static str,
    /// What is wrong.
    pub problem: Problem,
}

impl Obstacle {
    /// An obstacle.
    pub fn new(reason: &'static str, problem: Problem) -> Self {
        Self { reason, problem }
    }
}

/// An error in the request itself, which waiting cannot heal. Needs no lock.
pub fn input_error(seen: &FailoverContext) -> Option<Failure> {
    let spec = &seen.request.spec;
    let zone = meta::name(&seen.zone.metadata);
    let clusters = seen.zone.cluster_names();
    if seen.group.is_none() {
        let message = format!(
            "ProtectionGroup {} not found in namespace {}. Nothing was changed. Create a new FailoverRequest for an existing group. Run: {}",
            seen.group_name(),
            seen.namespace(),
            seen.hub_command("get protectiongroups")
        );
        return Some(Failure::new(reason::GROUP_NOT_FOUND, message));
    }
    if !clusters.contains(&spec.target_cluster.as_str()) {
        let message = format!(
            "spec.targetCluster {:?} is not a cluster of ProtectionZone {zone}. Nothing was changed. Create a new FailoverRequest to one of: {}.",
            spec.target_cluster,
            words::list(&clusters)
        );
        return Some(Failure::new(reason::UNKNOWN_CLUSTER, message));
    }
    if spec.abort {
        let message = "Aborted by spec.abort before the failover began. Nothing was changed.";
        return Some(Failure::new(reason::ABORTED, message));
    }
    if seen.request.point().is_none() {
        return no_member(seen);
    }
    let (group, point) = (seen.group.as_ref()?, seen.request.point()?);
    let problem = restore::find(group, point, Some(&spec.target_cluster)).err()?;
    Some(Failure::new(
        restore::POINT_NOT_FOUND,
        problem.advise("Nothing was changed"),
    ))
}

/// `spec.vms` names a VM that the group does not have.
pub(super) fn no_member(seen: &FailoverContext) -> Option<Failure> {
    if seen.request.point().is_some() {
        return None;
    }
    let named = seen.request.spec.vms.as_ref()?;
    let members = BTreeSet::from_iter(seen.whole.members.iter().map(|it| it.vm()));
    let vm = named.iter().find(|vm| !members.contains(vm))?;
    let message = format!(
        "VM {vm} is not a member of {}. Nothing was changed. Run: {}",
        seen.group_title(),
        seen.hub_command(&format!("describe protectiongroup {}", seen.group_name()))
    );
    Some(Failure::new(reason::VM_NOT_IN_GROUP, message))
}

/// The request has run before, and came back from a backup or from Git.
pub fn restored(seen: &FailoverContext, stored: FailoverState) -> Option<Failure> {
    let origin = seen.origin();
    let mirrors = [&seen.source, &seen.target].map(|side| side.mirror.present());
    let mirrors: Vec<_> = mirrors.into_iter().flatten().collect();
    let begins = matches!(stored, FailoverState::Pending | FailoverState::Validating);
    let message = origin
        .restored_from_backup(seen.request.status.is_none())
        .or_else(|| origin.applied_again(&mirrors).filter(|_| begins))?;
    Some(Failure::new(reason::RESTORED, message))
}

/// The group is already where the request wants it. A failover to the same target that ended half
/// way does not count: members split between the clusters, or flipped but not running, go on.
pub fn already_active(seen: &FailoverContext) -> Option<Failure> {
    let group = seen
        .group
        .as_ref()
        .filter(|_| seen.request.point().is_none())?;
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
    let subject = if seen.members.len() < seen.whole.members.len() {
        format!("VM {}", words::list_by(&seen.vms, |it| it.vm.to_string()))
    } else {
        format!("ProtectionGroup {}", seen.group_name())
    };
    let message = format!(
        "spec.targetCluster {:?} is already the active cluster of {subject}. Nothing was changed. To fail over, create a FailoverRequest to {}.",
        seen.target.cluster, seen.source.cluster
    );
    (all_flipped && at_rest).then(|| Failure::new(reason::ALREADY_ACTIVE, message))
}

/// The group was on the target when this request was first seen, and another request is failing it over, or has.
/// Waiting for that one and then undoing it would surprise its author.
pub fn overtaken(seen: &FailoverContext, by: Option<&str>) -> Failure {
    let by = by.map_or("another request has failed it over since".into(), |by| {
        format!("{by} is failing it over now")
    });
    let message = format!(
        "The group was already on {0} when this request was created, and {by}. This request changed nothing. To bring the group back to {0}, create a new FailoverRequest when no other is active. Run: {1}",
        seen.target.cluster,
        seen.hub_command("get failoverrequests")
    );
    Failure::new(reason::ALREADY_ACTIVE, message)
}

/// The first thing in the way of a failover that has stopped nothing yet.
///
/// Most activities show as a fault of the disks or the members, whose reason is more exact. So a wait for one comes last.
pub fn obstacle(seen: &FailoverContext, overlap: Option<Overlap>) -> Option<Obstacle> {
    let comes_first = overlap
        .as_ref()
        .is_some_and(|it| it.is_refused || it.reason == restore::HALF_RESTORED);
    let mut overlap = overlap.map(|it| Obstacle::new(it.reason, it.problem));
    let advice = overlap
        .as_ref()
        .and_then(|it| it.problem.advice.clone())
        .unwrap_or_default();
    reachable(seen)
        .or_else(|| behind(seen))
        .or_else(|| adopted(seen))
        .or_else(|| overlap.take_if(|_| comes_first))
        .or_else(|| stoppable(seen))
        .or_else(|| readiness::detached(seen).map(|it| Obstacle::new(NODE_DRAINED, it)))
        .or_else(|| equipped(seen))
        .or_else(|| keeps_undo_point(seen))
        .or_else(|| protected(seen, &advice))
        .or_else(|| mirrored(seen))
        .or_else(|| former_member(seen))
        .or_else(|| standby_ready(seen))
        .or_else(|| at_rest(seen))
        .or_else(|| complete(seen))
        .or_else(|| admitted(seen))
        .or_else(|| guarded(seen))
        .or_else(|| disks(seen))
        .or(overlap)
}

/// The agents are alive, the source's devices can be demoted, and the target's are ready.
pub(super) fn equipped(seen: &FailoverContext) -> Option<Obstacle> {
    let mut sides = asked(seen).into_iter();
    if let Some(problem) = sides.find_map(|side| readiness::agent_down(seen, side)) {
        return Some(Obstacle::new(reason::COMPONENT_DOWN, problem));
    }
    match readiness::held(seen) {
        Some(problem) => Some(Obstacle::new(DEVICE_HELD, problem)),
        None => Some(Obstacle::new(
            reason::STANDBY_NOT_READY,
            readiness::devices(seen)?,
        )),
    }
}

/// Nothing is known that would keep a VM from starting on the target. A site that is lost is left all the same.
fn admitted(seen: &FailoverContext) -> Option<Obstacle> {
    if unplanned::is(seen) {
        return None;
    }
    match readiness::would_not_start(seen) {
        Some(problem) => Some(Obstacle::new(reason::STANDBY_NOT_READY, problem)),
        None => Some(Obstacle::new(
            reason::START_REFUSED,
            readiness::refused(seen)?,
        )),
    }
}

/// A hub that was restored from an older backup would stop VMs where they run.
fn behind(seen: &FailoverContext) -> Option<Obstacle> {
    let is_elsewhere = |member: &&ProtectionRequest| {
        let told = member.condition(condition::PROTECTED);
        let there = match seen.target.resource(&member.vm()) {
            Seen::Present(resource) => resource.spec.role == Role::Primary,
            _ => false,
        };
        told.is_some_and(|c| c.reason == condition::HUB_BEHIND) && !there
    };
    let elsewhere: Vec<&ProtectionRequest> = seen
        .members
        .iter()
        .map(|m| &**m)
        .filter(is_elsewhere)
        .collect();
    let cause = format!(
        "VM {} runs on the other cluster",
        words::list_by(&elsewhere, |m| m.vm().to_string())
    );
    let cause = Cause::from(cause).about(refs::object(
        "ProtectionRequest",
        &elsewhere.first()?.metadata,
    ));
    let problem = Problem::new("The hub has older data than its clusters", cause)
        .advise("First create an unplanned failover to that cluster; it stops nothing there");
    Some(Obstacle::new(condition::HUB_BEHIND, problem))
}

/// A group that was restored with an outdated spec would start or stop its VMs by that.
fn adopted(seen: &FailoverContext) -> Option<Obstacle> {
    let all = &seen.group.as_ref()?.status.as_ref()?.conditions;
    let adopted = conditions::get(all, group_condition::ADOPTED)?;
    (adopted.reason == group_condition::SPEC_DIFFERS).then(|| {
        let command = seen.hub_command(&format!("describe protectiongroup {}", seen.group_name()));
        let cause = message::without_command(&adopted.message);
        let problem = Problem::new("The restored group differs from its mirrors", cause);
        Obstacle::new(reason::MIRROR_NOT_READY, problem.run(command))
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
        return reachable(seen).or_else(|| replicas(seen));
    }
    in_sync(seen)
}

/// Whether a disk of the group is syncing.
pub fn resync_runs(seen: &FailoverContext) -> bool {
    seen.vms.iter().any(|member| is_syncing(seen, &member.vm))
}

fn is_syncing(seen: &FailoverContext, vm: &VmRef) -> bool {
    let sides = [&seen.source, &seen.target].map(|side| side.resource(vm).present().copied());
    sides.into_iter().flatten().any(sync::runs)
}

/// Whether the running syncs will remove this obstacle.
pub(super) fn ends_with_resync(seen: &FailoverContext, obstacle: &Obstacle) -> bool {
    let will_be_protected = |member: &ProtectionRequest| {
        let phase = member.status.as_ref().and_then(|s| s.phase);
        let vm = member.vm();
        // A member's phase lags behind the end of its sync.
        let has_just_synced = out_of_sync(&seen.target, &vm).is_none()
            && (member.condition(condition::PROTECTED))
                .is_some_and(|it| it.reason == condition::RESYNCING);
        !leaves(seen, member)
            && (phase == Some(ProtectionPhase::Protected)
                || has_just_synced
                || is_syncing(seen, &vm))
    };
    let is_about_disks = match obstacle.reason {
        reason::NOT_IN_SYNC | reason::TARGET_INCONSISTENT => true,
        reason::MEMBERS_NOT_PROTECTED => {
            !unplanned::is(seen)
                && seen.unresolved.is_empty()
                && seen.members.iter().all(|it| will_be_protected(it))
        }
        _ => false,
    };
    is_about_disks && resync_runs(seen)
}

/// The clusters are reachable.
pub(super) fn reachable(seen: &FailoverContext) -> Option<Obstacle> {
    let fault = |side: &Side| {
        let why = side.mirror.unknown().or(side.resources.unknown())?;
        // The zone's probe may be older than the loss, and a rebuilt hub lacks the Secret of a lost site.
        if why.kind == farshore_common::CauseKind::Unreachable
            || access::left_out_since(&seen.zone, &side.cluster).is_some()
        {
            return Some(access::unreadable(&seen.zone, &side.cluster, why));
        }
        Some(
            access::kubeconfig_fault(&seen.zone, &side.cluster)
                .unwrap_or_else(|| access::unreadable(&seen.zone, &side.cluster, why)),
        )
    };
    let mut faults = asked(seen).into_iter().filter_map(fault);
    let mut problem = faults
        .next()?
        .problem(format!("Cannot fail over to {}", seen.target.cluster));
    if let Some(other) = faults.next() {
        problem = problem.advise(format!("Also, {}", other.cause));
    }
    let source = &seen.source.cluster;
    if !unplanned::is(seen) && fault(&seen.source).is_some_and(|f| f.may_be_lost_site()) {
        problem = problem.advise(format!(
            "If the site of {source} is lost, use a new request with failoverType unplanned; abort this one if it is still waiting"
        ));
    }
    Some(Obstacle::new(reason::CLUSTER_UNREACHABLE, problem))
}

/// Every VM whose role is on the source can be seen stopped there: it exists. One that does not run there
/// for another reason may move, since the other cluster can be its way out.
fn stoppable(seen: &FailoverContext) -> Option<Obstacle> {
    if unplanned::is(seen) || seen.request.point().is_some() {
        return None;
    }
    let mirror = seen.source.mirror.present()?;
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
    let source = &seen.source.cluster;
    (!gone.is_empty()).then(|| {
        let problem = Problem::new(
            format!("Cannot stop the group on {source}"),
            format!("VM {} does not exist there", words::list(&gone)),
        )
        .advise("Recreate the VM from its disks, or remove it from the group and delete its ProtectionRequest")
        .advise(unplanned_instead(seen))
        .run(format!("kubectl --context {source} get vm -A"));
        Obstacle::new(reason::MEMBERS_NOT_PROTECTED, problem)
    })
}

/// The way out of a planned request whose source is damaged.
fn unplanned_instead(seen: &FailoverContext) -> String {
    let action = match seen.request.point() {
        Some(_) => "restore the point",
        None => "start the replicas",
    };
    format!(
        "To {action} on {} without {}, use a new request with failoverType unplanned (--type unplanned)",
        seen.target.cluster, seen.source.cluster
    )
}

/// Every member has a ProtectionRequest, and it is Protected. One that a failover to this target
/// has flipped before may still be on its way.
fn protected(seen: &FailoverContext, advice: &str) -> Option<Obstacle> {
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
                let is_deleted = (member.condition(condition::PROTECTED))
                    .is_some_and(|it| it.reason == condition::VM_NOT_FOUND);
                seen.flipped(member)
                    || unplanned::is(seen)
                    || is_deleted && seen.request.point().is_some()
            }
            _ => false,
        };
        if !good {
            let name = meta::name(&member.metadata);
            let phase = phase.map_or("no phase yet", ProtectionPhase::as_str);
            let why = member
                .condition(condition::PROTECTED)
                .filter(|c| c.status != "True" && c.reason != phase)
                .map_or(String::new(), |c| format!(", {}", c.reason));
            bad.push(format!("ProtectionRequest {name} ({phase}{why})"));
        }
    }
    if seen.members.is_empty() && bad.is_empty() {
        bad.push("the group has no members".into());
    }
    let mut phases = seen.members.iter().filter_map(|m| m.status.as_ref()?.phase);
    let restores_degraded =
        seen.request.point().is_some() && phases.any(|phase| phase == ProtectionPhase::Degraded);
    let way_out = if restores_degraded && !unplanned::is(seen) {
        unplanned_instead(seen)
    } else {
        String::new()
    };
    (!bad.is_empty()).then(|| {
        let problem = Problem::new("Not every member is Protected", words::list(&bad))
            .advise(advice)
            .advise(way_out)
            .run(seen.hub_command("get protectionrequests"));
        Obstacle::new(reason::MEMBERS_NOT_PROTECTED, problem)
    })
}

/// Whether a request is on its way out. Its deletion waits while its site is silent, and a VM on a site that is lost is
/// still moved: the request may have been deleted by mistake, and goes when the site is back.
fn leaves(seen: &FailoverContext, request: &ProtectionRequest) -> bool {
    let phase = request.status.as_ref().and_then(|s| s.phase);
    let still_protected = unplanned::is(seen) && phase != Some(ProtectionPhase::Unprotecting)
        || crate::waits_to_be_unprotected(request);
    request.metadata.deletion_timestamp.is_some() && !still_protected
}

/// A VM of the failover that is not protected as it was when validation was over: its request is
/// gone or going, or it has got a disk that is not replicated. Unequal disks are not asked for here.
pub fn protection_lost(seen: &FailoverContext) -> Option<String> {
    let lost = |member: &Member| {
        let Some(request) = member.request.filter(|_| member.in_group) else {
            return Some("no longer has a ProtectionRequest in the group");
        };
        if leaves(seen, request) {
            return Some("is being unprotected");
        }
        let is_reported = (request.condition(condition::PROTECTED))
            .is_some_and(|it| it.status == "False" && it.reason == condition::UNREPLICATED_VOLUME);
        let is_found = (seen.with_new_disks.present()).is_some_and(|vms| vms.contains(&member.vm));
        ((is_reported || is_found) && !unplanned::is(seen))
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
    let gap = |side| complete_mirror(seen, side, "The group's mirrors are not ready").err();
    let mut problem = asked(seen).into_iter().find_map(gap)?;
    // A member of another group is in no mirror: the group's own condition has the cause.
    let group = seen.group.as_ref().and_then(|g| g.status.as_ref());
    let members =
        group.and_then(|s| conditions::get(&s.conditions, group_condition::MEMBERS_PROTECTED));
    if let Some(members) = members.filter(|c| c.status == "False") {
        let command = seen.hub_command(&format!("describe protectiongroup {}", seen.group_name()));
        problem = problem
            .advise(message::without_command(&members.message))
            .run(command);
    }
    Some(Obstacle::new(reason::MIRROR_NOT_READY, problem))
}

/// The source's mirror still lists a VM that has left the group. The failover would stop it, and start it nowhere.
fn former_member(seen: &FailoverContext) -> Option<Obstacle> {
    if unplanned::is(seen) || seen.any_flipped() || seen.source.members().len() <= seen.vms.len() {
        return None;
    }
    let cause = Cause::of(
        seen.mirror_ref(&seen.source.cluster),
        "still lists a former member",
    );
    Some(Obstacle::new(
        reason::MIRROR_NOT_READY,
        Problem::new("The group's mirrors are not ready", cause),
    ))
}

/// The target has what the VMs refer to beside their disks. A site that is lost is left all the same: its other VMs start.
fn complete(seen: &FailoverContext) -> Option<Obstacle> {
    let lacks = |member: &&Member| {
        let request = member.request.filter(|r| !seen.flipped(r));
        request.is_some_and(|r| r.condition(condition::DEPENDENCIES_MISSING).is_some())
    };
    let off = kept_off(&seen.source);
    let starts = seen.vms.iter().filter(|m| !off.contains(&m.vm));
    let bad: Vec<&Member> = starts.filter(lacks).collect();
    let first = bad.first().filter(|_| !unplanned::is(seen))?;
    let fact = format!(
        "VM {} cannot start on {}",
        words::list_by(&bad, |m| m.vm.to_string()),
        seen.target.cluster
    );
    let cause = Cause::from("objects that it refers to are missing there")
        .about(refs::object("ProtectionRequest", &first.request?.metadata));
    let missing = first.request?.condition(condition::DEPENDENCIES_MISSING)?;
    let problem = Problem::new(fact, cause).advise(format!(
        "The condition DependenciesMissing of VM {} lists them: {}",
        first.vm,
        message::without_command(&missing.message)
    ));
    Some(Obstacle::new(condition::DEPENDENCIES_MISSING, problem))
}

/// No VM would run on the target without a policy that restricts it now. A site that is lost is left all the same.
fn guarded(seen: &FailoverContext) -> Option<Obstacle> {
    if unplanned::is(seen) {
        return None;
    }
    let mut staying = seen.members.iter().filter(|it| !seen.flipped(it));
    staying.find_map(|request| {
        let found = crate::surroundings::unguarded(request)?;
        let (vm, target) = (request.vm(), &seen.target.cluster);
        let cause = Cause::from(message::without_command(&found.message).trim_end_matches('.'))
            .about(refs::object("ProtectionRequest", &request.metadata));
        if found.reason == condition::NOT_COMPARED {
            let fact = format!("The policies of VM {vm} are not yet known to be on {target}");
            let problem = Problem::new(fact, cause).advise("force: true skips this check");
            let obstacle = Obstacle::new(condition::NOT_COMPARED, problem);
            return (!seen.request.spec.force).then_some(obstacle);
        }
        let fact = format!("VM {vm} would run on {target} without one of its policies");
        let command = found.message.rsplit_once("Run: ").map_or("", |it| it.1);
        let problem = Problem::new(fact, cause).run(command);
        Some(Obstacle::new(condition::POLICIES_MISSING, problem))
    })
}

/// On the target nothing of the group runs or stops any more. Its VMs would start late: KubeVirt ends the old instances first.
fn at_rest(seen: &FailoverContext) -> Option<Obstacle> {
    if unplanned::is(seen) {
        return None;
    }
    let stops = |request: &ProtectionRequest| {
        let told = request.condition(condition::STANDBY_IN_STEP);
        told.is_some_and(|told| told.reason == condition::STANDBY_NOT_HALTED)
    };
    let members = seen.vms.iter();
    let busy: Vec<(&VmRef, &ProtectionRequest)> = members
        .filter_map(|m| Some((&m.vm, m.request?)))
        .filter(|(_, r)| !seen.flipped(r) && stops(r))
        .collect();
    let (_, first) = busy.first()?;
    let cause = format!(
        "standby VM {} is not halted",
        words::list_by(&busy, |(vm, _)| vm.to_string())
    );
    let cause = Cause::from(cause).about(refs::object("ProtectionRequest", &first.metadata));
    Some(Obstacle::new(
        reason::STANDBY_NOT_READY,
        Problem::new(not_ready(seen), cause),
    ))
}

/// On the target every member has a VirtualMachine that can be started, and disks on a node.
fn standby_ready(seen: &FailoverContext) -> Option<Obstacle> {
    let cluster = &seen.target.cluster;
    let listed = |cause: String| {
        Problem::new(not_ready(seen), cause).run(format!(
            "kubectl --context {cluster} get vm,drbdresource -A"
        ))
    };
    let (mut bad, off) = (Vec::new(), kept_off(&seen.source));
    for Member { vm, .. } in &seen.vms {
        let starts = !off.contains(vm);
        match &seen.standby {
            Seen::Present(there) if there.contains_key(vm) => {}
            Seen::Present(_) if seen.request.point().is_some() => bad.push(listed(format!("VM {vm} does not exist")).advise(
                "If it was deleted for good, delete its ProtectionRequest. kubectl dr restore then recreates the VM from the point",
            )),
            Seen::Present(_) | Seen::Absent => bad.push(listed(format!("VM {vm} does not exist"))),
            Seen::Unknown(why) => bad.push(listed(format!("its VMs cannot be read ({why})"))),
        }
        let Some(node) = seen.target.node_name(vm) else {
            let state = match seen.target.resource(vm) {
                Seen::Absent => "does not exist",
                _ => "is not bound to a node",
            };
            bad.push(listed(format!("DRBDResource of VM {vm} {state}")));
            continue;
        };
        match seen.nodes.get(node) {
            Some(Seen::Present(found)) if !unplanned::is(seen) => {
                let problem = closed(seen, node, found).filter(|_| starts);
                let problem = problem.or_else(|| without_agent(seen, node));
                bad.extend(problem.or_else(|| unschedulable(seen, vm, found).filter(|_| starts)));
            }
            // A lost site is left although a VM does not fit: the others start. A cordon is one command away.
            Some(Seen::Present(found)) => {
                let problem =
                    cordoned(seen, node, found).filter(|_| starts && !seen.request.spec.force);
                bad.extend(problem.map(|p| p.advise(
                    "A request with force: true does not wait for that, but also accepts inconsistent disks",
                )));
                // Without its agent no disk there becomes Primary, and its status is stale.
                bad.extend(without_agent(seen, node).filter(|_| seen.agents.unknown().is_none()));
            }
            Some(Seen::Unknown(why)) => bad.push(about_node(
                seen,
                node,
                format!("Node {node} cannot be read ({why})"),
            )),
            Some(Seen::Absent) | None => bad.push(listed(format!("Node {node} does not exist"))),
        }
    }
    if !unplanned::is(seen) {
        bad.extend(scheduling::conflicts(seen).into_iter().map(listed));
    }
    // Several VMs have one node.
    let mut known = BTreeSet::new();
    let mut causes: Vec<String> = bad.iter().map(|p| p.cause.to_string()).collect();
    causes.retain(|cause| known.insert(cause.clone()));
    let mut problem = bad.into_iter().next()?;
    let object = problem.cause.object.take();
    problem.cause = words::list(&causes).into();
    problem.cause.object = object;
    Some(Obstacle::new(reason::STANDBY_NOT_READY, problem))
}

fn not_ready(seen: &FailoverContext) -> String {
    format!(
        "Cluster {} is not ready to run the group",
        seen.target.cluster
    )
}

fn about_node(seen: &FailoverContext, node: &str, cause: String) -> Problem {
    Problem::new(
        not_ready(seen),
        Cause::from(cause).about(refs::node(&seen.target.cluster, node)),
    )
}

/// A node without a Ready agent promotes no disk.
fn without_agent(seen: &FailoverContext, node: &str) -> Option<Problem> {
    let cause = match &seen.agents {
        Seen::Present(ready) if ready.contains(node) => return None,
        Seen::Unknown(why) => format!("its drbd-node-agent pods cannot be read ({why})"),
        _ => format!("Node {node} has no Ready drbd-node-agent to promote its disks"),
    };
    Some(about_node(seen, node, cause).run(format!(
        "kubectl --context {} get pods -A -o wide -l {}={}",
        seen.target.cluster,
        labels::COMPONENT,
        components::DRBD_NODE_AGENT
    )))
}

/// Why the scheduler would not put a standby VM on the node of its disks. The failover itself removes quorum taints.
fn unschedulable(seen: &FailoverContext, vm: &VmRef, node: &Node) -> Option<Problem> {
    let node = placement::Node::of(node);
    let misfits = node.launcher_misfits(seen.standby.present()?.get(vm)?, &taints::QUORUM);
    let misfit = misfits.first()?;
    Some(about_node(
        seen,
        &node.name,
        format!("Node {} holds the disks of VM {vm} but {misfit}", node.name),
    ))
}

fn cordoned(seen: &FailoverContext, name: &str, node: &Node) -> Option<Problem> {
    let command = format!("kubectl --context {} uncordon {name}", seen.target.cluster);
    (node.spec.as_ref()?.unschedulable == Some(true))
        .then(|| about_node(seen, name, format!("Node {name} is cordoned")).run(command))
}

/// Why no VM can start on a node.
fn closed(seen: &FailoverContext, name: &str, node: &Node) -> Option<Problem> {
    if let Some(problem) = cordoned(seen, name, node) {
        return Some(problem);
    }
    let mut taints = node.spec.as_ref()?.taints.iter().flatten();
    let cause = format!(
        "Node {name} has the taint {} until its drbd-node-agent is ready",
        taints::NOT_READY
    );
    taints
        .any(|t| t.key == taints::NOT_READY)
        .then(|| about_node(seen, name, cause))
}

/// Whether each VM can start from its replica on the target.
fn replicas(seen: &FailoverContext) -> Option<Obstacle> {
    let flaw = |member: &Member| {
        let flaw = replica::judge(seen, member.request?).flaw(seen.request.spec.force)?;
        Some((member.vm.clone(), flaw))
    };
    let flawed = Vec::from_iter(seen.vms.iter().filter_map(flaw));
    let problem = replica::problem(seen, &flawed)?;
    Some(Obstacle::new(reason::TARGET_INCONSISTENT, problem))
}

/// The resync after a restore overwrites the other site's disks, which must not be those of the undo point.
fn keeps_undo_point(seen: &FailoverContext) -> Option<Obstacle> {
    if seen.request.point().is_none() || seen.request.skips_undo_point() {
        return None;
    }
    let mut members = seen.members.iter();
    let shared = members.find(|it| it.condition(condition::SHARED_STORAGE).is_some())?;
    let cause = format!("both sites have VM {} on the same storage", shared.vm());
    let cause = Cause::from(cause).about(refs::object("ProtectionRequest", &shared.metadata));
    let problem = Problem::new("The restore would overwrite its undo point", cause).advise(format!(
        "Restore the point as a copy. To discard the present data instead, use a new unplanned request with the annotation {}",
        restore::SKIP_UNDO_POINT
    ));
    Some(Obstacle::new(condition::SHARED_STORAGE, problem))
}

/// The disks of every member whose role is still on the source are equal on both sides. Checked
/// before anything is stopped, and again when everything is: only then nothing can be lost.
fn in_sync(seen: &FailoverContext) -> Option<Obstacle> {
    let mut bad = Vec::new();
    for Member { vm, .. } in seen.on_source() {
        for side in [&seen.source, &seen.target] {
            if let Some(what) = out_of_sync(side, vm) {
                bad.push((vm, format!("{what} on {}", side.cluster)));
            }
        }
        let sides = [&seen.source, &seen.target].map(|side| side.resource(vm).present().copied());
        let difference = crate::drbd::verification::differing(sides.into_iter().flatten());
        bad.extend(difference.map(|what| (vm, what)));
        // Before the flip the target is Secondary; a Primary there would mean two writers.
        if is_primary(&seen.target, vm).is_ok() {
            bad.push((vm, format!("already Primary on {}", seen.target.cluster)));
        }
    }
    (!bad.is_empty()).then(|| {
        let command = seen.hub_command(&format!(
            "describe replicationgroupstatus {}",
            names::replication_status(seen.group_name())
        ));
        Obstacle::new(
            reason::NOT_IN_SYNC,
            Problem::new("The disks are not in sync", message::by_cause(bad)).run(command),
        )
    })
}
