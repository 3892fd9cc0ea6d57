//! The failover of a workload or a plan. A workload that a recovery plan covers fails over by that plan, because the plan's
//! order, approvals and DNS names are part of its recovery.

use std::cmp::Reverse;

use farshore_common::words;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::Mode;
use farshore_plan_core::graph::is_in;
use farshore_testudo_api::operation::OperationType;

use super::run::{self, NewRun};
pub use super::workload::Failover;
use super::workload::instance::{self, Operate};
use super::workload::{self, family, kind_of, lost_source, unknown_source};
use super::{Blocker, BlockerKind, Context, Proposal};
use crate::board::kind::Kind;
use crate::board::objects::id_of;
use crate::board::plans::{covered, failover_mode};
use crate::board::rows::Engine;

/// A plan whose run would fail a workload over.
#[derive(Clone, Debug, PartialEq)]
pub struct CoveringPlan {
    /// The same failover, of the plan.
    pub failover: Failover,
    /// The ids of what it also fails over, and was not asked for.
    pub others: Vec<String>,
}

impl CoveringPlan {
    /// Whether it runs in place of the workload's failover. Otherwise a tool only offers it: nothing fails over that the user
    /// has not asked for, and a plan's checks cannot be skipped.
    pub fn replaces_workload(&self) -> bool {
        self.others.is_empty() && !self.failover.skip_preview
    }
}

/// Whether the plan with this id has had its run since a site was lost. What that has left behind is named to start without it.
pub(super) fn has_had_its_run(cx: &Context, asked: &Failover, plan: &str) -> bool {
    let mut tried = cx.board.outages.iter().flat_map(|outage| &outage.failovers);
    // Without force, a repeated request joins the run, and does not pass its approvals.
    let has_ended = |id: &str| cx.board.runs.iter().any(|run| run.id == id && run.ended);
    asked.unplanned
        && asked.from.is_none()
        && tried.any(|failover| failover.id == plan && (asked.force || has_ended(&failover.record)))
}

/// None if the workload fails over by itself. Some VMs of a group always do, and so does all while the plan operator is down.
pub fn covering_plan(cx: &Context, asked: &Failover) -> Option<CoveringPlan> {
    if asked.ignore_plans
        || !asked.vms.is_empty()
        || cx.board.operator_down(Engine::Plans, "").is_some()
    {
        return None;
    }
    let (own, target) = (family(cx, &asked.id), workload::target(cx, asked).ok()?);
    let leaves = |id: &String| {
        cx.subject(id)
            .is_some_and(|row| row.active_cluster.as_ref() != Some(&target))
    };
    let mut found = Vec::new();
    for plan in cx.objects.all::<RecoveryPlan>() {
        if has_had_its_run(cx, asked, &id_of(plan)) {
            continue;
        }
        let mode = failover_mode(plan, &target, asked.unplanned);
        let failover = Failover {
            id: id_of(plan),
            to: Some(target.clone()),
            failback: mode == Mode::Failback,
            ..asked.clone()
        };
        let mut leaving = covered(cx.objects, plan, mode);
        leaving.retain(leaves);
        let has_all = own.iter().all(|id| leaving.contains(id) || !leaves(id));
        let has_target = plan.spec.pair(&target).0.name == target;
        if has_target && has_all && own.iter().any(leaves) {
            let count = leaving.len();
            let mut others = leaving;
            others.retain(|id| !own.contains(id));
            found.push((count, CoveringPlan { failover, others }));
        }
    }
    // As after the loss of a site, the plan that covers the most comes first.
    found.sort_by_key(|(count, plan)| (Reverse(*count), plan.failover.id.clone()));
    found.into_iter().next().map(|(_, plan)| plan)
}

pub(super) fn propose(cx: &Context, asked: &Failover) -> Proposal {
    if kind_of(&asked.id) == Some(Kind::RecoveryPlan) {
        return of_plan(cx, asked);
    }
    match covering_plan(cx, asked) {
        Some(plan) if plan.replaces_workload() => by_plan(cx, asked, &plan),
        _ => without_plan(cx, asked),
    }
}

/// The failover of one workload by its own engine, with a warning for each plan that it bypasses.
pub fn without_plan(cx: &Context, asked: &Failover) -> Proposal {
    let mut proposal = alone(cx, asked);
    if asked.unplanned && !proposal.writes.is_empty() {
        proposal
            .warnings
            .push(split_brain_warning(cx, std::slice::from_ref(asked)));
    }
    proposal
}

/// The run of the plan that covers the workload.
pub(super) fn by_plan(cx: &Context, asked: &Failover, plan: &CoveringPlan) -> Proposal {
    let mut proposal = instead_of_workloads(cx, &plan.failover);
    let (name, plan) = (cx.reference(&asked.id), cx.reference(&plan.failover.id));
    proposal.steps.insert(
        0,
        format!("{name} is in {plan}, so it fails over by that plan."),
    );
    proposal
}

/// The site that the failover of a plan goes to.
fn target_of_plan(cx: &Context, plan: &RecoveryPlan, asked: &Failover) -> String {
    if let Some(to) = &asked.to {
        return to.clone();
    }
    if asked.failback {
        return plan.spec.primary.name.clone();
    }
    // Once a run has brought the workloads over, the plan's standby is the site that they have left.
    let is_alike = |mode: Mode| {
        if asked.unplanned {
            mode == Mode::Unplanned
        } else {
            mode.is_planned()
        }
    };
    let mut runs = cx.board.runs.iter();
    let open = runs.find(|run| run.plan == asked.id && !run.ended && is_alike(run.mode));
    let standby = || plan.status.as_ref()?.target_cluster.clone();
    open.and_then(|run| run.target_cluster.clone())
        .or_else(standby)
        .unwrap_or_else(|| plan.spec.recovery.name.clone())
}

/// The run that the failover of a plan stands for.
pub fn new_run(cx: &Context, asked: &Failover) -> NewRun {
    let Some(plan) = cx.objects.by_id::<RecoveryPlan>(&asked.id) else {
        // Its preview reports that the plan is missing.
        return NewRun::new(&asked.id, Mode::Planned);
    };
    let target = target_of_plan(cx, plan, asked);
    let mode = failover_mode(plan, &target, asked.unplanned);
    NewRun {
        to: Some(target),
        force: asked.force,
        reason: asked.reason.clone(),
        generation: asked.plan_generation,
        skip_preview: asked.skip_preview,
        detailed: asked.detailed,
        ..NewRun::new(&asked.id, mode)
    }
}

/// The warning about the options that a run does not pass on.
pub fn unused_by_plan(asked: &Failover) -> Option<String> {
    (asked.queue || asked.timeout_seconds.is_some())
        .then(|| "Queueing and the timeout do not apply to a plan's workloads.".into())
}

fn of_plan(cx: &Context, asked: &Failover) -> Proposal {
    let mut proposal = run::propose(cx, &new_run(cx, asked));
    proposal.warnings.extend(unused_by_plan(asked));
    proposal
}

/// The run of a plan that the user has not named. If that is refused, the workloads can still fail over.
pub(super) fn instead_of_workloads(cx: &Context, asked: &Failover) -> Proposal {
    let mut proposal = of_plan(cx, asked);
    if let Some(first) = proposal.blockers.first() {
        let without = Blocker::new(first.kind, "You can fail over without the plan.");
        proposal.blockers.push(without.at("ignorePlans"));
    }
    proposal
}

/// By its own engine.
pub(super) fn alone(cx: &Context, asked: &Failover) -> Proposal {
    let target = match workload::target(cx, asked) {
        Ok(target) => target,
        Err(blocker) => {
            let title = format!("Fail over {}", cx.reference(&asked.id));
            return Proposal::new(&asked.id, title).blocked(blocker);
        }
    };
    if let Some(blocker) = lost_source(cx, asked, Some(&target)) {
        return needs_unplanned(cx, asked, &target, blocker);
    }
    let mut proposal = workload::propose(cx, asked, &target);
    if !asked.skip_preview {
        check_admission(cx, &mut proposal);
    } else if !proposal.writes.is_empty() {
        proposal.overrule_forecasts();
    }
    if !proposal.writes.is_empty() {
        proposal.blockers.extend(unknown_source(cx, asked));
        proposal.warnings.extend(bypassed_by(cx, asked, &target));
    }
    proposal
}

pub(super) fn operate(cx: &Context, asked: &Operate) -> Proposal {
    let mut proposal = instance::operate(cx, asked);
    if proposal.writes.is_empty() {
        return proposal;
    }
    let failover = Failover {
        id: asked.id.clone(),
        unplanned: asked.force,
        ..Failover::default()
    };
    let target = workload::target(cx, &failover).unwrap_or_default();
    if asked.what == OperationType::Failover {
        if let Some(blocker) = lost_source(cx, &failover, Some(&target)) {
            return needs_unplanned(cx, &failover, &target, blocker);
        }
        proposal.blockers.extend(unknown_source(cx, &failover));
    }
    check_admission(cx, &mut proposal);
    if matches!(asked.what, OperationType::Failover | OperationType::Undo) {
        proposal
            .warnings
            .extend(bypassed_by(cx, &failover, &target));
    }
    proposal
}

/// Finds a missing permission. The sender tries the other members of a global group before it patches the first.
fn check_admission(cx: &Context, proposal: &mut Proposal) {
    // A group's proposal has made its dry run.
    if kind_of(&proposal.subject) != Some(Kind::ProtectionGroup)
        && let Some(write) = proposal.writes.first()
        && let Err(refusal) = cx.answers.dry_run(write)
        && refusal.kind != BlockerKind::Unavailable
    {
        proposal.blockers.push(refusal);
    }
}

/// What the planned failover would not lose is of no use to know, so this has the loss of the unplanned one.
fn needs_unplanned(cx: &Context, asked: &Failover, target: &str, blocker: Blocker) -> Proposal {
    let unplanned = Failover {
        unplanned: true,
        force: false,
        ..asked.clone()
    };
    let found = workload::propose(cx, &unplanned, target);
    Proposal {
        data_at_risk: found.data_at_risk,
        workloads: found.workloads,
        destructive: true,
        ..Proposal::new(&asked.id, found.title).blocked(blocker)
    }
}

/// The warning of unplanned failovers.
pub(super) fn split_brain_warning(cx: &Context, all: &[Failover]) -> String {
    let mut sources = Vec::new();
    for asked in all {
        let target = workload::target(cx, asked).ok();
        for row in family(cx, &asked.id).iter().filter_map(|id| cx.subject(id)) {
            // What returns to the cluster where it last ran leaves the other one.
            let clusters = [&row.active_cluster, &row.standby_cluster];
            sources.extend(
                clusters
                    .into_iter()
                    .flatten()
                    .find(|name| Some(*name) != target.as_ref()),
            );
        }
    }
    sources.sort();
    sources.dedup();
    let sources = words::list(&sources);
    format!(
        "If {sources} is only disconnected, the workloads keep running there, and both sites write. Make sure that it is down."
    )
}

fn bypassed_by(cx: &Context, asked: &Failover, target: &str) -> Vec<String> {
    let mode = |plan: &RecoveryPlan| failover_mode(plan, target, asked.unplanned);
    bypassed_plans(cx, &family(cx, &asked.id), "fails over", mode)
}

/// A warning for each plan that covers some of these workloads, with what is skipped without it. `mode_of` gives the mode of
/// the run that would do the same.
pub(super) fn bypassed_plans(
    cx: &Context,
    ids: &[String],
    verb: &str,
    mode_of: impl Fn(&RecoveryPlan) -> Mode,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for plan in cx.objects.all::<RecoveryPlan>() {
        let mode = mode_of(plan);
        let mut own = covered(cx.objects, plan, mode);
        own.retain(|id| ids.contains(id));
        if own.is_empty() {
            continue;
        }
        let (names, name) = (
            words::list_by(&own, |id| cx.reference(id)),
            cx.reference(&id_of(plan)),
        );
        let mut warning =
            format!("This {verb} {names} without the order, approvals and Jobs of {name}.");
        let steps = plan.spec.steps.iter().filter(|step| is_in(step, mode));
        let dns = Vec::from_iter(
            steps
                .filter_map(|step| step.dns.as_ref())
                .map(|dns| &dns.name),
        );
        if !dns.is_empty() {
            warning += &format!(
                " Its DNS step is skipped, so {} keeps pointing at the old site until you run the plan.",
                words::list(&dns)
            );
        }
        warnings.push(warning);
    }
    if !cx.board.plan_gaps.is_empty() {
        warnings.push(format!("Not all recovery plans can be read. This {verb} the workload without any plan that you cannot see."));
    }
    warnings
}
