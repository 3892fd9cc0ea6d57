//! The recovery plans that would fail over after the loss of a site.

use farshore_common::meta;
use farshore_common::text::shell;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Mode, Prediction};
use farshore_plan_core::preview::preview;
use farshore_workloads::board::objects::id_of;
use farshore_workloads::board::outages::runs_from;
use farshore_workloads::board::{Board, HubObjects};
use farshore_workloads::whatif::loss::Lost;
use jiff::Timestamp;
use serde::Serialize;

use crate::pgctl::plans;
use crate::pgctl::session::Hub;

/// An unplanned run that has something to fail over.
#[derive(Serialize)]
pub struct Run {
    pub plan: String,
    /// The steps whose workloads it fails over.
    pub steps: Vec<String>,
    pub prediction: Prediction,
    pub command: String,
    /// The ids of its workloads; none if it would not start.
    #[serde(skip)]
    pub covered: Vec<String>,
}

pub async fn runs(hub: &Hub, objects: &HubObjects, lost: &Lost, now: Timestamp) -> Vec<Run> {
    let (mut all, board) = (Vec::new(), Board::of(objects, now));
    let chosen = lost
        .sites
        .iter()
        .flat_map(|site| runs_from(objects, &board, site, Mode::Unplanned));
    let chosen = Vec::from_iter(chosen.filter(|run| run.blocker.is_none()));
    for plan in objects.all::<RecoveryPlan>() {
        let sites = [&plan.spec.primary.name, &plan.spec.recovery.name];
        let left = Vec::from_iter(sites.into_iter().filter(|site| !lost.has_site(site)));
        let [to] = left[..] else { continue };
        let decide = |facts: &_| preview(plan, Mode::Unplanned, Some(to), None, facts, now);
        // A plan that is invalid would not run; `pgctl readiness` reports it.
        let Ok(found) = plans::decide(hub, decide).await else {
            continue;
        };
        let (namespace, name) = meta::namespace_and_name(&plan.metadata);
        let words = format!(
            "run start {name} --namespace {namespace} --mode unplanned --to {} --wait",
            shell(to)
        );
        let own = chosen
            .iter()
            .filter(|run| run.id == id_of(plan) && found.blockers.is_empty());
        let new_hub = lost.hub.then_some(to.as_str());
        all.push(Run {
            plan: meta::path(&plan.metadata),
            steps: found.data_at_risk.into_keys().collect(),
            prediction: found.prediction,
            covered: own.flat_map(|run| run.workloads.clone()).collect(),
            command: hub.rebuilt_on(new_hub).command(&words),
        });
    }
    all.retain(|run| !run.steps.is_empty());
    all
}
