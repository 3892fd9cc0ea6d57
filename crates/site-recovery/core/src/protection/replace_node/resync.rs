//! A standby on node-local storage is recreated on another node. Its old volumes outlast their claims until that is in sync.

use farshore_common::{Seen, words};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::{DiskState, Role};

use super::{current, enter, finish, store};
use crate::activity::Activity;
use crate::drbd::node_move::{NodeMove, Stage};
use crate::protection::context::RequestContext;
use crate::protection::pair::health::{self, Health};
use crate::protection::pair::{backing, marks, resource};
use crate::protection::{Decision, Step, roles};

/// Whether the VM can do without its standby.
pub(super) fn primary_has_the_data(ctx: &RequestContext, epoch: i64) -> bool {
    roles::seen(&ctx.s.resource, Role::Primary, epoch)
        && ctx.s.status().and_then(|it| it.disk_state) == Some(DiskState::UpToDate)
        && !ctx.s.is_node_lost()
        && !health::is_agent_down(ctx.s)
}

/// Gives a new standby the node of its move. None while it would still find the old claims.
pub(in crate::protection) fn direct_new_standby(
    ctx: &RequestContext,
    mut new: DRBDResource,
) -> Option<DRBDResource> {
    let record = ctx.s.resource.present().and_then(NodeMove::of);
    match record.filter(|it| it.cluster == ctx.target) {
        Some(record) if record.stage == Stage::Discarding => return None,
        Some(record) => new.spec.node_hint = Some(record.to.node),
        None => {}
    }
    Some(new)
}

/// Retains the volumes, and deletes the standby's DRBDResource, then its claims. Returns what is happening, as a sentence.
pub(super) fn discard(
    ctx: &RequestContext,
    decision: &mut Decision,
    holder: &DRBDResource,
    record: &NodeMove,
    epoch: i64,
) -> String {
    let doing = format!("Removing the replica from node {}", record.from.node);
    if record.cluster != ctx.target {
        // A failover has made it the primary.
        enter(ctx, decision, holder, record, Stage::Resyncing);
        return doing;
    }
    let is_suspended = match &ctx.seen.lock {
        Seen::Present(lock) => lock.suspends(Activity::MoveStandby),
        Seen::Absent => false,
        Seen::Unknown(_) => true,
    };
    if ctx.t.unknown().is_some() || is_suspended || !primary_has_the_data(ctx, epoch) {
        return "The move continues when both clusters are reachable, the primary is UpToDate and no failover runs".into();
    }
    let mut steps = marks::discard(ctx);
    if !steps.is_empty() {
        decision.steps.extend(steps);
        return doing;
    }
    if ctx.t.resource.is_absent() {
        let names = ctx.seen.request.all_volumes().map(|it| it.pvc.clone());
        let is_left = |name: &String| match ctx.t.pvcs.get(name) {
            Some(Seen::Present(claim)) => backing::made(ctx, claim),
            Some(Seen::Absent) => false,
            _ => true,
        };
        let left = Vec::from_iter(names.chain(ctx.s.plain_state_claim()).filter(is_left));
        if left.is_empty() {
            enter(ctx, decision, holder, record, Stage::Resyncing);
        }
        steps.extend(
            left.iter()
                .filter_map(|name| backing::delete(ctx, ctx.target, name)),
        );
    } else if ctx.t.is_node_lost() {
        steps.push(Step::Abandon {
            cluster: ctx.target.into(),
        });
    } else {
        steps.extend(resource::remove(ctx, ctx.target));
    }
    if !steps.is_empty() {
        set_reclaim_policy(decision, record, "Retain");
    }
    decision.steps.extend(steps);
    doing
}

/// Lets the old volumes go once there are two copies again. Returns what is happening, as a sentence.
pub(super) fn complete(
    ctx: &RequestContext,
    decision: &mut Decision,
    holder: &DRBDResource,
    record: &NodeMove,
    health: &Health,
) -> String {
    if health.in_sync {
        set_reclaim_policy(decision, record, "Delete");
        finish(ctx, decision, holder, record);
    }
    match Vec::from_iter(&record.retained).as_slice() {
        [] => "Resyncing".into(),
        kept => format!(
            "Its old PersistentVolumes ({}) are kept until the resync has ended",
            words::list(kept)
        ),
    }
}

/// Lets the old volumes go with the protection, unless they may still be needed. Returns whether that takes steps.
pub(in crate::protection) fn release_volumes(
    ctx: &RequestContext,
    decision: &mut Decision,
) -> bool {
    let epoch = roles::epoch_with(&ctx.seen.request, ctx.source);
    let are_spare = primary_has_the_data(ctx, epoch) && !ctx.keeps_standby();
    let found = current(ctx).filter(|(_, it)| are_spare && !it.retained.is_empty());
    if let Some((holder, record)) = &found {
        set_reclaim_policy(decision, record, "Delete");
        store(ctx, decision, holder, None, None);
    }
    found.is_some()
}

fn set_reclaim_policy(decision: &mut Decision, record: &NodeMove, policy: &'static str) {
    decision
        .steps
        .extend(record.retained.iter().map(|volume| Step::SetReclaimPolicy {
            cluster: record.cluster.clone(),
            volume: volume.clone(),
            policy,
        }));
}
