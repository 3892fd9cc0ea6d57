//! Planned runs on the old hub, before the disaster.

use farshore_lab::faults::{Fault, FaultKind, Selector};
use farshore_lab::objects::{condition, items, name_of};
use farshore_plan_api::OPERATOR;
use farshore_plan_lab::plans::{PLANS, Planner};
use farshore_plan_lab::workloads::SHOP;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::{TIMEOUT, retry};
use futures::StreamExt;
use serde_json::{Value, json};

use super::{Night, refused};
use crate::schedule::ApiErrors;

/// A Job on the target that a planned run begins with. It lasts long enough to be cancelled.
pub(super) fn notice() -> Value {
    let pod = json!({ "containers": [{ "name": "notice", "image": "busybox:1.36" }] });
    let template = json!({
        "metadata": { "annotations": { "lab.farshore.io/duration-seconds": "20" } },
        "spec": { "template": { "spec": pod } },
    });
    json!({ "name": "notice", "modes": ["Planned"], "job": { "namespace": "default", "template": template } })
}

impl Night {
    /// Starts a run, and returns its name as soon as an action has made its request.
    pub(super) async fn run_until(&self, action: &str) -> Result<String, Broken> {
        self.until(|seen| {
            let plan = seen.get("hub", "RecoveryPlan", &format!("{PLANS}/shop"));
            let is_ready = condition(plan, "Ready")["status"] == "True";
            (!is_ready).then(|| format!("the plan to be ready: {}", plan["status"]))
        })
        .await?;
        let planner = Planner::on(self.lab(), "hub");
        // A poll would miss the actions that take no virtual time.
        let mut changes = planner.runs.changes();
        let name = planner.start("Planned").await.map_err(refused)?;
        let reached = async {
            while let Some((run, _)) = changes.next().await {
                let mut tasks = items(&run["status"]["steps"]);
                let has_begun =
                    |task: &Value| task["requested"] == true || task["endTime"].is_string();
                if name_of(&run) == name && tasks.any(|t| t["name"] == action && has_begun(t)) {
                    break;
                }
            }
        };
        let reached = tokio::time::timeout(TIMEOUT, reached).await;
        reached.map_err(|_| ("converges", format!("run {name} has not reached {action}")))?;
        Ok(name)
    }

    /// Aborts a run in an action, and waits until the shop is protected on east again.
    pub(super) async fn abort(&self, action: &str, errors: &ApiErrors) -> Result<(), Broken> {
        let name = self.run_until(action).await?;
        let fault = Fault {
            from_ms: 0,
            to_ms: errors.for_ms,
            selector: Selector {
                process: Some(OPERATOR.into()),
                on: None,
                to: Some(errors.from.clone()),
            },
            what: FaultKind::ServerError {
                percent: errors.percent,
            },
        };
        self.lab().faults().add(errors.for_ms, &[fault]);
        let planner = Planner::on(self.lab(), "hub");
        retry(|| planner.change(&name, json!({ "abort": true }))).await?;
        self.until(|seen| {
            let run = seen.get("hub", "RecoveryRun", &format!("{PLANS}/{name}"));
            let is_aborted = run["status"]["phase"] == "Aborted";
            (!is_aborted).then(|| format!("run {name} to be aborted: {}", run["status"]))
        })
        .await?;
        // Testudo keeps its schedules paused after a rollback.
        let user = self.engines.testudo_user().map_err(refused)?;
        let status = user.status("DisasterInstance", SHOP).await;
        if status.map_err(refused)?["fsmState"] == "Paused" {
            let resumed = user.operate(SHOP, "resume", json!({})).await;
            resumed.map_err(refused)?;
        }
        self.until(|seen| self.unsettled(seen, "hub")).await
    }
}
