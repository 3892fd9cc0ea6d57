//! A run's record is true: what it reports as completed runs, and what it reports as cancelled does not.

use farshore_lab::objects::{condition, is_deleting, label, name_of};
use farshore_lab::topology::CLUSTERS;
use farshore_plan_api::run::{Action, Phase, State, Task};
use farshore_plan_api::{RUN, RecoveryRun};
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::invariant;
use farshore_simulation::model::text;
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::{Change, Checker};
use crate::BILLING;

/// Each step with a workload, and its namespace. No owner in this story keeps one off.
const WORKLOADS: [(&str, &str); 3] = [("db", GROUP), ("web", SHOP), ("billing", BILLING)];
/// The engines' requests that a run creates.
const REQUESTS: [&str; 2] = ["FailoverRequest", "DisasterOperation"];

fn read(run: &Value) -> Option<RecoveryRun> {
    serde_json::from_value(run.clone()).ok()
}

fn has_arrived(task: &Task) -> bool {
    matches!(task.action, Action::Start | Action::Failover)
        && matches!(task.state, State::Completed | State::Unchanged)
}

fn is_of(run: &RecoveryRun, object: &Value) -> bool {
    run.metadata.uid.as_deref() == Some(label(object, RUN))
}

impl Checker {
    pub(super) fn results_are_true(&self, change: &Change<'_>) -> Result<(), Broken> {
        match change.kind {
            "RecoveryRun" => {
                let Some(run) = read(change.after) else {
                    return Ok(());
                };
                let before = read(change.before);
                if !before.as_ref().is_some_and(RecoveryRun::has_ended) {
                    self.completed_runs(change, before.as_ref(), &run)?;
                    self.requests_have_ended(change, &run)?;
                }
                self.jobs_have_ended(&run)
            }
            // Its request may have been on the wire when the step was cancelled.
            "Job" if change.before.is_null() => {
                let runs = CLUSTERS.map(|hub| self.model.all(hub, "RecoveryRun"));
                let mut runs = runs.into_iter().flatten().filter_map(read);
                runs.try_for_each(|run| self.jobs_have_ended(&run))
            }
            _ => Ok(()),
        }
    }

    /// A workload is judged when its action ends, and again when the run completes.
    fn completed_runs(
        &self,
        change: &Change<'_>,
        before: Option<&RecoveryRun>,
        run: &RecoveryRun,
    ) -> Result<(), Broken> {
        let target = text(change.after, "/status/targetCluster");
        let earlier = before.map(RecoveryRun::tasks).unwrap_or_default();
        for (step, namespace) in WORKLOADS {
            let is_it = |task: &Task| task.step == step && has_arrived(task);
            let is_claimed = run.tasks().iter().any(is_it)
                && (!earlier.iter().any(is_it) || run.phase() == Some(Phase::Completed));
            invariant!(
                !is_claimed || self.runs(target, namespace),
                "true-result",
                "{change} reports step {step} as completed, but its workload does not run on {target}"
            );
        }
        Ok(())
    }

    fn jobs_have_ended(&self, run: &RecoveryRun) -> Result<(), Broken> {
        let is_active = |job: &&Value| {
            let ended = ["Complete", "Failed"].map(|name| &condition(job, name)["status"]);
            is_of(run, job) && !is_deleting(job) && ended.iter().all(|status| *status != "True")
        };
        let jobs = CLUSTERS.map(|cluster| self.model.all(cluster, "Job"));
        for job in jobs.into_iter().flatten().filter(is_active) {
            for task in run.tasks() {
                let prefix = format!("{}-{}-", task.step, task.action.as_str().to_lowercase());
                invariant!(
                    !name_of(job).starts_with(&prefix)
                        || !task.state.has_ended()
                        || task.may_still_run,
                    "true-result",
                    "{} is {} with the message {:?}, but its Job {} still runs",
                    task.name,
                    task.state,
                    task.message,
                    name_of(job)
                );
            }
        }
        Ok(())
    }

    fn requests_have_ended(&self, change: &Change<'_>, run: &RecoveryRun) -> Result<(), Broken> {
        if !run.has_ended() || run.tasks().iter().any(|task| task.may_still_run) {
            return Ok(());
        }
        for kind in REQUESTS {
            for request in self.model.all(change.cluster, kind) {
                let state = text(request, "/status/state");
                invariant!(
                    !is_of(run, request) || ["Completed", "Failed", "Blocked"].contains(&state),
                    "true-result",
                    "{change} has ended, but its {kind} {} is in the state {state:?}",
                    name_of(request)
                );
            }
        }
        Ok(())
    }
}
