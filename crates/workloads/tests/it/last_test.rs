//! Which test counts as a workload's last one.

use farshore_workloads::board::rows::LastTest;
use serde_json::{Value, json};

use crate::points::{decide, manifest};

const END: &str = "2026-01-01T12:30:00Z";

fn instance() -> Value {
    let status =
        json!({"fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west"});
    manifest("DisasterInstance", status)
}

fn last_test(manifests: &[Value]) -> Option<LastTest> {
    decide(manifests, |cx| {
        cx.board.instances[0].subject.last_test.clone()
    })
}

fn drill(name: &str, point: Option<&str>, status: Value) -> Value {
    let metadata = json!({"namespace": "n", "name": name, "creationTimestamp": END});
    let spec = json!({"instanceName": "shop", "point": point});
    json!({"kind": "DisasterDrill", "metadata": metadata, "spec": spec, "status": status})
}

/// A test that has passed, of a plan that does not exist.
fn run(before: Option<&str>) -> Value {
    let step = json!({"name": "shop", "disasterInstance": {"namespace": "n", "name": "shop"}});
    let plan = json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": [step]});
    let task = json!({"name": "test/shop", "step": "shop", "action": "Test", "stage": "Recover", "state": "Completed"});
    let tested: farshore_testudo_api::DisasterInstance =
        serde_json::from_value(instance()).unwrap();
    let fingerprint = farshore_plan_core::changes::of_specs(&[json!(tested.spec)]);
    json!({
        "kind": "RecoveryRun", "metadata": {"namespace": "p", "name": "friday"},
        "spec": {"planRef": {"name": "gone"}, "mode": "Test", "before": before},
        "status": {
            "phase": "Completed", "plan": plan, "steps": [task], "targetCluster": "west",
            "completionTime": "2026-01-01T12:00:00.000000Z", "fingerprints": {"shop": fingerprint},
        },
    })
}

#[test]
fn the_test_of_a_deleted_plan_counts_until_the_workload_changes() {
    let test = last_test(&[instance(), run(None)]).unwrap();
    assert_eq!((test.passed, test.changes.len()), (true, 0));
    assert_eq!(test.id, "recoveryruns/p/friday");

    let (mut edited, mut moved) = (instance(), instance());
    edited["spec"]["namespaces"] = json!(["shop", "more"]);
    moved["status"]["primaryCluster"] = json!("west");
    for (changed, text) in [(edited, "spec.namespaces"), (moved, "now the primary")] {
        let changes = last_test(&[changed, run(None)]).unwrap().changes;
        assert!(changes.concat().contains(text), "{changes:?}");
    }
}

#[test]
fn a_test_of_a_point_is_on_record_only_without_another() {
    let passed = json!({"state": "Completed", "completionTime": END});
    let of_point = drill("point", Some("early"), passed);
    for only in [of_point.clone(), run(Some(END))] {
        let test = last_test(&[instance(), only]).unwrap();
        assert!(test.point_only && !test.changes.is_empty());
    }
    assert!(
        !last_test(&[instance(), of_point, run(None)])
            .unwrap()
            .point_only
    );
}

#[test]
fn a_drill_that_was_refused_is_no_failed_test() {
    let failed = |reason: &str| {
        let status = json!({"state": "Failed", "reason": reason, "completionTime": END});
        let all = [instance(), run(None), drill("later", None, status)];
        !last_test(&all).unwrap().passed
    };
    assert_eq!(
        ["ValidationFailed", "DrillFailed"].map(failed),
        [false, true]
    );
}
