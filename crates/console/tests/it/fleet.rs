//! Protecting several VMs. The zone manager is not here; `ui/tests/fleet.spec.ts` has it.

use std::convert::Infallible;

use axum::body::Body;
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_client::protect::try_writes;
use farshore_workloads::propose::{Proposal, Write};
use http::{Request, Response};
use kube::Client;
use serde_json::{Value, json};

use crate::support::*;

const PROTECTIONS: &str = "/api/v1/zones/metro/protections";
const RULE: &str = "/api/v1/zones/metro/groups/erp/rule";

/// A site whose namespace `shop` has db01 and 200 VMs of 1 GiB. All but vm-0 are `tier=gold`; vm-1 is off, and vm-2 lacks its disk.
fn site(path: &str) -> Value {
    let names = (0..200).map(|n| format!("vm-{n}")).chain(["db01".into()]);
    let vm = |name: String| {
        let volumes = json!([{"name": "root", "persistentVolumeClaim": {"claimName": name}}]);
        let guest = json!({"terminationGracePeriodSeconds": 30, "volumes": volumes});
        let strategy = if name == "vm-1" { "Halted" } else { "Always" };
        let labels = json!({"tier": if name == "vm-0" { "bronze" } else { "gold" }});
        json!({"metadata": {"namespace": "shop", "name": name, "labels": labels}, "spec": {"runStrategy": strategy, "template": {"spec": guest}}})
    };
    let claim =
        |name| json!({"metadata": {"name": name}, "status": {"capacity": {"storage": "1Gi"}}});
    let items: Vec<Value> = match path.rsplit('/').next().unwrap() {
        "virtualmachines" => names.map(vm).collect(),
        "persistentvolumeclaims" => names.filter(|it| it != "vm-2").map(claim).collect(),
        _ => Vec::new(),
    };
    json!({"items": items})
}

async fn with_site() -> (Setting, Who) {
    let respond = async |request: Request<kube::client::Body>| {
        let body = site(request.uri().path());
        Ok::<_, Infallible>(Response::new(Body::from(body.to_string())))
    };
    let client = move || Client::new(tower::service_fn(respond), "default");
    let setting = Setting::with(&[], move |_, _| Some(client())).await;
    let server = json!({"server": "https://east.test"});
    let kubeconfig = farshore_runtime::frame::kubeconfig(&server, &json!({}));
    let data = json!({"kubeconfig": BASE64_STANDARD.encode(kubeconfig)});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "east"}, "data": data});
    let secrets = "/api/v1/namespaces/dr-metro/secrets";
    let secret = setting.put(secrets, secret).await;
    let used = json!([{"cluster": "east", "secretResourceVersion": secret["metadata"]["resourceVersion"]}]);
    let status = json!({"observedGeneration": 1, "credentials": used, "conditions": [condition("ClustersValidated", "True")]});
    let zone = format!("{SITE_RECOVERY}/protectionzones/metro/status");
    setting
        .kube("PATCH", &zone, json!({"status": status}))
        .await;
    let root = setting.user("root", "cluster-admin").await;
    (setting, root)
}

async fn count(setting: &Setting, plural: &str) -> usize {
    let path = format!("{SITE_RECOVERY}/{plural}");
    let list = setting.kube("GET", &path, Value::Null).await;
    list["items"].as_array().unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn the_preview_of_a_rule_has_totals_and_exceptions_and_changes_nothing() {
    let (setting, root) = with_site().await;
    let preview = async |field: &str, value: Value| {
        let mut asked = json!({"sourceCluster": "east", "namespaces": ["shop"], "selector": "tier=gold", "group": "erp", "restart": "Now", "syncMode": "Online"});
        asked[field] = value;
        let path = format!("{PROTECTIONS}/plan");
        setting.ask(&root, "POST", &path, asked).await
    };
    let found = preview("group", json!("erp")).await.json;
    assert_eq!(found["blockers"], json!([]), "{found}");
    assert_eq!(
        found["totals"],
        json!({
            "matching": 200, "requested": 0, "restarts": 197, "atATime": 4, "longestDowntimeSeconds": 60,
            "secondsUntilProtected": 197 * 60 / 4, "syncBytes": 198_i64 << 30, "linkBytesPerSecond": null,
        })
    );
    let other = json!({"message": "It belongs to ProtectionGroup shop.", "vms": ["shop/db01"]});
    assert_eq!(found["refused"][0], other);
    assert_eq!(found["refused"][1]["vms"], json!(["shop/vm-2"]));
    for (field, value, word) in [
        ("restart", Value::Null, "All 198 VMs would restart at once"),
        ("selector", json!("tier in ("), r#""field":"selector""#),
        (
            "namespaces",
            json!(["shop", "../x"]),
            r#""field":"namespaces""#,
        ),
        (
            "sourceCluster",
            json!("north"),
            r#""field":"sourceCluster""#,
        ),
        ("group", json!("g".repeat(64)), "at most 63 characters"),
        ("group", Value::Null, r#""field":"group""#),
    ] {
        let answer = preview(field, value).await;
        assert!(answer.text.contains(word), "{}", answer.text);
    }
    assert_eq!(count(&setting, "protectionrequests").await, 1);
    assert_eq!(count(&setting, "protectiongroups").await, 1);
}

#[tokio::test(start_paused = true)]
async fn only_a_few_named_vms_restart_at_once_and_none_joins_an_existing_group() {
    let (setting, root) = with_site().await;
    for (numbers, group, code, requests) in [
        (0..5, "erp", 409, 1),
        (0..2, "shop", 409, 1),
        (0..2, &*"g".repeat(64), 400, 1),
        // The preview refuses vm-2, so it gets no request.
        (0..4, "erp", 200, 4),
        (4..6, "crm", 409, 4),
        (4..5, "crm", 200, 5),
    ] {
        let vms = Vec::from_iter(numbers.map(|n| format!("shop/vm-{n}")));
        let asked =
            json!({"vms": vms, "sourceCluster": "east", "group": group, "syncMode": "Online"});
        let answer = setting.ask(&root, "POST", PROTECTIONS, asked).await;
        assert_eq!(answer.code, code, "{}", answer.text);
        assert_eq!(count(&setting, "protectionrequests").await, requests);
    }
    let path = format!("{SITE_RECOVERY}/protectiongroups/erp");
    let group = setting.kube("GET", &path, Value::Null).await;
    assert_eq!(group["spec"]["members"][2]["protectionRequestRef"], "vm-3");
}

#[tokio::test(start_paused = true)]
async fn a_rule_is_stored_on_its_group_unless_it_is_misspelled_or_git_has_the_group() {
    let (setting, root) = with_site().await;
    let put = async |field: &str, value: Value| {
        let mut rule = json!({"namespaces": ["shop"], "sourceCluster": "east", "restart": "Now"});
        rule[field] = value;
        setting.ask(&root, "PUT", RULE, rule).await.code
    };
    let selector = async || setting.get(&root, RULE).await.json["rule"]["selector"].take();
    assert_eq!(put("selecter", json!("tier=gold")).await, 400);
    assert_eq!(put("selector", json!("tier=gold")).await, 202);
    assert_eq!(selector().await, "tier=gold");
    // A second user has not seen the group yet, and tries to create it.
    let admin = setting.server.service(Some(&setting.server.admin_token()));
    let hub = Client::new(admin, "default");
    for (selector, blockers) in [("tier=gold", 0), ("tier=silver", 1)] {
        let rule = json!({"namespaces": ["shop"], "sourceCluster": "east", "restart": "Now", "selector": selector});
        let mut second = Proposal::new("", String::new());
        second.writes.push(Write::Create(json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionGroup",
            "metadata": {"namespace": "dr-metro", "name": "erp"}, "spec": {"rule": rule},
        })));
        try_writes(&hub, &mut second).await;
        assert_eq!(second.blockers.len(), blockers, "{:?}", second.blockers);
    }
    assert_eq!(put("selector", Value::Null).await, 202);
    assert_eq!(selector().await, Value::Null);

    let mark = json!({"metadata": {"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}}});
    let group = format!("{SITE_RECOVERY}/protectiongroups/erp");
    setting.kube("PATCH", &group, mark).await;
    assert_eq!(put("selector", json!("tier=gold")).await, 409);
    let removal = setting.ask(&root, "DELETE", RULE, Value::Null).await;
    assert_eq!(removal.code, 409);
    assert_eq!(count(&setting, "protectionrequests").await, 1);
}

#[tokio::test(start_paused = true)]
async fn the_overview_and_the_report_have_the_same_unprotected_vms() {
    let (setting, root) = with_site().await;
    let listed = setting.get(&root, "/api/v1/unprotected").await.json;
    let report = setting.get(&root, "/api/v1/report?format=json").await.json;
    assert_eq!(listed["vms"].as_array().unwrap().len(), 200);
    assert_eq!(report["summary"]["unprotectedVms"], 200);

    // A viewer cannot read the sites, and must not take that for none.
    let viewer = setting.user("vera", "farshore-console-viewer").await;
    let listed = setting.get(&viewer, "/api/v1/unprotected").await.json;
    let report = setting
        .get(&viewer, "/api/v1/report?format=json")
        .await
        .json;
    for unknown in [&listed["unknown"], &report["unreadClusters"]] {
        assert!(!unknown.as_array().unwrap().is_empty());
    }
}
