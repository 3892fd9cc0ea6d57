//! A node that holds one side of a pair and is not reporting. If it returns, DRBD resyncs what it missed. Only the user
//! knows that it will not: the annotation `replace-node` then replaces a standby's node. It names the node, so that it
//! never applies to the next one. A lost source is first failed over, and is the standby then.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Note, Problem, Seen};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use kube::ResourceExt;

use super::context::RequestContext;
use super::health::{self, Health};
use super::{Decision, STANDBY_NODE_LOST, Step, roles};
use crate::refs;

/// Tells of lost nodes, and gives the standby up whose node a person has given up.
pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision, health: &Health, epoch: i64) {
    let named = ctx
        .seen
        .request
        .annotations()
        .get(annotations::REPLACE_NODE);
    let standby = health::node(ctx.t);
    if let Some(named) = named
        && ctx.t.resource.unknown().is_none()
    {
        let held = standby == Some(named.as_str());
        // After a split brain the copy holds what nobody else has.
        let undecided = health.split_brain && ctx.keeps().as_deref() != Some(ctx.source);
        let is_back = !ctx.t.node_lost && health.connected == Some(true);
        if let Some(standby) = standby.filter(|_| !held) {
            // Replaced, or never the standby's: a choice is for one node.
            let next = if health::node(ctx.s) == Some(named.as_str()) {
                format!(
                    "; node {named} runs the VM on {}, so fail over its group first",
                    ctx.source
                )
            } else {
                String::new()
            };
            let why = format!("the standby is on node {standby}, not on {named}{next}");
            forget(decision, &why);
        } else if held && undecided {
            let why = format!(
                "the VM is in split brain, and node {named} holds data that exists nowhere else. Choose which data to keep first"
            );
            forget(decision, &why);
        } else if held && is_back {
            // And for one loss: the next one may be over soon.
            let why = format!(
                "the replica on node {named} is connected. Set it again if the node is lost and the request is Degraded"
            );
            forget(decision, &why);
        } else if held && lacks_ports(ctx, named) {
            let why = format!(
                "every other node of cluster {} uses one of the VM's ports. Add a node, then set it again",
                ctx.target
            );
            forget(decision, &why);
        } else if held
            && ctx.t.node_lost
            && !matches!(ctx.t.site, Some(Seen::Unknown(_)))
            && roles::seen(&ctx.s.resource, Role::Primary, epoch)
        {
            decision.steps.push(Step::Abandon {
                cluster: ctx.target.into(),
            });
        }
    }
    report(ctx, decision, named.map(String::as_str));
}

/// Whether the VM shares ports, and no other node with an agent has them free. Its replica would be discarded for nothing.
fn lacks_ports(ctx: &RequestContext, lost: &str) -> bool {
    let Some(site) = ctx.t.site.as_ref().and_then(Seen::present) else {
        return false;
    };
    let is_own = |port: &i32| ctx.seen.request.all_volumes().any(|v| v.port == *port);
    let sharing = site.placed.iter().filter(|vm| vm.ports.iter().any(is_own));
    let taken = Vec::from_iter(sharing.map(|vm| &vm.node));
    let mut others = site
        .nodes
        .iter()
        .filter(|node| node.agent && node.name != lost);
    !taken.is_empty() && others.all(|node| taken.contains(&&node.name))
}

/// Takes the choice off the request, and says why.
fn forget(decision: &mut Decision, why: &str) {
    decision.steps.push(Step::Forget {
        annotation: annotations::REPLACE_NODE,
    });
    let message = format!(
        "Removed the annotation {}: {why}.",
        annotations::REPLACE_NODE
    );
    decision
        .notes
        .push(Note::normal("ReplaceNodeForgotten", message));
}

fn report(ctx: &RequestContext, decision: &mut Decision, named: Option<&str>) {
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let lost = sides.into_iter().find_map(|(cluster, side)| {
        Some((cluster, health::node(side).filter(|_| side.node_lost)?))
    });
    let type_ = condition::NODE_LOST;
    let Some((cluster, node)) = lost else {
        if sides
            .iter()
            .all(|(_, side)| side.resource.unknown().is_none())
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
            "Bring the node back, or use an unplanned failover to {}",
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
                problem.advise("Its replica is being discarded and fully resynced on another node")
            }
            false => problem
                .advise("It resyncs when the node is back. If the node is permanently lost, you can discard its replica and resync on another node")
                .run(ctx.annotate_command(annotations::REPLACE_NODE, node)),
        }
    };
    ctx.wait(decision, (type_, Truth::True, "NodeNotReady"), problem);
}
