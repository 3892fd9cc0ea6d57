//! Online verification: when a run is asked of the primary, and the condition `ReplicasVerified`.
//!
//! A resync is never automatic. DRBD cannot know which side is right, and the replica may be the only good one.
//! Every reconnect begins one too, so a pair that differs reconnects only with a consent, or a point of the standby.

use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::schedule::Schedule;
use farshore_common::{Note, Problem, meta, words};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::annotations::{ALLOW_SINGLE_SITE, RESYNC_FROM, VERIFY};
use farshore_site_recovery_api::replication_policy::NEVER;
use jiff::{SignedDuration, Timestamp};

use super::monthly;
use crate::activity::Activity;
use crate::drbd::options::{Blocks, Difference, VerifyRun};
use crate::drbd::verification::{differing, differing_run, latest, pending, progress};
use crate::drbd::{point_due, restore};
use crate::protection::context::{RequestContext, Which};
use crate::protection::pair::shared_storage;
use crate::protection::{Decision, Step};

fn schedule(ctx: &RequestContext) -> Option<Result<Schedule, String>> {
    let text = ctx.seen.verify_schedule().filter(|it| *it != NEVER)?;
    Some(Schedule::parse(text, None))
}

fn sees_both_sides(ctx: &RequestContext) -> bool {
    ctx.resources().count() == 2
}

/// The annotation names the cluster, so that a failover in between cannot reverse the direction.
fn asks_for_resync(ctx: &RequestContext) -> bool {
    meta::annotation(&ctx.seen.request.metadata, RESYNC_FROM) == ctx.source
        && differing(ctx.resources()).is_some()
        && !shared_storage::is_found(ctx)
}

/// What a side is asked for. A role change ends the run, and with it the permission to overwrite.
pub(crate) fn run(ctx: &RequestContext, which: Which) -> Option<VerifyRun> {
    match which {
        Which::Source => new_run(ctx).or_else(|| pending(ctx.s.resource.present()?)),
        Which::Target => None,
    }
}

/// Whether the standby's site has a point from after that run.
fn is_saved(ctx: &RequestContext, run: Timestamp) -> bool {
    // The site's answer lasts only until its next point.
    let recorded = Difference {
        run,
        blocks: Blocks::Saved,
    };
    ctx.t.resource.present().is_some_and(|standby| {
        standby.spec.options.difference == Some(recorded) || point_due::is_saved_since(standby, run)
    })
}

/// What a side is told about differing blocks.
pub(crate) fn difference(
    ctx: &RequestContext,
    which: Which,
    live: &DRBDResource,
) -> Option<Difference> {
    if !sees_both_sides(ctx) {
        return live.spec.options.difference;
    }
    let Some(found) = differing_run(ctx.resources()) else {
        // The other side has since found them equal.
        let blocks = Blocks::Released;
        return differing_run([live]).map(|run| Difference { run, blocks });
    };
    let has_consent = run(ctx, Which::Source).is_some_and(|it| it.resync)
        || ctx.s.resource.present().is_some_and(restore::awaits_resync);
    // A replica that has replaced the one which differed has none of its blocks.
    let is_replaced = ctx.t.resource.present().is_some_and(|standby| {
        meta::time_or(&standby.metadata.creation_timestamp, Timestamp::MIN) > found
    });
    let blocks = match (is_saved(ctx, found), which) {
        (true, Which::Target) => Blocks::Saved,
        (true, Which::Source) => Blocks::Released,
        (false, _) if has_consent || is_replaced => Blocks::Released,
        (false, _) => Blocks::Kept,
    };
    Some(Difference { run: found, blocks })
}

/// The run that begins now, if one does.
fn new_run(ctx: &RequestContext) -> Option<VerifyRun> {
    let (metadata, resync) = (&ctx.seen.request.metadata, asks_for_resync(ctx));
    let primary = ctx.s.resource.present()?;
    if !sees_both_sides(ctx) || pending(primary).is_some_and(|run| run.resync || !resync) {
        return None;
    }
    let last = latest(ctx.resources()).map(|v| v.requested_at.0);
    let since = last.unwrap_or_else(|| meta::time_or(&metadata.creation_timestamp, ctx.now));
    let due = schedule(ctx).and_then(|s| s.ok()?.due(since, ctx.now));
    // The time identifies and orders the runs, also if the clock was set back.
    let earliest = last.and_then(|at| at.checked_add(SignedDuration::from_secs(1)).ok());
    let at = whole_second(ctx.now).max(earliest.unwrap_or(Timestamp::MIN));
    let is_due = resync
        || due.is_some()
        || monthly::begins(ctx)
        || meta::annotation(metadata, VERIFY) == "true";
    (is_due && ctx.blocker(Activity::Verify).is_none()).then_some(VerifyRun { at, resync })
}

/// Keeps the condition, and removes the annotations. It follows the step that passes [`new_run`] on.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision) {
    // The last result matters most when the primary is lost.
    if !sees_both_sides(ctx) {
        return;
    }
    let value = |key: &str| meta::annotation(&ctx.seen.request.metadata, key).to_owned();
    let may_begin = || ctx.blocker(Activity::Verify).is_none();
    if value(VERIFY) == "true" && may_begin() {
        decision.steps.push(Step::Forget { annotation: VERIFY });
    }
    if !value(RESYNC_FROM).is_empty() && may_begin() {
        decision.steps.push(Step::Forget {
            annotation: RESYNC_FROM,
        });
        if !asks_for_resync(ctx) {
            let message = format!(
                "The annotation resync-from was removed without effect. It applies only while the replicas differ and have separate storage, and must name the primary, {}.",
                ctx.source
            );
            decision
                .notes
                .push(Note::warning(condition::RESYNC_REFUSED, message));
        }
    }
    let type_ = condition::REPLICAS_VERIFIED;
    match finding(ctx) {
        Some((truth, reason, message)) => ctx.set(decision, type_, truth, reason, message),
        None => conditions::remove(&mut decision.status.conditions, type_),
    }
}

fn finding(ctx: &RequestContext) -> Option<(Truth, &'static str, String)> {
    let run = run(ctx, Which::Source);
    let invalid = schedule(ctx)
        .and_then(Result::err)
        .map(|why| format!("spec.verifySchedule of the DRBDReplicationPolicy is invalid: {why}."));
    if let Some(cause) = differing(ctx.resources()) {
        let problem = remedy(ctx, run, Problem::new("The replicas differ", cause));
        let problem = invalid.into_iter().fold(problem, Problem::advise);
        return Some((
            Truth::False,
            condition::REPLICAS_DIFFER,
            problem.to_string(),
        ));
    }
    if run.is_some() {
        let detail = ctx
            .s
            .resource
            .present()
            .and_then(progress)
            .unwrap_or("A node verifies one disk at a time, while it is in sync.");
        let invalid = invalid.map(|why| format!(" {why}")).unwrap_or_default();
        let message = format!("Verifying the replicas. {detail}{invalid}");
        return Some((Truth::Unknown, condition::VERIFYING, message));
    }
    if let Some(message) = invalid {
        return Some((Truth::Unknown, condition::SCHEDULE_INVALID, message));
    }
    if let Some(why) = monthly::left_out(ctx) {
        return Some((Truth::Unknown, condition::NOT_SCHEDULED, why));
    }
    if let Some(at) = latest(ctx.resources()).and_then(|v| v.completed_at.as_ref()) {
        let message = format!("No difference remained at {}.", words::moment(at.0));
        return Some((Truth::True, condition::REPLICAS_EQUAL, message));
    }
    (ctx.seen.verify_schedule() == Some(NEVER)).then(|| {
        let message = format!(
            "The replicas were never verified. Remove spec.verifySchedule of the DRBDReplicationPolicy, or verify once. Run: {}",
            ctx.annotate_command(VERIFY, "true")
        );
        (Truth::Unknown, condition::NOT_SCHEDULED, message)
    })
}

fn remedy(ctx: &RequestContext, run: Option<VerifyRun>, problem: Problem) -> Problem {
    let (source, target) = (ctx.source, ctx.target);
    if !run.is_some_and(|run| run.resync) {
        let meanwhile = if differing_run(ctx.resources()).is_some_and(|it| is_saved(ctx, it)) {
            format!("A BeforeDiscard point on {target} has the blocks there, until it expires")
        } else {
            format!(
                "If the replicas disconnect, they stay disconnected until a recovery point has the blocks on {target}"
            )
        };
        problem
            .advise(format!("{meanwhile}. DRBD cannot know which side is right, so check the storage on {source} first. The command overwrites the differing blocks on {target}"))
            .run(ctx.annotate_command(RESYNC_FROM, source))
    } else if ctx.s.options().strict {
        problem
            .advise(
                "In strict mode, the resync waits until you allow writes with one consistent copy",
            )
            .run(ctx.annotate_command(ALLOW_SINGLE_SITE, "true"))
    } else {
        problem.advise(format!("Verifying and resyncing from {source}"))
    }
}
