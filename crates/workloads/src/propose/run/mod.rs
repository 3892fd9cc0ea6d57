//! The run of a recovery plan.

mod answers;
pub mod engines;

use farshore_common::{text, words};
use farshore_plan_api::plan::{Check, CheckResult, Mode};
use farshore_plan_api::run::RecoveryRunSpec;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_plan_core::preview::{self, Preview};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use serde_json::json;

use super::workload::{Failover, lost_source, not_found, unknown_source};
use super::{Blocker, BlockerKind, Context, Proposal, Write, request};
use crate::action::Action;
use crate::assess::restore::NO_UNDO_POINTS;
use crate::board::objects::{id_of, namespace_of};
use crate::board::plans::{covered, named};

/// The check of a workload whose volumes on the target a failback overwrites.
const RESYNC: &str = "Resync";

/// A run to start.
#[derive(Clone, Debug, PartialEq)]
pub struct NewRun {
    /// The plan's.
    pub id: String,
    pub mode: Mode,
    /// None for the mode's default.
    pub to: Option<String>,
    /// For a test or restore: each workload starts from its newest recovery point before this time.
    pub before: Option<Timestamp>,
    pub force: bool,
    /// For a restore: leaves the workloads on the points' site.
    pub stay: bool,
    pub skip_undo_point: bool,
    pub reason: Option<String>,
    /// The generation of the plan that the user has seen.
    pub generation: Option<i64>,
    /// Asks for no dry run, and sends a run that is not expected to complete.
    pub skip_preview: bool,
    /// Lists each action as a step, instead of all in one line.
    pub detailed: bool,
}

impl NewRun {
    pub fn new(id: &str, mode: Mode) -> Self {
        Self {
            id: id.into(),
            mode,
            to: None,
            before: None,
            force: false,
            stay: false,
            skip_undo_point: false,
            reason: None,
            generation: None,
            skip_preview: false,
            detailed: false,
        }
    }
}

pub(super) fn propose(cx: &Context, asked: &NewRun) -> Proposal {
    preview(cx, asked).1
}

/// The proposal, and the plan's own preview for a tool that shows all of it. That is None if there is no such run.
pub fn preview(cx: &Context, asked: &NewRun) -> (Option<Preview>, Proposal) {
    let mut proposal = Proposal::new(&asked.id, format!("Run {}", cx.reference(&asked.id)));
    let (plan, mut found) = match plans_preview(cx, asked) {
        Ok(found) => found,
        Err(blocker) => return (None, proposal.blocked(blocker)),
    };
    let (namespace, name) = (namespace_of(plan), plan.name_any());
    let spec = RecoveryRunSpec {
        before: asked.before.map(Time),
        reason: asked.reason.clone(),
        skip_undo_point: asked.skip_undo_point,
        fail_back: found.failback.is_some(),
        force: asked.force,
        ..RecoveryRunSpec::new(plan, asked.mode, &found.target_cluster)
    };
    let (spec, mode) = (json!(spec), asked.mode.as_str().to_lowercase());
    let new = request::replacing::<RecoveryRun>(
        cx.objects,
        namespace,
        (&name, &mode),
        &spec,
        &found.aborts,
    );
    proposal.writes.push(Write::Create(new));
    let running = request::running::<RecoveryRun>(cx.objects, namespace, &spec);
    let running = running.filter(|run| !found.aborts.contains(&run.name_any()));
    let mut engine_warnings = Vec::new();
    if let Some(run) = running {
        proposal = proposal.joining(&cx.reference(&id_of(run)));
        found.blockers.clear();
        found.cautions.append(&mut proposal.warnings);
    } else if !asked.skip_preview {
        if let Err(refusal) = cx.answers.dry_run(&proposal.writes[0]) {
            proposal.blockers.push(refusal);
        }
        if asked.mode == Mode::Unplanned {
            let checks = engines::check(cx, plan, &found.target_cluster, asked.force);
            found.cautions.extend(checks.cautions);
            engine_warnings = checks.warnings;
        }
    }
    add_steps(&mut proposal, &found, asked.detailed);
    describe(cx, &mut proposal, plan, &found);
    proposal.warnings.extend(engine_warnings);
    let planned = Failover {
        id: asked.id.clone(),
        to: Some(found.target_cluster.clone()),
        skip_preview: asked.skip_preview,
        ..Failover::default()
    };
    if asked.mode.is_planned() && running.is_none() {
        let lost = lost_source(cx, &planned, planned.to.as_deref());
        proposal.blockers.splice(..0, lost);
        proposal.blockers.extend(unknown_source(cx, &planned));
    }
    if asked.skip_preview {
        proposal.overrule_forecasts();
    }
    (Some(found), proposal)
}

fn check_input(asked: &NewRun) -> Result<(), Blocker> {
    let is_restore = asked.mode == Mode::Restore;
    let wrong = if is_restore && asked.before.is_none() {
        ("before", "A restore needs the time to go back to.")
    } else if asked.before.is_some() && !is_restore && asked.mode != Mode::Test {
        (
            "before",
            "Only a restore or a test starts from recovery points.",
        )
    } else if asked.skip_undo_point && !is_restore {
        ("skipUndoPoint", "Only a restore has an undo point.")
    } else if asked.stay && !is_restore {
        ("stay", "Only a restore can stay on the points' site.")
    } else if asked.force && asked.mode == Mode::Test {
        ("force", "A test cannot be forced.")
    } else {
        return Ok(());
    };
    Err(Blocker::invalid(wrong.0, wrong.1))
}

fn plans_preview<'a>(
    cx: &Context<'a>,
    asked: &NewRun,
) -> Result<(&'a RecoveryPlan, Preview), Blocker> {
    check_input(asked)?;
    let plan = cx
        .objects
        .by_id::<RecoveryPlan>(&asked.id)
        .ok_or_else(|| not_found(cx, &asked.id))?;
    if asked.generation.is_some() && asked.generation != plan.metadata.generation {
        let why = "The plan has changed since the dry run. Review the new dry run, and try again.";
        return Err(Blocker::conflict(why).at("planGeneration"));
    }
    let (to, facts) = (asked.to.as_deref(), &cx.answers.facts);
    let found = preview::preview(
        plan,
        asked.mode,
        to,
        asked.before,
        asked.force,
        facts,
        cx.now,
    );
    let mut found = found.map_err(|why| {
        Blocker::new(
            BlockerKind::Denied,
            format!("{}.", why.trim_end_matches('.')),
        )
    })?;
    if asked.skip_undo_point {
        found.cautions.push(NO_UNDO_POINTS.into());
    }
    if asked.stay {
        found.failback = None;
    }
    if asked.mode == Mode::Unplanned {
        for (step, loss) in &mut found.data_at_risk {
            answers::data_at_risk(cx.board, plan, step, &mut loss.message);
        }
    }
    for check in &mut found.checks {
        answers::cause(cx.board, plan, &check.step, &mut check.message);
    }
    Ok((plan, found))
}

fn add_steps(proposal: &mut Proposal, found: &Preview, detailed: bool) {
    let prediction = &found.prediction;
    if detailed {
        let steps = found.steps.iter().map(|task| match &task.depends_on[..] {
            [] => task.name.clone(),
            earlier => format!("{}, after {}", task.name, earlier.join(", ")),
        });
        proposal.steps.extend(steps);
        let time = prediction
            .rto_seconds
            .map(|seconds| format!("About {seconds} s. "));
        proposal.downtime = Some(time.unwrap_or_default() + prediction.message.as_str());
        proposal.warnings.extend(found.deadlines.iter().cloned());
        return;
    }
    let tasks = Vec::from_iter(found.steps.iter().map(|task| task.name.as_str()));
    proposal.steps.push(format!("Steps: {}.", tasks.join(", ")));
    let time = prediction
        .rto_seconds
        .map(|seconds| format!("Predicted time: {seconds} s."));
    proposal
        .steps
        .extend(time.into_iter().chain(found.deadlines.iter().cloned()));
}

fn describe(cx: &Context, proposal: &mut Proposal, plan: &RecoveryPlan, found: &Preview) {
    let (mode, target) = (found.mode, &found.target_cluster);
    let mut leaving = covered(cx.objects, plan, mode);
    leaving.retain(|id| {
        cx.subject(id)
            .is_some_and(|row| row.active_cluster.as_ref() != Some(target))
    });
    leaving.sort();
    let names = |ids: &[String]| words::list_by(ids, |id| cx.reference(id));
    proposal.title += &match mode {
        Mode::Test => format!(" as a test on {target}"),
        Mode::Restore => format!(" as a restore on {target}"),
        _ if leaving.is_empty() => format!(" to {target}, where its workloads are"),
        _ => format!(", which fails over {} to {target}", names(&leaving)),
    };
    let workloads_of = |step: &str| {
        let steps = plan.spec.steps.iter().filter(|other| other.name == step);
        Vec::from_iter(steps.flat_map(named))
    };
    for (step, loss) in &found.data_at_risk {
        let name = match &workloads_of(step)[..] {
            [] => step.clone(),
            ids => names(ids),
        };
        proposal
            .data_at_risk
            .push(format!("{name}: {}", loss.message));
    }
    let overwrites = |check: &Check| check.name == RESYNC && check.result != CheckResult::Passed;
    proposal.destructive = matches!(mode, Mode::Unplanned | Mode::Restore)
        || found.force
        || found.checks.iter().any(overwrites);
    // In an unplanned run the engines speak for the workloads that exist, and the sites' checks would repeat that one is lost.
    let is_news = |check: &Check| {
        let ids = workloads_of(&check.step);
        let is_step = plan.spec.steps.iter().any(|step| step.name == check.step);
        let is_missing = |id: &String| {
            cx.subject(id).is_none() && super::workload::instance::members(cx, id).is_empty()
        };
        mode != Mode::Unplanned
            || check.name == "GlobalGroup"
            || (is_step && (ids.is_empty() || ids.iter().any(is_missing)))
    };
    let open = found
        .checks
        .iter()
        .filter(|check| check.result != CheckResult::Passed && is_news(check));
    proposal.warnings.extend(open.map(check_line));
    proposal.warnings.extend(found.cautions.iter().cloned());
    let blockers = found.blockers.iter().map(Blocker::would_fail);
    proposal.blockers.splice(..0, blockers);
    if mode == Mode::Unplanned {
        proposal.next = Some(Action::Record { id: id_of(plan) }.because("See what was lost."));
    }
}

/// A check with its result and its step, in one line.
pub fn check_line(check: &Check) -> String {
    let step = match check.step.as_str() {
        "" => String::new(),
        step => format!("{step}: "),
    };
    let message = text::line(&check.message);
    format!("{:7}  {step}{}. {message}", check.result, check.name)
        .trim_end()
        .into()
}
