//! Healthy objects of a hub, for the tests to change. All are active on east.

use serde_json::{Value, json};

pub const TIME: &str = "2026-01-01T00:00:00Z";
const TESTUDO: &str = "testudo.softcdata.com/v1";
const RAMEN: &str = "ramendr.openshift.io/v1alpha1";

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
    let peer = if cluster == "east" { "west" } else { "east" };
    let ready = condition(&format!("ClusterReady.{peer}"), "True", "Ready", "");
    config["status"] =
        json!({ "status": "NotReady", "message": "timed out", "conditions": [lost, ready] });
    config
}

pub fn instance(name: &str) -> Value {
    json!({
        "apiVersion": TESTUDO, "kind": "DisasterInstance", "metadata": { "name": name, "namespace": "disaster-system" },
        "spec": { "config": "pair", "namespaces": [name], "dataSyncPolicy": "data", "resourceSyncPolicy": "resources" },
        "status": {
            "fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west", "rpo": { "recoveryPoint": TIME },
            "operatorVersion": env!("CARGO_PKG_VERSION"),
        },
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

const SITE_RECOVERY: &str = "siterecovery.trilio.io/v1alpha1";

/// The zone metro, a group and its monitor, and then the group's VMs, `shop/vm-0` and so on, each with two disks.
pub fn group(name: &str, vms: usize) -> Vec<Value> {
    let object = |kind: &str, name: &str, spec: Value, status: Value| json!({ "apiVersion": SITE_RECOVERY, "kind": kind, "metadata": { "name": name, "namespace": "dr-metro" }, "spec": spec, "status": status });
    let holds = |type_| [condition(type_, "True", type_, "")];
    let sites = ["east", "west"]
        .map(|name| json!({ "name": name, "kubeconfigSecretRef": { "name": name } }));
    let probes = ["east", "west"].map(|name| json!({ "name": name, "reachable": true, "leaseHeld": true, "nodesReady": 1, "nodesTotal": 1, "lastProbeTime": TIME }));
    let names = Vec::from_iter((0..vms).map(|n| format!("vm-{n}")));
    let members = Vec::from_iter(names.iter().map(|vm| json!({ "protectionRequestRef": vm })));
    let disks = ["root", "data"].map(|name| json!({
        "name": name, "pvc": name, "sizeBytes": 1, "port": 7000, "outOfSyncBytes": 0, "connectionState": "Connected",
        "diskState": { "source": "UpToDate", "target": "UpToDate" },
    }));
    let mut all = vec![
        object(
            "ProtectionZone",
            "metro",
            json!({ "clusters": sites }),
            json!({ "phase": "Ready", "clusters": probes, "conditions": holds("Ready") }),
        ),
        object(
            "ProtectionGroup",
            name,
            json!({ "members": members }),
            json!({ "activeCluster": "east", "currentState": "running", "conditions": holds("Ready") }),
        ),
        object(
            "ReplicationGroupStatus",
            name,
            json!({ "protectionGroupRef": { "name": name } }),
            json!({ "rpoStatus": "Compliant" }),
        ),
    ];
    all.extend(names.iter().map(|vm| {
        let spec = json!({ "vmName": vm, "vmNamespace": "shop", "sourceCluster": "east" });
        let status = json!({
            "phase": "Protected", "roleEpoch": 3, "sourceNode": "e1", "targetNode": "w1", "lastInSyncTime": TIME,
            "volumes": disks, "conditions": holds("Protected"),
        });
        object("ProtectionRequest", vm, spec, status)
    }));
    all
}
