use std::sync::Arc;
use std::time::Duration;

use farshore_apiserver::ApiServer;
use farshore_common::kind::{CONFIG_MAP, NAMESPACE, SECRET};
use farshore_common::{CauseKind, Seen};
use farshore_runtime::frame::{self, ClusterRef, Frame};
use farshore_runtime::{Connector, Process};
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support;

fn east() -> ClusterRef {
    let owner = ObjectMeta {
        namespace: Some("default".into()),
        ..ObjectMeta::default()
    };
    ClusterRef::stored("east", &owner, "east-kubeconfig", "kubeconfig")
}

fn kubeconfig(token: &str) -> Vec<u8> {
    frame::kubeconfig(&json!({"server": "https://east"}), &json!({"token": token}))
}

/// A process of the hub that reaches `east` through kubeconfigs for https://east.
fn hub_frame(hub: &ApiServer, east: &ApiServer) -> Frame {
    let east = east.clone();
    let connector = Connector::in_process(Arc::new(move |server, token| {
        (server == "https://east").then(|| kube::Client::new(east.service(token), "default"))
    }));
    support::frame(&Process {
        connector,
        ..support::process(hub, "pod")
    })
}

async fn store(frame: &Frame, kubeconfig: &[u8]) {
    let data = json!({"kubeconfig": k8s_openapi::ByteString(kubeconfig.into())});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "east-kubeconfig"}, "data": data});
    frame
        .local::<Value>(SECRET, "default")
        .apply(&secret)
        .await
        .unwrap();
}

async fn look(frame: &Frame) -> Seen<Value> {
    frame
        .cluster(east())
        .await
        .json(CONFIG_MAP, "default")
        .look("map")
        .await
}

async fn failure(frame: &Frame) -> Option<CauseKind> {
    look(frame).await.unknown().map(|cause| cause.kind)
}

#[tokio::test(start_paused = true)]
async fn a_client_comes_from_the_current_secret() {
    let (hub, server) = (support::server(), support::server());
    let frame = hub_frame(&hub, &server);
    let missing = look(&frame).await.unknown().unwrap().clone();
    assert_eq!(missing.kind, CauseKind::Kubeconfig);
    assert_eq!(
        missing.object.unwrap().to_string(),
        "Secret default/east-kubeconfig"
    );
    store(&frame, b"{}").await;
    assert_eq!(failure(&frame).await, Some(CauseKind::Kubeconfig));
    for user in ["first", "second"] {
        store(&frame, &kubeconfig(&server.issue_token(user, &[]))).await;
        let (mark, reads) = (server.request_log().mark(), hub.request_log().mark());
        // A burst of reconciles reads it once.
        for _ in 0..3 {
            assert_eq!(look(&frame).await, Seen::Absent);
        }
        assert_eq!(server.request_log().since(mark)[0].user, user);
        assert_eq!(hub.request_log().since(reads).len(), 1);
        sleep(Duration::from_secs(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_kubeconfig_is_used_only_after_its_cluster_has_shown_its_identity() {
    let (hub, server) = (support::server(), support::server());
    let system: Value = support::frame(&support::process(&server, "a"))
        .local(NAMESPACE, "")
        .require("kube-system")
        .await
        .unwrap();
    let (frame, other, file) = (
        hub_frame(&hub, &server),
        hub_frame(&hub, &server),
        kubeconfig(&server.admin_token()),
    );
    frame.expect_identity(east(), system["metadata"]["uid"].as_str().unwrap());
    other.expect_identity(east(), "another");
    store(&frame, &file).await;

    // While it is unreachable it may be any cluster. It can be probed, and nothing else.
    server.set_down(true);
    let unverified = frame.cluster(east()).await;
    assert!(frame.cluster_with(east(), file.clone()).await.is_ok());
    server.set_down(false);
    assert!(unverified.at("/version").await.is_err());
    assert_eq!(failure(&frame).await, None);

    assert_eq!(failure(&other).await, Some(CauseKind::Kubeconfig));
    assert!(other.cluster_with(east(), file).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn absent_and_unknown_are_different_and_a_cache_comes_back_with_its_cluster() {
    let (hub, server) = (support::server(), support::server());
    let frame = hub_frame(&hub, &server);
    store(&frame, &kubeconfig(&server.admin_token())).await;
    server.set_latency(Duration::from_secs(60));
    assert_eq!(
        look(&frame).await.unknown().unwrap().to_string(),
        "timed out after 5 s"
    );
    server.set_latency(Duration::ZERO);
    let cached = frame.cached();
    let story = async {
        for down in [false, true, false] {
            server.set_down(down);
            sleep(Duration::from_secs(10)).await;
            assert_eq!(
                failure(&cached).await,
                down.then_some(CauseKind::Unreachable)
            );
        }
        support::maps(&server)
            .create(&support::map("map", json!({})))
            .await
            .unwrap();
        sleep(Duration::from_secs(10)).await;
        let mark = server.request_log().mark();
        assert!(look(&cached).await.present().is_some());
        assert!(support::verbs(&server, mark).is_empty());
    };
    frame::with_watches(&frame, story).await;
}
