//! Takes away all that a test has made: its namespace with the copies, what carried the snapshots there, and then the
//! snapshots. Whatever interrupts it, what is left is found again by its label.

use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::words::{self, Wait};
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::meta::ZONE_NAMESPACE_PREFIX;
use farshore_site_recovery_api::test_failover::TestPhase;
use serde_json::Value;

use super::objects::{CONTENT, NAMESPACE, SNAPSHOT, text};
use super::{Decision, MOVING, STANDING, Step, TestContext, set, snapshots};

/// Most objects that status names.
const NAMED: usize = 10;

/// `CleaningUp`.
pub(super) fn decide(ctx: &TestContext, decision: &mut Decision) {
    decision.steps.extend(snapshots::let_go(ctx));
    let Some(made) = ctx.seen.target.made.present() else {
        let unread = "it was not read".into();
        let why = ctx.unknown_cause().unwrap_or(&unread);
        let zone = ctx.hub_namespace().strip_prefix(ZONE_NAMESPACE_PREFIX);
        decision.requeue = Some(STANDING);
        return waits(
            ctx,
            decision,
            words::unavailable(&ctx.target, why),
            crate::remedy::for_cluster(zone.unwrap_or("ZONE"), &ctx.target, why),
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
        format!("{} still there", words::list(&left)),
        look,
    );
    decision.status.leftovers = left;
}

fn waits(ctx: &TestContext, decision: &mut Decision, by: String, command: String) {
    let trouble = words::trouble(ctx.seen.trouble.as_ref());
    let told = Wait {
        what: format!(
            "TestFailover {}/{} is not cleaned up",
            ctx.hub_namespace(),
            ctx.name()
        ),
        by: format!("{by}{trouble}"),
        since: None,
        next: "It is tried again until nothing is left; production is not touched by what remains",
        command,
    };
    let reason = if ctx.unknown_cause().is_some() {
        condition::CLUSTER_UNREACHABLE
    } else {
        condition::IN_PROGRESS
    };
    // Why a test failed is worth more than that it is being cleaned up.
    if !conditions::is_true(&decision.status.conditions, condition::FAILED) {
        set(
            ctx,
            decision,
            condition::COMPLETE,
            Truth::False,
            reason,
            &told.to_string(),
        );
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
        let message = format!("{did}; nothing of the test is left");
        set(
            ctx,
            decision,
            condition::COMPLETE,
            Truth::True,
            "Completed",
            &message,
        );
    }
    decision.requeue = Some(Duration::ZERO);
    decision.steps.retain(|s| !matches!(s, Step::Delete { .. }));
}
