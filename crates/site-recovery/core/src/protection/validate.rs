//! Whether a request can be carried out, from what stands on both clusters. What is wrong ends in the condition
//! `Validated`. A request that failed is looked at again when the world changes.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::conditions::Truth;
use farshore_common::words::{self, Wait};
use farshore_common::{Note, Seen, quantity};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::{ProtectedVolume, ProtectionPhase};
use serde_json::Value;

use super::context::{RequestContext, not_protected};
use super::nodes::{self, Eligible, Ineligible};
use super::{Decision, MOVING, SETTLED, disks, ports, resource, roles};
use crate::vm;
use crate::vm::{Source, Volume};

/// Most disks of a VM (S1).
const MOST_DISKS: usize = 15;

/// Where CDI notes on a claim how far the pod is that fills it: DRBD would not see what that writes.
const IMPORT_PHASE: &str = "cdi.kubevirt.io/storage.pod.phase";

/// Reason of a standby that is called old and was seen running.
const STANDBY_RUNS: &str = "StandbyRuns";

enum Verdict {
    /// Not now.
    Wait(&'static str, Box<Wait<'static>>),
    /// Not like this.
    Refuse(&'static str, String),
}

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    remember(ctx, decision);
    let failed_before = decision.status.phase == Some(ProtectionPhase::Failed);
    match check(ctx, decision.status.copy_ran_on.as_deref()) {
        Ok(_) if failed_before => {
            decision.status.phase = Some(ProtectionPhase::Validating);
            let text = format!("VirtualMachine {} is checked once more", ctx.vm);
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
        }
        Err(Verdict::Wait(reason, told)) => {
            // What only waits has not failed.
            decision.status.phase = Some(ProtectionPhase::Validating);
            let truth = (condition::VALIDATED, Truth::Unknown, reason);
            ctx.wait(decision, truth, *told);
            decision.requeue = Some(MOVING);
        }
        Err(Verdict::Refuse(reason, message)) => {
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

fn refuse<T>(reason: &'static str, message: impl Into<String>) -> Result<T, Verdict> {
    Err(Verdict::Refuse(reason, message.into()))
}

fn wait<T>(
    reason: &'static str,
    what: String,
    by: String,
    next: &'static str,
    command: String,
) -> Result<T, Verdict> {
    Err(Verdict::Wait(
        reason,
        Box::new(Wait {
            what,
            by,
            since: None,
            next,
            command,
        }),
    ))
}

/// Whether a further disk can join those that replicate already; else why not, as a clause.
pub(crate) fn further(
    ctx: &RequestContext,
    name: &str,
    pvc: &str,
) -> Result<ProtectedVolume, String> {
    let held = ctx.seen.request.all_volumes().count();
    if held >= MOST_DISKS {
        return Err(format!("a VM can have {MOST_DISKS} replicated disks"));
    }
    let disk = vec![(name.to_owned(), pvc.to_owned())];
    let found = usable(ctx, &disk).and_then(|()| {
        let sizes = sizes(ctx, &disk)?;
        let foreign = ctx.t.pvcs.get(pvc).and_then(Seen::present);
        if foreign.is_some_and(|claim| !resource::made(ctx, claim)) {
            return refuse(
                "StandbyNameTaken",
                format!(
                    "PersistentVolumeClaim {}/{pvc} on cluster {} stands where its copy would be. It may be the disk itself, left there by a failover, with all that was written to it: look before you delete it, or give the new disk a claim of another name",
                    ctx.vm.namespace, ctx.target
                ),
            );
        }
        let port = free_ports(ctx, 1)?;
        Ok((sizes, port))
    });
    match found {
        Ok((sizes, ports)) => Ok(volume(disk[0].clone(), sizes[0], ports[0])),
        Err(Verdict::Refuse(_, why)) => Err(why),
        Err(Verdict::Wait(_, told)) => Err(told.by),
    }
}

fn volume((name, pvc): (String, String), size_bytes: i64, port: i32) -> ProtectedVolume {
    ProtectedVolume {
        name,
        pvc,
        size_bytes,
        port,
        sync_percent: None,
        out_of_sync_bytes: None,
        connection_state: None,
        disk_state: None,
    }
}

fn check(
    ctx: &RequestContext,
    ran_on: Option<&str>,
) -> Result<(Vec<ProtectedVolume>, Eligible), Verdict> {
    terms(ctx)?;
    if let Some((cluster, why)) = ctx.unknown() {
        let what = format!("protection of VirtualMachine {} is not checked", ctx.vm);
        let told = ctx.unreachable(what, cluster, why);
        return Err(Verdict::Wait(
            condition::CLUSTER_UNREACHABLE,
            Box::new(told),
        ));
    }
    let vm = machine(ctx)?;
    let replicated = disks(ctx, vm)?;
    at_rest(ctx, vm)?;
    let sizes = sizes(ctx, &replicated)?;
    standby_side(ctx, &replicated, ran_on)?;
    let claims: Vec<&str> = replicated.iter().map(|(_, pvc)| pvc.as_str()).collect();
    let eligible = nodes::check(ctx, vm, &claims).or_else(|why| no_node(ctx, why))?;
    let ports = choose_ports(ctx, replicated.len())?;
    let volumes = replicated.into_iter().zip(sizes).zip(ports);
    let volumes = volumes.map(|((disk, size), port)| volume(disk, size, port));
    Ok((volumes.collect(), eligible))
}

fn no_node<T>(ctx: &RequestContext, why: Ineligible) -> Result<T, Verdict> {
    let command = format!("kubectl --context {} describe nodes", why.cluster);
    if why.temporary {
        return wait(
            condition::NODE_NOT_READY,
            format!("protection of VirtualMachine {} does not start", ctx.vm),
            why.cause,
            "It starts as soon as a node is eligible",
            command,
        );
    }
    refuse(
        condition::NO_ELIGIBLE_NODE,
        format!(
            "VirtualMachine {} cannot be protected: {}. The VM was not changed. Change the VM or the nodes; this is checked again within 60 s. Run: {command}",
            ctx.vm, why.cause
        ),
    )
}

/// What the request itself asks for.
fn terms(ctx: &RequestContext) -> Result<(), Verdict> {
    let spec = &ctx.seen.request.spec;
    if spec.replication_protocol == Protocol::A && !resource::protocol_a(ctx) {
        // The exact text of the source [S1].
        return refuse(
            condition::PROTOCOL_NOT_SUPPORTED,
            "ReplicationProtocolA is not supported yet",
        );
    }
    if spec.rpo > 0 && spec.replication_protocol == Protocol::C {
        return refuse(
            "InvalidRPO",
            "spec.rpo must be 0 when spec.replicationProtocol is C",
        );
    }
    if ctx.policy.is_none() {
        let namespace = ctx
            .seen
            .request
            .metadata
            .namespace
            .as_deref()
            .unwrap_or_default();
        return wait(
            condition::NO_DEFAULT_POLICY,
            format!("protection of VirtualMachine {} does not start", ctx.vm),
            format!("namespace {namespace} has no default DRBDReplicationPolicy"),
            "It goes on as soon as there is one; the zone controller creates it",
            format!("kubectl -n {namespace} get drbdreplicationpolicies"),
        );
    }
    Ok(())
}

fn machine<'a>(ctx: &RequestContext<'a>) -> Result<&'a Value, Verdict> {
    let Seen::Present(vm) = &ctx.s.vm else {
        return refuse(
            condition::VM_NOT_FOUND,
            format!(
                "VirtualMachine {} does not exist on cluster {}; create it there, or correct spec.vmName, spec.vmNamespace or spec.sourceCluster in a new request",
                ctx.vm, ctx.source
            ),
        );
    };
    if let Some(other) = protected_by_another(ctx, vm) {
        return refuse(
            condition::VM_ALREADY_PROTECTED,
            format!(
                "VirtualMachine {} is already protected by ProtectionRequest {other}",
                ctx.vm
            ),
        );
    }
    Ok(vm)
}

/// The request that holds this VM: one that has ports for it, or is older.
fn protected_by_another(ctx: &RequestContext, vm: &Value) -> Option<String> {
    let age = |r: &farshore_site_recovery_api::ProtectionRequest| {
        let created = r.metadata.creation_timestamp.as_ref().map(|t| t.0);
        (created, r.metadata.name.clone())
    };
    let other = ctx.seen.others.iter().find(|other| {
        let holds = other.status.as_ref().is_some_and(|s| !s.volumes.is_empty());
        // A request that was refused holds nothing and must not keep out the one that corrects it.
        let refused = other
            .status
            .as_ref()
            .is_some_and(|s| s.phase == Some(ProtectionPhase::Failed));
        let earlier = !refused && age(other) < age(&ctx.seen.request);
        other.vm() == ctx.vm && (holds || earlier)
    });
    if let Some(other) = other {
        return other.metadata.name.clone();
    }
    disks::owner(vm)
        .filter(|o| *o != ctx.owner())
        .map(Into::into)
}

/// The disks to replicate: volume name and PVC.
fn disks(ctx: &RequestContext, vm: &Value) -> Result<Vec<(String, String)>, Verdict> {
    let mut replicated = Vec::new();
    for Volume { name, source } in disks::unprotected_volumes(vm) {
        match source {
            Source::Claim(pvc) => replicated.push((name, pvc)),
            Source::Hotplugged => {
                return refuse(
                    condition::UNSUPPORTED_VOLUME_TYPE,
                    format!(
                        "volume {name} of VirtualMachine {} is hotplugged, which cannot be replicated; unplug it or make it a permanent disk",
                        ctx.vm
                    ),
                );
            }
            // Stays as it is on each side.
            Source::Other(_) => {}
        }
    }
    let mut used = BTreeMap::new();
    for (name, pvc) in &replicated {
        if let Some(first) = used.insert(pvc.as_str(), name.as_str()) {
            return refuse(
                condition::UNSUPPORTED_VOLUME_TYPE,
                format!(
                    "volumes {first} and {name} of VirtualMachine {} use the same PersistentVolumeClaim {pvc}; give each its own",
                    ctx.vm
                ),
            );
        }
    }
    usable(ctx, &replicated)?;
    match replicated.len() {
        0 => refuse(
            condition::NO_REPLICATED_DISKS,
            format!(
                "VirtualMachine {} has no disk to replicate: only persistentVolumeClaim and dataVolume volumes are; give it one",
                ctx.vm
            ),
        ),
        n if n > MOST_DISKS => refuse(
            condition::TOO_MANY_DISKS,
            format!(
                "VirtualMachine {} has {n} disks; at most {MOST_DISKS} are supported. Nothing was changed. Detach {}, or put their data on fewer disks; it is checked again within 60 s. Look with: {}",
                ctx.vm,
                n - MOST_DISKS,
                ctx.look_at_vm(ctx.source)
            ),
        ),
        _ => Ok(replicated),
    }
}

/// Whether a replicated disk can be named after each claim.
fn usable(ctx: &RequestContext, replicated: &[(String, String)]) -> Result<(), Verdict> {
    match replicated.iter().find(|(_, p)| !names::has_frontend(p)) {
        None => Ok(()),
        Some((name, pvc)) => refuse(
            condition::NAME_TOO_LONG,
            format!(
                "PersistentVolumeClaim {}/{pvc} of volume {name} has a name of {} characters; with {} behind it, as the replicated disk is named, it has more than an object may have: move the disk to a claim with a shorter name",
                ctx.vm.namespace,
                pvc.len(),
                names::frontend_pvc("")
            ),
        ),
    }
}

/// A VM in the middle of something is not touched.
fn at_rest(ctx: &RequestContext, vm: &Value) -> Result<(), Verdict> {
    let busy = |by: String, next: &'static str| {
        wait(
            "VMNotReady",
            format!("protection of VirtualMachine {} does not start", ctx.vm),
            by,
            next,
            ctx.look_at_vm(ctx.source),
        )
    };
    let vmi = ctx.s.vmi.present();
    if vmi.is_some_and(|vmi| {
        let conditions = vmi.pointer("/status/conditions").and_then(Value::as_array);
        conditions
            .into_iter()
            .flatten()
            .any(|c| c["type"] == "Paused" && c["status"] == "True")
    }) {
        return busy(
            format!("the VM is paused on cluster {}", ctx.source),
            "It goes on as soon as the VM is unpaused",
        );
    }
    let migrating = vmi
        .and_then(|vmi| vmi.pointer("/status/migrationState"))
        .is_some_and(|m| {
            m.get("endTimestamp").is_none_or(Value::is_null)
                && m["completed"] != true
                && m["failed"] != true
        });
    let migrations = ctx.s.migrations.present().map_or(&[][..], Vec::as_slice);
    if migrating || !migrations.is_empty() {
        return busy(
            format!(
                "the VM is migrating on cluster {} ({})",
                ctx.source,
                words::list(migrations)
            ),
            "It goes on as soon as the migration has ended",
        );
    }
    for (field, what) in [
        ("snapshotInProgress", "a snapshot"),
        ("restoreInProgress", "a restore"),
    ] {
        let name = vm
            .get("status")
            .and_then(|s| s.get(field))
            .and_then(Value::as_str);
        if let Some(name) = name.filter(|n| !n.is_empty()) {
            return busy(
                format!("{what} of the VM is in progress ({name})"),
                "It goes on as soon as that has ended",
            );
        }
    }
    Ok(())
}

/// Sizes of the PVCs on the source; their volume mode and class are checked too.
fn sizes(ctx: &RequestContext, replicated: &[(String, String)]) -> Result<Vec<i64>, Verdict> {
    let mut sizes = Vec::new();
    for (name, pvc) in replicated {
        let full = format!(
            "PersistentVolumeClaim {}/{pvc} (cluster {})",
            ctx.vm.namespace, ctx.source
        );
        let Some(Seen::Present(claim)) = ctx.s.pvcs.get(pvc) else {
            return wait(
                "VolumeNotReady",
                format!("protection of VirtualMachine {} does not start", ctx.vm),
                format!("{full} of volume {name} does not exist"),
                "It goes on as soon as the claim exists",
                format!(
                    "kubectl --context {} -n {} get pvc {}",
                    ctx.source,
                    ctx.vm.namespace,
                    farshore_common::text::shell(pvc)
                ),
            );
        };
        let notes = claim.metadata.annotations.as_ref();
        let import = notes.and_then(|a| a.get(IMPORT_PHASE));
        if import.is_some_and(|phase| phase != "Succeeded") {
            return wait(
                "VolumeNotReady",
                format!("protection of VirtualMachine {} does not start", ctx.vm),
                format!("{full} of volume {name} is still being filled"),
                "It goes on as soon as the import has ended",
                format!(
                    "kubectl --context {} -n {} get datavolume {}",
                    ctx.source,
                    ctx.vm.namespace,
                    farshore_common::text::shell(pvc)
                ),
            );
        }
        let spec = claim.spec.clone().unwrap_or_default();
        if spec.volume_mode.as_deref() != Some("Block") {
            return refuse(
                condition::UNSUPPORTED_VOLUME_TYPE,
                format!(
                    "{full} of volume {name} has volumeMode {}; only Block is replicated: move the disk to a Block claim",
                    spec.volume_mode.as_deref().unwrap_or("Filesystem")
                ),
            );
        }
        let class = spec.storage_class_name.clone().unwrap_or_default();
        let Some(target_class) = Some(&class)
            .filter(|c| !c.is_empty())
            .and_then(|c| resource::mapped_class(ctx, c))
        else {
            let policy = ctx
                .policy
                .and_then(|p| p.metadata.name.as_deref())
                .unwrap_or_default();
            return refuse(
                condition::STORAGE_CLASS_NOT_MAPPED,
                format!(
                    "StorageClass \"{class}\" of {full} is not mapped; add it to spec.storageClassMappings of DRBDReplicationPolicy {policy}"
                ),
            );
        };
        let known = ctx
            .t
            .storage_classes
            .present()
            .map_or(&[][..], Vec::as_slice);
        if !known.contains(&target_class) {
            return refuse(
                condition::STORAGE_CLASS_NOT_MAPPED,
                format!(
                    "StorageClass \"{class}\" of {full} maps to \"{target_class}\", which does not exist on cluster {}; create it or map the class to another",
                    ctx.target
                ),
            );
        }
        let capacity = claim
            .status
            .as_ref()
            .and_then(|s| s.capacity.as_ref()?.get("storage").cloned());
        let asked = spec
            .resources
            .and_then(|r| r.requests?.get("storage").cloned());
        match capacity
            .or(asked)
            .and_then(|q| quantity::bytes(&q.0))
            .filter(|b| *b > 0)
        {
            Some(bytes) => sizes.push(bytes),
            None => {
                return wait(
                    "VolumeNotReady",
                    format!("protection of VirtualMachine {} does not start", ctx.vm),
                    format!("{full} of volume {name} has no size yet"),
                    "It goes on as soon as the claim is bound",
                    format!(
                        "kubectl --context {} -n {} get pvc {}",
                        ctx.source,
                        ctx.vm.namespace,
                        farshore_common::text::shell(pvc)
                    ),
                );
            }
        }
    }
    Ok(sizes)
}

/// Says that the VM can be protected, from where its data is now.
pub(crate) fn report_valid(ctx: &RequestContext, decision: &mut Decision) {
    let text = format!(
        "VirtualMachine {} on cluster {} can be protected: {}",
        ctx.vm,
        ctx.source,
        words::count(decision.status.volumes.len(), "replicated disk")
    );
    ctx.set(decision, condition::VALIDATED, Truth::True, "Valid", text);
}

/// Nothing of the user stands where the standby will be: it would be overwritten. Unless a person says that it is an old
/// copy of this VM.
fn standby_side(
    ctx: &RequestContext,
    replicated: &[(String, String)],
    ran_on: Option<&str>,
) -> Result<(), Verdict> {
    let foreign = replicated.iter().filter(|(_, pvc)| {
        let claim = ctx.t.pvcs.get(pvc).and_then(Seen::present);
        claim.is_some_and(|claim| !resource::made(ctx, claim))
    });
    let foreign: Vec<String> = foreign
        .map(|(_, pvc)| format!("{}/{pvc}", ctx.vm.namespace))
        .collect();
    let (target, namespace, name) = (ctx.target, &ctx.vm.namespace, &ctx.vm.name);
    let other = ctx.t.vm.present();
    let other = other.filter(|vm| disks::owner(vm) != Some(&ctx.owner()));
    if ctx.reuses_standby() {
        return match ran_on == Some(target) {
            false => Ok(()),
            true => refuse(
                STANDBY_RUNS,
                format!(
                    "VirtualMachine {namespace}/{name} was seen running on cluster {target}, so what stands there is no old copy, and probably the newest data. To protect that, set spec.sourceCluster of this request to {target}. To overwrite it all the same, stop the VM there, take the annotation {0} off and set it again: kubectl -n {1} annotate protectionrequest {2} {0}-",
                    annotations::REUSE_STANDBY,
                    ctx.namespace(),
                    ctx.request
                ),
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
    refuse(
        "StandbyNameTaken",
        format!(
            "{} on cluster {target} stands where the copy of VirtualMachine {namespace}/{name} (cluster {}) would be. Protection stands still and nothing there is touched; it is checked again within 60 s. It may hold the newest data, if the VM has run there since: kubectl --context {target} -n {namespace} get vm,vmi,pvc. If it is an old copy of this VM, let it become the standby, which overwrites it and sends only what differs: kubectl -n {} annotate protectionrequest {} {}=true. If nobody needs it, delete it",
            there.join(" with "),
            ctx.source,
            ctx.namespace(),
            ctx.request,
            annotations::REUSE_STANDBY
        ),
    )
}

/// A port for each disk: those of a left-over pair of the same VM, else the lowest free ones.
fn choose_ports(ctx: &RequestContext, wanted: usize) -> Result<Vec<i32>, Verdict> {
    for side in [ctx.s, ctx.t] {
        let left_over = side.resource.present().map_or(&[][..], |r| &r.spec.volumes);
        if left_over.len() == wanted {
            return Ok(left_over.iter().map(|v| v.port).collect());
        }
    }
    free_ports(ctx, wanted)
}

/// The lowest ports that neither another VM has nor this request.
fn free_ports(ctx: &RequestContext, wanted: usize) -> Result<Vec<i32>, Verdict> {
    let mut taken: BTreeSet<i32> = ctx.seen.request.all_volumes().map(|v| v.port).collect();
    taken.extend(&ctx.seen.taken_ports);
    let own = format!("{}/{}", ctx.vm.namespace, ctx.resource);
    for side in [ctx.s, ctx.t] {
        let held = side.ports.present().into_iter().flatten();
        let others = held.filter(|(holder, _)| *holder != own);
        taken.extend(others.map(|(_, port)| *port));
    }
    let range = &ctx.zone.spec.ports;
    ports::allocate(range, &taken, wanted).or_else(|short| {
        refuse(
            condition::PORTS_EXHAUSTED,
            format!(
                "{} of ports {} to {} are free in ProtectionZone {} and VirtualMachine {} needs {}; unprotect another VM or widen spec.ports",
                short.free, range.start, range.end, ctx.zone_name, ctx.vm, short.wanted
            ),
        )
    })
}
