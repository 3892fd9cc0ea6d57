use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::meta::annotations::OPTIONS;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use jiff::Timestamp;
use serde_json::{Value, from_value, json};

use super::record::{self, Record, State};
use super::site::{decide, decide_orphans};
use super::work::{Observed, Step, Stored};
use crate::drbd::hold::HELD;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

/// A scheduled point that expires after 100 s.
fn point(name: &str, second: i64, state: State) -> Stored {
    let point = Point::new(name, at(second), PointReason::Scheduled, "west");
    Stored {
        object: json!({"metadata": {"name": record::id("shop", name)}}),
        record: Record {
            snapshots: 2,
            ..Record::new(point, state, at(second + 100))
        },
        obstacles: BTreeMap::new(),
        vms: BTreeMap::new(),
        snapshots: Vec::new(),
        usable: 2,
    }
}

/// The standby of one VM, in sync.
fn standby(disks: i32, points: Vec<Stored>) -> Observed {
    let volume = |i: i32| json!({"index": i, "name": "d", "pvcName": format!("d{i}"), "storageClass": "thin", "sizeBytes": 1, "port": 7000});
    let met = |type_: &str| json!({"type": type_, "status": "True", "reason": "", "message": "", "lastTransitionTime": at(0)});
    let resource = json!({
        "metadata": {"namespace": "shop", "name": "drbd-shop-db-1234"},
        "spec": {
            "vmRef": {"name": "db"}, "zone": "metro", "cluster": "west", "peerCluster": "east", "nodeName": "west-1",
            "role": "Secondary", "roleEpoch": 1, "volumes": Vec::from_iter((0..disks).map(volume)),
        },
        "status": {"phase": "Ready", "conditions": [met("Connected"), met("UpToDate")]},
    });
    let vm = VmRef::new("shop", "db");
    let mirror = json!({"metadata": {"name": "shop"}, "spec": {"members": [{"vmRef": vm}]}});
    Observed {
        cluster: "west".into(),
        points,
        renewed: BTreeMap::new(),
        resources: BTreeMap::from([(vm, Arc::new(from_value(resource).unwrap()))]),
        mirror: Arc::new(from_value(mirror).unwrap()),
        storage_classes: vec![
            from_value(json!({"metadata": {"name": "thin"}, "provisioner": "lvm"})).unwrap(),
        ],
        snapshot_classes: vec![json!({"metadata": {"name": "thin"}, "driver": "lvm"})],
    }
}

fn resource(seen: &mut Observed) -> &mut DRBDResource {
    Arc::make_mut(seen.resources.values_mut().next().unwrap())
}

fn annotate(seen: &mut Observed, key: &str, value: &str) {
    resource(seen).metadata.annotations = Some([(key.to_owned(), value.to_owned())].into());
}

fn steps(seen: &Observed, second: i64) -> Vec<Step> {
    decide(seen, at(second)).work.remove(0).steps
}

/// Creates the snapshots that are due at second 10.
fn create(seen: &mut Observed, status: &Value) {
    for step in steps(seen, 10) {
        let Step::Create(_, mut snapshot) = step else {
            panic!("not a snapshot")
        };
        snapshot["metadata"]["creationTimestamp"] = json!(at(10));
        snapshot["status"] = status.clone();
        seen.points[0].snapshots.push(snapshot);
    }
}

fn held(status: &Value) -> Observed {
    let mut seen = standby(2, vec![point("a", 10, State::Taking)]);
    assert!(matches!(steps(&seen, 10)[..], [Step::Patch(..)]));
    let until = Some(farshore_common::meta::time(at(130)));
    resource(&mut seen).spec.held_until = until.clone();
    // Without the annotation it is a test failover's hold.
    assert!(decide(&seen, at(10)).holding.is_empty());
    annotate(&mut seen, HELD, "130");
    assert!(steps(&seen, 10).is_empty());
    resource(&mut seen).status.as_mut().unwrap().held_until = until;
    create(&mut seen, status);
    seen
}

#[test]
fn one_disk_counts_only_if_a_live_agent_reports_it_in_sync_throughout() {
    let mut seen = standby(1, vec![point("a", 10, State::Taking)]);
    create(&mut seen, &json!({"creationTime": at(10)}));
    seen.renewed.insert("west-1".into(), at(9));
    assert!(steps(&seen, 20).is_empty());
    seen.renewed.insert("west-1".into(), at(19));
    assert!(matches!(steps(&seen, 20)[..], [Step::RecordVm(..)]));
    resource(&mut seen).status.as_mut().unwrap().conditions[0]
        .last_transition_time
        .0 = at(12);
    assert!(matches!(steps(&seen, 20)[..], [Step::Create(..)]));
}

#[test]
fn several_disks_count_only_if_the_hold_has_lasted() {
    let mut seen = held(&json!({"creationTime": at(10)}));
    assert!(matches!(steps(&seen, 11)[..], [Step::RecordVm(..)]));
    resource(&mut seen).status.as_mut().unwrap().held_until = None;
    assert!(matches!(steps(&seen, 11)[..], [Step::Patch(..)]));
}

#[test]
fn a_full_pool_or_a_failover_ends_the_hold() {
    let seen = held(&json!({"error": {"message": "no space"}}));
    assert_eq!(decide(&seen, at(20)).holding.len(), 1);
    let mut locked = held(&json!({}));
    Arc::make_mut(&mut locked.mirror).metadata.annotations =
        Some([(crate::activity::FAILOVER.into(), "go".into())].into());
    assert!(decide(&locked, at(20)).holding.is_empty());
    let decision = decide(&seen, at(40));
    assert!(decision.holding.is_empty());
    assert!(matches!(
        decision.work[0].steps[..],
        [Step::Delete(..), Step::Delete(..)]
    ));
    let Some(Step::Patch(_, patch)) = &decision.work[0].then else {
        panic!("{decision:?}")
    };
    let state = record::read::<Record>(patch).unwrap().state;
    assert!(matches!(state, State::Failed(failure) if failure.message.contains("no space")));
}

#[test]
fn a_strict_vm_with_several_disks_gets_an_undo_point_while_its_restore_asks() {
    let mut seen = standby(2, vec![point("undo", 10, State::Taking)]);
    annotate(&mut seen, OPTIONS, r#"{"strict":true}"#);
    assert!(steps(&seen, 10).is_empty());
    seen.points[0].record.point.reason = PointReason::BeforeRestore;
    resource(&mut seen).spec.role = Role::Primary;
    resource(&mut seen).status.as_mut().unwrap().disk_state = Some(DiskState::UpToDate);
    let mut mirror = json!(*seen.mirror);
    mirror["spec"]["desiredState"] = json!("stopped");
    mirror["status"] = json!({"currentState": "stopped"});
    for (asked, snapshots) in [("undo", 2), ("", 0)] {
        mirror["metadata"]["annotations"] = json!({record::TAKE: asked});
        seen.mirror = Arc::new(from_value(mirror.clone()).unwrap());
        assert_eq!(steps(&seen, 10).len(), snapshots);
    }
}

#[test]
fn neither_a_pinned_point_nor_the_last_complete_one_expires() {
    let mut all = [("old", 1), ("pinned", 2), ("last", 3), ("partial", 4)]
        .map(|(name, second)| point(name, second, State::Ready));
    all[1].object = record::pin(&all[1].object, "test", Some(at(300)));
    all[3].record.point.partial = true;
    let seen = standby(1, all.into());
    let left =
        |second| Vec::from_iter(decide(&seen, at(second)).points.into_iter().map(|p| p.name));
    assert_eq!(left(100), ["old", "pinned", "last", "partial"]);
    assert_eq!(left(200), ["pinned", "last", "partial"]);
    assert_eq!(left(300), ["last", "partial"]);
}

#[test]
fn a_slow_agent_and_slow_storage_each_have_their_own_timeout() {
    let holds = |seen: &Observed, second: i64| !decide(seen, at(second)).holding.is_empty();
    let mut seen = held(&json!({}));
    assert!(holds(&seen, 99) && !holds(&seen, 100));
    seen.points[0].snapshots.clear();
    let status = resource(&mut seen).status.as_mut().unwrap();
    status.conditions[0].last_transition_time.0 = at(50);
    assert!(holds(&seen, 79) && !holds(&seen, 80));
}

#[test]
fn a_point_that_has_lost_snapshots_is_reported_and_replaces_no_other() {
    for (usable, listed) in [
        (1, vec![("old", false), ("new", true)]),
        (0, vec![("old", false)]),
    ] {
        let mut all = vec![point("old", 1, State::Ready), point("new", 2, State::Ready)];
        all[1].usable = usable;
        let decision = decide(&standby(2, all), at(500));
        let found = decision.points.iter().map(|p| (p.name.as_str(), p.partial));
        assert_eq!(Vec::from_iter(found), listed);
        assert!(decision.work.is_empty());
        let failure = decision.report.unwrap().failure.unwrap();
        assert_eq!(failure.reason, "PointFailed");
    }
}

#[test]
fn without_a_group_an_unfinished_point_goes_at_once_and_the_last_one_never() {
    let all = [
        point("old", 1, State::Ready),
        point("last", 2, State::Ready),
        point("begun", 3, State::Taking),
    ];
    for (second, deleted) in [(100, vec!["begun"]), (500, vec!["old", "begun"])] {
        let work = decide_orphans(&all, at(second)).work;
        let marked = work.iter().map(|it| match &it.then {
            Some(Step::Patch(_, patch)) => record::read::<Record>(patch).unwrap().point.name,
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(marked), deleted);
    }
}
