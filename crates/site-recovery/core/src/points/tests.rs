use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::recovery_points::{REQUEST, RequestPhase};
use farshore_site_recovery_api::zone_settings::annotations::HUB_COPY;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use jiff::Timestamp;
use serde_json::{Value, from_value, json};

use super::expiry::{self, Room};
use super::queue::{self, Grant};
use super::record::{self, Inventory, Record, State};
use super::restorable::Obstacle;
use super::site::{self, decide_orphans};
use super::work::{Classes, Decision, Observed, Step, Stored};
use super::{group_snapshot, limits};
use crate::drbd::hold::HELD;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

/// A scheduled point that expires after 100 s.
fn point(name: &str, second: i64, state: State) -> Stored {
    let point = Point::new(name, at(second), PointReason::Scheduled, "west");
    let inventory = Some(Inventory {
        vms: vec![vm("db")],
        ..Inventory::default()
    });
    let record = Record {
        snapshots: 2,
        inventory,
        ..Record::new(point, state, at(second + 100))
    };
    Stored {
        usable: 2,
        ..Stored::new(
            json!({"metadata": {"name": record::id("shop", name)}}),
            record,
        )
    }
}

fn vm(name: &str) -> VmRef {
    VmRef::new("shop", name)
}

/// The decision for a group that has the queue to itself.
fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let demand = site::decide(seen, &Grant::default(), now).demand;
    site::decide(seen, &queue::grant(&[&demand], now)[0], now)
}

/// The record of a point that is written at this time.
fn written(seen: &Observed, second: i64) -> Option<Record> {
    let work = decide(seen, at(second)).work;
    work.into_iter()
        .flat_map(|it| it.steps.into_iter().chain(it.then))
        .find_map(|step| match step {
            Step::Patch(_, object) | Step::Create(_, object) => record::read(&object),
            _ => None,
        })
}

fn listed(seen: &Observed, second: i64) -> Vec<String> {
    decide(seen, at(second))
        .points
        .into_iter()
        .map(|it| it.name)
        .collect()
}

/// A point whose VM has got its turn at second 10.
fn in_turn(mut seen: Observed) -> Observed {
    seen.points.insert(0, point("a", 10, State::Taking));
    seen.points[0].record = written(&seen, 10).unwrap();
    seen
}

fn annotate_mirror(seen: &mut Observed, key: &str, value: &str) {
    let all = &mut Arc::make_mut(&mut seen.mirror).metadata.annotations;
    all.get_or_insert_default().insert(key.into(), value.into());
}

fn schedule(seen: &mut Observed, settings: &Value) {
    annotate_mirror(
        seen,
        HUB_COPY,
        &json!({"spec": {"recoveryPoints": settings}}).to_string(),
    );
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
        classes: Arc::new(Classes {
            storage: vec![
                from_value(json!({"metadata": {"name": "thin"}, "provisioner": "topolvm.io"}))
                    .unwrap(),
            ],
            snapshots: vec![json!({"metadata": {"name": "thin"}, "driver": "topolvm.io"})],
            ..Classes::default()
        }),
        free: BTreeMap::new(),
        costs: None,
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
    let mut seen = in_turn(standby(2, Vec::new()));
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
    let mut seen = in_turn(standby(1, Vec::new()));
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
fn neither_a_pinned_point_nor_the_last_complete_one_expires() {
    let mut all = [("old", 1), ("pinned", 2), ("last", 3), ("partial", 4)]
        .map(|(name, second)| point(name, second, State::Ready));
    all[1].object = record::pin(&all[1].object, "test", Some(at(300)));
    all[3].record.point.partial = true;
    let seen = standby(1, all.into());
    let left = |second| listed(&seen, second);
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
        let grant = Grant {
            deletions: 9,
            ..Grant::default()
        };
        let work = decide_orphans(&all, &grant, at(second)).work;
        let marked = work.iter().map(|it| match &it.then {
            Some(Step::Patch(_, patch)) => record::read::<Record>(patch).unwrap().point.name,
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(marked), deleted);
    }
}

#[test]
fn a_vm_in_the_queue_is_not_held_and_does_not_time_out() {
    let seen = standby(2, vec![point("a", 10, State::Taking)]);
    let waiting = site::decide(&seen, &Grant::default(), at(9000));
    assert!(
        waiting.holding.is_empty()
            && waiting
                .work
                .iter()
                .all(|it| it.steps.is_empty() && it.then.is_none())
    );
    assert_eq!(written(&seen, 9000).unwrap().turns.last, Some(at(9000)));
}

#[test]
fn a_stuck_vm_leaves_the_window_and_is_not_held_a_second_time() {
    let in_flight = |seen: &Observed, seconds: [i64; 2]| {
        seconds.map(|it| decide(seen, at(it)).demand.in_flight)
    };
    assert_eq!(
        in_flight(&in_turn(standby(2, Vec::new())), [19, 20]),
        [2, 0]
    );
    let mut seen = held(&json!({}));
    assert_eq!(in_flight(&seen, [39, 40]), [2, 0]);
    // Another member keeps the point open.
    Arc::make_mut(&mut seen.mirror)
        .spec
        .members
        .push(from_value(json!({"vmRef": vm("web")})).unwrap());
    seen.points[0].snapshots.clear();
    seen.points[0].record = written(&seen, 40).unwrap();
    resource(&mut seen).spec.held_until = None;
    assert!(steps(&seen, 41).is_empty());
}

#[test]
fn a_group_snapshot_that_fails_gives_way_to_a_hold_unless_the_vm_is_strict() {
    for strict in [false, true] {
        let mut seen = standby(2, Vec::new());
        for resource in seen.resources.values_mut() {
            Arc::make_mut(resource).spec.options.strict = strict;
        }
        let classes = Arc::make_mut(&mut seen.classes);
        (classes.groups, classes.group_version) =
            (classes.snapshots.clone(), Some(group_snapshot::VERSIONS[1]));
        let mut seen = in_turn(seen);
        let mut decision = decide(&seen, at(10));
        assert!(decision.holding.is_empty());
        let Some(Step::Create(kind, mut group)) = decision.work.remove(0).then else {
            panic!("no group")
        };
        group["metadata"]["creationTimestamp"] = json!(at(10));
        seen.points[0].groups.push((kind, group));
        assert_eq!(written(&seen, 39), None);
        while let Some(next) = written(&seen, 40) {
            seen.points[0].record = next;
        }
        assert_eq!(seen.points[0].record.has_ended(), strict);
        assert_eq!(decide(&seen, at(40)).holding.is_empty(), strict);
    }
}

#[test]
fn the_last_good_point_of_a_vm_outlasts_its_deletion_and_its_recreation() {
    let two = || {
        standby(
            1,
            vec![point("old", 1, State::Ready), point("new", 2, State::Ready)],
        )
    };
    let mut left = two();
    left.points[0]
        .record
        .inventory
        .as_mut()
        .unwrap()
        .vms
        .push(vm("gone"));
    assert_eq!(
        decide(&left, at(500))
            .details
            .iter()
            .find(|it| it.points == ["old"])
            .unwrap()
            .former_members,
        [vm("gone")]
    );
    let mut damaged = two();
    damaged.points[0].record.point.partial = true;
    damaged.points[1]
        .obstacles
        .insert(vm("db"), Obstacle::DataGone(String::new()));
    let mut recreated = two();
    for it in &mut recreated.points {
        it.record
            .replicas
            .insert(vm("db").to_string(), it.record.point.name.clone());
    }
    assert_eq!(listed(&recreated, 31 * 86_400), ["new"]);
    for mut seen in [left, damaged, recreated] {
        seen.resources.clear();
        assert_eq!(listed(&seen, 500), ["old", "new"]);
    }
}

#[test]
fn in_a_tight_pool_a_new_point_displaces_one_other_once_it_is_ready() {
    let all = [("a", 0), ("b", 20), ("c", 21), ("d", 22)]
        .map(|(name, second)| point(name, second, State::Ready));
    let mut seen = standby(2, all.into());
    schedule(
        &mut seen,
        &json!({"schedule": "@every 1m", "retention": "1h"}),
    );
    let pool = limits::pools(&seen).into_keys().next().unwrap();
    assert_eq!(pool.annotation, "capacity.topolvm.io/00default");
    // A point and a restore's clones take two bytes each.
    for (free, displaced) in [(4, None), (3, Some("c")), (0, Some("c"))] {
        seen.free.insert(pool.clone(), free);
        seen.costs = limits::costs(&[&seen]).remove(0);
        assert_eq!(written(&seen, 60).unwrap().displaces.as_deref(), displaced);
    }
    assert!(
        seen.costs
            .as_ref()
            .unwrap()
            .limit_cause
            .contains("A restore may not fit")
    );
    seen.points.push(point("e", 60, State::Taking));
    seen.points[4].record.displaces = Some("c".into());
    assert_eq!(listed(&seen, 61), ["a", "b", "c", "d"]);
    seen.points[4].record.state = State::Ready;
    assert_eq!(listed(&seen, 61), ["a", "b", "d", "e"]);
    for it in &mut seen.points {
        it.record.point.reason = PointReason::Requested;
    }
    assert_eq!(
        decide(&seen, at(61))
            .report
            .unwrap()
            .failure
            .unwrap()
            .reason,
        "TooManyPoints"
    );
}

#[test]
fn the_second_point_of_an_hour_is_thinned_out_unless_it_was_requested() {
    for (on_demand, hours) in [(false, 6), (true, 720)] {
        let mut seen = held(&json!({"creationTime": at(10), "readyToUse": true}));
        let Step::RecordVm(_, recorded) = steps(&seen, 11).remove(0) else {
            panic!("no record")
        };
        seen.points[0].vms.insert("db".into(), *recorded);
        if on_demand {
            seen.points[0].record.point.reason = PointReason::Requested;
        }
        seen.points.push(point("first", 1, State::Ready));
        for it in &mut seen.points {
            it.record.expires_at = at(10 + 720 * 3600);
        }
        schedule(
            &mut seen,
            &json!({"schedule": "@hourly", "retention": "720h", "thinning": {}}),
        );
        assert_eq!(
            written(&seen, 12).unwrap().expires_at,
            at(10 + hours * 3600)
        );
    }
}

#[test]
fn a_failover_fails_a_point_on_demand_but_not_the_schedule() {
    let mut seen = standby(1, Vec::new());
    annotate_mirror(&mut seen, REQUEST, "now");
    let record = written(&seen, 10).unwrap();
    seen.points.push(Stored {
        record,
        ..point("now", 10, State::Taking)
    });
    annotate_mirror(&mut seen, crate::activity::FAILOVER, "go");
    seen.points[0].record = written(&seen, 11).unwrap();
    let decision = decide(&seen, at(12));
    assert_eq!(decision.requested.unwrap().phase, RequestPhase::Failed);
    assert_eq!(decision.report.unwrap().failure, None);
}

#[test]
fn a_departed_vm_without_a_node_keeps_one_point_which_counts_against_the_limit() {
    let mut all =
        [("a", 1), ("b", 2), ("c", 450)].map(|(name, second)| point(name, second, State::Ready));
    for it in &mut all[..2] {
        it.record.inventory.as_mut().unwrap().vms.push(vm("gone"));
        it.obstacles
            .insert(vm("gone"), Obstacle::NoNode(vm("gone"), String::new()));
    }
    assert!(
        matches!(expiry::room(&all.each_ref(), 2, false, at(500)), Room::Displacing(it) if it == "c")
    );
    assert_eq!(listed(&standby(1, all.into()), 500), ["b", "c"]);
}

#[test]
fn a_point_that_has_waited_has_the_time_of_its_snapshots_and_expires_from_then() {
    let mut seen = held(&json!({"creationTime": at(10), "readyToUse": true}));
    let Step::RecordVm(_, recorded) = steps(&seen, 11).remove(0) else {
        panic!("no record")
    };
    seen.points[0].vms.insert("db".into(), *recorded);
    let requested = &mut seen.points[0].record;
    (requested.point.time.0, requested.expires_at) = (at(-115), at(-15));
    let ready = written(&seen, 40).unwrap();
    assert_eq!((ready.point.time.0, ready.point.end()), (at(10), at(11)));
    assert_eq!(ready.expires_at, at(110));
}
