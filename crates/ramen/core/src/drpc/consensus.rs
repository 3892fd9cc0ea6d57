//! Consensus of a global group: its applications fail over or relocate together, or not at all.
//!
//! All must ask for the same, and then all must be able to: one that went ahead alone would be stopped until the last one
//! follows. In a failover, a member that cannot start still has its volumes promoted with those of the others. A DRPC that is
//! being deleted has no vote, since it stays until the whole group is deleted.

use farshore_common::Problem;
use farshore_common::meta::path;
use farshore_common::text::shell;
use farshore_common::words::list_by;
use farshore_ramen_api::conditions::{CONSENT_NEEDED, GLOBAL_ACTION, READY_TO_MOVE};
use farshore_ramen_api::drpc::{Phase, Progression, Stage};
use farshore_ramen_api::meta::annotations::ACCEPT_DATA_LOSS;
use farshore_ramen_api::{Action, DRPlacementControl};
use serde_json::json;

use super::{Observed, Outcome, Pass, blocked, describe_action, underway};
use crate::report::holds;

/// What one DRPC of a group needs to know of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// `namespace/name`.
    pub path: String,
    /// Its action; a dry run is none.
    pub action: Option<Action>,
    /// Whether it has `spec.dryRun`.
    pub dry_run: bool,
    /// The cluster that it asks for.
    pub target: String,
    /// Whether it is being deleted.
    pub deleted: bool,
    /// Whether it has said that it can do what it asks for.
    pub ready: bool,
    /// Whether it waits for the user to accept a loss.
    pub needs_consent: bool,
    /// The cluster that it has promoted last.
    pub primary: Option<String>,
    /// Whether a relocation is taking it away from there.
    pub vacating: bool,
    /// The cluster on which its application last ran.
    pub placed: Option<String>,
}

impl From<&DRPlacementControl> for Peer {
    fn from(drpc: &DRPlacementControl) -> Self {
        let primary = drpc.primary();
        let returns_to = underway::returns_to(drpc);
        let asked = drpc.spec.action.filter(|_| !drpc.spec.dry_run);
        Self {
            path: path(&drpc.metadata),
            action: returns_to.map(|_| Action::Relocate).or(asked),
            dry_run: drpc.spec.dry_run,
            needs_consent: holds(drpc.conditions(), CONSENT_NEEDED, drpc.metadata.generation),
            target: returns_to.unwrap_or(drpc.spec.target()).into(),
            placed: underway::home(drpc).map(Into::into),
            deleted: drpc.metadata.deletion_timestamp.is_some(),
            ready: holds(drpc.conditions(), READY_TO_MOVE, drpc.metadata.generation),
            vacating: primary.is_some_and(|primary| primary.stage == Stage::Vacating),
            primary: primary.map(|primary| primary.cluster.clone()),
        }
    }
}

impl Peer {
    /// The command that takes this member further, when it holds up a failover to `target`.
    fn command(&self, target: &str) -> String {
        let (namespace, name) = self.path.split_once('/').unwrap_or_default();
        let kubectl = |verb: &str| format!("kubectl -n {namespace} {verb} drpc {name}");
        if self.action != Some(Action::Failover) || self.target != target {
            let mut spec = Action::Failover.spec(target);
            if self.dry_run {
                spec["dryRun"] = false.into();
            }
            let patch = json!({ "spec": spec });
            format!("{} --type=merge -p '{patch}'", kubectl("patch"))
        } else if self.needs_consent {
            let consent = format!("{ACCEPT_DATA_LOSS}={}", shell(target));
            format!("{} {consent}", kubectl("annotate"))
        } else {
            kubectl("describe")
        }
    }
}

/// What was said of another spec is no longer so, and must not keep an alert firing.
pub(super) fn forget_old(pass: &mut Pass) {
    let drpc = &pass.o.drpc;
    let is_idle = drpc.spec.action.is_none() && drpc.metadata.deletion_timestamp.is_none();
    for type_ in [GLOBAL_ACTION, READY_TO_MOVE] {
        if pass.report.current(type_).is_none() || is_idle {
            pass.report.remove(type_);
        }
    }
}

/// A DRPC that is where it wants to be holds up nobody.
pub(super) fn arrived(pass: &mut Pass) {
    if pass.o.group().is_some() && pass.o.drpc.spec.action.is_some() {
        pass.report.set(
            READY_TO_MOVE,
            true,
            "Ready",
            "This application does not block its group",
        );
    }
}

/// Neither does a deleted one whose PVCs are released.
pub(super) fn released(pass: &mut Pass) {
    if pass.o.group().is_some() && pass.o.drpc.metadata.deletion_timestamp.is_some() {
        pass.report
            .set(READY_TO_MOVE, true, "Released", "The PVCs are released");
    }
}

/// The other members that have a vote. A relocation that is under way needs none from those that are on its target.
fn voters(o: &Observed) -> impl Iterator<Item = &Peer> {
    let (own, spec) = (path(&o.drpc.metadata), &o.drpc.spec);
    let under_way = spec.action == Some(Action::Relocate) && underway::is_under_way(&o.drpc);
    o.peers.iter().filter(move |peer| {
        let is_there = !peer.vacating
            && peer.primary.as_deref() == Some(spec.target())
            && peer.placed == peer.primary;
        peer.path != own && !peer.deleted && !(under_way && is_there)
    })
}

fn dissenters(o: &Observed) -> impl Iterator<Item = &Peer> {
    let spec = &o.drpc.spec;
    voters(o).filter(move |peer| peer.action != spec.action || peer.target != spec.target())
}

/// Whether all members request the same.
pub(super) fn is_reached(o: &Observed) -> bool {
    o.group().is_none() || dissenters(o).next().is_none()
}

/// Whether another member is ready for the same action, and so would wait for this one.
pub(super) fn is_awaited(o: &Observed) -> bool {
    o.group().is_some() && is_reached(o) && voters(o).any(|peer| peer.ready)
}

/// Lets an action through that `own`, this application's checks, allow.
pub(super) fn check(pass: &mut Pass, action: Action, own: Outcome) -> Outcome {
    let o = pass.o;
    let Some(group) = o.group() else { return own };
    let target = o.drpc.spec.target();
    let pending: Vec<&Peer> = dissenters(o).collect();
    let names = list_by(&pending, |peer| peer.path.clone());
    let message = match pending.is_empty() {
        true => format!("Consensus reached for action {action}"),
        false => format!("Expected {action} to {target}, pending: {names}"),
    };
    pass.report
        .consensus(GLOBAL_ACTION, pending.is_empty(), message);
    match &own {
        Ok(()) => arrived(pass),
        Err(_) => pass.report.set(
            READY_TO_MOVE,
            false,
            "NotReady",
            "See the condition Available",
        ),
    }
    let begun = pass
        .status
        .primary
        .as_ref()
        .is_some_and(|primary| primary.stage == Stage::Vacating);
    let next = if begun {
        "This application is stopped or stopping, and stays down until then"
    } else {
        "This application is unchanged until then"
    };
    let held = |what: &str, by: String, first: &Peer| {
        let mut problem = Problem::new(what, by).advise(next);
        let command = match action {
            Action::Failover => first.command(target),
            Action::Relocate => format!("kubectl describe drglobalgroup {group}"),
        };
        if first.needs_consent && pending.is_empty() {
            problem = problem.advise(format!(
                "DRPC {} would lose data; read its condition {CONSENT_NEEDED} before you accept that",
                first.path
            ));
        }
        let problem = problem.run(command);
        let phase = if begun {
            Phase::Relocating
        } else {
            Phase::Initiating
        };
        let progression = Some(Progression::WaitOnGlobalAction);
        blocked(phase, progression, "Waiting", problem)
    };
    if let Some(first) = pending.first() {
        let wish = |peer: &&Peer| {
            format!(
                "DRPC {} wants {}",
                peer.path,
                describe_action(peer.action, &peer.target)
            )
        };
        return held(
            "Waiting for global action consensus",
            format!(
                "{} instead of {action} to {target}",
                list_by(&pending, wish)
            ),
            first,
        );
    }
    own?;
    // Until a deleted member has released its PVCs, the source expects its pods to stop with the group.
    let is_placed = (pass.status.primary.as_ref()).is_some_and(|it| it.stage == Stage::Placed);
    let deleted =
        (o.peers.iter()).filter(|it| it.deleted && is_placed && action == Action::Relocate);
    let unready: Vec<&Peer> = voters(o).chain(deleted).filter(|it| !it.ready).collect();
    // Once it is stopped, going on is the shorter way.
    if unready.is_empty() || (begun && action == Action::Relocate && pass.last_placed() != target) {
        return Ok(());
    }
    held(
        "Waiting for the group",
        format!(
            "DRPC {} is not ready for the action",
            list_by(&unready, |peer| peer.path.clone())
        ),
        unready[0],
    )
}
