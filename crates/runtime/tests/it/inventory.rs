use std::time::Duration;

use farshore_apiserver::ApiServer;
use farshore_common::inventory::{Inventory, Rules};
use farshore_common::kind::{CONFIG_MAP, NAMESPACE, SECRET};
use farshore_runtime::frame::{Frame, INVENTORY_PAUSE, INVENTORY_PERIOD};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support;

async fn add_map(frame: &Frame, namespace: &str, name: &str) {
    let own = NAMESPACE.manifest(json!({"metadata": {"name": namespace}}));
    let namespaces = frame.local::<Value>(NAMESPACE, "");
    namespaces.create(&own).await.unwrap();
    let maps = frame.local::<Value>(CONFIG_MAP, namespace);
    maps.create(&support::map(name, json!({}))).await.unwrap();
}

fn names(inventory: &Inventory) -> Vec<String> {
    let entries = inventory.entries(inventory.all_members());
    entries.iter().map(|it| it.id().to_string()).collect()
}

fn lists(server: &ApiServer, mark: u64) -> usize {
    let verbs = support::verbs(server, mark);
    verbs.iter().filter(|verb| *verb == "list").count()
}

#[tokio::test(start_paused = true)]
async fn an_inventory_is_shared_until_it_is_old_or_a_newer_one_is_asked_for() {
    let server = support::server();
    let frame = support::frame(&support::process(&server, "pod"));
    let home = frame.home();
    let read = async |since| names(&frame.inventory(&home, &["shop"], since).await.unwrap());
    add_map(&frame, "shop", "a").await;
    add_map(&frame, "other", "x").await;
    let secret = SECRET.manifest(json!({"metadata": {"name": "s"}, "stringData": {"k": "v"}}));
    let secrets = frame.local::<Value>(SECRET, "shop");
    secrets.create(&secret).await.unwrap();
    assert_eq!(read(None).await, ["ConfigMap shop/a", "Secret shop/s"]);

    sleep(Duration::from_secs(1)).await;
    add_map(&frame, "shop", "b").await;
    let (mark, changed) = (server.request_log().mark(), Some(frame.now()));
    assert_eq!(read(changed).await.len(), 2);
    sleep(INVENTORY_PAUSE).await;
    assert_eq!((read(None).await.len(), lists(&server, mark)), (2, 0));
    assert_eq!(read(changed).await.len(), 3);
    add_map(&frame, "shop", "c").await;
    sleep(INVENTORY_PERIOD).await;
    assert_eq!(read(None).await.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn many_namespaces_cost_as_many_lists_as_one() {
    let mut costs = Vec::new();
    for count in [1, 12] {
        let server = support::server();
        let frame = support::frame(&support::process(&server, "pod"));
        let all = Vec::from_iter((0..count).map(|n| format!("app-{n}")));
        let read_each = async || {
            for name in &all {
                let (home, wanted) = (frame.home(), [name.as_str()]);
                let found = frame.inventory(&home, &wanted, None).await.unwrap();
                assert_eq!(names(&found), [format!("ConfigMap {name}/a")]);
            }
        };
        for name in &all {
            add_map(&frame, name, "a").await;
        }
        read_each().await;
        sleep(INVENTORY_PERIOD).await;
        let mark = server.request_log().mark();
        read_each().await;
        costs.push(lists(&server, mark));
    }
    assert!(costs[0] > 0 && costs[0] == costs[1], "{costs:?}");
}

#[tokio::test(start_paused = true)]
async fn a_difference_that_was_fixed_is_dropped_before_the_next_inventory() {
    let (east, west) = (support::server(), support::server());
    let [east, west] = [&east, &west].map(|it| support::frame(&support::process(it, "pod")));
    add_map(&east, "shop", "a").await;
    add_map(&east, "shop", "b").await;
    let read = async |on: &Frame| on.inventory(&on.home(), &["shop"], None).await.unwrap();
    let (source, target) = (read(&east).await, read(&west).await);
    let found = target.differences(&source.entries(source.all_members()));
    assert_eq!(found.len(), 2);
    add_map(&west, "shop", "a").await;
    assert_eq!(west.recheck(&west.home(), found.clone()).await, found[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_broken_table_is_named_and_the_last_good_one_stays_in_effect() {
    let server = support::server();
    let frame = support::frame(&support::process(&server, "pod"));
    add_map(&frame, "shop", "a").await;
    let mut faults = Vec::new();
    for table in [
        "[{resources: [configmaps], class: local}]",
        "[{class: local}]",
    ] {
        let map = support::map(Rules::CONFIG_MAP, json!({Rules::KEY: table}));
        support::maps(&server).apply(&map).await.unwrap();
        sleep(INVENTORY_PERIOD).await;
        let found = frame.inventory(&frame.home(), &["shop"], None).await;
        assert_eq!(names(&found.unwrap()), [""; 0]);
        faults.push(frame.kind_rules().await.fault.clone());
    }
    assert!(faults[0].is_none());
    let fault = faults[1].as_ref().unwrap().to_string();
    assert!(fault.contains("missing field `resources`"), "{fault}");
}
