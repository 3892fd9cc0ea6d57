//! Whether a Deployment or DaemonSet runs its current template, and why not.

use farshore_common::object::{items, name, namespace, text};
use serde_json::Value;

/// The counts of a workload's pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rollout {
    pub wanted: u64,
    pub ready: u64,
    /// Whether all pods have the current template.
    is_current: bool,
}

impl Rollout {
    pub fn of(workload: &Value) -> Self {
        let status = &workload["status"];
        let count = |field: &str| status[field].as_u64().unwrap_or(0);
        let (wanted, ready, updated, all) = match status["desiredNumberScheduled"].as_u64() {
            Some(nodes) => (nodes, "numberReady", "updatedNumberScheduled", nodes),
            None => (
                workload["spec"]["replicas"].as_u64().unwrap_or(1),
                "readyReplicas",
                "updatedReplicas",
                count("replicas"),
            ),
        };
        Self {
            wanted,
            ready: count(ready),
            is_current: status["observedGeneration"] == workload["metadata"]["generation"]
                && count(updated) == wanted
                && all == wanted,
        }
    }

    pub fn is_complete(self) -> bool {
        self.is_current && self.ready == self.wanted
    }
}

impl std::fmt::Display for Rollout {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{} ready", self.ready, self.wanted)?;
        match self.is_current {
            true => Ok(()),
            false => f.write_str(", rolling out"),
        }
    }
}

/// A condition of an object; null if it has none of this type.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let mut all = items(&object["status"]["conditions"]);
    all.find(|c| c["type"] == kind).unwrap_or(&Value::Null)
}

/// The images of a workload's containers.
pub fn images(workload: &Value) -> impl Iterator<Item = &str> {
    items(&workload["spec"]["template"]["spec"]["containers"]).map(|it| text(&it["image"]))
}

/// Why a workload lacks a ready pod. `pods` may include those of others.
pub fn obstacle(workload: &Value, pods: &[Value]) -> Option<String> {
    let selector = workload["spec"]["selector"]["matchLabels"].as_object()?;
    let is_own = |pod: &&Value| {
        let labels = &pod["metadata"]["labels"];
        namespace(pod) == namespace(workload) && selector.iter().all(|(k, v)| labels[k] == *v)
    };
    let mut own = pods.iter().filter(is_own);
    let Some(pod) = own.find(|pod| condition(pod, "Ready")["status"] != "True") else {
        let refused = condition(workload, "ReplicaFailure")["message"].as_str();
        return refused.map(Into::into);
    };
    let status = &pod["status"];
    let containers =
        items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"]));
    let waiting = containers.map(|container| &container["state"]["waiting"]);
    let mut states = waiting.chain([condition(pod, "PodScheduled")]);
    let state = states.find(|state| state["reason"].is_string());
    let why = state.map_or("not ready".into(), |state| {
        let told = format!("{}: {}", text(&state["reason"]), text(&state["message"]));
        told.trim_end_matches([':', ' ', '.']).to_owned()
    });
    Some(format!("pod {}: {why}", name(pod)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_upgrade_is_complete_only_when_no_old_pod_is_left() {
        let of = |observed: u8, all: u8, updated: u8| {
            Rollout::of(&json!({
                "metadata": {"generation": 2}, "spec": {"replicas": 1},
                "status": {"observedGeneration": observed, "replicas": all, "updatedReplicas": updated, "readyReplicas": 1},
            }))
        };
        assert!(of(2, 1, 1).is_complete());
        assert!(!of(1, 1, 1).is_complete());
        assert_eq!(of(2, 2, 1).to_string(), "1/1 ready, rolling out");
    }

    #[test]
    fn the_obstacle_is_that_of_the_workloads_own_pod() {
        let workload = json!({"spec": {"selector": {"matchLabels": {"app": "ours"}}}});
        let pod = |app: &str, reason: &str| {
            json!({
                "metadata": {"name": app, "labels": {"app": app}},
                "status": {"containerStatuses": [{"state": {"waiting": {"reason": reason, "message": "no such image."}}}]},
            })
        };
        let pods = [pod("other", "Error"), pod("ours", "ErrImagePull")];
        assert_eq!(
            obstacle(&workload, &pods).unwrap(),
            "pod ours: ErrImagePull: no such image"
        );
        assert_eq!(obstacle(&workload, &pods[..1]), None);
    }
}
