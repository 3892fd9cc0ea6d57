//! The annotation `replace-node`: one replica moves to another node of its site. There is never a third DRBD node.
//!
//! The annotation names the node, so that it never applies to the next one, and the role, so that a failover never turns the
//! move of a standby into a restart. It is removed when a [`NodeMove`] has taken its place.

mod cancel;
mod plan;
mod reattach;
mod resync;

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, Problem, meta};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest, names};
use jiff::{SignedDuration, Timestamp};

use super::context::RequestContext;
use super::pair::health::{self, Degradation, Health};
use super::pair::marks;
use super::{Basis, Decision, Observed, Side, Step, downtime, roles};
use crate::activity::Activity;
pub use crate::drbd::node_move::MOVING_NODE;
use crate::drbd::node_move::{NodeMove, Stage};
use crate::placement::Node;
use crate::vm;
use plan::{Obstacle, Plan};
pub(super) use resync::{direct_new_standby, release_volumes};

/// In the annotation, before the name of the primary's node.
pub const PRIMARY: &str = "primary/";
/// The same for the standby's. Optional if that node is lost or cordoned.
pub const STANDBY: &str = "standby/";
/// The value that cancels a move. No node's name has a capital letter.
pub const CANCEL: &str = "Cancel";

/// The annotation's value.
pub fn requested(request: &ProtectionRequest) -> Option<&str> {
    meta::entry(&request.metadata.annotations, REPLACE_NODE)
}

/// The move that the value asks for.
fn activity(value: &str) -> Activity {
    if value.starts_with(PRIMARY) {
        Activity::MovePrimary
    } else {
        Activity::MoveStandby
    }
}

/// The node in that value.
fn named_node(value: &str) -> &str {
    let role = value.strip_prefix(PRIMARY);
    role.or(value.strip_prefix(STANDBY)).unwrap_or(value)
}

/// Whether a decision begins a move, so that it must be made again with the ports of pods and programs.
pub fn begins(decision: &Decision) -> bool {
    decision.notes.iter().any(|it| it.reason == MOVING_NODE)
}

/// Whether a move is requested or has begun, so that the nodes and the [`claims`] must be read.
pub fn is_due(seen: &Observed) -> bool {
    let mut resources = seen
        .sides
        .values()
        .filter_map(|side| side.resource.present());
    requested(&seen.request).is_some()
        || seen.sides.values().any(Side::is_free_to_leave_node)
        || resources.any(|it| NodeMove::of(it).is_some())
}

/// The claims that a side's node attaches.
pub fn claims(side: &Side) -> Vec<String> {
    let mut all = Vec::from_iter(side.plain_state_claim());
    if let Some(resource) = side.resource.present() {
        for volume in resource.spec.all_volumes() {
            all.push(volume.pvc_name.clone());
            all.push(names::metadata_pvc(
                meta::name(&resource.metadata),
                volume.index,
            ));
        }
    }
    all
}

/// What the requested move would do, as sentences.
///
/// # Errors
/// Why it would not begin now.
pub fn preview(seen: &Observed, now: Timestamp) -> Result<Vec<String>, String> {
    let (Ok(ctx), Some(value), true) = (
        RequestContext::new(seen, now),
        requested(&seen.request),
        seen.sides
            .values()
            .any(|side| side.site.present().is_some()),
    ) else {
        return Err(format!(
            "VM {} is not protected, or its clusters are unreachable.",
            seen.request.vm()
        ));
    };
    if value == CANCEL {
        let back = cancel::plan(&ctx).map_err(|problem| problem.to_string())?;
        return Ok(vec![cancel::describe(&ctx, &back)]);
    }
    let epoch = roles::epoch_with(&seen.request, ctx.source);
    let health = health::of(&ctx, seen.request.volumes(), epoch);
    match plan::of(&ctx, value, &health, epoch) {
        Ok(plan) => Ok(plan.describe(&ctx)),
        Err(Obstacle::Wait(problem) | Obstacle::Refuse(problem)) => Err(problem.to_string()),
    }
}

/// Advances a move, or begins the one that is requested.
pub(super) fn decide(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &mut Health,
    epoch: i64,
) {
    let mut value = requested(&ctx.seen.request);
    let running = current(ctx);
    if value.take_if(|it| *it == CANCEL).is_some() {
        match (cancel::plan(ctx), &running) {
            (Ok(back), Some((holder, record))) if !record.rolls_back => {
                let note = Note::normal("NodeMoveCancelled", cancel::describe(ctx, &back));
                store(ctx, decision, holder, Some(&back), Some(note));
                return report(ctx, decision, health, &back, "The move is cancelled");
            }
            (Ok(_), _) => decision.steps.push(Step::Forget {
                annotation: REPLACE_NODE,
            }),
            (Err(problem), _) => refuse(decision, &problem),
        }
    }
    if let Some((holder, record)) = &running {
        let has_just_begun = matches!(record.stage, Stage::Stopping | Stage::Discarding);
        let node = value.map(named_node);
        if has_just_begun && node == Some(record.from.node.as_str()) {
            value = None;
            decision.steps.push(Step::Forget {
                annotation: REPLACE_NODE,
            });
        }
        let state = match record.stage {
            Stage::Discarding => resync::discard(ctx, decision, holder, record, epoch),
            Stage::Resyncing => resync::complete(ctx, decision, holder, record, health),
            _ => reattach::advance(ctx, decision, holder, record, epoch),
        };
        report(ctx, decision, health, record, &state);
        if !may_be_replaced(ctx, record) {
            if let Some(Err(Obstacle::Refuse(problem))) =
                value.map(|it| plan::of(ctx, it, health, epoch))
            {
                refuse(decision, &problem);
            }
            return;
        }
    }
    match value.map(|value| plan::of(ctx, value, health, epoch)) {
        Some(Ok(plan)) => return begin(ctx, decision, &plan),
        Some(Err(Obstacle::Wait(problem))) if running.is_none() => {
            return ctx.set(decision, MOVING_NODE, Truth::False, "Waiting", problem);
        }
        Some(Err(Obstacle::Refuse(problem))) => refuse(decision, &problem),
        _ => {}
    }
    if running.is_none() && requested(&ctx.seen.request).is_none() {
        leave_dead_node(ctx, decision, health, epoch);
    }
    // An unreachable side may hold the record, but that of the stage Starting is the primary's.
    let was_starting = conditions::get(&decision.status.conditions, MOVING_NODE)
        .is_some_and(|it| it.reason == format!("{:?}", Stage::Starting));
    let is_known = |side: &Side| side.resource.unknown().is_none();
    if running.is_none() && is_known(ctx.s) && (was_starting || is_known(ctx.t)) {
        conditions::remove(&mut decision.status.conditions, MOVING_NODE);
    }
}

/// Requests the move of a VM whose node is out of service, as Kubernetes would restart an unprotected one. It uses the
/// annotation, so that a witness sees the move coming. A move that would be refused is not requested.
fn leave_dead_node(ctx: &RequestContext, decision: &mut Decision, health: &Health, epoch: i64) {
    let should_run = ctx.s.vm.present().is_some_and(|it| !vm::is_halted(it));
    if !ctx.s.is_free_to_leave_node() || !should_run {
        return;
    }
    let Some(node) = health::node(ctx.s) else {
        return;
    };
    let value = format!("{PRIMARY}{node}");
    if plan::of(ctx, &value, health, epoch).is_err() {
        return;
    }
    let message = format!(
        "Node {node} is out of service. Restarting VM {} on another node of {}.",
        ctx.vm, ctx.source
    );
    decision.notes.push(Note::warning("NodeFailover", message));
    decision.steps.push(Step::RequestMove { value });
}

/// Drops a request that comes before the end of the first sync.
pub(super) fn forget_early(ctx: &RequestContext, decision: &mut Decision) {
    if let Some(value) = requested(&ctx.seen.request)
        && let Some(other) = ctx.blocker(activity(value))
    {
        let fact = format!("No replica of VM {} can move", ctx.vm);
        refuse(
            decision,
            &Problem::new(fact, other.cause()).advise(other.advice()),
        );
    }
}

fn refuse(decision: &mut Decision, problem: &Problem) {
    decision.steps.push(Step::Forget {
        annotation: REPLACE_NODE,
    });
    let message = format!("Removed the annotation {REPLACE_NODE}. {problem}");
    decision
        .notes
        .push(Note::normal("ReplaceNodeForgotten", message));
}

fn begin(ctx: &RequestContext, decision: &mut Decision, plan: &Plan) {
    let Plan::Move(record) = plan else {
        // First, because the annotation goes with the replica.
        let discarded = marks::discard(ctx);
        if !discarded.is_empty() {
            return decision.steps.extend(discarded);
        }
        return decision.steps.push(Step::Abandon {
            cluster: ctx.target.into(),
        });
    };
    let side = match record.stage {
        Stage::Discarding => ctx.s,
        _ => ctx.side(&record.cluster),
    };
    if let Some(holder) = side.resource.present() {
        let note = Note::normal(MOVING_NODE, plan.describe(ctx).join(" "));
        store(ctx, decision, holder, Some(record.as_ref()), Some(note));
    }
}

/// The move that has begun, with the resource that records it. A resync needs no steps, so it comes last.
fn current<'a>(ctx: &RequestContext<'a>) -> Option<(&'a DRBDResource, NodeMove)> {
    let resources = [ctx.s, ctx.t]
        .into_iter()
        .filter_map(|side| side.resource.present());
    let all = resources.filter_map(|it| Some((it, NodeMove::of(it)?)));
    all.min_by_key(|(_, record)| record.stage == Stage::Resyncing)
}

fn is_overdue(ctx: &RequestContext, record: &NodeMove) -> bool {
    ctx.now.duration_since(record.since) >= timeout(ctx, record)
}

/// How long a stage may take. A guest that is shutting down cannot be called back, so it gets its grace period.
fn timeout(ctx: &RequestContext, record: &NodeMove) -> SignedDuration {
    match ctx.side(&record.cluster).vmi.present() {
        Some(instance) if record.stage == Stage::Stopping => {
            let grace = SignedDuration::from_secs(vm::grace_seconds(&instance["spec"]));
            downtime::TIMEOUT.max(grace + downtime::AFTER_FAULT)
        }
        _ => downtime::TIMEOUT,
    }
}

/// Whether the replica can move on from a new node that does not work.
fn may_be_replaced(ctx: &RequestContext, record: &NodeMove) -> bool {
    let new = Some(record.to.node.as_str());
    let is_redirected = requested(&ctx.seen.request).map(named_node) == new
        && health::node(ctx.side(&record.cluster)) == new;
    match record.stage {
        Stage::Stopping | Stage::Discarding => false,
        Stage::Reattaching => is_redirected || is_overdue(ctx, record),
        Stage::Starting => is_redirected,
        Stage::Resyncing => true,
    }
}

fn node<'a>(side: &'a Side, name: &str) -> Option<&'a Node> {
    let site = side.site.present()?;
    site.nodes.iter().find(|node| node.name == name)
}

/// Writes or removes the record, but only as the resource's first edit. Otherwise that edit's write starts the next pass,
/// which decides again: it may begin an activity that excludes a move, and it comes before the steps that the record has
/// to follow, such as those that give the old volumes their reclaim policy back.
fn store(
    ctx: &RequestContext,
    decision: &mut Decision,
    holder: &DRBDResource,
    record: Option<&NodeMove>,
    note: Option<Note>,
) {
    let own = &holder.spec.cluster;
    if decision.writes_resource(own) {
        return;
    }
    decision.edit_resource(ctx, own, Basis::Everything, |desired| {
        desired.spec.node_move = record.cloned().map(Box::new);
        if let Some(record) = record.filter(|it| it.cluster == *own) {
            // The schema lets nodeName change to this alone.
            desired.spec.node_hint = Some(record.to.node.clone());
        }
    });
    decision.notes.extend(note);
}

fn enter(
    ctx: &RequestContext,
    decision: &mut Decision,
    holder: &DRBDResource,
    record: &NodeMove,
    stage: Stage,
) {
    let next = NodeMove {
        stage,
        since: ctx.now,
        // It says nothing of what the VM writes from now on.
        up_to_date_at: record.up_to_date_at.filter(|_| stage != Stage::Starting),
        ..record.clone()
    };
    store(ctx, decision, holder, Some(&next), None);
}

fn finish(ctx: &RequestContext, decision: &mut Decision, holder: &DRBDResource, record: &NodeMove) {
    let side = ctx.side(&record.cluster);
    let node = health::node(side).unwrap_or_default();
    let replica = format!("The replica of VM {} on {}", ctx.vm, record.cluster);
    let note = match record.rolls_back || side.is_node_lost() || node == record.from.node {
        true => Note::warning("NodeMoveFailed", format!("{replica} stays on node {node}.")),
        false => Note::normal("NodeMoved", format!("{replica} has moved to node {node}.")),
    };
    store(ctx, decision, holder, None, Some(note));
}

/// Sets the condition, and names the move as the cause of what it disturbs.
fn report(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &mut Health,
    record: &NodeMove,
    state: &str,
) {
    const EXPECTED: [&str; 4] = [
        condition::PEER_DISCONNECTED,
        condition::NOT_PRIMARY,
        condition::RESOURCE_MISSING,
        health::BEING_DELETED,
    ];
    let back = if record.rolls_back { " back" } else { "" };
    let fact = format!(
        "replica on {} is moving{back} to node {}",
        record.cluster, record.to.node
    );
    let reason = format!("{:?}", record.stage);
    ctx.set(
        decision,
        MOVING_NODE,
        Truth::True,
        &reason,
        format!("The {fact}. {state}."),
    );
    let is_expected = health
        .trouble
        .as_ref()
        .is_none_or(|it| EXPECTED.contains(&it.reason));
    if is_expected && record.stage != Stage::Resyncing {
        health.trouble = Some(Degradation {
            reason: MOVING_NODE,
            cause: ctx.about_resource(&record.cluster, format!("the {fact}")),
            advice: state.into(),
        });
    }
}
