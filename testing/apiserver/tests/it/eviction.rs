//! Evictions ask the budgets of pods.

use farshore_apiserver::ApiServer;
use http::Method;
use serde_json::{Value, json};

use crate::admission::MERGE;
use crate::support::server;
use crate::wire::{Answer, JSON, ask};

const PODS: &str = "/api/v1/namespaces/default/pods";
const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";

async fn sent(server: &ApiServer, method: Method, path: &str, kind: &str, body: Value) -> Answer {
    let request = ask(method, path).body(kind, body.to_string());
    request.send(server).await
}

async fn pod(server: &ApiServer, name: &str, ready: &str) {
    let pod = json!({"metadata": {"name": name, "labels": {"app": "a"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    assert_eq!(sent(server, Method::POST, PODS, JSON, pod).await.code, 201);
    let status =
        json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}});
    let path = format!("{PODS}/{name}/status");
    assert_eq!(
        sent(server, Method::PATCH, &path, MERGE, status).await.code,
        200
    );
}

async fn budget(server: &ApiServer, name: &str, status: Value) {
    let budget = json!({"metadata": {"name": name}, "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "a"}}}});
    sent(server, Method::POST, BUDGETS, JSON, budget).await;
    let path = format!("{BUDGETS}/{name}/status");
    let status = json!({"status": status});
    assert_eq!(
        sent(server, Method::PATCH, &path, MERGE, status).await.code,
        200
    );
}

async fn evict(server: &ApiServer, name: &str, query: &str) -> Answer {
    let eviction =
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
    let path = format!("{PODS}/{name}/eviction{query}");
    sent(server, Method::POST, &path, JSON, eviction).await
}

async fn status(server: &ApiServer) -> Value {
    let budget = ask(Method::GET, &format!("{BUDGETS}/b")).send(server).await;
    budget.body["status"].clone()
}

#[tokio::test(start_paused = true)]
async fn a_pod_stays_until_its_budget_lets_it_go() {
    let server = server();
    for name in ["one", "two"] {
        pod(&server, name, "True").await;
    }
    budget(&server, "b", json!({})).await;
    let refused = evict(&server, "one", "").await;
    assert_eq!(
        (refused.code, refused.body["reason"].as_str()),
        (429, Some("TooManyRequests"))
    );
    assert_eq!(
        refused.body["message"],
        "Cannot evict pod as it would violate the pod's disruption budget."
    );
    let cause = |refused: &Answer| refused.body["details"]["causes"][0].clone();
    let unseen = "The disruption budget b is still being processed by the server.";
    assert_eq!(
        cause(&refused),
        json!({"reason": "DisruptionBudget", "message": unseen})
    );
    assert_eq!(refused.body["details"]["retryAfterSeconds"], 10);

    let full = json!({"observedGeneration": 1, "disruptionsAllowed": 0, "desiredHealthy": 2, "currentHealthy": 2});
    budget(&server, "b", full).await;
    let refused = evict(&server, "one", "").await;
    let few = "The disruption budget b needs 2 healthy pods and has 2 currently";
    assert_eq!(
        (refused.code, &cause(&refused)["message"]),
        (429, &json!(few))
    );

    budget(&server, "b", json!({"disruptionsAllowed": 1})).await;
    assert_eq!(evict(&server, "one", "?dryRun=All").await.code, 201);
    assert_eq!(status(&server).await["disruptionsAllowed"], 1);
    assert_eq!(evict(&server, "one", "").await.code, 201);
    let after = status(&server).await;
    assert_eq!(after["disruptionsAllowed"], 0);
    assert!(after["disruptedPods"]["one"].is_string(), "{after}");
    assert_eq!(
        ask(Method::GET, &format!("{PODS}/one"))
            .send(&server)
            .await
            .code,
        404
    );
    assert_eq!(evict(&server, "two", "").await.code, 429);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_serves_nobody_goes_at_once() {
    let server = server();
    let full = json!({"observedGeneration": 1, "disruptionsAllowed": 0, "desiredHealthy": 2, "currentHealthy": 1});
    budget(&server, "b", full).await;
    pod(&server, "done", "True").await;
    let path = format!("{PODS}/done/status");
    let done = json!({"status": {"phase": "Succeeded"}});
    sent(&server, Method::PATCH, &path, MERGE, done).await;
    assert_eq!(evict(&server, "done", "").await.code, 201);

    // One that is not ready is needed only where too few others are.
    pod(&server, "unready", "False").await;
    assert_eq!(evict(&server, "unready", "").await.code, 429);
    budget(&server, "b", json!({"currentHealthy": 2})).await;
    assert_eq!(evict(&server, "unready", "").await.code, 201);
    assert_eq!(status(&server).await["disruptionsAllowed"], 0);

    pod(&server, "torn", "True").await;
    budget(&server, "c", json!({})).await;
    let answer = evict(&server, "torn", "").await;
    assert_eq!(answer.body["status"], "Failure");
    let told = answer.body["message"].as_str().unwrap();
    assert!(
        told.starts_with("This pod has more than one PodDisruptionBudget"),
        "{told}"
    );
}
