//! What a drained node needs to know from the hub: that a failover needs its disks, or that a strict VM does not.
//! The hub reports such a node in turn. A frozen primary learns in the same way that a failover is stopping its VM.

use farshore_common::conditions::{self, Truth};
use farshore_common::object;
use farshore_site_recovery_api::conditions::resource::NODE_DRAINED;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};

use crate::activity::Activity;
use crate::drbd::options::Options;
use crate::drbd::{is_drained, is_promoted, is_suspended, released};
use crate::placement::NODE_ELIGIBLE;
use crate::placement::reasons::NODE_CORDONED;
use crate::protection::context::{RequestContext, Which};
use crate::protection::pair::health;
use crate::protection::{Decision, Observed, Side, downtime, is_changing_roles};
use crate::run_state::{self, Guest};

const PRIMARY_DRAINED: &str = "PrimaryNodeDrained";
const STANDBY_DRAINED: &str = "StandbyNodeDrained";
const PRIMARY_CORDONED: &str = "PrimaryNodeCordoned";
const STANDBY_CORDONED: &str = "StandbyNodeCordoned";

/// The VM's node on this cluster, if that is cordoned. The VM is pinned to it, so it cannot start there.
pub fn cordoned_node<'a>(request: &'a ProtectionRequest, cluster: &str) -> Option<&'a str> {
    let types = if request.spec.source_cluster == cluster {
        [PRIMARY_CORDONED, PRIMARY_DRAINED]
    } else {
        [STANDBY_CORDONED, STANDBY_DRAINED]
    };
    types.into_iter().find_map(|it| request.condition(it))?;
    let node = request.status.as_ref()?.nodes.get(cluster)?;
    Some(node.as_str())
}

/// Whether the standby's disks have left their cordoned node.
pub fn is_standby_drained(request: &ProtectionRequest) -> bool {
    request.condition(STANDBY_DRAINED).is_some()
}

/// Whether only the primary's have. A planned failover attaches those again.
pub(crate) fn is_only_primary_drained(request: &ProtectionRequest) -> bool {
    request.condition(PRIMARY_DRAINED).is_some() && !is_standby_drained(request)
}

/// Keeps those conditions. Each exists only while it is known to be true.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision) {
    for (type_, side) in [(PRIMARY_DRAINED, ctx.s), (STANDBY_DRAINED, ctx.t)] {
        match health::node(side).filter(|_| side.resource.present().is_some_and(is_drained)) {
            Some(node) => {
                let message = format!("Node {node} is drained.");
                ctx.set(decision, type_, Truth::True, NODE_DRAINED, message);
            }
            None => conditions::remove(&mut decision.status.conditions, type_),
        }
    }
    for (type_, side) in [(PRIMARY_CORDONED, ctx.s), (STANDBY_CORDONED, ctx.t)] {
        let eligible = conditions::get(side.conditions(), NODE_ELIGIBLE);
        if eligible.is_some_and(|it| it.reason == NODE_CORDONED)
            && let Some(node) = health::node(side)
        {
            let message = format!("Node {node} is cordoned.");
            ctx.set(decision, type_, Truth::True, NODE_CORDONED, message);
        } else {
            conditions::remove(&mut decision.status.conditions, type_);
        }
    }
}

/// Whether the options depend on a failover, so that its progress must wake the request.
pub fn depends_on_failover(seen: &Observed) -> bool {
    let mut resources = seen.sides.values().filter_map(|it| it.resource.present());
    resources.any(|it| released(it).is_some() || it.spec.options.reattach)
        || is_strict_vm_off(seen)
        || seen.sides.values().any(is_frozen_in_shutdown)
}

fn is_frozen_in_shutdown(side: &Side) -> bool {
    side.resource.present().is_some_and(is_suspended)
        && side.vmi.present().is_some_and(object::is_deleted)
}

fn is_strict_vm_off(seen: &Observed) -> bool {
    let source = seen.sides.get(&seen.request.spec.source_cluster);
    seen.is_strict() && !is_changing_roles(&seen.request) && source.is_some_and(is_off)
}

fn is_off(side: &Side) -> bool {
    let machine = side.vm.present().filter(|_| side.vmi.unknown().is_none());
    machine.is_some_and(|machine| match Guest::of(side.vmi.present()) {
        _ if downtime::awaits_restart(machine) => false,
        Guest::Succeeded => !run_state::wants_running(machine, Guest::Succeeded),
        guest => run_state::is_at_rest(machine, guest),
    })
}

/// Sets `vm_off`, `power_off` and `reattach` of one side, once `strict` is decided.
pub(crate) fn set_options(
    ctx: &RequestContext,
    which: Which,
    live: &DRBDResource,
    options: &mut Options,
) {
    let holder = ctx.seen.lock.present().map(|it| it.activity);
    // A VM that a failover has stopped is about to start.
    options.vm_off = options.strict
        && which == Which::Target
        && is_strict_vm_off(ctx.seen)
        && (options.vm_off || ctx.seen.lock.is_absent());
    options.power_off = which == Which::Source
        && holder == Some(Activity::UnplannedFailover)
        && is_frozen_in_shutdown(ctx.s);
    let needs_disks = ctx
        .seen
        .lock
        .present()
        .is_some_and(|it| it.preempts(Activity::DrainPrimary));
    options.reattach = match options.reattach {
        // A promotion that has outlasted its failover still needs the peer.
        true => needs_disks || !ctx.s.resource.present().is_some_and(is_promoted),
        false => needs_disks && !options.strict && released(live).is_some(),
    };
}
