//! Quotas, LimitRanges and drivers that refuse what placement asks for.

use k8s_openapi::api::core::v1::{Event, LimitRange, ResourceQuota};
use serde_json::json;
use tokio::time::sleep;

use super::*;

async fn limit(cluster: &Cluster, limit: Value) {
    let range = json!({"metadata": {"name": "range"}, "spec": {"limits": [limit]}});
    cluster.create(&cluster.api::<LimitRange>(), range).await;
}

async fn quota(cluster: &Cluster, hard: Value) {
    let quota = json!({"metadata": {"name": "tight"}, "spec": {"hard": hard}});
    let quotas = cluster.api::<ResourceQuota>();
    cluster.create(&quotas, quota).await;
    // It holds once its controller has written the status.
    let status = Patch::Merge(json!({"status": {"hard": hard}}));
    quotas
        .patch_status("tight", &PatchParams::default(), &status)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_anchor_and_the_metadata_claim_follow_the_settings() {
    let mut cluster = Cluster::new().await;
    let resources = json!({"requests": {"cpu": "5m"}, "limits": {"cpu": "1"}});
    let settings = [
        ("ANCHOR_RESOURCES", resources.to_string()),
        ("ANCHOR_PRIORITY_CLASS", "anchors".into()),
        ("METADATA_MIN_SIZE", "2Gi".into()),
    ];
    cluster
        .process
        .env
        .extend(settings.map(|(k, v)| (k.into(), v)));
    let classes: Api<k8s_openapi::api::scheduling::v1::PriorityClass> =
        Api::all(cluster.client.clone());
    cluster
        .create(
            &classes,
            json!({"metadata": {"name": "anchors"}, "value": 1000}),
        )
        .await;
    standby(&cluster).await;
    let anchor = pod(&cluster, ANCHOR).await;
    assert_eq!(anchor["spec"]["containers"][0]["resources"], resources);
    assert_eq!(anchor["spec"]["priorityClassName"], "anchors");
    assert_eq!(request(&cluster, METADATA).await, "2Gi Block ReadWriteOnce");

    // Other settings, as after an upgrade, leave what exists alone.
    cluster.process.env.remove("ANCHOR_RESOURCES");
    cluster
        .process
        .env
        .insert("METADATA_MIN_SIZE".into(), "4Gi".into());
    let mark = cluster.server.request_log().mark();
    reconcile(&cluster).await;
    assert_eq!(cluster.server.request_log().writes_since(mark), []);
}

#[tokio::test(start_paused = true)]
async fn ordinary_quotas_and_limit_ranges_are_met() {
    let claims = |min: &str| json!({"type": "PersistentVolumeClaim", "min": {"storage": min}});
    for (range, metadata) in [
        (claims("1Gi"), "1Gi"),
        (claims("3Gi"), "4Gi"),
        (
            json!({"type": "Container", "min": {"memory": "32Mi"}}),
            "16Mi",
        ),
        (
            json!({"type": "Container", "min": {"cpu": "250m", "memory": "128Mi"}, "max": {"cpu": "1", "memory": "1Gi"}}),
            "16Mi",
        ),
        (
            json!({"type": "Container", "maxLimitRequestRatio": {"cpu": "2"}}),
            "16Mi",
        ),
    ] {
        let cluster = Cluster::new().await;
        quota(
            &cluster,
            json!({"limits.cpu": "8", "limits.memory": "8Gi", "requests.cpu": "8"}),
        )
        .await;
        limit(&cluster, range.clone()).await;
        standby(&cluster).await;
        assert_eq!(
            reason(&cluster, "BackingReady").await,
            "Attached",
            "{range}"
        );
        assert_eq!(
            request(&cluster, METADATA).await,
            format!("{metadata} Block ReadWriteOnce")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_reported_in_the_api_servers_words_until_it_ends() {
    for hard in [
        json!({"requests.storage": "1Gi"}),
        json!({"persistentvolumeclaims": "1"}),
        json!({"pods": "0"}),
    ] {
        let cluster = Cluster::new().await;
        quota(&cluster, hard.clone()).await;
        standby(&cluster).await;
        let backing = condition(&cluster, "BackingReady").await.unwrap();
        assert_eq!(backing.reason, "CreationRefused", "{hard}");
        assert!(
            backing.message.contains("exceeded quota: tight"),
            "{}",
            backing.message
        );
        let mark = cluster.server.request_log().mark();
        assert_eq!(
            reconcile(&cluster).await,
            Requeue::After(Duration::from_secs(10))
        );
        let mut writes = cluster.server.request_log().writes_since(mark);
        writes.retain(|w| !["pods", "persistentvolumeclaims"].contains(&w.resource.as_str()));
        assert_eq!(writes, [], "only the creation is repeated");

        let quotas = cluster.api::<ResourceQuota>();
        quotas
            .delete("tight", &DeleteParams::default())
            .await
            .unwrap();
        settle(&cluster).await;
        assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
    }
}

/// What a provisioner does for a claim that it cannot provide; then the time passes in which that may be transient.
async fn fail_to_provision(cluster: &Cluster, name: &str, why: &str) {
    let uid = &claim(cluster, name).await["metadata"]["uid"];
    let event = json!({
        "metadata": {"generateName": "failed-"}, "type": "Warning", "reason": "ProvisioningFailed", "message": why,
        "involvedObject": {"kind": "PersistentVolumeClaim", "namespace": support::NAMESPACE, "name": name, "uid": uid},
    });
    cluster.create(&cluster.api::<Event>(), event).await;
    sleep(Duration::from_secs(20)).await;
    reconcile(cluster).await;
    release(cluster, name).await;
    reconcile(cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_its_driver_refuses_is_retried_larger_and_then_reported() {
    let cluster = Cluster::new().await;
    class(&cluster, true).await;
    cluster
        .create(
            &cluster.api::<DRBDResource>(),
            support::resource(RESOURCE, "db01", "Secondary"),
        )
        .await;
    reconcile(&cluster).await;
    for size in ["1Gi", "4Gi", "4Gi"] {
        fail_to_provision(&cluster, METADATA, "the pool is full").await;
        assert_eq!(
            request(&cluster, METADATA).await,
            format!("{size} Block ReadWriteOnce")
        );
    }
    for type_ in ["BackingReady", "MetadataReady"] {
        let pending = condition(&cluster, type_).await.unwrap();
        assert_eq!(pending.reason, "ClaimPending");
        assert!(
            pending.message.contains("is Pending (the pool is full)"),
            "{}",
            pending.message
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_class_without_read_write_many_gives_read_write_once_and_that_is_named() {
    let cluster = Cluster::new().await;
    class(&cluster, true).await;
    let mut resource = support::resource(RESOURCE, "db01", "Secondary");
    let options = json!({"volumes": {DATA: {"accessModes": ["ReadWriteMany"]}}});
    resource["spec"]["options"] = options;
    cluster
        .create(&cluster.api::<DRBDResource>(), resource)
        .await;
    reconcile(&cluster).await;
    fail_to_provision(&cluster, DATA, "unsupported access mode").await;
    settle(&cluster).await;
    assert_eq!(request(&cluster, DATA).await, "10Gi Block ReadWriteOnce");
    let backing = condition(&cluster, "BackingReady").await.unwrap();
    assert_eq!(backing.reason, "Attached");
    assert!(
        backing.message.contains("is not ReadWriteMany"),
        "{}",
        backing.message
    );
}

#[tokio::test(start_paused = true)]
async fn a_class_that_does_not_exist_is_named() {
    let cluster = Cluster::new().await;
    cluster
        .create(
            &cluster.api::<DRBDResource>(),
            support::resource(RESOURCE, "db01", "Secondary"),
        )
        .await;
    reconcile(&cluster).await;
    fail_to_provision(&cluster, METADATA, "not found").await;
    let message = condition(&cluster, "BackingReady").await.unwrap().message;
    assert!(
        message.contains("StorageClass lab-block does not exist"),
        "{message}"
    );
    assert_eq!(
        request(&cluster, METADATA).await,
        "16Mi Block ReadWriteOnce"
    );
}
