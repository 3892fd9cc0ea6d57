//! The guards of protecting namespaces, and of resolving a split brain.

use std::convert::Infallible;

use axum::body::Body;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{Request, Response};
use kube::Client;
use serde_json::{Value, json};

use crate::support::*;

#[tokio::test(start_paused = true)]
async fn a_side_is_kept_only_in_a_split_brain_and_only_if_its_disks_are_consistent() {
    let setting = Setting::new().await;
    for (name, second) in [("split", "StandAlone"), ("partly", "Connected")] {
        let disk = |name: &str, state: &str| json!({"name": name, "pvc": name, "sizeBytes": 1, "port": 7000, "connectionState": state});
        let spec = json!({"vmName": name, "vmNamespace": "shop", "sourceCluster": "east"});
        let status = json!({
            "phase": "Degraded", "targetCluster": "west", "conditions": [condition("SplitBrain", "True")],
            "volumes": [disk("root", "StandAlone"), disk("data", second)],
        });
        setting
            .of_zone("ProtectionRequest", name, spec, status)
            .await;
    }
    let root = setting.user("root", "cluster-admin").await;
    let path = "/api/v1/zones/metro/split-brains";
    let unread = json!({"name": "partly", "cluster": "east", "bytes": null});
    assert_eq!(setting.get(&root, path).await.json[0], unread);
    for (keep, expected) in [
        ("north", [None, None, None]),
        ("west", [Some("west"), None, None]),
        ("east", [Some("east"), Some("east"), None]),
    ] {
        let vms = ["split", "partly", "db01"];
        let asked = json!({"keep": keep, "vms": vms});
        let answer = setting.ask(&root, "POST", path, asked).await;
        for (n, name) in vms.into_iter().enumerate() {
            let request = format!("{SITE_RECOVERY}/protectionrequests/{name}");
            let request = setting.kube("GET", &request, Value::Null).await;
            let kept =
                &request["metadata"]["annotations"]["siterecovery.trilio.io/resolve-split-brain"];
            assert_eq!(kept.as_str(), expected[n], "{name}: {}", answer.text);
            assert_eq!(answer.json[n]["error"].is_null(), expected[n].is_some());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_zone_a_namespace_is_looked_up_at_the_address_that_testudo_has_probed() {
    const TESTUDO: &str = "/apis/testudo.softcdata.com/v1";
    const NORTH: &str = "https://north.test";
    let object = |kind: &str, name: &str, spec: Value| json!({"apiVersion": "testudo.softcdata.com/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    for (address, is_read) in [
        (json!({"server": NORTH}), true),
        (json!({"server": "https://elsewhere.test"}), false),
        (
            json!({"server": NORTH, "proxy-url": "http://proxy.test"}),
            false,
        ),
    ] {
        let respond = async |request: Request<kube::client::Body>| {
            let mut list = json!({"items": []});
            if request.uri().path() == "/api/v1/namespaces" {
                list["items"] = json!([{"metadata": {"name": "wiki"}}]);
            }
            Ok::<_, Infallible>(Response::new(Body::from(list.to_string())))
        };
        let client = move || Client::new(tower::service_fn(respond), "default");
        let setting = Setting::with(&[], move |_, _| Some(client())).await;
        let kubeconfig = farshore_runtime::frame::kubeconfig(&address, &json!({}));
        let data = json!({"kubeconfig": BASE64_STANDARD.encode(kubeconfig)});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "north"}, "data": data});
        setting.namespace("disaster-system").await;
        setting
            .put("/api/v1/namespaces/disaster-system/secrets", secret)
            .await;
        let mut cluster = object(
            "Cluster",
            "north",
            json!({"kubeConfigSecretRef": {"name": "north"}}),
        );
        cluster["status"] = json!({"status": "Ready", "endpoint": NORTH});
        setting.put(&format!("{TESTUDO}/clusters"), cluster).await;
        let pair = json!({"sourceCluster": "north", "targetCluster": "south"});
        let config = object("DisasterConfig", "pair", pair);
        setting
            .put(&format!("{TESTUDO}/disasterconfigs"), config)
            .await;

        let root = setting.user("root", "cluster-admin").await;
        let asked = json!({"name": "new", "config": "pair", "namespaces": ["wikki"]});
        let path = "/api/v1/testudo/instances/default";
        let answer = setting.ask(&root, "POST", path, asked).await;
        assert_eq!(
            answer.text.contains("has no namespace wikki"),
            is_read,
            "{}",
            answer.text
        );
        let dialled = setting.dialled.lock().unwrap();
        assert_eq!(dialled.iter().any(|url| url != HUB), is_read);
    }
}

#[tokio::test(start_paused = true)]
async fn a_namespace_is_protected_once_and_only_with_what_exists() {
    const TESTUDO: &str = "/apis/testudo.softcdata.com/v1";
    let setting = Setting::new().await;
    let object = |kind: &str, name: &str, spec: Value| json!({"apiVersion": "testudo.softcdata.com/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    let pair = json!({"sourceCluster": "east", "targetCluster": "west"});
    let configs = format!("{TESTUDO}/disasterconfigs");
    setting
        .put(&configs, object("DisasterConfig", "pair", pair))
        .await;
    for (name, type_) in [("data", "DataSync"), ("resources", "ResourceSync")] {
        let spec = json!({"type": type_, "schedule": "@hourly", "state": "Enabled"});
        let policies = format!("{TESTUDO}/namespaces/default/disasterpolicies");
        setting
            .put(&policies, object("DisasterPolicy", name, spec))
            .await;
    }
    let root = setting.user("root", "cluster-admin").await;
    for (field, value, code, word) in [
        ("namespaces", json!([]), 400, "at least one"),
        ("namespaces", json!(["Shop"]), 400, "lower-case"),
        ("namespaces", json!(["shop"]), 409, "protects VM shop/db01"),
        ("config", json!("typo"), 404, "typo"),
        ("dataSyncPolicy", json!("resources"), 400, "type DataSync"),
        ("name", json!("shop"), 201, "disasterinstances/default/shop"),
        (
            "name",
            json!("again"),
            409,
            "already protects namespace wiki",
        ),
    ] {
        let mut asked = json!({"name": "new", "config": "pair", "namespaces": ["wiki"]});
        asked[field] = value;
        let path = "/api/v1/testudo/instances/default";
        let answer = setting.ask(&root, "POST", path, asked).await;
        assert!(
            answer.code == code && answer.text.contains(word),
            "{}",
            answer.text
        );
    }
}
