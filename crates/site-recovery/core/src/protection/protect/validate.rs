//! Whether a request can be carried out, from what stands on both clusters. What is wrong ends in the condition
//! `Validated`. A request that failed is looked at again when the world changes.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::conditions::Truth;
use farshore_common::storage::mark::Engine;
use farshore_common::words::{self};
use farshore_common::{Note, Seen};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::conditions::zone::LVMS_TAKES_DEVICES;
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::{ProtectedVolume, ProtectionPhase};
use serde_json::Value;

use super::nodes::{self, Eligible, Ineligible};
use super::verdict::{Verdict, cannot, known, not_yet, refuse, wait};
use super::{claim_checks, permit, staging};
use crate::protection::context::{RequestContext, not_protected};
use crate::protection::manifest::{disks, volumes};
use crate::protection::pair::{backing, health, ports, state};
use crate::protection::standby::{self, checks, dependencies};
use crate::protection::{Decision, MOVING, Others, SETTLED, roles};
use crate::{age, vm};

/// Reason of a standby that is called old and was seen running.
const STANDBY_RUNS: &str = "StandbyRuns";
/// Reason of a VM whose annotation `site-values`, or whose network mappings, are invalid.
const SITE_VALUES_INVALID: &str = "SiteValuesInvalid";

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    remember(ctx, decision);
    let failed_before = decision.status.phase == Some(ProtectionPhase::Failed);
    match check(ctx, decision.status.copy_ran_on.as_deref()) {
        Ok(_) if failed_before => {
            decision.status.phase = Some(ProtectionPhase::Validating);
            let text = "Validating the VM again.";
            ctx.set(
                decision,
                condition::VALIDATED,
                Truth::Unknown,
                "Validating",
                text,
            );
        }
        Ok((volumes, eligible)) => {
            // The instance is gone when the source's DRBDResource is created.
            let node = eligible.source_node.map(|node| (ctx.source.into(), node));
            decision.status.nodes.extend(node);
            let ignored = eligible.ignored_hints.into_iter();
            let ignored = ignored.map(|why| Note::warning("PlacementHintIgnored", why));
            decision.notes.extend(ignored);
            decision.status.phase = Some(ProtectionPhase::CreatingDRBD);
            decision.status.role_epoch = Some(first_epoch(ctx));
            decision.status.target_cluster = Some(ctx.target.into());
            decision.status.drbd_resource_name = Some(ctx.resource.clone());
            decision.status.volumes = volumes;
            report_valid(ctx, decision);
            checks::await_comparison(ctx, decision);
        }
        Err(Verdict::Wait(reason, told)) => {
            // What only waits has not failed.
            decision.status.phase = Some(ProtectionPhase::Validating);
            let truth = (condition::VALIDATED, Truth::Unknown, reason);
            ctx.wait(decision, truth, *told);
            decision.requeue = Some(MOVING);
        }
        Err(Verdict::Refuse(reason, problem)) => fail(ctx, decision, reason, problem.to_string()),
        Err(Verdict::Invalid(reason, message)) => fail(ctx, decision, reason, message),
    }
    not_protected(decision, ctx.seen.request.metadata.generation, ctx.now);
}

/// Remembers that what is called an old copy runs, or has run since: that it was stopped does not make it old.
fn remember(ctx: &RequestContext, decision: &mut Decision) {
    if !ctx.reuses_standby() {
        decision.status.copy_ran_on = None;
        return;
    }
    let other = ctx.t.vm.present();
    let other = other.filter(|vm| disks::owner(vm) != Some(&ctx.owner()));
    if other.is_some_and(|other| !vm::is_halted(other)) || ctx.t.vmi.present().is_some() {
        decision.status.copy_ran_on = Some(ctx.target.into());
    }
}

/// One above every epoch that a left-over DRBDResource carries, so that the agents listen.
fn first_epoch(ctx: &RequestContext) -> i64 {
    let epochs = [ctx.s, ctx.t].into_iter().filter_map(|side| {
        let resource = side.resource.present()?;
        let seen = resource
            .status
            .as_ref()
            .and_then(|s| s.role_epoch)
            .unwrap_or(0);
        Some(resource.spec.role_epoch.max(seen))
    });
    epochs.max().map_or(roles::FIRST_EPOCH, |epoch| epoch + 1)
}

fn fail(ctx: &RequestContext, decision: &mut Decision, reason: &str, message: String) {
    decision.status.phase = Some(ProtectionPhase::Failed);
    ctx.set(
        decision,
        condition::VALIDATED,
        Truth::False,
        reason,
        message,
    );
    decision.requeue = Some(SETTLED);
}

/// Whether a further disk can join those that replicate already; else why not, as a clause.
pub(crate) fn added_disk(
    ctx: &RequestContext,
    name: &str,
    index: i32,
) -> Result<ProtectedVolume, String> {
    let found = claim_checks::added(ctx, name, index).and_then(|mut new| {
        let pvc = &new.pvc;
        if backing::is_taken_on_standby(ctx, pvc) {
            let cause = format!(
                "PersistentVolumeClaim {}/{pvc} already exists on {}",
                ctx.vm.namespace, ctx.target
            );
            return refuse(
                "StandbyNameTaken",
                cannot(cause)
                    .advise("A failover may have left this very disk there, with its data. Check before you delete it, or use another PVC name"),
            );
        }
        check_lvms(ctx)?;
        new.port = added_port(ctx)?;
        Ok(new)
    });
    found.map_err(claim_checks::as_clause)
}

fn check(
    ctx: &RequestContext,
    ran_on: Option<&str>,
) -> Result<(Vec<ProtectedVolume>, Eligible), Verdict> {
    check_spec(ctx)?;
    if let Some((cluster, why)) = ctx.unknown() {
        return wait(
            condition::CLUSTER_UNREACHABLE,
            ctx.unreachable("Protection is waiting", cluster, why),
        );
    }
    let vm = machine(ctx)?;
    check_lvms(ctx)?;
    let mut replicated = claim_checks::all(ctx, vm)?;
    known(&ctx.s.migrations, "its migrations")?;
    if let Some(cause) = staging::busy(ctx, vm) {
        return wait("VMNotReady", not_yet(cause));
    }
    standby_side(ctx, &replicated, ran_on)?;
    standby_would_start(ctx, vm)?;
    let planned = volumes::plan(vm);
    let claims: Vec<&str> = planned.iter().filter_map(|p| p.claim.as_deref()).collect();
    for side in [ctx.s, ctx.t] {
        known(&side.site, "the nodes")?;
    }
    let starting = others(ctx)?.map_or(&[][..], |it| &it.starting);
    let eligible = nodes::check(ctx, vm, &claims, starting).or_else(no_node)?;
    admitted(ctx)?;
    let ports = choose_ports(ctx, &eligible.nodes, replicated.len())?;
    for (volume, port) in replicated.iter_mut().zip(ports) {
        volume.port = port;
    }
    Ok((replicated, eligible))
}

/// A rule adds no VM to its group that cannot start on the standby, so it must not restart one. A VM that you have named gets its
/// replica while you create what is missing.
fn standby_would_start(ctx: &RequestContext, vm: &Value) -> Result<(), Verdict> {
    if let Some(cause) = standby::invalid_values(ctx, vm) {
        let problem = cannot(cause).advise("The VM was not changed");
        return refuse(SITE_VALUES_INVALID, problem);
    }
    if permit::issuer(&ctx.seen.request).is_some()
        && let Some(cause) = dependencies::missing_beforehand(ctx)
    {
        let problem = cannot(format!("{cause}, so its standby could not start")).advise(
            "The VM was not changed. Create what is missing, or map the network; this is checked again within 60 s",
        );
        return refuse(condition::DEPENDENCIES_MISSING, problem);
    }
    Ok(())
}

/// Whether the target would run the VM. What is created before the VM stops shows its refusals by itself; the VM's pod is not.
fn admitted(ctx: &RequestContext) -> Result<(), Verdict> {
    let (namespace, target) = (&ctx.vm.namespace, ctx.target);
    if ctx.t.namespace.present().is_some_and(|n| n.terminating) {
        let problem = not_yet(format!(
            "namespace {namespace} on {target} is being deleted"
        ))
        .advise("The VM was not changed")
        .run(format!(
            "kubectl --context {target} describe namespace {namespace}"
        ));
        return wait(condition::TARGET_REFUSES, problem);
    }
    match ctx.t.pod_refusal.present() {
        None => Ok(()),
        Some(cause) => refuse(
            condition::TARGET_REFUSES,
            cannot(format!("cluster {target} would refuse its pod: {cause}"))
                .advise("The VM was not changed. This is checked again within 60 s")
                .run(format!(
                    "kubectl --context {target} -n {namespace} describe resourcequota,limitrange"
                )),
        ),
    }
}

fn check_lvms(ctx: &RequestContext) -> Result<(), Verdict> {
    let obstacle = crate::zone::lvms::obstacle(ctx.zone);
    obstacle.map_or(Ok(()), |problem| wait(LVMS_TAKES_DEVICES, problem))
}

fn no_node<T>(why: Ineligible) -> Result<T, Verdict> {
    let command = format!("kubectl --context {} describe nodes", why.cluster);
    if why.temporary {
        return wait(condition::NODE_NOT_READY, not_yet(why.cause).run(command));
    }
    refuse(
        condition::NO_ELIGIBLE_NODE,
        cannot(why.cause)
            .advise("The VM was not changed. Change the VM or the nodes; this is checked again within 60 s")
            .run(command),
    )
}

/// What the request itself asks for.
fn check_spec(ctx: &RequestContext) -> Result<(), Verdict> {
    let spec = &ctx.seen.request.spec;
    if spec.replication_protocol == Protocol::A && !ctx.zone.has_gate("ReplicationProtocolA") {
        // This text is part of the API.
        return Err(Verdict::Invalid(
            condition::PROTOCOL_NOT_SUPPORTED,
            "ReplicationProtocolA is not supported yet".into(),
        ));
    }
    if spec.rpo > 0 && spec.replication_protocol == Protocol::C {
        return Err(Verdict::Invalid(
            "InvalidRPO",
            "spec.rpo must be 0 when spec.replicationProtocol is C".into(),
        ));
    }
    if ctx.policy.is_none() {
        let namespace = ctx.namespace();
        let problem = not_yet(format!(
            "namespace {namespace} has no default DRBDReplicationPolicy"
        ))
        .advise("The zone controller creates it");
        return wait(
            condition::NO_DEFAULT_POLICY,
            problem.run(format!(
                "kubectl -n {namespace} get drbdreplicationpolicies"
            )),
        );
    }
    Ok(())
}

fn machine<'a>(ctx: &RequestContext<'a>) -> Result<&'a Value, Verdict> {
    let Seen::Present(vm) = &ctx.s.vm else {
        return refuse(
            condition::VM_NOT_FOUND,
            cannot(format!(
                "VirtualMachine {} does not exist on cluster {}",
                ctx.vm, ctx.source
            ))
            .advise("Create it there, or create a request with the right spec.vmName, spec.vmNamespace and spec.sourceCluster"),
        );
    };
    let rivals = others(ctx)?.map_or(&[][..], |it| &it.rivals);
    if let Some(other) = protected_by_another(ctx, vm, rivals) {
        let message = format!(
            "VirtualMachine {} is already protected by ProtectionRequest {other}",
            ctx.vm
        );
        let message = crate::protection::manifest::copy::refusal(ctx, &other).unwrap_or(message);
        return Err(Verdict::Invalid(condition::VM_ALREADY_PROTECTED, message));
    }
    if let Some(engine) = Engine::SiteRecovery.other_than(vm) {
        return claim_checks::protected_by(engine, format!("VirtualMachine {}", ctx.vm));
    }
    Ok(vm)
}

fn others<'a>(ctx: &RequestContext<'a>) -> Result<Option<&'a Others>, Verdict> {
    known(&ctx.seen.others, "the other requests")
}

/// The request that holds this VM: one that has ports for it, or is older.
fn protected_by_another(
    ctx: &RequestContext,
    vm: &Value,
    rivals: &[ProtectionRequest],
) -> Option<String> {
    let other = rivals.iter().find(|other| {
        let holds = !other.volumes().is_empty();
        // A request that was refused holds nothing and must not keep out the one that corrects it.
        let refused = other
            .status
            .as_ref()
            .is_some_and(|s| s.phase == Some(ProtectionPhase::Failed));
        let earlier = !refused && age(&other.metadata) < age(&ctx.seen.request.metadata);
        other.vm() == ctx.vm && (holds || earlier)
    });
    if let Some(other) = other {
        return other.metadata.name.clone();
    }
    disks::owner(vm)
        .filter(|o| *o != ctx.owner())
        .map(Into::into)
}

/// Says that the VM can be protected, from where its data is now.
pub(crate) fn report_valid(ctx: &RequestContext, decision: &mut Decision) {
    let text = format!(
        "VM {} on {} can be protected: {}.",
        ctx.vm,
        ctx.source,
        words::count(
            decision
                .status
                .volumes
                .iter()
                .filter(|v| !volumes::is_state(v))
                .count(),
            "replicated disk"
        )
    );
    ctx.set(decision, condition::VALIDATED, Truth::True, "Valid", text);
}

/// Nothing of the user stands where the standby will be: it would be overwritten. Unless a person says that it is an old
/// copy of this VM.
fn standby_side(
    ctx: &RequestContext,
    replicated: &[ProtectedVolume],
    ran_on: Option<&str>,
) -> Result<(), Verdict> {
    let mut names: BTreeSet<String> = replicated.iter().map(|v| v.pvc.clone()).collect();
    if let Some(frontend) = state::frontend(replicated) {
        names.insert(backing::plain_state_claim(ctx));
        let labelled = backing::state_claims(ctx.t, &ctx.vm.name);
        names.extend(labelled.filter(|name| **name != frontend).cloned());
    }
    for claim in names.iter().filter_map(|pvc| ctx.t.claim(pvc)) {
        claim_checks::has_no_other_engine(ctx.target, claim)?;
    }
    let foreign = names.iter().filter(|pvc| {
        ctx.t
            .claim(pvc)
            .is_some_and(|claim| backing::is_foreign(ctx, claim))
    });
    // Those of a request that was just deleted stay until the kubelet has released them.
    let mut claims = foreign.clone().filter_map(|pvc| ctx.t.claim(pvc));
    let are_leaving = claims.all(|claim| claim.metadata.deletion_timestamp.is_some());
    let foreign: Vec<String> = foreign
        .map(|pvc| format!("{}/{pvc}", ctx.vm.namespace))
        .collect();
    let (target, namespace, name) = (ctx.target, &ctx.vm.namespace, &ctx.vm.name);
    let other = ctx.t.vm.present();
    let other = other.filter(|vm| disks::owner(vm) != Some(&ctx.owner()));
    if ctx.reuses_standby() {
        return match ran_on == Some(target) {
            false => Ok(()),
            true => refuse(
                STANDBY_RUNS,
                cannot(format!(
                    "VirtualMachine {namespace}/{name} was seen running on {target}, so the disks there probably hold the newest data"
                ))
                .advise(format!(
                    "To protect that data, set spec.sourceCluster to {target}. To overwrite it anyway, stop the VM there, then remove the annotation reuse-standby and set it again"
                ))
                .run(format!(
                    "kubectl -n {} annotate protectionrequest {} {}-",
                    ctx.namespace(),
                    ctx.request,
                    annotations::REUSE_STANDBY
                )),
            ),
        };
    }
    if other.is_none() && foreign.is_empty() {
        return Ok(());
    }
    let mut there = Vec::new();
    there.extend(other.map(|_| format!("VirtualMachine {}", ctx.vm)));
    there.extend(
        (!foreign.is_empty()).then(|| format!("PersistentVolumeClaim {}", words::list(&foreign))),
    );
    let there = there.join(" with ");
    let look = format!("kubectl --context {target} -n {namespace} get vm,vmi,pvc");
    if are_leaving && other.is_none_or(|vm| vm["metadata"]["deletionTimestamp"].is_string()) {
        let cause = format!("{there} is still being deleted on {target}");
        return wait(condition::VOLUME_NOT_READY, not_yet(cause).run(look));
    }
    refuse(
        "StandbyNameTaken",
        cannot(format!("{there} already exists on {target}"))
        .advise("Nothing there was changed. Check first whether it holds the newest data. Delete it if you do not need it")
        .advise(format!(
            "If it is an old replica of this VM, `{}` overwrites it and makes it the standby, sending only the differences",
            ctx.annotate_command(annotations::REUSE_STANDBY, "true")
        ))
        .run(look),
    )
}

/// A port for each disk: those of a left-over pair of the same VM, else free ones.
fn choose_ports(
    ctx: &RequestContext,
    nodes: &BTreeMap<String, String>,
    wanted: usize,
) -> Result<Vec<i32>, Verdict> {
    for side in [ctx.s, ctx.t] {
        let left_over = side.resource.present().map_or(&[][..], |r| &r.spec.volumes);
        if left_over.len() == wanted {
            return Ok(left_over.iter().map(|v| v.port).collect());
        }
    }
    free_ports(ctx, nodes, wanted)
}

/// A further port that is free on the pair's nodes.
pub(crate) fn added_port(ctx: &RequestContext) -> Result<i32, Verdict> {
    let bound = [(ctx.source, ctx.s), (ctx.target, ctx.t)].into_iter();
    let bound =
        bound.filter_map(|(cluster, side)| Some((cluster.into(), health::node(side)?.into())));
    Ok(free_ports(ctx, &bound.collect(), 1)?[0])
}

/// Ports that are free on these nodes, which are given by cluster.
fn free_ports(
    ctx: &RequestContext,
    nodes: &BTreeMap<String, String>,
    wanted: usize,
) -> Result<Vec<i32>, Verdict> {
    let taken = others(ctx)?.map_or(&[][..], |it| &it.ports);
    // The ports of pods and programs are read once a port is chosen, and the decision is then made again.
    for side in [ctx.s, ctx.t] {
        known(&side.ports, "the ports in use")?;
    }
    let own = format!("{}/{}", ctx.vm.namespace, ctx.resource);
    let clusters =
        [(ctx.source, ctx.s), (ctx.target, ctx.t)].map(|(cluster, side)| ports::OnCluster {
            held: side.held_ports().filter(|held| held.by != own).collect(),
            node: nodes.get(cluster).map(String::as_str),
        });
    let range = &ctx.zone.spec.ports;
    let own = || ctx.seen.request.all_volumes().map(|v| v.port);
    let held = clusters.iter().flat_map(|it| &it.held).map(|it| it.port);
    let assigned = taken.iter().map(|(_, port)| *port);
    if let Some(unused) = ports::unused(range, held.chain(assigned).chain(own()), wanted) {
        return Ok(unused);
    }
    let mut users = ports::users(taken, &clusters);
    users.extend(own().map(|port| (port, ports::Use::Here)));
    ports::allocate(range, &users, wanted).or_else(|short| {
        if short.free + short.pending >= short.wanted {
            let cause = "the zone has no unused port, and other VMs must get their nodes before it can share theirs";
            return wait(condition::PORTS_EXHAUSTED, not_yet(cause.to_owned()));
        }
        refuse(
            condition::PORTS_EXHAUSTED,
            cannot(format!(
                "it needs {}, and ProtectionZone {} has {} free between {} and {} on the VM's nodes",
                words::count(short.wanted, "port"),
                ctx.zone_name,
                short.free,
                range.start,
                range.end
            ))
            .advise("Unprotect another VM, add nodes, or widen spec.ports"),
        )
    })
}
