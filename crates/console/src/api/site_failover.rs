//! Fails over everything that was active on a lost cluster, with the requests of each engine and of recovery plans.

use std::time::Duration;

use farshore_api::{ramen as ramen_api, testudo as testudo_api};
use farshore_common::words;
use farshore_plan_api::plan::Mode;
use futures::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use super::endpoints::{Batch, Written};
use super::failover::{self, Failover};
use super::plan::Plan;
use super::ramen::{self, Move, Moves};
use super::recovery::dry_run::{self, DryRunRequest};
use super::recovery::start::{self, NewRun};
use super::testudo::{self, InstanceOperation};
use super::{Call, permissions};
use crate::board::Board;
use crate::board::outages::Recovery;
use crate::board::rows::{Engine, GapCause};
use crate::error::{ApiError, Result};
use crate::schema::response_types;

/// Recoveries that are planned or requested at a time.
const CONCURRENCY: usize = 16;
/// For the plans of all recoveries together. In a disaster, a late plan must not delay the failover.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);

/// The recoveries to request, as listed in the plan.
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

    /// A recovery with its engine's plan.
    pub struct PlannedRecovery {
        #[serde(flatten)]
        recovery: Recovery,
        /// Null if the engine has not answered in time.
        plan: Option<Plan>,
    }
}

fn recoveries<'a>(board: &'a Board, cluster: &str) -> Result<&'a [Recovery]> {
    let mut gaps = board.gaps.iter();
    if let Some(gap) = gaps.find(|gap| gap.cause == GapCause::Unreachable) {
        return Err(ApiError::unavailable(&gap.message));
    }
    let outage = board.outages.iter().find(|outage| outage.id == cluster);
    outage.map(|outage| &*outage.recoveries).ok_or_else(|| {
        ApiError::conflict(format!(
            "No engine reports a cluster {cluster} as unreachable. Fail its workloads over one by one, or run their recovery plan."
        ))
    })
}

pub async fn plan(call: Call) -> Result<SitePlan> {
    let (snapshot, cluster) = (call.snapshot().await?, call.name("cluster"));
    let board = &snapshot.board;
    let pending = recoveries(board, cluster)?.iter();
    let pending = Vec::from_iter(pending.filter(|one| one.running.is_none()).cloned());
    let (call, deadline) = (&call, Instant::now() + PLAN_TIMEOUT);
    let cautions = cautions(board, cluster, &pending);
    let planned = stream::iter(pending).map(|recovery| async move {
        let blocked = |why: &String| Plan {
            blockers: vec![why.clone()],
            ..Plan::default()
        };
        let plan = match &recovery.blocker {
            Some(why) => Some(blocked(why)),
            None if Instant::now() >= deadline => None,
            None => match timeout_at(deadline, plan_of(call, &recovery)).await {
                Ok(Ok(plan)) => Some(plan),
                Ok(Err(refusal)) if refusal.code < 500 => Some(blocked(&refusal.message)),
                Ok(Err(_)) | Err(_) => None,
            },
        };
        PlannedRecovery { recovery, plan }
    });
    Ok(SitePlan {
        cautions,
        recoveries: planned.buffered(CONCURRENCY).collect().await,
    })
}

fn cautions(board: &Board, cluster: &str, pending: &[Recovery]) -> Vec<String> {
    let mut all = vec![format!(
        "The source may still be running. If {cluster} is only disconnected, its workloads keep running, and both sites will write. Make sure that {cluster} is down."
    )];
    let unconfirmed = pending.iter().filter(|one| one.unconfirmed);
    let unconfirmed = Vec::from_iter(unconfirmed.map(|one| &one.name));
    if !unconfirmed.is_empty() {
        all.push(format!(
            "Not every engine reports {cluster} as unreachable yet. This concerns {}.",
            words::list(&unconfirmed)
        ));
    }
    if !board.gaps.is_empty() {
        all.push("The console cannot read all workloads, so this list may be incomplete.".into());
    }
    if !board.plan_gaps.is_empty() {
        all.push("The console cannot read all recovery plans. Workloads of a plan that it cannot read fail over at once, without that plan's order.".into());
    }
    all
}

/// The namespace and the name in an id.
fn place(id: &str) -> (&str, &str) {
    let path = id.split_once('/').map_or("", |(_, path)| path);
    path.split_once('/').unwrap_or_default()
}

/// The call that the engine's own route would get. For a global group, that of its first member.
fn about(call: &Call, recovery: &Recovery) -> Call {
    let (namespace, name) = match recovery.engine {
        Engine::Plans => place(&recovery.id),
        _ => place(&recovery.workloads[0]),
    };
    match recovery.engine {
        Engine::SiteRecovery => {
            let zone = namespace.strip_prefix("dr-").unwrap_or(namespace);
            call.with([("zone", zone), ("group", name)])
        }
        _ => call.with([("namespace", namespace), ("name", name)]),
    }
}

async fn plan_of(call: &Call, recovery: &Recovery) -> Result<Plan> {
    let (own, target) = (about(call, recovery), recovery.target_cluster.clone());
    let (namespace, target) = (own.namespace(), target.unwrap_or_default());
    // The plans of Testudo and Ramen only read, so they would not find a missing permission.
    let (mut plan, needs) = match recovery.engine {
        Engine::Plans => {
            let dry_run = dry_run::of(own, DryRunRequest::unplanned(target)).await?;
            return Ok(dry_run.into());
        }
        Engine::SiteRecovery => {
            return failover::plan(own, Failover::unplanned(target, None)).await;
        }
        Engine::Testudo => (
            testudo::plan(own, InstanceOperation::forced(call.name("cluster"))).await?,
            ("create", testudo_api::GROUP, "disasteroperations"),
        ),
        Engine::Ramen => (
            ramen::plan(own, Move::failover(target)).await?,
            ("patch", ramen_api::GROUP, "drplacementcontrols"),
        ),
    };
    let missing = permissions::missing(call.hub(), &namespace, needs).await?;
    plan.blockers.extend(missing);
    Ok(plan)
}

pub async fn start(call: Call, asked: SiteFailover) -> Result<Batch> {
    let ids = Vec::from_iter(asked.recoveries.iter().map(|chosen| &*chosen.id));
    super::endpoints::distinct("recoveries", &ids)?;
    let snapshot = call.snapshot().await?;
    let known = recoveries(&snapshot.board, call.name("cluster"))?;
    let (call, reason) = (&call, &asked.reason);
    let requests = stream::iter(asked.recoveries).map(|chosen| async move {
        let written = match current(known, &chosen) {
            Ok(recovery) => request(call, recovery, reason.clone()).await,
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
        _ => Err("Its target or its recovery plan has changed. Review the plan again.".into()),
    }
}

async fn request(call: &Call, recovery: &Recovery, reason: Option<String>) -> Result<Written> {
    let own = about(call, recovery);
    let target = recovery.target_cluster.clone().unwrap_or_default();
    match recovery.engine {
        Engine::Plans => {
            let run = NewRun {
                mode: Mode::Unplanned,
                target_cluster: target,
                plan_generation: recovery.plan_generation.unwrap_or_default(),
                reason,
            };
            start::create(own, run).await
        }
        Engine::SiteRecovery => failover::start(own, Failover::unplanned(target, reason)).await,
        Engine::Testudo => {
            testudo::start(own, InstanceOperation::forced(call.name("cluster"))).await
        }
        Engine::Ramen => {
            let paths = recovery.workloads.iter().map(|id| place(id));
            let paths = paths.map(|(namespace, name)| format!("{namespace}/{name}"));
            ramen::start(own, Moves::failover(target, paths.collect())).await
        }
    }
}
