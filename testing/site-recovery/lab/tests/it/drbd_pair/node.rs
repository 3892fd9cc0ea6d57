//! The agent's Lease, its anchors and its frontends.

use std::time::Duration;

use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::drbd::model::Series;
use farshore_site_recovery_core::drbd::node_report::{NodeReport, RENEW_INTERVAL};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::time::sleep;

use super::support::{EAST, Pair, WEST};
use crate::pair::block;

const PROMPTLY: Duration = Duration::from_secs(5);

async fn delete_anchor(pair: &Pair, side: usize) {
    let now = DeleteParams::default().grace_period(0);
    let pods = pair.namespaced::<Pod>(side);
    pods.delete(&names::anchor_pod(&pair.name), &now)
        .await
        .unwrap();
    sleep(PROMPTLY).await;
}

#[tokio::test(start_paused = true)]
async fn the_lease_reports_module_addresses_and_link() {
    let pair = Pair::empty().await;
    pair.drbd.set_module("east", "east-1", false);
    pair.drbd
        .set_addresses("east", "east-1", vec!["192.168.7.1".into()]);
    pair.start(EAST);
    let leases: Api<Lease> = Api::namespaced(pair.client(EAST), WORKLOAD_NAMESPACE);
    let name = names::agent_lease("east-1");
    let later = async || {
        sleep(2 * RENEW_INTERVAL + PROMPTLY).await;
        let lease = leases.get(&name).await.unwrap();
        (NodeReport::of(&lease).unwrap(), lease)
    };
    let (report, first) = later().await;
    assert_eq!((report.module, report.link), (None, None));
    assert!(
        report
            .module_error
            .unwrap()
            .contains("Module drbd not found")
    );
    assert_eq!(report.addresses, ["192.168.7.1"]);
    assert_eq!(first.owner_references()[0].kind, "Node");

    pair.drbd.set_module("east", "east-1", true);
    pair.drbd.set_latency(Duration::from_millis(30));
    // The agent may not change the owners, so it renews a Lease that has lost them as it is.
    let target = json!({"metadata": {"annotations": {annotations::PROBE_TARGET: "10.1.0.1:8000"}, "ownerReferences": null}});
    leases
        .patch(&name, &PatchParams::default(), &Patch::Merge(target))
        .await
        .unwrap();
    let (report, second) = later().await;
    assert_eq!(
        (report.module, report.module_error),
        (Some(Series::V9), None)
    );
    assert_eq!(report.link.unwrap().round_trip_micros, Some(60_000));
    assert_ne!(first.spec, second.spec);
    assert!(second.owner_references().is_empty());

    pair.drbd.block_ports(Some(8000..=8000));
    let link = later().await.0.link.unwrap();
    assert_eq!(
        (link.round_trip_micros, link.error.as_deref()),
        (None, Some("timed out"))
    );

    leases
        .delete(&name, &DeleteParams::default())
        .await
        .unwrap();
    assert_eq!(later().await.0.module, Some(Series::V9));
}

#[tokio::test(start_paused = true)]
async fn a_standby_goes_down_with_its_anchor_and_gets_only_what_it_missed() {
    let pair = Pair::ready().await;
    delete_anchor(&pair, WEST).await;
    assert!(pair.is_bare(WEST).await);
    assert_eq!(pair.condition(WEST, "Up").await, "False/AnchorGone");
    pair.open(EAST).write(9, block("meanwhile")).await.unwrap();
    // A full resync would put the source's block here too.
    let replica = pair.volume(WEST, "db01-root");
    replica.write(10, block("marker"));
    pair.anchor(WEST).await;
    pair.until_ready("the standby is back").await;
    assert_eq!(
        [replica.read(9), replica.read(10)],
        [Some(block("meanwhile")), Some(block("marker"))]
    );
}

#[tokio::test(start_paused = true)]
async fn what_the_vm_depends_on_keeps_running_without_its_anchor_and_says_so() {
    let pair = Pair::ready().await;
    for side in [EAST, WEST] {
        pair.option(side, "strict", true).await;
        pair.until_condition(side, "StrictMode", "True/Enforced")
            .await;
        delete_anchor(&pair, side).await;
        assert_eq!(
            pair.condition(side, "AnchorLost").await,
            "True/AnchorDeleted"
        );
    }
    assert_eq!(pair.status(EAST).await.role, Some(Role::Primary));
    pair.open(EAST).write(9, block("goes on")).await.unwrap();
    pair.anchor(EAST).await;
    pair.until_condition(EAST, "AnchorLost", "").await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_attached_for_an_anchor_whose_container_has_not_started_again() {
    let pair = Pair::new().await;
    let (pods, anchor) = (pair.namespaced::<Pod>(WEST), names::anchor_pod(&pair.name));
    let container = async |state| {
        let status = json!({"status": {"containerStatuses": [
            {"name": "anchor", "image": "anchor", "imageID": "", "ready": false, "restartCount": 0, "state": state},
        ]}});
        pods.patch_status(&anchor, &PatchParams::default(), &Patch::Merge(status))
            .await
            .unwrap();
    };
    container(json!({"waiting": {"reason": "ContainerCreating"}})).await;
    pair.start(WEST);
    pair.until_condition(WEST, "Up", "False/Waiting").await;
    assert!(pair.is_bare(WEST).await);
    container(json!({"running": {}})).await;
    pair.until_condition(WEST, "Up", "True/Up").await;
}

#[tokio::test(start_paused = true)]
async fn a_frontend_without_the_label_of_its_node_gets_it_and_nothing_else_is_written() {
    const NODE: &str = "siterecovery.trilio.io/node";
    let pair = Pair::ready().await;
    sleep(Duration::from_secs(60)).await;
    let (claims, name) = (
        pair.namespaced::<PersistentVolumeClaim>(EAST),
        "db01-root-drbd",
    );
    let version = async || {
        pair.resources(EAST)
            .get(&pair.name)
            .await
            .unwrap()
            .metadata
            .resource_version
    };
    let before = version().await;
    let patch = Patch::Merge(json!({"metadata": {"labels": {NODE: null}}}));
    claims
        .patch(name, &PatchParams::default(), &patch)
        .await
        .unwrap();
    sleep(PROMPTLY).await;
    let labels = async |name| {
        claims
            .get(name)
            .await
            .unwrap()
            .metadata
            .labels
            .unwrap_or_default()
    };
    assert_eq!(labels(name).await[NODE], "east-1");
    assert!(
        !labels("db01-root").await.contains_key(NODE),
        "it is the user's"
    );
    assert_eq!(version().await, before);
}

#[tokio::test(start_paused = true)]
async fn a_frontend_that_is_deleted_or_replaced_shows_at_once_and_comes_back() {
    let pair = Pair::ready().await;
    sleep(Duration::from_secs(60)).await;
    let (claims, name) = (
        pair.namespaced::<PersistentVolumeClaim>(EAST),
        "db01-root-drbd",
    );
    let patch = async |patch| {
        claims
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await
    };
    patch(json!({"metadata": {"finalizers": ["example.com/in-use"]}}))
        .await
        .unwrap();
    claims.delete(name, &DeleteParams::default()).await.unwrap();
    sleep(PROMPTLY).await;
    assert_eq!(
        pair.condition(EAST, "FrontendReady").await,
        "False/FrontendMissing"
    );

    patch(json!({"metadata": {"finalizers": null}}))
        .await
        .unwrap();
    let plain = json!({"metadata": {"name": name}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Mi"}}}});
    claims
        .create(
            &PostParams::default(),
            &serde_json::from_value(plain).unwrap(),
        )
        .await
        .unwrap();
    sleep(PROMPTLY).await;
    assert_eq!(
        pair.condition(EAST, "FrontendReady").await,
        "False/FrontendReplaced"
    );

    claims.delete(name, &DeleteParams::default()).await.unwrap();
    pair.until_condition(EAST, "FrontendReady", "True/Provisioned")
        .await;
}
