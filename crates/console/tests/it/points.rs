//! Recovery points: their list, and the requests that test and restore one.

use farshore_site_recovery_api::recovery_points::REQUEST_RETENTION;
use farshore_site_recovery_api::restore::POINT;
use serde_json::{Value, json};

use crate::support::*;

const TIME: &str = "2020-01-01T00:00:00Z";
const GROUP: &str = "/api/v1/points/protectiongroups/dr-metro/shop";
const TESTUDO: &str = "/apis/testudo.softcdata.com/v1/namespaces/default";

/// The group and an instance, each with the point `one`, and a user who may restore them.
async fn with_points() -> (Setting, Who) {
    let setting = Setting::new().await;
    let mut point = json!({"name": "one", "time": TIME, "reason": "Scheduled", "site": "west"});
    let status = json!({"status": {"recoveryPoints": [point]}});
    setting
        .kube(
            "PATCH",
            &format!("{SITE_RECOVERY}/protectiongroups/shop/status"),
            status,
        )
        .await;
    for (field, value) in [
        ("sourceCluster", "east"),
        ("storageRepository", "s3"),
        ("resourceBackup", "b"),
        ("resourceTime", TIME),
    ] {
        point[field] = value.into();
    }
    let instance = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterInstance", "metadata": {"name": "shop"},
        "spec": {"config": "c", "namespaces": ["shop"]},
        "status": {"fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west", "recoveryPoints": [point], "operatorVersion": env!("CARGO_PKG_VERSION")},
    });
    setting
        .put(&format!("{TESTUDO}/disasterinstances"), instance)
        .await;
    let olga = setting.user("olga", "farshore-console-operator").await;
    (setting, olga)
}

async fn post(setting: &Setting, who: &Who, path: &str, body: Value, code: u16) -> Value {
    let answer = setting.ask(who, "POST", path, body).await;
    assert_eq!(answer.code, code, "{path}: {}", answer.text);
    answer.json
}

async fn only(setting: &Setting, root: &str, plural: &str) -> Value {
    let mut list = setting
        .kube("GET", &format!("{root}/{plural}"), Value::Null)
        .await;
    assert_eq!(list["items"].as_array().unwrap().len(), 1, "{list}");
    list["items"][0].take()
}

#[tokio::test(start_paused = true)]
async fn a_viewer_lists_points_and_an_operator_restores_one() {
    let (setting, olga) = with_points().await;
    let vera = setting.user("vera", "farshore-console-viewer").await;
    for path in [GROUP, "/api/v1/points/disasterinstances/default/shop"] {
        assert_eq!(
            setting.get(&vera, path).await.json["points"][0]["name"],
            "one"
        );
        let (restore, one) = (format!("{path}/restore"), json!({"point": "one"}));
        let plan = post(&setting, &olga, &format!("{path}/plan"), one.clone(), 200).await;
        assert_eq!(plan["destructive"], true);
        assert!(plan["dataAtRisk"].to_string().contains(TIME), "{plan}");
        post(&setting, &vera, &restore, one.clone(), 403).await;
        post(&setting, &olga, &restore, json!({"point": "two"}), 404).await;
        post(&setting, &olga, &restore, one, 201).await;
    }
    let request = only(&setting, SITE_RECOVERY, "failoverrequests").await;
    assert_eq!(request["metadata"]["annotations"][POINT], "one");
    assert_eq!(request["spec"]["targetCluster"], "west");
    let operation = only(&setting, TESTUDO, "disasteroperations").await;
    assert_eq!(operation["spec"]["operationType"], "restore");
    assert_eq!(operation["spec"]["point"], "one");

    let restore = format!("{GROUP}/restore");
    let mut harmless = json!({"point": "one", "createOnly": true});
    post(&setting, &olga, &restore, harmless.clone(), 409).await;
    harmless["copy"] = json!("other");
    let accepted = post(&setting, &olga, &restore, harmless, 201).await;
    only(&setting, SITE_RECOVERY, "restorerequests").await;
    let operation = format!("/api/v1/operations/{}", accepted["id"].as_str().unwrap());
    assert_eq!(setting.get(&vera, &operation).await.json["title"], "Copy");
}

#[tokio::test(start_paused = true)]
async fn a_schedule_is_previewed_and_then_set_by_a_user_who_may_edit_the_workload() {
    let (setting, olga) = with_points().await;
    let token = format!("Bearer {}", setting.server.admin_token());
    let admin = Who::default().with("authorization", &token);
    // With the default schedule, the instance would sync often enough and get no policy.
    let unscheduled = json!({"spec": {"dataSyncPolicy": "deleted"}});
    let instance = format!("{TESTUDO}/disasterinstances/shop");
    setting.kube("PATCH", &instance, unscheduled).await;
    let asked = json!({"every": "1h", "keep": "30d"});
    for path in [GROUP, "/api/v1/points/disasterinstances/default/shop"] {
        let schedule = format!("{path}/schedule");
        let plan = post(
            &setting,
            &admin,
            &format!("{schedule}/plan"),
            asked.clone(),
            200,
        )
        .await;
        assert!(plan["steps"].to_string().contains("76 points"), "{plan}");
        for (who, code) in [(&olga, 403), (&admin, 202)] {
            assert_eq!(
                setting.ask(who, "PUT", &schedule, asked.clone()).await.code,
                code
            );
            assert_eq!(
                setting.get(who, path).await.json["schedule"].is_string(),
                code == 202
            );
        }
    }
    let policy = only(&setting, TESTUDO, "disasterpolicies").await;
    assert_eq!(policy["spec"]["schedule"], "@every 1h");
    post(&setting, &admin, GROUP, json!({"keep": "3d"}), 201).await;
    let group = only(&setting, SITE_RECOVERY, "protectiongroups").await;
    assert_eq!(group["metadata"]["annotations"][REQUEST_RETENTION], "3d");
}

#[tokio::test(start_paused = true)]
async fn a_test_is_created_only_for_a_point_that_is_listed() {
    let (setting, olga) = with_points().await;
    for (point, code) in [("two", 404), ("one", 201)] {
        let test = json!({"point": point});
        post(
            &setting,
            &olga,
            "/api/v1/zones/metro/groups/shop/test-failover",
            test,
            code,
        )
        .await;
        let drill = json!({"point": point, "namespaceMapping": {"shop": "copy"}});
        post(
            &setting,
            &olga,
            "/api/v1/testudo/instances/default/shop/drills",
            drill,
            code,
        )
        .await;
    }
    let test = only(&setting, SITE_RECOVERY, "testfailovers").await;
    assert_eq!(test["metadata"]["annotations"][POINT], "one");
    assert_eq!(
        only(&setting, TESTUDO, "disasterdrills").await["spec"]["point"],
        "one"
    );
}

#[tokio::test(start_paused = true)]
async fn the_run_of_a_plan_for_a_time_shows_its_points_and_keeps_that_time() {
    const PLAN: &str = "/api/v1/plans/dr-metro/shop";
    let (setting, olga) = with_points().await;
    crate::plans::install(&setting).await;
    let dry_run = format!("{PLAN}/dry-run");
    let read = async |what: &str, text: &str, code| {
        let path = format!("/api/v1/typed/{what}");
        post(&setting, &olga, &path, json!({"text": text}), code).await
    };
    assert_eq!(
        read("duration", "3\u{a0}h 5\u{a0}min", 200).await["seconds"],
        11_100
    );
    let typed = read("time", "2019-01-01 00:00:00 UTC", 200).await;
    let early = json!({"mode": "Restore", "before": typed["time"]});
    assert_eq!(
        post(&setting, &olga, &dry_run, early, 200).await["withoutPoint"],
        json!(["db"])
    );
    let found = post(
        &setting,
        &olga,
        &dry_run,
        json!({"mode": "Restore", "before": TIME}),
        200,
    )
    .await;
    assert_eq!(found["points"]["db"]["name"], "one");
    assert_eq!(found["destructive"], true);

    let run = json!({"mode": "Restore", "before": TIME, "targetCluster": "west", "planGeneration": 1, "skipUndoPoint": true});
    post(&setting, &olga, &format!("{PLAN}/runs"), run, 201).await;
    let run = only(
        &setting,
        "/apis/farshore.io/v1alpha1/namespaces/dr-metro",
        "recoveryruns",
    )
    .await;
    assert_eq!(run["spec"]["before"], TIME);
    assert_eq!(run["spec"]["skipUndoPoint"], true);
    assert_eq!(run["spec"]["failBack"], true);
}
