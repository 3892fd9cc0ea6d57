mod limits;
mod monitor;
mod staging;

use std::time::Duration;

use farshore_common::conditions;
use farshore_runtime::reconcile::Requeue;
use farshore_site_recovery_api::DRBDResource;
use farshore_workload::placement;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::support::{self, Cluster, RESOURCE};

const ANCHOR: &str = "drbd-anchor-0011aabb";
const ADDED: &str = "drbd-anchor-0011aabb-0";
const DATA: &str = "db01-root";
const METADATA: &str = "drbdmd-0011aabb-0";
const BLOCK: (&str, &str) = ("Block", "ReadWriteOnce");

async fn reconcile(cluster: &Cluster) -> Requeue {
    let cx = cluster.context();
    placement::controller(&cx)
        .reconcile(&cx, support::NAMESPACE, RESOURCE)
        .await
        .unwrap()
}

async fn get(cluster: &Cluster) -> DRBDResource {
    cluster.api::<DRBDResource>().get(RESOURCE).await.unwrap()
}

/// Reconciles, with storage and kubelets doing their part in between.
async fn settle(cluster: &Cluster) {
    for _ in 0..2 {
        reconcile(cluster).await;
        cluster.provide().await;
    }
    reconcile(cluster).await;
}

async fn standby(cluster: &Cluster) {
    let resource = support::resource(RESOURCE, "db01", "Secondary");
    cluster
        .create(&cluster.api::<DRBDResource>(), resource)
        .await;
    settle(cluster).await;
}

async fn condition(cluster: &Cluster, type_: &str) -> Option<Condition> {
    conditions::get(&get(cluster).await.status?.conditions, type_).cloned()
}

/// Empty if there is no such condition.
async fn reason(cluster: &Cluster, type_: &str) -> String {
    condition(cluster, type_)
        .await
        .map(|c| c.reason)
        .unwrap_or_default()
}

async fn merge<K>(api: &Api<K>, name: &str, patch: Value)
where
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    api.patch(name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .unwrap();
}

async fn change(cluster: &Cluster, patch: Value) {
    merge(&cluster.api::<DRBDResource>(), RESOURCE, patch).await;
}

async fn resize(cluster: &Cluster, bytes: i64) {
    let mut volumes = get(cluster).await.spec.volumes;
    volumes[0].size_bytes = bytes;
    change(cluster, json!({"spec": {"volumes": volumes}})).await;
}

async fn pod(cluster: &Cluster, name: &str) -> Value {
    json!(cluster.api::<Pod>().get_opt(name).await.unwrap())
}

async fn delete_pod(cluster: &Cluster, name: &str) {
    let now = DeleteParams::default().grace_period(0);
    cluster.api::<Pod>().delete(name, &now).await.unwrap();
}

/// The claims of a pod.
async fn attached(cluster: &Cluster, name: &str) -> Vec<String> {
    let pod = cluster.api::<Pod>().get(name).await.unwrap();
    let volumes = pod.spec.unwrap().volumes.unwrap().into_iter();
    volumes
        .map(|v| v.persistent_volume_claim.unwrap().claim_name)
        .collect()
}

async fn claim(cluster: &Cluster, name: &str) -> Value {
    json!(
        cluster
            .api::<PersistentVolumeClaim>()
            .get_opt(name)
            .await
            .unwrap()
    )
}

/// What a claim asks for: `10Gi Block ReadWriteOnce`.
async fn request(cluster: &Cluster, name: &str) -> String {
    let spec = &claim(cluster, name).await["spec"];
    let parts = [
        &spec["resources"]["requests"]["storage"],
        &spec["volumeMode"],
        &spec["accessModes"][0],
    ];
    parts.map(|part| part.as_str().unwrap()).join(" ")
}

/// What Kubernetes does for a claim that is being deleted, once no pod uses it.
async fn release(cluster: &Cluster, name: &str) {
    if claim(cluster, name).await["metadata"]["deletionTimestamp"].is_string() {
        let claims = cluster.api::<PersistentVolumeClaim>();
        merge(&claims, name, json!({"metadata": {"finalizers": null}})).await;
    }
}

async fn class(cluster: &Cluster, expands: bool) {
    let classes: Api<k8s_openapi::api::storage::v1::StorageClass> =
        Api::all(cluster.client.clone());
    let class = json!({"metadata": {"name": "lab-block"}, "provisioner": "lab", "allowVolumeExpansion": expands});
    cluster.create(&classes, class).await;
}

async fn pending_claim(cluster: &Cluster, name: &str, size: &str, (mode, access): (&str, &str)) {
    let spec = json!({"accessModes": [access], "volumeMode": mode, "storageClassName": "lab-block", "resources": {"requests": {"storage": size}}});
    let claims: Api<PersistentVolumeClaim> = cluster.api();
    cluster
        .create(&claims, json!({"metadata": {"name": name}, "spec": spec}))
        .await;
}

/// A bound claim of the VM's owner.
async fn own_claim(cluster: &Cluster, name: &str, size: &str, modes: (&str, &str)) {
    pending_claim(cluster, name, size, modes).await;
    cluster.provide().await;
}

async fn source_pvc(cluster: &Cluster, size: &str) {
    pending_claim(cluster, DATA, size, BLOCK).await;
}

async fn instance(cluster: &Cluster, name: &str, node: &str, claim: &str) {
    let instance = json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "metadata": {"name": name},
        "spec": {"volumes": [{"name": "root", "dataVolume": {"name": claim}}]},
        "status": {"phase": "Running", "nodeName": node},
    });
    cluster.create(&cluster.instances(), instance).await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_is_placed_and_then_left_alone() {
    let cluster = Cluster::new().await;
    let resources: Api<DRBDResource> = cluster.api();
    cluster
        .create(&resources, support::resource(RESOURCE, "db01", "Secondary"))
        .await;
    assert_eq!(
        reconcile(&cluster).await,
        Requeue::After(Duration::from_secs(10))
    );

    let bound = get(&cluster).await;
    assert_eq!(bound.spec.node_name.as_deref(), Some("n1"));
    assert_eq!(
        bound.spec.local.as_ref().map(|l| l.address.as_str()),
        Some("10.0.0.1")
    );
    let claims: Api<PersistentVolumeClaim> = cluster.api();
    let backing = claims.get("db01-root").await.unwrap();
    let metadata = claims.get("drbdmd-0011aabb-0").await.unwrap();
    let size = |c: &PersistentVolumeClaim| {
        c.spec.clone().unwrap().resources.unwrap().requests.unwrap()["storage"]
            .0
            .clone()
    };
    assert_eq!(
        (size(&backing), size(&metadata)),
        ("10Gi".to_string(), "16Mi".to_string())
    );
    assert!(
        backing.owner_references().is_empty(),
        "the data outlives its replication"
    );
    assert_eq!(metadata.owner_references()[0].uid, bound.uid().unwrap());
    assert_eq!(
        metadata.labels().get("siterecovery.trilio.io/node"),
        bound.spec.node_name.as_ref()
    );
    assert_eq!(
        support::labels(&backing)["siterecovery.trilio.io/protection-request"],
        "db01"
    );
    let pods: Api<Pod> = cluster.api();
    let anchor = pods.get("drbd-anchor-0011aabb").await.unwrap();
    let devices = anchor.spec.unwrap().containers[0]
        .volume_devices
        .clone()
        .unwrap();
    assert_eq!(devices.len(), 2);

    cluster.provide().await;
    reconcile(&cluster).await;
    let status = get(&cluster).await.status.unwrap();
    for type_ in ["NodeBound", "BackingReady", "MetadataReady"] {
        assert!(
            conditions::is_true(&status.conditions, type_),
            "{:?}",
            status.conditions
        );
    }
    assert_eq!(status.anchor_pod.as_deref(), Some("drbd-anchor-0011aabb"));

    let mark = cluster.server.request_log().mark();
    assert_eq!(
        reconcile(&cluster).await,
        Requeue::After(Duration::from_secs(300))
    );
    assert_eq!(cluster.server.request_log().writes_since(mark), []);
}

#[tokio::test(start_paused = true)]
async fn a_source_follows_its_vm_and_keeps_the_vms_own_volume() {
    let cluster = Cluster::new().await;
    source_pvc(&cluster, "10Gi").await;
    let instances = cluster.instances();
    cluster
        .create(&instances, json!({"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "metadata": {"name": "db01"}, "status": {"phase": "Running", "nodeName": "n2"}}))
        .await;
    let resources: Api<DRBDResource> = cluster.api();
    cluster
        .create(&resources, support::resource(RESOURCE, "db01", "Primary"))
        .await;
    reconcile(&cluster).await;
    assert_eq!(get(&cluster).await.spec.node_name.as_deref(), Some("n2"));
    cluster.provide().await;
    reconcile(&cluster).await;
    assert!(conditions::is_true(
        &get(&cluster).await.status.unwrap().conditions,
        "BackingReady"
    ));
    let mark = cluster.server.request_log().mark();
    reconcile(&cluster).await;
    assert_eq!(cluster.server.request_log().writes_since(mark), []);
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_too_small_is_told_and_nothing_is_attached() {
    let cluster = Cluster::new().await;
    source_pvc(&cluster, "5Gi").await;
    let uid = claim(&cluster, DATA).await["metadata"]["uid"].take();
    let consent =
        json!({"metadata": {"annotations": {farshore_common::storage::mark::OVERWRITE: uid}}});
    merge(&cluster.api::<PersistentVolumeClaim>(), DATA, consent).await;
    let resources: Api<DRBDResource> = cluster.api();
    cluster
        .create(&resources, support::resource(RESOURCE, "db01", "Secondary"))
        .await;
    reconcile(&cluster).await;
    let status = get(&cluster).await.status.unwrap();
    let backing = conditions::get(&status.conditions, "BackingReady").unwrap();
    assert_eq!(
        (backing.status.as_str(), backing.reason.as_str()),
        ("False", "VolumeTooSmall")
    );
    assert!(
        backing.message.contains("has 5 GiB and needs 10 GiB"),
        "{}",
        backing.message
    );
    assert!(
        cluster
            .api::<Pod>()
            .get_opt("drbd-anchor-0011aabb")
            .await
            .unwrap()
            .is_none()
    );
    // The binding raised the generation that the conditions speak of.
    reconcile(&cluster).await;
    let mark = cluster.server.request_log().mark();
    reconcile(&cluster).await;
    assert_eq!(cluster.server.request_log().writes_since(mark), []);
}

#[tokio::test(start_paused = true)]
async fn an_anchor_that_is_gone_comes_back() {
    let cluster = Cluster::new().await;
    let resources: Api<DRBDResource> = cluster.api();
    cluster
        .create(&resources, support::resource(RESOURCE, "db01", "Secondary"))
        .await;
    reconcile(&cluster).await;
    cluster.provide().await;
    reconcile(&cluster).await;
    let pods: Api<Pod> = cluster.api();
    let first = pods.get("drbd-anchor-0011aabb").await.unwrap().uid();
    pods.delete(
        "drbd-anchor-0011aabb",
        &DeleteParams::default().grace_period(0),
    )
    .await
    .unwrap();
    reconcile(&cluster).await;
    let second = pods.get("drbd-anchor-0011aabb").await.unwrap().uid();
    assert_ne!(first, second);
    let status = get(&cluster).await.status.unwrap();
    assert_eq!(
        conditions::get(&status.conditions, "BackingReady")
            .unwrap()
            .reason,
        "AnchorNotRunning"
    );
}

#[tokio::test(start_paused = true)]
async fn a_deleted_resource_loses_its_anchor_and_metadata_and_its_data_stays() {
    let cluster = Cluster::new().await;
    let background = cluster.server.spawn(cluster.process.shutdown.clone());
    let resources: Api<DRBDResource> = cluster.api();
    cluster
        .create(&resources, support::resource(RESOURCE, "db01", "Secondary"))
        .await;
    reconcile(&cluster).await;
    cluster.provide().await;
    reconcile(&cluster).await;
    let agent = json!({"metadata": {"finalizers": ["siterecovery.trilio.io/placement-cleanup", "siterecovery.trilio.io/drbd-teardown"]}});
    resources
        .patch(RESOURCE, &PatchParams::default(), &Patch::Merge(&agent))
        .await
        .unwrap();
    resources
        .delete(RESOURCE, &DeleteParams::default())
        .await
        .unwrap();
    let mark = cluster.server.request_log().mark();
    reconcile(&cluster).await;
    assert_eq!(
        cluster.server.request_log().writes_since(mark),
        [],
        "the agent has not let go"
    );

    let done = json!({"metadata": {"finalizers": ["siterecovery.trilio.io/placement-cleanup"]}});
    resources
        .patch(RESOURCE, &PatchParams::default(), &Patch::Merge(&done))
        .await
        .unwrap();
    reconcile(&cluster).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(resources.get_opt(RESOURCE).await.unwrap().is_none());
    let claims: Api<PersistentVolumeClaim> = cluster.api();
    assert!(
        claims.get_opt("db01-root").await.unwrap().is_some(),
        "the hub says whether it goes"
    );
    assert!(
        claims.get_opt("drbdmd-0011aabb-0").await.unwrap().is_none(),
        "garbage collection takes metadata with its owner"
    );
    cluster.process.shutdown.cancel();
    background.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_anchor_of_an_earlier_release_is_replaced_only_if_it_cannot_be_scheduled() {
    for (node, replaced) in [(None, true), (Some("n1"), false)] {
        let cluster = Cluster::new().await;
        let mut resource = support::resource(RESOURCE, "db01", "Secondary");
        resource["spec"]["nodeName"] = json!("n1");
        resource["spec"]["local"] = json!({"nodeName": "n1", "address": "10.0.0.1"});
        let resource: DRBDResource = cluster.create(&cluster.api(), resource).await;
        let owner = json!({"apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "DRBDResource", "name": RESOURCE, "uid": resource.uid()});
        let pods: Api<Pod> = cluster.api();
        let volumes =
            json!([{"name": "volume-0", "persistentVolumeClaim": {"claimName": "db01-root"}}]);
        let old = cluster.create(&pods, json!({
            "metadata": {"name": "drbd-anchor-0011aabb", "ownerReferences": [owner]},
            "spec": {"nodeName": node, "nodeSelector": {"kubernetes.io/hostname": "n1"}, "volumes": volumes, "containers": [{"name": "anchor", "image": "anchor"}]},
        }))
        .await;
        reconcile(&cluster).await;
        reconcile(&cluster).await;
        let anchor = pods.get("drbd-anchor-0011aabb").await.unwrap();
        assert_eq!(anchor.uid() != old.uid(), replaced);
        assert_eq!(anchor.metadata.deletion_timestamp, None);
        let resource = get(&cluster).await;
        let hostname = farshore_site_recovery_core::placement::hostname(&resource);
        assert_eq!(hostname, Some(if replaced { "host-n1" } else { "n1" }));
    }
}

#[tokio::test(start_paused = true)]
async fn only_claims_of_an_immediate_class_name_their_node() {
    for (mode, node) in [("Immediate", Some("n1")), ("WaitForFirstConsumer", None)] {
        let cluster = Cluster::new().await;
        let classes: Api<k8s_openapi::api::storage::v1::StorageClass> =
            Api::all(cluster.client.clone());
        let class = json!({"metadata": {"name": "lab-block"}, "provisioner": "lab", "volumeBindingMode": mode});
        cluster.create(&classes, class).await;
        let resource = support::resource(RESOURCE, "db01", "Secondary");
        cluster
            .create(&cluster.api::<DRBDResource>(), resource)
            .await;
        reconcile(&cluster).await;
        for name in ["db01-root", "drbdmd-0011aabb-0"] {
            let claim = cluster
                .api::<PersistentVolumeClaim>()
                .get(name)
                .await
                .unwrap();
            let selected = claim
                .annotations()
                .get("volume.kubernetes.io/selected-node");
            assert_eq!(selected.map(String::as_str), node, "{mode} {name}");
        }
    }
}
