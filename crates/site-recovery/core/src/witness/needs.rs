//! The facts `need` and `is_calm` of the witness's decision, which begins and ends terms by them.
//!
//! Nothing else judges these causes. `WitnessArmed` follows from the decision, and only quotes the cause that it was given.

use farshore_common::{Seen, conditions, meta, words};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::{request, resource};
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::drbd_resource::DRBDResourcePhase;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::witness::{OrderMode, reasons};
use farshore_site_recovery_witness::Term;
use farshore_site_recovery_witness::hub::{Need, Side};
use jiff::Timestamp;

use super::lost_node::{has_lost_node, is_off};
use super::observed::{Observed, Pair};
use crate::activity::{Activities, Activity, Lock, witness_need};
use crate::drbd::restore::Restore;
use crate::drbd::term;
use crate::replication::is_stale;

/// A need with its cause.
pub(super) struct Demand {
    pub need: Need,
    pub reason: &'static str,
    /// Sentences.
    pub message: String,
}

impl Demand {
    /// Whether its cause is something that is being done to the group, and no fault.
    pub fn is_activity(&self) -> bool {
        [reasons::ACTIVITY, reasons::HELD].contains(&self.reason)
    }
}

/// Whether the VM is still assigned to the term's primary site, and that is unreachable. No activity can go on there, and a
/// release would not reach it. So no activity ends the term then: the standby's report and the failover's own checks decide
/// what can start.
fn has_lost_site(seen: &Observed, pair: &Pair) -> bool {
    (seen.status()).is_some_and(|it| it.active_cluster == pair.primary.cluster)
        && pair.primary.side() == Side::Unreachable
}

fn unsupported(message: String) -> Option<Demand> {
    Some(Demand {
        need: Need::End,
        reason: reasons::NOT_SUPPORTED,
        message,
    })
}

fn changing(need: Need, message: String) -> Option<Demand> {
    Some(Demand {
        need,
        reason: reasons::ACTIVITY,
        message,
    })
}

/// The first of those that need the most. `requested` is the last term whose FailoverRequest this process has created.
pub(super) fn strongest(
    seen: &Observed,
    pairs: &[Pair],
    lock: Option<&Lock>,
    requested: Term,
    now: Timestamp,
) -> Option<Demand> {
    let lock = lock.cloned().map_or(Seen::Absent, Seen::Present);
    let of_pairs = pairs.iter().flat_map(|pair| {
        [
            of_data(pair),
            of_activities(seen, pair, &lock, now),
            of_requests(seen, pair, requested),
            of_agent(pair),
        ]
    });
    let all = [
        of_group(seen, pairs, lock.is_absent()),
        of_idle_members(seen, pairs),
    ]
    .into_iter()
    .chain(of_pairs)
    .flatten();
    all.reduce(|first, next| if next.need > first.need { next } else { first })
}

fn of_group(seen: &Observed, pairs: &[Pair], is_unlocked: bool) -> Option<Demand> {
    if seen.settings().is_none() {
        return changing(Need::End, "The witness is being removed.".into());
    }
    if let Some((cluster, _)) = seen.sites.iter().find(|(_, site)| site.is_hub) {
        return unsupported(format!(
            "The hub runs on {cluster}, and would be lost with it. A witness needs a hub in a third place."
        ));
    }
    if seen.members.is_empty() {
        let message = "No member is protected. See the condition MembersProtected.";
        return changing(Need::End, message.into());
    }
    let has_left = |it: &&Pair| it.request.is_none() && !has_lost_site(seen, it);
    if let Some(left) = pairs.iter().find(has_left) {
        return changing(Need::End, format!("VM {} has left the group.", left.vm));
    }
    let first = pairs.first()?.primary.cluster;
    pairs.iter().find(|it| it.primary.cluster != first)?;
    let mut message = String::from("The members are on both sites.");
    if is_unlocked && let Some(command) = join_command(seen) {
        message += &format!(" Join the group when you can afford the downtime. Run: {command}");
    }
    changing(Need::End, message)
}

/// A planned failover needs both sites.
fn join_command(seen: &Observed) -> Option<String> {
    let group = seen.group.as_ref()?;
    let active = group.status.as_ref()?.active_cluster.as_ref()?;
    if seen
        .sites
        .values()
        .any(|it| it.resources.unknown().is_some())
    {
        return None;
    }
    let mut sites = seen.sites.keys();
    let to = sites.find(|it| (*it != active) == group.is_mostly_away())?;
    Some(format!(
        "kubectl dr failover pg/{} -n {} --to {to} --wait",
        seen.name, seen.namespace
    ))
}

/// A member that is off and has lost its node causes no failover, and would keep the term open for good.
fn of_idle_members(seen: &Observed, pairs: &[Pair]) -> Option<Demand> {
    let is_cut = |it: &&Pair| it.is_cut();
    let first = pairs.iter().find(is_cut)?;
    let is_idle = |it: &Pair| is_off(seen, &it.vm) && has_lost_node(it);
    pairs.iter().filter(is_cut).all(is_idle).then(|| Demand {
        need: Need::End,
        reason: reasons::NOT_IN_SYNC,
        message: format!("VM {} is powered off, and has lost its node.", first.vm),
    })
}

/// Nothing would pause that guest before its successor starts.
fn of_agent(pair: &Pair) -> Option<Demand> {
    let down = pair.primary.resource.filter(|it| is_stale(it))?;
    Some(Demand {
        need: Need::OneCopy,
        reason: reasons::AGENT_DOWN,
        message: format!(
            "The agent of node {} on {} is down, so it could not pause VM {}.",
            down.spec.node_name.as_deref().unwrap_or_default(),
            pair.primary.cluster,
            pair.vm
        ),
    })
}

/// Why the standby may lack a write although DRBD has quorum.
fn of_data(pair: &Pair) -> Option<Demand> {
    let (vm, of) = (&pair.vm, pair.request?);
    let has = |type_, status| of.condition(type_).is_some_and(|it| it.status == status);
    let is_legacy = |it: &DRBDResource| {
        let status = it.status.as_ref();
        status.is_some_and(|it| conditions::is_true(&it.conditions, resource::LEGACY_MODULE))
    };
    let cause = if of.spec.replication_protocol != Protocol::C {
        "replicates asynchronously. A witness needs protocol C"
    } else if pair.resources().any(is_legacy) {
        "is on a node with DRBD 8.4, which has no quorum. A witness needs DRBD 9"
    } else if of.status.as_ref().is_some_and(|it| it.bypassed) {
        "has bypassed DRBD. See its ProtectionRequest"
    } else if has(request::UNREPLICATED_VOLUME, "True") || has(request::UNREPLICATED_STATE, "True")
    {
        "has a disk without a replica. See its ProtectionRequest"
    } else if has(request::REPLICAS_VERIFIED, "False") {
        "has replicas that differ. See its ProtectionRequest"
    } else {
        return None;
    };
    unsupported(format!("VM {vm} {cause}."))
}

fn of_activities(
    seen: &Observed,
    pair: &Pair,
    lock: &Seen<Lock>,
    now: Timestamp,
) -> Option<Demand> {
    if has_lost_site(seen, pair) {
        return None;
    }
    let (primary, standby) = (pair.primary.seen(), pair.standby.seen());
    let mut all = Activities::on_hub(lock, pair.request?, primary, standby, now);
    // Cloning a point changes no disk. The restore's lock disarms the witness once its checks have passed.
    let is_ordered =
        |it: &DRBDResource| Restore::active(it, now).is_some_and(|it| it.order().is_some());
    if !pair.resources().any(is_ordered) {
        all.remove(Activity::Restore);
    }
    let running = all.disarming()?;
    Some(Demand {
        need: witness_need(running.activity),
        reason: match running.activity {
            Activity::Point | Activity::Test => reasons::HELD,
            _ => reasons::ACTIVITY,
        },
        message: format!("VM {} disarms the witness: {}.", pair.vm, running.cause()),
    })
}

/// What cannot begin before the witness is disarmed.
fn of_requests(seen: &Observed, pair: &Pair, requested: Term) -> Option<Demand> {
    let vm = &pair.vm;
    if !pair.annotation(REPLACE_NODE).is_empty() {
        let message = format!("VM {vm} has the annotation replace-node.");
        return changing(witness_need(Activity::MoveStandby), message);
    }
    let encrypted = pair.request.and_then(|it| it.condition(request::ENCRYPTED));
    let switching = [
        request::WAITING_FOR_WITNESS,
        request::TURNING_ON,
        request::SWITCHING,
    ];
    if encrypted.is_some_and(|it| switching.contains(&&*it.reason)) {
        let message = format!("The replicas of VM {vm} reconnect to turn TLS on or off.");
        return changing(Need::OneCopy, message);
    }
    if let Some((name, Some(node))) = pair.standby.node()
        && crate::placement::Node::of(node).cordoned
    {
        let message = format!(
            "Node {name} on {}, which has the standby of VM {vm}, is cordoned. Uncordon it, or move the standby.",
            pair.standby.cluster
        );
        return changing(witness_need(Activity::DrainStandby), message);
    }
    let standby = pair.standby.resource?;
    // DRBD refuses to take down a standby that its primary needs for quorum.
    if standby.metadata.deletion_timestamp.is_some() {
        let message = format!("The standby of VM {vm} is being deleted.");
        return changing(Need::OneCopy, message);
    }
    let order = standby.spec.witness.as_ref()?;
    if order.mode != OrderMode::Enforce {
        return None;
    }
    // Once the sites are connected again, a later loss gets a term of its own, whatever became of this request.
    let mut failovers = seen.failovers.iter();
    if let Some(used) = failovers.find(|it| term::term_of(&it.metadata) == Some(order.term)) {
        let name = meta::name(&used.metadata);
        let message = format!("FailoverRequest {name} has used term {}.", order.term);
        return changing(Need::OneCopy, message);
    }
    if requested == order.term {
        let message = format!("The FailoverRequest of term {requested} was deleted.");
        return changing(Need::OneCopy, message);
    }
    seen.settings()
        .filter(|it| it.hold_down_seconds != order.hold_down_seconds)?;
    changing(Need::OneCopy, "The hold-down has changed.".into())
}

/// The VMs whose replicas are not known to be in sync in their roles, as a sentence.
pub(super) fn out_of_sync(pairs: &[Pair]) -> Option<String> {
    let is_in_sync = |it: &&DRBDResource| {
        let phase = it.status.as_ref().and_then(|it| it.phase);
        phase == Some(DRBDResourcePhase::Ready) && !is_stale(it) && term::replica(it).has_role
    };
    let behind = pairs
        .iter()
        .filter(|it| it.resources().filter(is_in_sync).count() < 2);
    let behind = Vec::from_iter(behind.map(|it| it.vm.to_string()));
    (!behind.is_empty()).then(|| {
        format!(
            "The replicas of VM {} are not in sync.",
            words::list(&behind)
        )
    })
}
