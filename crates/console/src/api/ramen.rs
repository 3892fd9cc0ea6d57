//! Failovers and relocations of Ramen. A global group acts only when all members request the same, so all are patched together.

use std::sync::Arc;

use farshore_client::rest;
use farshore_common::meta::{self, path};
use farshore_common::words::{count, list};
use farshore_ramen_api::meta::labels;
use farshore_ramen_api::{Action, DRCluster, DRPlacementControl, DRPolicy};
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::Call;
use super::endpoints::Written;
use super::plan::{BoardSummary, Plan, Planned};
use crate::error::{ApiError, Result};
use crate::hub;
use farshore_workloads::assess::ramen::{self, Request};
use farshore_workloads::board::HubObjects;
use farshore_workloads::board::objects::id_of;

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
    pub(super) action: Action,
    pub(super) target_cluster: String,
    /// DRPlacementControls as `namespace/name`, as listed in the preview.
    pub(super) applications: Vec<String>,
}

pub async fn plan(call: Call, asked: Move) -> Result<Plan> {
    plan_of(call, asked.action, &asked.target_cluster).await
}

pub(super) async fn plan_of(call: Call, action: Action, target: &str) -> Result<Plan> {
    let drpc: DRPlacementControl = call.get().await?;
    let request = Request { action, target };
    named(target)?;
    let summary = BoardSummary::of(&call, &id_of(&drpc)).await;
    let (objects, caution) = related(call.hub(), &drpc, action).await?;
    let mut plan = match ramen::assess(
        &objects,
        &drpc,
        request,
        &summary.unusable,
        call.console.clock.now(),
    ) {
        Ok(found) => Plan::from(found),
        Err(why) => Plan::blocked(&why),
    };
    plan.cautions.extend(caution);
    plan.downtime.get_or_insert(summary.downtime);
    let each = |drpc: &DRPlacementControl| Planned {
        name: path(&drpc.metadata),
        steps: match request.keeps(drpc) {
            true => vec![format!("Keep it on {target}, where it was last placed.")],
            false if plan.steps.is_empty() => Vec::new(),
            false => ramen::steps(drpc, request),
        },
    };
    plan.workloads = ramen::members(&objects, &drpc)
        .into_iter()
        .map(each)
        .collect();
    let count = count(plan.workloads.len(), "DRPlacementControl");
    plan.steps = vec![format!("Request {action} to {target} in {count}.")];
    plan.steps.extend(
        drpc.global_group().map(|group| {
            format!("Wait until all members of {group} request the same and are ready.")
        }),
    );
    plan.steps
        .push("Run the steps below for each application.".into());
    Ok(plan)
}

/// The policy, clusters and global group of a DRPC as they are now, and a caution if the user may not list that group.
async fn related(
    hub: &hub::Hub,
    drpc: &DRPlacementControl,
    action: Action,
) -> Result<(HubObjects, Option<String>)> {
    let (mut objects, mut caution) = (HubObjects::default(), None);
    let policy = drpc.spec.dr_policy_ref.name.as_deref().unwrap_or_default();
    if let Ok(policy) = hub.get_global::<DRPolicy>(policy).await {
        for name in &policy.spec.dr_clusters {
            if let Ok(cluster) = hub.get_global::<DRCluster>(name).await {
                objects.add(Arc::new(cluster));
            }
        }
        objects.add(Arc::new(policy));
    }
    // The downtime of a relocation depends on the syncs of all others.
    if action == Action::Relocate
        && let Ok(all) = hub.list::<DRPlacementControl>(None, "").await
    {
        all.into_iter().for_each(|it| objects.add(Arc::new(it)));
    } else if let Some(group) = drpc.global_group() {
        let selector = format!("{}={group}", labels::GLOBAL_VGR);
        match hub.list::<DRPlacementControl>(None, &selector).await {
            Ok(all) => all.into_iter().for_each(|it| objects.add(Arc::new(it))),
            Err(error) if error.is(StatusCode::FORBIDDEN) => {
                caution = Some(format!(
                    "You lack the permission to list the other members of group {group}. This application waits until all of them request the same action."
                ));
            }
            Err(error) => return Err(error),
        }
    }
    Ok((objects, caution))
}

fn named(target: &str) -> Result<()> {
    farshore_common::text::is_name(target)
        .then_some(())
        .ok_or_else(|| ApiError::invalid("targetCluster must be the name of a cluster."))
}

/// Every write is a dry run first, so that a missing permission leaves no group half patched.
pub async fn start(call: Call, asked: Moves) -> Result<Written> {
    named(&asked.target_cluster)?;
    if asked.applications.is_empty() {
        return Err(ApiError::invalid(
            "applications must have at least one entry.",
        ));
    }
    let (call, asked) = (&call, &asked);
    let prepared = stream::iter(0..asked.applications.len())
        .map(|n| prepare(call, asked, &asked.applications[n]));
    let prepared: Vec<(DRPlacementControl, Value)> =
        prepared.buffered(CONCURRENCY).try_collect().await?;
    let write = |(drpc, patch): (DRPlacementControl, Value)| async move {
        let (namespace, name) = meta::namespace_and_name(&drpc.metadata);
        call.hub()
            .patch::<DRPlacementControl>(namespace, name, &patch)
            .await
    };
    let written: Vec<Result<Value>> = stream::iter(prepared)
        .map(write)
        .buffered(CONCURRENCY)
        .collect()
        .await;
    let failed: Vec<&String> = asked
        .applications
        .iter()
        .zip(&written)
        .filter(|(_, written)| written.is_err())
        .map(|(name, _)| name)
        .collect();
    let some_written = failed.len() < written.len();
    let partly = |error: ApiError| match some_written {
        true => ApiError::unavailable(format!(
            "The request failed for {}, and the other members are waiting. Try again. {}",
            list(&failed),
            error.message
        )),
        false => error,
    };
    written.into_iter().collect::<Result<_>>().map_err(partly)
}

async fn prepare(
    call: &Call,
    asked: &Moves,
    application: &str,
) -> Result<(DRPlacementControl, Value)> {
    let (namespace, name) = application
        .split_once('/')
        .ok_or_else(|| ApiError::invalid("Each entry of applications must be namespace/name."))?;
    let drpc: DRPlacementControl = call.hub().get(namespace, name).await?;
    let request = Request {
        action: asked.action,
        target: &asked.target_cluster,
    };
    let patch = request.patch(&drpc, Some(&call.hub().user));
    let dry_run = hub::path::<DRPlacementControl>(namespace, name)? + "?dryRun=All";
    rest::patch(&call.hub().client, &dry_run, &patch).await?;
    Ok((drpc, patch))
}
