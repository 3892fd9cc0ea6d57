//! Unprotecting: the VM goes back to its own disks, everything that protection made is removed.
//! Nothing is taken for gone on a cluster that does not answer: while a peer is unreachable the
//! deletion waits, since an orphaned standby could be started by hand.

use farshore_common::Seen;
use farshore_common::conditions::Truth;
use farshore_common::words::Wait;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::Value;

use super::context::RequestContext;
use super::{Decision, MOVING, Side, Step, disks, health, resource, roles, settled, standby};
use crate::vm;

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    if let Some(failover) = &ctx.seen.locked_by {
        let told = Wait {
            what: format!("ProtectionRequest {} is not removed", ctx.request),
            by: format!(
                "ProtectionRequest {} is part of active FailoverRequest {failover}",
                ctx.request
            ),
            since: None,
            next: "The VM stays protected until then; it goes on as soon as that failover has ended",
            command: format!(
                "kubectl -n {} describe failoverrequest {failover}",
                ctx.namespace()
            ),
        };
        let truth = (condition::UNPROTECTED, Truth::False, "FailoverActive");
        return ctx.wait(decision, truth, told);
    }
    let phase = decision.status.phase;
    if phase.is_some_and(has_not_begun)
        && let Some((reason, told)) = cannot_begin(ctx)
    {
        let truth = (condition::UNPROTECTED, Truth::False, reason);
        return ctx.wait(decision, truth, told);
    }
    let begins = phase != Some(ProtectionPhase::Unprotecting);
    // Written first: groups let go of the VM when they see it.
    decision.status.phase = Some(ProtectionPhase::Unprotecting);
    keep_current(ctx, decision);
    let (reason, told) = if begins {
        let by = "its groups let go of it first".into();
        let next = "Then it is stopped, gets its own disks back and is started again";
        ("Unprotecting", not_yet(ctx, by, next, ctx.look()))
    } else if let Some((cluster, why)) = ctx.unknown() {
        let what = format!(
            "ProtectionRequest {} is not removed, since what it made on both clusters must be removed with it",
            ctx.request
        );
        let told = ctx.unreachable(what, cluster, why);
        (condition::CLUSTER_UNREACHABLE, told)
    } else {
        match next(ctx, decision) {
            Ok(steps) => {
                let told = steps.first().and_then(|step| doing(ctx, step));
                decision.steps.extend(steps);
                // With the last step the request itself goes.
                let Some(told) = told else { return };
                ("Unprotecting", told)
            }
            Err(told) => ("Unprotecting", *told),
        }
    };
    for type_ in [condition::PROTECTED, condition::UNPROTECTED] {
        ctx.wait(decision, (type_, Truth::False, reason), told.clone());
    }
}

/// Whether the VM still runs from its replicated disks, in its group.
pub(crate) fn has_not_begun(phase: ProtectionPhase) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    matches!(phase, Protected | Degraded | FailingOver)
}

/// What keeps a removal from beginning: a site of which nothing can be taken back. Until then the VM stays protected, so
/// that a request which was deleted by mistake does not cost the VM when its site is lost.
pub(crate) fn cannot_begin(ctx: &RequestContext) -> Option<(&'static str, Wait<'static>)> {
    let what = format!("ProtectionRequest {} is not removed", ctx.request);
    let next = |cluster: &str| match cluster == ctx.source {
        true => {
            "Its VM stays protected until that site is back, and an unplanned failover of its group still moves it"
        }
        false => "Its VM stays protected, as far as it can be, until that site is back",
    };
    if let Some((cluster, why)) = ctx.unknown() {
        let told = Wait {
            next: next(cluster),
            ..ctx.unreachable(what, cluster, why)
        };
        return Some((condition::CLUSTER_UNREACHABLE, told));
    }
    let epoch = roles::epoch_with(&ctx.seen.request, ctx.source);
    if settled::later(ctx, epoch).is_some_and(|(holder, _)| holder != ctx.source) {
        let told = Wait {
            what,
            by: format!(
                "this hub has older data than its clusters, and would remove the disks on cluster {}, which has the VM's role",
                ctx.target
            ),
            since: None,
            next: "It goes on when the VM's group was moved to that cluster with failoverType unplanned, which stops nothing there",
            command: ctx.look_at_vm(ctx.target),
        };
        return Some((condition::HUB_BEHIND, told));
    }
    if is_split(ctx) && !ctx.discards_replica() {
        let told = Wait {
            what,
            by: "its disks are in split brain: both sides wrote while apart".into(),
            since: None,
            next: "Its VM stays protected until you have chosen whose data is kept, and the two sides are equal again",
            command: ctx.choose_data(),
        };
        return Some((condition::SPLIT_BRAIN_DETECTED, told));
    }
    let cluster = ctx.source;
    let node = health::node(ctx.s).filter(|_| ctx.s.node_lost)?;
    let told = Wait {
        what,
        by: format!("Node {node} (cluster {cluster}) does not report"),
        since: None,
        next: next(cluster),
        command: format!("kubectl --context {cluster} describe node {node}"),
    };
    Some((condition::NODE_LOST, told))
}

fn is_split(ctx: &RequestContext) -> bool {
    [ctx.s, ctx.t].into_iter().any(|side| {
        let status = side.resource.present().and_then(|r| r.status.as_ref());
        status.is_some_and(|s| s.split_brain == Some(true))
    })
}

/// What the other conditions say stays true while the pair is taken apart.
fn keep_current(ctx: &RequestContext, decision: &mut Decision) {
    let epoch = decision.status.role_epoch.unwrap_or(roles::FIRST_EPOCH);
    let health = health::of(
        &decision.status.volumes,
        (ctx.source, ctx.s),
        (ctx.target, ctx.t),
        epoch,
    );
    settled::progress(ctx, decision, &health);
    let text = "the standby VirtualMachine no longer follows its source, since this request is being deleted";
    let type_ = condition::STANDBY_IN_STEP;
    ctx.set(decision, type_, Truth::False, "Unprotecting", text);
    settled::created(ctx, decision);
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let gone = sides.into_iter().find(|(_, s)| s.resource.is_absent());
    if let Some((cluster, _)) = gone {
        let text = format!(
            "DRBDResource {}/{} is gone from cluster {cluster}, since this request is being deleted",
            ctx.vm.namespace, ctx.resource
        );
        let type_ = condition::DRBD_CREATED;
        ctx.set(decision, type_, Truth::False, "Unprotecting", text);
    }
}

/// What is waited for while a step is carried out; none for the last.
fn doing(ctx: &RequestContext, step: &Step) -> Option<Wait<'static>> {
    let (vm, namespace, resource) = (&ctx.vm, &ctx.vm.namespace, &ctx.resource);
    let (by, command) = match step {
        Step::PatchVm {
            cluster, purpose, ..
        } => (
            format!("VirtualMachine {vm} (cluster {cluster}) is written to {purpose}"),
            ctx.look_at_vm(cluster),
        ),
        Step::CancelStart { cluster, .. } => (
            format!(
                "a pending start of the standby VirtualMachine {vm} (cluster {cluster}) is cancelled first, which needs the permissions of the current charts/zone-access.yaml"
            ),
            ctx.look_at_vm(cluster),
        ),
        Step::DeleteVm { cluster } => (
            format!("the standby VirtualMachine {vm} (cluster {cluster}) is deleted"),
            ctx.look_at_vm(cluster),
        ),
        Step::DeleteResource { cluster } => (
            format!("DRBDResource {namespace}/{resource} (cluster {cluster}) is deleted"),
            ctx.look_at_resource(cluster),
        ),
        Step::DeletePvc { cluster, .. } | Step::DeleteSecret { cluster } => (
            format!("the claims and Secrets that protection made on cluster {cluster} are deleted"),
            format!("kubectl --context {cluster} -n {namespace} get pvc,secret"),
        ),
        _ => return None,
    };
    let next = "It goes on as soon as that is done";
    Some(not_yet(ctx, by, next, command))
}

fn not_yet(ctx: &RequestContext, by: String, next: &'static str, command: String) -> Wait<'static> {
    Wait {
        what: format!("VirtualMachine {} is not unprotected yet", ctx.vm),
        by,
        since: None,
        next,
        command,
    }
}

type Next = Result<Vec<Step>, Box<Wait<'static>>>;

fn wait(ctx: &RequestContext, by: String, next: &'static str, command: String) -> Next {
    Err(Box::new(not_yet(ctx, by, next, command)))
}

/// The next steps, from what is left.
fn next(ctx: &RequestContext, decision: &Decision) -> Next {
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if side.mirrored.present() == Some(&true) {
            return wait(
                ctx,
                format!("a ProtectionGroup on cluster {cluster} still runs the VM"),
                "It goes on as soon as the group has let go of it",
                format!(
                    "kubectl --context {cluster} -n dr-{} get protectiongroups",
                    ctx.zone_name
                ),
            );
        }
    }
    // Nothing is given back or removed on either side while the VM runs on the side that is to lose
    // its data, or while the side that is to keep its data does not have the newest.
    if ctx.s.vmi.present().is_some()
        && ctx.t.vmi.present().is_some()
        && let Seen::Present(other) = &ctx.t.vm
        && !vm::is_halted(other)
    {
        // It was left by an unplanned failover and lives on. Nobody else stops it any more.
        return Ok(stop(
            ctx.target,
            other,
            None,
            "stop it where its role is not",
        ));
    }
    if !ctx.t.vmi.is_absent() {
        return wait(
            ctx,
            format!("the VM runs on cluster {}", ctx.target),
            "It goes on as soon as that VM has stopped; to keep what it writes, set spec.sourceCluster to that cluster first",
            ctx.look_at_vm(ctx.target),
        );
    }
    // With its own disks back, the standby would start beside the source.
    if let Some(step) = standby::cancel_start(ctx) {
        return Ok(vec![step]);
    }
    let gone = lost(decision, ctx.s, ctx.t).filter(|_| !ctx.discards_replica());
    if let Some(gone) = gone {
        return wait(
            ctx,
            format!(
                "{gone} on cluster {}, so cluster {} has the last copy of its data",
                ctx.source, ctx.target
            ),
            "Nothing is removed. To keep that copy, set spec.sourceCluster of this request to its cluster: the VM gets those disks, and you start it there. To give it up, set the annotation siterecovery.trilio.io/give-up-copy to \"true\"",
            ctx.look(),
        );
    }
    if let Some(state) = not_current(ctx, decision) {
        return wait(
            ctx,
            format!(
                "the disks on cluster {} are {state}, so what only cluster {} holds would be lost",
                ctx.source, ctx.target
            ),
            "It goes on as soon as they are UpToDate. To keep what the other cluster holds, name that cluster in spec.sourceCluster; to give that up, set the annotation siterecovery.trilio.io/give-up-copy to \"true\"",
            ctx.look_at_resource(ctx.source),
        );
    }
    if let Seen::Present(machine) = &ctx.s.vm {
        let volumes = &decision.status.volumes;
        let swapped = disks::is_swapped_in_part(machine, volumes);
        if swapped {
            if !vm::is_halted(machine) {
                let purpose = "stop it to give it back its own disks";
                return Ok(stop(ctx.source, machine, Some("true"), purpose));
            }
            if !ctx.s.vmi.is_absent() {
                return wait(
                    ctx,
                    format!("the VM still runs on cluster {}", ctx.source),
                    "It goes on as soon as the VM has stopped; it is started again at the end",
                    ctx.look_at_vm(ctx.source),
                );
            }
        }
        let restored = restored(ctx, machine);
        if let Some(patch) = vm::patch(machine, &restored) {
            let purpose = "give it back its own disks";
            return Ok(vec![Step::PatchVm {
                cluster: ctx.source.into(),
                purpose,
                patch,
            }]);
        }
    }
    if let Some(steps) = release_standby_vm(ctx)? {
        return Ok(steps);
    }
    tear_down(ctx)
}

/// Which disk this side has lost, or is about to, while the other still has its copy.
fn lost(decision: &Decision, side: &Side, other: &Side) -> Option<String> {
    let status = side.resource.present().and_then(|r| r.status.as_ref());
    decision.status.volumes.iter().find_map(|volume| {
        let name = &volume.pvc;
        let copy = other.pvcs.get(name)?.present()?;
        if copy.metadata.deletion_timestamp.is_some() {
            return None;
        }
        let held = status.and_then(|s| s.backing_uids.get(name));
        let how = match side.pvcs.get(name)? {
            Seen::Absent => "gone",
            Seen::Present(own) if own.metadata.deletion_timestamp.is_some() => "being deleted",
            Seen::Present(own) if held.is_some() && own.metadata.uid.as_ref() != held => {
                "another one than that with the data"
            }
            Seen::Present(_) | Seen::Unknown(_) => return None,
        };
        Some(format!("PersistentVolumeClaim {name} is {how}"))
    })
}

/// What the source's disks are when they do not hold the newest data, or may not, while the other side has a copy. A
/// DRBDResource that is gone says nothing of the volumes behind it.
fn not_current(ctx: &RequestContext, decision: &Decision) -> Option<String> {
    let other = ctx.t.resource.present();
    let stays = other.filter(|r| r.metadata.deletion_timestamp.is_none());
    let written_there = stays
        .and_then(|r| r.status.as_ref())
        .is_some_and(|s| s.role == Some(Role::Primary));
    let cut_off = || {
        let told = format!("cut off from cluster {}, which is Primary", ctx.target);
        written_there.then_some(told)
    };
    // With no copy on the other side, or none that anybody wants, this is the newest that there is.
    let alone = ctx.discards_replica() || lost(decision, ctx.t, ctx.s).is_some();
    if is_split(ctx) && !alone {
        return Some("in split brain with those of the other side".into());
    }
    let Some(own) = ctx.s.resource.present() else {
        return cut_off().filter(|_| !alone);
    };
    let status = own.status.as_ref()?;
    let state = status.disk_state?;
    // The target's goes first: without it, this was found right before.
    let decided = own.metadata.deletion_timestamp.is_some() && stays.is_none();
    if (alone || decided) && state >= DiskState::Outdated {
        return None;
    }
    if state < DiskState::Consistent {
        return Some(state.to_string());
    }
    // A Primary serves its VM from wherever the newest data is.
    if status.role == Some(Role::Primary) {
        return None;
    }
    if state != DiskState::UpToDate {
        return Some(state.to_string());
    }
    cut_off().filter(|_| status.connection_state != Some(ConnectionState::Connected))
}

/// Stops a VM; `restart` tells the end of the removal to start it again.
pub(crate) fn stop(
    cluster: &str,
    machine: &Value,
    restart: Option<&str>,
    purpose: &'static str,
) -> Vec<Step> {
    let mut new = machine.clone();
    vm::halt(&mut new);
    vm::annotate(&mut new, annotations::RESTART, restart);
    let patch = vm::patch(machine, &new);
    patch
        .map(|patch| Step::PatchVm {
            cluster: cluster.into(),
            purpose,
            patch,
        })
        .into_iter()
        .collect()
}

/// The VM without protection. One that is halted remembers how it ran: nothing else knows it.
fn restored(ctx: &RequestContext, machine: &Value) -> Value {
    let mut new = machine.clone();
    let status = ctx.seen.request.status.as_ref();
    disks::complete_originals(&mut new, status.map_or(&[], |s| &s.volumes));
    disks::restore(&mut new);
    if !vm::is_halted(&new) {
        vm::annotate(&mut new, annotations::RUN_STRATEGY, None);
    }
    new
}

/// Deletes the standby VM if the product made it; else gives it back its own disks.
fn release_standby_vm(ctx: &RequestContext) -> Result<Option<Vec<Step>>, Box<Wait<'static>>> {
    let Seen::Present(standby) = &ctx.t.vm else {
        return Ok(None);
    };
    let ours = disks::creator(standby) == Some(&ctx.owner());
    if ours && !ctx.keeps_standby() {
        if !vm::is_halted(standby) {
            return wait(
                ctx,
                format!("the standby VM runs on cluster {}", ctx.target),
                "It goes on as soon as that VM has stopped",
                ctx.look_at_vm(ctx.target),
            )
            .map(Some);
        }
        if standby
            .pointer("/metadata/deletionTimestamp")
            .is_none_or(Value::is_null)
        {
            return Ok(Some(vec![Step::DeleteVm {
                cluster: ctx.target.into(),
            }]));
        }
        return wait(
            ctx,
            format!("the standby VM on cluster {} is being deleted", ctx.target),
            "It goes on as soon as it is gone",
            ctx.look_at_vm(ctx.target),
        )
        .map(Some);
    }
    let protected = disks::owner(standby) == Some(&ctx.owner());
    let patch = vm::patch(standby, &restored(ctx, standby)).filter(|_| protected);
    let purpose = "give it back its own disks";
    Ok(patch.map(|patch| {
        vec![Step::PatchVm {
            cluster: ctx.target.into(),
            purpose,
            patch,
        }]
    }))
}

/// Removes the pair, then what stood behind it, then starts the VM and lets the request go.
fn tear_down(ctx: &RequestContext) -> Next {
    let mut steps = Vec::new();
    let mut left = Vec::new();
    // The target's first: `not_current` goes by that.
    for (cluster, side) in [(ctx.target, ctx.t), (ctx.source, ctx.s)] {
        match side.resource.present() {
            Some(resource) if resource.metadata.deletion_timestamp.is_none() => {
                steps.push(Step::DeleteResource {
                    cluster: cluster.into(),
                });
                left.push(cluster);
            }
            Some(_) => left.push(cluster),
            None => {}
        }
    }
    // The VM can have its disks as soon as its own side let go of them.
    if !left.contains(&ctx.source)
        && let Seen::Present(machine) = &ctx.s.vm
        && vm::annotation(machine, annotations::RESTART).is_some()
    {
        let mut new = machine.clone();
        vm::resume(&mut new);
        vm::annotate(&mut new, annotations::RESTART, None);
        if let Some(patch) = vm::patch(machine, &new) {
            let purpose = "start it again from its own disks";
            steps.push(Step::PatchVm {
                cluster: ctx.source.into(),
                purpose,
                patch,
            });
        }
    }
    if !steps.is_empty() {
        return Ok(steps);
    }
    if let Some(cluster) = left.first() {
        return wait(
            ctx,
            format!(
                "DRBDResource {}/{} (cluster {cluster}) is being torn down by its node",
                ctx.vm.namespace, ctx.resource
            ),
            "It goes on as soon as the node agent has taken DRBD down",
            ctx.look_at_resource(cluster),
        );
    }
    if !ctx.keeps_standby() {
        for (name, claim) in &ctx.t.pvcs {
            let ours = claim.present().filter(|claim| resource::made(ctx, claim));
            if ours.is_some_and(|claim| claim.metadata.deletion_timestamp.is_none()) {
                steps.push(Step::DeletePvc {
                    cluster: ctx.target.into(),
                    name: name.clone(),
                });
            }
        }
    }
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if side.secret.present().is_some() {
            steps.push(Step::DeleteSecret {
                cluster: cluster.into(),
            });
        }
    }
    if steps.is_empty() {
        steps.push(Step::RemoveFinalizer);
    }
    Ok(steps)
}
