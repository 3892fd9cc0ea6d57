//! A node that holds one side of a pair and is not reporting. If it returns, DRBD resyncs what it missed. Only the user
//! knows that it will not, and then has it [replaced](crate::protection::replace_node).

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Problem};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::annotations;

use crate::protection::context::RequestContext;
use crate::protection::pair::health;
use crate::protection::{Decision, STANDBY_NODE_LOST, replace_node};
use crate::refs;

/// Keeps the conditions `NodeLost` and `StandbyNodeLost`.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision) {
    let named = replace_node::requested(&ctx.seen.request);
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let lost = sides.into_iter().find_map(|(cluster, side)| {
        Some((cluster, health::node(side).filter(|_| side.is_node_lost())?))
    });
    let type_ = condition::NODE_LOST;
    let Some((cluster, node)) = lost else {
        // The group is unknown while this names the VM's own node, which must not outlast a failover from a lost site.
        let named_standby = ctx.seen.request.condition(STANDBY_NODE_LOST).is_some();
        if ctx.s.resource.unknown().is_none()
            && (!named_standby || ctx.t.resource.unknown().is_none())
        {
            conditions::remove(&mut decision.status.conditions, type_);
            conditions::remove(&mut decision.status.conditions, STANDBY_NODE_LOST);
        }
        return;
    };
    let cause = Cause::of(refs::node(cluster, node), "is not reporting");
    let problem = if cluster == ctx.source {
        conditions::remove(&mut decision.status.conditions, STANDBY_NODE_LOST);
        Problem::new("The VM has lost its node", cause).advise(format!(
            "Bring the node back, or use an unplanned failover to {}. If the node is off and another can attach its volumes, the taint node.kubernetes.io/out-of-service lets the VM move there",
            ctx.target
        ))
    } else {
        ctx.set(
            decision,
            STANDBY_NODE_LOST,
            Truth::True,
            "NodeNotReady",
            "See the condition NodeLost.",
        );
        let problem = Problem::new("The standby has lost its node", cause);
        match named == Some(node) {
            true => {
                problem.advise("Its replica is moving to another node")
            }
            false => problem
                .advise("It resyncs when the node is back. If the node is permanently lost, you can discard its replica and resync on another node")
                .run(ctx.annotate_command(annotations::REPLACE_NODE, node)),
        }
    };
    ctx.wait(decision, (type_, Truth::True, "NodeNotReady"), problem);
}
