//! The routes of the reports. `farshore_workloads::report` computes and renders them, as it does for the CLI.

pub mod evidence;

use std::collections::BTreeMap;

use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::{meta, time};
use farshore_plan_api::RecoveryRun;
use farshore_site_recovery_api::ProtectionZone;
use farshore_workloads::board::{Board, Health};
use farshore_workloads::report::single::{OperationReport, RunReport};
use farshore_workloads::report::{
    DEFAULT_SINCE, Document, Format, PeriodReport, Records, html, redacted,
};
use farshore_workloads::unprotected::Contents;
use futures::future::join_all;
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::Call;
use super::workload_cluster::{Listed, Site};
use crate::error::{ApiError, Result};
use crate::hub::{self, sha256};
use crate::request::query;

/// The query of [`of_period`], as OpenAPI describes it.
pub fn parameters() -> Value {
    let since = "The start of the period: an age such as 90d, or a time with its zone.";
    json!([
        {"name": "since", "in": "query", "description": since, "schema": {"type": "string", "default": DEFAULT_SINCE}},
        {"name": "format", "in": "query", "schema": {"type": "string", "enum": Format::ALL.map(Format::name), "default": Format::default().name()}},
    ])
}

pub async fn of_period(call: Call) -> Result<Response> {
    let (asked, clock) = (query(&call.request), &call.console.clock);
    let invalid = |name: &str, text: &str, why: &str| {
        ApiError::invalid(format!("Cannot use {name}={text:?}: {why}."))
    };
    let since = asked.get("since").map_or(DEFAULT_SINCE, String::as_str);
    let since = time::past(since, clock.now()).map_err(|why| invalid("since", since, &why))?;
    let format: Format = match asked.get("format") {
        Some(name) => name.parse().map_err(|why| invalid("format", name, why))?,
        None => Format::default(),
    };
    let namespaces = Vec::from_iter(call.caller.namespaces.iter().cloned());
    let mut records = farshore_client::report::records(&call.hub().client, &namespaces).await?;
    // The Leases that were just read must not seem expired after a wait for a site.
    let now = clock.now();
    records.sites = sites(&call, &records, now).await;

    let text = format.render(&PeriodReport::of(records, since, now));
    let name = format!("dr-report-{}.{}", now.strftime("%Y-%m-%d"), format.name());
    let disposition = [(CONTENT_DISPOSITION, format!("inline; filename=\"{name}\""))];
    Ok((disposition, respond(format, text)).into_response())
}

/// The contents of each workload cluster. The console has credentials only for those of a zone.
async fn sites(
    call: &Call,
    records: &Records,
    now: Timestamp,
) -> BTreeMap<String, Result<Contents, String>> {
    let board = Board::of(&records.objects, now);
    let sites = board.pairs.iter().flat_map(|pair| &pair.sites);
    let mut lost = BTreeMap::<&str, bool>::new();
    for site in sites {
        *lost.entry(&site.name).or_default() |= site.verdict.health == Health::Critical;
    }
    let mut reads = Vec::new();
    for (cluster, is_lost) in lost {
        let mut zones = records.objects.all::<ProtectionZone>();
        let zone = zones.find(|zone| zone.cluster(cluster).is_some());
        let zone = zone.map(|zone| meta::name(&zone.metadata));
        reads.push(async move {
            let found = match zone {
                _ if is_lost => Err("it is unreachable".into()),
                Some(zone) => contents(call, zone, cluster).await,
                None => Err("it is in no zone, so the console has no credential for it".into()),
            };
            (cluster.to_owned(), found)
        });
    }
    join_all(reads).await.into_iter().collect()
}

async fn contents(call: &Call, zone: &str, cluster: &str) -> Result<Contents, String> {
    let read = async {
        let site = Site::open(call, zone, cluster).await?;
        futures::try_join!(
            site.list(Listed::VirtualMachines),
            site.list(Listed::Claims)
        )
    };
    match read.await {
        Ok((vms, pvcs)) => Ok(Contents { vms, pvcs }),
        Err(error) if error.is(StatusCode::FORBIDDEN) => Err(format!(
            "you lack the permission to get the kubeconfig Secrets of zone {zone}"
        )),
        Err(error) => Err(error.message),
    }
}

pub async fn of_operation(call: Call) -> Result<OperationReport> {
    let (details, object) = evidence::find(&call, call.name("kind")).await?;
    let records = farshore_client::report::operation(&call.hub().client, details, object).await?;
    let proof = evidence::proof(&call, records.objects());
    Ok(OperationReport::of(&records, proof))
}

/// The run is the only evidence: it has a copy of the plan as it was executed.
pub async fn of_run(call: Call) -> Result<RunReport> {
    let path = hub::path::<RecoveryRun>(&call.namespace(), call.name("name"))?;
    let object = redacted(call.hub().read(&path).await?);
    let proof = evidence::proof(&call, [&object]);
    Ok(RunReport::of(&hub::parse(object)?, proof))
}

pub async fn page_of_operation(call: Call) -> Result<Response> {
    Ok(page(&of_operation(call).await?.document()))
}

pub async fn page_of_run(call: Call) -> Result<Response> {
    Ok(page(&of_run(call).await?.document()))
}

fn page(document: &Document) -> Response {
    respond(Format::Html, html::render(document))
}

fn respond(format: Format, text: String) -> Response {
    let hash = BASE64_STANDARD.encode(sha256(html::STYLE));
    let policy = format!(
        "default-src 'none'; img-src data:; style-src 'sha256-{hash}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    let content = format!("{}; charset=utf-8", format.media_type());
    (
        [(CONTENT_TYPE, content), (CONTENT_SECURITY_POLICY, policy)],
        text,
    )
        .into_response()
}
