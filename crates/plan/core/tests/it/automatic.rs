//! A plan that starts its own run.

use farshore_common::conditions;
use farshore_plan_api::plan::RecoveryPlanStatus;
use farshore_plan_core::{Command, Settings, readiness};
use serde_json::{Value, json};

use crate::world::*;

const PLAN: &str = "hub RecoveryPlan plans/shop";
const GROUP: &str = "hub ProtectionGroup dr/db";
const TERM: &str = "siterecovery.trilio.io/witness-term";

fn automatic(steps: impl IntoIterator<Item = Value>) -> World {
    let mut world = World::new(steps);
    let author = json!({ "farshore.io/author": r#"{"username":"ann"}"# });
    world.put(
        PLAN,
        json!({ "metadata": { "annotations": author }, "spec": { "automatic": true } }),
    );
    world.put(GROUP, json!({ "spec": { "witness": {} } }));
    witness(&mut world, "Armed", "False");
    world
}

fn witness(world: &mut World, state: &str, due: &str) {
    let armed = if state == "Armed" { "True" } else { "False" };
    let status = json!({
        "witness": { "state": state, "term": 7, "activeCluster": "east" },
        "conditions": [condition("WitnessArmed", armed, state), condition("FailoverDue", due, "Any")],
    });
    world.put(GROUP, json!({ "status": status }));
}

/// As the operator does. A merge would keep the fields that the new status lacks.
fn replace_status(world: &mut World, status: &RecoveryPlanStatus) {
    world.put(PLAN, json!({ "status": null }));
    world.put(PLAN, json!({ "status": status }));
}

/// Stores the plan's status. Returns the reason and message of its condition, and the runs that it creates.
fn decide(world: &mut World) -> (String, Vec<Value>) {
    let (plan, settings) = (world.plan(), Settings::default());
    let decision =
        world.decide(|facts| readiness::decide(&plan, facts, &settings, None, world.now));
    replace_status(world, &decision.status);
    let report = conditions::get(&decision.status.conditions, "Automatic");
    let runs = decision.commands.into_iter().filter_map(|it| match it {
        Command::Create(_, run) if run["kind"] == "RecoveryRun" => Some(run),
        _ => None,
    });
    let report = report.map(|it| format!("{}: {}", it.reason, it.message));
    (report.unwrap_or_default(), runs.collect())
}

fn start(world: &mut World) {
    witness(world, "Armed", "True");
    let (_, runs) = decide(world);
    assert_eq!(runs.len(), 1);
    world.start_with(runs[0]["spec"].clone());
}

pub fn approve(world: &mut World, step: &str) {
    let given = serde_json::from_value(json!({ "step": step, "by": "bob" })).unwrap();
    world.run.as_mut().unwrap().spec.approvals.push(given);
    world.pass(0);
}

#[test]
fn the_plan_says_what_would_wait_and_starts_one_run_for_each_loss() {
    let mut world = automatic([step("db", &[], db()), step("web", &["db"], web())]);
    let waits = "Armed: A lost site starts a run. These steps wait for an approval: web.";
    assert_eq!(decide(&mut world), (waits.into(), vec![]));

    for term in 8..10 {
        witness(&mut world, "Armed", "True");
        world.put(GROUP, json!({ "status": { "witness": { "term": term } } }));
        let (_, runs) = decide(&mut world);
        let spec = &runs[0]["spec"];
        assert_eq!(
            json!([
                spec["mode"],
                spec["targetCluster"],
                spec["requestedBy"]["username"]
            ]),
            json!(["Unplanned", "west", "ann"])
        );
        // The run was not stored, as if a user had deleted it.
        assert_eq!(decide(&mut world).1.len(), 0);
        witness(&mut world, "Released", "False");
        assert!(decide(&mut world).0.starts_with("NotArmed: Step db"));
    }

    world.put(PLAN, json!({ "spec": { "automatic": null } }));
    witness(&mut world, "Armed", "True");
    assert_eq!(decide(&mut world), (String::new(), vec![]));
}

#[test]
fn no_run_starts_without_an_author_or_beside_a_group_that_fails_over_by_itself() {
    for (at, patch, says) in [
        (
            PLAN,
            json!({ "metadata": { "annotations": null } }),
            "has no author",
        ),
        (
            GROUP,
            json!({ "spec": { "witness": { "failover": "Automatic" } } }),
            "failover: Manual",
        ),
    ] {
        let mut world = automatic([step("db", &[], db())]);
        world.put(at, patch);
        witness(&mut world, "Armed", "True");
        let (report, runs) = decide(&mut world);
        assert!(report.contains(says) && runs.is_empty(), "{report}");
    }
}

#[test]
fn only_the_group_that_is_due_needs_no_approval() {
    let mut world = automatic([
        step("db", &[], db()),
        step("web", &[], web()),
        step("apps", &[], apps(&["one"])),
        step("go", &[], approval()),
    ]);
    start(&mut world);
    assert_eq!(
        world.states(),
        "WaitingForApproval approval/accept-loss.db=Unchanged approval/accept-loss.web=Running \
         approval/accept-loss.apps=Running approval/go=Running failover/db=Running failover/web=Pending failover/apps=Pending"
    );
    assert_eq!(
        world.only("FailoverRequest")["metadata"]["annotations"][TERM],
        "7"
    );
    assert_eq!(world.writes, ["create FailoverRequest on hub"]);
    approve(&mut world, "accept-loss.web");
    world.only("DisasterOperation");
}

#[test]
fn a_group_that_is_not_due_waits_and_its_approval_accepts_the_loss() {
    let other = json!({ "protectionGroup": { "namespace": "dr", "name": "other" } });
    let mut world = automatic([step("db", &["other"], db()), step("other", &[], other)]);
    let status = json!({ "activeCluster": "east", "currentState": "running" });
    world.put(
        "hub ProtectionGroup dr/other",
        json!({ "spec": { "members": [] }, "status": status }),
    );
    start(&mut world);
    world.pass(3600);
    assert_eq!(world.writes, [""; 0]);
    approve(&mut world, "accept-loss.other");
    assert_eq!(
        world.only("FailoverRequest")["metadata"]["annotations"][TERM],
        Value::Null
    );
}

#[test]
fn the_run_aborts_if_the_site_returns_before_a_takeover() {
    for (state, phase) in [
        ("Released", "Aborted"),
        ("Armed", "WaitingForApproval"),
        ("TakenOver", "WaitingForApproval"),
    ] {
        let mut world = automatic([step("go", &[], approval()), step("db", &["go"], db())]);
        start(&mut world);
        witness(&mut world, state, "False");
        world.pass(1);
        assert!(world.states().starts_with(phase), "{}", world.record());
        assert_eq!(world.writes, [""; 0]);
    }
}

#[test]
fn a_run_that_could_not_be_created_is_created_again() {
    let mut world = automatic([step("db", &[], db())]);
    decide(&mut world);
    let stored = world.plan().status.clone();
    witness(&mut world, "Armed", "True");
    let (_, first) = decide(&mut world);
    let mut status = world.plan().status.clone().unwrap();
    readiness::keep_due(&mut status, stored.as_ref());
    replace_status(&mut world, &status);
    assert_eq!((first.len(), decide(&mut world).1), (1, first));
}

/// Stores the run under this name, for the plan and for other runs to read.
fn store(world: &mut World, name: &str) {
    let run = with(
        json!(world.run),
        json!({ "metadata": { "name": name, "uid": name } }),
    );
    world.remove_all("RecoveryRun", name);
    world.put(&format!("hub RecoveryRun plans/{name}"), run);
}

fn end_request(world: &mut World, status: Value) {
    world.patch_all("FailoverRequest", "", json!({ "status": status }));
    world.pass(1);
}

#[test]
fn an_open_run_that_has_failed_a_group_over_does_not_hide_its_next_loss() {
    let mut world = automatic([step("db", &[], db()), step("web", &[], web())]);
    start(&mut world);
    end_request(&mut world, json!({ "state": "Completed" }));
    store(&mut world, "first");
    assert_eq!(decide(&mut world).1.len(), 0);

    // The group is failed back, while the run waits for the approval of web.
    witness(&mut world, "Armed", "False");
    let next_term = json!({ "status": { "witness": { "term": 8 } } });
    world.put(GROUP, next_term.clone());
    assert!(decide(&mut world).0.starts_with("Armed"));
    witness(&mut world, "Armed", "True");
    world.put(GROUP, next_term);
    let (_, runs) = decide(&mut world);
    let first = world.run.clone();
    world.remove_all("FailoverRequest", "");
    world.start_with(runs[0]["spec"].clone());
    assert_eq!(
        world.only("FailoverRequest")["metadata"]["annotations"][TERM],
        "8"
    );

    store(&mut world, "second");
    world.remove_all("RecoveryRun", "first");
    world.run = first;
    world.pass(1);
    assert!(
        world.record().contains("Superseded by run second."),
        "{}",
        world.record()
    );
}

#[test]
fn a_due_failover_that_does_not_start_names_its_obstacle_and_a_command() {
    let mut world = automatic([step("go", &[], approval()), step("db", &["go"], db())]);
    start(&mut world);
    store(&mut world, "now");
    assert!(decide(&mut world).0.ends_with("run approve now go"));

    world.abort();
    store(&mut world, "now");
    let (report, runs) = decide(&mut world);
    assert_eq!(
        report,
        "FailoverStalled: A failover of step db is due, and does not start. Run now has not failed it over. spec.abort is set. \
         Run: kubectl dr failover plan/plans/shop --to west --type unplanned"
    );
    assert_eq!(runs.len(), 0);

    // The same decision would meet the next loss in this term.
    witness(&mut world, "Armed", "False");
    assert!(decide(&mut world).0.ends_with("delete recoveryrun now"));
    world.remove_all("RecoveryRun", "now");
    assert!(decide(&mut world).0.starts_with("Armed"));
    world.put(
        GROUP,
        json!({ "status": { "witness": { "activeCluster": "north" } } }),
    );
    assert!(decide(&mut world).0.contains("no site of the plan"));
}

#[test]
fn a_run_that_was_called_off_does_not_use_up_its_term() {
    let mut world = automatic([step("go", &[], approval()), step("db", &["go"], db())]);
    start(&mut world);
    let name = world.plan().status.unwrap().automatic_run.unwrap();
    let calm = [
        condition("WitnessArmed", "True", "Armed"),
        condition("FailoverDue", "False", "NotDue"),
    ];
    world.put(GROUP, json!({ "status": { "conditions": calm } }));
    world.pass(1);
    assert!(world.states().starts_with("Aborted"), "{}", world.record());
    store(&mut world, &name);
    assert!(decide(&mut world).0.starts_with("Armed"));
    witness(&mut world, "Armed", "True");
    assert_ne!(decide(&mut world).1[0]["metadata"]["name"], name);
}

#[test]
fn an_automatic_run_never_forces_by_itself() {
    let mut world = automatic([step("db", &[], db())]);
    start(&mut world);
    end_request(
        &mut world,
        crate::consent::leaves_db01("TargetInconsistent", true),
    );
    world.pass(3600);
    assert_eq!(world.writes, ["create FailoverRequest on hub"]);
    approve(&mut world, "force.db");
    world.remove_all("FailoverRequest", "db-");
    let request = world.only("FailoverRequest");
    assert_eq!(request["spec"]["force"], true);
    assert_eq!(request["metadata"]["annotations"][TERM], Value::Null);
}

#[test]
fn a_run_that_waits_for_consent_does_not_hold_up_a_failover_that_becomes_due() {
    let mut world = automatic([step("db", &[], db())]);
    world.start("Unplanned");
    end_request(
        &mut world,
        crate::consent::leaves_db01("TargetInconsistent", true),
    );
    witness(&mut world, "Armed", "True");
    world.pass(1);
    store(&mut world, "now");
    assert_eq!(decide(&mut world).1.len(), 1);
}

#[test]
fn a_waiting_run_makes_way_when_its_target_is_lost() {
    let mut world = automatic([step("go", &[], approval()), step("db", &["go"], db())]);
    start(&mut world);
    world.put("hub RecoveryRun plans/now", json!(world.run));
    world.put(
        GROUP,
        json!({ "status": { "witness": { "term": 8, "activeCluster": "west" } } }),
    );
    assert_eq!(decide(&mut world).1[0]["spec"]["targetCluster"], "east");
    world.pass(1);
    assert!(world.states().starts_with("Aborted"), "{}", world.record());
}
