//! Which tests and failovers verify a workload.

use std::sync::Arc;

use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_testudo_api::DisasterInstance;
use farshore_workloads::board::operations::OperationRecord;
use farshore_workloads::board::rows::Category;
use farshore_workloads::board::{Board, HubObjects};
use serde_json::{Value, json};

use super::{THEN, add, application, board, condition, zone};

#[test]
fn a_group_is_verified_only_while_its_last_test_has_passed_and_still_applies() {
    let category = |tests: &[(&str, &str, &str)]| {
        let mut objects = zone(|_| {});
        for (n, (vm, target, phase)) in tests.iter().enumerate() {
            let time = format!("2026-01-01T00:0{n}:00Z");
            let started =
                json!({"vmNamespace": "shop", "vmName": vm, "phase": "Running", "endTime": time});
            let test = json!({
                "metadata": {"namespace": "dr-m", "name": format!("test-{n}"), "creationTimestamp": time},
                "spec": {"protectionGroupRef": {"name": "shop"}},
                "status": {"phase": phase, "targetCluster": target, "startTime": time, "vmStatuses": [started], "conditions": [condition("GuestsSeen", "True")]},
            });
            objects.add(Arc::new(
                serde_json::from_value::<farshore_site_recovery_api::TestFailover>(test).unwrap(),
            ));
        }
        board(&objects).groups[0].subject.category
    };
    let passed = ("db", "west", "Completed");
    assert_eq!(category(&[passed]), Category::Verified);
    assert_eq!(
        category(&[passed, ("db", "west", "Starting")]),
        Category::Verified
    );
    for tests in [
        &[][..],
        &[passed, ("db", "west", "Failed")],
        &[("other", "west", "Completed")],
        &[("db", "east", "Completed")],
    ] {
        assert_eq!(category(tests), Category::NotVerified, "{tests:?}");
    }
}

#[test]
fn a_test_without_a_sign_of_the_guest_is_powered_on_and_has_no_rto() {
    let mut no_sign = condition("GuestsSeen", "False");
    no_sign["reason"] = json!("PoweredOn");
    let end = Some("2026-01-01T00:00:01Z");
    // The last has not recorded whether it saw them.
    for (conditions, end, is_seen) in [
        (json!([condition("GuestsSeen", "True")]), end, true),
        (json!([no_sign]), None, false),
        (json!([condition("Started", "True")]), end, false),
    ] {
        let vm = json!({"vmNamespace": "shop", "vmName": "db", "phase": "Running", "startTime": THEN, "endTime": end});
        let test = json!({
            "metadata": {"namespace": "dr-m", "name": "friday", "creationTimestamp": THEN},
            "spec": {"protectionGroupRef": {"name": "shop"}},
            "status": {"phase": "Completed", "targetCluster": "west", "vmStatuses": [vm], "conditions": conditions},
        });
        let test: farshore_site_recovery_api::TestFailover = serde_json::from_value(test).unwrap();
        let details = test.details().unwrap();
        assert_eq!(details.workloads[0].rto_seconds, is_seen.then_some(1));
        assert_eq!(details.operation.verdict.state != "Powered on", is_seen);
        let mut objects = zone(|_| {});
        objects.add(Arc::new(test));
        let group = board(&objects).groups.remove(0).subject;
        assert_eq!(group.category == Category::Verified, is_seen);
        let last = group.last_test.unwrap();
        assert_eq!((last.passed, last.powered_on), (true, !is_seen));
    }
}

#[test]
fn a_plans_test_verifies_a_group_only_with_a_sign_of_its_guests() {
    for (seen, powered_on) in [(json!(["vms"]), false), (json!([]), true)] {
        let step = json!({"name": "vms", "protectionGroup": {"namespace": "dr-m", "name": "shop"}});
        let spec =
            json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": [step]});
        let last = json!({"run": "r", "time": THEN, "targetCluster": "west", "probes": 0, "fingerprints": {"vms": {}}, "guestsSeen": seen});
        let status = json!({"targetCluster": "west", "lastVerified": last});
        let mut objects = zone(|_| {});
        add::<farshore_plan_api::RecoveryPlan>(&mut objects, "p/shop", spec, status);
        let group = board(&objects).groups.remove(0).subject;
        assert_eq!(group.category == Category::NotVerified, powered_on);
        assert_eq!(group.last_test.unwrap().powered_on, powered_on);
    }
}

/// The board of an application with DRTests of these statuses, a minute apart from 00:01 on.
fn tested_application(relocated_at: Option<&str>, tests: &[&Value]) -> Board {
    let mut objects = HubObjects::default();
    let conditions = ["Available", "PeerReady", "Protected"].map(|it| condition(it, "True"));
    let status = json!({
        "phase": "Deployed", "progression": "Completed", "conditions": conditions, "actionStartTime": relocated_at,
        "relocations": relocated_at.map(|_| 1),
        "preferredDecision": {"clusterName": "east"}, "primary": {"cluster": "east", "epoch": 1, "stage": "Placed"},
        "resourceConditions": {"resourceMeta": {"protectedpvcs": ["data"]}}, "lastGroupSyncTime": THEN,
    });
    let action = json!(relocated_at.map(|_| "Relocate"));
    application(&mut objects, "a/wiki", action, status);
    for (n, status) in tests.iter().enumerate() {
        let time = format!("2026-01-01T00:0{}:00Z", n + 1);
        let metadata =
            json!({"namespace": "a", "name": format!("test-{n}"), "creationTimestamp": time});
        let test = json!({"metadata": metadata, "spec": {"drpcName": "wiki"}, "status": status});
        objects.add(Arc::new(serde_json::from_value::<DRTest>(test).unwrap()));
    }
    board(&objects)
}

#[test]
fn the_newest_conclusive_test_or_relocation_decides_whether_an_application_is_verified() {
    let is_verified = |relocated_at: Option<&str>, tests: &[&Value]| {
        let board = tested_application(relocated_at, tests);
        board.applications[0].subject.category == Category::Verified
    };
    let passed = json!({"phase": "Succeeded", "cluster": "west"});
    let failed = json!({"phase": "Failed", "reason": "TimedOut"});
    assert!(!is_verified(None, &[]));
    assert!(is_verified(None, &[&failed, &passed]));
    assert!(!is_verified(None, &[&passed, &failed]));
    assert!(is_verified(None, &[&passed, &json!({"phase": "Running"})]));
    for reason in ["Refused", "Cancelled", "Interrupted"] {
        let ended = json!({"phase": "Failed", "reason": reason});
        assert!(is_verified(None, &[&passed, &ended]), "{reason}");
    }
    assert!(!is_verified(Some(THEN), &[&failed]));
    assert!(is_verified(Some("2026-01-01T00:05:00Z"), &[&failed]));
    let on_the_primary = json!({"phase": "Succeeded", "cluster": "east"});
    assert!(!is_verified(None, &[&on_the_primary]));
}

#[test]
fn a_test_of_volumes_only_passes_and_verifies_nothing() {
    let status = json!({"phase": "Succeeded", "cluster": "west", "volumesOnly": true});
    let board = tested_application(None, &[&status]);
    let subject = &board.applications[0].subject;
    let test = subject.last_test.as_ref().unwrap();
    assert!(test.passed && test.volumes_only && !test.changes.is_empty());
    assert_eq!(subject.category, Category::NotVerified);
    assert_eq!(board.operations[0].verdict.state, "Volumes only");
}

#[test]
fn the_test_of_a_plan_counts_for_each_member_with_its_changes_until_a_later_one_fails() {
    use farshore_plan_api::{RecoveryPlan, RecoveryRun};
    let mut objects = HubObjects::default();
    let instance = json!({"config": "c", "namespaces": ["n"]});
    for path in ["t/cart", "t/web"] {
        let status = json!({"fsmState": "Protected"});
        add::<DisasterInstance>(&mut objects, path, instance.clone(), status);
    }
    let levels = json!({"levels": [["cart"], ["web"]]});
    add::<farshore_testudo_api::DisasterGroup>(&mut objects, "t/store", levels, Value::Null);
    let plan = |step: Value| json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": [step]});
    let store = json!({"name": "store", "disasterGroup": {"namespace": "t", "name": "store"}});
    let status = json!({
        "targetCluster": "west", "changedSinceVerified": [{"step": "store.web", "message": "spec.config changed."}],
        "lastVerified": {"run": "good", "time": THEN, "targetCluster": "west", "probes": 0, "fingerprints": {"store.cart": {}, "store.web": {}}},
    });
    add::<RecoveryPlan>(&mut objects, "p/shop", plan(store), status);
    let tests = |objects: &HubObjects| {
        let all = board(objects).instances.into_iter();
        let all = all.filter_map(|row| row.subject.last_test);
        Vec::from_iter(all.map(|test| (test.passed, test.changes.concat())))
    };
    let changed = (true, "Step store.web: spec.config changed.".to_owned());
    assert_eq!(tests(&objects), [(true, String::new()), changed.clone()]);

    let cart =
        json!({"name": "store.cart", "disasterInstance": {"namespace": "t", "name": "cart"}});
    let task = json!({"name": "test/store.cart", "step": "store.cart", "action": "Test", "stage": "Recover", "state": "Failed"});
    let failed = json!({"phase": "Failed", "plan": plan(cart), "steps": [task], "completionTime": "2026-01-01T00:05:00.000000Z"});
    let spec = json!({"planRef": {"name": "shop"}, "mode": "Test"});
    add::<RecoveryRun>(&mut objects, "p/bad", spec, failed);
    assert_eq!(tests(&objects), [(false, String::new()), changed]);
}

#[test]
fn a_failover_counts_as_a_test_only_if_it_has_recovered_the_application_with_its_data() {
    for (failovers, also, state, is_test, has_rto) in [
        (1, None, "Failed over", true, true),
        (0, None, "Failed over", false, false),
        (1, Some("Cancelled"), "Cancelled", false, false),
        (1, Some("PVCsLeftOut"), "Failed over", false, true),
        (1, Some("DataLossAccepted"), "Failed over", false, true),
    ] {
        let types = ["Available", "PeerReady", "Protected"].into_iter();
        let conditions = types.chain(also).map(|type_| condition(type_, "True"));
        let status = json!({
            "phase": "FailedOver", "progression": "Completed", "failovers": failovers,
            "actionStartTime": THEN, "actionDuration": "1s", "lastGroupSyncTime": THEN,
            "conditions": Value::from_iter(conditions),
            "resourceConditions": {"resourceMeta": {"namespace": "a", "protectedpvcs": ["data"]}},
        });
        let mut objects = HubObjects::default();
        application(&mut objects, "a/wiki", json!("Failover"), status);
        let wiki = board(&objects).applications.remove(0).subject;
        let drpc = objects.find::<DRPlacementControl>("a", "wiki").unwrap();
        let shown = &drpc.details().unwrap().workloads[0];
        assert_eq!(wiki.last_test.is_some(), is_test, "{also:?}");
        assert_eq!(wiki.category == Category::Verified, is_test, "{also:?}");
        assert_eq!(shown.rto_seconds.is_some(), has_rto, "{also:?}");
        assert_eq!(shown.verdict.state, state);
    }
}
