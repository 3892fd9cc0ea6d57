//! The value `Cancel`: a move returns to its old node, if that can still take the replica.

use farshore_common::Problem;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;

use super::{PRIMARY, STANDBY, current, node};
use crate::drbd::node_move::{NodeMove, Stage};
use crate::protection::context::RequestContext;

/// The record that takes the move back; the present one if it does so already.
pub(super) fn plan(ctx: &RequestContext) -> Result<NodeMove, Problem> {
    let fact = format!("Cannot cancel a move of VM {}", ctx.vm);
    let Some((_, record)) = current(ctx) else {
        return Err(Problem::new(fact, "none has begun on a reachable cluster"));
    };
    if record.rolls_back {
        return Ok(record);
    }
    let (side, old) = (ctx.side(&record.cluster), &record.from.node);
    if let Some(cause) = side.unknown() {
        return Err(ctx.unreachable(fact, &record.cluster, cause));
    }
    let is_intact = side
        .resource
        .present()
        .is_some_and(|it| it.metadata.deletion_timestamp.is_none());
    let cause = match record.stage {
        // That stage gives the volumes their reclaim policy back.
        Stage::Discarding if is_intact => return Ok(record.reversed(Stage::Resyncing, ctx.now)),
        Stage::Discarding | Stage::Resyncing => {
            format!("the replica on node {old} is already discarded")
        }
        _ if node(side, old).is_some_and(|it| it.ready) => {
            return Ok(record.reversed(Stage::Stopping, ctx.now));
        }
        _ => format!("node {old} is not Ready"),
    };
    let role = if record.cluster == ctx.source {
        PRIMARY
    } else {
        STANDBY
    };
    Err(Problem::new(fact, cause)
        .advise("You can redirect the move to another node")
        .run(ctx.annotate_command(REPLACE_NODE, &format!("{role}{}", record.to.node))))
}

/// What that record does.
pub(super) fn describe(ctx: &RequestContext, back: &NodeMove) -> String {
    format!(
        "The move is cancelled. The replica of VM {} returns to node {}.",
        ctx.vm, back.to.node
    )
}
