//! The metrics of plans and their runs, from their status.

use farshore_common::{conditions, credential, meta};
use farshore_plan_api::plan::{Mode, RecoveryPlanStatus, condition};
use farshore_plan_api::run::{Action, State};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_runtime::frame::Frame;
use farshore_runtime::metrics::{Figures, Labels, labels};

use crate::Result;

type Read = fn(&RecoveryPlanStatus) -> Option<i64>;

const GAUGES: [(&str, &str, Read); 6] = [
    (
        "farshore_plan_ready",
        "Whether every check of the plan passes",
        |status| Some(conditions::is_true(&status.conditions, condition::READY).into()),
    ),
    (
        "farshore_plan_verified",
        "Whether the last test passed, and nothing has changed since",
        |status| Some(conditions::is_true(&status.conditions, condition::VERIFIED).into()),
    ),
    (
        "farshore_plan_last_verified_timestamp_seconds",
        "When the last test that passed ended; 0 if there is none",
        |status| {
            Some(
                status
                    .last_verified
                    .as_ref()
                    .map_or(0, |last| last.time.0.as_second()),
            )
        },
    ),
    (
        "farshore_plan_steps_changed_since_verified",
        "Steps that have changed since that test",
        |status| status.changed_since_verified.len().try_into().ok(),
    ),
    (
        "farshore_plan_steps_not_tested",
        "Steps that this test could not cover",
        |status| {
            status
                .last_verified
                .as_ref()?
                .not_tested
                .len()
                .try_into()
                .ok()
        },
    ),
    (
        "farshore_plan_predicted_rto_seconds",
        "Predicted time of an unplanned run; absent without measurements",
        |status| status.prediction.as_ref()?.rto_seconds,
    ),
];

pub async fn read(frame: Frame) -> Result<Figures> {
    let plans = frame.own::<RecoveryPlan>("").list("").await?;
    let mut figures = Figures::default();
    for (name, help, read) in GAUGES {
        let samples = plans.iter().filter_map(|plan| {
            let (namespace, name) = meta::namespace_and_name(&plan.metadata);
            Some((
                labels([("namespace", namespace), ("plan", name)]),
                read(plan.status.as_ref()?)?,
            ))
        });
        figures.gauge(name, help, samples);
    }
    figures.gauge(
        "farshore_plan_credential_problem",
        "Whether a site rejects the plan's credential, or that expires within 30 days",
        plans.iter().flat_map(credential_problems),
    );
    let runs = frame.own::<RecoveryRun>("").list("").await?;
    add_runs(&mut figures, &runs);
    Ok(figures)
}

fn credential_problems(plan: &RecoveryPlan) -> Vec<(Labels, i64)> {
    let Some(status) = &plan.status else {
        return Vec::new();
    };
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let mut samples = Vec::new();
    for site in [&plan.spec.primary, &plan.spec.recovery] {
        let cluster = site.name.as_str();
        let has_problem =
            conditions::is_true(&status.conditions, &credential::condition_for(cluster));
        let labels = labels([
            ("namespace", namespace),
            ("plan", name),
            ("cluster", cluster),
        ]);
        samples.push((labels, i64::from(has_problem)));
    }
    samples
}

fn add_runs(figures: &mut Figures, runs: &[RecoveryRun]) {
    figures.gauge(
        "farshore_plan_approval_deadline_timestamp_seconds",
        "When a step that waits for approval times out",
        runs.iter().flat_map(approvals),
    );
    figures.gauge(
        "farshore_plan_run_end_timestamp_seconds",
        "When a run ended, with its result",
        runs.iter().filter_map(end),
    );
}

fn run_labels(run: &RecoveryRun, more: Labels) -> Labels {
    let (namespace, name) = meta::namespace_and_name(&run.metadata);
    let plan = run.spec.plan_ref.name.as_str();
    let mut all = labels([("namespace", namespace), ("plan", plan), ("run", name)]);
    all.extend(more);
    all
}

fn approvals(run: &RecoveryRun) -> Vec<(Labels, i64)> {
    let mut samples = Vec::new();
    for task in run.tasks() {
        if task.action == Action::Approval
            && task.state == State::Running
            && let Some(deadline) = task.deadline()
        {
            let step = labels([("step", task.step.as_str())]);
            samples.push((run_labels(run, step), deadline.0.as_second()));
        }
    }
    samples
}

fn end(run: &RecoveryRun) -> Option<(Labels, i64)> {
    // A search for an undamaged recovery point is expected to fail, and its success proves nothing about the plan.
    if run.spec.mode == Mode::Test && !run.verifies_plan() {
        return None;
    }
    let at = run.status.as_ref()?.completion_time.as_ref()?.0;
    let outcome = labels([
        ("mode", run.spec.mode.as_str()),
        ("result", run.phase()?.as_str()),
    ]);
    Some((run_labels(run, outcome), at.as_second()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const TIME: &str = "1970-01-01T00:01:40.000000Z";

    fn samples(mut spec: Value, status: Value) -> Vec<String> {
        spec["planRef"] = json!({ "name": "shop" });
        let run = json!({
            "apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryRun",
            "metadata": { "namespace": "dr", "name": "one" }, "spec": spec, "status": status,
        });
        let mut figures = Figures::default();
        add_runs(&mut figures, &[serde_json::from_value(run).unwrap()]);
        let text = figures.text();
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.map(String::from).collect()
    }

    #[test]
    fn only_an_approval_that_waits_has_a_deadline() {
        let task = |step: &str, action: &str, state: &str| {
            json!({
                "name": step, "step": step, "action": action, "stage": "Recover", "state": state,
                "startTime": TIME, "timeoutSeconds": 900,
            })
        };
        let steps = [
            task("given", "Approval", "Completed"),
            task("go-live", "Approval", "Running"),
            task("dns", "Job", "Running"),
        ];
        let status = json!({ "phase": "WaitingForApproval", "steps": steps });
        assert_eq!(
            samples(json!({ "mode": "Planned" }), status),
            [
                r#"farshore_plan_approval_deadline_timestamp_seconds{namespace="dr",plan="shop",run="one",step="go-live"} 1000"#
            ]
        );
    }

    #[test]
    fn a_run_reports_its_end_unless_it_searches_for_a_point() {
        let failed = json!({ "phase": "Failed", "completionTime": TIME });
        assert_eq!(
            samples(json!({ "mode": "Test" }), failed.clone()),
            [
                r#"farshore_plan_run_end_timestamp_seconds{namespace="dr",plan="shop",run="one",mode="Test",result="Failed"} 100"#
            ]
        );
        let search = json!({ "mode": "Test", "before": "1970-01-01T00:00:00Z" });
        assert!(samples(search, failed).is_empty());
    }
}
