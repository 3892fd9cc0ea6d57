//! The VM of the standby side follows its source, so that a failover starts the same machine.

use farshore_common::conditions::{self, Truth};
use farshore_common::words;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::Role;

use super::context::RequestContext;
use super::{Decision, Step, disks, health, roles};
use crate::vm;

/// Keeps the VM of the standby side in step with the source's. It is written only while it cannot
/// run: roles are settled and it is halted without an instance.
pub(crate) fn keep(ctx: &RequestContext, decision: &mut Decision, epoch: i64) {
    if ctx.s.vm.is_absent() {
        let message = format!(
            "VM {} is gone from {}. Its standby on {} is unchanged. Recreate the VM from its disks, or delete this request.",
            ctx.vm, ctx.source, ctx.target
        );
        return ctx.set(
            decision,
            condition::STANDBY_IN_STEP,
            Truth::False,
            condition::VM_NOT_FOUND,
            message,
        );
    }
    let settled = roles::seen(&ctx.s.resource, Role::Primary, epoch)
        && roles::seen(&ctx.t.resource, Role::Secondary, epoch);
    let (Some(source), Some(here), Some(there)) = (
        ctx.s.vm.present(),
        health::hostname(ctx.s),
        health::hostname(ctx.t),
    ) else {
        return;
    };
    if !settled || ctx.t.vm.unknown().is_some() {
        return;
    }
    if !disks::is_swapped(source, &decision.status.volumes) {
        let message = format!(
            "VM {} on {} no longer uses its replicated disks, so its writes are not replicated. Stop it, then recreate this request.",
            ctx.vm, ctx.source
        );
        return ctx.set(
            decision,
            condition::STANDBY_IN_STEP,
            Truth::False,
            "SourceNotSwapped",
            message,
        );
    }
    let added = disks::unreplicated(source, ctx.s.vmi.present(), &decision.status.volumes);
    if !added.is_empty() {
        // Its claim is on one side only: a standby that named it could not start.
        let message = format!(
            "The standby of VM {} on {} is not updated: {} is not replicated.",
            ctx.vm,
            ctx.target,
            words::list(&added)
        );
        return ctx.set(
            decision,
            condition::STANDBY_IN_STEP,
            Truth::False,
            condition::UNREPLICATED_VOLUME,
            message,
        );
    }
    let Some(standby) = ctx.t.vm.present() else {
        let mut model = source.clone();
        disks::swap(&mut model, &decision.status.volumes, here);
        let vm = disks::standby(
            &model,
            &decision.status.volumes,
            there,
            &ctx.owner(),
            &ctx.labels(),
        );
        decision.steps.push(Step::CreateVm {
            cluster: ctx.target.into(),
            vm,
        });
        let message = format!("Creating the standby of VM {} on {}.", ctx.vm, ctx.target);
        return ctx.set(
            decision,
            condition::STANDBY_IN_STEP,
            Truth::False,
            "Missing",
            message,
        );
    };
    if !vm::is_halted(standby) || !ctx.t.vmi.is_absent() {
        let message = format!(
            "The standby of VM {} on {} is not halted, so it is not updated. After an outage it stops within a minute. If not, stop it. Run: virtctl --context {} -n {} stop {}",
            ctx.vm, ctx.target, ctx.target, ctx.vm.namespace, ctx.vm.name
        );
        return ctx.set(
            decision,
            condition::STANDBY_IN_STEP,
            Truth::False,
            condition::STANDBY_NOT_HALTED,
            message,
        );
    }
    let Some(patch) = disks::in_step(standby, source, there) else {
        let message = "The standby VM matches its source.";
        return ctx.set(
            decision,
            condition::STANDBY_IN_STEP,
            Truth::True,
            "InStep",
            message,
        );
    };
    let purpose = "update the standby";
    decision.steps.push(Step::PatchVm {
        cluster: ctx.target.into(),
        purpose,
        patch,
    });
    match &ctx.seen.trouble {
        // It is in step a moment from now.
        None => still_in_step(ctx, decision),
        Some(trouble) => {
            let message = format!(
                "Cannot update the standby of VM {} on {}. The last attempt failed: {trouble}",
                ctx.vm, ctx.target
            );
            ctx.set(
                decision,
                condition::STANDBY_IN_STEP,
                Truth::False,
                "NotWritten",
                message,
            );
        }
    }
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
