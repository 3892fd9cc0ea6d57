//! The recovery plans that would fail over after the loss of a site.

use farshore_common::meta;
use farshore_common::text::shell;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Mode, Prediction};
use farshore_plan_core::preview::preview;
use jiff::Timestamp;
use serde::Serialize;

use super::loss::Lost;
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
}

pub async fn runs(hub: &Hub, lost: &Lost, now: Timestamp) -> anyhow::Result<Vec<Run>> {
    let mut all = Vec::new();
    for plan in plans::list_if_served::<RecoveryPlan>(hub)
        .await?
        .unwrap_or_default()
    {
        let sites = [&plan.spec.primary.name, &plan.spec.recovery.name];
        let left = Vec::from_iter(sites.into_iter().filter(|site| !lost.has_site(site)));
        let [to] = left[..] else { continue };
        let decide = |facts: &_| preview(&plan, Mode::Unplanned, Some(to), facts, now);
        // A plan that is invalid would not run; `pgctl readiness` reports it.
        let Ok(found) = plans::decide(hub, decide).await else {
            continue;
        };
        let (namespace, name) = meta::namespace_and_name(&plan.metadata);
        let words = format!(
            "run start {name} --namespace {namespace} --mode unplanned --to {} --wait",
            shell(to)
        );
        all.push(Run {
            plan: meta::path(&plan.metadata),
            steps: found.data_at_risk.into_keys().collect(),
            prediction: found.prediction,
            command: match lost.hub {
                true => format!("pgctl --context {} {words}", shell(to)),
                false => hub.command(&words),
            },
        });
    }
    all.retain(|run| !run.steps.is_empty());
    Ok(all)
}
