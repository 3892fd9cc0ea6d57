//! The failover of a ProtectionGroup, or of some of its VMs. The zone manager previews it in a dry run.

use std::collections::BTreeMap;

use farshore_common::text::is_name;
use farshore_common::{conditions, spelling, words};
use farshore_site_recovery_api::conditions::failover::TARGET_RUNNING;
use farshore_site_recovery_api::conditions::zone::AUTHENTICATION_FAILED;
use farshore_site_recovery_api::failover_request::{
    FailoverRequestSpec, FailoverState, FailoverType,
};
use farshore_site_recovery_api::meta::annotations::FAILBACK;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, ProtectionZone, VmRef};
use farshore_site_recovery_core::failover::plan::{WHOLE, for_display};
use farshore_site_recovery_core::zone::access::only_kubeconfigs_fail;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{Failover, no_failback, not_found};
use crate::assess::Severity;
use crate::assess::site_recovery::assess;
use crate::board::HubObjects;
use crate::board::objects::{id_of, path_in};
use crate::board::rows::{Group, Member};
use crate::propose::request::{self, Request};
use crate::propose::{Blocker, BlockerKind, Context, Proposal, WorkloadSteps, Write};

const RISK_LABEL: &str = "Data at risk: ";

fn row<'a>(cx: &Context<'a>, id: &str) -> Option<&'a Group> {
    cx.board.groups.iter().find(|row| row.subject.id == id)
}

fn namespace_and_name(id: &str) -> (&str, &str) {
    path_in(id).split_once('/').unwrap_or_default()
}

/// Empty if the zone cannot be read.
fn clusters<'a>(cx: &Context<'a>, group: &Group) -> Vec<&'a str> {
    let pairs = cx
        .board
        .pairs
        .iter()
        .filter(|pair| pair.id == group.subject.pair);
    let sites = pairs.flat_map(|pair| &pair.sites);
    sites.map(|site| site.name.as_str()).collect()
}

pub(super) fn target(cx: &Context, asked: &Failover) -> Result<String, Blocker> {
    let group = row(cx, &asked.id).ok_or_else(|| not_found(cx, &asked.id))?;
    let clusters = clusters(cx, group);
    match &asked.to {
        Some(to) if !is_name(to) => Err(Blocker::invalid(
            "targetCluster",
            "spec.targetCluster must be the name of a cluster.",
        )),
        Some(to) if clusters.is_empty() || clusters.contains(&to.as_str()) => Ok(to.clone()),
        Some(to) => {
            let (zone, choices) = (&group.zone, spelling::choices(to, &clusters));
            let why = format!("Zone {zone} has no cluster {to} {choices}.");
            Err(Blocker::invalid("targetCluster", why))
        }
        None if asked.failback => home(cx, group, &clusters),
        None => standby(cx, group, asked),
    }
}

/// The cluster that the selected VMs are not on. A group on two sites leaves `from`, or else the one that is lost.
fn standby(cx: &Context, group: &Group, asked: &Failover) -> Result<String, Blocker> {
    let name = cx.reference(&asked.id);
    let unclear =
        |why: String| Blocker::invalid("targetCluster", format!("{name} {why}. Name the target."));
    let Some(both) = &group.two_sites else {
        let standby = group.subject.standby_cluster.clone();
        return standby.ok_or_else(|| unclear("has no active cluster yet".into()));
    };
    let (vms, lost) = (&asked.vms, cx.board.unreachable(&group.subject.pair));
    let is_other = |vm: &VmRef| both.other_vms.contains(&vm.to_string());
    let (main, other) = (&both.main_cluster, &both.other_cluster);
    match asked.from.as_deref().or(lost.first().copied()) {
        Some(source) if source == main => Ok(other.clone()),
        Some(_) => Ok(main.clone()),
        None if !vms.is_empty() && vms.iter().all(is_other) => Ok(main.clone()),
        None if !vms.is_empty() && !vms.iter().any(is_other) => Ok(other.clone()),
        None => Err(unclear(format!("is on two sites: {}", both.summary()))),
    }
}

/// The requests of the group with this id, the oldest first.
fn history<'a>(objects: &'a HubObjects, id: &'a str) -> Vec<&'a FailoverRequest> {
    let (namespace, name) = namespace_and_name(id);
    let all = objects.within::<FailoverRequest>(namespace);
    let mut own =
        Vec::from_iter(all.filter(|request| request.spec.protection_group_ref.name == name));
    // Creation times have whole seconds.
    own.sort_by_key(|request| {
        let end = request
            .status
            .as_ref()
            .and_then(|status| status.completion_time.clone());
        (request.creation_timestamp(), end)
    });
    own
}

fn has_moved_vms(request: &FailoverRequest) -> bool {
    let Some(status) = &request.status else {
        return false;
    };
    let is_restore_in_place = request.point().is_some()
        && status.source_cluster.as_ref() == Some(&request.spec.target_cluster);
    // A restore and its own failback together move nothing.
    !(is_restore_in_place || request.has_failed_back() || request.follows_restore())
        && (conditions::is_true(&status.conditions, TARGET_RUNNING)
            || status.state == Some(FailoverState::Completed))
}

/// The target of a failback.
fn home(cx: &Context, group: &Group, clusters: &[&str]) -> Result<String, Blocker> {
    let id = &group.subject.id;
    let refuse = |why: &str| no_failback(id, &format!("group {} {why}", group.subject.name));
    let last = history(cx.objects, id)
        .into_iter()
        .rfind(|request| has_moved_vms(request));
    let stored = cx.objects.by_id::<ProtectionGroup>(id);
    let divided = stored
        .and_then(|group| group.status.as_ref())
        .filter(|status| !status.away_vms.is_empty());
    match (last, divided) {
        (Some(last), _) if !last.annotations().contains_key(FAILBACK) => {
            let peer = clusters
                .iter()
                .find(|name| **name != last.spec.target_cluster);
            peer.map(|name| (*name).to_owned())
                .ok_or_else(|| refuse("is in a zone that cannot be read"))
        }
        // The rest follows the VMs that have failed back.
        (Some(last), Some(_)) => Ok(last.spec.target_cluster.clone()),
        (Some(last), None) => Err(refuse(&format!(
            "has already failed back to {}",
            last.spec.target_cluster
        ))),
        // Without any record, the VMs that are away return.
        (None, divided) => divided
            .and_then(|status| status.active_cluster.clone())
            .ok_or_else(|| refuse("has no completed failover on record")),
    }
}

/// The manifest of its FailoverRequest.
pub fn request(objects: &HubObjects, asked: &Failover, target: &str) -> Value {
    let (namespace, name) = namespace_and_name(&asked.id);
    let type_ = if asked.unplanned {
        FailoverType::Unplanned
    } else {
        FailoverType::Planned
    };
    let spec = FailoverRequestSpec {
        force: asked.force,
        // The groups of a lost site are requested together, and may block each other.
        queue: asked.queue || (asked.unplanned && asked.from.is_some()),
        timeout_seconds: asked.timeout_seconds,
        reason: asked.reason.clone(),
        vms: (!asked.vms.is_empty()).then(|| asked.vms.clone()),
        ..FailoverRequestSpec::new(name, target, type_)
    };
    let mut new =
        request::new::<FailoverRequest>(objects, namespace, (name, &format!("to-{target}")), spec);
    if asked.failback {
        new["metadata"]["annotations"] = json!({ FAILBACK: "true" });
    }
    new
}

pub(super) fn propose(cx: &Context, asked: &Failover, target: &str) -> Proposal {
    let mut what = cx.reference(&asked.id);
    if !asked.vms.is_empty() {
        what = format!(
            "VM {} of {what}",
            words::list_by(&asked.vms, VmRef::to_string)
        );
    }
    let verb = if asked.failback {
        "Fail back"
    } else {
        "Fail over"
    };
    let mut proposal = Proposal::new(&asked.id, format!("{verb} {what} to {target}"));
    let Some(group) = row(cx, &asked.id) else {
        return proposal.blocked(not_found(cx, &asked.id));
    };
    let new = request(cx.objects, asked, target);
    let running =
        request::running::<FailoverRequest>(cx.objects, &group.subject.namespace, &new["spec"]);
    proposal.destructive = asked.force || asked.unplanned;
    proposal.writes.push(Write::Create(new));
    if asked.detailed {
        proposal.workloads = each_vm(cx, group, asked, target);
    }
    if let Some(running) = running {
        return proposal.joining(&cx.reference(&id_of(running)));
    }
    for other in history(cx.objects, &asked.id) {
        if !Request::has_ended(other) {
            let (name, namespace) = (other.name_any(), &group.subject.namespace);
            proposal.warnings.push(format!(
                "FailoverRequest {namespace}/{name} ({}) is unfinished and runs first. If it was a mistake, abort it. Run: kubectl dr abort -n {namespace} {name}",
                other.spec.failover_type
            ));
        }
    }
    if asked.skip_preview {
        return proposal;
    }
    // The manager would wait for a lost target, and move the group if that returned in time.
    let mut unusable = cx.board.unusable(&group.subject.pair).into_iter();
    if let Some(lost) = unusable.find(|unusable| unusable.cluster == target) {
        let why = lost
            .rejection
            .unwrap_or_else(|| format!("The target {target} of {what} is unreachable."));
        return proposal.blocked(Blocker::would_fail(why).at("skipPreview"));
    }
    match cx.answers.dry_run(&proposal.writes[0]) {
        Ok(lines) => add_preview(&mut proposal, &lines, asked.unplanned),
        // In a disaster, a preview that is missing keeps no request out.
        Err(blocker) if asked.unplanned && blocker.kind == BlockerKind::Unavailable => {
            proposal
                .warnings
                .push(format!("No preview is available. {}", blocker.message));
        }
        Err(blocker) => proposal.blockers.push(blocker),
    }
    // A hub that was rebuilt without the lost site has no kubeconfig for it, and that is no reason to wait.
    if proposal.stalls || !proposal.blockers.is_empty() {
        let mut zones = cx
            .objects
            .within::<ProtectionZone>(&group.subject.namespace);
        proposal
            .warnings
            .extend(zones.find_map(access_fault).map(String::from));
    }
    proposal
}

/// `lines` are the manager's answer to the dry run.
fn add_preview(proposal: &mut Proposal, lines: &[String], unplanned: bool) {
    let found = assess(lines);
    if !unplanned && !lines.iter().any(|line| line == WHOLE) {
        // It would stop the VMs whenever the manager is back.
        let why = "No complete preview is available: the zone manager is down, or its webhooks are disabled.";
        proposal
            .blockers
            .push(Blocker::new(BlockerKind::Unavailable, why).at("skipPreview"));
        return;
    }
    for finding in &found.findings {
        let message = for_display(&finding.message);
        if finding.severity == Severity::Refused {
            proposal
                .blockers
                .push(Blocker::would_fail(message).at("skipPreview"));
        } else {
            proposal.stalls |= finding.severity == Severity::Stalls;
            proposal.warnings.push(message);
        }
    }
    let risks = found.data_at_risk.iter();
    proposal.data_at_risk = risks
        .map(|line| line.strip_prefix(RISK_LABEL).unwrap_or(line).to_owned())
        .collect();
    proposal.destructive |= found.destructive;
    proposal.steps = found.steps;
    proposal.downtime = found.downtime;
    if unplanned && let Some(downtime) = &mut proposal.downtime {
        *downtime += " An unreachable source can add a few seconds.";
    }
}

/// The warning about a cluster that the hub cannot use, if the cause does not suggest a lost site.
fn access_fault(zone: &ProtectionZone) -> Option<&'static str> {
    let mut conditions = zone.status.iter().flat_map(|status| &status.conditions);
    if conditions.any(|condition| condition.reason == AUTHENTICATION_FAILED) {
        return Some(
            "A cluster rejects the zone's credential, so it is up and its VMs still run. Renew the credential first with `kubectl dr renew`.",
        );
    }
    only_kubeconfigs_fail(zone).then_some(
        "The hub cannot use a cluster's kubeconfig or certificate, so its VMs may still run. Fix that first; the zone's status shows how.",
    )
}

/// In the order in which they are started.
fn each_vm(cx: &Context, group: &Group, asked: &Failover, target: &str) -> Vec<WorkloadSteps> {
    let is_selected = |member: &&Member| {
        asked.vms.is_empty() || asked.vms.iter().any(|vm| vm.to_string() == member.vm)
    };
    let mut members = Vec::from_iter(group.members.iter().filter(is_selected));
    members.sort_by_key(|member| member.start_order);
    let vms = cx.board.vms.iter().filter(|vm| vm.zone == group.zone);
    let vms = BTreeMap::from_iter(vms.map(|vm| (&vm.vm, vm)));
    let steps = |member: &Member| {
        let Some(vm) = vms.get(&member.vm) else {
            return vec!["Not protected.".into()];
        };
        if vm.subject.active_cluster.as_deref() == Some(target) {
            return vec![format!("Its disks are already Primary on {target}.")];
        }
        let from = vm.node.as_deref().unwrap_or("its node");
        let to = vm.standby_node.as_deref().unwrap_or(target);
        let unless = if asked.unplanned {
            ", if reachable"
        } else {
            ""
        };
        let start = match (member.start_order, member.start_delay_seconds) {
            _ if group.stays_stopped => "Leave it stopped, because the group is stopped.".into(),
            (wave, ..=0) => format!("Start it in wave {wave}."),
            (wave, delay) => format!("Start it in wave {wave}, {delay} s after the previous wave."),
        };
        vec![
            format!("Stop it on {from}{unless}."),
            format!("Promote its {} on {to}.", vm.subject.contents),
            start,
        ]
    };
    let each = members.into_iter().map(|member| WorkloadSteps {
        name: member.vm.clone(),
        steps: steps(member),
    });
    each.collect()
}
