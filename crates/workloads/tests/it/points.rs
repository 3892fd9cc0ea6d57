//! The schedule of recovery points, the selection of one, and its restore.

use farshore_common::points::Point;
use farshore_site_recovery_api::failover_request::plan::{ENDS, WAITS, WHOLE};
use farshore_site_recovery_api::{ProtectionRequest, VmRef, restore};
use farshore_testudo_api::DisasterOperation;
use farshore_workloads::assess::restore::assess;
use farshore_workloads::board::Unusable;
use farshore_workloads::board::operations::OperationRecord;
use farshore_workloads::points::now::Taking;
use farshore_workloads::points::schedule::{Change, PointSchedule, Surroundings};
use farshore_workloads::points::{Restore, Selection, Way, Workload};
use serde_json::{Value, from_value, json};

const KINDS: [&str; 2] = ["ProtectionGroup", "DisasterInstance"];

/// Each engine ignores the other's fields.
pub fn workload(kind: &str, mut status: Value) -> Workload {
    let point = |name: &str, hour: u8| {
        json!({
            "name": name, "time": format!("2026-01-01T{hour}:00:00Z"), "reason": "Scheduled", "site": "west",
            "sourceCluster": "east", "storageRepository": "default", "resourceBackup": name, "resourceTime": "2026-01-01T00:00:00Z",
        })
    };
    status["recoveryPoints"] = json!([point("early", 10), point("late", 12)]);
    let spec = json!({"members": [{"protectionRequestRef": "db"}], "config": "c", "namespaces": ["shop"], "dataSyncPolicy": "hourly"});
    let object =
        json!({"kind": kind, "metadata": {"name": "shop"}, "spec": spec, "status": status});
    from_value(object).unwrap()
}

fn plain(point: &Point) -> Restore<'_> {
    Restore {
        point,
        planned: true,
        force: false,
        skip_undo_point: false,
        stay: false,
        reason: None,
        vms: &[],
        copy: None,
    }
}

fn is_refused(workload: &Workload, planned: bool, line: &str, lost: &[&str]) -> bool {
    let point = &workload.select(Selection::Named("early"), &[]).unwrap();
    let asked = Restore {
        planned,
        ..plain(point)
    };
    let lost = Vec::from_iter(lost.iter().map(|name| Unusable {
        cluster: (*name).into(),
        rejection: None,
    }));
    let found = assess(workload, asked, Way::Replace, &[line.into()], &lost);
    assert!(found.destructive && !found.data_at_risk.is_empty());
    !found.blockers().is_empty()
}

#[test]
fn a_point_is_selected_alike_in_both_engines_and_ramen_has_none() {
    let before =
        |hour: &str| Selection::Before(format!("2026-01-01T{hour}:00:00Z").parse().unwrap());
    for own in KINDS.map(|kind| workload(kind, json!({}))) {
        assert_eq!(own.points().points[0].name, "late");
        assert_eq!(own.select(before("11"), &[]).unwrap().name, "early");
        assert!(own.select(before("09"), &[]).is_err());
        assert!(own.select(Selection::Named("other"), &[]).is_err());
    }
    let ramen = workload("DRPlacementControl", json!({}));
    assert_eq!(
        ramen.select(before("11"), &[]).unwrap_err(),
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
    let point = &own.select(Selection::Named("early"), &[]).unwrap();
    let request = own
        .restore(plain(point), Way::Replace, json!({"name": "back"}))
        .unwrap();
    let request: DisasterOperation = from_value(request).unwrap();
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
fn both_engines_skip_the_undo_point_and_only_a_group_selects_vms() {
    let [group, instance] = KINDS.map(|kind| workload(kind, json!({})));
    let point = &group.select(Selection::Named("early"), &[]).unwrap();
    let asked = Restore {
        force: true,
        skip_undo_point: true,
        ..plain(point)
    };
    let spec = &instance.restore(asked, Way::Replace, json!({})).unwrap()["spec"];
    assert_eq!(
        ["skipFinalSync", "allowIncompleteStandby", "force"].map(|it| spec[it] == true),
        [true, true, false]
    );

    let vms = &["db", "web"].map(|name| VmRef::new("shop", name));
    let asked = Restore { vms, ..asked };
    assert!(instance.restore(asked, Way::Replace, json!({})).is_err());
    let request = group.restore(asked, Way::Replace, json!({})).unwrap();
    let annotations = &request["metadata"]["annotations"];
    assert_eq!(annotations[restore::RESTORE_VMS], "shop/db,shop/web");
    assert_eq!(annotations[restore::SKIP_UNDO_POINT], "true");
    assert_eq!(annotations[restore::POINT], "early");
    assert_eq!(
        ["point", "vms", "skipUndoPoint"].map(|it| &request["spec"][it]),
        [&json!("early"), &json!(vms), &json!(true)]
    );
}

#[test]
fn a_planned_restore_of_a_group_fails_back_unless_it_is_to_stay() {
    let group = workload("ProtectionGroup", json!({}));
    let point = &group.select(Selection::Named("early"), &[]).unwrap();
    for (planned, stay, expected) in [
        (true, false, json!(true)),
        (true, true, json!(false)),
        (false, false, json!(null)),
    ] {
        let asked = Restore {
            planned,
            stay,
            ..plain(point)
        };
        let request = group.restore(asked, Way::Replace, json!({})).unwrap();
        assert_eq!(request["spec"]["failBack"], expected);
    }
}

#[test]
fn a_planned_restore_of_an_instance_fails_back_only_with_an_undo_point() {
    let instance = workload("DisasterInstance", json!({}));
    let point = &instance.select(Selection::Named("early"), &[]).unwrap();
    for (planned, stay, skip_undo_point, expected) in [
        (true, false, false, true),
        (true, true, false, false),
        (true, false, true, false),
        (false, false, false, false),
    ] {
        let asked = Restore {
            planned,
            stay,
            skip_undo_point,
            ..plain(point)
        };
        let request = instance.restore(asked, Way::Replace, json!({})).unwrap();
        assert_eq!(request["spec"]["failBack"] == true, expected);
        let steps = assess(&instance, asked, Way::Replace, &[], &[]).steps;
        assert_eq!(steps.concat().contains("back to"), expected);
    }
}

fn with_retired_vm() -> Workload {
    let details = json!([{"points": ["early"], "formerMembers": [VmRef::new("shop", "old")], "problem": "a node is gone"}]);
    workload("ProtectionGroup", json!({"pointDetails": details}))
}

#[test]
fn a_deleted_vm_is_listed_and_gets_the_newest_point_that_has_it() {
    let own = with_retired_vm();
    let newest = |vm| {
        own.select(
            Selection::Before(jiff::Timestamp::MAX),
            &[VmRef::new("shop", vm)],
        )
        .unwrap()
        .name
    };
    assert_eq!(["old", "db"].map(newest), ["early", "late"]);
    assert_eq!(own.points().former_vms, ["shop/old"]);
    assert!(own.notes("early")[0].contains("a node is gone"));
}

#[test]
fn a_group_is_recreated_only_if_a_member_is_gone() {
    let own = with_retired_vm();
    let point = &own.select(Selection::Named("early"), &[]).unwrap();
    let Workload::ProtectionGroup(group) = &own else {
        panic!("expected a group")
    };
    let member = |reason: &str| -> [ProtectionRequest; 1] {
        let condition = json!({"type": reason, "status": "True", "reason": reason, "message": "", "lastTransitionTime": point.time});
        let spec = json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east"});
        [from_value(json!({"metadata": {"name": "db"}, "spec": spec, "status": {"conditions": [condition]}})).unwrap()]
    };
    let probe = group.probe(plain(point), &member("Other")).unwrap();
    assert_eq!(probe["spec"]["vms"], json!([VmRef::new("shop", "db")]));

    let replicated = [format!("{ENDS}Failed (StillReplicated): any"), WHOLE.into()];
    let mixed = [format!("{ENDS}Failed (InvalidRequest): any"), WHOLE.into()];
    let terminating = [WAITS.to_owned(), WHOLE.into()];
    for (reason, lines, expected) in [
        ("VMGone", &replicated[..], Way::Replace),
        ("Other", &terminating[..], Way::Create),
        ("Other", &mixed[..], Way::Create),
        ("VMGone", &mixed[..], Way::Create),
        ("VMGone", &[][..], Way::Create),
        ("Other", &[][..], Way::Replace),
    ] {
        assert_eq!(
            group.route(plain(point), &member(reason), lines).way,
            expected
        );
    }
    let route = group.route(plain(point), &member("Other"), &terminating);
    assert_eq!(route.vms, [VmRef::new("shop", "db")]);
    assert!(route.warning.unwrap().contains("shop/old"));
    let found = assess(&own, plain(point), Way::Create, &terminating, &[]);
    assert!(found.blockers().is_empty() && !found.destructive);
}

fn schedule(kind: &str, asked: Value) -> Result<Change, String> {
    let hourly = json!({"metadata": {"name": "hourly"}, "spec": {"type": "DataSync", "schedule": "0 * * * *", "state": "Enabled"}});
    let around = Surroundings {
        policies: vec![from_value(hourly).unwrap()],
        ..Surroundings::default()
    };
    from_value::<PointSchedule>(asked)
        .unwrap()
        .change(&workload(kind, json!({})), &around)
}

#[test]
fn many_points_are_thinned_out_unless_all_are_to_be_kept() {
    let of = |asked| schedule("ProtectionGroup", asked);
    let thinned = of(json!({"every": "1h", "keep": "30d"})).unwrap();
    assert!(
        thinned.steps[1].contains("76 points") && thinned.warnings.is_empty(),
        "{thinned:?}"
    );
    let all = of(json!({"every": "1h", "keep": "30d", "keepAll": "30d"})).unwrap();
    assert!(all.warnings[0].contains("720 points"), "{all:?}");
    assert!(of(json!({"every": "1h"})).is_err());
}

#[test]
fn a_schedule_never_makes_the_syncs_of_testudo_rarer() {
    for (every, policy) in [
        ("15m", json!("shop-every-15m")),
        ("1h", Value::Null),
        ("1d", Value::Null),
    ] {
        let change = schedule("DisasterInstance", json!({"every": every})).unwrap();
        assert_eq!(change.patch.unwrap()["spec"]["dataSyncPolicy"], policy);
        assert_eq!(
            change.create.unwrap_or_default()["metadata"]["name"],
            policy
        );
    }
}

#[test]
fn a_change_that_deletes_points_names_the_loss() {
    for (asked, expected) in [
        (json!({"off": true}), [false, true]),
        (json!({"every": "1h", "keep": "2h"}), [false, true]),
        (json!({"every": "1h", "keep": "3d"}), [false, false]),
    ] {
        assert_eq!(
            KINDS.map(|kind| schedule(kind, asked.clone()).unwrap().loss.is_some()),
            expected
        );
    }
}

#[test]
fn an_earlier_point_does_not_answer_a_request() {
    let failed = json!({"name": "now", "phase": "Failed", "since": "2026-01-01T13:00:00Z", "message": "full"});
    let [group, instance] = KINDS.map(|kind| workload(kind, json!({"requestedPoint": failed})));
    assert_eq!(group.requested_point("now"), Taking::Failed("full".into()));
    assert_eq!(group.points().warnings, ["Point now has failed. full"]);
    let after_sync = |hour: u8| {
        let status =
            json!({"state": "Completed", "startTime": format!("2026-01-01T{hour}:00:00Z")});
        let sync = json!({"metadata": {}, "spec": {"operationType": "synconce"}, "status": status});
        instance.synced_point(&from_value(sync).unwrap())
    };
    assert_eq!(after_sync(12), Taking::Ready("late".into()));
    assert!(matches!(after_sync(13), Taking::Waiting(_)));
}

#[test]
fn a_point_on_demand_is_listed_as_one_after_its_group_is_deleted() {
    let point = |name: &str, reason: &str| json!({"name": name, "time": "2026-01-01T10:00:00Z", "reason": reason, "site": "west"});
    let points = [point("now", "Requested"), point("hourly", "Scheduled")];
    let deleted = Workload::ProtectionGroup(Box::new(farshore_workloads::points::Group {
        namespace: "dr-m".into(),
        name: "shop".into(),
        object: None,
        orphaned: from_value(json!([{"group": "shop", "site": "west", "points": points}])).unwrap(),
    }));
    assert_eq!(deleted.points().on_demand, ["now"]);
}
