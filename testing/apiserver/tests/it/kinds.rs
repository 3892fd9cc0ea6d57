//! Built-in kinds that charts bring or kubectl speaks of, where they differ from all others.

use farshore_apiserver::{ApiServer, Options};
use http::Method;
use serde_json::{Value, json};

use crate::admission::MERGE;
use crate::support::{client, create, merge, message, server, signing_request};
use crate::wire::{Answer, JSON, ask};

const PODS: &str = "/api/v1/namespaces/default/pods";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const CLASSES: &str = "/apis/node.k8s.io/v1/runtimeclasses";

async fn send(server: &ApiServer, method: Method, path: &str, kind: &str, body: Value) -> Answer {
    let request = ask(method, path).body(kind, body.to_string());
    request.send(server).await
}

#[tokio::test(start_paused = true)]
async fn an_autoscaler_has_two_versions() {
    let client = client(&server());
    let at = |version: &str| {
        format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers")
    };
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"});
    let first = json!({"apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "a"}, "spec": {"maxReplicas": 3, "scaleTargetRef": target}});
    let made = create(&client, &at("v1"), first).await.unwrap();
    assert_eq!(made["apiVersion"], "autoscaling/v1");
    assert_eq!(
        made["spec"],
        json!({"minReplicas": 1, "maxReplicas": 3, "targetCPUUtilizationPercentage": 80, "scaleTargetRef": target})
    );
    let cpu = |percent: i64| json!({"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}}});
    let memory = json!({"type": "Resource", "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}}});
    let metrics = json!({"spec": {"metrics": [memory, cpu(50)]}});
    let second = merge(&client, &at("v2"), "a", metrics).await.unwrap();
    assert_eq!(second["metadata"]["uid"], made["metadata"]["uid"]);

    // Who writes the first version keeps what it cannot tell.
    let most = json!({"spec": {"maxReplicas": 5, "targetCPUUtilizationPercentage": 60}});
    let first = merge(&client, &at("v1"), "a", most).await.unwrap();
    assert_eq!(first["spec"]["maxReplicas"], 5);
    let nothing = json!({});
    let second = merge(&client, &at("v2"), "a", nothing).await.unwrap();
    assert_eq!(second["spec"]["metrics"], json!([memory, cpu(60)]));
    assert_eq!(second["spec"]["maxReplicas"], 5);
    assert_eq!(second["metadata"].get("annotations"), None);
}

#[tokio::test(start_paused = true)]
async fn a_signing_request_is_decided_and_then_signed() {
    let server = ApiServer::new(Options::default());
    let request = json!({"metadata": {"name": "r"}, "spec": {
        "request": signing_request(), "signerName": "example.com/signer", "usages": ["client auth"],
        "username": "somebody", "groups": ["system:masters"],
    }, "status": {"conditions": [{"type": "Approved", "status": "True"}]}});
    let token = server.issue_token("jane", &["staff"]);
    let made = ask(Method::POST, REQUESTS)
        .header("authorization", &format!("Bearer {token}"))
        .body(JSON, request.to_string())
        .send(&server)
        .await;
    assert_eq!(made.code, 201, "{}", made.body);
    assert_eq!(made.body["spec"]["username"], "jane");
    assert_eq!(
        made.body["spec"]["groups"],
        json!(["staff", "system:authenticated"])
    );
    assert_eq!(made.body["status"], json!({}));

    let own = format!("{REQUESTS}/r");
    let change = async |part: &str, change: Value| {
        let path = format!("{own}{part}");
        send(&server, Method::PATCH, &path, MERGE, change).await
    };
    let condition = |kind: &str| json!({"type": kind, "status": "True", "reason": "R"});
    let approved = json!({"status": {"conditions": [condition("Approved")]}});
    let refused = change("/status", approved.clone()).await;
    let told = refused.body["message"].as_str().unwrap();
    let why = "status.conditions: Forbidden: updates may not add a condition of type \"Approved\"";
    assert!(refused.code == 422 && told.contains(why), "{told}");

    let certificate = json!({"status": {"certificate": "eA=="}, "spec": {"usages": ["any"]}});
    let both = json!({"status": {"conditions": [condition("Approved")], "certificate": "eA=="}});
    let decided = change("/approval", both).await;
    assert_eq!(decided.code, 200, "{}", decided.body);
    let status = &decided.body["status"];
    assert!(
        status["conditions"][0]["lastUpdateTime"].is_string(),
        "{status}"
    );
    assert_eq!(status.get("certificate"), None);
    let undone = change("/approval", json!({"status": {"conditions": []}})).await;
    let told = undone.body["message"].as_str().unwrap();
    assert!(
        told.contains("updates may not remove a condition of type \"Approved\""),
        "{told}"
    );
    let exclusive = json!({"status": {"conditions": [condition("Approved"), condition("Denied")]}});
    let told = change("/approval", exclusive).await.body["message"].clone();
    assert!(
        told.as_str().unwrap().contains("mutually exclusive"),
        "{told}"
    );

    assert_eq!(
        change("/status", certificate).await.code,
        422,
        "that is no certificate"
    );
    let (tls, _) = farshore_apiserver::Tls::self_signed(&["a"]).unwrap();
    let pem = |der: &[u8]| {
        let text = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, der);
        format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
    };
    let pem = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, pem(&tls.cert[0]));
    let signed = change("/status", json!({"status": {"certificate": pem}})).await;
    assert_eq!(
        signed.body["status"]["certificate"],
        json!(pem),
        "{}",
        signed.body
    );
    assert_eq!(signed.body["status"]["conditions"][0]["type"], "Approved");
    // What was asked for stays.
    let other = change("", json!({"spec": {"usages": ["any"]}})).await;
    assert_eq!(other.body["spec"]["usages"], json!(["client auth"]));
}

#[tokio::test(start_paused = true)]
async fn a_pod_gets_from_its_runtime_what_that_needs() {
    let client = client(&server());
    let pod = |name: &str, spec: Value| {
        let mut pod = json!({"metadata": {"name": name}, "spec": spec});
        pod["spec"]["containers"] = json!([{"name": "c", "image": "i"}]);
        pod
    };
    let missing = create(
        &client,
        PODS,
        pod("p", json!({"runtimeClassName": "heavy"})),
    )
    .await;
    let why = "pods \"p\" is forbidden: pod rejected: RuntimeClass \"heavy\" not found";
    assert_eq!(message(missing), why);

    let class = json!({
        "metadata": {"name": "heavy"}, "handler": "vm", "overhead": {"podFixed": {"memory": "100Mi"}},
        "scheduling": {"nodeSelector": {"vm": "yes"}, "tolerations": [{"key": "vm", "operator": "Exists"}]},
    });
    create(&client, CLASSES, class).await.unwrap();
    create(
        &client,
        CLASSES,
        json!({"metadata": {"name": "light"}, "handler": "runc"}),
    )
    .await
    .unwrap();
    let made = create(
        &client,
        PODS,
        pod("a", json!({"runtimeClassName": "heavy"})),
    )
    .await
    .unwrap();
    let spec = &made["spec"];
    assert_eq!(spec["overhead"], json!({"memory": "100Mi"}));
    assert_eq!(spec["nodeSelector"], json!({"vm": "yes"}));
    let borne = spec["tolerations"].as_array().unwrap();
    assert!(borne.iter().any(|t| t["key"] == "vm"), "{borne:?}");
    let made = create(
        &client,
        PODS,
        pod("b", json!({"runtimeClassName": "light"})),
    )
    .await
    .unwrap();
    assert_eq!(made["spec"].get("overhead"), None);

    for (spec, problem) in [
        (
            json!({"runtimeClassName": "heavy", "overhead": {"memory": "1Mi"}}),
            "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
        ),
        (
            json!({"overhead": {"memory": "1Mi"}}),
            "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        ),
        (
            json!({"runtimeClassName": "heavy", "nodeSelector": {"vm": "no"}}),
            "conflict: runtimeClass.scheduling.nodeSelector[vm] = yes; pod.spec.nodeSelector[vm] = no",
        ),
    ] {
        let told = message(create(&client, PODS, pod("c", spec)).await);
        assert!(told.ends_with(problem), "{told}");
    }
    let handler = merge(&client, CLASSES, "heavy", json!({"handler": "other"})).await;
    assert!(message(handler).ends_with("handler: Invalid value: \"other\": field is immutable"));
    // One that is deleted is as one that never was.
    let gone = http::Request::delete(format!("{CLASSES}/heavy"))
        .body(Vec::new())
        .unwrap();
    client.request::<Value>(gone).await.unwrap();
    let missing = create(
        &client,
        PODS,
        pod("p", json!({"runtimeClassName": "heavy"})),
    )
    .await;
    assert_eq!(message(missing), why);
}

#[tokio::test(start_paused = true)]
async fn a_pod_sets_only_what_a_kernel_can_know() {
    let client = client(&server());
    let sysctls = [
        "foo-",
        "kernel.shmmax",
        "safe-and-unsafe",
        "bar..",
        "net/ipv4/ip.x",
    ];
    let sysctls = sysctls.map(|name| json!({"name": name, "value": "1"}));
    let spec = json!({"securityContext": {"sysctls": sysctls}, "containers": [{"name": "c", "image": "i"}]});
    let told = message(
        create(
            &client,
            PODS,
            json!({"metadata": {"name": "p"}, "spec": spec}),
        )
        .await,
    );
    for (name, refused) in [
        ("foo-", true),
        ("bar..", true),
        ("kernel.shmmax", false),
        ("safe-and-unsafe", false),
        ("net/ipv4/ip.x", false),
    ] {
        let said = told.contains(&format!("Invalid value: \"{name}\""));
        assert_eq!(said, refused, "{name}: {told}");
    }
}
