//! When the witness creates a FailoverRequest beside an earlier one.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::{Cause, CauseKind, Seen};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::witness::TERM;
use farshore_site_recovery_core::drbd::restore::{Disk, Restore};
use farshore_site_recovery_core::witness::{Memory, Observed, Site, Step, decide};
use serde_json::{Value, from_value, json};

use super::world::{at, request, resource, vms};

/// What a process with the default [`Memory`] calls itself in this group.
const HOLDER: &str = "02c090e2c43af6a8";

/// East is lost. The takeover of term 3 has started web01 on west, and left db01, which could start now.
fn after_takeover() -> Value {
    let mut standby = json!(resource(&vms()[0], "west", Role::Secondary));
    standby["spec"]["witness"] = json!({
        "group": "shop", "term": 3, "holder": HOLDER, "roleEpoch": 1, "mode": "Enforce", "holdDownSeconds": 30,
    });
    standby["status"]["connectionState"] = json!("Connecting");
    standby["status"]["witness"] = json!({"configuredTerm": 3, "confirmedTerm": 3, "alone": true});
    let group = json!({
        "metadata": {"name": "shop", "uid": "abcdef"},
        "spec": {"desiredState": "running", "witness": {"failover": "Automatic"}},
        "status": {
            "witness": {"state": "TakenOver", "term": 3, "holder": HOLDER, "activeCluster": "east"},
            "failoverForecast": {"targetCluster": "west", "outcome": "Complete"},
        },
    });
    let failover = json!({
        "metadata": {"name": "shop-witness-3-abcde", "annotations": {TERM: "3"}},
        "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "unplanned"},
        "status": {
            "state": "Failed",
            "completionTime": at(0),
            "steps": [{"name": "StartingOnTarget", "state": "Done", "startTime": at(0)}],
            "conditions": [{"type": "Complete", "status": "False", "reason": "VMsLeft", "message": "", "lastTransitionTime": at(0)}],
        },
    });
    let members = [request(&vms()[0], "east"), request(&vms()[1], "west")];
    json!({"standby": standby, "group": group, "failover": failover, "members": members})
}

/// The step that creates a request at this second.
fn requested(objects: &Value, memory: &mut Memory, second: i64) -> Option<Step> {
    let (db, web) = (vms().remove(0), vms().remove(1));
    let resources = BTreeMap::from([
        (db.clone(), from_value(objects["standby"].clone()).unwrap()),
        (web.clone(), Arc::new(resource(&web, "west", Role::Primary))),
    ]);
    let west = Site {
        resources: Seen::Present(resources),
        nodes: BTreeMap::new(),
        is_hub: false,
    };
    let east = Site::unknown(Cause::new(CauseKind::Unreachable, "connection refused"));
    let seen = Observed {
        name: "shop".into(),
        zone: "m".into(),
        namespace: "dr-m".into(),
        group: Some(from_value(objects["group"].clone()).unwrap()),
        members: from_value(objects["members"].clone()).unwrap(),
        lease: None,
        failovers: vec![from_value(objects["failover"].clone()).unwrap()],
        sites: BTreeMap::from([("east".into(), east), ("west".into(), west)]),
    };
    let mut steps = decide(&seen, memory, at(second)).steps.into_iter();
    steps.find(|it| matches!(it, Step::FailOver { .. }))
}

#[test]
fn a_member_that_was_left_follows_in_the_same_term_once_it_can_start() {
    let (objects, memory) = (after_takeover(), &mut Memory::default());
    assert_eq!(requested(&objects, memory, 5), None);
    let step = requested(&objects, memory, 15).unwrap();
    let Step::FailOver { request, .. } = &step else {
        panic!("{step:?}");
    };
    let metadata = json!({"name": "shop-witness-3-abcde-2", "annotations": {TERM: "3"}});
    assert_eq!(request["metadata"], metadata);
    assert_eq!(request["spec"]["targetCluster"], "west");
    assert_eq!(request["spec"]["force"], Value::Null);

    let successor = &mut Memory::new("successor".into());
    assert_eq!(requested(&objects, successor, 15), None);

    // The new request is not among those that are read: a user has deleted it.
    memory.done(&step);
    assert_eq!(requested(&objects, memory, 600), None);
}

#[test]
fn no_request_follows_that_could_lose_a_write_or_would_fail_again() {
    for (field, value) in [
        ("/standby/status/witness/confirmedTerm", Value::Null),
        ("/standby/status/witness/alone", json!(false)),
        ("/group/status/witness/holder", Value::Null),
        ("/group/status/witness/state", json!("Released")),
        ("/group/status/failoverForecast/outcome", json!("Blocked")),
        ("/group/status/failoverForecast", Value::Null),
        ("/group/spec/witness/failover", json!("Manual")),
        ("/group/spec/desiredState", json!("stopped")),
        ("/failover/status/conditions/0/reason", json!("HookFailed")),
        ("/failover/metadata/annotations", json!({})),
    ] {
        let mut objects = after_takeover();
        *objects.pointer_mut(field).unwrap() = value;
        let step = requested(&objects, &mut Memory::default(), 600);
        assert_eq!(step, None, "{field}");
    }
}

#[test]
fn a_planned_failover_that_loses_its_source_before_the_role_change_costs_no_takeover() {
    for (state, takes_over) in [
        ("RunningPreHooks", true),
        ("StoppingOnSource", true),
        ("RollingBack", true),
        ("PromotingTarget", false),
    ] {
        let mut objects = after_takeover();
        objects["members"] = json!([request(&vms()[0], "east")]);
        objects["group"]["status"]["witness"]["state"] = json!("Armed");
        objects["failover"]["metadata"] = json!({"name": "planned"});
        objects["failover"]["spec"]["failoverType"] = json!("planned");
        objects["failover"]["status"] = json!({"state": state});
        let step = requested(&objects, &mut Memory::default(), 0);
        assert_eq!(step.is_some(), takes_over, "{state}");
    }
}

#[test]
fn a_restore_that_has_only_cloned_its_point_costs_no_takeover() {
    let standby = resource(&vms()[0], "west", Role::Secondary);
    let volume = &standby.spec.volumes[0];
    let disks = vec![Disk::new(&standby, volume, volume)];
    let restore = Restore::new("restore", "shop", "noon", disks, at(600));
    for state in ["Validating", "StoppingOnSource"] {
        let mut objects = after_takeover();
        objects["members"] = json!([request(&vms()[0], "east")]);
        objects["standby"]["spec"]["restore"] = json!(restore);
        objects["group"]["status"]["witness"]["state"] = json!("Armed");
        objects["failover"]["metadata"] = json!({"name": "restore"});
        objects["failover"]["spec"]["failoverType"] = json!("planned");
        objects["failover"]["spec"]["point"] = json!("noon");
        objects["failover"]["status"] = json!({"state": state});
        let step = requested(&objects, &mut Memory::default(), 0);
        assert!(step.is_some(), "{state}");
    }
}
