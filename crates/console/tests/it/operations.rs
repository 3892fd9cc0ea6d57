//! What operations write, and what their reports say.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::support::*;

const OPERATOR: &str = "farshore-console-operator";
/// The example of RFC 8410, 10.3.
const KEY: &str = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n-----END PRIVATE KEY-----";

#[tokio::test(start_paused = true)]
async fn a_failover_is_named_after_its_group_and_target_and_listed_by_state_and_type() {
    let setting = Setting::new().await;
    let olga = setting.user("olga", OPERATOR).await;
    let made = setting.ask(&olga, "POST", FAILOVER, planned()).await;
    let name = made.json["name"].as_str().unwrap();
    assert!(
        made.code == 201 && name.starts_with("shop-to-west-"),
        "{}",
        made.text
    );
    assert_eq!(
        setting
            .get(&olga, &format!("/api/v1/zones/metro/operations/{name}"))
            .await
            .json["requestedBy"],
        "olga"
    );
    for (query, count) in [
        ("", 1),
        ("state=active&type=failover", 1),
        ("state=completed", 0),
        ("type=test", 0),
    ] {
        let listed = setting
            .get(&olga, &format!("/api/v1/zones/metro/operations?{query}"))
            .await;
        assert_eq!(listed.json.as_array().unwrap().len(), count, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn bad_input_is_refused_with_what_is_wrong() {
    let setting = Setting::new().await;
    let root = setting.user("root", "cluster-admin").await;
    let change = json!({"generation": 7, "members": [], "rpoTargetSeconds": 0});
    for (method, path, body, code, word) in [
        (
            "POST",
            FAILOVER,
            json!({"targetCluster": "west", "failoverType": "soon"}),
            400,
            "failoverType",
        ),
        (
            "POST",
            FAILOVER,
            json!({"targetCluster": "west", "failoverType": "planned", "froce": true}),
            400,
            "froce",
        ),
        (
            "POST",
            FAILOVER,
            json!({"targetCluster": "", "failoverType": "planned"}),
            422,
            "spec.targetCluster",
        ),
        (
            "POST",
            "/api/v1/zones/metro/groups/shpo/failover",
            planned(),
            404,
            "shpo",
        ),
        (
            "GET",
            "/api/v1/zones/rural/groups",
            Value::Null,
            404,
            "rural",
        ),
        (
            "GET",
            "/api/v1/operations?state=done",
            Value::Null,
            400,
            "active or completed",
        ),
        (
            "PUT",
            "/api/v1/zones/metro/groups/shop",
            change,
            409,
            "in the meantime",
        ),
    ] {
        let answer = setting.ask(&root, method, path, body).await;
        assert!(
            answer.code == code && answer.text.contains(word),
            "{path}: {}",
            answer.text
        );
    }
    assert!(setting.failovers().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_testudo_operation_is_refused_when_the_roles_are_not_those_that_the_user_saw() {
    const OPERATIONS: &str = "/api/v1/testudo/instances/default/shop/operations";
    let setting = Setting::new().await;
    let instance = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterInstance", "metadata": {"name": "shop"},
        "spec": {"config": "c", "namespaces": ["shop"]},
        "status": {"fsmState": "Protected", "primaryCluster": "west", "secondaryCluster": "east", "operatorVersion": env!("CARGO_PKG_VERSION")},
    });
    setting
        .put(
            "/apis/testudo.softcdata.com/v1/namespaces/default/disasterinstances",
            instance,
        )
        .await;
    let olga = setting.user("olga", OPERATOR).await;
    for (primary, code) in [("east", 409), ("west", 201)] {
        assert_eq!(
            setting
                .ask(
                    &olga,
                    "POST",
                    OPERATIONS,
                    json!({"operationType": "failover", "primaryCluster": primary})
                )
                .await
                .code,
            code
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_earlier_testudo_gets_only_an_unplanned_failover() {
    const SHOP: &str = "/api/v1/testudo/instances/default/shop";
    let setting = Setting::new().await;
    let instance = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterInstance", "metadata": {"name": "shop"},
        "spec": {"config": "c", "namespaces": ["shop"]},
        "status": {"fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west"},
    });
    let instances = "/apis/testudo.softcdata.com/v1/namespaces/default/disasterinstances";
    setting.put(instances, instance).await;
    let olga = setting.user("olga", OPERATOR).await;
    let operation =
        |what, force| json!({"operationType": what, "primaryCluster": "east", "force": force});
    for (path, asked, code) in [
        ("plan", operation("failover", false), 200),
        ("operations", operation("failover", false), 409),
        ("operations", operation("reprotect", false), 409),
        ("drills", json!({"namespaceMapping": {"shop": "copy"}}), 409),
        ("operations", operation("failover", true), 201),
    ] {
        let path = format!("{SHOP}/{path}");
        let answer = setting.ask(&olga, "POST", &path, asked).await;
        let is_refused = answer.json.to_string().contains("Upgrade it first");
        assert_eq!((answer.code, is_refused), (code, code != 201), "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_is_lossless_by_default_and_planned_with_its_downtime_and_what_the_standby_lacks()
 {
    const SHOP: &str = "/api/v1/testudo/instances/default/shop";
    const KINDS: &str = "/apis/testudo.softcdata.com/v1/namespaces/default";
    let setting = Setting::new().await;
    let time = "2030-01-01T00:00:00Z";
    let condition = |type_, status, reason, message| json!({"type": type_, "status": status, "reason": reason, "message": message, "lastTransitionTime": time});
    let instance = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterInstance", "metadata": {"name": "shop"},
        "spec": {"config": "c", "namespaces": ["shop"]},
        "status": {
            "fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west", "rpo": {"recoveryPoint": time},
            "operatorVersion": env!("CARGO_PKG_VERSION"),
            "conditions": [
                condition("ExpectedDowntime", "True", "Measured", "About 95 s."),
                condition("Recoverable", "False", "StandbyIncomplete", "No class.\nNo port."),
            ],
        },
    });
    setting
        .put(&format!("{KINDS}/disasterinstances"), instance)
        .await;
    let olga = setting.user("olga", OPERATOR).await;
    let ask = async |path: &str, what: &str, lossless: Option<bool>| {
        let asked = json!({"operationType": what, "primaryCluster": "east", "lossless": lossless});
        setting
            .ask(&olga, "POST", &format!("{SHOP}/{path}"), asked)
            .await
    };
    let lossy = ask("plan", "failover", Some(false)).await.json;
    let risk = lossy["dataAtRisk"].to_string();
    assert!(risk.contains("stay on east"), "{lossy}");
    let plan = ask("plan", "failover", None).await.json;
    assert_eq!(plan["downtime"], "About 95 s.");
    assert_eq!(
        plan["steps"][4],
        "Sync the stopped application from east to west."
    );
    assert_eq!(
        plan["blockers"].as_array().unwrap()[1..],
        ["No class.", "No port."]
    );
    assert_eq!(ask("operations", "pause", Some(true)).await.code, 400);
    assert_eq!(ask("operations", "failover", None).await.code, 201);
    let created = setting
        .kube("GET", &format!("{KINDS}/disasteroperations"), json!(null))
        .await;
    assert_eq!(created["items"][0]["spec"]["lossless"], json!(null));
}

#[tokio::test(start_paused = true)]
async fn a_ramen_group_is_asked_as_a_whole_or_not_at_all() {
    let setting = Setting::new().await;
    let drpcs = |namespace| {
        format!("/apis/ramendr.openshift.io/v1alpha1/namespaces/{namespace}/drplacementcontrols")
    };
    for namespace in ["one", "two"] {
        setting.namespace(namespace).await;
        let drpc = json!({
            "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPlacementControl",
            "metadata": {"name": "app", "labels": {"ramendr.openshift.io/global-vgr": "global-g"}},
            "spec": {"placementRef": {"name": "p"}, "drPolicyRef": {"name": "policy"}, "pvcSelector": {}, "preferredCluster": "east"},
        });
        setting.put(&drpcs(namespace), drpc).await;
    }
    let half = setting.user("half", "farshore-console-viewer").await;
    setting.grant("half", OPERATOR, Some("one")).await;
    let mut asked = json!({"action": "Failover", "targetCluster": "west"});
    let plan = setting
        .ask(
            &half,
            "POST",
            "/api/v1/ramen/applications/one/app/plan",
            asked.clone(),
        )
        .await
        .json;
    asked["applications"] = plan["workloads"]
        .as_array()
        .unwrap()
        .iter()
        .map(|workload| workload["name"].clone())
        .collect();
    assert_eq!(
        (&asked["applications"], &plan["destructive"]),
        (&json!(["one/app", "two/app"]), &json!(true))
    );
    assert!(
        plan["blockers"][0]
            .as_str()
            .unwrap()
            .contains("with empty volumes")
    );
    let policy = json!({"apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPolicy", "metadata": {"name": "policy"}, "spec": {"drClusters": ["east", "west"], "schedulingInterval": ""}, "status": {"drType": "Metro"}});
    setting
        .put("/apis/ramendr.openshift.io/v1alpha1/drpolicies", policy)
        .await;
    let metro = setting
        .ask(
            &setting.user("vera", "farshore-console-viewer").await,
            "POST",
            "/api/v1/ramen/applications/one/app/plan",
            json!({"action": "Failover", "targetCluster": "west"}),
        )
        .await;
    assert!(
        metro.text.contains("patch drcluster east") && !metro.text.contains("is discarded"),
        "{}",
        metro.text
    );
    for (who, code, action) in [
        (half, 403, Value::Null),
        (setting.user("olga", OPERATOR).await, 201, json!("Failover")),
    ] {
        assert_eq!(
            setting
                .ask(&who, "POST", "/api/v1/ramen/actions", asked.clone())
                .await
                .code,
            code
        );
        for namespace in ["one", "two"] {
            assert_eq!(
                setting
                    .kube("GET", &(drpcs(namespace) + "/app"), Value::Null)
                    .await["spec"]["action"],
                action
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_report_claims_no_loss_of_zero_that_nobody_measured_and_its_signatures_hold() {
    let setting = Setting::with(&[("REPORT_KEY", KEY)], |_, _| None).await;
    let vera = setting.user("vera", "farshore-console-viewer").await;
    for (name, type_, risk, rpo) in [
        ("a", "planned", None, json!(0)),
        ("b", "unplanned", Some("False"), json!(0)),
        ("c", "unplanned", Some("Unknown"), Value::Null),
        ("d", "unplanned", Some("True"), Value::Null),
    ] {
        let vm = json!({"vmName": "db01", "vmNamespace": "shop", "phase": "Running", "startTime": "2026-01-01T00:00:03Z", "endTime": "2026-01-01T00:00:15Z"});
        let status = json!({"state": "Completed", "vmStatuses": [vm], "conditions": Vec::from_iter(risk.map(|status| condition("DataAtRisk", status)))});
        setting.of_zone("FailoverRequest", name, json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": type_}), status).await;
        let report = setting
            .get(
                &vera,
                &format!("/api/v1/operations/failoverrequests/dr-metro/{name}/report"),
            )
            .await
            .json;
        assert_eq!(
            [
                &report["workloads"][0]["rtoSeconds"],
                &report["workloads"][0]["rpoSeconds"]
            ],
            [&json!(12), &rpo],
            "{name}"
        );
        let decoded = |value: &Value| BASE64_STANDARD.decode(value.as_str().unwrap()).unwrap();
        let key = UnparsedPublicKey::new(&ED25519, decoded(&report["publicKey"]));
        assert_eq!(report["evidence"].as_array().unwrap().len(), 2);
        for evidence in report["evidence"].as_array().unwrap() {
            let text = evidence["json"].as_str().unwrap().as_bytes();
            key.verify(text, &decoded(&evidence["signature"])).unwrap();
            assert_eq!(
                evidence["sha256"],
                String::from_iter(
                    digest(&SHA256, text)
                        .as_ref()
                        .iter()
                        .map(|byte| format!("{byte:02x}"))
                )
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_step_of_a_failover_has_its_measured_time_and_the_median_of_earlier_ones() {
    let setting = Setting::new().await;
    let at = |second: u32| format!("2020-01-01T00:00:{second:02}Z");
    let done = |name: &str, took: u32| json!({"name": name, "state": "Done", "startTime": at(0), "endTime": at(took)});
    let request = async |name: &str, kind: &str, status: Value| {
        let spec = json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": kind});
        setting.of_zone("FailoverRequest", name, spec, status).await;
    };
    for (name, state, took) in [
        ("a", "Completed", 10),
        ("b", "Completed", 50),
        ("c", "Completed", 12),
        ("d", "Failed", 59),
    ] {
        let steps = [done("StoppingOnSource", 4), done("StartingOnTarget", took)];
        let status = json!({"state": state, "steps": steps, "completionTime": at(59)});
        request(name, "planned", status).await;
    }
    let running = json!({"state": "StoppingOnSource", "steps": [done("StoppingOnSource", 7)]});
    request("now", "planned", running.clone()).await;
    request("lost", "unplanned", running).await;
    let vera = setting.user("vera", "farshore-console-viewer").await;
    for (name, is_alike) in [("now", true), ("lost", false)] {
        let path = format!("/api/v1/operations/failoverrequests/dr-metro/{name}");
        let details = setting.get(&vera, &path).await.json;
        let steps = details["steps"].as_array().unwrap().iter();
        let steps = steps.map(|s| json!([s["name"], s["endTime"], s["predictedSeconds"]]));
        assert_eq!(
            Value::from_iter(steps),
            json!([
                ["StoppingOnSource", at(7), 4],
                ["PromotingTarget", null, null],
                ["StartingOnTarget", null, 12]
            ])
        );
        let basis = details["predictedFrom"].as_str().unwrap();
        assert_eq!(!basis.contains("may differ"), is_alike, "{basis}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_test_from_the_console_names_each_field_of_the_group_that_has_changed_since() {
    let setting = Setting::new().await;
    let group = format!("{SITE_RECOVERY}/protectiongroups/shop");
    let edit = async |spec: Value| setting.kube("PATCH", &group, json!({"spec": spec})).await;
    edit(json!({"sla": {"rpoTargetSeconds": 5}})).await;
    let olga = setting.user("olga", "farshore-console-operator").await;
    let shop = "/api/v1/zones/metro/groups/shop";
    let path = format!("{shop}/test-failover");
    let started = setting.ask(&olga, "POST", &path, json!({})).await;
    let name = started.json["name"].as_str().expect(&started.text);
    let vm = json!({"vmNamespace": "shop", "vmName": "db01", "phase": "Running", "endTime": "2026-01-01T00:00:00Z"});
    let seen = json!({"type": "GuestsSeen", "status": "True", "reason": "GuestsSeen", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let status = json!({"status": {"phase": "Completed", "targetCluster": "west", "vmStatuses": [vm], "conditions": [seen]}});
    let path = format!("{SITE_RECOVERY}/testfailovers/{name}/status");
    setting.kube("PATCH", &path, status).await;
    let changes = async |user: &str| {
        let who = setting.user(user, "farshore-console-viewer").await;
        setting.get(&who, shop).await.json["lastTest"]["changes"].take()
    };
    edit(json!({"desiredState": "stopped"})).await;
    assert_eq!(changes("a").await, json!([]));
    let members = json!([{"protectionRequestRef": "db01", "startOrder": 2}]);
    edit(json!({"sla": {"rpoTargetSeconds": 9}, "members": members})).await;
    assert_eq!(
        changes("b").await,
        json!([
            "spec.members changed.",
            "spec.sla.rpoTargetSeconds changed from 5 to 9."
        ])
    );
}
