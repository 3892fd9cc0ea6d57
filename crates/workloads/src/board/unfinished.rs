//! A recovery plan whose workloads are on one site, while its other steps have not followed them there.

use farshore_common::conditions;
use farshore_plan_api::plan::{CheckResult, Mode, condition, reason};
use farshore_plan_api::run::{Action, Phase, State};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_plan_core::graph::is_in;
use kube::ResourceExt;

use super::objects::{HubObjects, namespace_of};

/// The check that a workload gets when it runs on the recovery site and others do not.
pub(super) const LOCATION: &str = "Location";
/// The check of a DNS step that compares the name with the site of the workloads.
const RECORD: &str = "Record";

/// The run that finishes the plan.
pub(super) struct Unfinished<'a> {
    /// Where its workloads are.
    pub site: &'a str,
    pub mode: Mode,
    pub message: String,
}

pub(super) fn find<'a>(objects: &HubObjects, plan: &'a RecoveryPlan) -> Option<Unfinished<'a>> {
    let (status, name, namespace) = (plan.status.as_ref()?, plan.name_any(), namespace_of(plan));
    let ready = conditions::get(&status.conditions, condition::READY)?;
    let runs = objects.within::<RecoveryRun>(namespace);
    let runs = Vec::from_iter(
        runs.filter(|run| run.spec.plan_ref.name == name && run.spec.mode != Mode::Test),
    );
    if ready.reason == reason::INVALID_SPEC
        || status.checks.iter().any(|check| check.name == LOCATION)
        || runs.iter().any(|run| !run.has_ended())
    {
        return None;
    }
    // The checks are for the site that the workloads are not on.
    let site = &plan.spec.pair(status.target_cluster.as_ref()?).1.name;
    let is_here = |run: &RecoveryRun| {
        run.status
            .iter()
            .any(|status| status.target_cluster.as_ref() == Some(site))
    };
    let is_completed = |run: &RecoveryRun| run.phase() == Some(Phase::Completed);
    // A run that has failed without taking the workloads along has left nothing to finish.
    let last = runs
        .into_iter()
        .filter(|run| is_completed(run) || (is_here(run) && has_recovered_any(run)));
    let last = last.max_by_key(|run| {
        run.status
            .as_ref()
            .and_then(|status| status.completion_time.clone())
    });
    let mode = if ready.reason == reason::CHECKS_FAILED
        || last.is_some_and(|run| is_here(run) && run.spec.mode == Mode::Unplanned)
    {
        Mode::Unplanned
    } else {
        plan.spec.planned_mode(site)
    };
    let mut steps = plan.spec.steps.iter().filter(|step| is_in(step, mode));
    let has_own_effects = steps.any(|step| step.dns.is_some() || step.job.is_some());
    let mut checks = status.checks.iter();
    let fact = match last {
        Some(run) if !is_completed(run) => {
            format!(
                "The workloads are on {site}, but run {} has not completed.",
                run.name_any()
            )
        }
        Some(run) if !is_here(run) && has_own_effects => {
            format!(
                "The workloads went to {site} without the plan, so its Jobs and DNS steps have not followed."
            )
        }
        None if *site != plan.spec.primary.name
            && checks.any(|check| check.name == RECORD && check.result == CheckResult::Warning) =>
        {
            return Some(Unfinished {
                site,
                mode,
                message: ready.message.clone(),
            });
        }
        _ => return None,
    };
    let type_ = mode.as_str().to_lowercase();
    let message = format!(
        "{fact} Run: kubectl dr run start {name} -n {namespace} --mode {type_} --to {site}"
    );
    Some(Unfinished {
        site,
        mode,
        message,
    })
}

fn has_recovered_any(run: &RecoveryRun) -> bool {
    let mut tasks = run.tasks().iter();
    tasks.any(|task| {
        matches!(task.action, Action::Start | Action::Failover)
            && task.state != State::Skipped
            && task.start_time.is_some()
    })
}
