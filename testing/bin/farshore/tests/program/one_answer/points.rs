//! The cases of tests, their cleanup, restores and schedules.

use serde_json::{Value, json};

use super::Case;
use super::failovers::{application, group, holding, instance, object, step};

const TIME: &str = "2026-01-01T00:00:00Z";

/// The workload, which is the last object, gets the point `one`.
fn with_point(mut objects: Vec<Value>) -> Vec<Value> {
    let workload = objects.last_mut().unwrap();
    let mut point = json!({"name": "one", "time": TIME, "reason": "Scheduled", "site": "west"});
    if workload["kind"] == "DisasterInstance" {
        for (field, value) in [
            ("sourceCluster", "east"),
            ("storageRepository", "s3"),
            ("resourceBackup", "b"),
            ("resourceTime", TIME),
        ] {
            point[field] = value.into();
        }
    }
    workload["status"]["recoveryPoints"] = json!([point]);
    objects
}

fn testable_application() -> Vec<Value> {
    let mut objects = application();
    let status = &mut objects[1]["status"];
    status["volSyncPVCs"] = json!(["data"]);
    status["resourceConditions"]["resourceMeta"]["namespace"] = super::hub::NAMESPACE.into();
    objects
}

pub fn tests() -> Vec<Case> {
    let present = || json!({"mode": "Test"});
    let earlier = || json!({"mode": "Test", "before": TIME});
    let running = json!({"phase": "Running", "testNamespace": "copy", "conditions": holding(&["Started", "GuestsSeen"])});
    let failed = json!({"phase": "Failed", "conditions": holding(&["Failed"])});
    let drilled = json!({"state": "Completed", "completionTime": TIME});
    let not_drilled = json!({"state": "Failed", "reason": "DrillFailed", "completionTime": TIME});
    let mut all = vec![
        Case {
            name: "a group's test",
            objects: group("east"),
            command: "test pg/shop",
            request: ("/zones/metro/groups/shop/test-failover", json!({})),
            plan: Some((step("protectionGroup"), present())),
            kind: "TestFailover",
            spec: json!({"networkIsolation": "Isolated", "ttlSeconds": 3600}),
            ends: vec![(running, false), (failed, true)],
        },
        Case {
            name: "the test of a group's point",
            objects: with_point(group("east")),
            command: "test pg/shop --point one",
            request: (
                "/zones/metro/groups/shop/test-failover",
                json!({"point": "one"}),
            ),
            plan: Some((step("protectionGroup"), earlier())),
            kind: "TestFailover",
            spec: json!({"point": "one"}),
            ends: Vec::new(),
        },
        Case {
            name: "an instance's drill",
            objects: instance("east"),
            command: "test di/shop",
            request: ("/testudo/instances/dr-metro/shop/drills", json!({})),
            plan: Some((step("disasterInstance"), present())),
            kind: "DisasterDrill",
            spec: json!({"namespaceMapping": {"shop": "shop-drill"}, "confirmed": true, "waitUntilReady": null}),
            ends: vec![(drilled, false), (not_drilled, true)],
        },
        Case {
            name: "the drill of an instance's point",
            objects: with_point(instance("east")),
            command: "test di/shop --point one",
            request: (
                "/testudo/instances/dr-metro/shop/drills",
                json!({"point": "one"}),
            ),
            plan: Some((step("disasterInstance"), earlier())),
            kind: "DisasterDrill",
            spec: json!({"point": "one"}),
            ends: Vec::new(),
        },
        Case {
            name: "an application's test",
            objects: testable_application(),
            command: "test drpc/shop",
            request: ("/ramen/applications/dr-metro/shop/tests", json!({})),
            plan: Some((step("drPlacementControls"), present())),
            kind: "DRTest",
            spec: json!({"networkIsolation": "Isolated"}),
            ends: vec![
                (json!({"phase": "Succeeded"}), false),
                (json!({"phase": "Failed"}), true),
            ],
        },
    ];
    all.extend(cleanups());
    all
}

/// A plan deletes its tests instead.
fn cleanups() -> [Case; 3] {
    let case = |command, workload: Vec<Value>, kind, spec: Value, path| Case {
        name: command,
        objects: [workload, vec![object(kind, "friday", spec, Value::Null)]].concat(),
        command,
        request: (path, json!({})),
        plan: None,
        kind,
        spec: json!({"cleanup": true}),
        ends: Vec::new(),
    };
    [
        case(
            "test pg/shop --cleanup",
            group("east"),
            "TestFailover",
            json!({"protectionGroupRef": {"name": "shop"}}),
            "DELETE /zones/metro/groups/shop/test-failover/friday",
        ),
        case(
            "test di/shop --cleanup",
            instance("east"),
            "DisasterDrill",
            json!({"instanceName": "shop"}),
            "DELETE /testudo/drills/dr-metro/friday",
        ),
        case(
            "test drpc/shop --cleanup",
            application(),
            "DRTest",
            json!({"drpcName": "shop"}),
            "DELETE /ramen/tests/dr-metro/friday",
        ),
    ]
}

pub fn cases() -> Vec<Case> {
    let run = || json!({"mode": "Restore", "before": TIME, "skipUndoPoint": true});
    let restore = || json!({"point": "one", "skipUndoPoint": true});
    let end = |state: &str| {
        (
            json!({"state": state, "completionTime": TIME}),
            state == "Failed",
        )
    };
    vec![
        Case {
            name: "a group's restore",
            objects: with_point(group("east")),
            command: "restore pg/shop --point one --skip-undo-point --yes",
            request: ("/points/protectiongroups/dr-metro/shop/restore", restore()),
            plan: Some((step("protectionGroup"), run())),
            kind: "FailoverRequest",
            spec: json!({"point": "one", "targetCluster": "west", "failoverType": "planned", "skipUndoPoint": true}),
            ends: vec![end("Completed"), end("Failed")],
        },
        Case {
            name: "an instance's restore",
            objects: with_point(instance("east")),
            command: "restore di/shop --point one --skip-undo-point --yes",
            request: ("/points/disasterinstances/dr-metro/shop/restore", restore()),
            plan: Some((step("disasterInstance"), run())),
            kind: "DisasterOperation",
            spec: json!({"operationType": "restore", "point": "one", "skipFinalSync": true}),
            ends: vec![end("Completed"), end("Failed")],
        },
        Case {
            name: "the copy of a VM",
            objects: with_point(group("east")),
            command: "restore pg/shop --point one --vm shop/db01 --as other",
            request: (
                "/points/protectiongroups/dr-metro/shop/restore",
                json!({"point": "one", "vms": ["shop/db01"], "copy": "other"}),
            ),
            plan: None,
            kind: "RestoreRequest",
            spec: json!({"point": "one", "copy": {"name": "other"}}),
            ends: vec![
                (json!({"phase": "Completed"}), false),
                (json!({"phase": "Failed"}), true),
            ],
        },
        Case {
            name: "a group's schedule",
            objects: group("east"),
            command: "points pg/shop --every 4h --keep 2d --yes",
            request: (
                "PUT /points/protectiongroups/dr-metro/shop/schedule",
                json!({"every": "4h", "keep": "2d"}),
            ),
            plan: None,
            kind: "ProtectionGroup",
            spec: json!({"recoveryPoints": {"schedule": "@every 4h", "retention": "2d"}}),
            ends: Vec::new(),
        },
        Case {
            name: "an instance's schedule",
            objects: instance("east"),
            command: "points di/shop --keep 2d --yes",
            request: (
                "PUT /points/disasterinstances/dr-metro/shop/schedule",
                json!({"keep": "2d"}),
            ),
            plan: None,
            kind: "DisasterInstance",
            spec: json!({"recoveryPoints": {"retention": "2d"}}),
            ends: Vec::new(),
        },
    ]
}
