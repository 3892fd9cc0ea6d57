//! The page of an operation's report.

use axum::response::Response;
use farshore_common::words::list;
use maud::{Markup, html};

use super::Report;
use super::page::{columns, evidence, measured, respond, row, when};
use farshore_workloads::board::operations::{Details, Sort, seconds};

pub fn page(report: &Report) -> Response {
    let operation = &report.details.operation;
    let body = html! {
        @if !operation.ended {
            p.open { "This operation is still running. The report shows its progress so far." }
        }
        (summary(report))
        (results(&report.details))
        (evidence(&report.proof, "“Requested by” comes from an annotation, which any user with write access to the object can change."))
    };
    respond(&format!("{} {}", operation.title, operation.name), &body)
}

fn summary(report: &Report) -> Markup {
    let operation = &report.details.operation;
    let unknown = || {
        format!(
            "Not recorded. The request was written with {}; the hub's audit log has the user.",
            list(&report.written_with)
        )
    };
    html! { table {
        (row("Result", html! { strong { (operation.verdict.state) } " " (operation.verdict.message.as_deref().unwrap_or_default()) }))
        (row("Workload", &operation.subject))
        @if let Some(source) = &operation.source_cluster { (row("From cluster", source)) }
        @if let Some(target) = &operation.target_cluster { (row("To cluster", target)) }
        (row("Requested by", operation.requested_by.clone().unwrap_or_else(unknown)))
        (row("Requested at", when(operation.creation_time.as_ref())))
        (row("Started", when(operation.start_time.as_ref())))
        (row("Ended", when(operation.end_time.as_ref())))
        (row("Duration", measured(report.duration_seconds)))
        @for fact in &report.details.facts { (row(&fact.name, &fact.value)) }
    } }
}

fn results(details: &Details) -> Markup {
    html! {
        @if !details.workloads.is_empty() {
            h2 { "Recovery time and recovery point" }
            table {
                (columns(&["Workload", "State", "RTO", "RPO", "Note"]))
                @for workload in &details.workloads { tr {
                    td { (workload.name) } td { (workload.verdict.state) }
                    td { (measured(workload.rto_seconds)) } td { (measured(workload.rpo_seconds)) }
                    td { (workload.rpo_note.as_deref().unwrap_or_default()) }
                } }
            }
            p.note {
                @if details.operation.sort == Sort::Test { "RTO is the time until the test workload was running. " }
                @else { "RTO is the time from the stop request until the workload was running on the target. It excludes any earlier outage. " }
                "RPO is the number of seconds of lost writes."
            }
        }
        @if !details.steps.is_empty() {
            h2 { "Steps" }
            table {
                (columns(&["Step", "State", "Started", "Duration", "Message"]))
                @for step in &details.steps { tr {
                    td { (step.name) } td { (format!("{:?}", step.state)) } td { (when(step.start_time.as_ref())) }
                    td { (seconds(step.start_time.as_ref(), step.end_time.as_ref()).map_or("–".into(), |seconds| format!("{seconds} s"))) }
                    td { (step.message.as_deref().unwrap_or_default()) }
                } }
            }
        }
        @if !details.checks.is_empty() {
            h2 { "Checks" }
            table {
                (columns(&["Condition", "Status", "Since", "Message"]))
                @for check in &details.checks { tr {
                    td { (check.type_) } td { (check.status) } td { (when(Some(&check.last_transition_time))) } td { (check.message) }
                } }
            }
        }
    }
}
