//! What the engines say about the steps of an unplanned run. Its own checks block nothing, and mostly report the lost
//! source, so they do not show which step cannot work.

use std::collections::BTreeSet;

use farshore_client::plans::decide;
use farshore_common::words;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Mode, OnFailure, Step};
use farshore_plan_core::graph::{is_in, resolve};
use farshore_site_recovery_api::failover_request::plan::Line;
use futures::{StreamExt, stream};
use tokio::time::{Instant, timeout_at};

use crate::api::plan::Plan;
use crate::api::{Call, unplanned};
use crate::error::Result;
use farshore_workloads::board::rows::{Engine, Subject};
use farshore_workloads::board::{Board, plans};

/// Workloads that are planned at a time.
const CONCURRENCY: usize = 16;

#[derive(Default)]
pub(in crate::api) struct EngineChecks {
    /// The steps that will not complete.
    pub failing: Vec<String>,
    pub cautions: Vec<String>,
}

/// For the plan that the call names. Nothing here keeps a run from starting, so an error is only a caution.
pub(in crate::api) async fn of(call: &Call, target: &str, deadline: Instant) -> EngineChecks {
    let mut found = EngineChecks::default();
    if !matches!(
        timeout_at(deadline, ask(call, target, &mut found)).await,
        Ok(Ok(()))
    ) {
        let unchecked = "Not every step could be checked with its engine.";
        found.cautions.push(unchecked.into());
    }
    found
}

async fn ask(call: &Call, target: &str, found: &mut EngineChecks) -> Result<()> {
    let (hub, snapshot) = (call.hub(), call.snapshot().await?);
    let plan: RecoveryPlan = call.get().await?;
    // The dry run reports an invalid plan.
    let Ok(resolved) = decide(&hub.client, |facts| resolve(&plan.spec, facts)).await else {
        return Ok(());
    };
    let (board, steps) = (&snapshot.board, &resolved.steps);
    let moving = moving(board, steps, target);
    let plans = moving
        .iter()
        .map(|(_, subject)| engine_plan(call, board, subject, target));
    let mut plans = stream::iter(Vec::from_iter(plans)).buffered(CONCURRENCY);
    let mut outcome = Ok(());
    for (step, subject) in &moving {
        match plans.next().await {
            Some(Ok(plan)) => found.add(steps, step, subject.engine, &plan),
            Some(Err(error)) => outcome = Err(error),
            None => break,
        }
    }
    outcome
}

/// The workloads that the run would fail over. The plan of one member of a global group covers the others.
fn moving<'a>(board: &'a Board, steps: &'a [Step], target: &str) -> Vec<(&'a Step, &'a Subject)> {
    let (subjects, mut groups, mut all) = (board.subjects(), BTreeSet::new(), Vec::new());
    for step in steps.iter().filter(|step| is_in(step, Mode::Unplanned)) {
        let named = plans::named(step);
        for subject in subjects
            .iter()
            .filter(|subject| named.contains(&subject.id))
        {
            let group = board.global_group_of(&subject.id);
            if subject
                .active_cluster
                .as_ref()
                .is_some_and(|active| active != target)
                && group.is_none_or(|group| groups.insert(group))
            {
                all.push((step, *subject));
            }
        }
    }
    all
}

async fn engine_plan(call: &Call, board: &Board, subject: &Subject, target: &str) -> Result<Plan> {
    if let Some(down) = board.operator_down(subject.engine, &subject.namespace) {
        return Ok(Plan::blocked(down));
    }
    let own = call.about(subject.engine, &subject.id);
    let source = subject.active_cluster.as_deref().unwrap_or_default();
    unplanned::plan(own, subject.engine, source, target).await
}

impl EngineChecks {
    fn add(&mut self, steps: &[Step], step: &Step, engine: Engine, plan: &Plan) {
        let name = &step.name;
        if let Some(why) = plan.blockers.first()
            && !self.failing.contains(name)
        {
            // Testudo refuses an operation. The others may wait for a fix until the step times out.
            let unless = match engine {
                Engine::Testudo => "",
                _ => " unless its cause is fixed",
            };
            let then = consequence(steps, step);
            let caution = format!("Step {name} will fail{unless}{then}. {}", why.trim_end());
            self.cautions.push(caution);
            self.failing.push(name.clone());
        }
        let lacks = plan
            .data_at_risk
            .iter()
            .filter(|line| Line::from(*line) == Line::LeftBehind);
        self.cautions
            .extend(lacks.map(|line| format!("{name}: {line}")));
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
