use std::time::Duration;

use serde_json::json;

use crate::site::{LOCATION, SHOP, east, pass, says};

#[tokio::test(start_paused = true)]
async fn a_location_says_why_it_is_unavailable_and_is_all_that_an_idle_velero_touches() {
    let east = east().await;
    let mark = east.server.request_log().mark();
    pass(600).await;
    let idle: Vec<_> = east
        .server
        .request_log()
        .since(mark)
        .into_iter()
        .map(|entry| entry.resource)
        .collect();
    assert_eq!(idle, ["backupstoragelocations"; 20]);

    east.switch(|s| s.locations_unavailable = true).await;
    east.switch(|s| s.locations_unavailable = false).await;
    assert_eq!(east.phases("store"), "Available Unavailable Available");
    east.s3.put("bucket", "east/nested/backups/x", "");
    pass(61).await;
    says(
        &east.status(LOCATION).await,
        "invalid top-level directories: [nested]",
    );
    east.s3.add_user("user", "rotated");
    pass(61).await;
    says(&east.status(LOCATION).await, "SignatureDoesNotMatch");
    east.patch(
        LOCATION,
        json!({"spec": {"credential": {"name": "cloud-credentials", "key": "other"}}}),
    )
    .await;
    says(&east.status(LOCATION).await, "missing data for key");
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_synced_ahead_of_its_volumes_and_restores_without_them() {
    let east = east().await;
    let west = east.west().await;
    west.switch(|s| (s.sync_paused, s.sync_volume_delay) = (true, Duration::from_secs(30)))
        .await;
    east.backup("first", json!({})).await;
    pass(60).await;
    says(
        &west.restore("unknown", json!({})).await["validationErrors"],
        "not found",
    );
    let synced = west.status(LOCATION).await["lastSyncedTime"].take();
    west.switch(|s| s.sync_paused = false).await;
    west.velero.restart_server();
    pass(1).await;
    west.restore("early", json!({})).await;
    west.bind(SHOP, "db").await;
    pass(10).await;
    assert_eq!(west.phases("early"), "InProgress Finalizing Completed");
    assert!(west.list("podvolumerestores").await.is_empty());
    assert_eq!(west.status(LOCATION).await["lastSyncedTime"], synced);
    pass(20).await;
    assert_ne!(west.status(LOCATION).await["lastSyncedTime"], synced);
    let copies = west.list("podvolumebackups").await;
    assert_eq!(
        copies[0]["metadata"]["ownerReferences"][0]["uid"],
        west.get("backups/first").await["metadata"]["uid"]
    );

    west.switch(|s| s.sync_loses_volumes = ["*".into()].into())
        .await;
    west.delete("backups/first").await;
    pass(120).await;
    west.switch(|s| s.sync_loses_volumes.clear()).await;
    pass(120).await;
    assert_eq!(
        [
            west.list("backups").await.len(),
            west.list("podvolumebackups").await.len()
        ],
        [1, 0]
    );
    east.ask(
        "DeleteBackupRequest",
        "first",
        json!({"backupName": "first"}),
    )
    .await;
    pass(61).await;
    assert!(west.list("backups").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn backups_are_synced_once_a_minute_whatever_the_location_says() {
    let east = east().await;
    let west = east.west().await;
    east.backup("first", json!({})).await;
    let hurry = json!({"spec": {"backupSyncPeriod": "1s"}, "status": {"lastSyncedTime": null}});
    west.patch(LOCATION, hurry).await;
    pass(55).await;
    assert!(west.list("backups").await.is_empty());
    pass(5).await;
    assert_eq!(west.status("backups/first").await["phase"], "Completed");

    west.patch(LOCATION, json!({"spec": {"backupSyncPeriod": "90s"}}))
        .await;
    east.backup("second", json!({})).await;
    pass(110).await;
    assert!(west.get("backups/second").await.is_null());
    pass(10).await;
    assert_eq!(west.status("backups/second").await["phase"], "Completed");
}

#[tokio::test(start_paused = true)]
async fn a_changed_secret_shows_only_at_the_next_validation() {
    let east = east().await;
    let secret = "/api/v1/namespaces/velero/secrets/cloud-credentials";
    east.patch(secret, json!({"stringData": {"cloud": ""}}))
        .await;
    pass(50).await;
    assert_eq!(east.phases("store"), "Available");
    pass(10).await;
    assert_eq!(east.phases("store"), "Available Unavailable");
}
