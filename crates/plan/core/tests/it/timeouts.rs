//! Timeouts, progress and predictions when the engines copy for hours.

use farshore_common::meta;
use farshore_common::progress::Progress;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::State;
use farshore_plan_core::preview::{Preview, preview};
use serde_json::json;

use crate::world::*;

/// The requests of a kind report progress every ten minutes, so many times.
fn copy(world: &mut World, kind: &str, rounds: i64) {
    let mut progress = None;
    for round in 1..=rounds {
        progress = Some(Progress::observe(
            progress.as_ref(),
            round << 30,
            10 << 30,
            world.now,
        ));
        world.patch_all(kind, "", json!({ "status": { "progress": progress } }));
        world.pass(600);
    }
}

fn planned(world: &World) -> Preview {
    let plan = world.plan();
    world
        .decide(|facts| preview(&plan, Mode::Planned, None, None, false, facts, world.now))
        .unwrap()
}

#[test]
fn only_a_default_timeout_counts_from_the_last_progress() {
    for (workload, mode, kind, task, field) in [
        (
            db(),
            "Planned",
            "FailoverRequest",
            "stop/it",
            "timeoutSeconds",
        ),
        (db(), "Test", "TestFailover", "test/it", "ttlSeconds"),
        (
            web(),
            "Unplanned",
            "DisasterOperation",
            "failover/it",
            "timeoutMinutes",
        ),
    ] {
        for (seconds, expected) in [(900, State::Running), (1200, State::Failed)] {
            let workload = with(workload.clone(), json!({ "timeoutSeconds": seconds }));
            let mut world = World::new([step("it", &[], workload)]);
            world.start(mode);
            // The spec of a test spells its default out.
            let is_omitted = seconds == 900 && kind != "TestFailover";
            assert_eq!(
                world.only(kind)["spec"][field].is_null(),
                is_omitted,
                "{kind}"
            );
            copy(&mut world, kind, 4);
            assert_eq!(world.task(task).state, expected, "{}", world.record());
            if expected == State::Running {
                assert!(
                    world.record().contains("4 GiB of 10 GiB, about 1 h left"),
                    "{}",
                    world.record()
                );
                world.patch_all(kind, "", json!({ "status": { "progress": null } }));
                world.pass(299);
                assert_eq!(world.task(task).state, State::Running);
                world.pass(1);
                assert!(
                    world
                        .record()
                        .contains("Timed out after 900 s without progress.")
                );
            }
        }
    }
}

#[test]
fn a_rollback_goes_on_while_it_makes_progress() {
    let mut world = World::new([step("it", &[], web())]);
    world.start("Planned");
    world.abort();
    copy(&mut world, "DisasterOperation", 4);
    assert_eq!(world.task("rollback/it").state, State::Running);
}

#[test]
fn work_without_bytes_has_the_time_that_its_engine_allows() {
    let late = meta::time("2026-01-01T02:00:00Z".parse().unwrap());
    for (workload, kind, status) in [
        (db(), "FailoverRequest", json!({ "deadline": late })),
        (
            web(),
            "DisasterOperation",
            json!({ "rollbackDeadline": late }),
        ),
        (
            apps(&["one"]),
            "DRPlacementControl",
            json!({ "rollbackTime": late }),
        ),
        (
            apps(&["one"]),
            "DRPlacementControl",
            json!({ "conditions": [condition("Syncing", "True", "FinalSync")] }),
        ),
    ] {
        let mut world = World::new([step("it", &[], workload)]);
        world.start("Planned");
        world.patch_all(kind, "", json!({ "status": status }));
        world.pass(3000);
        assert_eq!(world.task("stop/it").state, State::Running, "{status}");
        world.patch_all(kind, "", json!({ "status": { "conditions": [] } }));
        world.pass(900);
        assert_eq!(world.task("stop/it").state, State::Failed, "{status}");
    }
}

#[test]
fn a_stop_that_keeps_another_workload_down_ends_at_the_deadline_of_the_preview() {
    let mut world = World::new([step("web", &[], web()), step("db", &["web"], db())]);
    let times = json!({ "expectedBackupSeconds": 100, "expectedRestoreSeconds": 200 });
    world.put("hub DisasterInstance dr/web", json!({ "status": times }));
    let expected = "stop/web times out and rolls back after 35 min, because other workloads are stopped meanwhile. If it is stopping by then, its engine's deadline applies.";
    assert_eq!(planned(&world).deadlines, [expected]);
    world.start("Planned");
    let held = json!({ "conditions": [condition("Held", "True", "Held")] });
    world.patch_all("FailoverRequest", "", json!({ "status": held }));
    world.pass(0);
    copy(&mut world, "DisasterOperation", 3);
    assert_eq!(world.task("stop/web").state, State::Running);
    copy(&mut world, "DisasterOperation", 1);
    assert_eq!(world.task("rollback/web").state, State::Running);
    assert!(world.record().contains("Timed out after 2100 s."));
}

#[test]
fn a_prediction_counts_the_steps_that_copy_at_the_same_time() {
    let cart = || with(web(), json!({ "disasterInstance": { "name": "cart" } }));
    let (one, two) = (|| apps(&["one"]), || apps(&["two"]));
    for (steps, expected) in [
        (vec![step("a", &[], web())], 2200),
        (vec![step("a", &[], web()), step("b", &[], cart())], 4100),
        (vec![step("a", &[], web()), step("b", &["a"], cart())], 4400),
        (vec![step("a", &[], one())], 120),
        (vec![step("a", &[], one()), step("b", &[], two())], 240),
        (vec![step("a", &[], web()), step("b", &[], one())], 2320),
    ] {
        let mut world = World::new(steps);
        let times = json!({ "expectedBackupSeconds": 100, "expectedRestoreSeconds": 1000 });
        world.put("hub DisasterInstance dr/web", json!({ "status": times }));
        world.put(
            "hub DisasterInstance dr/cart",
            world.get("hub DisasterInstance dr/web").clone(),
        );
        world.patch_all(
            "DRPlacementControl",
            "",
            json!({ "status": { "lastGroupSyncDuration": "4m0s" } }),
        );
        assert_eq!(planned(&world).prediction.rto_seconds, Some(expected));
    }
}

#[test]
fn a_stop_beside_another_has_a_fixed_deadline_if_both_starts_wait_for_it() {
    let stopping = json!({ "rollbackDeadline": "2026-01-01T02:00:00Z" });
    for (after, status, expected) in [
        (&[][..], json!({}), State::Running),
        (&["base"], json!({}), State::Failed),
        (&["base"], stopping, State::Running),
    ] {
        let mut world = World::new([
            step("base", &[], apps(&["one"])),
            step("db", after, db()),
            step("web", after, web()),
        ]);
        world.start("Planned");
        for (kind, held) in [
            ("FailoverRequest", condition("Held", "True", "Held")),
            (
                "DRPlacementControl",
                condition("Available", "False", "Held"),
            ),
        ] {
            world.patch_all(kind, "", json!({ "status": { "conditions": [held] } }));
        }
        world.patch_all("DisasterOperation", "", json!({ "status": status }));
        copy(&mut world, "DisasterOperation", 2);
        assert_eq!(world.task("stop/web").state, expected, "{}", world.record());
    }
}

#[test]
fn a_chosen_timeout_reaches_each_engine_or_the_preview_names_the_difference() {
    let group = ("FailoverRequest", "/spec/timeoutSeconds");
    let instance = ("DisasterOperation", "/spec/timeoutMinutes");
    for (workload, (kind, field), seconds, sent, differs) in [
        (db(), group, 7200, 7200, false),
        (db(), group, 30, 60, true),
        (web(), instance, 7200, 120, false),
        (web(), instance, 90, 2, true),
    ] {
        let workload = with(workload, json!({ "timeoutSeconds": seconds }));
        let mut world = World::new([step("it", &[], workload)]);
        assert_eq!(
            planned(&world).deadlines.concat().contains(" gets "),
            differs
        );
        world.start("Planned");
        assert_eq!(world.only(kind).pointer(field), Some(&json!(sent)));
    }

    let workload = with(apps(&["one"]), json!({ "timeoutSeconds": 7200 }));
    let mut world = World::new([step("it", &[], workload)]);
    let own = json!({ "ramendr.openshift.io/relocation-timeout": "45m" });
    world.put(&drpc("one"), json!({ "metadata": { "annotations": own } }));
    assert!(planned(&world).deadlines.concat().contains("one (45m)"));
    world.start("Planned");
    let annotations = &world.get(&drpc("one"))["metadata"]["annotations"];
    assert_eq!(annotations["farshore.io/step-timeout"], "2/7200");
}

#[test]
fn a_test_fails_as_soon_as_its_engine_gives_up_on_the_guests() {
    for (truth, state) in [("Unknown", State::Running), ("False", State::Failed)] {
        let mut world = World::new([step("it", &[], db())]);
        world.start("Test");
        let conditions = [condition("GuestsReady", truth, "Any")];
        let status = json!({ "testNamespace": "copy", "conditions": conditions });
        world.patch_all("TestFailover", "", json!({ "status": status }));
        world.pass(1);
        assert_eq!(world.task("test/it").state, state, "{}", world.record());
    }
}
