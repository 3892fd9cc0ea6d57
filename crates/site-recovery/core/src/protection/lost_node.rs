//! A node that holds one side of a pair and does not report. It may come back, and then DRBD copies what it missed;
//! nobody but a person knows that it will not. On the standby side they can have it replaced: the annotation
//! `replace-node` names the node, so that the next one is never meant by it. A lost source is left by a failover first,
//! and is the standby then.

use farshore_common::Note;
use farshore_common::conditions::{self, Truth};
use farshore_common::words::Wait;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;

use super::context::RequestContext;
use super::health::{self, Health};
use super::{Decision, Step, roles};

/// Tells of lost nodes, and gives the standby up whose node a person has given up.
pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision, health: &Health, epoch: i64) {
    let named = ctx
        .seen
        .request
        .metadata
        .annotations
        .as_ref()
        .and_then(|a| a.get(annotations::REPLACE_NODE));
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
                    ". Node {named} is the VM's own (cluster {}): move its group away first",
                    ctx.source
                )
            } else {
                String::new()
            };
            let why = format!("the standby is on node {standby}, not on {named}{next}");
            forget(decision, &why);
        } else if held && undecided {
            let why = format!(
                "both sides of the VM have written, and its copy on node {named} holds what nobody else has. Choose whose data is kept first"
            );
            forget(decision, &why);
        } else if held && is_back {
            // And for one loss: the next one may be over soon.
            let why = format!(
                "node {named} holds a connected copy. Set it again if the node is lost and the request is Degraded"
            );
            forget(decision, &why);
        } else if held && ctx.t.node_lost && roles::seen(&ctx.s.resource, Role::Primary, epoch) {
            decision.steps.push(Step::Abandon {
                cluster: ctx.target.into(),
            });
        }
    }
    tell(ctx, decision, named.map(String::as_str));
}

/// Takes the choice off the request, and says why.
fn forget(decision: &mut Decision, why: &str) {
    decision.steps.push(Step::Forget {
        annotation: annotations::REPLACE_NODE,
    });
    let message = format!(
        "annotation {} is taken off: {why}",
        annotations::REPLACE_NODE
    );
    decision
        .notes
        .push(Note::normal("ReplaceNodeForgotten", message));
}

fn tell(ctx: &RequestContext, decision: &mut Decision, named: Option<&str>) {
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
        }
        return;
    };
    let (namespace, request, vm) = (ctx.namespace(), ctx.request, &ctx.vm);
    let is_source = cluster == ctx.source;
    let next = match (is_source, named == Some(node)) {
        (true, _) => {
            "It goes on when the node is back; a FailoverRequest with failoverType unplanned starts its group on the other cluster"
        }
        (false, true) => {
            "Its disks are given up there and made anew on another node, and every block is copied again"
        }
        (false, false) => "When the node is back, what it missed is copied",
    };
    let command = if is_source || named == Some(node) {
        format!("kubectl --context {cluster} describe node {node}")
    } else {
        format!(
            "If it will not come back, have its disks made anew on another node: kubectl -n {namespace} annotate protectionrequest {request} {}={node}",
            annotations::REPLACE_NODE
        )
    };
    let side = if is_source {
        "VirtualMachine"
    } else {
        "the standby of VirtualMachine"
    };
    let told = Wait {
        what: format!("{side} {vm} has lost its node"),
        by: format!("Node {node} (cluster {cluster}) does not report"),
        since: None,
        next,
        command,
    };
    ctx.wait(decision, (type_, Truth::True, "NodeNotReady"), told);
}
