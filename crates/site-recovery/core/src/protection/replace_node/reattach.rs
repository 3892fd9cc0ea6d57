//! A replica moves with its claims. It keeps its DRBDResource, whose UID is in DRBD's metadata, so nothing is copied.
//!
//! The role is read in every pass: an unplanned failover can change it at any stage.

use farshore_common::Note;
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{DRBDResource, names};
use serde_json::Value;

use super::{enter, finish, is_overdue, node, store};
use crate::drbd::node_move::{self, NodeMove, Stage};
use crate::placement::{Node, OUT_OF_SERVICE};
use crate::protection::context::RequestContext;
use crate::protection::manifest::blueprint::pin_node;
use crate::protection::pair::{health, state};
use crate::protection::{Basis, Decision, Step, downtime, roles};
use crate::{run_state, vm};

/// Takes the next step. Returns what is happening, as a sentence.
pub(super) fn advance(
    ctx: &RequestContext,
    decision: &mut Decision,
    resource: &DRBDResource,
    record: &NodeMove,
    epoch: i64,
) -> String {
    let (side, is_primary) = (ctx.side(&record.cluster), record.cluster == ctx.source);
    if side.unknown().is_some() || side.site.present().is_none() {
        return format!("Cluster {} is unreachable", record.cluster);
    }
    let bound = health::node(side).unwrap_or_default();
    let (has_arrived, is_off) = (
        bound == record.to.node,
        node(side, bound).is_some_and(Node::is_off),
    );
    let is_written = update_vm(ctx, decision, record, has_arrived);
    let (is_done, doing) = match record.stage {
        Stage::Stopping => (
            has_arrived || side.vmi.is_absent(),
            "Stopping the VM".to_owned(),
        ),
        Stage::Starting => (
            !is_primary || has_started(ctx, record),
            "Starting the VM".to_owned(),
        ),
        _ if has_arrived => (
            is_up(ctx, resource, record, epoch),
            "Attaching the disks and connecting to the peer".to_owned(),
        ),
        _ => (false, format!("Detaching the disks from node {bound}")),
    };
    // From here on, such a standby is like any other whose node is lost or drained.
    let is_given_up = !is_primary
        && (side.is_node_lost() && (has_arrived || !is_off) || has_arrived && record.rolls_back);
    let can_return = !record.rolls_back && node(side, &record.from.node).is_some_and(|it| it.ready);
    if is_written && is_given_up {
        finish(ctx, decision, resource, record);
    } else if is_written && is_done {
        match record.stage {
            Stage::Stopping => enter(ctx, decision, resource, record, Stage::Reattaching),
            Stage::Reattaching if is_primary => {
                enter(ctx, decision, resource, record, Stage::Starting)
            }
            _ => finish(ctx, decision, resource, record),
        }
    } else if is_off && node_move::destination(resource).is_some() {
        release_for_agent(ctx, decision, resource);
    } else if is_overdue(ctx, record) && can_return && (!is_done || ctx.seen.trouble.is_some()) {
        roll_back(ctx, decision, resource, record, &doing);
    } else if is_overdue(ctx, record) && record.stage == Stage::Starting && is_written {
        // The disks are ready, and the VM's own status has the cause.
        finish(ctx, decision, resource, record);
    }
    match node(side, bound) {
        _ if side.is_node_lost() && !is_off => format!(
            "Node {bound} is not reporting. Bring it back, or power it off and give it the taint {OUT_OF_SERVICE}"
        ),
        Some(found) if has_arrived && found.cordoned => {
            format!("Node {bound} is cordoned. Uncordon it")
        }
        _ if has_arrived && !can_return && is_overdue(ctx, record) => {
            format!("{doing} timed out. To redirect the move, replace node {bound}")
        }
        _ if is_primary || record.stage == Stage::Reattaching => doing,
        _ => "The VM keeps running".into(),
    }
}

/// Stops, pins or releases the VM of the moving side. Returns whether it is as the stage needs it already.
fn update_vm(
    ctx: &RequestContext,
    decision: &mut Decision,
    record: &NodeMove,
    has_arrived: bool,
) -> bool {
    let side = ctx.side(&record.cluster);
    let Some(old) = side.vm.present() else {
        return true;
    };
    let is_grouped = side.mirrored.present() == Some(&true);
    let edit = |new: &mut Value| {
        if has_arrived {
            pin_node(new, &record.to.hostname);
        }
        match (
            record.cluster == ctx.source,
            record.stage == Stage::Starting,
        ) {
            (true, false) => downtime::hold(new, ctx.guest()),
            (true, true) if !is_grouped => downtime::release(new, ctx.guest()),
            // Only its group knows whether it may run now.
            _ => vm::annotate(new, annotations::RESTART, None),
        }
    };
    let why = ("move it to another node", Basis::Everything);
    decision.edit_vm(ctx, &record.cluster, why, edit);
    // The desired VM may have the edit from another, which is not written yet either.
    let mut new = old.clone();
    edit(&mut new);
    new == *old
}

/// Whether the new node serves the disks. Until its agent reports, the status is the old node's.
fn is_up(ctx: &RequestContext, resource: &DRBDResource, record: &NodeMove, epoch: i64) -> bool {
    let side = ctx.side(&record.cluster);
    let Some(status) = side
        .status()
        .filter(|it| it.observed_generation == resource.metadata.generation)
    else {
        return false;
    };
    let has_role = match record.cluster == ctx.source {
        true => roles::has(resource, Role::Primary, epoch),
        false => status.connection_state == Some(ConnectionState::Connected),
    };
    // Without the label on the new frontend, KubeVirt would give the VM an empty TPM.
    let labels = state::use_replicated(ctx, &record.cluster, ctx.seen.request.volumes());
    has_role && health::frontend_ready(side) && labels.is_some_and(|steps| steps.is_empty())
}

/// Whether the VM runs, or is off by the choice of its owner or its group.
fn has_started(ctx: &RequestContext, record: &NodeMove) -> bool {
    let group_had_time = ctx.now.duration_since(record.since) >= downtime::AFTER_FAULT;
    let stays_off = |machine: &Value| {
        !run_state::wants_running(machine, ctx.guest()) || vm::is_halted(machine) && group_had_time
    };
    ctx.s.runs() || ctx.s.vm.present().is_none_or(stays_off)
}

/// Does in the API what the agent of a node that is off cannot do.
fn release_for_agent(ctx: &RequestContext, decision: &mut Decision, resource: &DRBDResource) {
    if node_move::released_for(resource).is_some() {
        return;
    }
    let cluster = &resource.spec.cluster;
    for volume in resource.spec.all_volumes() {
        let name = names::frontend_pvc(&volume.pvc_name);
        // One without an owner is not the agent's.
        if ctx
            .side(cluster)
            .claim(&name)
            .is_some_and(|it| it.metadata.owner_references.is_some())
        {
            decision.steps.push(Step::DeletePvc {
                cluster: cluster.clone(),
                name,
            });
        }
    }
    decision.steps.push(Step::Release {
        cluster: cluster.clone(),
    });
}

fn roll_back(
    ctx: &RequestContext,
    decision: &mut Decision,
    resource: &DRBDResource,
    record: &NodeMove,
    doing: &str,
) {
    let back = record.reversed(Stage::Stopping, ctx.now);
    let fault = health::fault(&record.cluster, ctx.side(&record.cluster));
    let cause = fault.map_or_else(String::new, |it| format!(": {}", it.cause));
    let message = format!(
        "{doing} timed out{cause}. The replica of VM {} returns to node {}.",
        ctx.vm, back.to.node
    );
    // A write to the VM that keeps failing must not hold this up.
    decision
        .steps
        .retain(|step| !matches!(step, Step::PatchVm { .. }));
    store(
        ctx,
        decision,
        resource,
        Some(&back),
        Some(Note::warning("NodeMoveRolledBack", message)),
    );
}
