//! Fails over everything that was active on a lost cluster, with the requests of each engine and of recovery plans.

use std::time::Duration;

use farshore_common::words;
use farshore_plan_api::plan::Mode;
use farshore_ramen_api::{Action, DRPlacementControl};
use farshore_testudo_api::DisasterOperation;
use farshore_workloads::board::objects::path_in;
use futures::future::join;
use futures::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use super::endpoints::{Batch, Written};
use super::failover::{self, Failover};
use super::plan::Plan;
use super::ramen::{self, Moves};
use super::recovery::dry_run;
use super::recovery::engine_checks::{self, EngineChecks};
use super::recovery::start::{self, NewRun};
use super::testudo::{self, InstanceOperation};
use super::unplanned;
use super::{Call, permissions};
use crate::error::{ApiError, Result};
use farshore_workloads::board::Board;
use farshore_workloads::board::outages::Recovery;
use farshore_workloads::board::plans::PlanRow;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::response_types;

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

fn recoveries<'a>(board: &'a Board, cluster: &str) -> Result<&'a [Recovery]> {
    super::read::ensure_complete(&board.gaps, false)?;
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
    let mut cautions = cautions(board, cluster, &pending);
    let planned = stream::iter(pending).map(|recovery| async move {
        let (plan, found) = match &recovery.blocker {
            Some(why) => (Some(Plan::blocked(why)), EngineChecks::default()),
            None if Instant::now() >= deadline => (None, EngineChecks::default()),
            None => checked_plan(call, &recovery, deadline).await,
        };
        (PlannedRecovery { recovery, plan }, found.failing)
    });
    let planned: Vec<_> = planned.buffered(CONCURRENCY).collect().await;
    for (one, failing) in planned.iter().filter(|(_, failing)| !failing.is_empty()) {
        cautions.push(format!(
            "Recovery plan {} will not complete as things are now. Read its warnings about {}.",
            one.recovery.name,
            words::list(failing)
        ));
    }
    Ok(SitePlan {
        cautions,
        recoveries: planned.into_iter().map(|(one, _)| one).collect(),
    })
}

/// The plan of a run begins with what the engines say about its steps.
async fn checked_plan(
    call: &Call,
    recovery: &Recovery,
    deadline: Instant,
) -> (Option<Plan>, EngineChecks) {
    let engines = async {
        match (recovery.engine, &recovery.target_cluster) {
            (Engine::Plans, Some(target)) => {
                engine_checks::of(&about(call, recovery), target, deadline).await
            }
            _ => EngineChecks::default(),
        }
    };
    let (plan, found) = join(timeout_at(deadline, plan_of(call, recovery)), engines).await;
    let plan = match plan {
        Ok(Ok(plan)) => Some(Plan {
            cautions: [found.cautions.clone(), plan.cautions].concat(),
            ..plan
        }),
        Ok(Err(refusal)) if refusal.code < 500 => Some(Plan::blocked(&refusal.message)),
        Ok(Err(_)) | Err(_) => None,
    };
    (plan, found)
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
    let has_site =
        |plan: &&PlanRow| plan.primary_cluster == cluster || plan.recovery_cluster == cluster;
    let plans = Vec::from_iter(board.plans.iter().filter(has_site).map(|plan| &plan.name));
    if let Some(down) = board
        .operator_down(Engine::Plans, "")
        .filter(|_| !plans.is_empty())
    {
        all.push(format!(
            "Recovery plan {} cannot run. Its workloads fail over at once, without its order, approvals, Jobs and probes. {down}",
            words::list(&plans)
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

/// The call that the engine's own route would get. For a global group, that of its first member.
fn about(call: &Call, recovery: &Recovery) -> Call {
    let id = match recovery.engine {
        Engine::Plans => &recovery.id,
        _ => &recovery.workloads[0],
    };
    call.about(recovery.engine, id)
}

async fn plan_of(call: &Call, recovery: &Recovery) -> Result<Plan> {
    let (own, target) = (about(call, recovery), recovery.target_cluster.clone());
    let (source, target) = (call.name("cluster"), target.as_deref().unwrap_or_default());
    if recovery.engine == Engine::Plans {
        let dry_run =
            dry_run::without_engines(&own, Mode::Unplanned, Some(target), None, false, false)
                .await?;
        return Ok(dry_run.into());
    }
    let mut plan = unplanned::plan(own.clone(), recovery.engine, source, target).await?;
    // The plans of Testudo and Ramen only read, so they would not find a missing permission.
    plan.blockers.extend(match recovery.engine {
        Engine::Testudo => permissions::missing::<DisasterOperation>(&own, "create").await?,
        Engine::Ramen => permissions::missing::<DRPlacementControl>(&own, "patch").await?,
        Engine::SiteRecovery | Engine::Plans => None,
    });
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
        _ => Err("Its target or its recovery plan has changed. Review the preview again.".into()),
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
                before: None,
                skip_undo_point: None,
                stay: None,
                force: None,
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
            let paths = recovery.workloads.iter().map(|id| path_in(id).to_owned());
            let moves = Moves {
                action: Action::Failover,
                target_cluster: target,
                applications: paths.collect(),
            };
            ramen::start(own, moves).await
        }
    }
}
