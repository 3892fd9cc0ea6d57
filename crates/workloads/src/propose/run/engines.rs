//! What the engines report about the steps of an unplanned run. Its own checks block nothing, and mostly report the lost
//! source, so they do not show which step cannot work.

use std::collections::BTreeSet;

use farshore_common::words;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Mode, OnFailure, Step};
use farshore_plan_core::graph::{is_in, resolve};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::conditions::failover::TARGET_INCONSISTENT;
use farshore_site_recovery_api::conditions::group::RECOVERABLE;
use farshore_site_recovery_api::forecast::ForecastOutcome;

use crate::board::plans::named;
use crate::board::rows::{Engine, Subject};
use crate::board::unmet;
use crate::propose::workload::{self, Failover};
use crate::propose::{Blocker, BlockerKind, Context, Proposal};

const UNCHECKED: &str = "Not every step could be checked with its engine.";

#[derive(Default)]
pub struct EngineChecks {
    /// The steps that will not complete.
    pub failing: Vec<String>,
    /// What keeps a step from bringing all of its workload up.
    pub cautions: Vec<String>,
    /// The engines' other warnings.
    pub warnings: Vec<String>,
}

/// Nothing here keeps a run from starting.
pub fn check(cx: &Context, plan: &RecoveryPlan, target: &str, force: bool) -> EngineChecks {
    let mut found = EngineChecks::default();
    // The preview reports an invalid plan.
    let Ok(resolved) = resolve(&plan.spec, &cx.answers.facts) else {
        return found;
    };
    for (step, subject) in leaving(cx, &resolved.steps, target) {
        let asked = Failover {
            id: subject.id.clone(),
            unplanned: true,
            force,
            ..Failover::default()
        };
        let own = match cx.board.stale(subject) {
            Some(why) => Proposal::default().blocked(Blocker::would_fail(why)),
            None if subject.engine == Engine::SiteRecovery => forecast(cx, subject, target, force),
            None => workload::propose(cx, &asked, target),
        };
        found.add(&resolved.steps, step, subject.engine, &own);
        let name = cx.reference(&subject.id);
        found
            .warnings
            .extend(own.warnings.iter().map(|why| format!("{name}: {why}")));
    }
    found
}

/// What the zone manager has published about a group's failover. A dry run for each group would be slow while a site is lost.
/// The data at risk is what would stay behind.
fn forecast(cx: &Context, subject: &Subject, target: &str, force: bool) -> Proposal {
    let mut own = Proposal::default();
    let mut unusable = cx.board.unusable(&subject.pair).into_iter();
    if let Some(lost) = unusable.find(|unusable| unusable.cluster == target) {
        let why = lost
            .rejection
            .unwrap_or_else(|| format!("Cluster {target} is unreachable."));
        return own.blocked(Blocker::would_fail(why));
    }
    let group = cx.objects.by_id::<ProtectionGroup>(&subject.id);
    let status = group.and_then(|group| group.status.as_ref());
    let Some((status, forecast)) =
        status.and_then(|status| Some((status, status.forecast_to(target)?)))
    else {
        return own.blocked(Blocker::new(
            BlockerKind::Unavailable,
            "No forecast is published.",
        ));
    };
    let message = forecast.message.clone().unwrap_or_default();
    let needs_force = forecast.reason.as_deref() == Some(TARGET_INCONSISTENT);
    match forecast.outcome {
        ForecastOutcome::Complete => {
            let lack =
                unmet(&status.conditions, &[RECOVERABLE]).filter(|lack| lack.status == "False");
            own.data_at_risk
                .extend(lack.map(|lack| lack.message.clone()));
        }
        // The forecast is for a failover without force.
        _ if force => own.warnings.push(format!("Without force: {message}")),
        _ if needs_force => own.blockers.push(Blocker::conflict(message).at("force")),
        ForecastOutcome::Partial | ForecastOutcome::Blocked => {
            own.blockers.push(Blocker::would_fail(message))
        }
    }
    own
}

/// The workloads that the run would fail over. One member of a global group stands for the others.
fn leaving<'a, 's>(
    cx: &Context<'a>,
    steps: &'s [Step],
    target: &str,
) -> Vec<(&'s Step, &'a Subject)> {
    let (mut groups, mut all) = (BTreeSet::new(), Vec::new());
    for step in steps.iter().filter(|step| is_in(step, Mode::Unplanned)) {
        for subject in named(step).iter().filter_map(|id| cx.subject(id)) {
            let group = cx.board.global_group_of(&subject.id);
            let is_elsewhere = subject
                .active_cluster
                .as_ref()
                .is_some_and(|active| active != target);
            if is_elsewhere && group.is_none_or(|group| groups.insert(group)) {
                all.push((step, subject));
            }
        }
    }
    all
}

impl EngineChecks {
    fn add(&mut self, steps: &[Step], step: &Step, engine: Engine, own: &Proposal) {
        let name = &step.name;
        match own.blockers.first() {
            Some(blocker) if blocker.field.as_deref() == Some("force") => {
                self.cautions.push(format!(
                    "Step {name} waits for your approval, unless the run is forced. {}",
                    blocker.message
                ));
            }
            Some(blocker)
                if !matches!(blocker.kind, BlockerKind::WouldFail | BlockerKind::Conflict) =>
            {
                self.add_unchecked();
            }
            Some(blocker) if !self.failing.contains(name) => {
                // Testudo refuses an operation. The others may wait for a fix until the step times out.
                let unless = match engine {
                    Engine::Testudo => "",
                    _ => " unless its cause is fixed",
                };
                let (then, why) = (consequence(steps, step), blocker.message.trim_end());
                self.cautions
                    .push(format!("Step {name} will fail{unless}{then}. {why}"));
                self.failing.push(name.clone());
            }
            _ => {}
        }
        if engine == Engine::SiteRecovery {
            let lacks = own.data_at_risk.iter();
            self.cautions
                .extend(lacks.map(|line| format!("{name}: {line}")));
        }
    }

    fn add_unchecked(&mut self) {
        if !self.cautions.iter().any(|caution| caution == UNCHECKED) {
            self.cautions.push(UNCHECKED.into());
        }
    }
}

/// What the failure of a step does to an unplanned run, as a clause. Each of `steps` is after those that it depends on.
fn consequence(steps: &[Step], failed: &Step) -> String {
    let mut after = vec![&failed.name];
    let mut skipped = Vec::new();
    for step in steps {
        if step.depends_on.iter().any(|name| after.contains(&name)) {
            after.push(&step.name);
            skipped.extend(is_in(step, Mode::Unplanned).then_some(&step.name));
        }
    }
    match failed.on_failure {
        Some(OnFailure::Abort) => ", and the run will then be aborted".into(),
        Some(OnFailure::Continue) => String::new(),
        _ if skipped.is_empty() => String::new(),
        _ => format!(
            ", and the steps after it will not run: {}",
            words::list(&skipped)
        ),
    }
}
