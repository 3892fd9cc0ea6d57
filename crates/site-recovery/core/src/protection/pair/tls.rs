//! TLS for a pair: when its two sides are ordered to switch, and the condition `Encrypted`.
//!
//! A switch disconnects the replicas. So the agents first report whether their nodes can use TLS, and the order waits
//! for whatever needs the connection. Only `spec.tls: false` ends TLS: a policy that was lost or restored does not.

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations;

use super::health;
use crate::activity::Activity;
use crate::drbd::options::Options;
use crate::protection::context::RequestContext;
use crate::protection::{Decision, Side};

/// Reason of `Encrypted` while the switch waits for something that ends by itself.
const WAITING: &str = "Waiting";

/// A reason of `Encrypted`, and its message.
type Wait = (&'static str, String);

fn is_ordered(resource: &DRBDResource) -> bool {
    Options::of(resource).tls
}

fn is_wanted(ctx: &RequestContext) -> bool {
    let policy = ctx.seen.tls;
    // A staged VM has encrypted nothing yet, and may be waiting for a node that cannot.
    policy.unwrap_or_else(|| !ctx.s.options().staged && ctx.resources().any(is_ordered))
}

fn is_due(ctx: &RequestContext) -> bool {
    let wanted = is_wanted(ctx);
    ctx.resources().any(|it| is_ordered(it) != wanted)
}

/// What the side's kernel does. None while it has no device.
fn encrypts(resource: &DRBDResource) -> Option<bool> {
    let all = resource
        .status
        .as_ref()
        .map_or(&[][..], |it| &it.conditions);
    let found = conditions::get(all, resource_condition::ENCRYPTED);
    match found.map(|it| it.status.as_str()) {
        Some("Unknown") => None,
        status => Some(status == Some("True")),
    }
}

/// The options of a new side, which must be able to connect to its peer.
pub(super) fn set_first_options(ctx: &RequestContext, peer: &Side, options: &mut Options) {
    options.check_tls = is_wanted(ctx);
    let peer = peer.resource.present();
    options.tls = peer.map_or(options.check_tls, is_ordered);
}

/// The options of a side that exists.
pub(super) fn set_options(ctx: &RequestContext, options: &mut Options) {
    let wanted = is_wanted(ctx);
    options.check_tls = wanted;
    if options.tls != wanted && wait(ctx).is_none() {
        options.tls = wanted;
    }
}

/// Whether a switch is ordered now, or a kernel has yet to follow one.
pub(crate) fn is_switching(ctx: &RequestContext) -> bool {
    let lags = |it: &DRBDResource| encrypts(it) == Some(!is_ordered(it));
    ctx.resources().any(lags) || is_due(ctx) && wait(ctx).is_none()
}

/// Why the pair cannot have the TLS that it is to have, as sentences that name each node.
pub(crate) fn unready_nodes(ctx: &RequestContext) -> Option<String> {
    if !is_wanted(ctx) {
        return None;
    }
    let unready = |(cluster, side): (&str, &Side)| {
        let resource = side.resource.present()?;
        match conditions::get(side.conditions(), resource_condition::TLS_READY) {
            Some(ready) if ready.status == "True" => None,
            Some(ready) => Some(ready.message.clone()),
            None => Some(format!(
                "The agent of node {} on {cluster} has not reported whether it can use TLS.",
                resource.spec.node_name.as_deref().unwrap_or("?")
            )),
        }
    };
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let all = Vec::from_iter(sides.into_iter().filter_map(unready));
    (!all.is_empty()).then(|| all.join(" "))
}

/// Whether a side's disks do not come up, because its node cannot use TLS.
fn is_down_for_tls(side: &Side) -> bool {
    let get = |type_| conditions::get(side.conditions(), type_);
    get(resource_condition::TLS_READY).is_some_and(|it| it.status == "False")
        && get(resource_condition::ENCRYPTED).is_some_and(|it| it.reason == "DeviceNotUp")
}

/// What a switch that is due waits for.
fn wait(ctx: &RequestContext) -> Option<Wait> {
    let waits = |reason, cause: String| Some((reason, format!("{}: {cause}.", fact(ctx))));
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    // The other site may never return, and a failover needs these disks.
    if !is_wanted(ctx) && sides.iter().any(|it| is_down_for_tls(it.1)) {
        return None;
    }
    if let Some((cluster, _)) = sides.iter().find(|it| it.1.resource.present().is_none()) {
        return waits(WAITING, format!("the replica on {cluster} is unavailable"));
    }
    // One side has its order, and they cannot connect before the other has.
    if ctx.s.options().tls != ctx.t.options().tls {
        return None;
    }
    if let Some((cluster, _)) = sides.iter().find(|it| health::is_agent_down(it.1)) {
        return waits(WAITING, format!("the node agent on {cluster} is down"));
    }
    if let Some(nodes) = unready_nodes(ctx) {
        let message = format!("Replication continues in clear text. {nodes}");
        return Some((resource_condition::TLS_NOT_READY, message));
    }
    if let Some(cause) = connection_in_use(ctx) {
        return waits(WAITING, cause);
    }
    if ctx.resources().any(|it| Options::of(it).strict) {
        let problem = Problem::new(
            fact(ctx),
            "strict mode would freeze the VM while its replicas reconnect",
        )
        .advise(
            "Allow writes with one copy for that time. They are lost if their site fails meanwhile",
        )
        .run(ctx.annotate_command(annotations::ALLOW_SINGLE_SITE, "true"));
        return Some(("StrictMode", problem.to_string()));
    }
    // Last, so that the witness is disarmed only for a switch that can begin.
    let has_quorum =
        |side: &Side| conditions::get(side.conditions(), resource_condition::STRICT_MODE).is_some();
    if !has_quorum(ctx.s) && !has_quorum(ctx.t) {
        None
    } else if ctx.seen.has_witness {
        let cause = "the witness is being disarmed".into();
        waits(condition::WAITING_FOR_WITNESS, cause)
    } else {
        waits(WAITING, "strict mode is being lifted".into())
    }
}

fn fact(ctx: &RequestContext) -> &'static str {
    match is_wanted(ctx) {
        true => "TLS is not turned on yet",
        false => "TLS is not turned off yet",
    }
}

/// Why the replicas must not disconnect now. Those that are disconnected wait for nothing, because the switch may be
/// what lets them connect.
fn connection_in_use(ctx: &RequestContext) -> Option<String> {
    let (source, target) = (ctx.s.status()?, ctx.t.status()?);
    // The agent does not reconnect a Primary without a disk.
    if source.role == Some(Role::Primary) && source.disk_state == Some(DiskState::Diskless) {
        return Some(format!("a disk on {} has failed", ctx.source));
    }
    if source.connection_state.min(target.connection_state) != Some(ConnectionState::Connected) {
        return None;
    }
    if source.disk_state != Some(DiskState::UpToDate) {
        return Some(format!("the disks on {} are not UpToDate", ctx.source));
    }
    // A new disk waits for the same activities: those that change the pair or hold its replication.
    ctx.blocker(Activity::AddDisk).map(|it| it.cause())
}

/// Keeps the condition.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision) {
    let kernels = Vec::from_iter(ctx.resources().filter_map(encrypts));
    if !is_wanted(ctx) && !is_due(ctx) && !kernels.contains(&true) {
        if [ctx.s, ctx.t]
            .iter()
            .all(|it| it.resource.unknown().is_none())
        {
            conditions::remove(&mut decision.status.conditions, condition::ENCRYPTED);
        }
        return;
    }
    let truth = match kernels.is_empty() {
        true => Truth::Unknown,
        false => Truth::from(!kernels.contains(&false)),
    };
    let (reason, message) = if let Some(wait) = is_due(ctx).then(|| wait(ctx)).flatten() {
        wait
    } else if let Some(nodes) = unready_nodes(ctx) {
        let message = format!("The replicas cannot make a new connection. {nodes}");
        (resource_condition::TLS_NOT_READY, message)
    } else if is_switching(ctx) {
        let how = if is_wanted(ctx) { "with" } else { "without" };
        let message = format!("Reconnecting the replicas {how} TLS.");
        (condition::SWITCHING, message)
    } else if kernels.is_empty() {
        ("DeviceNotUp", "No node reports a DRBD device.".into())
    } else if ctx.seen.tls.is_none() {
        let message = "The replicas connect only with TLS, although the policy has no spec.tls. Set it to true, or to false for clear text.";
        ("PolicyUnset", message.into())
    } else {
        (condition::TLS, "The replicas connect only with TLS.".into())
    };
    ctx.set(decision, condition::ENCRYPTED, truth, reason, message);
}
