//! What the hub's objects look like on the board.

use std::sync::Arc;

use farshore_ramen_api::{DRCluster, DRPlacementControl, DRTest};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
};
use farshore_testudo_api::{DisasterConfig, DisasterInstance};
use farshore_workloads::board::operations::OperationRecord;
use farshore_workloads::board::rows::{Category, Exposure};
use farshore_workloads::board::{Board, Health, HubObjects, history};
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

#[test]
fn a_lease_that_another_installation_left_behind_casts_no_doubt() {
    let mut objects = HubObjects::default();
    application(
        &mut objects,
        "a/wiki",
        Value::Null,
        json!({"phase": "Deployed"}),
    );
    for (path, minute, health) in [
        ("old/ramen-hub", "00:00", Health::Unknown),
        ("new/ramen-hub", "09:58", Health::Ok),
    ] {
        add::<Lease>(
            &mut objects,
            path,
            json!({"renewTime": format!("2026-01-01T00:{minute}.000000Z"), "leaseDurationSeconds": 15}),
            Value::Null,
        );
        assert_eq!(
            board(&objects).applications[0].subject.verdict.health,
            health
        );
    }
}

#[test]
fn a_group_is_as_bad_as_the_worst_that_is_known_of_it() {
    type Change = fn(&mut Value);
    let cases: [(Change, Health, &str, &str); 17] = [
        (|_| {}, Health::Ok, "Protected", "nothing"),
        (
            |of| {
                of["vm"]["conditions"] = json!([
                    condition("Protected", "True"),
                    condition("Recoverable", "False")
                ])
            },
            Health::Warning,
            "Not recoverable",
            "nothing",
        ),
        (
            |of| {
                of["monitor"]["conditions"] =
                    json!([condition("Healthy", "True"), condition("Stale", "True")])
            },
            Health::Unknown,
            "Stale",
            "nothing",
        ),
        (
            |of| of["protocol"] = json!("A"),
            Health::Ok,
            "Protected",
            "moments",
        ),
        (
            |of| of["vm"] = degraded("Outdated"),
            Health::Warning,
            "Degraded",
            "since",
        ),
        (
            |of| of["vm"] = degraded("Inconsistent"),
            Health::Warning,
            "Degraded",
            "everything",
        ),
        (
            |of| of["vm"]["conditions"] = json!([condition("UnreplicatedVolume", "True")]),
            Health::Warning,
            "Incomplete replica",
            "everything",
        ),
        (
            |of| {
                (of["group"]["conditions"], of["vm"]["conditions"]) = (
                    json!([condition("FailoverInProgress", "True")]),
                    json!([condition("SplitBrain", "True")]),
                )
            },
            Health::Critical,
            "SplitBrain",
            "unknown",
        ),
        (
            |of| {
                (
                    of["group"]["conditions"],
                    of["zone"]["clusters"][1]["reachable"],
                ) = (
                    json!([condition("FailoverInProgress", "True")]),
                    json!(false),
                )
            },
            Health::Critical,
            "Target unreachable",
            "unknown",
        ),
        (
            |of| of["zone"]["clusters"][0]["reachable"] = json!(false),
            Health::Critical,
            "Site unreachable",
            "unknown",
        ),
        (
            |of| of["zone"]["clusters"][1]["reachable"] = json!(false),
            Health::Warning,
            "Standby unreachable",
            "unknown",
        ),
        (
            |of| of["vm"]["phase"] = json!("Degraded"),
            Health::Warning,
            "Degraded",
            "since",
        ),
        (
            |of| of["vm"]["phase"] = json!("Syncing"),
            Health::Busy,
            "Syncing",
            "everything",
        ),
        (
            |of| of["vm"]["conditions"] = json!([condition("SplitBrain", "True")]),
            Health::Critical,
            "SplitBrain",
            "unknown",
        ),
        (
            |of| of["group"]["currentState"] = json!("stopped"),
            Health::Critical,
            "Not all running",
            "nothing",
        ),
        (
            |of| of["group"]["conditions"] = json!([condition("FailoverInProgress", "True")]),
            Health::Busy,
            "Failing over",
            "nothing",
        ),
        (
            |of| of["renewed"] = json!("2026-01-01T00:05:00.000000Z"),
            Health::Unknown,
            "Unknown",
            "unknown",
        ),
    ];
    for (change, health, state, lost) in cases {
        let group = board(&zone(change)).groups.remove(0).subject;
        assert_eq!(
            (
                group.verdict.health,
                &*group.verdict.state,
                &json!(group.exposure)["lost"]
            ),
            (health, state, &json!(lost))
        );
    }
}

#[test]
fn an_abort_that_worked_is_not_shown_as_a_failure() {
    for (rolled_back, state) in [(true, "Aborted"), (false, "Failed")] {
        let mut objects = HubObjects::default();
        add::<FailoverRequest>(
            &mut objects,
            "dr-m/f",
            json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"}),
            json!({"state": "Failed", "rolledBack": rolled_back, "conditions": [condition("Aborted", "True")]}),
        );
        assert_eq!(board(&objects).operations[0].verdict.state, state);
    }
}

#[test]
fn a_vm_whose_guest_is_not_ready_has_an_rpo_and_no_rto() {
    for (phase, rpo) in [("Running", Some(0)), ("Failed", None)] {
        let vm = json!({"vmName": "db", "vmNamespace": "shop", "phase": phase, "startTime": THEN});
        let request: FailoverRequest = serde_json::from_value(json!({
            "metadata": {"namespace": "dr-m", "name": "f"},
            "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"},
            "status": {"vmStatuses": [vm]},
        }))
        .unwrap();
        let shown = &request.details().unwrap().workloads[0];
        assert_eq!((shown.rpo_seconds, shown.rto_seconds), (rpo, None));
    }
}

#[test]
fn a_kubeconfig_that_does_not_work_is_no_lost_site() {
    for (reason, reachable, east) in [
        ("CertificateInvalid", true, Health::Warning),
        ("AuthenticationFailed", true, Health::Warning),
        // The monitor reports no rejection, so the site was lost after this probe.
        ("InsufficientPermissions", true, Health::Critical),
        ("KubeconfigInvalid", false, Health::Warning),
        ("ClusterUnreachable", false, Health::Critical),
    ] {
        let board = board(&zone(|of| {
            let ready = &mut of["zone"]["conditions"][0];
            (ready["status"], ready["reason"]) = (json!("False"), json!(reason));
            let mut usable = ready.clone();
            usable["type"] = json!("ClusterUsable.east");
            of["zone"]["conditions"]
                .as_array_mut()
                .unwrap()
                .push(usable);
            let probe = &mut of["zone"]["clusters"][0];
            (probe["reachable"], probe["message"]) = (json!(reachable), json!("why"));
            let unread = ["Reachable", "Reachable.east"].map(|type_| condition(type_, "False"));
            of["monitor"]["conditions"] = json!(unread);
        }));
        let sites = &board.pairs[0].sites;
        assert_eq!(
            [sites[0].verdict.health, sites[1].verdict.health],
            [east, Health::Ok],
            "{reason}"
        );
        let group = board.groups[0].subject.verdict.health;
        assert_eq!(
            group == Health::Critical,
            east == Health::Critical,
            "{reason}"
        );
    }
}

#[test]
fn a_certificate_error_of_a_drcluster_is_no_lost_site() {
    for (reason, health) in [
        ("CertificateInvalid", Health::Warning),
        ("DrClustersDeployStatusCheckFailed", Health::Critical),
    ] {
        let (mut objects, mut validated) =
            (HubObjects::default(), condition("Validated", "Unknown"));
        validated["reason"] = json!(reason);
        let mut conditions = vec![validated];
        if reason == "CertificateInvalid" {
            conditions.push(condition("CredentialProblem", "True"));
            conditions[1]["reason"] = json!(reason);
        }
        add::<DRCluster>(
            &mut objects,
            "/east",
            json!({"s3ProfileName": "s"}),
            json!({"conditions": conditions}),
        );
        let status = json!({
            "phase": "Deployed", "conditions": [condition("Available", "Unknown")],
            "preferredDecision": {"clusterName": "east"},
        });
        application(&mut objects, "a/wiki", Value::Null, status);
        assert_eq!(
            board(&objects).applications[0].subject.verdict.health,
            health,
            "{reason}"
        );
    }
}

#[test]
fn a_config_shows_its_clusters_to_a_user_who_may_not_read_them() {
    for (reason, health) in [
        ("ClientError", Health::Critical),
        ("CertificateInvalid", Health::Warning),
    ] {
        let (mut objects, mut east) = (
            HubObjects::default(),
            condition("ClusterReady.east", "False"),
        );
        east["reason"] = json!(reason);
        add::<DisasterConfig>(
            &mut objects,
            "/c",
            json!({"sourceCluster": "east", "targetCluster": "west"}),
            json!({"conditions": [east, condition("ClusterReady.west", "True")]}),
        );
        let sites = board(&objects).pairs.remove(0).sites;
        assert_eq!(
            [sites[0].verdict.health, sites[1].verdict.health],
            [health, Health::Ok]
        );
    }
}

fn application(objects: &mut HubObjects, path: &str, action: Value, status: Value) {
    let spec = json!({"placementRef": {}, "drPolicyRef": {"name": "p"}, "pvcSelector": {}, "preferredCluster": "east", "failoverCluster": "west", "action": action});
    add::<DRPlacementControl>(objects, path, spec, status);
}

#[test]
fn the_overview_has_all_engines_with_the_worst_first() {
    let mut objects = zone(|_| {});
    add::<ProtectionRequest>(
        &mut objects,
        "dr-m/alone",
        json!({"vmName": "alone", "vmNamespace": "shop", "sourceCluster": "east"}),
        json!({"phase": "Protected", "conditions": [condition("Protected", "True")]}),
    );
    add::<DisasterInstance>(
        &mut objects,
        "disaster-system/blog",
        json!({"config": "c", "namespaces": ["blog"]}),
        json!({"fsmState": "Initializing"}),
    );
    application(
        &mut objects,
        "a/wiki",
        Value::Null,
        json!({"phase": "Deployed", "conditions": [condition("Available", "Unknown")]}),
    );
    let board = board(&objects);
    let told = Vec::from_iter(
        board
            .subjects()
            .into_iter()
            .map(|subject| (&*subject.name, &*subject.verdict.state)),
    );
    assert_eq!(
        told,
        [
            ("wiki", "Site unreachable"),
            ("alone", "No group"),
            ("blog", "Initializing"),
            ("shop", "Protected")
        ]
    );
    assert_eq!(board.instances[0].subject.exposure, Exposure::Everything);
}

#[test]
fn a_global_group_tells_who_waits_for_whom() {
    let mut objects = HubObjects::default();
    application(
        &mut objects,
        "a/eager",
        json!("Failover"),
        json!({"phase": "Initiating", "progression": "WaitOnGlobalAction", "conditions": [condition("Available", "False")]}),
    );
    application(
        &mut objects,
        "b/idle",
        Value::Null,
        json!({"phase": "Deployed"}),
    );
    assert_eq!(
        json!(board(&objects).global_groups[0].camps),
        json!([{"wish": "Failover to west", "waiting": true, "members": ["a/eager"]}, {"wish": "no action", "waiting": false, "members": ["b/idle"]}])
    );
}

#[test]
fn the_rpo_rises_from_a_loss_until_the_recovery_and_has_a_hole_where_nothing_was_known() {
    let event = |minute: u8, from: &str, to: &str, seconds: i64| {
        let spec = json!({
            "protectionGroup": "g", "replicationGroupStatus": "g", "previousStatus": from, "newStatus": to, "eventType": "RPOViolated",
            "timestamp": format!("2026-01-01T00:0{minute}:00Z"), "currentRPOSeconds": seconds, "rpoObjectiveSeconds": 0, "message": "",
        });
        serde_json::from_value(spec).unwrap()
    };
    let events = vec![
        event(3, "Unknown", "Compliant", 0),
        event(1, "Compliant", "Violated", 7),
        event(2, "Violated", "Unknown", 67),
    ];
    let curve = history::of_group(events, serde_json::from_value(json!(THEN)).unwrap());
    assert_eq!(
        Vec::from_iter(
            curve
                .iter()
                .map(|stretch| (stretch.seconds, stretch.rising))
        ),
        [
            (Some(0), false),
            (Some(7), true),
            (None, true),
            (Some(0), false)
        ]
    );
}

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
fn a_group_without_a_replica_is_not_protected_whatever_its_health() {
    type Change = fn(&mut Value);
    let cases: [(Change, Health); 4] = [
        (|of| of["vm"] = json!({"phase": "Validating"}), Health::Busy),
        (|_| {}, Health::Warning),
        (
            |of| of["renewed"] = json!("2026-01-01T00:05:00.000000Z"),
            Health::Unknown,
        ),
        (
            |of| of["zone"]["clusters"][0]["reachable"] = json!(false),
            Health::Critical,
        ),
    ];
    for (change, health) in cases {
        let objects = zone(|of| {
            of["vm"]["conditions"] = json!([condition("UnreplicatedVolume", "True")]);
            of["failover"] = json!({"state": "Failed", "completionTime": THEN});
            change(of);
        });
        let group = board(&objects).groups.remove(0).subject;
        assert_eq!(
            (group.verdict.health, group.category),
            (health, Category::NotProtected)
        );
    }
    let failing_over = zone(|of| {
        of["vm"] = degraded("Inconsistent");
        of["group"]["conditions"] = json!([condition("FailoverInProgress", "True")]);
    });
    assert_eq!(
        board(&failing_over).groups[0].subject.category,
        Category::InOperation
    );
}

#[test]
fn an_instance_without_a_standby_stays_not_protected_when_it_becomes_critical() {
    for (drift, health) in [("False", Health::Warning), ("True", Health::Critical)] {
        let mut objects = HubObjects::default();
        let status = json!({"fsmState": "Active", "standbyLock": "FormerPrimary", "conditions": [condition("RoleDrift", drift)]});
        let spec = json!({"config": "c", "namespaces": ["n"]});
        add::<DisasterInstance>(&mut objects, "t/shop", spec, status);
        let shop = board(&objects).instances.remove(0).subject;
        assert_eq!(
            (shop.verdict.health, shop.category),
            (health, Category::NotProtected)
        );
    }
}

#[test]
fn an_application_is_not_protected_until_its_peer_is_ready() {
    use Category::{AtRisk, NotProtected};
    for (truths, state, category) in [
        (["True", "Unknown", "False"], "Not protected", NotProtected),
        (["True", "False", "True"], "Not protected", NotProtected),
        (
            ["Unknown", "False", "Unknown"],
            "Site unreachable",
            NotProtected,
        ),
        (["Unknown", "True", "Unknown"], "Site unreachable", AtRisk),
        (["True", "True", "False"], "Not fully protected", AtRisk),
    ] {
        let types = ["Available", "PeerReady", "Protected"].into_iter();
        let conditions = types
            .zip(truths)
            .map(|(type_, truth)| condition(type_, truth));
        let status = json!({
            "phase": "FailedOver", "conditions": Value::from_iter(conditions), "lastGroupSyncTime": THEN,
            "resourceConditions": {"resourceMeta": {"namespace": "a", "protectedpvcs": ["data"]}},
        });
        let mut objects = HubObjects::default();
        application(&mut objects, "a/wiki", json!("Failover"), status);
        let wiki = board(&objects).applications.remove(0).subject;
        assert_eq!((&*wiki.verdict.state, wiki.category), (state, category));
    }
}

#[test]
fn an_instance_shows_its_doubt_and_missed_syncs_are_a_warning() {
    for (reason, health, state) in [
        ("MissedSyncs", Health::Warning, "Syncs missed"),
        ("LiveCopy", Health::Ok, "Protected"),
    ] {
        let mut objects = HubObjects::default();
        let doubt = json!({"type": "Recoverable", "status": "Unknown", "reason": reason, "message": "Why.", "lastTransitionTime": THEN});
        let spec = json!({"config": "c", "namespaces": ["n"]});
        let status =
            json!({"fsmState": "Protected", "rpo": {"recoveryPoint": THEN}, "conditions": [doubt]});
        add::<DisasterInstance>(&mut objects, "t/shop", spec, status);
        let verdict = board(&objects).instances.remove(0).subject.verdict;
        assert_eq!((verdict.health, &*verdict.state), (health, state));
        assert_eq!(verdict.message.as_deref(), Some("Why."));
    }
}

#[test]
fn a_zone_is_taken_over_only_on_the_hub_that_has_lost_its_claims() {
    // East is claimed by another hub.
    for (phase, holds_west, reaches_west, state) in [
        ("Failed", false, true, "Awaiting hand-over"),
        ("Degraded", true, true, "Awaiting hand-over"),
        ("Degraded", false, true, "Taken over"),
        ("Degraded", true, false, "Taken over"),
    ] {
        let board = board(&zone(|of| {
            let zone = &mut of["zone"];
            zone["phase"] = json!(phase);
            zone["conditions"][0] = condition("Ready", "False");
            zone["conditions"][0]["reason"] = json!("ClusterAlreadyClaimed");
            zone["clusters"][0]["leaseHeld"] = json!(false);
            zone["clusters"][1]["leaseHeld"] = json!(holds_west);
            zone["clusters"][1]["reachable"] = json!(reaches_west);
        }));
        let verdict = &board.groups[0].subject.verdict;
        assert_eq!((verdict.health, &*verdict.state), (Health::Unknown, state));
    }
}

#[test]
fn a_plan_is_not_ready_only_for_what_neither_its_run_nor_its_failover_explains() {
    use farshore_plan_api::{RecoveryPlan, RecoveryRun};
    for (step, ended, state) in [
        ("web", true, "Failed over"),
        ("dns", true, "Not ready"),
        ("dns", false, "Running"),
    ] {
        let mut objects = HubObjects::default();
        let spec = json!({"config": "c", "namespaces": ["shop"]});
        let status = json!({"fsmState": "Active", "standbyLock": "FormerPrimary"});
        add::<DisasterInstance>(&mut objects, "n/shop", spec, status);
        let web = json!({"name": "web", "disasterInstance": {"namespace": "n", "name": "shop"}});
        let spec =
            json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": [web]});
        let mut ready = condition("Ready", "False");
        ready["reason"] = json!("ChecksFailed");
        let check = json!({"step": step, "name": "Protected", "result": "Failed"});
        let status = json!({"targetCluster": "east", "checks": [check], "conditions": [ready]});
        add::<RecoveryPlan>(&mut objects, "n/p", spec, status);
        let spec = json!({"planRef": {"name": "p"}, "mode": "Unplanned"});
        let status = json!({"completionTime": ended.then_some("2026-01-01T00:00:00.000000Z")});
        add::<RecoveryRun>(&mut objects, "n/r", spec, status);
        assert_eq!(board(&objects).plans[0].verdict.state, state);
    }
}

#[test]
fn a_site_that_a_zone_has_read_is_not_left_out_although_ramens_hub_was_rebuilt() {
    let metadata =
        json!({"name": "east", "annotations": {farshore_ramen_api::hub_copy::EPOCH: "2"}});
    let cluster = json!({"metadata": metadata, "spec": {"s3ProfileName": "s3"}});
    let cluster = Arc::new(serde_json::from_value::<DRCluster>(cluster).unwrap());
    for (mut objects, expected) in [(HubObjects::default(), true), (zone(|_| ()), false)] {
        objects.add(cluster.clone());
        assert_eq!(
            farshore_workloads::board::is_left_out(&objects, "east"),
            expected
        );
    }
}

#[test]
fn a_group_reports_the_vms_outside_it_and_without_members_has_no_replica() {
    let mut objects = zone(|of| {
        of["group"]["conditions"] = json!([
            condition("Ready", "True"),
            condition("VMsOutsideGroup", "True")
        ]);
    });
    add::<ProtectionGroup>(&mut objects, "dr-m/empty", json!({}), Value::Null);
    let groups = board(&objects).groups;
    let subject = |name: &str| {
        &groups
            .iter()
            .find(|it| it.subject.name == name)
            .unwrap()
            .subject
    };
    let verdict = &subject("shop").verdict;
    assert_eq!(
        (verdict.health, &*verdict.state),
        (Health::Ok, "Partly protected")
    );
    assert_eq!(verdict.message.as_deref(), Some("VMsOutsideGroup is True."));
    assert_eq!(subject("empty").exposure, Exposure::Everything);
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

/// The object of each kind that has findings, with this condition, and the id of the row that must show it.
fn with_condition(condition: &Value) -> Vec<(HubObjects, &'static str)> {
    let status = || json!({"conditions": [condition]});
    let in_zone = |part: &str| zone(|of| of[part]["conditions"] = json!([condition]));
    let mut all = vec![
        (in_zone("zone"), "protectionzones/dr-m/m"),
        (in_zone("vm"), "protectiongroups/dr-m/shop"),
        (in_zone("group"), "protectiongroups/dr-m/shop"),
        (in_zone("monitor"), "protectiongroups/dr-m/shop"),
    ];
    let mut objects = HubObjects::default();
    application(&mut objects, "a/wiki", Value::Null, status());
    all.push((objects, "drplacementcontrols/a/wiki"));
    let mut objects = HubObjects::default();
    let spec = json!({"config": "c", "namespaces": ["shop"]});
    add::<DisasterInstance>(&mut objects, "a/shop", spec, status());
    all.push((objects, "disasterinstances/a/shop"));
    all
}

#[test]
fn every_type_of_condition_is_a_finding_in_every_engine_unless_it_is_known_to_be_healthy() {
    // The reference's words include the reasons, which stand for the types of a later release.
    let reference = include_str!("../../../../docs/reference/conditions.md");
    let words = reference.split('`').skip(1).step_by(2);
    let is_name = |word: &&str| {
        word.starts_with(char::is_uppercase) && word.chars().all(char::is_alphanumeric)
    };
    let mut never_reported = Vec::new();
    for type_ in std::collections::BTreeSet::from_iter(words.filter(is_name)) {
        let unknown = condition(type_, "Unknown");
        let reported = Vec::from_iter(with_condition(&unknown).iter().map(|(objects, id)| {
            let mut findings = board(objects).findings.into_iter();
            findings.any(|found| found.concerns(id) && found.message == unknown["message"])
        }));
        assert!(reported.iter().all(|one| *one == reported[0]), "{type_}");
        if !reported[0] {
            never_reported.push(type_);
        }
    }
    let informative = [
        "Cancelled",
        "DataLossAccepted",
        "ExpectedDowntime",
        "FailoverInProgress",
        "Syncing",
    ];
    assert_eq!(never_reported, informative);
}

#[test]
fn a_healthy_verdict_has_the_cause_of_a_condition_that_is_not() {
    for (type_, status, is_finding) in [
        ("RecoveryPointsCurrent", "False", true),
        ("RecoveryPointsCurrent", "True", false),
        ("SplitBrain", "False", false),
        ("AddedLater", "True", true),
        ("AddedLater", "False", true),
    ] {
        let found = condition(type_, status);
        for part in ["vm", "group", "monitor"] {
            let objects = zone(|of| of[part]["conditions"] = json!([found]));
            let verdict = board(&objects).groups.remove(0).subject.verdict;
            assert_eq!(verdict.health, Health::Ok);
            assert_eq!(verdict.message.is_some(), is_finding, "{found} of {part}");
        }
    }
}

#[test]
fn a_group_that_its_owner_has_stopped_is_healthy_and_shown_as_stopped() {
    let mut objects = HubObjects::default();
    let running = zone(|_| {});
    objects.add(Arc::new(
        running.all::<ProtectionZone>().next().unwrap().clone(),
    ));
    objects.add(Arc::new(
        running.all::<ProtectionRequest>().next().unwrap().clone(),
    ));
    objects.add(Arc::new(
        running
            .all::<ReplicationGroupStatus>()
            .next()
            .unwrap()
            .clone(),
    ));
    add::<ProtectionGroup>(
        &mut objects,
        "dr-m/shop",
        json!({"members": [{"protectionRequestRef": "db"}], "desiredState": "stopped"}),
        json!({"currentState": "stopped", "activeCluster": "east", "vms": [{"namespace": "shop", "name": "db", "state": "stopped"}]}),
    );
    let board = board(&objects);
    for subject in [&board.groups[0].subject, &board.vms[0].subject] {
        assert_eq!(subject.verdict, Health::Ok.is("Stopped"));
    }
}

#[test]
fn a_cut_link_has_the_zones_cause_also_for_ramen_and_a_held_disk_is_no_fault() {
    let links = |zone_reason: Option<&str>, vm_reason: &str| {
        let mut objects = zone(|of| {
            of["vm"] = degraded("Outdated");
            of["vm"]["volumes"][0]["connectionState"] = json!("Connecting");
            of["vm"]["conditions"][0]["reason"] = json!(vm_reason);
            if let Some(reason) = zone_reason {
                let mut link = condition("LinkHealthy", "False");
                link["reason"] = json!(reason);
                of["zone"]["conditions"] = json!([condition("Ready", "True"), link]);
            }
        });
        let valid = || json!({"conditions": [condition("Validated", "True")]});
        let spec = json!({"drClusters": ["east", "west"], "schedulingInterval": "5m"});
        add::<farshore_ramen_api::DRPolicy>(&mut objects, "/p", spec, valid());
        for name in ["/east", "/west"] {
            add::<DRCluster>(&mut objects, name, json!({"s3ProfileName": "s"}), valid());
        }
        let pairs = board(&objects).pairs.into_iter();
        Vec::from_iter(pairs.map(|pair| pair.link.message.unwrap_or(pair.link.state)))
    };
    assert_eq!(
        links(Some("LinkUnreachable"), "PeerDisconnected"),
        ["LinkHealthy is False."; 2]
    );
    assert_eq!(
        links(None, "PeerDisconnected"),
        ["Protected is False.", "Every 5m"]
    );
    assert_eq!(
        links(None, "HeldForSnapshots"),
        ["No fault reported", "Every 5m"]
    );
}
