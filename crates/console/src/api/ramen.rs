//! Failovers and relocations of Ramen. A global group acts only when all members request the same, so all are patched together.

use farshore_api::ramen::conditions::{FENCED, PEER_READY, PROTECTED};
use farshore_api::ramen::meta::labels;
use farshore_api::ramen::policy::DrType;
use farshore_api::ramen::{Action, DRCluster, DRPlacementControl, DRPolicy};
use farshore_common::conditions;
use farshore_common::meta::{self, path};
use farshore_common::words::{list, moment};
use futures::{StreamExt, TryStreamExt, stream};
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Call;
use super::endpoints::Written;
use super::plan::{BoardSummary, Plan, Planned};
use crate::board::objects::id_of;
use crate::board::operations::{RECOVERY_POINT, REQUESTED_BY, REQUESTED_GENERATION};
use crate::board::ramen::group_of;
use crate::board::unmet;
use crate::error::{ApiError, Result};
use crate::hub;

/// Requests to the hub at a time.
const CONCURRENCY: usize = 8;
/// Lines of one kind that a plan shows; the others are counted.
const SHOWN: usize = 3;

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
    /// DRPlacementControls as `namespace/name`, as listed in the plan.
    applications: Vec<String>,
}

impl Move {
    pub(super) fn failover(target_cluster: String) -> Self {
        Self {
            action: Action::Failover,
            target_cluster,
        }
    }
}

impl Moves {
    pub(super) fn failover(target_cluster: String, applications: Vec<String>) -> Self {
        Self {
            action: Action::Failover,
            target_cluster,
            applications,
        }
    }
}

pub async fn plan(call: Call, asked: Move) -> Result<Plan> {
    let drpc: DRPlacementControl = call.hub().get(&call.namespace(), call.name("name")).await?;
    named(&asked.target_cluster)?;
    let (target, fails_over) = (&asked.target_cluster, asked.action == Action::Failover);
    let summary = BoardSummary::of(&call, &id_of(&drpc)).await;
    let mut plan = Plan {
        destructive: fails_over,
        downtime: Some(summary.downtime),
        ..Plan::default()
    };
    let mut members = vec![drpc.clone()];
    if let Some(group) = group_of(&drpc) {
        match call.hub().list::<DRPlacementControl>(None, &format!("{}={group}", labels::GLOBAL_VGR)).await {
            Ok(all) => members.extend(all.into_iter().filter(|other| other.metadata.deletion_timestamp.is_none() && other.metadata.uid != drpc.metadata.uid)),
            Err(error) if error.is(StatusCode::FORBIDDEN) => plan.cautions.push(format!(
                "You lack the permission to list the other members of group {group}. This application waits until all of them request the same action."
            )),
            Err(error) => return Err(error),
        }
    }
    for lost in summary
        .lost
        .iter()
        .filter(|name| !fails_over || *name == target)
    {
        let way = if lost == target {
            "It is the target, so it must be reachable."
        } else {
            "If it is lost, fail over instead of relocating."
        };
        plan.blockers
            .push(format!("Cluster {lost} is unreachable. {way}"));
    }
    let is_there = |drpc: &DRPlacementControl| {
        let placed = drpc
            .status
            .as_ref()
            .and_then(|status| status.preferred_decision.as_ref());
        placed.is_some_and(|placed| placed.cluster_name == *target)
    };
    let moving = || members.iter().filter(|drpc| !is_there(drpc));
    let has_copy = |drpc: &DRPlacementControl| {
        let known = drpc
            .status
            .as_ref()
            .and_then(|status| status.resource_conditions.as_ref());
        known.is_some_and(|vrg| !vrg.resource_meta.protectedpvcs.is_empty())
    };
    let empty = |drpc: &DRPlacementControl| {
        format!(
            "Application {} would start with empty volumes: none of its PVCs is known to be protected.",
            path(&drpc.metadata)
        )
    };
    plan.blockers.extend(few(moving()
        .filter(|drpc| !has_copy(drpc))
        .map(empty)
        .collect()));
    let needed = if fails_over {
        &[PEER_READY][..]
    } else {
        &[PEER_READY, PROTECTED]
    };
    let unready = moving().filter_map(|drpc| {
        Some(format!(
            "Application {} may have to wait: {}",
            path(&drpc.metadata),
            unmet(&drpc.status.as_ref()?.conditions, needed)?.message
        ))
    });
    plan.cautions.extend(few(unready.collect()));
    let lost = |drpc: &DRPlacementControl| match drpc
        .status
        .as_ref()
        .and_then(|status| status.last_group_sync_time.as_ref())
    {
        Some(time) => format!(
            "Application {} loses all writes after {}.",
            path(&drpc.metadata),
            moment(time.0)
        ),
        None => format!(
            "Application {} loses its unreplicated writes. The storage does not report how many.",
            path(&drpc.metadata)
        ),
    };
    let steps = if fails_over {
        match fence(&call, &drpc, target).await {
            Some(missing) => {
                plan.blockers.extend(missing);
                plan.data_at_risk
                    .push("None: both clusters use the same storage.".into());
            }
            None => {
                plan.data_at_risk = few(moving().map(lost).collect());
                plan.cautions.push("The old site is not fenced. If it is only disconnected, its applications keep running, and their writes are discarded later.".into());
            }
        }
        [
            format!("Promote its volumes on {target}."),
            "Start it there.".into(),
            "Remove it from the old site once that is reachable.".into(),
        ]
    } else {
        plan.data_at_risk
            .push("None: the last writes are sent before the target is promoted.".into());
        [
            "Stop it, and send its last writes.".into(),
            format!("Promote its volumes on {target}."),
            "Start it there.".into(),
        ]
    };
    plan.steps.push(format!(
        "Request {} to {target} in {}.",
        asked.action,
        farshore_common::words::count(members.len(), "DRPlacementControl")
    ));
    plan.steps.extend(
        group_of(&drpc).map(|group| {
            format!("Wait until all members of {group} request the same and are ready.")
        }),
    );
    plan.steps
        .push("Run the steps below for each application.".into());
    let each = |drpc: &DRPlacementControl| Planned {
        name: path(&drpc.metadata),
        steps: if is_there(drpc) {
            vec![format!("Keep it on {target}, where it was last placed.")]
        } else {
            steps.to_vec()
        },
    };
    plan.workloads = members.iter().map(each).collect();
    Ok(plan)
}

/// None unless the clusters are known to share their storage; else what a failover lacks, if anything.
async fn fence(call: &Call, drpc: &DRPlacementControl, target: &str) -> Option<Option<String>> {
    let policy: DRPolicy = call
        .hub()
        .get_global(drpc.spec.dr_policy_ref.name.as_deref()?)
        .await
        .ok()?;
    policy
        .status?
        .dr_type
        .filter(|type_| *type_ == DrType::Metro)?;
    let source = policy
        .spec
        .dr_clusters
        .iter()
        .find(|name| *name != target)?;
    let status = call
        .hub()
        .get_global::<DRCluster>(source)
        .await
        .ok()
        .and_then(|cluster| cluster.status);
    let fenced = status.is_some_and(|status| conditions::is_true(&status.conditions, FENCED));
    Some((!fenced).then(|| format!(
        r#"The failover waits until {source} is fenced. First disconnect that cluster from the storage, then record the fence. Run: kubectl patch drcluster {source} --type=merge -p '{{"spec":{{"clusterFence":"ManuallyFenced"}}}}'"#
    )))
}

fn named(target: &str) -> Result<()> {
    farshore_common::text::is_name(target)
        .then_some(())
        .ok_or_else(|| ApiError::invalid("targetCluster must be the name of a cluster."))
}

fn few(mut sentences: Vec<String>) -> Vec<String> {
    let more = sentences.len().saturating_sub(SHOWN);
    sentences.truncate(SHOWN);
    sentences.extend((more > 0).then(|| format!("The same applies to {more} more.")));
    sentences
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
    let field = if asked.action == Action::Failover {
        "failoverCluster"
    } else {
        "preferredCluster"
    };
    let mut patch = json!({"metadata": {"uid": drpc.metadata.uid}, "spec": {"action": asked.action, field: asked.target_cluster}});
    // Where nothing new begins, the record must not get another's name.
    let primary = drpc
        .status
        .as_ref()
        .and_then(|status| status.primary.as_ref());
    let is_new =
        (drpc.spec.action, drpc.spec.target()) != (Some(asked.action), &asked.target_cluster);
    if is_new && primary.is_none_or(|primary| primary.cluster != asked.target_cluster) {
        patch["metadata"]["annotations"] = json!({
            REQUESTED_BY: &*call.hub().user,
            REQUESTED_GENERATION: drpc.metadata.generation.map(|generation| (generation + 1).to_string()),
            RECOVERY_POINT: drpc.status.as_ref().and_then(|status| status.last_group_sync_time.as_ref()),
        });
    }
    let dry_run = hub::path::<DRPlacementControl>(namespace, name)? + "?dryRun=All";
    call.hub()
        .send(Method::PATCH, &dry_run, Some(&patch))
        .await?;
    Ok((drpc, patch))
}
