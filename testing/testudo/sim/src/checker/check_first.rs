//! Production is never stopped for something that could have been checked first, and runs again if a later step fails.

use farshore_lab::objects::{items, name_of, namespace_of, text};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::Checker;
use crate::{CLASS, SHOP};

impl Checker {
    /// Whether a cluster lacks the PriorityClass without which the application has no pod.
    pub(crate) fn lacks_class(&self, cluster: &str) -> bool {
        let class = self
            .model
            .get(cluster, "PriorityClass", &format!("/{CLASS}"));
        class.is_none()
    }

    /// Follows a failover or restore that is neither forced nor the continuation of another.
    pub(super) fn planned_failover(
        &mut self,
        before: &Value,
        operation: &Value,
    ) -> Result<(), Broken> {
        let (name, status) = (name_of(operation), &operation["status"]);
        let (source, target) = (
            text(&status["sourceCluster"]),
            text(&status["targetCluster"]),
        );
        let stops = |status: &Value| {
            status["state"] == "Running"
                && status["currentStep"] == "ScaleDownSource"
                && status["autoCancelTriggered"] != true
        };
        // A class that goes after the step has begun may go after the check.
        if stops(status) && !stops(before) && self.lacks_class(target) {
            self.doomed = Some((name.into(), source.into()));
        } else if stops(before) && !stops(status) {
            self.doomed.take_if(|(doomed, _)| doomed == name);
        }
        if status["state"] != "Failed" || before["state"] == "Failed" {
            return Ok(());
        }
        let reached = |step: &str, state: &str| {
            items(&status["steps"]).any(|s| s["name"] == step && s["state"] == state)
        };
        // Another operation has taken over, a fault has outlasted the rollback, or the target serves.
        let excused = status["reason"] == "SupersededByNewOperation"
            || status["autoCancelStatus"] == "Failed"
            || reached("CheckReplicas", "Completed");
        let workloads = self.workloads(source, SHOP);
        invariant!(
            excused
                || !(reached("FinalSync", "Completed") || reached("RestoreData", "Completed"))
                || workloads.iter().all(|w| w["spec"]["replicas"] != 0),
            "check-first",
            "{name} has failed and left the application stopped on {source}"
        );
        Ok(())
    }

    pub(super) fn scaled(
        &self,
        cluster: &str,
        before: &Value,
        workload: &Value,
    ) -> Result<(), Broken> {
        let stopped = namespace_of(workload) == SHOP
            && before["spec"]["replicas"] == 1
            && workload["spec"]["replicas"] == 0;
        match &self.doomed {
            Some((name, source)) if stopped && source == cluster => Err((
                "check-first",
                format!(
                    "{name} stopped {} on {source} although the target lacked PriorityClass {CLASS}",
                    name_of(workload)
                ),
            )),
            _ => Ok(()),
        }
    }
}
