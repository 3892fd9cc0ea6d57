//! The edits that the editor's graph offers. All others are made in the YAML.

use std::collections::BTreeSet;

use farshore_plan_api::plan::{Approval, DEFAULT_TIMEOUT_SECONDS, RecoveryPlanSpec, Step};
use farshore_workloads::board::{Board, HubObjects, plans};
use farshore_workloads::new_plan::NewPlan;
use schemars::JsonSchema;
use serde::Deserialize;

/// One change of a plan's steps.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", tag = "action", deny_unknown_fields)]
#[schemars(rename = "PlanEdit")]
pub enum Edit {
    /// Sets the steps that a step waits for.
    Order { step: String, after: Vec<String> },
    /// Sets whether a step waits for one other step, and keeps the rest of its order.
    Depend {
        step: String,
        on: String,
        waits: bool,
    },
    /// Removes a step. The steps after it then wait for those before it.
    Remove { step: String },
    /// Adds one of the preview's `missing` steps.
    Add { step: String },
    /// Adds an approval that the run's requester owns.
    AddApproval,
}

impl Edit {
    /// `missing` is from [`missing`].
    pub fn apply(self, steps: &mut Vec<Step>, missing: &[Step]) -> Result<(), String> {
        let find = |all: &[Step], name: &str| {
            let found = all.iter().position(|step| step.name == name);
            found.ok_or_else(|| format!("edit.step: there is no step {name:?}."))
        };
        match self {
            Self::Order { step, after } => {
                let index = find(steps, &step)?;
                steps[index].depends_on = after;
            }
            Self::Depend { step, on, waits } => {
                let index = find(steps, &step)?;
                let before = &mut steps[index].depends_on;
                if !waits {
                    before.retain(|other| *other != on);
                } else if !before.contains(&on) {
                    before.push(on);
                }
            }
            Self::Remove { step } => {
                let removed = steps.remove(find(steps, &step)?);
                for later in steps.iter_mut().filter(|it| it.depends_on.contains(&step)) {
                    let mut all = BTreeSet::from_iter(later.depends_on.drain(..));
                    all.extend(removed.depends_on.iter().cloned());
                    all.remove(&step);
                    later.depends_on.extend(all);
                }
            }
            Self::Add { step } => add(steps, missing[find(missing, &step)?].clone()),
            Self::AddApproval => add(
                steps,
                Step {
                    name: "approval".into(),
                    timeout_seconds: DEFAULT_TIMEOUT_SECONDS,
                    approval: Some(Approval::default()),
                    ..Step::default()
                },
            ),
        }
        Ok(())
    }
}

fn add(steps: &mut Vec<Step>, mut new: Step) {
    let (stem, mut number) = (new.name.clone(), 1);
    while steps.iter().any(|other| other.name == new.name) {
        number += 1;
        new.name = format!("{stem}-{number}");
    }
    steps.push(new);
}

/// A step for each workload between the plan's sites that the plan does not have.
pub fn missing(spec: &RecoveryPlanSpec, objects: &HubObjects, board: &Board) -> Vec<Step> {
    let covered = spec
        .steps
        .iter()
        .flat_map(|it| plans::workloads(objects, it));
    let covered = BTreeSet::from_iter(covered);
    let everything = NewPlan {
        from: &spec.primary.name,
        to: Some(&spec.recovery.name),
        copied: false,
    };
    let drafted = everything.draft(objects, board);
    let mut all = drafted.map(|it| it.spec.steps).unwrap_or_default();
    all.retain(|step| {
        let own = plans::workloads(objects, step);
        own.iter().all(|id| !covered.contains(id))
    });
    all
}
