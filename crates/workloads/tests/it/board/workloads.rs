//! The verdicts and categories of workloads and plans.

use std::sync::Arc;

use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
};
use farshore_testudo_api::DisasterInstance;
use farshore_workloads::board::rows::{Category, Exposure};
use farshore_workloads::board::{Health, HubObjects};
use serde_json::{Value, json};

use super::{THEN, add, application, board, condition, degraded, zone};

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
