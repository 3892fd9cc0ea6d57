//! What a failover writes, what refuses it, and when a plan replaces it.

use std::sync::Arc;

use farshore_plan_api::RecoveryRun;
use farshore_ramen_api::conditions::{CONSENT_NEEDED, PROTECTED};
use farshore_ramen_api::meta::annotations::ACCEPT_DATA_LOSS;
use farshore_ramen_api::meta::labels::GLOBAL_VGR;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::failover::TARGET_INCONSISTENT;
use farshore_site_recovery_api::failover_request::plan::{ENDS, WAITS, WHOLE};
use farshore_testudo_api::operation::OperationType;
use farshore_workloads::action::Action;
use farshore_workloads::board::rows::{Engine, Gap, GapCause};
use farshore_workloads::board::{Board, Health, HubObjects};
use farshore_workloads::propose::failover::{Failover, covering_plan};
use farshore_workloads::propose::offered::{self, Chosen};
use farshore_workloads::propose::request::{self, Existing};
use farshore_workloads::propose::run::engines;
use farshore_workloads::propose::workload::instance::Operate;
use farshore_workloads::propose::{
    Answers, BlockerKind, Context, Intent, Proposal, propose, site, workload,
};
use serde_json::{Value, json};

use crate::healthy::*;

const GROUP: &str = "protectiongroups/dr-metro/shop";
const SHOP: &str = "disasterinstances/disaster-system/shop";
const WIKI: &str = "disasterinstances/disaster-system/wiki";
const LEVELS: &str = "disastergroups/disaster-system/shop";
const PAY: &str = "drplacementcontrols/pay/pay";
const PLAN: &str = "recoveryplans/dr-plans/night";

fn hub(manifests: &[Value]) -> HubObjects {
    let mut hub = HubObjects::default();
    for source in Engine::ALL.into_iter().flat_map(Engine::sources) {
        for own in manifests
            .iter()
            .filter(|own| own["kind"] == source.resource.kind)
        {
            hub.add((source.parse)(own.clone()).unwrap());
        }
    }
    hub
}

/// Every dry run is answered with these warnings.
fn decide<T>(manifests: &[Value], warnings: &[&str], decide: impl Fn(&Context) -> T) -> T {
    decide_on(&hub(manifests), warnings, decide)
}

fn decide_on<T>(objects: &HubObjects, warnings: &[&str], decide: impl Fn(&Context) -> T) -> T {
    let now = TIME.parse().unwrap();
    let (board, mut answers) = (Board::of(objects, now), Answers::default());
    loop {
        let decision = decide(&Context {
            objects,
            board: &board,
            answers: &answers,
            now,
        });
        let missing = answers.take_missing();
        if missing.is_empty() {
            return decision;
        }
        for question in missing {
            answers.answer(question, Ok(json!(warnings)));
        }
    }
}

fn planned(id: &str) -> Failover {
    Failover {
        id: id.into(),
        ..Failover::default()
    }
}

fn unplanned(id: &str) -> Failover {
    Failover {
        unplanned: true,
        ..planned(id)
    }
}

fn forced(id: &str) -> Failover {
    Failover {
        force: true,
        ..unplanned(id)
    }
}

fn to(cluster: &str, asked: Failover) -> Failover {
    Failover {
        to: Some(cluster.into()),
        ..asked
    }
}

fn proposed(manifests: &[Value], asked: Failover) -> Proposal {
    let intent = Intent::Failover(asked);
    decide(manifests, &[WHOLE], |cx| propose(cx, &intent))
}

fn written(proposal: &Proposal) -> &Value {
    assert_eq!(
        (&proposal.blockers[..], proposal.writes.len()),
        (&[][..], 1)
    );
    proposal.writes[0].object()
}

fn blockers(proposal: &Proposal) -> String {
    proposal
        .blockers
        .iter()
        .map(|blocker| &*blocker.message)
        .collect()
}

fn without_standby(name: &str) -> Value {
    let mut instance = instance(name);
    instance["status"]["standbyLock"] = json!("FormerPrimary");
    instance
}

fn in_global_group(names: &[&str]) -> Vec<Value> {
    let mut all = Vec::from_iter(names.iter().copied().map(drpc));
    for member in &mut all {
        member["metadata"]["labels"] = json!({GLOBAL_VGR: "lun"});
    }
    [vec![policy()], all].concat()
}

#[test]
fn a_planned_failover_from_a_site_that_any_engine_has_lost_is_refused_with_the_loss() {
    // Only the zone has noticed.
    let mut all = [
        group("shop", 1),
        vec![config(), instance("shop"), policy(), drpc("pay")],
    ]
    .concat();
    all[0]["status"]["clusters"][0]["reachable"] = json!(false);
    all[0]["status"]["clusters"][0]["leaseHeld"] = json!(false);
    for id in [GROUP, SHOP, PAY] {
        let refused = proposed(&all, planned(id));
        assert_eq!(
            refused.blockers[0].action.as_deref(),
            Some(&unplanned(id).action()),
            "{id}"
        );
        assert!(refused.writes.is_empty() && refused.destructive, "{id}");
        let accepted = proposed(&all, unplanned(id));
        assert_eq!(refused.data_at_risk, accepted.data_at_risk, "{id}");
        assert_eq!(accepted.blockers, [], "{id}");
    }
    let operation = Intent::Operate(Operate::new(SHOP, OperationType::Failover));
    let refused = decide(&all, &[], |cx| propose(cx, &operation));
    assert_eq!(refused.blockers[0].kind, BlockerKind::Conflict);
    assert!(refused.data_at_risk[0].contains("all writes after"));
}

#[test]
fn a_request_keeps_its_name_until_it_is_over() {
    let mut all = group("shop", 1);
    let name =
        |all: &[Value], asked: Failover| written(&proposed(all, asked))["metadata"]["name"].clone();
    let mut first = written(&proposed(&all, planned(GROUP))).clone();
    let (new, own) = (first.clone(), first["metadata"]["name"].clone());
    first["metadata"]["uid"] = json!("first");
    assert_eq!(
        name(
            &all,
            Failover {
                reason: Some("Drill".into()),
                ..planned(GROUP)
            }
        ),
        own
    );
    assert_eq!(request::existing(&new, &first), Existing::Same);
    all.push(first.clone());
    assert_eq!(name(&all, planned(GROUP)), own);
    assert_ne!(name(&all, unplanned(GROUP)), own);

    for (part, change) in [
        ("status", ("state", json!("Failed"))),
        ("spec", ("abort", json!(true))),
    ] {
        let mut over = first.clone();
        over[part][change.0] = change.1;
        assert!(matches!(
            request::existing(&new, &over),
            Existing::Earlier { .. }
        ));
        *all.last_mut().unwrap() = over;
        assert_ne!(name(&all, planned(GROUP)), own, "{part}");
    }
}

#[test]
fn a_workload_fails_over_by_its_plan_unless_the_user_chooses_otherwise() {
    let mut all = vec![
        config(),
        instance("shop"),
        instance("wiki"),
        plan("night", "shop"),
    ];
    let covering =
        |all: &[Value], asked: Failover| decide(all, &[], |cx| covering_plan(cx, &asked));
    assert!(covering(&all, planned(SHOP)).unwrap().replaces_workload());
    assert_eq!(covering(&all, planned(WIKI)), None);
    let run = proposed(&all, unplanned(SHOP));
    assert_eq!(
        (&*run.subject, &written(&run)["spec"]["mode"]),
        (PLAN, &json!("Unplanned"))
    );

    let steps = all[3]["spec"]["steps"].as_array_mut().unwrap();
    steps.push(json!({"name": "wiki", "disasterInstance": {"namespace": "disaster-system", "name": "wiki"}}));
    steps.push(json!({"name": "name", "dns": {"name": "shop.example.com", "targets": {"east": ["192.0.2.1"], "west": ["192.0.2.2"]}}}));
    // It would fail over more than was named, so it is only offered.
    assert_eq!(covering(&all, planned(SHOP)).unwrap().others, [WIKI]);
    let alone = proposed(&all, planned(SHOP));
    assert_eq!(written(&alone)["kind"], "DisasterOperation");
    let warnings = alone.warnings.concat();
    assert!(
        warnings.contains("order, approvals and Jobs of plan/night")
            && warnings.contains("shop.example.com")
    );

    // Only a failback gives it a standby first.
    all[1] = without_standby("shop");
    (
        all[1]["status"]["primaryCluster"],
        all[1]["status"]["secondaryCluster"],
    ) = (json!("west"), json!("east"));
    assert!(covering(&all, planned(SHOP)).unwrap().failover.failback);
}

/// Both instances are on west, and the plan returns the second only in a failback.
fn failed_over() -> Vec<Value> {
    let mut all = vec![
        config(),
        instance("shop"),
        instance("wiki"),
        plan("night", "shop"),
    ];
    for instance in &mut all[1..3] {
        instance["status"]["primaryCluster"] = json!("west");
        instance["status"]["secondaryCluster"] = json!("east");
    }
    let wiki = json!({"name": "wiki", "modes": ["Failback"], "disasterInstance": {"namespace": "disaster-system", "name": "wiki"}});
    all[3]["spec"]["steps"].as_array_mut().unwrap().push(wiki);
    all[3]["status"]["targetCluster"] = json!("east");
    all
}

fn mode_and_target(proposal: &Proposal) -> Value {
    let spec = &proposal.writes[0].object()["spec"];
    json!([spec["mode"], spec["targetCluster"]])
}

#[test]
fn a_planned_run_to_the_primary_site_is_a_failback_however_it_is_spelled() {
    let (all, failback) = (failed_over(), json!(["Failback", "east"]));
    let with_force = |id: &str| Failover {
        force: true,
        ..planned(id)
    };
    for (asked, expected) in [
        (planned(PLAN), &failback),
        (to("east", planned(PLAN)), &failback),
        (with_force(PLAN), &failback),
        (to("west", planned(PLAN)), &json!(["Planned", "west"])),
        (unplanned(PLAN), &json!(["Unplanned", "east"])),
    ] {
        let found = mode_and_target(&proposed(&all, asked.clone()));
        assert_eq!(&found, expected, "{asked:?}");
    }
    for from in [None, Some("west".to_owned())] {
        let asked = Failover {
            from,
            ..planned("")
        };
        let ids = [SHOP, WIKI].map(String::from);
        let runs = decide(&all, &[], |cx| site::propose(cx, &ids, &asked));
        assert_eq!(
            Value::from_iter(runs.iter().map(mode_and_target)),
            json!([failback])
        );
    }
    let covering = decide(&all, &[], |cx| covering_plan(cx, &with_force(SHOP)));
    assert_eq!(covering.unwrap().others, [WIKI]);
    let alone = proposed(&all, planned(WIKI)).warnings.concat();
    assert!(alone.contains("Jobs of plan/night"), "{alone}");
}

#[test]
fn an_option_in_the_console_does_not_turn_a_failback_around() {
    // The plan is only to be finished on east, so its standby is west.
    let all = [config(), instance("shop"), plan("night", "shop")];
    for (unplanned, mode) in [(false, "Failback"), (true, "Unplanned")] {
        let action = json!({"verb": "failover", "id": PLAN, "to": null, "failback": true, "unplanned": unplanned, "force": true, "vms": []});
        let mut chosen = Chosen {
            action: serde_json::from_value(action).unwrap(),
            ignore_plans: false,
            queue: false,
            lossless: None,
            reason: None,
            plan_generation: None,
        };
        // The dialog requests the action of its preview.
        for _ in ["preview", "request"] {
            let resolved = decide(&all, &[], |cx| offered::resolve(cx, &chosen)).unwrap();
            assert_eq!(mode_and_target(&resolved.proposal), json!([mode, "east"]));
            chosen.action = resolved.action;
        }
    }
}

#[test]
fn the_advice_to_fail_over_unplanned_skips_the_plan_only_if_the_user_has() {
    let all = [config_without("east"), instance("shop")];
    for ignore_plans in [true, false] {
        let asked = Failover {
            ignore_plans,
            ..planned(SHOP)
        };
        let advice = proposed(&all, asked).blockers.remove(0).action.unwrap();
        assert!(
            matches!(*advice, Action::Failover { unplanned: true, ignore_plans: kept, .. } if kept == ignore_plans),
            "{advice:?}"
        );
    }
}

#[test]
fn without_a_current_board_only_an_unplanned_failover_starts() {
    let mut objects = hub(&[instance("shop")]);
    objects.gaps.push(Gap {
        id: "Unreachable".into(),
        cause: GapCause::Unreachable,
        message: "Try again.".into(),
    });
    let operation = |force| Operate {
        force,
        ..Operate::new(SHOP, OperationType::Failover)
    };
    for (intent, expected) in [
        (
            Intent::Operate(operation(false)),
            Some(BlockerKind::Unavailable),
        ),
        (
            Intent::Failover(planned(SHOP)),
            Some(BlockerKind::Unavailable),
        ),
        (Intent::Operate(operation(true)), None),
        (Intent::Failover(unplanned(SHOP)), None),
    ] {
        let mut proposal = decide_on(&objects, &[], |cx| propose(cx, &intent));
        proposal.overrule_forecasts();
        let found = proposal.blockers.first().map(|blocker| blocker.kind);
        assert_eq!(found, expected, "{intent:?}");
    }
}

#[test]
fn unprotecting_names_the_data_at_risk() {
    let all = [config(), instance("shop"), policy(), drpc("pay")];
    for (id, expected) in [
        (SHOP, "all later writes"),
        (PAY, "all data that has no backup"),
    ] {
        let intent = Intent::Unprotect(id.into());
        let risks = decide(&all, &[], |cx| propose(cx, &intent)).data_at_risk;
        assert!(risks.concat().contains(expected), "{risks:?}");
    }
}

#[test]
fn what_a_run_has_left_on_a_lost_site_starts_without_the_plan() {
    let mut all = vec![
        config_without("east"),
        instance("shop"),
        plan("night", "shop"),
    ];
    assert_eq!(proposed(&all, unplanned(SHOP)).subject, PLAN);
    all.push(json!({
        "kind": "RecoveryRun", "metadata": {"namespace": "dr-plans", "name": "one"}, "spec": {"planRef": {"name": "night"}, "mode": "Unplanned"},
        "status": {"phase": "Failed", "targetCluster": "west", "completionTime": "2026-01-01T00:05:00.000000Z"},
    }));
    assert_eq!(proposed(&all, unplanned(SHOP)).subject, SHOP);
}

#[test]
fn an_unplanned_run_goes_by_the_forecast_of_each_group_and_makes_no_dry_run_for_it() {
    let mut all = [group("shop", 1), vec![plan("night", "shop")]].concat();
    all[4]["spec"]["steps"] =
        json!([{"name": "db", "protectionGroup": {"namespace": "dr-metro", "name": "shop"}}]);
    let forecast = |outcome: &str, reason: &str| json!({"targetCluster": "west", "outcome": outcome, "reason": reason, "message": "Why."});
    for (forecast, expected) in [
        (forecast("Complete", ""), None),
        (forecast("Partial", "Other"), Some("Step db will fail")),
        (
            forecast("Blocked", TARGET_INCONSISTENT),
            Some("Step db waits for your approval"),
        ),
        (Value::Null, Some("Not every step could be checked")),
    ] {
        all[1]["status"]["failoverForecast"] = forecast;
        let cautions = decide(&all, &[ENDS, WHOLE], |cx| {
            engines::check(
                cx,
                cx.objects.find("dr-plans", "night").unwrap(),
                "west",
                false,
            )
            .cautions
        });
        assert_eq!(
            cautions.len(),
            usize::from(expected.is_some()),
            "{cautions:?}"
        );
        assert!(
            cautions.concat().starts_with(expected.unwrap_or_default()),
            "{cautions:?}"
        );
    }
}

#[test]
fn a_repeated_failover_joins_the_run_that_waits() {
    let mut all = vec![
        config_without("east"),
        instance("shop"),
        plan("night", "shop"),
    ];
    let mut run = written(&proposed(&all, unplanned(SHOP))).clone();
    run["metadata"]["uid"] = json!("first");
    run["status"] = json!({"phase": "WaitingForApproval", "targetCluster": "west"});
    all.push(run);
    assert_eq!(proposed(&all, unplanned(SHOP)).subject, PLAN);
    all[2]["status"]["targetCluster"] = json!("east");
    let again = proposed(&all, unplanned(PLAN));
    assert_eq!(written(&again)["metadata"]["uid"], "first");
}

#[test]
fn a_request_joins_none_that_a_later_one_undoes() {
    let mut all = group("shop", 1);
    for (second, target) in [(1, "west"), (2, "east")] {
        let mut request = written(&proposed(&all, to(target, planned(GROUP)))).clone();
        request["metadata"]["uid"] = json!(target);
        request["metadata"]["creationTimestamp"] = json!(format!("2026-01-01T00:00:0{second}Z"));
        all.push(request);
    }
    let metadata =
        |target| written(&proposed(&all, to(target, planned(GROUP))))["metadata"].clone();
    assert_eq!(metadata("east")["uid"], "east");
    let third = metadata("west");
    assert!(third["uid"].is_null() && third["name"] != all[4]["metadata"]["name"]);
}

#[test]
fn a_plan_whose_steps_have_not_followed_its_workloads_can_be_finished() {
    let mut night = plan("night", "shop");
    let job = json!({"name": "job", "job": {"template": {"spec": {"template": {"spec": {"containers": []}}}}}});
    night["spec"]["steps"].as_array_mut().unwrap().push(job);
    let (ready, not_ready) = (("True", "ChecksPassed"), ("False", "ChecksFailed"));
    for ((status, reason), standby, phase, state, finishing) in [
        (ready, "east", "Completed", "Failed over", None),
        (
            ready,
            "east",
            "Aborted",
            "Unfinished",
            Some("Unplanned west"),
        ),
        (
            not_ready,
            "east",
            "Aborted",
            "Unfinished",
            Some("Unplanned west"),
        ),
        (
            ready,
            "west",
            "Completed",
            "Unfinished",
            Some("Failback east"),
        ),
        (ready, "west", "Aborted", "Ready", None),
    ] {
        night["status"]["conditions"] = json!([condition("Ready", status, reason, "")]);
        night["status"]["targetCluster"] = json!(standby);
        let time = "2026-01-01T00:00:00.000000Z";
        let task = json!({"name": "failover/it", "step": "it", "action": "Failover", "stage": "Recover", "state": "Completed", "startTime": time});
        let run: RecoveryRun = serde_json::from_value(json!({
            "metadata": {"namespace": "dr-plans", "name": "one"}, "spec": {"planRef": {"name": "night"}, "mode": "Unplanned"},
            "status": {"phase": phase, "targetCluster": "west", "completionTime": time, "steps": [task]},
        }))
        .unwrap();
        let mut objects = hub(std::slice::from_ref(&night));
        objects.add(Arc::new(run));
        let row = Board::of(&objects, TIME.parse().unwrap()).plans.remove(0);
        let choice = row.choices.iter().find(|choice| choice.finishes);
        let choice = choice.map(|choice| format!("{} {}", choice.mode, choice.target_cluster));
        assert_eq!((&*row.verdict.state, choice.as_deref()), (state, finishing));
        assert_eq!(row.verdict.health == Health::Ok, finishing.is_none());
    }
}

#[test]
fn a_site_fails_over_with_one_request_for_each_plan_and_group() {
    let mut night = plan("night", "a");
    night["spec"]["steps"][0]["name"] = json!("first");
    let second = json!({"name": "second", "disasterInstance": {"namespace": "disaster-system", "name": "b"}});
    night["spec"]["steps"].as_array_mut().unwrap().push(second);
    let mut all = [
        in_global_group(&["pay", "tax"]),
        ["a", "b", "c", "d", "e"].map(instance).into(),
    ]
    .concat();
    all.extend([
        config(),
        night,
        disaster_group("bc", &["b", "c"]),
        disaster_group("cd", &["c", "d"]),
        disaster_group("de", &["d", "e"]),
    ]);
    let id = |name: &str| match name {
        "pay" | "tax" => format!("drplacementcontrols/{name}/{name}"),
        _ if name.len() == 2 => format!("disastergroups/disaster-system/{name}"),
        _ => format!("disasterinstances/disaster-system/{name}"),
    };
    for (selected, target, expected) in [
        ("a b c", "west", "night c"),
        ("a c", "west", "a c"),
        ("bc a b", "west", "night c"),
        ("a b", "north", "a b"),
        ("pay tax c d e cd de", "west", "cd e pay"),
    ] {
        let ids = Vec::from_iter(selected.split(' ').map(id));
        let asked = Failover {
            from: Some("east".into()),
            ..to(target, unplanned(""))
        };
        let found = decide(&all, &[], |cx| site::propose(cx, &ids, &asked));
        let names = Vec::from_iter(
            found
                .iter()
                .filter_map(|proposal| proposal.subject.rsplit('/').next()),
        );
        assert_eq!(names.join(" "), expected, "{selected}");
    }
}

#[test]
fn vms_fail_over_to_the_site_that_they_are_not_on() {
    let mut all = group("shop", 3);
    all[1]["status"]["awayVMs"] = json!([{"namespace": "shop", "name": "vm-0"}]);
    for (vms, from, expected) in [
        (&["vm-0"][..], None, Some("east")),
        (&["vm-1", "vm-2"], None, Some("west")),
        (&[], Some("west"), Some("east")),
        (&[], None, None),
        (&["vm-0", "vm-1"], None, None),
    ] {
        let asked = Failover {
            vms: vms.iter().map(|vm| VmRef::new("shop", vm)).collect(),
            from: from.map(String::from),
            ..planned(GROUP)
        };
        let target = decide(&all, &[], |cx| workload::target(cx, &asked));
        assert_eq!(target.ok().as_deref(), expected, "{vms:?}");
    }
}

#[test]
fn a_failback_returns_a_restore_only_if_that_has_changed_the_site() {
    for (source, expected) in [("east", Some("east")), ("west", None)] {
        let restore = json!({
            "kind": "FailoverRequest", "metadata": {"namespace": "dr-metro", "name": "one"},
            "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"},
            "status": {"state": "Completed", "sourceCluster": source, "point": "one", "conditions": [condition("PointRestored", "True", "PointRestored", "")]},
        });
        let all = [group("shop", 1), vec![restore]].concat();
        let asked = Failover {
            failback: true,
            ..planned(GROUP)
        };
        let target = decide(&all, &[], |cx| workload::target(cx, &asked));
        assert_eq!(target.ok().as_deref(), expected);
    }
}

#[test]
fn only_a_preview_that_is_sure_to_fail_keeps_an_unplanned_failover_out() {
    use BlockerKind::{Unavailable, WouldFail};
    for (lines, of_planned, of_unplanned) in [
        (&[][..], Some(Unavailable), None),
        (&[WAITS, WHOLE], None, None),
        (&[ENDS, WHOLE], Some(WouldFail), Some(WouldFail)),
    ] {
        for (asked, expected) in [
            (planned(GROUP), of_planned),
            (unplanned(GROUP), of_unplanned),
        ] {
            let intent = Intent::Failover(asked);
            let proposal = decide(&group("shop", 1), lines, |cx| propose(cx, &intent));
            assert_eq!(
                proposal.blockers.first().map(|blocker| blocker.kind),
                expected,
                "{lines:?}"
            );
        }
    }
}

#[test]
fn an_instance_gets_the_smallest_manifest_and_only_for_its_standby() {
    let all = [config(), instance("shop")];
    let expected = json!({"instanceName": "shop", "operationType": "failover"});
    assert_eq!(
        written(&proposed(&all, to("west", planned(SHOP))))["spec"],
        expected
    );
    for wrong in ["east", "north"] {
        let proposal = proposed(&all, to(wrong, unplanned(SHOP)));
        assert!(proposal.writes.is_empty() && !proposal.blockers.is_empty());
    }
    let lost = [config_without("west"), instance("shop")];
    assert_eq!(proposed(&lost, unplanned(SHOP)).blockers.len(), 1);
}

#[test]
fn an_instance_without_a_standby_returns_to_its_former_primary_only_with_force() {
    let all = [config_without("east"), without_standby("shop")];
    let asked = proposed(&all, unplanned(SHOP));
    assert!(asked.writes.is_empty());
    assert_eq!(
        asked.blockers[0].action.as_deref(),
        Some(&forced(SHOP).action())
    );
    assert_eq!(
        written(&proposed(&all, forced(SHOP)))["spec"]["operationType"],
        "undo"
    );
}

#[test]
fn force_gives_each_member_of_a_group_the_operation_that_starts_it() {
    let all = [
        config_without("east"),
        without_standby("a"),
        instance("b"),
        disaster_group("shop", &["a", "b"]),
    ];
    let asked = proposed(&all, unplanned(LEVELS));
    assert_eq!(written(&asked)["spec"]["groupName"], "shop");
    assert!(asked.warnings.concat().contains("di/a: "));
    let writes = proposed(&all, forced(LEVELS)).writes;
    let specs = writes.iter().map(|write| &write.object()["spec"]);
    let found =
        Value::from_iter(specs.map(|spec| json!([spec["instanceName"], spec["operationType"]])));
    assert_eq!(found, json!([["a", "undo"], ["b", "failover"]]));
}

#[test]
fn a_group_that_is_halfway_goes_on_and_one_that_is_done_needs_a_standby() {
    let moved = |name| {
        let mut instance = instance(name);
        instance["status"] = json!({"fsmState": "Active", "primaryCluster": "west", "secondaryCluster": "east", "standbyLock": "FormerPrimary"});
        instance
    };
    let mut all = [
        config(),
        moved("a"),
        instance("b"),
        disaster_group("shop", &["a", "b"]),
    ];
    assert_eq!(
        written(&proposed(&all, planned(LEVELS)))["spec"]["groupName"],
        "shop"
    );
    all[2] = moved("b");
    let reprotect = Action::Reprotect { id: LEVELS.into() };
    assert_eq!(
        proposed(&all, planned(LEVELS)).blockers[0]
            .action
            .as_deref(),
        Some(&reprotect)
    );
    let intent = Intent::Operate(Operate::new(LEVELS, OperationType::Reprotect));
    let proposal = decide(&all, &[], |cx| propose(cx, &intent));
    assert!(
        proposal
            .warnings
            .contains(&"This overwrites its volumes on east.".to_owned())
    );
}

#[test]
fn an_earlier_operator_gets_only_an_unplanned_failover() {
    for (version, is_earlier) in [
        (None, true),
        (Some("0.3.9"), true),
        (Some("unknown"), true),
        (Some("0.100.0"), false),
        (Some("10.0.0-rc.1"), false),
    ] {
        let mut all = [config(), instance("shop")];
        all[1]["status"]["operatorVersion"] = json!(version);
        let overruled = proposed(
            &all,
            Failover {
                skip_preview: true,
                ..planned(SHOP)
            },
        );
        assert_eq!(
            blockers(&overruled).contains("Upgrade it first"),
            is_earlier
        );
        assert_eq!(
            written(&proposed(&all, unplanned(SHOP)))["spec"]["force"],
            true
        );
    }
}

#[test]
fn all_members_of_a_global_group_get_the_same_action() {
    let all = [in_global_group(&["pay", "tax"]), vec![drpc("wiki")]].concat();
    let proposal = proposed(&all, planned(PAY));
    let patches = proposal
        .writes
        .iter()
        .map(|write| json!([write.object()["metadata"]["name"], write.object()["spec"]]));
    let spec = json!({"action": "Relocate", "preferredCluster": "west"});
    assert_eq!(
        Value::from_iter(patches),
        json!([["pay", spec], ["tax", spec]])
    );
    assert!(proposal.blockers.is_empty() && proposal.warnings[0].contains("drpc/tax"));
}

#[test]
fn force_accepts_only_a_loss_that_the_operator_has_named() {
    let mut all = in_global_group(&["pay", "tax"]);
    for member in &mut all[1..] {
        member["spec"]["action"] = json!("Failover");
        member["spec"]["failoverCluster"] = json!("west");
    }
    all[2]["status"]["conditions"][2] = condition(CONSENT_NEEDED, "True", "Any", "It is old.");
    let writes = proposed(&all, forced(PAY)).writes;
    let accepts = writes
        .iter()
        .map(|write| write.object()["metadata"]["annotations"][ACCEPT_DATA_LOSS] == "west");
    assert_eq!(Vec::from_iter(accepts), [false, true]);
}

#[test]
fn a_deleted_member_fails_over_with_its_group_or_is_refused_alone() {
    for (reason, together, recoveries) in [
        ("LastCopyKept", 2, &[(2, false)][..]),
        ("Deleting", 1, &[(1, false), (1, true)]),
    ] {
        let mut all = in_global_group(&["pay", "tax"]);
        all[2]["metadata"]["deletionTimestamp"] = json!(TIME);
        all[2]["status"]["conditions"][1] = condition("PeerReady", "False", reason, "");
        let pay = proposed(&all, unplanned(PAY));
        assert_eq!((pay.writes.len(), pay.blockers.len()), (together, 0));
        let tax = proposed(&all, unplanned("drplacementcontrols/tax/tax"));
        assert_eq!(blockers(&tax).contains("no standby"), together == 1);
        assert!(
            proposed(&all, planned(PAY))
                .warnings
                .concat()
                .contains("/tax")
        );

        all.push(config_without("east"));
        let board = Board::of(&hub(&all), TIME.parse().unwrap());
        let found = board.outages[0]
            .recoveries
            .iter()
            .map(|one| (one.workloads.len(), one.blocker.is_some()));
        assert_eq!(Vec::from_iter(found), recoveries, "{reason}");
    }
}

#[test]
fn an_application_that_cannot_start_is_refused_and_one_that_would_wait_is_warned_of() {
    let mut all = [policy(), drpc("pay")];
    assert!(blockers(&proposed(&all, to("east", planned(PAY)))).contains("already placed"));
    assert!(blockers(&proposed(&all, to("north", unplanned(PAY)))).contains("no cluster north"));

    all[1]["status"]["conditions"][2] = condition(PROTECTED, "False", "Late", "The sync is late.");
    let late = proposed(&all, planned(PAY));
    let warnings = late.warnings.concat();
    assert!(
        late.blockers.is_empty()
            && warnings.contains("The sync is late.")
            && warnings.contains("relocation waits")
    );
    assert_eq!(proposed(&all, unplanned(PAY)).blockers, []);

    all[0]["status"]["drType"] = json!(farshore_ramen_api::policy::DrType::Metro);
    assert!(blockers(&proposed(&all, unplanned(PAY))).contains("patch drcluster east"));
    all[1]["status"]["resourceConditions"] = Value::Null;
    assert!(blockers(&proposed(&all, unplanned(PAY))).contains("empty volumes"));
}
