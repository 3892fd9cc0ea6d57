//! A dry run and a run's record, as text.

use std::collections::BTreeMap;

use farshore_common::text::line;
use farshore_common::{meta, words};
use farshore_plan_api::plan::{CheckResult, Mode, ObjectRef, Prediction, Step};
use farshore_plan_api::run::{Action, Stage, State, StepPoint};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_plan_core::checks::needs_source;
use farshore_plan_core::preview::Preview;
use farshore_workloads::propose::run::check_line;

use crate::table::{cell, table};

fn time(milliseconds: Option<i64>) -> String {
    cell(milliseconds.map(|time| format!("{}.{}s", time / 1000, time % 1000 / 100)))
}

fn predicted(prediction: &Prediction) -> String {
    let seconds = prediction.rto_seconds;
    let seconds = seconds.map_or("unknown".into(), |seconds| format!("{seconds} s"));
    format!("Predicted RTO: {seconds}. {}", prediction.message)
}

/// What a step fails over, each with the short name of its kind.
fn named(step: &Step) -> impl Iterator<Item = (&'static str, &ObjectRef)> {
    (step.protection_group.iter().map(|at| ("pg", at)))
        .chain(step.disaster_instance.iter().map(|at| ("di", at)))
        .chain(step.disaster_group.iter().map(|at| ("dg", at)))
        .chain(step.dr_placement_controls.iter().map(|at| ("drpc", at)))
}

/// A step's workloads as `status` names them, with a namespace where the plan has two of a name.
fn workloads(steps: &[Step], step: &str) -> String {
    let Some(own) = steps.iter().find(|it| it.name == step) else {
        return step.into();
    };
    words::list_by(&Vec::from_iter(named(own)), |(kind, at)| {
        let mut all = steps.iter().flat_map(named).filter(|it| it.0 == *kind);
        match all.any(|(_, other)| other.name == at.name && other.namespace != at.namespace) {
            true => format!("{kind}/{}/{}", at.namespace, at.name),
            false => format!("{kind}/{}", at.name),
        }
    })
}

/// The recovery point of each step, and the steps `without` one.
fn points(steps: &[Step], chosen: &BTreeMap<String, StepPoint>, without: &[String]) -> String {
    let chosen = chosen.iter().map(|(step, point)| {
        vec![
            workloads(steps, step),
            point.name.clone(),
            words::moment(point.time.0),
        ]
    });
    let without = without
        .iter()
        .map(|step| vec![workloads(steps, step), "none".into(), "-".into()]);
    format!(
        "\n{}\n",
        table("WORKLOAD POINT TIME", chosen.chain(without))
    )
}

/// `is_brief` leaves out what each step waits for, its deadline, and the checks that a lost source explains.
pub fn preview(plan: &RecoveryPlan, preview: &Preview, is_brief: bool) -> String {
    let rows = preview.steps.iter().map(|task| {
        let after = match (task.stage, &task.depends_on[..]) {
            (Stage::Finish, _) => "all others".into(),
            (_, []) => "-".into(),
            (_, names) => names.join(", "),
        };
        vec![task.name.clone(), after, time(task.predicted_milliseconds)]
    });
    let mut lines = vec![format!(
        "{} run of plan {} to {}.",
        preview.mode,
        meta::path(&plan.metadata),
        preview.target_cluster
    )];
    lines.push(match is_brief {
        true => steps(preview),
        false => format!(
            "\n{}\n\nCritical path: {}",
            table("STEP AFTER PREDICTED", rows),
            preview.prediction.critical_path.join(" -> ")
        ),
    });
    lines.extend(preview.failback.iter().map(|it| line(&it.sentence())));
    lines.push(predicted(&preview.prediction));
    if !is_brief {
        lines.extend(preview.deadlines.iter().map(|it| line(it)));
    } else if !preview.deadlines.is_empty() {
        lines.push("A stop that stalls rolls back; --dry-run shows the deadlines.".into());
    }
    if let Some(found) = &preview.points {
        lines.push(points(&plan.spec.steps, &found.chosen, &found.without));
    }
    if preview.checks.iter().any(|check| check.name == "Resync") {
        // The check's own warning says the same.
        let risk = "Data at risk: what the resync overwrites on the target.";
        lines.extend((!is_brief).then(|| risk.into()));
    } else if !matches!(preview.mode, Mode::Unplanned | Mode::Restore) {
        lines.push("Data at risk: none.".into());
    }
    let standby = plan.status.as_ref().and_then(|s| s.target_cluster.as_ref());
    if let Some(standby) =
        standby.filter(|site| preview.points.is_none() && **site != preview.target_cluster)
    {
        let warning = format!("Warning: the plan's standby is {standby}. To go there, pass --to.");
        lines.push(line(&warning));
    }
    for (step, loss) in &preview.data_at_risk {
        let age = loss
            .seconds
            .map_or(String::new(), |seconds| format!("up to {seconds} s. "));
        let (name, why) = (workloads(&plan.spec.steps, step), line(&loss.message));
        lines.push(format!("Data at risk in {name}: {age}{why}"));
    }
    let open = preview
        .checks
        .iter()
        .filter(|c| c.result != CheckResult::Passed);
    let (expected, open): (Vec<_>, Vec<_>) =
        open.partition(|it| is_brief && preview.mode == Mode::Unplanned && needs_source(it));
    if !expected.is_empty() {
        lines.push("The checks that need both sites do not pass; --dry-run shows them.".into());
    }
    match preview.mode {
        _ if open.is_empty() => {
            lines.extend(expected.is_empty().then(|| "All checks pass.".into()))
        }
        Mode::Unplanned => {
            lines.push("\nThese checks do not pass. An unplanned run starts anyway.".into())
        }
        _ => lines.push(String::new()),
    }
    lines.extend(open.into_iter().map(check_line));
    let cautions = preview.cautions.iter();
    lines.extend(cautions.map(|caution| format!("Warning: {}", line(caution))));
    lines.join("\n")
}

pub fn steps(preview: &Preview) -> String {
    let names = Vec::from_iter(preview.steps.iter().map(|task| task.name.as_str()));
    format!("Steps: {}.", names.join(", "))
}

/// The run's outcome. Its phase follows if that reads differently, because scripts look for it.
fn state(run: &RecoveryRun) -> String {
    let state = run.outcome().state;
    match run.phase() {
        Some(phase) if phase.as_str() != state => format!("{state} (phase {phase})"),
        _ => state.into(),
    }
}

/// `is_brief` is for a user who has followed it: the result, without the times of its steps.
pub fn run(run: &RecoveryRun, is_brief: bool) -> String {
    let (spec, status) = (&run.spec, run.status.clone().unwrap_or_default());
    let moment = |time: &Option<k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime>| {
        cell(time.as_ref().map(|time| words::moment(time.0)))
    };
    let user = spec.requested_by.as_ref().map(|user| &user.username);
    let mut lines = vec![
        format!("Run {}: {}", meta::path(&run.metadata), state(run)),
        format!(
            "{} run of plan {} to {}, by {}",
            spec.mode,
            spec.plan_ref.name,
            cell(status.target_cluster),
            cell(user)
        ),
        format!(
            "Started: {}  Ended: {}",
            moment(&status.start_time),
            moment(&status.completion_time)
        ),
    ];
    if is_brief {
        lines.truncate(1);
    }
    lines.extend(spec.reason.iter().map(|reason| format!("Reason: {reason}")));
    if let Some(rto) = status.rto_seconds {
        let rpo = status
            .rpo_seconds
            .map_or("unknown".into(), |seconds| format!("{seconds} s"));
        lines.push(format!("Measured RTO: {rto} s  RPO: {rpo}"));
    }
    lines.extend(
        status
            .prediction
            .as_ref()
            .filter(|_| !is_brief)
            .map(predicted),
    );
    let mut lines = Vec::from_iter(lines.iter().map(|text| line(text)));
    let rows = run.tasks().iter().map(|task| {
        vec![
            task.name.clone(),
            task.state.to_string(),
            time(task.milliseconds),
            time(task.predicted_milliseconds),
        ]
    });
    if !is_brief {
        lines.push(format!("\n{}\n", table("STEP STATE TIME PREDICTED", rows)));
    }
    let result = status.message.unwrap_or_default();
    let steps = status.plan.map(|plan| plan.steps).unwrap_or_default();
    lines.extend(
        status
            .points
            .iter()
            .map(|chosen| points(&steps, chosen, &[])),
    );
    // Such a step reports each of its DRPCs, and whose pods it could not verify.
    let of_ramen = || steps.iter().filter(|s| !s.dr_placement_controls.is_empty());
    let has_drpcs = |name: &str| of_ramen().any(|s| s.name == name);
    for task in run.tasks() {
        let is_recovery = matches!(task.action, Action::Start | Action::Failover);
        let is_news = matches!(
            task.state,
            State::Running | State::Failed | State::NotTested
        ) || task.kept_off
            || task.forced
            || (task.action == Action::Dns && task.start_time.is_some())
            || (is_recovery && task.state == State::Completed && has_drpcs(task.step.as_str()))
            || (task.action == Action::Approval && task.state == State::Completed)
            || (task.action == Action::Reprotect && task.state == State::Skipped);
        let message = task
            .message
            .iter()
            .filter(|m| is_news && !result.contains(*m));
        lines.extend(message.map(|message| format!("{}: {}", task.name, line(message))));
        let loss = task.data_loss.iter().filter(|loss| loss.seconds != Some(0));
        let label = if spec.mode == Mode::Test {
            "Not in the copy of"
        } else {
            "Missing in"
        };
        let name = || workloads(&steps, &task.step);
        lines.extend(loss.map(|loss| format!("{label} {}: {}", name(), line(&loss.message))));
    }
    lines.push(line(&result));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_run_is_reported_by_its_outcome() {
        for (phase, expected) in [
            ("Completed", "Completed"),
            (
                "WaitingForApproval",
                "Waiting for approval (phase WaitingForApproval)",
            ),
        ] {
            let spec = json!({ "planRef": { "name": "shop" }, "mode": "Planned" });
            let run = json!({ "metadata": {}, "spec": spec, "status": { "phase": phase } });
            assert_eq!(state(&serde_json::from_value(run).unwrap()), expected);
        }
    }

    #[test]
    fn a_workload_has_its_namespace_only_if_another_has_its_name() {
        let shop = |namespace: &str| json!({ "namespace": namespace, "name": "shop" });
        let steps = json!([
            { "name": "db", "protectionGroup": shop("dr-metro") },
            { "name": "web", "disasterInstance": shop("one") },
            { "name": "api", "disasterInstance": shop("two") },
        ]);
        let steps: Vec<Step> = serde_json::from_value(steps).unwrap();
        let names = ["db", "web"].map(|step| workloads(&steps, step));
        assert_eq!(names, ["pg/shop", "di/one/shop"]);
    }
}
