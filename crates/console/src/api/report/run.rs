//! The report of a recovery plan's run.

use axum::response::Response;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::Mode;
use maud::{Markup, html};

use super::evidence::Proof;
use super::page::{self, columns, measured, row, when};
use crate::api::Call;
use crate::error::Result;
use crate::hub;
use farshore_workloads::board::operations::seconds;
use farshore_workloads::board::runs::RunDetails;
use farshore_workloads::response_types;

response_types! {
    /// The audit report of a run: what was done, by whom, when, and with what result.
    pub struct RunReport {
        #[serde(flatten)]
        details: RunDetails,
        /// From its start to its end.
        duration_seconds: Option<i64>,
        #[serde(flatten)]
        proof: Proof,
    }
}

/// The run is the only evidence: it has a copy of the plan as it was executed.
pub async fn as_json(call: Call) -> Result<RunReport> {
    let path = hub::path::<RecoveryRun>(&call.namespace(), call.name("name"))?;
    let object = call.hub().read(&path).await?;
    let details = RunDetails::of(&hub::parse(object.clone())?);
    let run = &details.run;
    Ok(RunReport {
        duration_seconds: seconds(run.start_time.as_ref(), run.end_time.as_ref()),
        proof: Proof::of(&call, [object]),
        details,
    })
}

pub async fn as_html(call: Call) -> Result<Response> {
    let report = as_json(call).await?;
    let run = &report.details.run;
    let body = html! {
        @if !run.ended {
            p.open { "This run has not ended. The report shows its progress so far." }
        }
        (summary(&report))
        (objectives(&report.details))
        (steps(&report.details))
        (page::evidence(&report.proof, "“Requested by” and the approvers are recorded by the plan operator's webhook."))
    };
    Ok(page::respond(&format!("{} {}", run.title, run.name), &body))
}

fn summary(report: &RunReport) -> Markup {
    let run = &report.details.run;
    html! { table {
        (row("Result", html! { strong { (run.verdict.state) } " " (run.verdict.message.as_deref().unwrap_or_default()) }))
        (row("Plan", &run.plan))
        @if let Some(target) = &run.target_cluster { (row("To cluster", target)) }
        (row("Requested by", run.requested_by.as_deref().unwrap_or("Not recorded.")))
        @if let Some(reason) = &report.details.reason { (row("Reason", reason)) }
        (row("Requested at", when(run.creation_time.as_ref())))
        (row("Started", when(run.start_time.as_ref())))
        (row("Ended", when(run.end_time.as_ref())))
        (row("Duration", measured(report.duration_seconds)))
    } }
}

fn objectives(details: &RunDetails) -> Markup {
    let run = &details.run;
    let lacks = match run.mode {
        Mode::Test => "Not in the copy of",
        _ => "Data lost in",
    };
    html! {
        h2 { "Recovery time and recovery point" }
        table {
            (row("Measured RTO", measured(run.rto_seconds)))
            @if let Some(prediction) = &details.prediction {
                (row("Predicted RTO", html! { @if let Some(seconds) = prediction.rto_seconds { (seconds) " s. " } (prediction.message) }))
            }
            (row("Measured RPO", measured(run.rpo_seconds)))
            @for (step, point) in &details.points {
                (row(&format!("Recovery point of {step}"), html! { (point.name) ", " (when(Some(&point.time))) }))
            }
            @for step in &details.steps { @if let Some(loss) = &step.data_loss {
                (row(&format!("{lacks} {}", step.name), html! {
                    @if let Some(seconds) = loss.seconds.filter(|seconds| *seconds > 0) { "Up to " (seconds) " s. " }
                    (loss.message)
                }))
            } }
        }
        p.note {
            "RTO is the time from the first request to an engine until the last step of the recovery, including any wait for an approval between them. "
            "It excludes any earlier outage. RPO is the number of seconds of lost writes, of the workload that lost the most."
        }
    }
}

fn tenths(milliseconds: Option<i64>) -> String {
    milliseconds.map_or("–".into(), |time| {
        format!("{}.{}\u{a0}s", time / 1000, time % 1000 / 100)
    })
}

fn steps(details: &RunDetails) -> Markup {
    html! {
        @if !details.steps.is_empty() {
            h2 { "Steps" }
            table {
                (columns(&["Step", "State", "Started", "Duration", "Predicted", "Message"]))
                @for step in &details.steps { tr {
                    td { (step.name) } td { (step.state.as_str()) } td { (when(step.start_time.as_ref())) }
                    td { (tenths(step.milliseconds)) } td { (tenths(step.predicted_milliseconds)) }
                    td { (step.message.as_deref().unwrap_or_default()) }
                } }
            }
        }
        @if !details.checks.is_empty() {
            h2 { "Checks that did not pass" }
            table {
                (columns(&["Step", "Check", "Result", "Message"]))
                @for check in &details.checks { tr {
                    td { (check.step) } td { (check.name) } td { (check.result.as_str()) } td { (check.message) }
                } }
            }
        }
    }
}
