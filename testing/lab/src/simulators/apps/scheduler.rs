//! What an application's pod asks of a node beyond `placement`: host ports, memory, and claims that serve one pod only.

use farshore_common::quantity;
use serde_json::Value;

use crate::objects::{Objects, items, namespace_of, text};
use crate::simulators::placement::{Choice, Constraints, choose_unless};
use crate::simulators::{Sim, SimError};

/// Chooses a node for a pod.
pub(in crate::simulators) async fn choose(
    sim: &Sim,
    pod: &Value,
    constraints: Constraints<'_>,
) -> Result<Choice, SimError> {
    let claims = Objects::new(&sim.client, "PersistentVolumeClaim", constraints.namespace);
    for name in constraints.claims {
        let claim = claims.get(name).await?;
        if items(&claim["spec"]["accessModes"]).any(|mode| mode == "ReadWriteOncePod") {
            let uses = |p: &Value| {
                items(&p["spec"]["volumes"])
                    .any(|v| v["persistentVolumeClaim"]["claimName"] == *name)
            };
            if others(sim, pod, namespace_of(pod)).await?.iter().any(uses) {
                return Ok(Choice::Wait(format!(
                    "another pod uses the ReadWriteOncePod claim {name}"
                )));
            }
        }
    }
    let rivals = if host_ports(pod).is_empty() {
        Vec::new()
    } else {
        others(sim, pod, "").await?
    };
    choose_unless(sim, &constraints, &|node| refusal(pod, node, &rivals)).await
}

/// The other pods that have a node and have not ended.
async fn others(sim: &Sim, pod: &Value, namespace: &str) -> Result<Vec<Value>, SimError> {
    let mut pods = Objects::new(&sim.client, "Pod", namespace).list("").await?;
    pods.retain(|other| {
        other["metadata"]["uid"] != pod["metadata"]["uid"]
            && !text(&other["spec"]["nodeName"]).is_empty()
            && !matches!(text(&other["status"]["phase"]), "Succeeded" | "Failed")
    });
    Ok(pods)
}

fn refusal(pod: &Value, node: &Value, rivals: &[Value]) -> Option<String> {
    let here = rivals
        .iter()
        .filter(|p| p["spec"]["nodeName"] == node["metadata"]["name"]);
    if let Some(port) = here
        .flat_map(host_ports)
        .find(|port| host_ports(pod).contains(port))
    {
        return Some(format!("has the host port {port} in use"));
    }
    let memory = |resources: &Value| quantity::bytes(text(&resources["memory"])).unwrap_or(0);
    let asked: i64 = items(&pod["spec"]["containers"])
        .map(|c| memory(&c["resources"]["requests"]))
        .sum();
    (asked > memory(&node["status"]["allocatable"])).then(|| "has insufficient memory".into())
}

fn host_ports(pod: &Value) -> Vec<u64> {
    let ports = items(&pod["spec"]["containers"]).flat_map(|c| items(&c["ports"]));
    ports.filter_map(|port| port["hostPort"].as_u64()).collect()
}
