//! The conditions that keep the last [checks of a VM's surroundings](crate::surroundings). They outlast a restart of the
//! manager, and the loss of a site.

use farshore_common::conditions::{self, Truth};
use farshore_common::inventory::{self, Difference, State};
use farshore_site_recovery_api::conditions::request::{
    INSUFFICIENT_CAPACITY, MANAGED_ELSEWHERE, NOT_COMPARED, OBJECTS_NOT_CARRIED, POLICIES_MISSING,
};

use crate::needs::{self, Need};
use crate::protection::Decision;
use crate::protection::context::RequestContext;
use crate::surroundings::{self, Comparison};

/// A new protection is not recoverable before its first comparison.
pub(crate) fn await_comparison(ctx: &RequestContext, decision: &mut Decision) {
    let message = format!(
        "Comparing the objects around the VM with those on {}.",
        ctx.target
    );
    ctx.set(
        decision,
        OBJECTS_NOT_CARRIED,
        Truth::Unknown,
        NOT_COMPARED,
        message,
    );
}

/// Sets the conditions of which something is known.
pub(super) fn report(ctx: &RequestContext, decision: &mut Decision) {
    let checks = &ctx.seen.checks;
    if let Some(all) = &checks.shortages {
        let message = (!all.is_empty()).then(|| {
            format!(
                "The standby may not start: {}. Add capacity, or move a standby to another node.",
                all.join("; ")
            )
        });
        set(ctx, decision, INSUFFICIENT_CAPACITY, message);
    }
    let stored = conditions::get(&decision.status.conditions, OBJECTS_NOT_CARRIED);
    match &checks.objects {
        Some(Ok(found)) => {
            match not_carried(ctx, found) {
                Some(message) if lacks_policy(ctx, found) => {
                    ctx.set(
                        decision,
                        OBJECTS_NOT_CARRIED,
                        Truth::True,
                        POLICIES_MISSING,
                        message,
                    );
                }
                message => set(ctx, decision, OBJECTS_NOT_CARRIED, message),
            }
            let managed = surroundings::managed_warning(&found.managers);
            set(
                ctx,
                decision,
                MANAGED_ELSEWHERE,
                managed.map(|it| format!("Warning: {it}.")),
            );
        }
        Some(Err(why)) if stored.is_some_and(|it| it.reason == NOT_COMPARED) => {
            let message = format!("Cannot compare the objects around the VM: {why}.");
            ctx.set(
                decision,
                OBJECTS_NOT_CARRIED,
                Truth::Unknown,
                NOT_COMPARED,
                message,
            );
        }
        _ => {}
    }
}

fn set(ctx: &RequestContext, decision: &mut Decision, type_: &str, message: Option<String>) {
    match message {
        Some(message) => ctx.set(decision, type_, Truth::True, type_, message),
        None => conditions::remove(&mut decision.status.conditions, type_),
    }
}

fn lacks_policy(ctx: &RequestContext, found: &Comparison) -> bool {
    let request = &ctx.seen.request.metadata;
    (found.missing_policies.iter()).any(|id| !inventory::is_accepted(request, id))
}

fn not_carried(ctx: &RequestContext, found: &Comparison) -> Option<String> {
    let open = found
        .differences
        .iter()
        .filter(|it| !is_dependency(ctx, it));
    let open = Vec::from_iter(open.map(|it| Difference::clone(it)));
    let metadata = &ctx.seen.request.metadata;
    let mut problem = inventory::problem(&open, ctx.target, "protectionrequest", metadata)?;
    if let Some(why) = &found.refusal {
        problem = problem.advise(format!("Copying failed: {why}"));
    }
    if found.omitted > 0 {
        problem = problem.advise(format!("Another {} objects differ too", found.omitted));
    }
    if lacks_policy(ctx, found) {
        problem = problem.advise("A missing policy blocks a planned failover");
    }
    if found.is_withheld {
        problem = problem.advise(
            "No route, LoadBalancer or NodePort Service is copied until each of the VM's policies is there or accepted",
        );
    }
    if found.could_copy {
        problem = problem.advise(
            "To have network policies, routes and Services copied instead, set spec.copyDependencies and spec.copyNetworking to true",
        );
    }
    Some(problem.into())
}

/// Whether [`super::dependencies`] answers for it. That reads the object now, and by the name that it has on each site.
fn is_dependency(ctx: &RequestContext, difference: &Difference) -> bool {
    let title = difference.entry.id().to_string();
    match ctx.t.needs.get(&title) {
        Some(there) => {
            difference.state != State::Changed
                || there.present().is_none_or(|it| it.digest.is_some())
        }
        None => (ctx.s.vm.present())
            .is_some_and(|vm| needs::of(vm).iter().map(Need::title).any(|it| it == title)),
    }
}
