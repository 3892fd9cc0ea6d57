//! Unprotecting without a standby site that is destroyed. Only the user can know that, and names it in `abandon-standby`.

use farshore_common::{Cause, Note, Problem, meta};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations::{ABANDON_STANDBY, GIVE_UP_COPY};

use crate::drbd::{is_promoted, volume_lost};
use crate::protection::context::RequestContext;
use crate::protection::manifest::disks;
use crate::protection::{Decision, Step};

fn is_asked(ctx: &RequestContext) -> bool {
    let metadata = &ctx.seen.request.metadata;
    metadata.deletion_timestamp.is_some()
        && meta::annotation(metadata, ABANDON_STANDBY) == ctx.target
}

/// Whether the deletion goes on without the standby. One that responds is cleaned up as usual.
pub(crate) fn is_abandoned(ctx: &RequestContext) -> bool {
    is_asked(ctx) && ctx.t.vm.unknown().is_some()
}

/// The unreadable cluster that the deletion waits for.
pub(crate) fn awaited<'a>(ctx: &RequestContext<'a>) -> Option<(&'a str, &'a Cause)> {
    ctx.unknown()
        .filter(|(cluster, _)| *cluster == ctx.source || !is_abandoned(ctx))
}

/// How to go on without that cluster; empty if there is no way.
pub(crate) fn advice(ctx: &RequestContext, cluster: &str) -> String {
    if cluster == ctx.source || ctx.t.vm.unknown().is_none() {
        return String::new();
    }
    crate::message::if_destroyed(cluster)
}

/// Why the standby cannot be abandoned: it is alive, or it may have data that the source lacks.
pub(crate) fn refusal(ctx: &RequestContext, has_replica: bool) -> Option<Problem> {
    let (source, target) = (ctx.source, ctx.target);
    let (own, volumes) = (ctx.s.resource.present(), ctx.seen.request.volumes());
    let machine = ctx.s.vm.present();
    let is_swapped = machine.is_some_and(|vm| disks::is_swapped_in_part(vm, volumes));
    let is_ending = !is_swapped && own.is_none_or(|r| r.metadata.deletion_timestamp.is_some());
    if is_ending || !is_abandoned(ctx) {
        return None;
    }
    let problem = |cause: String| {
        let fact = format!("The standby on {target} cannot be abandoned");
        Problem::new(fact, ctx.about_resource(source, cause))
    };
    let status = ctx.s.status();
    let mut reported = status.into_iter().flat_map(|s| &s.volumes);
    if reported.any(|v| v.connection_state == ConnectionState::Connected) {
        let problem = problem(format!("DRBD on {source} is still connected to it"));
        return Some(problem.advise("Restore access to that cluster, or power its nodes off"));
    }
    let has_claims = volumes.iter().all(|v| {
        let claim = ctx.s.claim(&v.pvc);
        claim.is_some_and(|c| c.metadata.deletion_timestamp.is_none())
    });
    let is_current = own.is_some_and(|r| is_promoted(r) && volume_lost(r).is_none())
        && status.is_some_and(|s| {
            s.role == Some(Role::Primary) && s.disk_state == Some(DiskState::UpToDate)
        });
    // A rebuilt hub may never have seen the replica in sync.
    let is_at_stake = has_replica || is_swapped;
    let cause = match (has_claims, is_current) {
        _ if !is_at_stake || ctx.discards_replica() => return None,
        (true, true) => return None,
        (true, false) => format!("the disks on {source} are not Primary and UpToDate"),
        (false, _) => format!("a PVC of the VM on {source} is gone or being deleted"),
    };
    Some(problem(cause).advise(format!(
        "Going on can lose data, and the newest TPM and EFI state. To accept that, also set the annotation {GIVE_UP_COPY} to \"true\""
    )))
}

/// Removes an annotation that does not apply, or a short outage during a later deletion would leave a standby behind.
pub(crate) fn forget_unused(ctx: &RequestContext, decision: &mut Decision) {
    let annotation = ABANDON_STANDBY;
    let is_set = !meta::annotation(&ctx.seen.request.metadata, annotation).is_empty();
    let applies = is_asked(ctx) && ctx.t.unknown().is_some();
    if is_set && !applies {
        decision.steps.push(Step::Forget { annotation });
        let message = format!(
            "Removed the annotation {annotation}: it applies only while this request is being deleted, and must name its unreachable standby cluster."
        );
        let note = Note::normal("AbandonStandbyForgotten", message);
        decision.notes.push(note);
    }
}

/// The Event that names what is left behind.
pub(crate) fn note(ctx: &RequestContext) -> Note {
    let message = format!(
        "Cluster {} was not cleaned up. If it returns, do not start VM {} there: delete it, its PVCs and DRBDResource {}.",
        ctx.target, ctx.vm, ctx.resource
    );
    Note::warning("StandbyAbandoned", message)
}
