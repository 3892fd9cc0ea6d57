use farshore_common::kind::{CONFIG_MAP, POD};
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use crate::support::{self, map, verbs};

fn pod() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pod"},
        "spec": {"containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 80}], "env": [{"name": "E", "value": "1"}]}], "tolerations": [{"operator": "Exists"}]},
    })
}

fn metadata(object: &Value) -> ObjectMeta {
    serde_json::from_value(object["metadata"].clone()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_apply_is_sent_only_if_it_changes_something_and_keeps_the_fields_of_others() {
    let server = support::server();
    let maps =
        support::frame(&support::process(&server, "a")).local::<Value>(CONFIG_MAP, "default");
    maps.ensure(&map("map", json!({"a": "1", "b": "2"})))
        .await
        .unwrap();
    support::maps(&server)
        .merge("map", &json!({"data": {"c": "3"}}))
        .await
        .unwrap();
    for data in [json!({"a": "3", "b": "2"}), json!({"a": "3"})] {
        let mark = server.request_log().mark();
        maps.ensure(&map("map", data.clone())).await.unwrap();
        maps.ensure(&map("map", data)).await.unwrap();
        assert_eq!(verbs(&server, mark), ["get", "patch", "get"]);
    }
    assert_eq!(
        maps.require("map").await.unwrap()["data"],
        json!({"a": "3", "c": "3"})
    );
}

#[tokio::test(start_paused = true)]
async fn defaults_that_the_server_adds_are_no_difference() {
    let server = support::server();
    let pods = support::frame(&support::process(&server, "a")).local::<Value>(POD, "default");
    pods.ensure(&pod()).await.unwrap();
    let mark = server.request_log().mark();
    pods.ensure(&pod()).await.unwrap();
    assert_eq!(verbs(&server, mark), ["get"]);
}

#[tokio::test(start_paused = true)]
async fn a_status_is_written_only_when_it_is_new_and_only_over_the_version_that_was_read() {
    let server = support::server();
    let pods = support::frame(&support::process(&server, "a")).local::<Value>(POD, "default");
    let mut live = metadata(&pods.create_new(&pod()).await.unwrap());
    let mut stale = live.clone();
    let status = |at: &str| json!({"phase": "Running", "message": "m", "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": at}]});
    let (first, failed) = (status("2026-01-01T00:00:00Z"), json!({"phase": "Failed"}));
    pods.patch_status(&mut live, &json!({}), &first)
        .await
        .unwrap();
    let mark = server.request_log().mark();
    pods.patch_status(&mut live, &first, &status("2026-01-01T00:00:09Z"))
        .await
        .unwrap();
    assert_eq!(server.request_log().writes_since(mark), []);
    assert!(
        pods.patch_status(&mut stale, &first, &failed)
            .await
            .unwrap_err()
            .is_conflict()
    );
    pods.patch_status(&mut live, &first, &failed).await.unwrap();
    let status = pods.require("pod").await.unwrap()["status"].take();
    assert_eq!(
        json!([status["phase"], status["message"], status["conditions"]]),
        json!(["Failed", null, null])
    );
}

#[tokio::test(start_paused = true)]
async fn two_writers_of_one_status_do_not_disturb_each_other() {
    let server = support::server();
    let frame = support::frame(&support::process(&server, "a"));
    let (mine, theirs) = (
        frame.local::<Value>(POD, "default"),
        frame.with_manager("other").local::<Value>(POD, "default"),
    );
    let stale = mine.create_new(&pod()).await.unwrap();
    let condition = |type_: &str| json!({"type": type_, "status": "True"});
    let own = json!({"message": "m", "conditions": [condition("A"), condition("B")]});
    assert!(
        theirs
            .ensure_status(
                &stale,
                json!({"reason": "R", "conditions": [condition("C")]})
            )
            .await
            .unwrap()
    );
    assert!(mine.ensure_status(&stale, own.clone()).await.unwrap());
    let live = mine.require("pod").await.unwrap();
    assert_eq!(live["status"]["conditions"].as_array().unwrap().len(), 3);
    assert!(!mine.ensure_status(&live, own).await.unwrap());
    // What one no longer applies is removed; the other's part stays.
    assert!(
        mine.ensure_status(&live, json!({"conditions": [condition("A")]}))
            .await
            .unwrap()
    );
    let status = mine.require("pod").await.unwrap()["status"].take();
    assert_eq!(status["conditions"].as_array().unwrap().len(), 2);
    assert_eq!(
        json!([status["message"], status["reason"]]),
        json!([null, "R"])
    );
}

#[tokio::test(start_paused = true)]
async fn finalizers_are_added_and_removed_once() {
    let server = support::server();
    let maps = support::maps(&server);
    let mut live = metadata(&maps.create_new(&map("map", json!({}))).await.unwrap());
    let (mut stale, mark) = (live.clone(), server.request_log().mark());
    for _ in 0..2 {
        maps.set_finalizer(&mut live, "example.com/a", true)
            .await
            .unwrap();
    }
    assert_eq!(verbs(&server, mark), ["patch"]);
    assert!(
        maps.set_finalizer(&mut stale, "example.com/b", true)
            .await
            .unwrap_err()
            .is_conflict()
    );
    maps.delete("map").await.unwrap();
    let mut live = metadata(&maps.require("map").await.unwrap());
    maps.set_finalizer(&mut live, "example.com/a", false)
        .await
        .unwrap();
    assert_eq!(maps.get("map").await.unwrap(), None);
    maps.delete("map").await.unwrap();
}
