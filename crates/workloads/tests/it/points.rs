//! The selection of a recovery point, and the assessment of its restore.

use farshore_api::failover_request::plan::{WAITS, WHOLE};
use farshore_api::testudo::DisasterOperation;
use farshore_workloads::assess::restore::assess;
use farshore_workloads::board::Unusable;
use farshore_workloads::board::operations::OperationRecord;
use farshore_workloads::points::{Restore, Selection, Workload};
use serde_json::{Value, json};

const KINDS: [&str; 2] = ["ProtectionGroup", "DisasterInstance"];

/// Each engine ignores the other's fields.
fn workload(kind: &str, mut status: Value) -> Workload {
    let point = |name: &str, hour: u8| {
        json!({
            "name": name, "time": format!("2026-01-01T{hour}:00:00Z"), "reason": "Scheduled", "site": "west",
            "sourceCluster": "east", "storageRepository": "default", "resourceBackup": name, "resourceTime": "2026-01-01T00:00:00Z",
        })
    };
    status["recoveryPoints"] = json!([point("early", 10), point("late", 12)]);
    let object = json!({"kind": kind, "metadata": {"name": "shop"}, "spec": {"members": []}, "status": status});
    serde_json::from_value(object).unwrap()
}

fn is_refused(workload: &Workload, planned: bool, line: &str, lost: &[&str]) -> bool {
    let point = &workload.select(Selection::Named("early")).unwrap();
    let asked = Restore {
        point,
        planned,
        force: false,
        skip_undo_point: false,
        reason: None,
    };
    let lost = Vec::from_iter(lost.iter().map(|name| Unusable {
        cluster: (*name).into(),
        rejection: None,
    }));
    let found = assess(workload, asked, &[line.into()], &lost);
    assert!(found.destructive && !found.data_at_risk.is_empty());
    !found.blockers().is_empty()
}

#[test]
fn a_point_is_selected_alike_in_both_engines_and_ramen_has_none() {
    let before =
        |hour: &str| Selection::Before(format!("2026-01-01T{hour}:00:00Z").parse().unwrap());
    for own in KINDS.map(|kind| workload(kind, json!({}))) {
        assert_eq!(own.points().points[0].name, "late");
        assert_eq!(own.select(before("11")).unwrap().name, "early");
        assert!(own.select(before("09")).is_err());
        assert!(own.select(Selection::Named("other")).is_err());
    }
    let ramen = workload("DRPlacementControl", json!({}));
    assert_eq!(
        ramen.select(before("11")).unwrap_err(),
        ramen.points().message.unwrap()
    );
}

#[test]
fn a_restore_needs_the_site_of_its_point_and_a_planned_one_needs_both() {
    for own in KINDS.map(|kind| workload(kind, json!({}))) {
        assert!(!is_refused(&own, true, WHOLE, &[]));
        assert!(is_refused(&own, true, WHOLE, &["east"]));
        assert!(!is_refused(&own, false, WHOLE, &["east"]));
        assert!(is_refused(&own, false, WHOLE, &["west"]));
    }
}

#[test]
fn a_restore_of_testudo_that_has_not_begun_is_no_failover() {
    let own = workload("DisasterInstance", json!({}));
    let point = &own.select(Selection::Named("early")).unwrap();
    let asked = Restore {
        point,
        planned: true,
        force: false,
        skip_undo_point: false,
        reason: None,
    };
    let request = own.restore(asked, json!({"name": "back"})).unwrap();
    let request: DisasterOperation = serde_json::from_value(request).unwrap();
    assert!(request.details().unwrap().operation.from_point);
}

#[test]
fn a_restore_is_refused_for_what_its_engine_reports() {
    let [group, instance] =
        KINDS.map(|kind| workload(kind, json!({"standbyLock": "FormerPrimary"})));
    assert!(is_refused(&instance, true, WHOLE, &[]));
    assert!(is_refused(&group, true, WAITS, &[]));
    assert!(!is_refused(&group, false, WAITS, &[]));
}

#[test]
fn a_point_of_testudo_names_what_it_lacks_and_why_it_cannot_be_restored() {
    let claims = json!([{"points": ["late"], "skipped": ["shop/db"]}]);
    let own = workload(
        "DisasterInstance",
        json!({"recoveryPointClaims": claims, "scopeHash": "other"}),
    );
    let notes = own.notes("late").join(" ");
    for part in [
        "would be refused",
        "objects are from 2026-01-01T00:00:00Z",
        "PVC shop/db",
    ] {
        assert!(notes.contains(part), "{notes}");
    }
    assert!(!own.notes("early").join(" ").contains("shop/db"));
}

#[test]
fn only_testudo_skips_the_undo_point() {
    let [group, instance] = KINDS.map(|kind| workload(kind, json!({})));
    let point = &group.select(Selection::Named("early")).unwrap();
    let asked = Restore {
        point,
        planned: true,
        force: true,
        skip_undo_point: true,
        reason: None,
    };
    assert!(group.restore(asked, json!({})).is_err());
    let spec = &instance.restore(asked, json!({})).unwrap()["spec"];
    assert_eq!(
        ["skipFinalSync", "allowIncompleteStandby", "force"].map(|it| spec[it] == true),
        [true, true, false]
    );
}
