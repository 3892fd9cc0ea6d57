//! What the witness does beside a FailoverRequest or another activity.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::{Cause, CauseKind, Seen};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::witness::{TERM, WitnessState};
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

/// The term is armed and db01 is the only member. A request of this type for west is in this state.
fn armed(type_: &str, state: &str) -> Value {
    let mut objects = after_takeover();
    objects["members"] = json!([request(&vms()[0], "east")]);
    objects["group"]["status"]["witness"]["state"] = json!("Armed");
    objects["failover"]["metadata"] = json!({"name": "users"});
    objects["failover"]["spec"]["failoverType"] = json!(type_);
    objects["failover"]["status"] = json!({"state": state});
    objects
}

fn lost() -> Site {
    Site::unknown(Cause::new(CauseKind::Unreachable, "connection refused"))
}

fn without_east(objects: &Value) -> Observed {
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
    Observed {
        name: "shop".into(),
        namespace: "dr-m".into(),
        group: Some(from_value(objects["group"].clone()).unwrap()),
        members: from_value(objects["members"].clone()).unwrap(),
        lease: None,
        failovers: vec![from_value(objects["failover"].clone()).unwrap()],
        sites: BTreeMap::from([("east".into(), lost()), ("west".into(), west)]),
    }
}

/// Both sites replicate, and the status promises a failover.
fn healthy(mut objects: Value) -> Observed {
    objects["standby"]["status"]["connectionState"] = json!("Connected");
    objects["standby"]["status"]["witness"]["alone"] = json!(false);
    objects["group"]["status"]["conditions"] = json!([
        {"type": "WitnessArmed", "status": "True", "reason": "Armed", "message": "", "lastTransitionTime": at(0)},
    ]);
    let mut primary = json!(resource(&vms()[0], "east", Role::Primary));
    for part in ["spec", "status"] {
        primary[part]["witness"] = objects["standby"][part]["witness"].clone();
    }
    let mut seen = without_east(&objects);
    let resources = BTreeMap::from([(vms().remove(0), from_value(primary).unwrap())]);
    seen.sites.get_mut("east").unwrap().resources = Seen::Present(resources);
    seen
}

/// The step that creates a request at this second.
fn requested(objects: &Value, memory: &mut Memory, second: i64) -> Option<Step> {
    let seen = without_east(objects);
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
fn no_activity_costs_the_takeover_from_a_lost_site_unless_a_role_or_a_write_is_in_doubt() {
    let takes_over = |objects: &Value| requested(objects, &mut Memory::default(), 0).is_some();
    for state in ["RunningPreHooks", "StoppingOnSource", "RollingBack"] {
        assert!(takes_over(&armed("planned", state)), "{state}");
    }
    let mut unprotecting = armed("planned", "Completed");
    unprotecting["members"][0]["metadata"]["deletionTimestamp"] = json!(at(0));
    unprotecting["members"][0]["status"]["phase"] = json!("Unprotecting");
    assert!(takes_over(&unprotecting));

    let mut flipped = armed("planned", "PromotingTarget");
    flipped["members"][0]["spec"]["sourceCluster"] = json!("west");
    assert!(!takes_over(&flipped));
    let mut with_new_disk = armed("planned", "Completed");
    with_new_disk["members"][0]["status"]["conditions"] = json!([
        {"type": "UnreplicatedVolume", "status": "True", "reason": "UnreplicatedVolume", "message": "", "lastTransitionTime": at(0)},
    ]);
    assert!(!takes_over(&with_new_disk));
}

#[test]
fn an_activity_ends_the_term_only_after_the_promise_is_withdrawn_and_while_its_site_responds() {
    for (type_, relies_on, end) in [
        ("planned", "east", WitnessState::Released),
        ("unplanned", "west", WitnessState::TakenOver),
    ] {
        let mut seen = healthy(armed(type_, "StoppingOnSource"));
        let memory = &mut Memory::default();
        let first = decide(&seen, memory, at(0));
        assert_eq!(first.status.as_ref(), seen.status(), "{type_}");
        assert_eq!(first.conditions[0].status, "False", "{type_}");

        let group = Arc::make_mut(seen.group.as_mut().unwrap());
        group.status.as_mut().unwrap().conditions = first.conditions;
        assert_eq!(decide(&seen, memory, at(0)).status.unwrap().state, end);

        seen.sites.insert(relies_on.into(), lost());
        let state = decide(&seen, memory, at(0)).status.unwrap().state;
        assert_eq!(state, WitnessState::Armed, "{type_}");
    }
}

#[test]
fn a_restore_that_has_only_cloned_its_point_keeps_the_term() {
    let standby = resource(&vms()[0], "west", Role::Secondary);
    let volume = &standby.spec.volumes[0];
    let disks = vec![Disk::new(&standby, volume, volume)];
    let restore = Restore::new("restore", "shop", "noon", disks, at(600));
    for (state, promise) in [("Validating", "True"), ("StoppingOnSource", "False")] {
        let mut objects = armed("planned", state);
        objects["standby"]["spec"]["restore"] = json!(restore);
        objects["failover"]["spec"]["point"] = json!("noon");
        let step = requested(&objects, &mut Memory::default(), 0);
        assert!(step.is_some(), "{state}");
        let decision = decide(&healthy(objects), &mut Memory::default(), at(0));
        assert_eq!(decision.conditions[0].status, promise, "{state}");
    }
}

#[test]
fn the_deletion_of_a_standby_ends_the_term_that_would_keep_it_up() {
    let mut objects = armed("planned", "Completed");
    objects["standby"]["metadata"]["deletionTimestamp"] = json!(at(0));
    let (mut seen, memory) = (healthy(objects), &mut Memory::default());
    let withdrawn = decide(&seen, memory, at(0)).conditions;
    let group = Arc::make_mut(seen.group.as_mut().unwrap());
    group.status.as_mut().unwrap().conditions = withdrawn;
    let status = decide(&seen, memory, at(0)).status.unwrap();
    assert_eq!(status.state, WitnessState::Released);
}
