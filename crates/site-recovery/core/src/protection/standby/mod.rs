//! The VM of the standby side follows its source, so that a failover starts the same machine.

pub(super) mod checks;
pub(super) mod dependencies;
pub(super) mod lost_site;
pub(super) mod namespace;
pub(super) mod recoverable;

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, meta, words};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use super::context::RequestContext;
use super::manifest::networks::Translation;
use super::manifest::standby_vm::{self, Model};
use super::manifest::{disk_io, disks, revisions, site_values};
use super::pair::health;
use super::{Basis, Decision, Step, is_changing_roles, roles};
use crate::new_condition::NewCondition;
use crate::vm;

/// Makes the standby's manifest from the source's.
fn translation<'a>(ctx: &RequestContext<'a>) -> Translation<'a> {
    Translation {
        from: ctx.source,
        to: ctx.target,
        mappings: ctx.seen.network_mappings(),
    }
}

/// What the standby is made from, once both sides have a node.
pub(super) fn model<'a>(
    ctx: &RequestContext<'a>,
    replicated: &'a [ProtectedVolume],
) -> Option<Model<'a>> {
    let mut primary = ctx
        .s
        .vm
        .present()
        .filter(|_| ctx.s.vmi.unknown().is_none())?
        .clone();
    disks::swap(&mut primary, replicated, health::hostname(ctx.s)?);
    disk_io::follow(ctx, &mut primary);
    Some(Model {
        primary: translation(ctx).apply(&primary),
        instance: ctx.s.vmi.present(),
        replicated,
        node: health::hostname(ctx.t)?,
        owner: ctx.owner(),
        marks: ctx.labels(),
    })
}

/// Passes the owner's last choice of a run state, and in a planned failover the last edits, to the VM that is about to run. Its other side has stopped by now.
pub(crate) fn hand_over(ctx: &RequestContext, decision: &mut Decision) {
    let (Some(next), Some(last)) = (decision.desired_vm(ctx, ctx.source), ctx.t.vm.present())
    else {
        return;
    };
    let is_stated = vm::annotation(last, annotations::RUN_STRATEGY).is_some();
    if !is_stated || ctx.t.vmi.unknown().is_some() || !vm::is_halted(next) {
        return;
    }
    let request = &ctx.seen.request;
    let is_planned = !roles::is_forced(request, roles::epoch_with(request, ctx.source));
    let edited = standby_vm::with_last_edits(last, next, translation(ctx).reversed());
    let mut new = edited
        .filter(|_| is_planned)
        .unwrap_or_else(|| next.clone());
    standby_vm::follow_run_state(&mut new, last, ctx.t.vmi.present());
    standby_vm::forget_unconfirmed(&mut new);
    let why = ("give it its run strategy", basis(next, &new));
    decision.set_vm(ctx, ctx.source, why, new);
}

/// An edit needs no live read if it only records what the standby's cluster has made of our last write.
fn basis(old: &Value, new: &Value) -> Basis {
    let mut rest = new.clone();
    for key in [annotations::STANDBY_HASH, annotations::SOURCE_HASH] {
        vm::annotate(&mut rest, key, vm::annotation(old, key));
    }
    if rest == *old {
        Basis::Caches
    } else {
        Basis::Everything
    }
}

/// Makes `new` the desired standby. Returns whether that changes it.
fn write(ctx: &RequestContext, decision: &mut Decision, new: Value) -> bool {
    let Some(old) = decision
        .desired_vm(ctx, ctx.target)
        .filter(|old| **old != new)
    else {
        return false;
    };
    let stays_halted = ["running", "runStrategy"]
        .iter()
        .all(|field| new["spec"][field] == old["spec"][field]);
    // In a role change, the former primary becomes the standby. It is halted, and stays so.
    let basis = if stays_halted && is_changing_roles(&ctx.seen.request) {
        Basis::Caches
    } else {
        basis(old, &new)
    };
    decision.set_vm(ctx, ctx.target, ("update the standby", basis), new)
}

/// Keeps the VM of the standby side in step with the source's. It is written only while it cannot
/// run: roles are settled and it is halted without an instance.
pub(crate) fn keep(ctx: &RequestContext, decision: &mut Decision, epoch: i64) {
    if let Some(found) = update(ctx, decision, epoch) {
        let type_ = condition::STANDBY_IN_STEP;
        ctx.set(decision, type_, found.truth, &found.reason, found.message);
    }
}

/// Adds the steps, and returns the condition `StandbyInStep`. None leaves that as it is.
fn update(ctx: &RequestContext, decision: &mut Decision, epoch: i64) -> Option<NewCondition> {
    if ctx.s.vm.is_absent() {
        let message = format!(
            "VM {} is gone from {}. Its standby on {} is unchanged. Recreate the VM from its disks, or delete this request.",
            ctx.vm, ctx.source, ctx.target
        );
        return Some(NewCondition::unmet(condition::VM_NOT_FOUND, message));
    }
    let is_released = ctx
        .s
        .resource
        .present()
        .and_then(crate::drbd::released)
        .is_some();
    let settled = (is_released || roles::seen(&ctx.s.resource, Role::Primary, epoch))
        && roles::seen(&ctx.t.resource, Role::Secondary, epoch);
    if !settled || ctx.t.vm.unknown().is_some() {
        return None;
    }
    let volumes = decision.status.volumes.clone();
    let (source, model) = (ctx.s.vm.present()?, model(ctx, &volumes)?);
    if !disks::is_swapped(source, &decision.status.volumes) {
        let message = format!(
            "VM {} on {} no longer uses its replicated disks, so its writes are not replicated. Stop it, then recreate this request.",
            ctx.vm, ctx.source
        );
        return Some(NewCondition::unmet("SourceNotSwapped", message));
    }
    let added = disks::unreplicated(source, ctx.s.vmi.present(), &decision.status.volumes);
    if !added.is_empty() {
        if let Some(standby) = decision.desired_vm(ctx, ctx.target)
            && vm::is_halted(standby)
        {
            let mut new = standby.clone();
            standby_vm::follow_run_state(&mut new, source, model.instance);
            disk_io::follow(ctx, &mut new);
            let new = standby_vm::record_change(source, ctx.source, standby, new);
            write(ctx, decision, new);
        }
        // Its claim is on one side only: a standby that named it could not start.
        let message = format!(
            "The standby of VM {} on {} is not updated: {} is not replicated.",
            ctx.vm,
            ctx.target,
            words::list(&added)
        );
        return Some(NewCondition::unmet(condition::UNREPLICATED_VOLUME, message));
    }
    let Some(standby) = decision.desired_vm(ctx, ctx.target) else {
        let vm = model.create();
        decision.steps.push(Step::CreateVm {
            cluster: ctx.target.into(),
            vm,
        });
        let message = format!("Creating the standby of VM {} on {}.", ctx.vm, ctx.target);
        return Some(NewCondition::unmet("Missing", message));
    };
    if !vm::is_halted(standby) || !ctx.t.vmi.is_absent() {
        let message = format!(
            "The standby of VM {} on {} is not halted, so it is not updated. After an outage it stops within a minute. If not, stop it. Run: virtctl --context {} -n {} stop {}",
            ctx.vm, ctx.target, ctx.target, ctx.vm.namespace, ctx.vm.name
        );
        return Some(NewCondition::unmet(condition::STANDBY_NOT_HALTED, message));
    }
    if let Some(fix) = invalid_values(ctx, source) {
        let mut new = standby.clone();
        standby_vm::follow_run_state(&mut new, source, model.instance);
        write(ctx, decision, new);
        let message = format!("The standby is not updated. Fix {fix}.");
        return Some(NewCondition::unmet(condition::STANDBY_DIFFERS, message));
    }
    let (mut new, differs) = model.update(standby);
    let lost = standby_vm::overwritten(source, ctx.source, standby, &new);
    if !lost.is_empty() {
        // Part of the same write, because an event can be lost.
        let record = format!("{} {}", ctx.now, lost.join(", "));
        vm::annotate(&mut new, disks::OVERWRITTEN, Some(&record));
        let message = format!(
            "Overwriting {} of the standby of VM {} on {}. Edit the VM on {}.",
            words::list(&lost),
            ctx.vm,
            ctx.target,
            ctx.source
        );
        decision
            .notes
            .push(Note::warning("StandbyOverwritten", message));
    }
    let copies = revisions::follow(ctx, &mut new);
    let has_revisions = copies.is_empty();
    // First, because the standby names them.
    decision.steps.extend(copies);
    let is_edited = write(ctx, decision, new);
    if !differs.is_empty() {
        let message = format!(
            "Cluster {} changes these fields of the standby VM: {}.",
            ctx.target,
            differs.join(", ")
        );
        return Some(NewCondition::unmet(condition::STANDBY_DIFFERS, message));
    }
    if has_revisions && !is_edited {
        return Some(NewCondition::met(
            "InStep",
            "The standby VM matches its source.",
        ));
    }
    let Some(trouble) = &ctx.seen.trouble else {
        // It is in step a moment from now.
        still_in_step(ctx, decision);
        return None;
    };
    let message = format!(
        "Cannot update the standby of VM {} on {}. The last attempt failed: {trouble}",
        ctx.vm, ctx.target
    );
    Some(NewCondition::unmet("NotWritten", message))
}

/// The object whose values for the standby's site are invalid, and why.
pub(super) fn invalid_values(ctx: &RequestContext, source: &Value) -> Option<String> {
    if let Err(why) = site_values::check(source, ctx.source, ctx.target) {
        return Some(format!("VM {} on {}: {why}", ctx.vm, ctx.source));
    }
    let why = translation(ctx).check(source).err()?;
    let policy = meta::name(&ctx.policy?.metadata);
    Some(format!("DRBDReplicationPolicy {policy}: {why}"))
}

/// Cancels a start that KubeVirt still has pending for the halted standby, as after the loss of its site. Only our webhook holds
/// that start back, and only while the VM is protected.
pub(crate) fn cancel_start(ctx: &RequestContext) -> Option<Step> {
    let standby = ctx.t.vm.present()?;
    let protected = disks::owner(standby) == Some(&ctx.owner());
    if !protected || !vm::is_halted(standby) || !vm::has_start_request(standby) {
        return None;
    }
    let mut cancelled = standby.clone();
    cancelled["status"]
        .as_object_mut()?
        .remove("stateChangeRequests");
    Some(Step::CancelStart {
        cluster: ctx.target.into(),
        patch: vm::patch(standby, &cancelled)?,
    })
}

/// What was said of the standby is not said of the VM that runs from now on: it would be stopped for that.
pub(crate) fn change_sides(ctx: &RequestContext, decision: &mut Decision) {
    let all = &decision.status.conditions;
    let told = conditions::get(all, condition::STANDBY_IN_STEP);
    if told.is_some_and(|c| c.status != "True") {
        let message = "The standby is checked after the role change.";
        let type_ = condition::STANDBY_IN_STEP;
        return ctx.set(decision, type_, Truth::Unknown, "FailingOver", message);
    }
    still_in_step(ctx, decision);
}

/// What was said of the standby holds for this generation of the request too.
pub(crate) fn still_in_step(ctx: &RequestContext, decision: &mut Decision) {
    let all = &mut decision.status.conditions;
    if let Some(said) = all
        .iter_mut()
        .find(|c| c.type_ == condition::STANDBY_IN_STEP)
    {
        said.observed_generation = ctx.seen.request.metadata.generation;
    }
}
