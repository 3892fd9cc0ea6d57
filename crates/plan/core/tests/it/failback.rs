//! The way back after a restore.

use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_core::preview::preview;
use serde_json::{Value, json};

use crate::world::*;

const GROUP: &str = "hub ProtectionGroup dr/db";
const RESTORE: &str = "hub RecoveryRun plans/now";
const BACK: &str = "hub RecoveryRun plans/now-back-now";
const BEFORE: &str = "2026-01-01T00:30:00Z";

/// A restore on west that has stopped the group. Only that has a point.
fn restoring(site: &str, spec: Value) -> World {
    let go = with(approval(), json!({ "modes": ["Failback"] }));
    let mut world = World::new([
        step("db", &[], db()),
        step("app", &["db"], apps(&["one"])),
        step("warm", &["app"], job(json!({}))),
        step("go", &["db", "warm"], go),
    ]);
    let point = json!({ "name": "p", "time": "2026-01-01T00:10:00Z", "reason": "Scheduled", "site": "west" });
    let status = json!({ "activeCluster": site, "recoveryPoints": [point] });
    world.put(GROUP, json!({ "status": status }));
    world.start_with(with(json!({ "mode": "Restore", "before": BEFORE }), spec));
    report(
        &mut world,
        json!({ "conditions": [condition("Held", "True", "Fine")] }),
    );
    world
}

fn report(world: &mut World, status: Value) {
    world.patch_all("FailoverRequest", "", json!({ "status": status }));
    world.pass(1);
}

fn restored() -> World {
    let mut world = restoring("east", json!({ "failBack": true, "force": true }));
    report(&mut world, json!({ "state": "Completed" }));
    world
}

fn set_ready(world: &mut World, ready: &str) {
    let conditions = [
        condition("Ready", ready, "Any"),
        condition("Recoverable", "True", "Fine"),
    ];
    let status = json!({ "activeCluster": "west", "conditions": conditions });
    world.put(GROUP, json!({ "status": status }));
}

/// Stores the world's run, and continues with another.
fn switch(world: &mut World, from: &str, to: &str) {
    let run = json!(world.run);
    world.put(from, run);
    world.run = Some(serde_json::from_value(world.get(to).clone()).unwrap());
}

/// The failback before its first decision. The group is not resynced yet.
fn failing_back() -> World {
    let mut world = restored();
    world.put(
        BACK,
        json!({ "metadata": { "creationTimestamp": world.now } }),
    );
    switch(&mut world, RESTORE, BACK);
    world.remove_all("FailoverRequest", "");
    world.writes.clear();
    set_ready(&mut world, "False");
    world
}

fn failed_back(world: &World) -> Option<String> {
    let found = world.run.as_ref().unwrap().failed_back()?;
    Some(format!("{} {}", found.status, found.reason))
}

fn creates_run(world: &World) -> bool {
    world.writes.iter().any(|it| it.contains("RecoveryRun"))
}

#[test]
fn a_failback_marks_the_request_of_a_group() {
    let mut world = World::new([step("db", &[], db())]);
    world.put(
        "hub ProtectionGroup dr/db",
        json!({ "status": { "activeCluster": "west" } }),
    );
    world.start("Failback");
    let annotations = &world.only("FailoverRequest")["metadata"]["annotations"];
    assert_eq!(
        annotations[farshore_site_recovery_api::meta::annotations::FAILBACK],
        "true"
    );
}

#[test]
fn only_a_completed_restore_that_asks_and_has_moved_a_workload_fails_back() {
    for (site, asks, end, returns) in [
        ("east", true, "Completed", true),
        ("east", false, "Completed", false),
        ("west", true, "Completed", false),
        ("east", true, "Failed", false),
    ] {
        let mut world = restoring(site, json!({ "failBack": asks }));
        report(&mut world, json!({ "state": end }));
        assert!(world.states().starts_with(end), "{}", world.record());
        assert_eq!(creates_run(&world), returns, "{site} {asks} {end}");
        assert_eq!(failed_back(&world).is_some(), returns);
    }
}

#[test]
fn a_failback_waits_for_a_resync_that_advances_and_returns_only_what_was_moved() {
    let mut world = failing_back();
    let spec = &world.run.as_ref().unwrap().spec;
    assert_eq!(spec.requested_by.as_ref().unwrap().username, "ann");
    assert_eq!((spec.mode, spec.force), (Mode::Failback, false));
    world.pass(0);
    for done in [1, 2, 3] {
        world.pass(800);
        assert_eq!(world.task("check").state, State::Running);
        let request = json!({
            "spec": { "vmName": "db01", "vmNamespace": "shop", "sourceCluster": "east" },
            "status": { "progress": { "bytesDone": done, "bytesTotal": 3, "lastProgressTime": world.now } },
        });
        world.put("hub ProtectionRequest dr/db01", request);
        world.pass(0);
    }
    assert!(world.writes.is_empty(), "{}", world.record());

    set_ready(&mut world, "True");
    world.pass(1);
    assert_eq!(
        world.states(),
        "Running stop/db=Running start/db=Pending approval/go=Pending"
    );
    assert_eq!(
        world.only("FailoverRequest")["spec"]["targetCluster"],
        "east"
    );
}

#[test]
fn a_failback_stops_nothing_without_progress_or_permission_or_after_a_long_outage() {
    for (ready, is_denied, seconds) in [
        ("False", false, 900),
        ("True", true, 0),
        ("True", false, 1200),
    ] {
        let mut world = failing_back();
        world.pass(0);
        set_ready(&mut world, ready);
        if is_denied {
            world.denied.insert("failoverrequests");
        }
        world.pass(seconds);
        assert_eq!(world.task("check").state, State::Failed, "{seconds}");
        assert!(world.writes.is_empty(), "{}", world.record());
        switch(&mut world, BACK, RESTORE);
        world.pass(0);
        assert_eq!(failed_back(&world).unwrap(), "False Failed");
    }
}

#[test]
fn a_failback_gives_way_even_to_a_test_until_it_stops_a_workload() {
    for (ready, phase) in [("False", Phase::Aborted), ("True", Phase::Running)] {
        let mut world = failing_back();
        set_ready(&mut world, ready);
        world.pass(0);
        let check =
            json!({ "name": "check", "action": "Check", "stage": "Prepare", "state": "Completed" });
        let test = json!({ "spec": { "planRef": { "name": "shop" }, "mode": "Test" }, "status": { "steps": [check] } });
        world.put("hub RecoveryRun plans/test", test);
        world.pass(1);
        assert_eq!(world.run.unwrap().phase(), Some(phase));
    }
}

#[test]
fn a_further_restore_ends_a_failback_and_returns_its_workloads() {
    let mut world = failing_back();
    world.pass(0);
    switch(&mut world, BACK, RESTORE);
    let (plan, before) = (world.plan(), BEFORE.parse().ok());
    let dry = world
        .decide(|facts| preview(&plan, Mode::Restore, None, before, false, facts, world.now))
        .unwrap();
    assert_eq!(dry.blockers, [""; 0]);
    assert_eq!(dry.failback.unwrap().steps, ["db"]);
}

#[test]
fn a_restore_reports_its_failback_and_creates_it_once_and_never_late() {
    let mut world = restored();
    assert_eq!(failed_back(&world).unwrap(), "Unknown InProgress");
    world.put(BACK, json!({ "status": { "phase": "Completed" } }));
    world.pass(1);
    assert_eq!(failed_back(&world).unwrap(), "True FailedBack");

    let mut world = restored();
    let foreign =
        json!({ "metadata": { "ownerReferences": null }, "status": { "phase": "Completed" } });
    world.put(BACK, foreign);
    world.pass(1);
    assert_eq!(failed_back(&world).unwrap(), "False Deleted");

    let mut world = restored();
    world.remove_all("RecoveryRun", "");
    world.pass(1);
    assert_eq!(failed_back(&world).unwrap(), "False Deleted");

    let mut world = restoring("east", json!({ "failBack": true }));
    world.refused.insert("RecoveryRun", invalid("refused"));
    report(&mut world, json!({ "state": "Completed" }));
    world.refused.clear();
    world.pass(600);
    assert_eq!(failed_back(&world).unwrap(), "False NotRequested");
    assert!(!creates_run(&world));
    assert!(
        world
            .run
            .as_ref()
            .is_some_and(RecoveryRun::has_missed_failback)
    );
}

#[test]
fn a_run_of_the_mode_planned_to_the_primary_site_names_the_steps_of_a_failback() {
    let go = with(approval(), json!({ "modes": ["Failback"] }));
    let world = World::new([step("db", &[], db()), step("go", &["db"], go)]);
    let plan = world.plan();
    for (mode, target, expected) in [
        (Mode::Planned, "east", true),
        (Mode::Planned, "west", false),
        (Mode::Failback, "east", false),
    ] {
        let dry = world
            .decide(|facts| preview(&plan, mode, Some(target), None, false, facts, world.now))
            .unwrap();
        let is_named = dry.cautions.concat().contains("this is no failback: go.");
        assert_eq!(is_named, expected, "{mode} {target}");
    }
}
