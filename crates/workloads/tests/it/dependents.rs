//! What the deletion of a workload or a plan names.

use farshore_common::Seen;
use farshore_site_recovery_api::VmRef;
use farshore_workloads::dependents::{Dependents, ZonePoints, of_plan, of_vms};
use serde_json::{from_value, json};

use crate::points::workload;

#[test]
fn a_plan_is_named_for_each_engine_and_through_a_group() {
    let at = |name: &str| json!({"namespace": "n", "name": name});
    let steps = json!([
        {"name": "vms", "protectionGroup": at("db")},
        {"name": "web", "disasterGroup": at("both")},
        {"name": "apps", "drPlacementControls": [at("pay")]},
    ]);
    let spec = json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": steps});
    let group = json!({"metadata": at("both"), "spec": {"levels": [["shop"]]}});
    let found = Dependents {
        plans: Seen::Present(from_value(json!([{"metadata": at("night"), "spec": spec}])).unwrap()),
        groups: Seen::Present(from_value(json!([group])).unwrap()),
        workload: Seen::Absent,
    };
    for (id, step, count) in [
        ("protectiongroups/n/db", "vms", 1),
        ("disasterinstances/n/shop", "web", 2),
        ("drplacementcontrols/n/pay", "apps", 1),
    ] {
        let all = found.warnings(id);
        assert_eq!(all.len(), count, "{all:?}");
        let wanted = format!("plan/n/night has it in step {step},");
        assert!(all.concat().contains(&wanted), "{all:?}");
    }
    assert!(found.warnings("disasterinstances/n/db").is_empty());
}

#[test]
fn points_are_counted_and_what_was_not_read_is_unknown() {
    for (kind, fate) in [
        ("ProtectionGroup", "keep its 2 recovery points"),
        ("DisasterInstance", "its 2 recovery points stay"),
    ] {
        let found = Dependents {
            plans: Seen::Unknown("forbidden".into()),
            groups: Seen::Absent,
            workload: Seen::Present(workload(kind, json!({}))),
        };
        let all = found.warnings("any").concat();
        assert!(all.contains(fate), "{all}");
        assert!(all.contains("Cannot tell whether a plan has it"), "{all}");
    }
}

#[test]
fn a_vm_is_warned_of_the_points_of_its_deleted_group() {
    let vm = VmRef::new("shop", "db");
    let orphaned = json!([{"group": "old", "site": "west", "vms": [vm]}]);
    let zone: Seen<ZonePoints> = Seen::Present((Vec::new(), from_value(orphaned).unwrap()));
    let all = of_vms("dr-m", &zone, &[vm]).concat();
    assert!(all.ends_with("points pg/dr-m/old"), "{all}");
    assert!(of_vms("dr-m", &zone, &[VmRef::new("shop", "web")]).is_empty());
}

#[test]
fn a_plan_names_each_of_its_runs_that_has_not_ended() {
    let spec = json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": []});
    let metadata = json!({"namespace": "n", "name": "night", "uid": "u"});
    let plan = from_value(json!({"metadata": metadata, "spec": spec})).unwrap();
    let run = |name: &str, plan: &str, phase: Option<&str>| json!({"metadata": {"name": name}, "spec": {"planRef": {"name": plan}, "mode": "Test"}, "status": {"phase": phase}});
    let mut scheduled = run("scheduled", "night", Some("Running"));
    scheduled["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "RecoveryPlan", "name": "night", "uid": "u"}]);
    let mut ended = run("old", "night", Some("Completed"));
    ended["status"]["completionTime"] = "2026-01-01T00:00:00.000000Z".into();
    let runs = json!([
        ended,
        run("other", "day", Some("Running")),
        run("asks", "night", Some("WaitingForApproval")),
        run("new", "night", None),
        scheduled,
    ]);
    assert_eq!(
        of_plan(&plan, &Seen::Present(from_value(runs).unwrap())),
        [
            "run/n/asks waits for approval, and deleting the plan does not abort it. Run: kubectl dr run abort -n n asks",
            "run/n/new has not begun, and will fail without the plan.",
            "run/n/scheduled is a scheduled test, and is aborted with the plan.",
            "This deletes the record of its 1 scheduled test.",
        ]
    );
    let unread = of_plan(&plan, &Seen::Unknown("forbidden".into())).concat();
    assert!(unread.starts_with("Cannot tell whether a run"), "{unread}");
}
