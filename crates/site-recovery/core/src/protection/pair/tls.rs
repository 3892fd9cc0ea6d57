//! TLS for a pair: when its two sides are ordered to switch, and the condition `Encrypted`.
//!
//! A new pair is encrypted from its first byte, unless its policy has `spec.tls: false`. A pair that runs in clear text
//! must disconnect to switch. So the agents first report whether their nodes can use TLS, and the order waits for its turn
//! and for whatever needs the connection. If the first handshake does not succeed, the order is taken back: a new default
//! must not end replication. Once a pair has connected with TLS, only `spec.tls: false` ends it.

use farshore_common::conditions::{self, Truth};
use farshore_common::doubt::{self, Doubt};
use farshore_common::{Problem, meta};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations;
use jiff::SignedDuration;

use super::health;
use super::turn::Work;
use crate::activity::Activity;
use crate::drbd::options::Options;
use crate::drbd::verification::differing;
use crate::protection::context::RequestContext;
use crate::protection::{Decision, Observed, Side};

/// Reason of `Encrypted` while the switch waits for something that ends by itself.
const WAITING: &str = "Waiting";
/// How long a running pair gets to connect with TLS. DRBD tries every ten seconds.
const FIRST_HANDSHAKE: SignedDuration = SignedDuration::from_mins(2);
/// When it tries again. Each attempt leaves the VM with one copy.
const NEXT_ATTEMPT: SignedDuration = SignedDuration::from_hours(24);

/// A reason of `Encrypted`, and its message.
type Wait = (&'static str, Problem);

fn is_ordered(resource: &DRBDResource) -> bool {
    resource.spec.options.tls
}

fn is_wanted(seen: &Observed) -> bool {
    seen.policy()
        .is_none_or(|policy| policy.spec.tls != Some(false))
}

/// What both sides are to be ordered.
fn should_encrypt(ctx: &RequestContext) -> bool {
    is_wanted(ctx.seen) && !has_failed(ctx)
}

fn is_due(ctx: &RequestContext) -> bool {
    let order = should_encrypt(ctx);
    ctx.resources().any(|it| is_ordered(it) != order)
}

fn is_connected(ctx: &RequestContext) -> bool {
    [ctx.s, ctx.t].iter().all(|side| {
        side.status()
            .is_some_and(|it| it.connection_state == Some(ConnectionState::Connected))
    })
}

fn is_connected_with_tls(ctx: &RequestContext) -> bool {
    is_connected(ctx) && ctx.resources().all(|it| encrypts(it) == Some(true))
}

/// For how long `Encrypted` has had this reason.
fn reported_for(ctx: &RequestContext, reason: &str) -> Option<SignedDuration> {
    let found = ctx.seen.request.condition(condition::ENCRYPTED)?;
    (found.reason == reason).then(|| ctx.now.duration_since(found.last_transition_time.0))
}

/// Whether a pair that ran in clear text has not connected with TLS, and is not to try now.
fn has_failed(ctx: &RequestContext) -> bool {
    if let Some(time) = reported_for(ctx, condition::TURNING_ON) {
        return time >= FIRST_HANDSHAKE && !is_connected(ctx);
    }
    let Some(time) = reported_for(ctx, condition::SWITCH_FAILED) else {
        return false;
    };
    let request = &ctx.seen.request.metadata;
    !is_connected_with_tls(ctx)
        && (time < NEXT_ATTEMPT || doubt::is_accepted(request, doubt::Kind::ClearText, ""))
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
    options.check_tls = is_wanted(ctx.seen);
    let peer = peer.resource.present();
    options.tls = peer.map_or(options.check_tls, is_ordered);
}

/// The options of a side that exists.
pub(super) fn set_options(ctx: &RequestContext, options: &mut Options) {
    options.check_tls = is_wanted(ctx.seen);
    let order = should_encrypt(ctx);
    if options.tls != order && wait(ctx).is_none() {
        options.tls = order;
    }
}

/// Whether a switch lacks nothing but its turn.
pub(crate) fn awaits_turn(ctx: &RequestContext) -> bool {
    is_due(ctx) && wait(ctx).is_some_and(|(reason, _)| reason == condition::WAITING_FOR_TURN)
}

/// Whether a switch is ordered now, or a kernel has yet to follow one.
pub(crate) fn is_switching(ctx: &RequestContext) -> bool {
    let lags = |it: &DRBDResource| encrypts(it) == Some(!is_ordered(it));
    ctx.resources().any(lags) || is_due(ctx) && wait(ctx).is_none()
}

/// Why the pair cannot have the TLS that it is to have, as sentences that name each node.
pub(crate) fn unready_nodes(ctx: &RequestContext) -> Option<String> {
    if !should_encrypt(ctx) {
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
    let turns_on = should_encrypt(ctx);
    let fact = if turns_on {
        "TLS is not turned on yet"
    } else {
        "TLS is not turned off yet"
    };
    let waits = |reason, cause: String| Some((reason, Problem::new(fact, cause)));
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    // The other site may never return, and a failover needs these disks.
    if !turns_on && sides.iter().any(|it| is_down_for_tls(it.1)) {
        return None;
    }
    if let Some((cluster, _)) = sides.iter().find(|it| it.1.resource.present().is_none()) {
        // A staged source is alone until it has measured its disks.
        if !turns_on && ctx.s.options().staged && ctx.t.resource.is_absent() {
            return None;
        }
        return waits(WAITING, format!("the replica on {cluster} is unavailable"));
    }
    // One side has its order, and they cannot connect before the other has.
    if ctx.s.options().tls != ctx.t.options().tls {
        return None;
    }
    // A kernel whose agent went down before the switch still waits for its peer in clear text.
    if has_failed(ctx) && !is_connected(ctx) {
        return None;
    }
    if let Some((cluster, _)) = sides.iter().find(|it| health::is_agent_down(it.1)) {
        return waits(WAITING, format!("the node agent on {cluster} is down"));
    }
    if let Some(nodes) = unready_nodes(ctx) {
        let problem = Problem::new(fact, "a node is not ready for TLS").advise(nodes);
        return Some((resource_condition::TLS_NOT_READY, problem));
    }
    if ctx.s.options().staged {
        return None;
    }
    if let Some(cause) = connection_in_use(ctx, turns_on) {
        return waits(WAITING, cause);
    }
    // While strict mode is about to return, as after a failover, the owner has not allowed one copy either.
    let is_strict = turns_on && ctx.seen.is_strict() && !ctx.allows_single_site();
    if is_strict || ctx.resources().any(|it| it.spec.options.strict) {
        let problem = Problem::new(
            fact,
            "strict mode would freeze the VM while its replicas reconnect",
        )
        .advise(
            "Allow writes with one copy for that time, with the annotation allow-single-site. They are lost if their site fails meanwhile",
        )
        .run(ctx.annotate_command(annotations::ALLOW_SINGLE_SITE, "true"));
        return Some(("StrictMode", problem));
    }
    let has_turn = Work::TlsSwitch.is_done_by(&ctx.seen.request, ctx.now)
        || Work::TlsSwitch.has_free_turn(ctx.seen);
    if is_connected(ctx) && !has_turn {
        let cause = "only a few VMs switch at a time".into();
        return waits(condition::WAITING_FOR_TURN, cause);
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

/// Why the replicas must not switch now. Those that are disconnected may always leave TLS, because that may be what lets
/// them connect. TLS begins only in sync, where a handshake that fails can be told from a link that is down.
fn connection_in_use(ctx: &RequestContext, turns_on: bool) -> Option<String> {
    let disk = |side: &Side| side.status().and_then(|it| it.disk_state);
    // The agent does not reconnect a Primary without a disk.
    let is_primary = (ctx.s.status()).is_some_and(|it| it.role == Some(Role::Primary));
    if is_primary && disk(ctx.s) == Some(DiskState::Diskless) {
        return Some(format!("a disk on {} has failed", ctx.source));
    }
    if !is_connected(ctx) {
        return turns_on.then(|| "the replicas are disconnected".into());
    }
    if disk(ctx.s) != Some(DiskState::UpToDate) {
        return Some(format!("the disks on {} are not UpToDate", ctx.source));
    }
    if turns_on && disk(ctx.t) != Some(DiskState::UpToDate) {
        return Some(format!("the disks on {} are not UpToDate", ctx.target));
    }
    // They would not reconnect before you have chosen the data to keep.
    if differing(ctx.resources()).is_some() {
        return Some("the replicas differ".into());
    }
    // A new disk waits for the same activities: those that change the pair or hold its replication.
    ctx.blocker(Activity::AddDisk).map(|it| it.cause())
}

/// Why the pair does not have what its policy asks for.
fn obstacle(ctx: &RequestContext) -> Option<Wait> {
    if is_wanted(ctx.seen) && has_failed(ctx) {
        let problem = Problem::new(
            "TLS could not be turned on",
            "the replicas did not connect with TLS within two minutes",
        )
        .advise("Read the log of the container tlshd in the agents' pods")
        .advise("The switch is tried again after a day, unless you accept the doubt ClearText");
        return Some((condition::SWITCH_FAILED, problem));
    }
    if is_due(ctx) { wait(ctx) } else { None }
}

/// Adds the one setting for clear text to a problem.
pub(crate) fn offer_clear_text(ctx: &RequestContext, problem: Problem) -> Problem {
    let Some(policy) = ctx.policy.map(|it| meta::name(&it.metadata)) else {
        return problem;
    };
    problem
        .advise(format!(
            "To replicate in clear text, which anyone on the link can read, set spec.tls: false in DRBDReplicationPolicy {policy}"
        ))
        .run(format!(
            r#"kubectl -n {} patch drbdreplicationpolicy {policy} --type=merge -p '{{"spec":{{"tls":false}}}}'"#,
            ctx.namespace()
        ))
}

/// The doubt of a pair that stays in clear text without its owner's choice. One that is next in line has none.
pub(crate) fn clear_text_doubt(ctx: &RequestContext) -> Option<Doubt> {
    let (reason, mut problem) = obstacle(ctx)?;
    let is_in_line =
        [condition::WAITING_FOR_TURN, condition::WAITING_FOR_WITNESS].contains(&reason);
    if is_in_line || !is_wanted(ctx.seen) {
        return None;
    }
    problem.fact = "The disks cross the link in clear text".into();
    let problem = offer_clear_text(ctx, problem);
    Some(Doubt::new(doubt::Kind::ClearText, "", problem))
}

/// The risk of the opt-out, for the preview of a protection.
pub fn warning(seen: &Observed) -> Option<String> {
    (!is_wanted(seen)).then(|| {
        "the disks will cross the link in clear text, which anyone on it can read, because the policy has spec.tls: false".into()
    })
}

/// Whether a pair that has run in clear text gets its order now, or has yet to connect with it.
fn is_turning_on(ctx: &RequestContext) -> bool {
    if !should_encrypt(ctx) {
        return false;
    }
    if ctx.resources().any(is_ordered) {
        reported_for(ctx, condition::TURNING_ON).is_some() && !is_connected_with_tls(ctx)
    } else {
        is_connected(ctx) && wait(ctx).is_none()
    }
}

/// Keeps the condition.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision) {
    let kernels = Vec::from_iter(ctx.resources().filter_map(encrypts));
    if !is_wanted(ctx.seen) && !is_due(ctx) && !kernels.contains(&true) {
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
    let (reason, message) = if is_turning_on(ctx) {
        let message = "Reconnecting the replicas with TLS.";
        (condition::TURNING_ON, message.into())
    } else if let Some((reason, problem)) = obstacle(ctx) {
        (reason, problem.to_string())
    } else if let Some(nodes) = unready_nodes(ctx) {
        let message = format!("The replicas cannot make a new connection. {nodes}");
        (resource_condition::TLS_NOT_READY, message)
    } else if is_switching(ctx) {
        let how = if is_wanted(ctx.seen) {
            "with"
        } else {
            "without"
        };
        let message = format!("Reconnecting the replicas {how} TLS.");
        (condition::SWITCHING, message)
    } else if kernels.is_empty() {
        ("DeviceNotUp", "No node reports a DRBD device.".into())
    } else {
        (condition::TLS, "The replicas connect only with TLS.".into())
    };
    // A turn and a first handshake are timed from their reason, and not from the last change of the status.
    if reported_for(ctx, reason).is_none() {
        conditions::remove(&mut decision.status.conditions, condition::ENCRYPTED);
    }
    // No event tells of a free turn, or of a handshake that has failed.
    if [condition::WAITING_FOR_TURN, condition::TURNING_ON].contains(&reason) {
        let soon = crate::protection::WAITING;
        decision.requeue = Some(decision.requeue.map_or(soon, |it| it.min(soon)));
    }
    ctx.set(decision, condition::ENCRYPTED, truth, reason, message);
}
