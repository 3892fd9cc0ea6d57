//! Takes away all that a test has made: its namespace with the copies, what carried the snapshots there, and then the
//! snapshots. Whatever interrupts it, what is left is found again by its label.

use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::snapshot::is_clone;
use farshore_common::words::{self};
use farshore_common::{Note, Problem};
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::test_failover::TestPhase;
use serde_json::Value;

use super::objects::{CLAIM, CONTENT, NAMESPACE, SNAPSHOT, VM, text, volume_to_check};
use super::{Decision, MOVING, STANDING, Step, TestContext, set, snapshots};
use crate::message;
use crate::new_condition::NewCondition;

/// Most objects that status names.
const NAMED: usize = 10;

/// `CleaningUp`.
pub(super) fn decide(ctx: &TestContext, decision: &mut Decision) {
    if ctx.seen.test.point().is_none() {
        decision.steps.extend(snapshots::let_go(ctx));
    }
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
    // The snapshot controller keeps a deleted snapshot that a Pending claim names, and retries only after 15 minutes.
    let is_pending = |o: &&Value| text(o, "/status/phase") == "Pending";
    let mut due: Vec<&Value> = made.of(CLAIM).filter(is_pending).collect();
    // The VMs do not wait for those claims: a failover may need their resources.
    let next = if due.is_empty() { NAMESPACE } else { VM };
    due.extend(made.of(next));
    if due.is_empty() {
        due = made.of(CONTENT).collect();
    }
    if due.is_empty() {
        due = made.of(SNAPSHOT).filter(at_home).collect();
    }
    due.retain(|o| o["metadata"]["deletionTimestamp"].is_null());
    if due
        .iter()
        .any(|o| o["kind"] == NAMESPACE.kind || o["kind"] == CLAIM.kind)
    {
        let foreign = made.of(CLAIM).filter_map(|it| foreign_volume(ctx, it));
        decision.steps.extend(foreign.map(Step::RetainVolume));
    }
    for object in due {
        decision.steps.push(snapshots::delete(object));
        decision.notes.extend(retained(ctx, object));
    }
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

/// An existing volume that Kubernetes has bound to a test's claim. It would be deleted with the claim.
fn foreign_volume(ctx: &TestContext, claim: &Value) -> Option<String> {
    let name = volume_to_check(claim)?;
    let volume = ctx.seen.target.volumes.get(name)?;
    let metadata = serde_json::from_value(claim["metadata"].clone());
    (!metadata.is_ok_and(|it| is_clone(volume, &it))).then(|| name.into())
}

/// Warns of a snapshot whose data outlives it. The zone's credential may not change a content's policy.
fn retained(ctx: &TestContext, snapshot: &Value) -> Option<Note> {
    let name = text(snapshot, "/status/boundVolumeSnapshotContentName");
    let content = ctx.seen.target.contents.get(name)?;
    let kubectl = format!("kubectl --context {}", ctx.target);
    let problem = Problem::new(
        format!("A snapshot of the test stays on {}", ctx.target),
        "its VolumeSnapshotClass has the deletionPolicy Retain",
    )
    .run(format!(
        r#"{kubectl} patch volumesnapshotcontent {name} --type=merge -p '{{"spec":{{"deletionPolicy":"Delete"}}}}' && {kubectl} delete volumesnapshotcontent {name}"#
    ));
    (content["spec"]["deletionPolicy"] == "Retain")
        .then(|| Note::warning("SnapshotRetained", problem.to_string()))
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
