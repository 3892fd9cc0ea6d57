//! The failover of all that was active on a lost cluster, one recovery at a time.

use farshore_common::words;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::RecoveryRunSpec;
use kube::ResourceExt;

use super::failover::{self, Failover};
use super::run::engines;
use super::{Blocker, BlockerKind, Context, Proposal, Write, request};
use crate::board::Board;
use crate::board::objects::namespace_of;
use crate::board::outages::{Recovery, without_plan};
use crate::board::plans::PlanRow;
use crate::board::rows::Engine;

/// What one user can request for a lost cluster.
pub struct Recoveries {
    pub all: Vec<Recovery>,
    /// What to know before any of them starts.
    pub cautions: Vec<String>,
}

/// A plan whose run the hub would refuse is replaced by its workloads, so that they can still start.
pub fn recoveries(cx: &Context, cluster: &str) -> Result<Recoveries, Blocker> {
    let Some(outage) = cx.board.outages.iter().find(|outage| outage.id == cluster) else {
        return Err(Blocker::conflict(format!(
            "No engine reports a cluster {cluster} as unreachable. Fail its workloads over one by one, or run their recovery plan."
        )));
    };
    let (mut all, mut refused) = (Vec::new(), Vec::new());
    for recovery in &outage.recoveries {
        let Some(why) = refusal_of_run(cx, recovery) else {
            all.push(recovery.clone());
            continue;
        };
        all.extend(without_plan(cx.board, cluster, recovery));
        refused.push(format!(
            "You cannot run recovery plan {}. Its workloads fail over at once, without its order, approvals, Jobs and DNS steps. {why}",
            recovery.name
        ));
    }
    let mut cautions = cautions(cx.board, cluster, &all);
    cautions.extend(refused);
    Ok(Recoveries { all, cautions })
}

fn refusal_of_run(cx: &Context, recovery: &Recovery) -> Option<String> {
    let plan = cx.objects.by_id::<RecoveryPlan>(&recovery.id)?;
    if recovery.running.is_some() || recovery.blocker.is_some() {
        return None;
    }
    let spec = RecoveryRunSpec::new(plan, Mode::Unplanned, recovery.target_cluster.as_ref()?);
    let name = plan.name_any();
    let run =
        request::new::<RecoveryRun>(cx.objects, namespace_of(plan), (&name, "unplanned"), spec);
    let refusal = cx.answers.dry_run(&Write::Create(run)).err()?;
    matches!(refusal.kind, BlockerKind::Forbidden | BlockerKind::Denied).then_some(refusal.message)
}

/// The failover that a recovery stands for.
pub fn failover(cluster: &str, recovery: &Recovery) -> Failover {
    // The first member of a global group takes the others along.
    let id = match (recovery.engine, recovery.workloads.first()) {
        (Engine::Plans, _) | (_, None) => &recovery.id,
        (_, Some(first)) => first,
    };
    Failover {
        id: id.clone(),
        to: recovery.target_cluster.clone(),
        from: Some(cluster.into()),
        unplanned: true,
        plan_generation: recovery.plan_generation,
        // The outage has given the plans their workloads.
        ignore_plans: true,
        ..Failover::default()
    }
}

/// Its proposal, and a caution if it is a run with a step that will fail.
pub fn preview(cx: &Context, cluster: &str, recovery: &Recovery) -> (Proposal, Option<String>) {
    if let Some(why) = &recovery.blocker {
        let title = format!("Fail over {}", recovery.name);
        return (
            Proposal::new(&recovery.id, title).blocked(Blocker::conflict(why)),
            None,
        );
    }
    let asked = Failover {
        detailed: true,
        ..failover(cluster, recovery)
    };
    let Some(plan) = cx.objects.by_id::<RecoveryPlan>(&recovery.id) else {
        return (failover::alone(cx, &asked), None);
    };
    let target = recovery.target_cluster.as_deref().unwrap_or_default();
    let failing = engines::check(cx, plan, target, false).failing;
    let caution = (!failing.is_empty()).then(|| {
        format!(
            "Recovery plan {} will not complete as things are now. Read its warnings about {}.",
            recovery.name,
            words::list(&failing)
        )
    });
    (failover::propose(cx, &asked), caution)
}

fn cautions(board: &Board, cluster: &str, recoveries: &[Recovery]) -> Vec<String> {
    let mut all = vec![format!(
        "The source may still be running. If {cluster} is only disconnected, its workloads keep running, and both sites will write. Make sure that {cluster} is down."
    )];
    let unconfirmed = recoveries
        .iter()
        .filter(|one| one.unconfirmed && one.running.is_none());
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
