//! The failover of one workload by its own engine. Nothing here knows of recovery plans.

pub mod application;
pub mod group;
pub mod instance;

use farshore_site_recovery_api::VmRef;

use super::context::Context;
use super::proposal::{Blocker, BlockerKind, Proposal};
use crate::action::Action;
use crate::board::kind::Kind;
use crate::board::objects::id_of;
use crate::board::operations::{Sort, last_good};
use crate::board::rows::GapCause;

/// A failover, failback or relocation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Failover {
    /// Of a group, an instance, a group of instances, an application or a plan.
    pub id: String,
    /// None for its standby, or in a failback for the cluster where it began.
    pub to: Option<String>,
    /// The cluster that is left, if all of its workloads were asked for.
    pub from: Option<String>,
    pub unplanned: bool,
    /// Overrides a group's safety check. If unplanned, it also accepts the loss that a workload needs to start.
    pub force: bool,
    pub failback: bool,
    /// The members of a group that fail over alone. Empty for all.
    pub vms: Vec<VmRef>,
    /// Whether a group waits for another that blocks it.
    pub queue: bool,
    /// Of a group's failover.
    pub timeout_seconds: Option<i32>,
    /// Whether Testudo syncs once more after the source has stopped. None for its default.
    pub lossless: Option<bool>,
    pub reason: Option<String>,
    /// The generation of the plan that the user has seen.
    pub plan_generation: Option<i64>,
    /// Asks for no dry run, and sends what is not expected to complete.
    pub skip_preview: bool,
    /// Fails the workload over even if a recovery plan covers it.
    pub ignore_plans: bool,
    /// Lists each step of the engine, and of each VM, namespace or application, instead of a summary.
    pub detailed: bool,
}

impl Failover {
    /// The same as the user's next action.
    pub fn action(&self) -> Action {
        if self.failback && !self.unplanned && !self.force && self.vms.is_empty() {
            return Action::Failback {
                id: self.id.clone(),
            };
        }
        Action::Failover {
            id: self.id.clone(),
            to: self.to.clone(),
            unplanned: self.unplanned,
            force: self.force,
            vms: self.vms.iter().map(ToString::to_string).collect(),
            failback: self.failback,
            ignore_plans: self.ignore_plans,
        }
    }
}

pub(super) fn kind_of(id: &str) -> Option<Kind> {
    Kind::split_id(id).map(|(kind, ..)| kind)
}

pub(super) fn not_found(cx: &Context, id: &str) -> Blocker {
    let message = format!("{} was not found.", cx.reference(id));
    Blocker::new(BlockerKind::NotFound, message)
}

/// The ids of the rows that fail over with it: itself, the instances of its group, or the members of its global group.
pub fn family(cx: &Context, id: &str) -> Vec<String> {
    match kind_of(id) {
        Some(Kind::DisasterGroup) => {
            Vec::from_iter(instance::members(cx, id).into_iter().map(id_of))
        }
        Some(Kind::Drpc) => Vec::from_iter(application::members(cx, id).into_iter().map(id_of)),
        _ => vec![id.into()],
    }
}

/// The cluster that it goes to.
pub fn target(cx: &Context, asked: &Failover) -> Result<String, Blocker> {
    match kind_of(&asked.id) {
        Some(Kind::ProtectionGroup) => group::target(cx, asked),
        Some(Kind::DisasterInstance | Kind::DisasterGroup) => instance::target(cx, asked),
        Some(Kind::Drpc) => application::target(cx, asked),
        _ => {
            let name = cx.reference(&asked.id);
            let why = format!(
                "{name} cannot fail over. Name a group, an instance, an application or a plan."
            );
            Err(Blocker::invalid("id", why))
        }
    }
}

pub(super) fn propose(cx: &Context, asked: &Failover, target: &str) -> Proposal {
    match kind_of(&asked.id) {
        Some(Kind::ProtectionGroup) => group::propose(cx, asked, target),
        Some(Kind::Drpc) => application::propose(cx, asked, target),
        _ => instance::fail_over(cx, asked, target),
    }
}

/// Refuses a planned failover from a lost site. The engines notice a loss at different times, so the report of any counts.
pub(super) fn lost_source(cx: &Context, asked: &Failover, target: Option<&str>) -> Option<Blocker> {
    if asked.unplanned || asked.skip_preview {
        return None;
    }
    let own = family(cx, &asked.id);
    let outage = cx.board.outages.iter().find(|outage| {
        let mut recoveries = outage.recoveries.iter();
        Some(outage.id.as_str()) != target
            && recoveries.any(|recovery| {
                recovery.id == asked.id || own.iter().any(|id| recovery.workloads.contains(id))
            })
    })?;
    let why = format!(
        "Cluster {} is unreachable. If it is lost, the operation must be unplanned (forced).",
        outage.id
    );
    let unplanned = Failover {
        unplanned: true,
        ..asked.clone()
    };
    Some(Blocker::conflict(why).then(unplanned.action()))
}

/// Refuses a planned failover while the board is missing or stale, because it would not show a lost site.
pub(super) fn unknown_source(cx: &Context, asked: &Failover) -> Option<Blocker> {
    if asked.unplanned || asked.skip_preview {
        return None;
    }
    let mut gaps = cx.board.gaps.iter();
    let gap = gaps.find(|gap| gap.cause == GapCause::Unreachable)?;
    let why = format!("Cannot confirm that both sites are up. {}", gap.message);
    Some(Blocker::new(BlockerKind::Unavailable, why))
}

/// The target of a failback, for a workload that began on `home` and is now on `active`.
fn way_back(
    cx: &Context,
    id: &str,
    home: Option<&str>,
    active: Option<&str>,
) -> Result<String, Blocker> {
    let name = cx.reference(id);
    let why = match home {
        Some(home) if active != Some(home) => return Ok(home.into()),
        Some(home) => format!("{name} is on {home}, where it began"),
        None => format!("it is not known where {name} began"),
    };
    Err(no_failback(id, &why))
}

fn no_failback(id: &str, why: &str) -> Blocker {
    Blocker::conflict(format!(
        "Cannot fail back: {why}. Choose the target yourself."
    ))
    .then(Action::failover(id, None))
}

/// For an engine that has no estimate of its own.
fn last_downtime(cx: &Context, id: &str) -> String {
    let last = last_good(&cx.board.operations, id, Sort::Failover);
    match last.and_then(|operation| operation.seconds()) {
        Some(seconds) => format!("The last failover or relocation took {seconds} s in total."),
        None => "Unknown: no completed failover is on record.".into(),
    }
}
