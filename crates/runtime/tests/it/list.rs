use std::time::Duration;

use farshore_runtime::list;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde_json::json;

use crate::support;

#[tokio::test(start_paused = true)]
async fn a_long_list_is_whole_but_for_managed_fields_or_it_is_unknown() {
    let server = support::server();
    let maps: Api<ConfigMap> = Api::default_namespaced(support::client(&server));
    let mut made = Vec::new();
    for n in 0..250 {
        let map = json!({
            "metadata": {"name": format!("map-{n:03}"), "labels": {"managedFields": "mine"}},
            "data": {"manifest": r#"{"managedFields":[{"größe":"]"}]}"#},
        });
        let map = serde_json::from_value(map).unwrap();
        let mut map = maps.create(&PostParams::default(), &map).await.unwrap();
        assert!(map.metadata.managed_fields.take().is_some());
        made.push(map);
    }
    let mine = ListParams::default().labels("managedFields=mine");
    assert_eq!(list::filter_map(&maps, &mine, Some).await.unwrap(), made);

    server.set_latency(Duration::from_secs(3));
    let slow = list::look(&maps, &mine, Duration::from_secs(5), Some).await;
    assert_eq!(slow.present(), Some(&made), "the timeout is for each page");

    let lost_after_one_page = |map| {
        server.set_down(true);
        Some(map)
    };
    let seen = list::look(&maps, &mine, Duration::from_secs(5), lost_after_one_page).await;
    assert!(seen.unknown().is_some());
}
