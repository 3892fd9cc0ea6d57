//! Fails over everything that was active on a lost cluster, with the requests of each engine and of recovery plans.

use std::time::Duration;

use farshore_client::operations::Proposer;
use farshore_workloads::board::outages::Recovery;
use farshore_workloads::propose::Intent;
use farshore_workloads::propose::failover::Failover;
use farshore_workloads::propose::outage::{self, Recoveries};
use farshore_workloads::response_types;
use futures::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use super::Call;
use super::endpoints::{Batch, Written};
use super::operate::{self, Known};
use super::plan::Plan;
use crate::error::{ApiError, Result};

/// Recoveries that are planned or requested at a time.
const CONCURRENCY: usize = 16;
/// For the plans of all recoveries together. In a disaster, a late plan must not delay the failover.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);

/// The recoveries to request, as listed in the preview.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SiteFailover {
    recoveries: Vec<ChosenRecovery>,
    /// The reason, recorded with runs and with the failovers of groups.
    #[serde(default)]
    reason: Option<String>,
}

/// A recovery. It is refused if its target or its recovery plan has changed.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ChosenRecovery {
    id: String,
    target_cluster: String,
    #[serde(default)]
    plan_generation: Option<i64>,
}

response_types! {
    /// What the failover of a lost cluster would do if it started now.
    pub struct SitePlan {
        cautions: Vec<String>,
        /// Those that are not running yet.
        recoveries: Vec<PlannedRecovery>,
    }

    /// A recovery with its engine's preview.
    pub struct PlannedRecovery {
        #[serde(flatten)]
        recovery: Recovery,
        /// Null if the engine has not answered in time.
        plan: Option<Plan>,
    }
}

async fn recoveries(proposer: Proposer<'_>, cluster: &str) -> Result<Recoveries> {
    super::read::ensure_complete(&proposer.board.gaps, false)?;
    Ok(proposer
        .decide(|cx| outage::recoveries(cx, cluster))
        .await?)
}

pub async fn plan(call: Call) -> Result<SitePlan> {
    let (known, cluster) = (Known::Board(call.snapshot().await?), call.name("cluster"));
    let (proposer, deadline) = (known.proposer(&call), Instant::now() + PLAN_TIMEOUT);
    let Recoveries {
        mut all,
        mut cautions,
    } = recoveries(proposer, cluster).await?;
    all.retain(|recovery| recovery.running.is_none());
    let previews = Vec::from_iter(
        all.iter()
            .map(|recovery| preview(proposer, cluster, recovery, deadline)),
    );
    let previews: Vec<_> = stream::iter(previews).buffered(CONCURRENCY).collect().await;
    let mut recoveries = Vec::new();
    for (recovery, preview) in all.into_iter().zip(previews) {
        let (plan, caution) = preview.unzip();
        cautions.extend(caution.flatten());
        recoveries.push(PlannedRecovery { recovery, plan });
    }
    Ok(SitePlan {
        cautions,
        recoveries,
    })
}

/// With the caution that it adds to the whole. None if it is late.
async fn preview(
    proposer: Proposer<'_>,
    cluster: &str,
    recovery: &Recovery,
    deadline: Instant,
) -> Option<(Plan, Option<String>)> {
    let found = proposer.decide(|cx| outage::preview(cx, cluster, recovery));
    let (proposal, caution) = timeout_at(deadline, found).await.ok()?;
    Some((proposal.into(), caution))
}

pub async fn start(call: Call, asked: SiteFailover) -> Result<Batch> {
    let ids = Vec::from_iter(asked.recoveries.iter().map(|chosen| &*chosen.id));
    super::endpoints::distinct("recoveries", &ids)?;
    let known = Known::Board(call.snapshot().await?);
    let proposer = known.proposer(&call);
    let all = recoveries(proposer, call.name("cluster")).await?.all;
    let (call, all, reason) = (&call, &all, &asked.reason);
    let requests = stream::iter(asked.recoveries).map(|chosen| async move {
        let written = match current(all, &chosen) {
            Ok(recovery) => request(call, proposer, recovery, reason.clone()).await,
            Err(why) => Err(ApiError::conflict(why)),
        };
        (chosen.id, written)
    });
    Ok(requests.buffered(CONCURRENCY).collect().await)
}

/// The recovery, if it is still what the user has seen.
fn current<'a>(known: &'a [Recovery], chosen: &ChosenRecovery) -> Result<&'a Recovery, String> {
    let Some(now) = known.iter().find(|one| one.id == chosen.id) else {
        return Err("It is not active on this cluster, or a recovery plan covers it.".into());
    };
    let is_same = now.target_cluster.as_ref() == Some(&chosen.target_cluster)
        && now.plan_generation == chosen.plan_generation;
    match (&now.running, &now.blocker) {
        (Some(running), _) => Err(format!("It is already failing over: {running}.")),
        (_, Some(why)) => Err(why.clone()),
        _ if is_same => Ok(now),
        _ => Err("Its target or its recovery plan has changed. Review the preview again.".into()),
    }
}

async fn request(
    call: &Call,
    proposer: Proposer<'_>,
    recovery: &Recovery,
    reason: Option<String>,
) -> Result<Written> {
    let intent = Intent::Failover(Failover {
        reason,
        skip_preview: true,
        ..outage::failover(call.name("cluster"), recovery)
    });
    operate::send_now(call, proposer.propose(&intent).await).await
}
