//! Takes away all that a test has made: its namespace with the copies, what carried the snapshots there, and then the
//! snapshots. Whatever interrupts it, what is left is found again by its label.

use std::time::Duration;

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_common::words::{self};
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::test_failover::TestPhase;
use serde_json::Value;

use super::objects::{CONTENT, NAMESPACE, SNAPSHOT, text};
use super::{Decision, MOVING, STANDING, Step, TestContext, set, snapshots};
use crate::message;
use crate::new_condition::NewCondition;

/// Most objects that status names.
const NAMED: usize = 10;

/// `CleaningUp`.
pub(super) fn decide(ctx: &TestContext, decision: &mut Decision) {
    decision.steps.extend(snapshots::let_go(ctx));
    let Some(made) = ctx.seen.target.made.present() else {
        let unread = "it was not read".into();
        let why = ctx.seen.target.unknown_cause().unwrap_or(&unread);
        decision.requeue = Some(STANDING);
        return waits(
            ctx,
            decision,
            ctx.unreachable("Cannot clean up the test", why)
                .advise("Production is not affected"),
        );
    };
    if made.is_empty() {
        return end(ctx, decision);
    }
    let mut left = made.titles();
    left.truncate(NAMED);
    let at_home = |o: &&Value| text(o, "/metadata/namespace") != ctx.namespace;
    let mut due: Vec<&Value> = made.of(NAMESPACE).collect();
    if due.is_empty() {
        due = made.of(CONTENT).collect();
    }
    if due.is_empty() {
        due = made.of(SNAPSHOT).filter(at_home).collect();
    }
    let asked = |o: &&&Value| o["metadata"]["deletionTimestamp"].is_null();
    decision
        .steps
        .extend(due.iter().filter(asked).map(|o| snapshots::delete(o)));
    decision.requeue = Some(MOVING);
    let look = format!(
        "kubectl --context {} -n {} get all,pvc",
        ctx.target, ctx.namespace
    );
    waits(
        ctx,
        decision,
        Problem::new(
            "Cleaning up the test",
            format!("{} not deleted yet", words::list(&left)),
        )
        .run(look),
    );
    decision.status.leftovers = left;
}

fn waits(ctx: &TestContext, decision: &mut Decision, problem: Problem) {
    let since = message::since(
        &decision.status.conditions,
        condition::COMPLETE,
        Truth::False,
        ctx.now,
    );
    let error = ctx.seen.trouble.as_ref();
    let message = match ctx.seen.target.made.present() {
        Some(_) => message::progress(problem, error, since, ctx.now),
        None => message::with_last_error(problem, error).into(),
    };
    let reason = if ctx.seen.target.unknown_cause().is_some() {
        condition::CLUSTER_UNREACHABLE
    } else {
        condition::IN_PROGRESS
    };
    // Why a test failed is worth more than that it is being cleaned up.
    if !conditions::is_true(&decision.status.conditions, condition::FAILED) {
        let complete = NewCondition::unmet(reason, message);
        set(ctx, decision, condition::COMPLETE, complete);
    }
}

fn end(ctx: &TestContext, decision: &mut Decision) {
    decision.status.leftovers.clear();
    let failed = conditions::is_true(&decision.status.conditions, condition::FAILED);
    decision.status.phase = Some(if failed {
        TestPhase::Failed
    } else {
        TestPhase::Completed
    });
    if !failed {
        let did = conditions::get(&decision.status.conditions, condition::STARTED)
            .map_or(String::new(), |c| c.message.clone());
        let message = format!("{did} The test is cleaned up.");
        let complete = NewCondition::met("Completed", message);
        set(ctx, decision, condition::COMPLETE, complete);
    }
    decision.requeue = Some(Duration::ZERO);
    decision.steps.retain(|s| !matches!(s, Step::Delete { .. }));
}
