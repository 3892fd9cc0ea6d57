//! What the hub's objects look like on the board, and the objects that these tests share.

mod findings;
mod operations;
mod sites;
mod verification;
mod workloads;

use std::sync::Arc;

use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
};
use farshore_workloads::board::{Board, HubObjects};
use k8s_openapi::api::coordination::v1::Lease;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub fn condition(type_: &str, status: &str) -> Value {
    json!({"type": type_, "status": status, "reason": type_, "message": format!("{type_} is {status}."), "lastTransitionTime": THEN})
}

const THEN: &str = "2026-01-01T00:00:00Z";

pub fn add<K: DeserializeOwned + Send + Sync + 'static>(
    objects: &mut HubObjects,
    path: &str,
    spec: Value,
    status: Value,
) {
    let (namespace, name) = path.split_once('/').unwrap();
    let metadata = json!({"namespace": namespace, "name": name, "labels": {"ramendr.openshift.io/global-vgr": "global-g"}});
    objects.add(Arc::new(
        serde_json::from_value::<K>(json!({"metadata": metadata, "spec": spec, "status": status}))
            .unwrap(),
    ));
}

pub fn board(objects: &HubObjects) -> Board {
    Board::of(objects, "2026-01-01T00:10:00Z".parse().unwrap())
}

/// A group of one VM that is well, but for what `change` does to the statuses.
pub fn zone(change: impl Fn(&mut Value)) -> HubObjects {
    let probe = |name: &str| json!({"name": name, "reachable": true, "leaseHeld": true, "nodesReady": 2, "nodesTotal": 2, "lastProbeTime": THEN});
    let mut of = json!({
        "zone": {"phase": "Ready", "clusters": [probe("east"), probe("west")], "conditions": [condition("Ready", "True")]},
        "vm": {"phase": "Protected", "lastInSyncTime": THEN, "conditions": [condition("Protected", "True")]},
        "group": {"currentState": "running", "activeCluster": "east", "conditions": [condition("Ready", "True")]},
        "monitor": {"rpoStatus": "Compliant", "conditions": [condition("Healthy", "True")]},
        "protocol": "C",
        "renewed": "2026-01-01T00:09:58.000000Z",
    });
    change(&mut of);
    let (mut objects, cluster) = (
        HubObjects::default(),
        |name: &str| json!({"name": name, "kubeconfigSecretRef": {"name": name}}),
    );
    add::<ProtectionZone>(
        &mut objects,
        "dr-m/m",
        json!({"clusters": [cluster("east"), cluster("west")]}),
        of["zone"].take(),
    );
    add::<ProtectionRequest>(
        &mut objects,
        "dr-m/db",
        json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east", "replicationProtocol": of["protocol"]}),
        of["vm"].take(),
    );
    add::<ProtectionGroup>(
        &mut objects,
        "dr-m/shop",
        json!({"members": [{"vmRef": {"namespace": "shop", "name": "db"}}]}),
        of["group"].take(),
    );
    add::<ReplicationGroupStatus>(
        &mut objects,
        "dr-m/shop-rgs",
        json!({"protectionGroupRef": {"name": "shop"}}),
        of["monitor"].take(),
    );
    add::<FailoverRequest>(
        &mut objects,
        "dr-m/move",
        json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"}),
        of["failover"].take(),
    );
    add::<Lease>(
        &mut objects,
        "dr-m/tsr-manager",
        json!({"renewTime": of["renewed"], "leaseDurationSeconds": 15}),
        Value::Null,
    );
    objects
}

fn degraded(standby: &str) -> Value {
    let volume = json!({"name": "root", "pvc": "root", "sizeBytes": 1, "port": 7000, "diskState": {"target": standby}});
    json!({"phase": "Degraded", "lastInSyncTime": THEN, "volumes": [volume], "conditions": [condition("Protected", "False")]})
}

fn application(objects: &mut HubObjects, path: &str, action: Value, status: Value) {
    let spec = json!({"placementRef": {}, "drPolicyRef": {"name": "p"}, "pvcSelector": {}, "preferredCluster": "east", "failoverCluster": "west", "action": action});
    add::<DRPlacementControl>(objects, path, spec, status);
}
