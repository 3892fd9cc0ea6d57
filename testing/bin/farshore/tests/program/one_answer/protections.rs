//! The cases of protecting. No plan has these intents.

use serde_json::{Value, json};

use super::Case;
use super::failovers::{group, instance, object};

/// The objects without those of a kind.
fn without(kind: &str, mut objects: Vec<Value>) -> Vec<Value> {
    objects.retain(|object| object["kind"] != kind);
    objects
}

pub fn cases() -> Vec<Case> {
    let store = json!({"storageType": "s3", "endpoint": "https://s3.test", "region": "a", "bucket": "b", "credentialSecretRef": {"name": "s3"}});
    let mut testudo = without("DisasterInstance", instance("east"));
    testudo.push(object("StorageRepository", "s3", store, Value::Null));
    let member = json!({"request": "db01", "startOrder": 0, "startDelaySeconds": 0});
    vec![
        Case {
            name: "protect a VM",
            objects: group("east"),
            command: "protect shop/web01 --online --no-copy-dependencies --yes",
            request: (
                "/zones/metro/vms",
                json!({"vmNamespace": "shop", "vmName": "web01", "sourceCluster": "east", "syncMode": "Online", "copyDependencies": false}),
            ),
            plan: None,
            kind: "ProtectionRequest",
            spec: json!({"vmName": "web01", "sourceCluster": "east", "syncMode": "Online", "copyDependencies": false}),
            ends: Vec::new(),
        },
        Case {
            name: "create a group",
            objects: without("ProtectionGroup", group("east")),
            command: "group create shop --vm db01 --rpo 30s",
            request: (
                "/zones/metro/groups",
                json!({"name": "shop", "members": [member], "rpoTargetSeconds": 30}),
            ),
            plan: None,
            kind: "ProtectionGroup",
            spec: json!({"sla": {"rpoTargetSeconds": 30}}),
            ends: Vec::new(),
        },
        Case {
            name: "protect a namespace",
            objects: testudo,
            command: "protect namespace/shop -n dr-metro --yes",
            request: (
                "/testudo/instances/dr-metro",
                json!({"name": "shop", "config": "pair", "namespaces": ["shop"]}),
            ),
            plan: None,
            kind: "DisasterInstance",
            spec: json!({"config": "pair", "namespaces": ["shop"]}),
            ends: Vec::new(),
        },
    ]
}
