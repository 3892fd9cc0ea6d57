//! Each rule of the checker, with a forged run that violates it and one that does not.

use farshore_lab::faults::{Route, Traffic};
use farshore_plan_api::run::DataLoss;
use farshore_plan_api::{IMAGE, RUN};
use farshore_plan_sim::checker::{Checker, data};
use farshore_plan_sim::network::Connection::{self, HubPower};
use farshore_plan_sim::schedule::Phase;
use farshore_simulation::outcome::Broken;
use farshore_site_recovery_api::zone_settings::annotations::CLAIM_EPOCH;
use jiff::Timestamp;
use serde_json::{Value, json};

/// The name of the rule that is violated; empty if none is.
fn rule(checked: Result<(), Broken>) -> &'static str {
    checked.err().map_or("", |(rule, _)| rule)
}

fn during(phase: Phase) -> Checker {
    let mut checker = Checker::default();
    checker.phase = phase;
    checker
}

fn object(kind: &str, namespace: &str, name: &str, mut more: Value) -> Value {
    more["kind"] = kind.into();
    more["metadata"]["namespace"] = namespace.into();
    more["metadata"]["name"] = name.into();
    more
}

fn commit(checker: &mut Checker, cluster: &str, object: &Value) -> &'static str {
    rule(checker.changed(100.0, cluster, object, false))
}

fn vm() -> Value {
    let status = json!({ "status": { "phase": "Running" } });
    object("VirtualMachineInstance", "database", "db01", status)
}

fn web(replicas: u32) -> Value {
    let more = json!({ "spec": { "replicas": replicas }, "status": { "readyReplicas": replicas } });
    object("Deployment", "shop", "web", more)
}

fn probe(namespace: &str) -> Value {
    let status = json!({ "status": { "conditions": [{ "type": "Complete", "status": "True" }] } });
    object("Job", namespace, "probe", status)
}

fn replica(more: Value) -> Value {
    object("DRBDResource", "database", "db01", more)
}

#[test]
fn recover_promotes_starts_and_stops_nothing() {
    let broken = "recover-disturbs-nothing";
    let promoted = replica(json!({ "spec": { "role": "Primary" } }));
    for started in [promoted, vm(), web(1)] {
        assert_eq!(
            commit(&mut during(Phase::Recover), "west", &started),
            broken
        );
    }
    let mut checker = during(Phase::Return);
    assert_eq!(commit(&mut checker, "west", &web(1)), "");
    checker.phase = Phase::Rejoin;
    assert_eq!(commit(&mut checker, "west", &web(1)), "");
    assert_eq!(commit(&mut checker, "west", &web(0)), broken);
}

#[test]
fn a_claimed_site_refuses_the_old_hub_after_its_window() {
    let mut checker = during(Phase::Recover);
    let epoch = json!({ "metadata": { "annotations": { CLAIM_EPOCH: "2" } } });
    commit(
        &mut checker,
        "west",
        &object("Namespace", "", "system", epoch),
    );
    checker.note_recovered(100.0, "west");
    let group = "/volumereplicationgroups/billing";
    let (role, scale) = ("/drbdresources/db01", "/namespaces/shop/deployments/web");
    let definition = "/customresourcedefinitions/drbdresources.siterecovery.trilio.io";
    for (now, on, to, target, outcome, broken) in [
        (101.0, "hub", "west", definition, "200", ""),
        (101.0, "hub", "west", role, "200", "old-hub-refused"),
        (101.0, "hub", "west", role, "409", ""),
        (101.0, "hub", "east", role, "200", ""),
        (101.0, "west", "west", role, "200", ""),
        (104.0, "hub", "west", group, "200", ""),
        (106.0, "hub", "west", group, "200", "old-hub-refused"),
        (109.0, "hub", "west", scale, "200", ""),
        (111.0, "hub", "west", scale, "200", "old-hub-refused"),
    ] {
        let route = &Route {
            process: "any".into(),
            on: on.into(),
            to: to.into(),
        };
        let method = "PATCH";
        let write = Traffic {
            route,
            method,
            target,
            outcome,
        };
        assert_eq!(
            rule(checker.requested(now, &write)),
            broken,
            "{route} {target}"
        );
    }
}

#[test]
fn steps_start_in_order_and_stop_in_reverse() {
    let to_west =
        json!({ "spec": { "endpoints": [{ "targets": [farshore_plan_lab::dns::WEST] }] } });
    let dns = object("DNSEndpoint", "dr-plans", "shop", to_west);
    let all = [vm(), probe("database"), web(1), probe("shop"), dns];
    let first_broken = |left_out| {
        let mut checker = during(Phase::Failover);
        let kept = all.iter().enumerate().filter(|(at, _)| *at != left_out);
        let mut rules = kept.map(|(_, one)| commit(&mut checker, "west", one));
        rules.find(|rule| !rule.is_empty())
    };
    let order = Some("order");
    assert_eq!([0, 1, 3, 5].map(first_broken), [order, order, order, None]);
    for (replicas, broken) in [(1, "order"), (0, "")] {
        let mut checker = during(Phase::Failback);
        commit(&mut checker, "west", &vm());
        commit(&mut checker, "west", &web(replicas));
        assert_eq!(rule(checker.changed(0.0, "west", &vm(), true)), broken);
    }
}

#[test]
fn a_second_start_may_follow_a_promotion_in_a_partition_until_the_demotion() {
    let mut checker = during(Phase::Return);
    let spec = json!({ "spec": { "failoverType": "unplanned" } });
    let request = object("FailoverRequest", "dr-metro", "a", spec);
    commit(&mut checker, "west", &request);
    let role = |role: &str| replica(json!({ "status": { "role": role } }));
    checker.set_lost(Connection::TO_WEST.into());
    commit(&mut checker, "east", &role("Primary"));
    checker.set_lost([].into());
    assert_eq!(rule(checker.started_twice("east")), "");
    for next in ["Secondary", "Primary"] {
        commit(&mut checker, "east", &role(next));
        assert_eq!(rule(checker.started_twice("east")), "second-primary");
    }
}

#[test]
fn a_second_primary_needs_an_unplanned_failover_in_a_partition_and_is_reported() {
    let (mut checker, broken) = (during(Phase::Failover), "second-primary");
    checker.set_lost(Connection::TO_WEST.into_iter().chain([HubPower]).collect());
    assert_eq!(rule(checker.started_twice("west")), broken);
    let spec = json!({ "spec": { "failoverType": "unplanned" } });
    commit(
        &mut checker,
        "west",
        &object("FailoverRequest", "dr-metro", "a", spec),
    );
    assert_eq!(rule(checker.started_twice("west")), "");
    assert_eq!(rule(checker.started_twice("east")), broken);
    checker.set_lost(Connection::TO_WEST.into());
    assert_eq!(rule(checker.started_twice("east")), "");
    checker.set_lost([].into());
    assert_eq!(rule(checker.started_twice("west")), broken);

    assert_eq!(rule(checker.check_reported()), broken);
    let split = json!({ "status": { "conditions": [{ "type": "SplitBrain", "status": "True" }] } });
    commit(
        &mut checker,
        "west",
        &object("ProtectionRequest", "dr-metro", "db01", split),
    );
    assert_eq!(rule(checker.check_reported()), "");
}

#[test]
fn only_the_user_discards_data() {
    let (mut checker, broken) = (during(Phase::Resync), "nothing-discarded");
    checker.has_diverged = true;
    let target =
        replica(json!({ "status": { "volumes": [{ "replicationState": "SyncTarget" }] } }));
    let restore = object("Restore", "velero", "a", json!({}));
    assert_eq!(commit(&mut checker, "east", &target), broken);
    assert_eq!(commit(&mut checker, "east", &restore), broken);
    (checker.may_discard_disks, checker.may_discard_volumes) = (true, true);
    assert_eq!(commit(&mut checker, "east", &target), "");
    assert_eq!(commit(&mut checker, "east", &restore), "");
    assert_eq!(commit(&mut checker, "west", &target), broken);
}

#[test]
fn a_missing_write_must_have_been_reported() {
    let loss = |seconds| DataLoss {
        seconds,
        message: String::new(),
    };
    let vm = |missing, seconds| rule(data::vm_loss(&[missing], 5, Some(&loss(seconds))));
    assert_eq!(
        [vm(6, None), vm(5, None), vm(6, Some(0))],
        ["", "data", "data"]
    );
    let (written, began) = (Timestamp::constant(100, 0), Timestamp::constant(160, 0));
    let files = |seconds| {
        rule(data::application_loss(
            Some(written),
            began,
            Some(&loss(seconds)),
        ))
    };
    assert_eq!([Some(60), Some(50), None].map(files), ["", "data", "data"]);
    let back = |left: Option<u8>, found: Option<u8>| {
        rule(data::lossless("it", left.as_ref(), found.as_ref()))
    };
    assert_eq!(
        [
            back(Some(1), Some(1)),
            back(Some(1), Some(2)),
            back(None, None)
        ],
        ["", "data", "data"]
    );
}

fn route(process: &str, on: &str, to: &str) -> Route {
    Route {
        process: process.into(),
        on: on.into(),
        to: to.into(),
    }
}

#[test]
fn only_recover_lets_a_hub_change_the_records_of_another() {
    let copy = object("ConfigMap", "farshore-access", "copy", json!({}));
    let first_broken = |writers: &[(&str, &str)]| {
        let mut checker = Checker::default();
        let mut write =
            |(process, on): &(&str, &str)| rule(checker.wrote(&route(process, on, "east"), &copy));
        writers.iter().position(|writer| write(writer) == "one-hub")
    };
    let (old, new, recover) = ((IMAGE, "hub"), (IMAGE, "west"), ("pgctl", "west"));
    let site = ("farshore/workload-manager", "east");
    assert_eq!(first_broken(&[old, site, old, recover, new]), None);
    assert_eq!(first_broken(&[old, site, new]), Some(2));
    assert_eq!(first_broken(&[old, recover, old]), Some(2));

    let mut checker = Checker::default();
    assert_eq!(rule(checker.check_has_records()), "one-hub");
    for (on, method, target, broken) in [
        ("hub", "PUT", "/bucket/_hub/west/index?signature=1", ""),
        ("hub", "PUT", "/bucket/probe", ""),
        ("west", "PUT", "/bucket/probe", ""),
        ("west", "GET", "/bucket/_hub/west/index", ""),
        ("west", "DELETE", "/bucket/_hub/west/index", "one-hub"),
    ] {
        let write = Traffic {
            route: &route(IMAGE, on, "store"),
            method,
            target,
            outcome: "200",
        };
        assert_eq!(rule(checker.requested(0.0, &write)), broken, "{target}");
    }
}

/// A run to west with one action.
fn run(phase: &str, step: &str, action: &str, state: &str) -> Value {
    let task =
        json!({ "name": step, "step": step, "action": action, "stage": "Recover", "state": state });
    let mut status = json!({ "phase": phase, "targetCluster": "west", "steps": [task] });
    if phase != "Running" {
        status["completionTime"] = "2026-01-01T00:00:00.000000Z".into();
    }
    let more = json!({
        "apiVersion": "farshore.io/v1alpha1", "metadata": { "uid": "1" },
        "spec": { "planRef": { "name": "shop" }, "mode": "Planned" }, "status": status,
    });
    object("RecoveryRun", "dr-plans", "a", more)
}

#[test]
fn what_a_run_reports_as_completed_runs() {
    for (step, workload) in [("db", vm()), ("web", web(1))] {
        let arrived = |phase| run(phase, step, "Failover", "Completed");
        let mut checker = Checker::default();
        commit(&mut checker, "east", &workload);
        assert_eq!(
            commit(&mut checker, "hub", &arrived("Running")),
            "true-result"
        );

        let mut checker = Checker::default();
        commit(&mut checker, "west", &workload);
        assert_eq!(commit(&mut checker, "hub", &arrived("Running")), "");
        assert_eq!(rule(checker.changed(0.0, "west", &workload, true)), "");
        assert_eq!(
            commit(&mut checker, "hub", &arrived("Completed")),
            "true-result"
        );
    }
}

#[test]
fn what_a_run_reports_as_cancelled_has_ended_or_is_named() {
    let own = |kind, name, status: Value| {
        let more = json!({ "metadata": { "labels": { RUN: "1" } }, "status": status });
        object(kind, "default", name, more)
    };
    let job = |status| own("Job", "dns-job-1", status);
    let request = |state| own("FailoverRequest", "a", json!({ "state": state }));
    for (work, is_named, broken) in [
        (job(json!({})), false, "true-result"),
        (job(json!({})), true, ""),
        (job(probe("shop")["status"].take()), false, ""),
        (request("StoppingOnSource"), false, "true-result"),
        (request("Failed"), false, ""),
    ] {
        let mut checker = Checker::default();
        commit(&mut checker, "hub", &work);
        let mut aborted = run("Aborted", "dns", "Job", "Skipped");
        aborted["status"]["steps"][0]["mayStillRun"] = is_named.into();
        assert_eq!(commit(&mut checker, "hub", &aborted), broken, "{work}");
    }
    let mut checker = Checker::default();
    let aborted = run("Aborted", "dns", "Job", "Skipped");
    assert_eq!(commit(&mut checker, "hub", &aborted), "");
    assert_eq!(commit(&mut checker, "west", &job(json!({}))), "true-result");
}
