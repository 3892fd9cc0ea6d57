//! A protection that fails after it has stopped the VM: the VM runs on its own disks again, and the pair is deleted,
//! because DRBD does not see what the VM writes from then on. It is not tried again by itself.

use farshore_common::conditions::{self, Truth};
use farshore_common::kubevirt::Vm;
use farshore_common::{Cause, Problem, Seen};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::conditions::resource::UP;
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use jiff::SignedDuration;
use serde_json::Value;

use crate::protection::context::RequestContext;
use crate::protection::downtime::{self, AFTER_FAULT, Stage, TIMEOUT};
use crate::protection::manifest::{disks, volumes};
use crate::protection::pair::{health, resource, state};
use crate::protection::{Basis, Decision, MOVING, SETTLED};
use crate::run_state;

/// Why the protection is given up now, if it is. `syncs` is whether the VM only waits for the first sync.
pub(crate) fn due(
    ctx: &RequestContext,
    decision: &Decision,
    machine: &Value,
    down: Option<(Stage, SignedDuration)>,
    syncs: bool,
) -> Option<Cause> {
    let swapped = disks::is_swapped_in_part(machine, &decision.status.volumes);
    let attached = ctx.s.resource.present().is_some() && !ctx.s.options().staged;
    if attached && !swapped && !run_state::is_at_rest(machine, ctx.guest()) {
        let cause = "the VM was started during the initial sync, and its writes bypassed DRBD";
        return Some(ctx.about_vm(ctx.source, cause));
    }
    if let Some(bypassed) = health::bypass(ctx.source, ctx.s) {
        return Some(bypassed);
    }
    match down? {
        (Stage::Faulty, lasted) if lasted >= AFTER_FAULT => {
            Some(health::fault(ctx.source, ctx.s)?.cause)
        }
        (Stage::Switching, lasted) if lasted >= AFTER_FAULT => {
            Some(ctx.about_vm(ctx.source, ctx.seen.trouble.clone()?))
        }
        (Stage::Stopped, lasted) if lasted >= AFTER_FAULT && !syncs && awaits_peer(ctx) => {
            let cause = format!("DRBD did not connect to {}", ctx.target);
            Some(ctx.about_resource(ctx.target, cause))
        }
        (Stage::Stopped, lasted) if lasted >= TIMEOUT && !syncs => {
            let status = ctx.s.status();
            let message = status.and_then(|s| s.message.as_deref());
            let cause = match message.map(crate::message::without_command) {
                Some(message) => format!("DRBD on {} did not come up: {message}", ctx.source),
                None => format!("DRBD on {} did not come up", ctx.source),
            };
            Some(ctx.about_resource(ctx.source, cause))
        }
        (Stage::Starting, lasted) if swapped && lasted >= TIMEOUT => {
            let state = Vm(machine).printable_status().unwrap_or("no status");
            let cause = format!("the VM did not start on its replicated disks ({state})");
            Some(ctx.about_vm(ctx.source, cause))
        }
        _ => None,
    }
}

/// Whether the source has waited too long for its first connection. Without that, its agent promotes no copy of a claim.
fn awaits_peer(ctx: &RequestContext) -> bool {
    let up = crate::message::since(ctx.s.conditions(), UP, Truth::True, ctx.now);
    let is_alone = ctx.s.status().is_some_and(|s| {
        s.role != Some(Role::Primary) && s.connection_state != Some(ConnectionState::Connected)
    });
    let has_copy = ctx.s.options().volumes.values().any(|v| v.origin.is_some());
    has_copy && is_alone && ctx.now.duration_since(up) >= AFTER_FAULT
}

/// Records the decision. Nothing is undone before that is written.
pub(crate) fn begin(ctx: &RequestContext, decision: &mut Decision, cause: Cause) {
    let problem = Problem::new("Protection was rolled back", cause)
        .advise("The VM is given back its own disks, and is not protected. To try again, delete this request and create it again")
        .run(format!("kubectl --context {} -n {} get events", ctx.source, ctx.vm.namespace));
    decision.status.phase = Some(ProtectionPhase::Failed);
    for (type_, truth) in [
        (condition::ROLLED_BACK, Truth::True),
        (condition::VALIDATED, Truth::False),
        (condition::PROTECTED, Truth::False),
    ] {
        ctx.set(
            decision,
            type_,
            truth,
            condition::ROLLED_BACK,
            problem.clone(),
        );
    }
    for type_ in [
        condition::DRBD_CREATED,
        condition::SYNCED,
        condition::CONNECTED,
        condition::SPLIT_BRAIN,
    ] {
        conditions::remove(&mut decision.status.conditions, type_);
    }
    decision.status.sync_percent = None;
    for volume in &mut decision.status.volumes {
        *volume = volumes::protected(&volume.name, &volume.pvc, volume.size_bytes, volume.port);
    }
}

/// Carries the rollback out.
pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    if ctx.s.unknown().is_some() {
        return;
    }
    if let Seen::Present(machine) = &ctx.s.vm {
        downtime::track(ctx, decision, machine, Stage::Stopped);
        let swapped = disks::is_swapped_in_part(machine, &decision.status.volumes);
        if swapped && !run_state::is_at_rest(machine, ctx.guest()) {
            downtime::stop_to_restore(ctx, decision);
            return;
        }
        give_back(ctx, decision);
    }
    let removals = [ctx.source, ctx.target].map(|cluster| resource::remove(ctx, cluster));
    decision.steps.extend(removals.into_iter().flatten());
    let waits = conditions::get(&decision.status.conditions, condition::VM_STOPPED).is_some();
    if decision.steps.is_empty() && !waits {
        decision.requeue = Some(SETTLED);
    }
}

/// Runs the source's VM on its own disks again. Those must hold its newest data.
pub(crate) fn give_back(ctx: &RequestContext, decision: &mut Decision) {
    let labels = state::use_plain(ctx, ctx.source, &decision.status.volumes);
    decision.steps.extend(labels);
    let why = ("run it on its own disks", Basis::Everything);
    decision.edit_vm(ctx, ctx.source, why, |machine| {
        if disks::owner(machine) == Some(&ctx.owner()) {
            disks::restore(machine);
        }
        downtime::release(machine, ctx.guest());
    });
}
