//! A report as one page that needs nothing else, so it can be saved and printed. maud escapes every value.

use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::text;
use farshore_common::words::{list, moment};
use http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::Report;
use crate::board::operations::{Details, Sort, seconds};
use crate::hub::sha256;

const STYLE: &str = include_str!("report.css");

pub fn page(report: &Report) -> Response {
    let operation = &report.details.operation;
    let title = format!("{} {}", operation.title, operation.name);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                link rel="icon" href="data:,";
                title { (title) }
                style { (PreEscaped(STYLE)) }
            }
            body { main {
                h1 { (title) }
                @if !operation.ended {
                    p.open { "This operation is still running. The report shows its progress so far." }
                }
                (summary(report))
                (results(&report.details))
                (evidence(report))
            } }
        }
    };
    let hash = BASE64_STANDARD.encode(sha256(STYLE));
    let policy = format!(
        "default-src 'none'; img-src data:; style-src 'sha256-{hash}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    (
        [
            (CONTENT_TYPE, "text/html; charset=utf-8"),
            (CONTENT_SECURITY_POLICY, &policy),
        ],
        // maud leaves bidi overrides, with which a value could read as another.
        text::lines(&page.into_string()),
    )
        .into_response()
}

fn when(time: Option<&Time>) -> Markup {
    html! { @if let Some(time) = time { time { (moment(time.0)) } } @else { "–" } }
}

fn measured(seconds: Option<i64>) -> String {
    seconds.map_or("not measured".into(), |seconds| format!("{seconds} s"))
}

fn row(name: &str, value: impl maud::Render) -> Markup {
    html! { tr { th scope="row" { (name) } td { (value) } } }
}

fn columns(names: &[&str]) -> Markup {
    html! { thead { tr { @for name in names { th scope="col" { (name) } } } } }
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

fn evidence(report: &Report) -> Markup {
    html! {
        h2 { "Evidence" }
        table {
            @for evidence in &report.evidence {
                (row(&evidence.object, html! {
                    "UID " code { (evidence.uid) } ", version " (evidence.resource_version) br;
                    "SHA-256 " code { (evidence.sha256) }
                    @if let Some(signature) = &evidence.signature { br; "Ed25519 " code { (signature) } }
                }))
            }
            (row("Public key", html! { @if let Some(key) = &report.public_key { code { (key) } } @else { "None: the console has no signing key, so this report is unsigned." } }))
        }
        p.note {
            "Generated by Farshore " (env!("CARGO_PKG_VERSION")) " for " (report.generated_for) " at " (when(Some(&report.generated_at)))
            ". The JSON report contains the digested texts. “Requested by” comes from an annotation, which any user with write access to the object can change."
        }
    }
}
