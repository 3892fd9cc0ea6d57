//! Healthy objects of a hub, for the tests to change. All are active on east.

use serde_json::{Value, json};

use super::inventory::Inventory;
use super::resources::Resources;

const TIME: &str = "2026-01-01T00:00:00Z";
const TESTUDO: &str = "testudo.softcdata.com/v1";
const RAMEN: &str = "ramendr.openshift.io/v1alpha1";

pub fn inventory(manifests: &[Value]) -> Inventory {
    Inventory::of(Resources::of(manifests), TIME.parse().unwrap())
}

pub fn condition(type_: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({ "type": type_, "status": status, "reason": reason, "message": message, "lastTransitionTime": TIME })
}

pub fn config() -> Value {
    json!({
        "apiVersion": TESTUDO, "kind": "DisasterConfig", "metadata": { "name": "pair" },
        "spec": { "sourceCluster": "east", "targetCluster": "west" }, "status": { "status": "Ready" },
    })
}

/// The config when a cluster is unreachable.
pub fn config_without(cluster: &str) -> Value {
    let mut config = config();
    let lost = condition(
        &format!("ClusterReady.{cluster}"),
        "False",
        "ClientError",
        "timed out",
    );
    config["status"] =
        json!({ "status": "NotReady", "message": "timed out", "conditions": [lost] });
    config
}

pub fn instance(name: &str) -> Value {
    json!({
        "apiVersion": TESTUDO, "kind": "DisasterInstance", "metadata": { "name": name, "namespace": "disaster-system" },
        "spec": { "config": "pair", "namespaces": [name] },
        "status": { "fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west", "rpo": { "recoveryPoint": TIME } },
    })
}

pub fn disaster_group(name: &str, members: &[&str]) -> Value {
    json!({
        "apiVersion": TESTUDO, "kind": "DisasterGroup", "metadata": { "name": name, "namespace": "disaster-system" },
        "spec": { "levels": [members] },
    })
}

pub fn policy() -> Value {
    json!({
        "apiVersion": RAMEN, "kind": "DRPolicy", "metadata": { "name": "pair" },
        "spec": { "drClusters": ["east", "west"], "schedulingInterval": "5m" },
        "status": { "conditions": [condition("Validated", "True", "Succeeded", "")] },
    })
}

pub fn drpc(name: &str) -> Value {
    let conditions = ["Available", "PeerReady", "Protected"].map(|c| condition(c, "True", c, ""));
    json!({
        "apiVersion": RAMEN, "kind": "DRPlacementControl", "metadata": { "name": name, "namespace": name, "generation": 1 },
        "spec": { "placementRef": {}, "drPolicyRef": { "name": "pair" }, "pvcSelector": {}, "preferredCluster": "east" },
        "status": {
            "phase": "Deployed", "progression": "Completed", "observedGeneration": 1, "conditions": conditions,
            "preferredDecision": { "clusterName": "east" }, "primary": { "cluster": "east", "epoch": 1, "stage": "Placed" },
            "resourceConditions": { "resourceMeta": { "namespace": name, "protectedpvcs": ["data"] } }, "lastGroupSyncTime": TIME,
        },
    })
}

pub fn plan(name: &str, instance: &str) -> Value {
    let site = |name: &str| json!({ "name": name, "kubeconfigSecretRef": { "name": name } });
    let step = json!({ "name": "it", "disasterInstance": { "namespace": "disaster-system", "name": instance } });
    json!({
        "apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryPlan", "metadata": { "name": name, "namespace": "dr-plans" },
        "spec": { "primary": site("east"), "recovery": site("west"), "steps": [step] }, "status": { "targetCluster": "west" },
    })
}
