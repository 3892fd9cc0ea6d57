//! Which workloads return after a restore, and the plan of the run that returns them.
//!
//! A point starts only on the site that holds it. So a restore with `spec.failBack` is followed by a run of its own, which
//! has every guard of a planned failover, and the plan's order, approvals and DNS names.

use std::collections::BTreeSet;

use farshore_common::words;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::{Mode, RecoveryPlanSpec};
use serde::Serialize;

use crate::facts::Facts;
use crate::graph::{self, is_in, is_workload};
use crate::points::Chosen;
use crate::steps::locations;
use crate::steps::request::listed;

/// The workloads that a restore takes away from their site.
#[derive(Clone, Debug, Serialize)]
pub struct WayBack {
    /// That site.
    pub cluster: String,
    /// The steps of those that return.
    pub steps: Vec<String>,
    /// The steps whose `modes` keep them from returning.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub staying: Vec<String>,
}

impl WayBack {
    /// What a preview reports of it.
    pub fn sentence(&self) -> String {
        let staying = listed(" Not failed back, because of their modes", &self.staying);
        format!(
            "After the resync, a second run fails {} back to {}. That is a second restart, and the plan's Jobs and approvals apply again.{}",
            words::list(&self.steps),
            self.cluster,
            staying.unwrap_or_default()
        )
    }
}

/// None if a restore of a resolved plan on `target` moves nothing that the plan can return. `history` are the plan's runs.
pub(crate) fn choose(
    plan: &RecoveryPlanSpec,
    target: &str,
    points: &Chosen,
    history: &[RecoveryRun],
    facts: &Facts,
) -> Option<WayBack> {
    let home = &plan.pair(target).1.name;
    // An earlier restore has moved these, and this one ends their way back.
    let open = history.iter().filter(|run| run.awaits_failback());
    let open = open.filter_map(RecoveryRun::failback);
    let away = open.filter(|it| it.cluster == *home);
    let away = BTreeSet::from_iter(away.flat_map(|it| &it.steps));
    let (mut steps, mut staying) = (Vec::new(), Vec::new());
    for step in &plan.steps {
        let is_moved =
            points.contains_key(&step.name) && locations(step, facts).first() == Some(home);
        if !is_moved && !away.contains(&step.name) {
            continue;
        }
        if is_in(step, plan.planned_mode(home)) {
            steps.push(step.name.clone());
        } else {
            staying.push(step.name.clone());
        }
    }
    (!steps.is_empty()).then(|| WayBack {
        cluster: home.clone(),
        steps,
        staying,
    })
}

/// Leaves all other workloads out of a run's copy of the plan, and the steps that follow only those.
pub(crate) fn narrow(plan: &mut RecoveryPlanSpec, mode: Mode, steps: &[String]) {
    let needless = graph::needless(plan, mode, |step| steps.contains(&step.name));
    let needless = Vec::from_iter(needless.into_iter().map(String::from));
    for step in &mut plan.steps {
        if needless.contains(&step.name) || (is_workload(step) && !steps.contains(&step.name)) {
            // The step stays, so that the order of the others holds.
            step.modes = vec![Mode::Restore];
        }
    }
}
