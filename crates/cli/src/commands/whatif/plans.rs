//! The recovery plans that would fail over after the loss of a site, or be lost with the hub.

use farshore_common::meta;
use farshore_common::text::shell;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Mode, Prediction};
use farshore_plan_core::preview::preview;
use farshore_workloads::board::objects::id_of;
use farshore_workloads::board::outages::runs_from;
use farshore_workloads::board::plans::uncopied;
use farshore_workloads::board::{Board, HubObjects};
use farshore_workloads::whatif::loss::Lost;
use jiff::Timestamp;
use serde::Serialize;

use crate::commands::plans;
use crate::commands::session::Hub;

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

/// A plan that a rebuilt hub may not have.
#[derive(Serialize)]
pub struct Uncopied {
    pub plan: String,
    pub message: String,
}

pub fn lost_with_hub(objects: &HubObjects, lost: &Lost) -> Vec<Uncopied> {
    if !lost.hub {
        return Vec::new();
    }
    let of = |plan: &RecoveryPlan| {
        Some(Uncopied {
            plan: meta::path(&plan.metadata),
            message: uncopied(plan)?,
        })
    };
    objects.all::<RecoveryPlan>().filter_map(of).collect()
}

pub async fn runs(hub: &Hub, objects: &HubObjects, lost: &Lost, now: Timestamp) -> Vec<Run> {
    let (mut all, board) = (Vec::new(), Board::of(objects, now));
    let chosen = lost
        .sites
        .iter()
        .flat_map(|site| runs_from(objects, &board, site, true));
    let chosen = Vec::from_iter(chosen.filter(|run| run.blocker.is_none()));
    for plan in objects.all::<RecoveryPlan>() {
        let sites = [&plan.spec.primary.name, &plan.spec.recovery.name];
        let left = Vec::from_iter(sites.into_iter().filter(|site| !lost.has_site(site)));
        let [to] = left[..] else { continue };
        // The hub is rebuilt from the site that is left, which has no copy without a Secret.
        if lost.hub && plan.spec.pair(to).0.kubeconfig_secret_ref.is_none() {
            continue;
        }
        let decide = |facts: &_| preview(plan, Mode::Unplanned, Some(to), None, false, facts, now);
        // A plan that is invalid would not run; `readiness` reports it.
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::resources::Resources;

    #[test]
    fn a_plan_is_lost_with_the_hub_unless_its_copies_are_confirmed() {
        let plan = |name: &str, reason: Option<&str>| {
            let copied = reason.map(|reason| json!({ "type": "Copied", "status": "False", "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z" }));
            json!({
                "apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryPlan", "metadata": { "name": name, "namespace": "p" },
                "spec": { "primary": { "name": "east" }, "recovery": { "name": "west" }, "steps": [] },
                "status": { "conditions": Vec::from_iter(copied) },
            })
        };
        let mut safe = plan("safe", Some("Copied"));
        safe["status"]["conditions"][0]["status"] = json!("True");
        let all = Resources::of(&[safe, plan("bare", Some("NotCopied")), plan("new", None)]);
        let lost = Lost {
            hub: true,
            ..Lost::default()
        };
        let named = lost_with_hub(&all, &lost).into_iter().map(|it| it.plan);
        assert_eq!(Vec::from_iter(named), ["p/bare", "p/new"]);
        assert!(lost_with_hub(&all, &Lost::default()).is_empty());
    }
}
