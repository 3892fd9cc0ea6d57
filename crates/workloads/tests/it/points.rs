//! The schedule of recovery points, the selection of one, and its restore.

use farshore_common::points::Point;
use farshore_site_recovery_api::failover_request::plan::{ENDS, WAITS, WHOLE};
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_site_recovery_api::{ProtectionRequest, VmRef, restore};
use farshore_testudo_api::DisasterOperation;
use farshore_workloads::assess::restore::assess;
use farshore_workloads::board::operations::OperationRecord;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::board::{Board, HubObjects, Unusable};
use farshore_workloads::points::now::Taking;
use farshore_workloads::points::{Restore, Selection, Way, Workload};
use farshore_workloads::propose::restore::NewRestore;
use farshore_workloads::propose::schedule::{self, SetSchedule};
use farshore_workloads::propose::take_point::TakePoint;
use farshore_workloads::propose::{Answers, Context, Intent, Proposal, Question, propose};
use jiff::Timestamp;
use serde_json::{Value, from_value, json};

const KINDS: [&str; 2] = ["ProtectionGroup", "DisasterInstance"];
const NOW: &str = "2026-01-01T13:00:00Z";

/// The workload `n/shop`. Each engine ignores the other's fields.
pub fn manifest(kind: &str, mut status: Value) -> Value {
    let point = |name: &str, hour: u8| {
        json!({
            "name": name, "time": format!("2026-01-01T{hour}:00:00Z"), "reason": "Scheduled", "site": "west",
            "sourceCluster": "east", "storageRepository": "default", "resourceBackup": name, "resourceTime": "2026-01-01T00:00:00Z",
        })
    };
    status["recoveryPoints"] = json!([point("early", 10), point("late", 12)]);
    let spec = json!({"members": [{"protectionRequestRef": "db"}], "config": "c", "namespaces": ["shop"], "dataSyncPolicy": "hourly"});
    json!({"kind": kind, "metadata": {"namespace": "n", "name": "shop"}, "spec": spec, "status": status})
}

pub fn workload(kind: &str, status: Value) -> Workload {
    let mut manifest = manifest(kind, status);
    manifest["metadata"]["namespace"].take();
    from_value(manifest).unwrap()
}

pub fn id(kind: &str) -> String {
    format!("{}s/n/shop", kind.to_lowercase())
}

fn objects(manifests: &[Value]) -> HubObjects {
    let mut objects = HubObjects::default();
    for manifest in manifests {
        let mut sources = Engine::ALL.into_iter().flat_map(Engine::sources);
        if let Some(source) = sources.find(|source| manifest["kind"] == source.resource.kind) {
            let mut stored = manifest.clone();
            stored["apiVersion"] = json!(source.resource.api_version);
            objects.add((source.parse)(stored).unwrap());
        }
    }
    objects
}

/// Decides on a hub that has these objects, and accepts every dry run without a warning.
pub fn decide<T>(manifests: &[Value], decide: impl Fn(&Context) -> T) -> T {
    let (objects, now) = (objects(manifests), NOW.parse::<Timestamp>().unwrap());
    let (board, mut answers) = (Board::of(&objects, now), Answers::default());
    loop {
        let decision = decide(&Context {
            objects: &objects,
            board: &board,
            answers: &answers,
            now,
        });
        let missing = answers.take_missing();
        if missing.is_empty() {
            return decision;
        }
        for question in missing {
            let is_listed = |manifest: &&Value| {
                let kind = manifest["kind"].as_str().unwrap().to_lowercase();
                matches!(&question, Question::List(path) if path.contains(kind.trim_end_matches('y')))
            };
            let answer = Value::from_iter(manifests.iter().filter(is_listed).cloned());
            answers.answer(question, Ok(answer));
        }
    }
}

pub fn proposed(manifests: &[Value], intent: &Intent) -> Proposal {
    decide(manifests, |cx| propose(cx, intent))
}

/// The only write of a proposal without blockers.
pub fn written(proposal: &Proposal) -> Value {
    assert_eq!(
        (&proposal.blockers[..], proposal.writes.len()),
        (&[][..], 1)
    );
    proposal.writes[0].object().clone()
}

/// The input that the first blocker is about.
pub fn wrong_field(proposal: &Proposal) -> Option<&str> {
    proposal.blockers[0].field.as_deref()
}

fn restored(kind: &str, change: impl Fn(&mut NewRestore)) -> Proposal {
    let mut asked = NewRestore::new(&id(kind), Selection::Named("early".into()));
    change(&mut asked);
    let member = json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east"});
    let requests = ["db", "web"].map(|name| {
        let mut spec = member.clone();
        spec["vmName"] = name.into();
        json!({"kind": "ProtectionRequest", "metadata": {"namespace": "n", "name": name}, "spec": spec})
    });
    let all = [&requests[..], &[manifest(kind, json!({}))]].concat();
    proposed(&all, &Intent::Restore(asked))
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
    let point = &workload
        .select(&Selection::Named("early".into()), &[])
        .unwrap();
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
        assert_eq!(own.select(&before("11"), &[]).unwrap().name, "early");
        assert!(own.select(&before("09"), &[]).is_err());
        assert!(own.select(&Selection::Named("other".into()), &[]).is_err());
    }
    let ramen = workload("DRPlacementControl", json!({}));
    assert_eq!(
        ramen.select(&before("11"), &[]).unwrap_err(),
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
    let request: DisasterOperation =
        from_value(written(&restored("DisasterInstance", |_| {}))).unwrap();
    assert_eq!(request.details().unwrap().operation.point.unwrap(), "early");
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
    let forced = |asked: &mut NewRestore| (asked.force, asked.skip_undo_point) = (true, true);
    let spec = &written(&restored("DisasterInstance", forced))["spec"];
    assert_eq!(
        ["skipFinalSync", "allowIncompleteStandby", "force"].map(|it| spec[it] == true),
        [true, true, false]
    );

    let [group, instance] = KINDS.map(|kind| {
        restored(kind, |asked| {
            forced(asked);
            asked.vms = vec!["shop/db".into(), "shop/web".into()];
        })
    });
    assert_eq!(wrong_field(&instance), Some("vms"));
    let request = written(&group);
    let annotations = &request["metadata"]["annotations"];
    assert_eq!(annotations[restore::RESTORE_VMS], "shop/db,shop/web");
    assert_eq!(annotations[restore::SKIP_UNDO_POINT], "true");
    assert_eq!(annotations[restore::POINT], "early");
    let vms = ["db", "web"].map(|name| VmRef::new("shop", name));
    assert_eq!(
        ["point", "vms", "skipUndoPoint"].map(|it| &request["spec"][it]),
        [&json!("early"), &json!(vms), &json!(true)]
    );
}

#[test]
fn a_copy_takes_no_option_of_a_restore_of_production() {
    let copied = |change: fn(&mut NewRestore)| {
        restored("ProtectionGroup", |asked| {
            asked.copy = Some("other".into());
            change(asked);
        })
    };
    let skips = copied(|asked| asked.skip_undo_point = true);
    assert_eq!(wrong_field(&skips), Some("skipUndoPoint"));
    assert_eq!(
        wrong_field(&copied(|asked| asked.stay = true)),
        Some("stay")
    );
    let misnamed = copied(|asked| asked.copy = Some("Bad Name".into()));
    assert_eq!(wrong_field(&misnamed), Some("copy"));
    let idle = copied(|asked| (asked.unplanned, asked.force) = (true, true));
    assert_eq!(written(&idle), written(&copied(|_| {})));
}

#[test]
fn a_planned_restore_of_a_group_fails_back_unless_it_is_to_stay() {
    for (unplanned, stay, expected) in [
        (false, false, json!(true)),
        (false, true, json!(false)),
        (true, false, json!(null)),
    ] {
        let proposal = restored("ProtectionGroup", |asked| {
            (asked.unplanned, asked.stay) = (unplanned, stay);
        });
        assert_eq!(written(&proposal)["spec"]["failBack"], expected);
    }
}

#[test]
fn a_planned_restore_of_an_instance_fails_back_only_with_an_undo_point() {
    for (options, expected) in [
        ((false, false, false), true),
        ((false, true, false), false),
        ((false, false, true), false),
        ((true, false, false), false),
    ] {
        let proposal = restored("DisasterInstance", |asked| {
            (asked.unplanned, asked.stay, asked.skip_undo_point) = options;
        });
        assert_eq!(written(&proposal)["spec"]["failBack"] == true, expected);
        assert_eq!(proposal.steps.concat().contains("back to"), expected);
    }
}

#[test]
fn a_slow_point_is_selected_and_shown_by_the_time_of_its_last_write() {
    const END: &str = "2026-01-01T12:02:05Z";
    for kind in KINDS {
        let mut shop = manifest(kind, json!({}));
        shop["status"]["recoveryPoints"][1]["completedAt"] = END.into();
        let before = |time: &str| {
            let asked = NewRestore::new(&id(kind), Selection::Before(time.parse().unwrap()));
            proposed(&[shop.clone()], &Intent::Restore(asked))
        };
        assert!(before("2026-01-01T12:01:00Z").title.contains("point early"));
        let late = before(END);
        assert!(
            late.title.contains(&format!("point late of {END}")),
            "{late:?}"
        );
        assert!(
            late.data_at_risk[0].contains(&format!("after {END}")),
            "{late:?}"
        );
    }
}

#[test]
fn the_list_reports_that_points_have_stopped_before_one_is_late() {
    let listed = |state: &str| {
        let status =
            json!({"fsmState": state, "primaryCluster": "east", "secondaryCluster": "west"});
        let mut shop = manifest("DisasterInstance", status);
        shop["spec"]["recoveryPoints"] = json!({});
        let id = id("DisasterInstance");
        decide(&[shop], |cx| {
            Workload::find(cx.objects, &id)
                .unwrap()
                .points_on(cx.board, &id)
        })
    };
    assert!(!listed("Protected").stopped);
    let paused = listed("Paused");
    assert!(paused.stopped && paused.message.unwrap().starts_with("No new points"));
}

fn taken(kind: &str, manifests: &[Value]) -> Proposal {
    let (id, keep) = (id(kind), None);
    proposed(manifests, &Intent::TakePoint(TakePoint { id, keep }))
}

#[test]
fn a_request_for_a_point_joins_another_only_before_that_takes_its_data() {
    let of_group = |phase: &str| {
        let status = json!({"requestedPoint": {"name": "first", "phase": phase, "since": NOW}});
        let mut group = manifest("ProtectionGroup", status);
        group["metadata"]["annotations"] = json!({ REQUEST: "first" });
        taken("ProtectionGroup", &[group])
    };
    for (phase, expected) in [("Pending", "first"), ("Failed", "now-20260101-130000")] {
        let request = written(&of_group(phase));
        assert_eq!(request["metadata"]["annotations"][REQUEST], expected);
    }
    assert!(of_group("Taking").writes.is_empty());

    let mut shop = manifest("DisasterInstance", json!({"recoveryPointsSince": NOW}));
    shop["spec"]["recoveryPoints"] = json!({});
    let mut first = written(&taken("DisasterInstance", std::slice::from_ref(&shop)));
    let second = written(&taken("DisasterInstance", &[shop.clone(), first.clone()]));
    assert_eq!(second["metadata"]["name"], first["metadata"]["name"]);
    first["status"] = json!({"state": "Running"});
    assert!(taken("DisasterInstance", &[shop, first]).writes.is_empty());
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
            &Selection::Before(jiff::Timestamp::MAX),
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
    let point = &own.select(&Selection::Named("early".into()), &[]).unwrap();
    let Workload::ProtectionGroup(group) = &own else {
        panic!("expected a group")
    };
    let member = |reason: &str| -> ProtectionRequest {
        let condition = json!({"type": reason, "status": "True", "reason": reason, "message": "", "lastTransitionTime": point.time});
        let spec = json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east"});
        from_value(json!({"metadata": {"name": "db"}, "spec": spec, "status": {"conditions": [condition]}})).unwrap()
    };
    let probe = group.probe(plain(point), &[&member("Other")]).unwrap();
    assert_eq!(probe.vms, [VmRef::new("shop", "db")]);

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
            group.route(plain(point), &[&member(reason)], lines).way,
            expected
        );
    }
    let route = group.route(plain(point), &[&member("Other")], &terminating);
    assert_eq!(route.vms, [VmRef::new("shop", "db")]);
    assert!(route.warning.unwrap().contains("shop/old"));
    let found = assess(&own, plain(point), Way::Create, &terminating, &[]);
    assert!(found.blockers().is_empty() && !found.destructive);
}

fn hourly() -> Value {
    let spec = json!({"type": "DataSync", "schedule": "0 * * * *", "state": "Enabled"});
    json!({"kind": "DisasterPolicy", "metadata": {"name": "hourly"}, "spec": spec})
}

fn scheduled(kind: &str, asked: Value) -> Proposal {
    let (id, settings) = (id(kind), from_value(asked).unwrap());
    let intent = Intent::SetSchedule(SetSchedule { id, settings });
    proposed(&[manifest(kind, json!({})), hourly()], &intent)
}

#[test]
fn many_points_are_thinned_out_unless_all_are_to_be_kept() {
    let of = |asked| scheduled("ProtectionGroup", asked);
    let thinned = of(json!({"every": "1h", "keep": "30d"}));
    assert!(
        thinned.steps[1].contains("76 points") && thinned.warnings.is_empty(),
        "{thinned:?}"
    );
    let all = of(json!({"every": "1h", "keep": "30d", "keepAll": "30d"}));
    assert!(all.warnings[0].contains("720 points"), "{all:?}");
}

#[test]
fn a_wrong_setting_is_refused_at_its_field() {
    for (asked, field) in [
        (json!({"every": "1h"}), "keep"),
        (json!({"every": "often", "keep": "1d"}), "every"),
        (
            json!({"every": "1h", "keep": "1d", "keepDaily": "-5"}),
            "keepDaily",
        ),
        (json!({"off": true, "keep": "1d"}), "keep"),
    ] {
        assert_eq!(
            wrong_field(&scheduled("ProtectionGroup", asked)),
            Some(field)
        );
    }
}

#[test]
fn the_present_schedule_is_read_as_it_would_be_typed() {
    let settings = [
        json!({"schedule": "0 */4 * * *", "retention": "30d"}),
        json!({}),
    ];
    let expected = [["4h", "30d"], ["1h", "2d"]];
    for ((kind, settings), expected) in KINDS.into_iter().zip(settings).zip(expected) {
        let mut shop = manifest(kind, json!({}));
        shop["spec"]["recoveryPoints"] = settings;
        let present = decide(&[shop, hourly()], |cx| schedule::present(cx, &id(kind))).unwrap();
        assert_eq!([present.every.unwrap(), present.keep.unwrap()], expected);
    }
}

#[test]
fn a_schedule_never_makes_the_syncs_of_testudo_rarer() {
    for (every, policy) in [
        ("15m", json!("shop-every-15m")),
        ("1h", Value::Null),
        ("1d", Value::Null),
    ] {
        let mut writes = scheduled("DisasterInstance", json!({"every": every})).writes;
        assert_eq!(
            writes.pop().unwrap().object()["spec"]["dataSyncPolicy"],
            policy
        );
        let created = writes
            .pop()
            .map(|new| new.object()["metadata"]["name"].clone());
        assert_eq!(created.unwrap_or_default(), policy);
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
            KINDS.map(|kind| scheduled(kind, asked.clone()).destructive),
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
