//! The cases of failovers, failbacks and reprotection, and the workloads that they start from. Each is named `shop`.

use serde_json::{Value, json};

use super::Case;
use super::hub::{NAMESPACE, plan};

const TIME: &str = "2026-01-01T00:00:00Z";
const GROUP: &str = "protectiongroups/dr-metro/shop";
const INSTANCE: &str = "disasterinstances/dr-metro/shop";
const APPLICATION: &str = "drplacementcontrols/dr-metro/shop";

pub fn object(kind: &str, name: &str, spec: Value, status: Value) -> Value {
    json!({"kind": kind, "metadata": {"name": name}, "spec": spec, "status": status})
}

pub fn holding(types: &[&str]) -> Value {
    let condition = |type_| json!({"type": type_, "status": "True", "reason": type_, "message": "", "lastTransitionTime": TIME});
    types.iter().map(condition).collect()
}

fn peer(cluster: &str) -> &'static str {
    if cluster == "east" { "west" } else { "east" }
}

pub fn group(active: &str) -> Vec<Value> {
    let sites =
        ["east", "west"].map(|name| json!({"name": name, "kubeconfigSecretRef": {"name": name}}));
    let vm = json!({"vmName": "db01", "vmNamespace": "shop", "sourceCluster": active});
    let members = json!({"members": [{"protectionRequestRef": "db01"}]});
    let running = json!({"activeCluster": active, "currentState": "running", "conditions": holding(&["Ready"])});
    vec![
        object(
            "ProtectionZone",
            "metro",
            json!({"clusters": sites}),
            json!({"phase": "Ready", "conditions": holding(&["Ready"])}),
        ),
        object(
            "ProtectionRequest",
            "db01",
            vm,
            json!({"phase": "Protected", "conditions": holding(&["Protected"])}),
        ),
        object("ProtectionGroup", "shop", members, running),
    ]
}

pub fn instance(primary: &str) -> Vec<Value> {
    let config =
        json!({"sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3"});
    let status = json!({
        "fsmState": "Protected", "primaryCluster": primary, "secondaryCluster": peer(primary), "rpo": {"recoveryPoint": TIME},
        "operatorVersion": env!("CARGO_PKG_VERSION"), "conditions": holding(&["Protected", "Recoverable"]),
    });
    vec![
        object("DisasterConfig", "pair", config, json!({"status": "Ready"})),
        object(
            "DisasterInstance",
            "shop",
            json!({"config": "pair", "namespaces": ["shop"]}),
            status,
        ),
    ]
}

fn placed(cluster: &str, phase: &str, generation: i64) -> Value {
    json!({
        "phase": phase, "progression": "Completed", "observedGeneration": generation, "lastGroupSyncTime": TIME,
        "conditions": holding(&["Available", "PeerReady", "Protected"]),
        "preferredDecision": {"clusterName": cluster}, "primary": {"cluster": cluster, "epoch": generation, "stage": "Placed"},
        "resourceConditions": {"resourceMeta": {"kind": "VolumeReplicationGroup", "name": "shop", "namespace": "shop", "protectedpvcs": ["data"]}},
    })
}

pub fn application() -> Vec<Value> {
    let policy = json!({"drClusters": ["east", "west"], "schedulingInterval": "5m"});
    let spec = json!({"placementRef": {"name": "shop"}, "drPolicyRef": {"name": "pair"}, "pvcSelector": {}, "preferredCluster": "east"});
    vec![
        object(
            "DRPolicy",
            "pair",
            policy,
            json!({"conditions": holding(&["Validated"])}),
        ),
        object(
            "DRPlacementControl",
            "shop",
            spec,
            placed("east", "Deployed", 1),
        ),
    ]
}

/// The step of a plan for the workload in this field.
pub fn step(field: &str) -> Value {
    let workload = json!({"namespace": NAMESPACE, "name": "shop"});
    match field {
        "drPlacementControls" => json!({field: [workload]}),
        _ => json!({field: workload}),
    }
}

fn run(field: &str, mode: &str) -> Option<(Value, Value)> {
    Some((step(field), json!({"mode": mode})))
}

fn failover(id: &str, unplanned: bool) -> (&'static str, Value) {
    let action = json!({"verb": "failover", "id": id, "to": "west", "unplanned": unplanned, "force": false, "vms": []});
    ("/actions", json!({"action": action}))
}

fn action(verb: &str, id: &str) -> (&'static str, Value) {
    ("/actions", json!({"action": {"verb": verb, "id": id}}))
}

fn without_preview((path, mut body): (&'static str, Value)) -> (&'static str, Value) {
    body["skipPreview"] = true.into();
    (path, body)
}

/// As Site Recovery and Testudo report them.
fn ends() -> Vec<(Value, bool)> {
    let end = |state: &str| {
        (
            json!({"state": state, "completionTime": TIME}),
            state == "Failed",
        )
    };
    vec![end("Completed"), end("Failed")]
}

pub fn cases() -> Vec<Case> {
    [of_groups(), of_instances(), of_applications(), of_plans()]
        .into_iter()
        .flatten()
        .collect()
}

/// No zone manager previews them, so a planned one needs `--skip-preview`.
fn of_groups() -> Vec<Case> {
    let earlier = json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "unplanned"});
    let earlier = object(
        "FailoverRequest",
        "earlier",
        earlier,
        json!({"state": "Completed", "sourceCluster": "east"}),
    );
    vec![
        Case {
            name: "a group's planned failover",
            objects: group("east"),
            command: "failover pg/shop --skip-preview --yes",
            request: without_preview(failover(GROUP, false)),
            plan: run("protectionGroup", "Planned"),
            kind: "FailoverRequest",
            spec: json!({"targetCluster": "west", "failoverType": "planned", "force": false}),
            ends: ends(),
        },
        Case {
            name: "a group's unplanned failover",
            objects: group("east"),
            command: "failover pg/shop --type unplanned --yes",
            request: failover(GROUP, true),
            plan: run("protectionGroup", "Unplanned"),
            kind: "FailoverRequest",
            spec: json!({"targetCluster": "west", "failoverType": "unplanned", "force": false}),
            ends: ends(),
        },
        Case {
            name: "a group's failback",
            objects: [group("west"), vec![earlier]].concat(),
            command: "failback pg/shop --skip-preview --yes",
            request: without_preview(action("failback", GROUP)),
            plan: run("protectionGroup", "Failback"),
            kind: "FailoverRequest",
            spec: json!({"targetCluster": "east", "failoverType": "planned"}),
            ends: Vec::new(),
        },
    ]
}

fn of_instances() -> Vec<Case> {
    let mut alone = instance("west");
    alone[1]["status"]["fsmState"] = "Active".into();
    alone[1]["status"]["standbyLock"] = "FormerPrimary".into();
    vec![
        Case {
            name: "an instance's planned failover",
            objects: instance("east"),
            command: "failover di/shop --yes",
            request: failover(INSTANCE, false),
            plan: run("disasterInstance", "Planned"),
            kind: "DisasterOperation",
            spec: json!({"operationType": "failover", "force": false, "lossless": null}),
            ends: ends(),
        },
        Case {
            name: "an instance's unplanned failover",
            objects: instance("east"),
            command: "failover di/shop --type unplanned --yes",
            request: failover(INSTANCE, true),
            plan: run("disasterInstance", "Unplanned"),
            kind: "DisasterOperation",
            spec: json!({"operationType": "failover", "force": true, "allowIncompleteStandby": false}),
            ends: ends(),
        },
        Case {
            name: "an instance's failback",
            objects: instance("west"),
            command: "failback di/shop --yes",
            request: action("failback", INSTANCE),
            plan: run("disasterInstance", "Failback"),
            kind: "DisasterOperation",
            spec: json!({"operationType": "failover", "force": false}),
            ends: Vec::new(),
        },
        Case {
            name: "an instance's reprotection",
            objects: alone,
            command: "protect di/shop --yes",
            request: action("reprotect", INSTANCE),
            plan: run("disasterInstance", "Failback"),
            kind: "DisasterOperation",
            spec: json!({"operationType": "reprotect", "force": false}),
            ends: ends(),
        },
    ]
}

fn of_applications() -> Vec<Case> {
    let mut back = holding(&["RolledBack"]);
    back[0]["observedGeneration"] = 2.into();
    let rolled_back = json!({"observedGeneration": 2, "conditions": back});
    let mut away = application();
    away[1]["spec"]["action"] = "Failover".into();
    away[1]["spec"]["failoverCluster"] = "west".into();
    away[1]["status"] = placed("west", "FailedOver", 1);
    away[1]["status"]["failovers"] = 1.into();
    vec![
        Case {
            name: "an application's relocation",
            objects: application(),
            command: "failover drpc/shop --yes",
            request: failover(APPLICATION, false),
            plan: run("drPlacementControls", "Planned"),
            kind: "DRPlacementControl",
            spec: json!({"action": "Relocate", "preferredCluster": "west"}),
            ends: vec![(placed("west", "Relocated", 2), false), (rolled_back, true)],
        },
        Case {
            name: "an application's unplanned failover",
            objects: application(),
            command: "failover drpc/shop --type unplanned --yes",
            request: failover(APPLICATION, true),
            plan: run("drPlacementControls", "Unplanned"),
            kind: "DRPlacementControl",
            spec: json!({"action": "Failover", "failoverCluster": "west"}),
            ends: vec![(placed("west", "FailedOver", 2), false)],
        },
        Case {
            name: "an application's failback",
            objects: away,
            command: "failback drpc/shop --yes",
            request: action("failback", APPLICATION),
            plan: run("drPlacementControls", "Failback"),
            kind: "DRPlacementControl",
            spec: json!({"action": "Relocate", "preferredCluster": "east"}),
            ends: Vec::new(),
        },
    ]
}

fn of_plans() -> Vec<Case> {
    vec![Case {
        name: "the failover of the workload of a plan",
        objects: [instance("east"), vec![plan(&step("disasterInstance"))]].concat(),
        command: "failover di/shop --type unplanned --yes",
        request: failover(INSTANCE, true),
        plan: None,
        kind: "RecoveryRun",
        spec: json!({"mode": "Unplanned", "targetCluster": "west", "planGeneration": 1}),
        ends: Vec::new(),
    }]
}
