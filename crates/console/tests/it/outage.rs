//! The failover of everything that was active on a lost cluster.

use serde_json::{Value, json};

use crate::support::*;

const OPERATOR: &str = "farshore-console-operator";
const PLAN: &str = "/api/v1/outages/east/plan";
const START: &str = "/api/v1/outages/east/failover";
const TESTUDO: &str = "/apis/testudo.softcdata.com/v1/namespaces/dr-metro";
const RUNS: &str = "/apis/farshore.io/v1alpha1/namespaces/dr-metro/recoveryruns";

async fn lose(setting: &Setting, lost: &[&str]) {
    let probe = |name: &str| {
        let is_up = !lost.contains(&name);
        json!({"name": name, "reachable": is_up, "leaseHeld": is_up, "nodesReady": 2, "nodesTotal": 2, "lastProbeTime": "2026-01-01T00:00:00Z"})
    };
    let status = json!({"status": {"clusters": [probe("east"), probe("west")]}});
    let zone = format!("{SITE_RECOVERY}/protectionzones/metro/status");
    setting.kube("PATCH", &zone, status).await;
}

async fn group(setting: &Setting, name: &str, active: &str) {
    setting.vm(name, name).await;
    let spec = json!({"members": [{"protectionRequestRef": name}]});
    let status = json!({"currentState": "running", "activeCluster": active});
    setting.of_zone("ProtectionGroup", name, spec, status).await;
}

async fn instance(setting: &Setting, name: &str) {
    let instance = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterInstance", "metadata": {"name": name},
        "spec": {"config": "c", "namespaces": [name]}, "status": {"fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west"},
    });
    let instances = format!("{TESTUDO}/disasterinstances");
    setting.put(&instances, instance).await;
}

/// Each recovery of the plan, with its first blocker.
fn blockers(plan: &Answer) -> Value {
    let all = plan.json["recoveries"].as_array().expect(&plan.text).iter();
    all.map(|one| json!([one["name"], one["plan"]["blockers"][0]]))
        .collect()
}

/// The request for all recoveries of a plan.
fn all_of(plan: &Answer) -> Value {
    let chosen = |one: &Value| json!({"id": one["id"], "targetCluster": one["targetCluster"], "planGeneration": one["planGeneration"]});
    let all = plan.json["recoveries"].as_array().expect(&plan.text).iter();
    json!({"recoveries": Value::from_iter(all.map(chosen))})
}

async fn specs(setting: &Setting, collection: &str) -> Vec<Value> {
    let list = setting.kube("GET", collection, Value::Null).await;
    let all = list["items"].as_array().unwrap().iter();
    all.map(|object| object["spec"].clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn one_request_fails_over_more_groups_than_the_rate_limit_allows_and_none_twice() {
    let setting = Setting::new().await;
    for n in 0..40 {
        group(&setting, &format!("group-{n}"), "east").await;
    }
    group(&setting, "elsewhere", "west").await;
    lose(&setting, &["east"]).await;
    let olga = setting.user("olga", OPERATOR).await;
    let plan = setting.get(&olga, PLAN).await;
    assert!(plan.text.contains("The source may still be running."));
    let started = setting.ask(&olga, "POST", START, all_of(&plan)).await;
    assert_eq!(started.code, 200, "{}", started.text);
    let made = setting.failovers().await;
    assert_eq!(made.len(), 41);
    for spec in made.iter().map(|request| &request["spec"]) {
        assert_ne!(spec["protectionGroupRef"]["name"], "elsewhere");
        let terms = json!([spec["targetCluster"], spec["failoverType"], spec["force"]]);
        assert_eq!(terms, json!(["west", "unplanned", false]));
    }

    let otto = setting.user("otto", OPERATOR).await;
    let again = setting.ask(&otto, "POST", START, all_of(&plan)).await;
    assert_eq!(again.text.matches("already failing over").count(), 41);
    assert_eq!(blockers(&setting.get(&otto, PLAN).await), json!([]));
    assert_eq!(setting.failovers().await.len(), 41);
}

#[tokio::test(start_paused = true)]
async fn a_site_failover_outlives_its_client_and_another_user_sees_each_result() {
    let setting = Setting::new().await;
    for n in 0..40 {
        group(&setting, &format!("group-{n}"), "east").await;
    }
    let spec = json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "unplanned"});
    let ended = json!({"state": "Failed", "completionTime": "2025-01-01T00:00:00Z"});
    setting.of_zone("FailoverRequest", "old", spec, ended).await;
    lose(&setting, &["east"]).await;
    let olga = setting.user("olga", OPERATOR).await;
    let failovers = async |who: &Who| {
        let mut board = setting.get(who, "/api/v1/board").await.json;
        serde_json::from_value::<Vec<Value>>(board["outages"][0]["failovers"].take()).unwrap()
    };
    assert!(failovers(&olga).await.is_empty());
    let old = format!("{SITE_RECOVERY}/failoverrequests/old");
    setting.kube("DELETE", &old, Value::Null).await;

    let asked = all_of(&setting.get(&olga, PLAN).await);
    let token = setting.server.issue_token("olga", &[]);
    let (browser, _) = setting.log_in(&Who::default(), &token).await;
    // Polled once, and dropped: the browser was closed.
    let sent = setting.ask(&browser, "POST", START, asked);
    assert!(futures::FutureExt::now_or_never(sent).is_none());
    tokio::time::sleep(std::time::Duration::from_secs(30)).await;
    let made = setting.failovers().await;
    assert_eq!(made.len(), 41);

    let name = made[0]["metadata"]["name"].as_str().unwrap();
    let path = format!("{SITE_RECOVERY}/failoverrequests/{name}/status");
    let status =
        json!({"state": "Failed", "message": "No node.", "completionTime": "2026-01-01T00:05:00Z"});
    setting
        .kube("PATCH", &path, json!({"status": status}))
        .await;
    let mut seen = failovers(&setting.user("vera", "farshore-console-viewer").await).await;
    assert_eq!(seen.len(), 41);
    seen.retain(|one| one["verdict"]["state"] != "Pending");
    assert_eq!(seen.len(), 1);
    assert_eq!(seen[0]["verdict"]["message"], "No node.");
    assert_eq!(
        seen[0]["record"],
        format!("failoverrequests/dr-metro/{name}")
    );
}

#[tokio::test(start_paused = true)]
async fn the_workloads_of_a_recovery_plan_fail_over_only_through_its_run() {
    let setting = Setting::new().await;
    crate::plans::install(&setting).await;
    instance(&setting, "wiki").await;
    lose(&setting, &["east"]).await;
    let olga = setting.user("olga", OPERATOR).await;
    let plan = setting.get(&olga, PLAN).await;
    assert_eq!(blockers(&plan), json!([["shop", null], ["wiki", null]]));
    let caution = plan.json["cautions"][1].as_str().unwrap();
    assert!(caution.starts_with("Not every engine") && caution.contains("wiki"));

    let mut asked = all_of(&plan);
    let alone = json!({"id": "protectiongroups/dr-metro/shop", "targetCluster": "west"});
    asked["recoveries"].as_array_mut().unwrap().push(alone);
    let started = setting.ask(&olga, "POST", START, asked).await;
    let codes = [0, 1, 2].map(|n| started.json[n]["error"]["code"].as_i64());
    assert_eq!(codes, [None, None, Some(409)], "{}", started.text);
    assert!(setting.failovers().await.is_empty());
    assert_eq!(specs(&setting, RUNS).await[0]["mode"], "Unplanned");
    let operations = specs(&setting, &format!("{TESTUDO}/disasteroperations")).await;
    assert_eq!(operations[0]["force"], true);
}

#[tokio::test(start_paused = true)]
async fn a_missing_permission_is_in_the_plan_and_fails_only_its_own_recovery() {
    let setting = Setting::new().await;
    instance(&setting, "wiki").await;
    lose(&setting, &["east"]).await;
    let rule = json!({"apiGroups": ["siterecovery.trilio.io"], "resources": ["failoverrequests"], "verbs": ["create"]});
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "vms"}, "rules": [rule]});
    let roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    setting.put(roles, role).await;
    setting.grant("vera", "vms", Some("dr-metro")).await;
    let vera = setting.user("vera", "farshore-console-viewer").await;
    let plan = setting.get(&vera, PLAN).await;
    let lacks = "You lack the permission to create disasteroperations in namespace dr-metro.";
    assert_eq!(blockers(&plan), json!([["wiki", lacks], ["shop", null]]));
    let started = setting.ask(&vera, "POST", START, all_of(&plan)).await;
    assert_eq!(started.json[0]["error"]["code"], 403, "{}", started.text);
    assert!(started.json[1]["id"].is_string());
    assert_eq!(setting.failovers().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_over_from_a_reachable_cluster_or_to_a_lost_or_other_one() {
    let setting = Setting::new().await;
    let to = |target: &str| json!({"recoveries": [{"id": "protectiongroups/dr-metro/shop", "targetCluster": target}]});
    for (user, lost, body, word) in [
        ("a", &[][..], to("west"), "No engine reports"),
        ("b", &["east", "west"], to("west"), "unreachable too"),
        ("c", &["east"], to("east"), "has changed"),
        ("d", &["east"], json!({"recoveries": []}), "at least one"),
    ] {
        lose(&setting, lost).await;
        let who = setting.user(user, OPERATOR).await;
        let answer = setting.ask(&who, "POST", START, body).await;
        assert!(answer.text.contains(word), "{}", answer.text);
    }
    assert!(setting.failovers().await.is_empty());
}
