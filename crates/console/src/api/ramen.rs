//! The routes for the failovers and relocations of Ramen.

use farshore_common::text::is_name;
use farshore_ramen_api::{Action, DRPlacementControl};
use farshore_workloads::assess::ramen::Request;
use farshore_workloads::propose::failover::Failover;
use farshore_workloads::propose::workload::application;
use farshore_workloads::propose::{Blocker, Intent, Proposal};
use futures::{StreamExt, TryStreamExt, stream};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use super::endpoints::Written;
use super::operate::{self, Known};
use super::plan::Plan;
use crate::error::Result;

/// Requests to the hub at a time.
const CONCURRENCY: usize = 8;

/// A failover or relocation of an application and its group.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Move {
    action: Action,
    target_cluster: String,
}

/// A failover or relocation of exactly these applications.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Moves {
    action: Action,
    target_cluster: String,
    /// DRPlacementControls as `namespace/name`, as listed in the preview.
    applications: Vec<String>,
}

fn check_target(target: &str) -> Result<()> {
    if !is_name(target) {
        return Err(Blocker::invalid(
            "targetCluster",
            "targetCluster must be the name of a cluster.",
        )
        .into());
    }
    Ok(())
}

/// The path names one application, so a plan that covers it is only warned of.
pub async fn plan(call: Call, asked: Move) -> Result<Plan> {
    let (known, id) = Known::about::<DRPlacementControl>(&call).await?;
    check_target(&asked.target_cluster)?;
    let intent = Intent::Failover(Failover {
        id,
        to: Some(asked.target_cluster),
        unplanned: asked.action == Action::Failover,
        ignore_plans: true,
        detailed: true,
        ..Failover::default()
    });
    Ok(known.proposer(&call).propose(&intent).await.into())
}

pub async fn start(call: Call, asked: Moves) -> Result<Written> {
    check_target(&asked.target_cluster)?;
    if asked.applications.is_empty() {
        return Err(
            Blocker::invalid("applications", "applications must have at least one entry.").into(),
        );
    }
    let reads = Vec::from_iter(asked.applications.iter().map(|path| read(&call, path)));
    let all: Vec<DRPlacementControl> = stream::iter(reads)
        .buffered(CONCURRENCY)
        .try_collect()
        .await?;
    let request = Request {
        action: asked.action,
        target: &asked.target_cluster,
    };
    let proposal = Proposal {
        writes: application::writes(&Vec::from_iter(&all), request),
        ..Proposal::default()
    };
    operate::send(&call, proposal).await
}

async fn read(call: &Call, path: &str) -> Result<DRPlacementControl> {
    let invalid = || {
        Blocker::invalid(
            "applications",
            "Each entry of applications must be namespace/name.",
        )
    };
    let (namespace, name) = path.split_once('/').ok_or_else(invalid)?;
    call.hub().get(namespace, name).await
}
