//! A run for a time.

use farshore_common::admission::Change;
use farshore_common::hold::{HOLD_UNTIL, NO_ROLLBACK};
use farshore_common::verdict::VERDICT;
use farshore_plan_api::plan::{CheckResult, Mode};
use farshore_plan_api::run::{State, User};
use farshore_plan_api::{AUTHOR, RecoveryRun};
use farshore_plan_core::preview::preview;
use farshore_plan_core::{Command, Settings, admission, readiness};
use farshore_site_recovery_api::restore::{POINT, SKIP_UNDO_POINT};
use serde_json::{Value, json};

use crate::world::*;

const GROUP: &str = "hub ProtectionGroup dr/db";
const BEFORE: &str = "2026-01-01T00:30:00Z";

/// The point `p<minute>` on west, with the fields of both engines.
fn point(minute: u8) -> Value {
    let time = format!("2026-01-01T00:{minute}:00Z");
    json!({
        "name": format!("p{minute}"), "time": time, "reason": "Scheduled", "site": "west",
        "sourceCluster": "east", "storageRepository": "s", "resourceBackup": "b", "resourceTime": time,
    })
}

fn keep(world: &mut World, workload: &str, points: &[Value]) {
    world.put(workload, json!({ "status": { "recoveryPoints": points } }));
}

fn with_points(steps: impl IntoIterator<Item = Value>) -> World {
    let mut world = World::new(steps);
    keep(&mut world, GROUP, &[10, 20, 40].map(point));
    keep(
        &mut world,
        "hub DisasterInstance dr/web",
        &[15, 45].map(point),
    );
    world
}

fn start(world: &mut World, mode: &str) {
    world.start_with(json!({ "mode": mode, "before": BEFORE }));
}

fn report(world: &mut World, kind: &str, type_: &str) {
    let mut conditions = vec![condition(type_, "True", "Fine")];
    if kind == "TestFailover" {
        conditions.push(condition("GuestsSeen", "True", "Fine"));
    }
    let status = json!({ "testNamespace": "copy", "conditions": conditions });
    world.patch_all(kind, "", json!({ "status": status }));
    world.pass(1);
}

#[test]
fn the_preview_of_a_large_plan_makes_few_dry_runs_and_says_so() {
    let names = Vec::from_iter((0..20).map(|n| format!("db{n}")));
    let group = |name: &String| {
        step(
            name,
            &[],
            json!({ "protectionGroup": { "namespace": "dr", "name": name } }),
        )
    };
    let mut world = with_points(names.iter().map(group));
    for name in &names {
        let mut copy = world.get(GROUP).clone();
        copy["metadata"] = json!({ "name": name, "namespace": "dr" });
        world.put(&format!("hub ProtectionGroup dr/{name}"), copy);
    }
    for (mode, before, at_risk) in [
        (Mode::Planned, None, 0),
        (Mode::Restore, BEFORE.parse().ok(), 20),
    ] {
        let plan = world.plan();
        let found = world
            .decide(|facts| preview(&plan, mode, None, before, false, facts, world.now))
            .unwrap();
        let dry_runs = found.checks.iter().filter(|check| check.name == "DryRun");
        assert_eq!(
            (dry_runs.count(), found.data_at_risk.len()),
            (8, at_risk),
            "{mode}"
        );
        assert!(found.cautions.concat().contains("first 8 of 20 groups"));
    }
}

#[test]
fn a_workload_without_a_point_is_left_out_of_a_test_and_of_a_restore() {
    for mode in [Mode::Test, Mode::Restore] {
        let mut world = with_points([
            step("db", &[], db()),
            step("web", &[], web()),
            step("app", &[], apps(&["one"])),
        ]);
        let (plan, before) = (world.plan(), BEFORE.parse().ok());
        let dry = world
            .decide(|facts| preview(&plan, mode, None, before, false, facts, world.now))
            .unwrap();
        let points = dry.points.unwrap();
        assert_eq!(
            Vec::from_iter(points.chosen.values().map(|it| it.name.as_str())),
            ["p20", "p15"]
        );
        assert_eq!(points.spread_seconds, 300);
        assert_eq!(points.without, ["app"]);
        assert_eq!(dry.blockers, [""; 0]);
        start(&mut world, mode.as_str());
        assert_eq!(world.writes.len(), 2, "{}", world.record());
    }
}

#[test]
fn a_restore_names_what_has_no_point_and_leaves_out_what_follows_only_that() {
    let mut world = with_points([
        step("db", &[], db()),
        step("app", &["db"], apps(&["one"])),
        step("traffic", &["app"], job(json!({}))),
    ]);
    world.start_with(json!({ "mode": "Restore", "before": BEFORE, "force": true }));
    assert_eq!(world.only("FailoverRequest")["spec"]["force"], true);
    report(&mut world, "FailoverRequest", "Held");
    world.patch_all(
        "FailoverRequest",
        "",
        json!({ "status": { "state": "Completed" } }),
    );
    world.pass(1);
    let record = world.record();
    assert!(world.states().starts_with("Completed"), "{record}");
    assert!(
        record.contains("Restored on west: db. Without a point, and not restored: app."),
        "{record}"
    );
    assert!(
        world.writes.iter().all(|it| it.contains("FailoverRequest")),
        "{record}"
    );

    let mut world = with_points([step("app", &[], apps(&["one"]))]);
    start(&mut world, "Restore");
    assert_eq!(world.task("check").state, State::Failed);
}

#[test]
fn a_dry_run_refuses_a_time_in_the_future() {
    let world = with_points([step("db", &[], db())]);
    let (plan, later) = (world.plan(), "2026-01-01T01:00:01Z".parse().ok());
    let dry =
        world.decide(|facts| preview(&plan, Mode::Restore, None, later, false, facts, world.now));
    assert!(dry.unwrap_err().contains("future"));
}

#[test]
fn a_restore_keeps_its_points_and_also_restores_a_group_that_is_on_the_target() {
    let mut world = with_points([step("db", &[], db()), step("web", &["db"], web())]);
    world.put(GROUP, json!({ "status": { "activeCluster": "west" } }));
    start(&mut world, "Restore");
    assert_eq!(world.writes, ["create DisasterOperation on hub"]);
    assert_eq!(world.only("DisasterOperation")["spec"]["point"], "p15");
    keep(&mut world, GROUP, &[20, 25].map(point));
    report(&mut world, "DisasterOperation", "Held");
    assert_eq!(
        world.only("FailoverRequest")["metadata"]["annotations"][POINT],
        "p20"
    );
}

#[test]
fn nothing_stops_for_a_point_that_has_expired_or_is_on_the_other_site() {
    for left in [point(10), with(point(20), json!({ "site": "east" }))] {
        let mut world = with_points([step("db", &[], db()), step("web", &["db"], web())]);
        world.start_with(json!({ "mode": "Restore", "before": BEFORE, "paused": true }));
        keep(&mut world, GROUP, &[left]);
        world.run.as_mut().unwrap().spec.paused = false;
        world.pass(0);
        world.pass(60);
        assert_eq!(world.task("check").state, State::Failed);
        assert!(world.writes.is_empty(), "{}", world.record());
    }
}

#[test]
fn a_test_is_removed_only_when_its_point_shows_the_verdict_of_the_probes() {
    let verified = || with(point(20), json!({ "verifiedAt": "2026-01-01T01:00:00Z" }));
    for (end, verdict, before, after) in [
        ("Complete", "Passed", point(20), verified()),
        ("Failed", "Failed", verified(), point(20)),
    ] {
        let probe = with(job(json!({})), json!({ "modes": ["Test"] }));
        let mut world = World::new([step("db", &[], db()), step("probe", &["db"], probe)]);
        keep(&mut world, GROUP, &[before]);
        start(&mut world, "Test");
        report(&mut world, "TestFailover", "Started");
        let metadata = |world: &World| world.only("TestFailover")["metadata"].clone();
        assert_eq!(metadata(&world)["annotations"][VERDICT], "Pending");
        report(&mut world, "Job", end);
        assert_eq!(metadata(&world)["annotations"][VERDICT], verdict);
        assert!(metadata(&world)["deletionTimestamp"].is_null());
        keep(&mut world, GROUP, &[after]);
        world.pass(1);
        assert!(metadata(&world)["deletionTimestamp"].is_string());
        assert!(!world.run.unwrap().verifies_plan());
    }
}

#[test]
fn vms_that_are_only_powered_on_verify_no_point_and_give_no_rto() {
    let mut world = with_points([step("db", &[], db())]);
    start(&mut world, "Test");
    let started = [condition("Started", "True", "Fine")];
    let status = json!({ "testNamespace": "copy", "conditions": started });
    world.patch_all("TestFailover", "", json!({ "status": status }));
    world.pass(1);
    assert!(
        world.record().contains("only powered on"),
        "{}",
        world.record()
    );
    assert!(world.only("TestFailover")["metadata"]["deletionTimestamp"].is_string());
    let run = world.run.unwrap();
    let plan = run.status.as_ref().unwrap().plan.as_ref().unwrap();
    assert!(!farshore_plan_api::run::has_seen_guests(plan, run.tasks()));
}

#[test]
fn a_scheduled_test_is_for_a_time_only_if_the_plan_asks() {
    for asks in [false, true] {
        let mut world = with_points([step("db", &[], db())]);
        let due = json!({
            "metadata": { "annotations": { AUTHOR: r#"{"username":"ann"}"# } },
            "spec": { "test": { "schedule": "@hourly", "newestPoints": asks } },
            "status": { "nextScheduleTime": world.now },
        });
        world.put("hub RecoveryPlan plans/shop", due);
        let (plan, settings) = (world.plan(), Settings::default());
        let decision =
            world.decide(|facts| readiness::decide(&plan, facts, &settings, None, world.now));
        let [Command::Create(_, run)] = &decision.commands[..] else {
            panic!("{:?}", decision.commands);
        };
        let run: RecoveryRun = serde_json::from_value(run.clone()).unwrap();
        assert!(run.verifies_plan());
        assert_eq!(
            run.spec.before.map(|time| time.0),
            asks.then_some(world.now)
        );
    }
}

#[test]
fn a_restore_needs_a_past_time_and_a_failover_takes_none() {
    let world = with_points([step("db", &[], db())]);
    for (mode, before) in [
        ("Restore", None),
        ("Restore", Some("2026-01-01T01:00:01Z")),
        ("Planned", Some(BEFORE)),
    ] {
        let spec = json!({ "planRef": { "name": "shop" }, "mode": mode, "before": before });
        let new =
            serde_json::from_value(json!({ "metadata": { "namespace": "plans" }, "spec": spec }))
                .unwrap();
        let change = Change::Create { new };
        let admitted = world.decide(|facts| {
            admission::run_at(&change, &User::default(), "operator", facts, world.now)
        });
        assert_eq!(admitted.unwrap_err().field.as_deref(), Some("spec.before"));
    }
}

#[test]
fn the_rest_stays_stopped_unless_the_first_restore_was_rolled_back() {
    for (rolled_back, aborts) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut world = with_points([step("db", &[], db()), step("web", &["db"], web())]);
        let annotation = |world: &World, name: &str| {
            world.only("DisasterOperation")["metadata"]["annotations"][name].to_string()
        };
        start(&mut world, "Restore");
        report(&mut world, "DisasterOperation", "Held");
        assert!(annotation(&world, HOLD_UNTIL).contains("2026"));
        report(&mut world, "FailoverRequest", "Held");
        assert!(annotation(&world, HOLD_UNTIL).contains("9999"));
        assert!(annotation(&world, NO_ROLLBACK).contains("true"));

        if aborts {
            world.abort();
        }
        let failed = json!({ "status": { "state": "Failed", "rolledBack": rolled_back } });
        world.patch_all("FailoverRequest", "", failed);
        world.pass(1);
        let year = if rolled_back { "1970" } else { "9999" };
        assert!(annotation(&world, HOLD_UNTIL).contains(year));
        assert_eq!(world.record().contains("Left stopped: web."), !rolled_back);
    }
}

fn of_failover(world: &World, annotation: &str) -> String {
    world.only("FailoverRequest")["metadata"]["annotations"][annotation].to_string()
}

#[test]
fn a_group_may_not_roll_back_once_another_workload_is_restored() {
    let mut world = with_points([step("web", &[], web()), step("db", &["web"], db())]);
    start(&mut world, "Restore");
    report(&mut world, "FailoverRequest", "Held");
    assert_eq!(of_failover(&world, NO_ROLLBACK), "null");
    report(&mut world, "DisasterOperation", "Held");
    world.patch_all(
        "DisasterOperation",
        "",
        json!({ "status": { "state": "Completed" } }),
    );
    world.pass(1);
    assert_eq!(of_failover(&world, HOLD_UNTIL), "null");
    assert!(of_failover(&world, NO_ROLLBACK).contains("true"));
}

#[test]
fn an_abort_finishes_the_stop_of_an_independent_workload_but_begins_none() {
    for (state, year) in [("Validating", "1970"), ("StoppingOnSource", "9999")] {
        let mut world = with_points([step("web", &[], web()), step("db", &[], db())]);
        start(&mut world, "Restore");
        world.patch_all(
            "FailoverRequest",
            "",
            json!({ "status": { "state": state } }),
        );
        report(&mut world, "DisasterOperation", "Held");
        world.abort();
        assert!(of_failover(&world, HOLD_UNTIL).contains(year), "{state}");
        assert_eq!(world.task("rollback/db").state, State::Running);
        report(&mut world, "FailoverRequest", "Held");
        assert_eq!(
            world.task("rollback/db").state == State::Skipped,
            year == "9999"
        );
    }
}

#[test]
fn a_run_waives_the_undo_points_of_both_engines_from_its_creation_or_not_at_all() {
    for waives in [false, true] {
        let mut world = with_points([step("web", &[], web()), step("db", &[], db())]);
        world.start_with(json!({ "mode": "Restore", "before": BEFORE, "skipUndoPoint": waives }));
        assert_eq!(
            of_failover(&world, SKIP_UNDO_POINT).contains("true"),
            waives
        );
        assert_eq!(
            world.only("DisasterOperation")["spec"]["skipFinalSync"] == true,
            waives
        );

        let old = world.run.unwrap();
        let mut new = old.clone();
        new.spec.skip_undo_point = !waives;
        let change = Change::Update { old, new };
        let admitted = admission::run_at(
            &change,
            &User::default(),
            "operator",
            &Default::default(),
            world.now,
        );
        assert_eq!(
            admitted.unwrap_err().field.as_deref(),
            Some("spec.skipUndoPoint")
        );
    }
}

#[test]
fn the_check_names_a_vm_that_joined_later_and_the_command_for_one_that_is_gone() {
    let joined = json!({ "pointDetails": [{ "points": ["p20"], "lacks": [{ "namespace": "shop", "name": "new" }] }] });
    let gone = json!({ "conditions": [condition("VMGone", "True", "VMGone")] });
    for (status, result, words) in [
        (joined, CheckResult::Warning, "present data: shop/new"),
        (
            gone,
            CheckResult::Failed,
            "restore pg/db --point p20 --wait",
        ),
    ] {
        let mut world = with_points([step("db", &[], db())]);
        world.put(GROUP, json!({ "status": status }));
        start(&mut world, "Restore");
        assert_eq!(world.writes.is_empty(), result == CheckResult::Failed);
        let check = world.run.unwrap().status.unwrap().checks.unwrap().remove(0);
        assert_eq!(check.result, result);
        assert!(json!(check).to_string().contains(words), "{check:?}");
    }
}

#[test]
fn a_slow_undo_point_does_not_keep_later_steps_down() {
    let mut world = with_points([step("web", &[], web())]);
    start(&mut world, "Restore");
    report(&mut world, "DisasterOperation", "Held");
    let steps = json!([
        { "name": "RestoreResource", "state": "Completed" }, { "name": "RestoreData", "state": "Completed" },
        { "name": "Sync", "state": "Running", "startTime": world.now },
    ]);
    world.patch_all(
        "DisasterOperation",
        "",
        json!({ "status": { "steps": steps } }),
    );
    world.pass(59);
    assert_eq!(world.task("start/web").state, State::Running);
    world.pass(1);
    assert_eq!(world.task("start/web").state, State::Completed);
}
