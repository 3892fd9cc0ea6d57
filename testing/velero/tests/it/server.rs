use farshore_velero_sim::{Version, install_in};
use serde_json::json;

use crate::site::{LOCATION, east, pass};

#[tokio::test(start_paused = true)]
async fn a_server_in_another_namespace_follows_its_deployment_and_syncs_backups_into_that_namespace()
 {
    let east = east().await;
    east.backup("first", json!({})).await;
    let west = east.west().await;
    west.velero.stop();
    install_in(&west.client, "oadp", Version::V1_14)
        .await
        .unwrap();
    let (own, secrets) = (
        "/apis/velero.io/v1/namespaces/oadp",
        "/api/v1/namespaces/oadp/secrets",
    );
    let keys = west
        .get("/api/v1/namespaces/velero/secrets/cloud-credentials")
        .await;
    west.create(secrets, "cloud-credentials", json!({"data": keys["data"]}))
        .await;
    west.delete(&format!("{secrets}/velero-repo-credentials"))
        .await;
    let location = json!({"apiVersion": "velero.io/v1", "kind": "BackupStorageLocation", "spec": west.get(LOCATION).await["spec"]});
    west.create(&format!("{own}/backupstoragelocations"), "store", location)
        .await;
    west.switch(|s| (s.namespace, s.follows_deployment) = (Some("oadp".into()), true))
        .await;
    west.velero.start();
    let version = async |name| {
        let requests = format!("{own}/serverstatusrequests");
        west.create(
            &requests,
            name,
            json!({"apiVersion": "velero.io/v1", "kind": "ServerStatusRequest"}),
        )
        .await;
        west.status(&format!("{requests}/{name}")).await["serverVersion"].take()
    };
    assert!(version("early").await.is_null());

    let deployment = "/apis/apps/v1/namespaces/oadp/deployments/velero";
    let ready = async |count: u32| {
        west.patch(
            &format!("{deployment}/status"),
            json!({"status": {"replicas": 1, "readyReplicas": count}}),
        )
        .await
    };
    ready(1).await;
    assert_eq!(version("old").await, "v1.14.1");
    assert!(
        west.get(&format!("{secrets}/velero-repo-credentials"))
            .await
            .is_object()
    );
    pass(60).await;
    for plural in ["backups", "podvolumebackups"] {
        assert_eq!(west.list(&format!("{own}/{plural}")).await.len(), 1);
    }
    let containers = json!([{"name": "velero", "image": "registry:5000/velero:v1.18.1"}]);
    west.patch(
        deployment,
        json!({"spec": {"template": {"spec": {"containers": containers}}}}),
    )
    .await;
    assert_eq!(version("new").await, "v1.18.1");
    ready(0).await;
    assert!(version("late").await.is_null());
}
