//! Steps whose engine needs consent, and groups of which only a part starts.

use farshore_common::admission::{Change, Reason};
use farshore_plan_api::run::{State, User};
use farshore_plan_core::admission;
use serde_json::{Value, json};

use crate::automatic::approve;
use crate::world::*;

/// The status of a FailoverRequest that has failed for this reason, without VM db01.
pub fn leaves_db01(reason: &str, needs_force: bool) -> Value {
    let left = json!({
        "vm": { "namespace": "shop", "name": "db01" }, "reason": "TargetInconsistent", "needsForce": needs_force,
        "message": "Its disk is half copied. Run: kubectl describe it",
    });
    json!({ "state": "Failed", "message": "Not started.", "leftVMs": [left], "conditions": [condition("Failed", "True", reason)] })
}

fn report(world: &mut World, kind: &str, name: &str, status: Value) {
    world.patch_all(kind, name, json!({ "status": status }));
    world.pass(1);
}

/// An unplanned run in which web depends on db, whose request has ended so.
fn after(status: Value) -> World {
    let mut world = World::new([
        step("db", &[], db()),
        step("web", &["db"], web()),
        step("app", &[], apps(&["one"])),
    ]);
    world.start("Unplanned");
    report(&mut world, "FailoverRequest", "", status);
    world.place("one", "west");
    world.start_pod("one", "True");
    world.pass(1);
    world
}

#[test]
fn a_group_that_needs_force_waits_for_an_approval_that_names_the_loss() {
    let mut world = after(leaves_db01("TargetInconsistent", true));
    world.pass(7200);
    let record = world.record();
    assert_eq!(
        ["failover/db", "failover/web", "failover/app"].map(|it| world.task(it).state),
        [State::Running, State::Pending, State::Completed]
    );
    let question = "Step db needs force. That concerns VM shop/db01. Its disk is half copied. Run: kubectl dr -n plans run approve now force.db";
    assert!(record.contains(question), "{record}");
    assert_eq!(world.only("FailoverRequest")["spec"]["force"], false);

    approve(&mut world, "force.db");
    world.remove_all("FailoverRequest", "db-");
    assert_eq!(world.only("FailoverRequest")["spec"]["force"], true);
    report(
        &mut world,
        "FailoverRequest",
        "",
        json!({ "state": "Completed" }),
    );
    assert_eq!(world.task("failover/web").state, State::Running);
}

#[test]
fn a_step_that_gets_no_consent_fails_with_a_command_for_those_behind_it() {
    let mut world = after(leaves_db01("TargetInconsistent", true));
    world.abort();
    let record = world.record();
    assert!(world.states().starts_with("Failed"), "{record}");
    assert!(
        record.contains("Run: kubectl dr failover di/dr/web --to west --type unplanned"),
        "{record}"
    );
}

#[test]
fn the_approval_ends_when_a_user_has_started_the_group() {
    let mut world = after(leaves_db01("TargetInconsistent", true));
    world.put(
        "hub ProtectionGroup dr/db",
        json!({ "status": { "activeCluster": "west" } }),
    );
    world.pass(1);
    assert_eq!(world.task("approval/force.db").state, State::Unchanged);
    assert_eq!(world.task("failover/web").state, State::Running);
}

#[test]
fn one_vm_does_not_keep_the_later_steps_down() {
    for (needs_force, state) in [(true, State::Running), (false, State::Failed)] {
        let mut world = after(leaves_db01("VMsLeft", needs_force));
        assert_eq!(world.task("failover/db").state, state);
        assert_eq!(world.task("failover/web").state, State::Running);
        world.abort();
        report(
            &mut world,
            "DisasterOperation",
            "",
            json!({ "state": "Completed" }),
        );
        let record = world.record();
        assert!(world.states().starts_with("Failed"), "{record}");
        assert!(
            record.contains("Partly on west: db. VMs not started: shop/db01."),
            "{record}"
        );
    }
}

#[test]
fn a_group_on_two_sites_is_not_on_the_target() {
    let mut world = World::new([step("db", &[], db())]);
    let status =
        json!({ "activeCluster": "west", "awayVMs": [{ "namespace": "shop", "name": "db01" }] });
    world.put("hub ProtectionGroup dr/db", json!({ "status": status }));
    world.start("Unplanned");
    assert_eq!(world.writes, ["create FailoverRequest on hub"]);
}

#[test]
fn testudo_and_ramen_get_the_consent_only_once_they_ask() {
    for is_forced in [false, true] {
        let mut world = World::new([
            step("web", &[], web()),
            step("app", &[], apps(&["one", "two"])),
        ]);
        let accepts = |world: &World| {
            let all = ["one", "two"].map(|it| &world.get(&drpc(it))["metadata"]["annotations"]);
            all.map(|it| it["ramendr.openshift.io/accept-data-loss"] == "west")
        };
        world.start_with(json!({ "mode": "Unplanned", "force": is_forced }));
        assert_eq!(accepts(&world), [false, false]);
        let asks = json!({ "conditions": [condition("ConsentNeeded", "True", "NotSynced")] });
        report(&mut world, "DRPlacementControl", "one", asks);
        assert_eq!(accepts(&world), [is_forced, false]);
        if !is_forced {
            approve(&mut world, "force.app");
            assert_eq!(accepts(&world), [true, false]);
        }

        let mut world = World::new([step("web", &[], web())]);
        world.start_with(json!({ "mode": "Unplanned", "force": is_forced }));
        let allows = |world: &World| {
            world.only("DisasterOperation")["spec"]["allowIncompleteStandby"] == true
        };
        assert!(!allows(&world));
        let refused =
            json!({ "state": "Failed", "reason": "StandbyIncomplete", "message": "Half written." });
        report(&mut world, "DisasterOperation", "", refused);
        if !is_forced {
            assert!(
                world.record().contains("Half written."),
                "{}",
                world.record()
            );
            approve(&mut world, "force.web");
        }
        world.remove_all("DisasterOperation", "web-");
        assert!(allows(&world));
    }
}

#[test]
fn only_a_user_who_may_fail_the_workload_over_may_force_it() {
    let mut world = after(leaves_db01("TargetInconsistent", true));
    let old = world.run.clone().unwrap();
    let mut new = old.clone();
    new.spec.approvals = serde_json::from_value(json!([{ "step": "force.db" }])).unwrap();
    let change = Change::Update { old, new };
    let admit = |world: &World| {
        world.decide(|facts| {
            admission::run_at(&change, &User::default(), "operator", facts, world.now)
        })
    };
    assert!(admit(&world).is_ok());
    world.denied.insert("failoverrequests");
    assert!(matches!(
        admit(&world).unwrap_err().reason,
        Reason::Forbidden
    ));
}
