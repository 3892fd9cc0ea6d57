//! Ramen's checker reports a forged violation of each of its invariants, and a schedule is data.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use farshore_ramen_lab::{DRPC, GLOBAL_VGR, GROUP, NAMESPACE, VGR, VRG};
use farshore_ramen_sim::checker::Checker;
use farshore_ramen_sim::generate;
use farshore_ramen_sim::schedule::{Action, FaultKind, Place, Refused, Schedule, VendorFault};
use serde_json::{Value, json};

/// A cluster, and an object that is written there.
type Change = (&'static str, Value);

fn object(kind: &str, generation: u32, spec: Value, status: Value) -> Value {
    let metadata = json!({
        "namespace": "shop", "name": "shop", "generation": generation,
        "labels": {GLOBAL_VGR: GROUP}, "annotations": {"ramendr.openshift.io/epoch": "7"},
    });
    json!({"kind": kind, "metadata": metadata, "spec": spec, "status": status})
}

fn says(kind: &str, generation: u32) -> Value {
    json!([{"type": kind, "status": "True", "message": "Ready", "observedGeneration": generation}])
}

/// A VRG of the second generation that says Secondary, of a PVC that was ready in this one.
fn secondary(generation: u32) -> Value {
    let status = json!({
        "state": "Secondary", "observedGeneration": 2, "conditions": says("DataReady", 2),
        "protectedPVCs": [{"conditions": says("DataReady", generation)}],
    });
    object(VRG, 2, json!({"replicationState": "secondary"}), status)
}

fn drpc(stage: &str, conditions: Value) -> Change {
    let spec = json!({"action": "Relocate", "preferredCluster": "west"});
    let primary = json!({"cluster": "east", "epoch": 7, "stage": stage});
    let status = json!({"primary": primary, "conditions": conditions});
    ("hub", object(DRPC, 2, spec, status))
}

fn broken(history: &[Change]) -> Option<&'static str> {
    let mut checker = Checker::default();
    let mut changes = history.iter();
    let kept = changes.try_for_each(|(cluster, object)| checker.changed(cluster, object, false));
    Some(kept.err()?.0)
}

#[test]
fn a_vrg_that_repeats_what_it_knew_of_an_older_spec_is_seen() {
    let vgr = |role: &str| {
        let metadata = json!({"namespace": NAMESPACE, "name": GROUP});
        (
            "west",
            json!({"kind": VGR, "metadata": metadata, "spec": {"replicationState": role}}),
        )
    };
    let after = |role, generation| broken(&[vgr(role), ("west", secondary(generation))]);
    assert_eq!(after("secondary", 2), None);
    assert_eq!(after("secondary", 1), Some("evaluated"));
    assert_eq!(after("primary", 2), Some("evaluated"));
}

#[test]
fn a_drpc_that_says_or_begins_what_no_vrg_has_told_it_is_seen() {
    let history = [
        ("west", secondary(2)),
        drpc("Placed", says("Available", 1)),
        drpc("Vacating", json!([])),
    ];
    assert_eq!(broken(&history), None);
    assert_eq!(broken(&history[1..]), Some("peer-clean"));
    let peer_ready = drpc("Placed", says("PeerReady", 2));
    assert_eq!(broken(&[history[0].clone(), peer_ready.clone()]), None);
    assert_eq!(broken(&[peer_ready]), Some("evaluated"));
    assert_eq!(
        broken(&[drpc("Placed", says("Available", 2))]),
        Some("evaluated")
    );
}

#[test]
fn only_a_withdrawn_relocation_may_be_available_on_another_cluster_than_the_spec_names() {
    let without_action = |last: Value| {
        let (hub, mut drpc) = drpc("Placed", says("Available", 2));
        drpc["spec"]["action"] = Value::Null;
        drpc["status"]["primary"]["action"] = last;
        broken(&[(hub, drpc)])
    };
    assert_eq!(without_action(json!("Relocate")), None);
    assert_eq!(without_action(Value::Null), Some("evaluated"));
}

/// So many seeds does `cargo xtask soak` run.
#[test]
fn the_first_150_seeds_meet_each_obstacle_while_the_deadlines_hold() {
    let schedules = (0..150).map(generate::schedule);
    let first_steps = schedules.map(|schedule| schedule.steps[0].faults.clone());
    let judged =
        first_steps.filter(|faults| faults.iter().all(|fault| fault.what.keeps_deadlines()));
    let met = Vec::from_iter(judged.flatten().map(|fault| fault.what));
    for obstacle in [
        FaultKind::Link,
        FaultKind::Vendor(Place::Secondary, VendorFault::PromotionFails),
        FaultKind::Refuses(Place::Secondary, Refused::Vrgs),
        FaultKind::Refuses(Place::Secondary, Refused::Claims),
        FaultKind::ForeignClaim(0),
        FaultKind::ForeignKeys,
        FaultKind::NewNamespace(0),
        FaultKind::Withdraw,
    ] {
        assert!(met.contains(&obstacle), "{obstacle:?}");
    }
}

#[test]
fn the_first_150_seeds_put_a_foreign_volume_and_a_last_copy_at_risk() {
    let steps = (0..150).flat_map(|seed| generate::schedule(seed).steps);
    let actions = Vec::from_iter(steps.map(|step| step.action));
    assert!(
        actions
            .iter()
            .any(|it| matches!(it, Action::ForeignVolume(_)))
    );
    assert!(
        actions
            .iter()
            .any(|it| matches!(it, Action::DisableWhileLost(_)))
    );
}

#[test]
fn silence_that_is_taken_for_absence_is_seen() {
    let policy = |classes: Value| {
        let status = json!({"async": {"peerClasses": classes}});
        ("hub", object("DRPolicy", 1, json!({}), status))
    };
    let (none, one) = (policy(json!([])), policy(json!([{}])));
    assert_eq!(broken(&[none.clone(), one.clone()]), None);
    assert_eq!(broken(&[one, none]), Some("unknown"));

    let (mut checker, (hub, gone)) = (Checker::default(), drpc("Placed", json!([])));
    checker.changed(hub, &gone, true).unwrap();
    checker.changed("west", &secondary(2), false).unwrap();
    assert_eq!(checker.changed(hub, &gone, true).unwrap_err().0, "unknown");
}

#[test]
fn a_schedule_reads_back_as_printed() {
    for schedule in (0..100).map(generate::schedule) {
        let read: Schedule = serde_json::from_value(json!(schedule)).unwrap();
        assert_eq!(read, schedule);
    }
}
