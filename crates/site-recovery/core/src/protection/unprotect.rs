//! Unprotecting: the VM goes back to its own disks, everything that protection made is removed.
//! Nothing is taken for gone on a cluster that does not answer: while a peer is unreachable the
//! deletion waits, since an orphaned standby could be started by hand.

use farshore_common::conditions::Truth;
use farshore_common::{Cause, ObjectRef, Problem, Seen};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::Value;

use super::context::{RequestContext, stop_vm};
use super::report;
use super::{Decision, MOVING, Side, Step, disks, health, resource, roles, settled, standby};
use crate::{refs, vm};

const BLOCKED: &str = "The request cannot be deleted yet";

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    if let Some(failover) = &ctx.seen.locked_by {
        let cause = Cause::from(format!(
            "ProtectionRequest {} is part of active FailoverRequest {failover}",
            ctx.request
        ));
        let told = Problem::new(
            BLOCKED,
            cause.about(ObjectRef::new("FailoverRequest", ctx.namespace(), failover)),
        )
        .advise("The VM stays protected until that failover ends");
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
    let (reason, wait) = if begins {
        (
            "Unprotecting",
            Wait::Step(
                Problem::new("Unprotecting the VM", "it leaves its groups first")
                    .advise("Then it is restarted on its own disks"),
            ),
        )
    } else if let Some((cluster, why)) = ctx.unknown() {
        (
            condition::CLUSTER_UNREACHABLE,
            Wait::Blocked(
                ctx.unreachable(BLOCKED, cluster, why)
                    .advise("Both clusters must be cleaned up"),
            ),
        )
    } else {
        match next(ctx, decision) {
            Ok(steps) => {
                let step = steps.first().and_then(|step| doing(ctx, step));
                decision.steps.extend(steps);
                // With the last step the request itself goes.
                let Some(step) = step else { return };
                ("Unprotecting", Wait::Step(step))
            }
            Err(wait) => ("Unprotecting", *wait),
        }
    };
    for type_ in [condition::PROTECTED, condition::UNPROTECTED] {
        match &wait {
            Wait::Step(step) => ctx.progress(decision, (type_, Truth::False, reason), step.clone()),
            Wait::Blocked(problem) => {
                ctx.wait(decision, (type_, Truth::False, reason), problem.clone())
            }
        }
    }
}

/// Whether the VM still runs from its replicated disks, in its group.
pub(crate) fn has_not_begun(phase: ProtectionPhase) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    matches!(phase, Protected | Degraded | FailingOver)
}

/// What keeps a removal from beginning: a site of which nothing can be taken back. Until then the VM stays protected, so
/// that a request which was deleted by mistake does not cost the VM when its site is lost.
pub(crate) fn cannot_begin(ctx: &RequestContext) -> Option<(&'static str, Problem)> {
    let advice = |cluster: &str| match cluster == ctx.source {
        true => {
            "The VM stays protected until that site is back, and an unplanned failover still includes it"
        }
        false => "The VM stays protected, as far as possible, until that site is back",
    };
    if let Some((cluster, why)) = ctx.unknown() {
        return Some((
            condition::CLUSTER_UNREACHABLE,
            ctx.unreachable(BLOCKED, cluster, why)
                .advise(advice(cluster)),
        ));
    }
    let (source, target) = (ctx.source, ctx.target);
    let epoch = roles::epoch_with(&ctx.seen.request, source);
    if settled::later(ctx, epoch).is_some_and(|(holder, _)| holder != source) {
        let cause = format!(
            "the hub has older data than its clusters, and would delete the disks on {target}, where the VM is assigned"
        );
        let advice = format!(
            "Create an unplanned failover of its group to {target}; that stops nothing there"
        );
        return Some((
            condition::HUB_BEHIND,
            Problem::new(BLOCKED, ctx.about_vm(target, cause)).advise(advice),
        ));
    }
    if is_split(ctx) && !ctx.discards_replica() {
        return Some((
            condition::SPLIT_BRAIN_DETECTED,
            ctx.choose_data(Problem::new(
                BLOCKED,
                "the VM is in split brain, and stays protected until its disks are in sync again",
            )),
        ));
    }
    let node = health::node(ctx.s).filter(|_| ctx.s.node_lost)?;
    let cause = Cause::of(refs::node(source, node), "is not reporting");
    Some((
        condition::NODE_LOST,
        Problem::new(BLOCKED, cause).advise(advice(source)),
    ))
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
    report::progress(ctx, decision, &health);
    let text = "The standby is no longer updated: the request is being deleted.";
    let type_ = condition::STANDBY_IN_STEP;
    ctx.set(decision, type_, Truth::False, "Unprotecting", text);
    report::created(ctx, decision);
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let gone = sides.into_iter().find(|(_, s)| s.resource.is_absent());
    if let Some((cluster, _)) = gone {
        let text = format!(
            "DRBDResource {}/{} is gone from {cluster}: the request is being deleted.",
            ctx.vm.namespace, ctx.resource
        );
        let type_ = condition::DRBD_CREATED;
        ctx.set(decision, type_, Truth::False, "Unprotecting", text);
    }
}

/// The step that is being carried out; none for the last.
fn doing(ctx: &RequestContext, step: &Step) -> Option<Problem> {
    let vm = |line: String, cluster: &str| {
        Problem::new(line, ctx.about_vm(cluster, "this has not finished"))
    };
    Some(match step {
        Step::PatchVm {
            cluster, purpose, ..
        } => vm(
            format!("Updating the VM on {cluster} to {purpose}"),
            cluster,
        ),
        Step::CancelStart { cluster, .. } => vm(
            format!("Cancelling a pending start of the standby on {cluster}"),
            cluster,
        )
        .advise("It needs the permissions of the current charts/zone-access.yaml"),
        Step::DeleteVm { cluster } => vm(format!("Deleting the standby VM on {cluster}"), cluster),
        Step::DeleteResource { cluster } => tearing_down(ctx, cluster),
        Step::DeletePvc { cluster, .. } | Step::DeleteSecret { cluster } => Problem::new(
            format!("Deleting the PVCs and Secrets of this request on {cluster}"),
            "they still exist",
        )
        .run(format!(
            "kubectl --context {cluster} -n {} get pvc,secret",
            ctx.vm.namespace
        )),
        _ => return None,
    })
}

fn tearing_down(ctx: &RequestContext, cluster: &str) -> Problem {
    Problem::new(
        format!("Deleting the DRBDResource on {cluster}"),
        ctx.about_resource(cluster, "its node agent has not taken DRBD down"),
    )
}

/// Why the removal does not take its next step.
enum Wait {
    /// An earlier step is in progress.
    Step(Problem),
    /// Something needs the user.
    Blocked(Problem),
}

type Next = Result<Vec<Step>, Box<Wait>>;

fn in_progress<T>(step: Problem) -> Result<T, Box<Wait>> {
    Err(Box::new(Wait::Step(step)))
}

fn blocked<T>(cause: Cause, advice: String) -> Result<T, Box<Wait>> {
    Err(Box::new(Wait::Blocked(
        Problem::new(BLOCKED, cause).advise(advice),
    )))
}

/// The next steps, from what is left.
fn next(ctx: &RequestContext, decision: &Decision) -> Next {
    let (source, target) = (ctx.source, ctx.target);
    let keep_or_discard = format!(
        "Nothing is deleted. To keep the data on {target}, set spec.sourceCluster to {target}, then start the VM there. To discard it permanently, set the annotation {} to \"true\"",
        annotations::GIVE_UP_COPY
    );
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if side.mirrored.present() == Some(&true) {
            return in_progress(
                Problem::new(
                    "Removing the VM from its group",
                    format!("a ProtectionGroup on {cluster} still lists it"),
                )
                .run(format!(
                    "kubectl --context {cluster} -n dr-{} get protectiongroups",
                    ctx.zone_name
                )),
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
        return Ok(stop_vm(
            ctx.target,
            other,
            None,
            "stop it on the standby cluster",
        ));
    }
    if !ctx.t.vmi.is_absent() {
        return blocked(
            ctx.about_vm(target, format!("the VM is running on {target}")),
            format!(
                "Stop it there. To keep what it wrote, first set spec.sourceCluster to {target}"
            ),
        );
    }
    // With its own disks back, the standby would start beside the source.
    if let Some(step) = standby::cancel_start(ctx) {
        return Ok(vec![step]);
    }
    let gone = lost(decision, ctx.s, ctx.t).filter(|_| !ctx.discards_replica());
    if let Some(gone) = gone {
        return blocked(
            ctx.about_resource(
                target,
                format!("{gone} on {source}, so {target} has the last replica of its data"),
            ),
            keep_or_discard,
        );
    }
    if let Some(state) = not_current(ctx, decision) {
        let cause = format!(
            "the disks on {source} are {state}, so data that only {target} has would be lost"
        );
        return blocked(
            ctx.about_resource(source, cause),
            format!("The deletion continues when they are UpToDate. {keep_or_discard}"),
        );
    }
    if let Seen::Present(machine) = &ctx.s.vm {
        let volumes = &decision.status.volumes;
        let swapped = disks::is_swapped_in_part(machine, volumes);
        if swapped {
            if !vm::is_halted(machine) {
                let purpose = "stop it to restore its own disks";
                return Ok(stop_vm(ctx.source, machine, Some("true"), purpose));
            }
            if !ctx.s.vmi.is_absent() {
                return in_progress(
                    Problem::new(
                        format!("Stopping the VM on {source}"),
                        ctx.about_vm(source, "it is still running"),
                    )
                    .advise("It is started again on its own disks"),
                );
            }
        }
        let restored = restored(ctx, machine);
        if let Some(patch) = vm::patch(machine, &restored) {
            let purpose = "restore its own disks";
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
                "not the one that held the data"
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
        let told = format!("disconnected from {}, which is Primary", ctx.target);
        written_there.then_some(told)
    };
    // With no copy on the other side, or none that anybody wants, this is the newest that there is.
    let alone = ctx.discards_replica() || lost(decision, ctx.t, ctx.s).is_some();
    if is_split(ctx) && !alone {
        return Some("in split brain".into());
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
fn release_standby_vm(ctx: &RequestContext) -> Result<Option<Vec<Step>>, Box<Wait>> {
    let Seen::Present(standby) = &ctx.t.vm else {
        return Ok(None);
    };
    let ours = disks::creator(standby) == Some(&ctx.owner());
    if ours && !ctx.keeps_standby() {
        if !vm::is_halted(standby) {
            return blocked(
                ctx.about_vm(
                    ctx.target,
                    format!("the standby VM on {} is not halted", ctx.target),
                ),
                "Stop it".into(),
            );
        }
        if standby
            .pointer("/metadata/deletionTimestamp")
            .is_none_or(Value::is_null)
        {
            return Ok(Some(vec![Step::DeleteVm {
                cluster: ctx.target.into(),
            }]));
        }
        return in_progress(Problem::new(
            format!("Deleting the standby VM on {}", ctx.target),
            ctx.about_vm(ctx.target, "it still exists"),
        ));
    }
    let protected = disks::owner(standby) == Some(&ctx.owner());
    let patch = vm::patch(standby, &restored(ctx, standby)).filter(|_| protected);
    let purpose = "restore its own disks";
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
            let purpose = "start it from its own disks";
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
        return in_progress(tearing_down(ctx, cluster));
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
