//! What an application's pod asks of a node beyond `placement`: host ports, claims that serve one pod only, and
//! distance from the other pods of its namespace.

use serde_json::Value;

use crate::objects::{Objects, items, namespace_of, selects, text};
use crate::simulators::placement::{Choice, Constraints, choose_unless};
use crate::simulators::{Sim, SimError};

/// Chooses a node for a pod.
pub(in crate::simulators) async fn choose(
    sim: &Sim,
    pod: &Value,
    constraints: Constraints<'_>,
) -> Result<Choice, SimError> {
    if items(&pod["spec"]["schedulingGates"]).next().is_some() {
        return Ok(Choice::Wait("the pod has scheduling gates".into()));
    }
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
    let crowded = crowded(sim, pod).await?;
    let objection = |node: &Value| {
        let labels = &node["metadata"]["labels"];
        let rule = crowded
            .iter()
            .find(|(key, value, _)| labels[*key] == *value);
        rule.map(|(.., why)| (*why).into())
            .or_else(|| refusal(pod, node, &rivals))
    };
    choose_unless(sim, &constraints, &objection).await
}

/// The topology domains that a pod's required anti-affinity and spread forbid: a node label, its value, and why.
async fn crowded<'a>(
    sim: &Sim,
    pod: &'a Value,
) -> Result<Vec<(&'a str, Value, &'static str)>, SimError> {
    let spec = &pod["spec"];
    let apart =
        &spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let spread = items(&spec["topologySpreadConstraints"])
        .filter(|c| c["whenUnsatisfiable"] == "DoNotSchedule");
    let rules: Vec<&Value> = items(apart).chain(spread).collect();
    let mut crowded = Vec::new();
    if rules.is_empty() {
        return Ok(crowded);
    }
    let nodes = sim.objects("Node", "").list("").await?;
    let pods = others(sim, pod, namespace_of(pod)).await?;
    for rule in rules {
        let key = text(&rule["topologyKey"]);
        let domain = |node: &Value| node["metadata"]["labels"][key].clone();
        let count = |value: &Value| {
            let is_there = |pod: &&Value| {
                (nodes.iter()).any(|n| {
                    n["metadata"]["name"] == pod["spec"]["nodeName"] && domain(n) == *value
                })
            };
            let meant = pods
                .iter()
                .filter(|p| selects(&rule["labelSelector"], &p["metadata"]["labels"]));
            meant.filter(is_there).count() as u64
        };
        let domains = || nodes.iter().map(domain).filter(|value| !value.is_null());
        let (limit, why) = match rule["maxSkew"].as_u64() {
            Some(skew) => (
                domains().map(|value| count(&value)).min().unwrap_or(0) + skew,
                "does not match the pod's topology spread constraints",
            ),
            None => (1, "does not match the pod's anti-affinity rules"),
        };
        crowded.extend(
            domains()
                .filter(|value| count(value) >= limit)
                .map(|value| (key, value, why)),
        );
    }
    Ok(crowded)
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
    let port = here
        .flat_map(host_ports)
        .find(|port| host_ports(pod).contains(port))?;
    Some(format!("has the host port {port} in use"))
}

fn host_ports(pod: &Value) -> Vec<u64> {
    let ports = items(&pod["spec"]["containers"]).flat_map(|c| items(&c["ports"]));
    ports.filter_map(|port| port["hostPort"].as_u64()).collect()
}
