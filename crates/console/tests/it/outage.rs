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

/// Leaves an operator's Lease expired.
async fn stop(setting: &Setting, operator: &str) {
    let spec = json!({"renewTime": "2020-01-01T00:00:00.000000Z", "leaseDurationSeconds": 15});
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": operator}, "spec": spec});
    let leases = "/apis/coordination.k8s.io/v1/namespaces/dr-metro/leases";
    setting.put(leases, lease).await;
}

/// Makes the plan `shop` fail over the group `shop`, then the instance `wiki`, and then wait for two approvals.
async fn plan_with_wiki(setting: &Setting, on_failure: Value) {
    let at = |name: &str| json!({"namespace": "dr-metro", "name": name});
    let steps = json!([
        {"name": "db", "protectionGroup": at("shop")},
        {"name": "web", "dependsOn": ["db"], "disasterInstance": at("wiki"), "onFailure": on_failure},
        {"name": "go", "dependsOn": ["web"], "approval": {"message": "Check."}},
        {"name": "end", "dependsOn": ["go"], "approval": {"message": "Check again."}},
    ]);
    let plan = "/apis/farshore.io/v1alpha1/namespaces/dr-metro/recoveryplans/shop";
    let patch = json!({"spec": {"steps": steps}});
    setting.kube("PATCH", plan, patch).await;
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
    let lacks = &plan.json["recoveries"][0]["plan"]["problems"][0];
    assert_eq!(lacks["kind"], "forbidden", "{}", plan.text);
    assert_eq!(
        blockers(&plan),
        json!([["wiki", lacks["message"]], ["shop", null]])
    );
    let started = setting.ask(&vera, "POST", START, all_of(&plan)).await;
    assert_eq!(started.json[0]["error"]["code"], 403, "{}", started.text);
    assert!(started.json[1]["id"].is_string());
    assert_eq!(setting.failovers().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_user_who_cannot_run_the_plan_gets_its_workloads() {
    let setting = Setting::new().await;
    crate::plans::install(&setting).await;
    lose(&setting, &["east"]).await;
    let rule = json!({"apiGroups": ["siterecovery.trilio.io"], "resources": ["failoverrequests"], "verbs": ["create"]});
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "vms"}, "rules": [rule]});
    setting
        .put("/apis/rbac.authorization.k8s.io/v1/clusterroles", role)
        .await;
    setting.grant("vera", "vms", Some("dr-metro")).await;
    let vera = setting.user("vera", "farshore-console-viewer").await;
    let plan = setting.get(&vera, PLAN).await;
    assert!(
        plan.text.contains("You cannot run recovery plan shop."),
        "{}",
        plan.text
    );
    setting.ask(&vera, "POST", START, all_of(&plan)).await;
    assert_eq!(setting.failovers().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_action_runs_a_larger_plan_only_after_its_preview() {
    let setting = Setting::new().await;
    crate::plans::install(&setting).await;
    instance(&setting, "wiki").await;
    plan_with_wiki(&setting, Value::Null).await;
    let olga = setting.user("olga", OPERATOR).await;
    let ask = async |path: &str, body: Value| {
        setting
            .ask(&olga, "POST", &format!("/api/v1/actions{path}"), body)
            .await
    };
    let alone = json!({"verb": "failover", "id": "protectiongroups/dr-metro/shop", "to": null, "unplanned": true, "force": false, "vms": []});
    assert_eq!(ask("", json!({"action": alone})).await.code, 409);
    let preview = ask("/plan", json!({"action": alone})).await.json;
    assert_eq!(preview["replaces"], alone);
    assert_eq!(
        ask("", json!({"action": preview["action"]})).await.code,
        201
    );
    assert_eq!(specs(&setting, RUNS).await[0]["mode"], "Unplanned");
    assert!(setting.failovers().await.is_empty());
    assert_eq!(
        ask("", json!({"action": alone, "ignorePlans": true}))
            .await
            .code,
        201
    );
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

#[tokio::test(start_paused = true)]
async fn a_workload_whose_operator_is_down_is_not_failed_over() {
    for (operator, stopped) in [("testudo-operator", 0), ("tsr-manager", 1)] {
        let setting = Setting::new().await;
        instance(&setting, "wiki").await;
        lose(&setting, &["east"]).await;
        stop(&setting, operator).await;
        let olga = setting.user("olga", OPERATOR).await;
        let plan = setting.get(&olga, PLAN).await;
        let rows = &plan.json["recoveries"];
        let why = rows[stopped]["blocker"].as_str().expect(&plan.text);
        assert!(why.starts_with(&format!("Operator {operator} is down")));
        assert_eq!(rows[stopped]["plan"]["blockers"], json!([why]));
        let started = setting.ask(&olga, "POST", START, all_of(&plan)).await;
        assert_eq!(started.json[stopped]["error"]["message"], why);
        assert!(
            started.json[1 - stopped]["id"].is_string(),
            "{}",
            started.text
        );
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_plan_operator_the_workloads_of_a_plan_fail_over_by_themselves() {
    let setting = Setting::new().await;
    crate::plans::install(&setting).await;
    lose(&setting, &["east"]).await;
    let olga = setting.user("olga", OPERATOR).await;
    let run = all_of(&setting.get(&olga, PLAN).await);
    setting.ask(&olga, "POST", START, run).await;
    assert_eq!(specs(&setting, RUNS).await.len(), 1);

    stop(&setting, "plan-operator").await;
    let otto = setting.user("otto", OPERATOR).await;
    let plan = setting.get(&otto, PLAN).await;
    let caution = plan.json["cautions"][1].as_str().expect(&plan.text);
    assert!(
        caution.starts_with("Recovery plan shop cannot run."),
        "{caution}"
    );
    assert!(
        caution.contains("Operator plan-operator is down"),
        "{caution}"
    );
    setting.ask(&otto, "POST", START, all_of(&plan)).await;
    assert_eq!(setting.failovers().await.len(), 1);
    assert_eq!(specs(&setting, RUNS).await.len(), 1);
    let vera = setting.user("vera", "farshore-console-viewer").await;
    let board = setting.get(&vera, "/api/v1/board").await.json;
    let followed = &board["outages"][0]["failovers"][0];
    assert_eq!(followed["id"], "protectiongroups/dr-metro/shop");
}

#[tokio::test(start_paused = true)]
async fn a_run_is_offered_while_one_of_its_engines_works() {
    let setting = Setting::new().await;
    crate::plans::install(&setting).await;
    instance(&setting, "wiki").await;
    plan_with_wiki(&setting, Value::Null).await;
    lose(&setting, &["east"]).await;
    stop(&setting, "tsr-manager").await;
    let olga = setting.user("olga", OPERATOR).await;
    let plan = setting.get(&olga, PLAN).await;
    assert_eq!(blockers(&plan), json!([["shop", null]]));
    let expected = "Step db will fail unless its cause is fixed, and the steps after it will not run: web, go, end. Operator tsr-manager is down";
    assert!(plan.text.contains(expected), "{}", plan.text);

    stop(&setting, "testudo-operator").await;
    let otto = setting.user("otto", OPERATOR).await;
    let why = blockers(&setting.get(&otto, PLAN).await)[0][1].to_string();
    assert!(why.contains(" is down"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_step_that_its_engine_would_refuse_is_named_with_the_steps_that_will_not_run() {
    let setting = Setting::new().await;
    crate::plans::install(&setting).await;
    instance(&setting, "wiki").await;
    plan_with_wiki(&setting, Value::Null).await;
    lose(&setting, &["east"]).await;
    let forecast =
        json!({"status": {"failoverForecast": {"targetCluster": "west", "outcome": "Complete"}}});
    let shop = format!("{SITE_RECOVERY}/protectiongroups/shop/status");
    setting.kube("PATCH", &shop, forecast).await;
    let olga = setting.user("olga", OPERATOR).await;
    let plan = setting.get(&olga, PLAN).await;
    for words in ["will fail", "will not complete", "Not every step"] {
        assert!(!plan.text.contains(words), "{}", plan.text);
    }

    let wiki = format!("{TESTUDO}/disasterinstances/wiki/status");
    let status = json!({"status": {"fsmState": "Active", "standbyLock": "FormerPrimary"}});
    setting.kube("PATCH", &wiki, status).await;
    let plan = setting
        .get(&setting.user("otto", OPERATOR).await, PLAN)
        .await;
    assert!(
        plan.text.contains("Step web waits for your approval"),
        "{}",
        plan.text
    );

    stop(&setting, "testudo-operator").await;
    for (user, on_failure, then) in [
        (
            "a",
            Value::Null,
            ", and the steps after it will not run: go, end",
        ),
        ("b", json!("Abort"), ", and the run will then be aborted"),
        ("c", json!("Continue"), ""),
    ] {
        plan_with_wiki(&setting, on_failure).await;
        let who = setting.user(user, OPERATOR).await;
        let plan = setting.get(&who, PLAN).await;
        assert_eq!(blockers(&plan), json!([["shop", null]]));
        let expected = format!("Step web will fail{then}. Operator testudo-operator is down");
        assert!(plan.text.contains(&expected), "{}", plan.text);
        assert!(plan.text.contains("Recovery plan shop will not complete"));
        let (path, asked) = (
            "/api/v1/plans/dr-metro/shop/dry-run",
            json!({"mode": "Unplanned"}),
        );
        let dry_run = setting.ask(&who, "POST", path, asked).await;
        assert!(dry_run.text.contains(&expected), "{}", dry_run.text);
    }
}

#[tokio::test(start_paused = true)]
async fn an_application_without_pvcs_is_down_with_its_site_and_fails_over_with_its_resources() {
    let setting = Setting::new().await;
    let conditions =
        ["Available", "PeerReady", "Protected"].map(|it| crate::support::condition(it, "True"));
    let drpc = json!({
        "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPlacementControl", "metadata": {"name": "app"},
        "spec": {
            "placementRef": {"name": "p"}, "drPolicyRef": {"name": "policy"}, "pvcSelector": {}, "kubeObjectProtection": {},
            "preferredCluster": "east", "failoverCluster": "west",
        },
        "status": {"phase": "Deployed", "preferredDecision": {"clusterName": "east"}, "conditions": conditions},
    });
    let drpcs = "/apis/ramendr.openshift.io/v1alpha1/namespaces/dr-metro/drplacementcontrols";
    setting.put(drpcs, drpc).await;
    lose(&setting, &["east"]).await;
    let olga = setting.user("olga", OPERATOR).await;
    let board = setting.get(&olga, "/api/v1/board").await.json;
    assert_eq!(board["applications"][0]["verdict"]["health"], "critical");
    let plan = setting.get(&olga, PLAN).await;
    assert_eq!(blockers(&plan), json!([["app", null], ["shop", null]]));
}
