use std::time::Duration;

use farshore_velero_sim::Version;
use serde_json::json;

use crate::site::{LOCATION, east, pass, says};

#[tokio::test(start_paused = true)]
async fn a_backup_goes_through_the_phases_of_its_release_and_waits_for_its_turn() {
    let east = east().await;
    east.switch(|s| s.hold_backups_in = Some("InProgress".into()))
        .await;
    assert_eq!(
        east.backup("first", json!({})).await["progress"]["totalItems"],
        3
    );
    assert_eq!(
        east.backup("second", json!({})).await,
        json!({"phase": "Queued", "queuePosition": 1})
    );
    east.switch(|s| s.hold_backups_in = Some("Finalizing".into()))
        .await;
    let stored = || {
        serde_json::from_slice::<serde_json::Value>(
            &east
                .s3
                .object("bucket", "east/backups/first/velero-backup.json")
                .unwrap(),
        )
        .unwrap()
    };
    assert_eq!(stored()["status"]["phase"], "Finalizing");
    assert!(east.west().await.list("backups").await.is_empty());
    east.switch(|s| s.hold_backups_in = None).await;
    assert_eq!(stored()["status"]["phase"], "Completed");
    assert_eq!(stored()["spec"]["ttl"], "720h0m0s");
    says(&stored()["status"]["expiration"], "2026-01-31T");
    assert_eq!(
        east.phases("second"),
        "Queued ReadyToStart InProgress Finalizing Completed"
    );
    assert_eq!(east.s3.keys("bucket", "east/backups/first/").len(), 9);
    let copy = &east.file("backups/first/first-podvolumebackups.json.gz")[0];
    assert_eq!(
        east.phases(copy["metadata"]["name"].as_str().unwrap()),
        "Accepted Prepared InProgress Completed"
    );
    assert_eq!(
        east.s3
            .snapshot(copy["status"]["snapshotID"].as_str().unwrap()),
        Some(east.disks.of("db").tree())
    );

    east.switch(|s| (s.version, s.hold_backups_in) = (Version::V1_17, Some("Pondering".into())))
        .await;
    east.backup("old", json!({})).await;
    assert!(east.backup("behind", json!({})).await.is_null());
    east.switch(|s| s.hold_backups_in = None).await;
    assert_eq!(
        east.phases("old"),
        "InProgress Pondering Finalizing Completed"
    );
    assert_eq!(
        east.ask("ServerStatusRequest", "probe", json!({})).await["serverVersion"],
        "v1.17.0"
    );
    let download = east
        .ask(
            "DownloadRequest",
            "log",
            json!({"target": {"kind": "BackupLog", "name": "old"}}),
        )
        .await;
    says(
        &download["downloadURL"],
        "/bucket/east/backups/old/old-logs.gz?",
    );
}

#[tokio::test(start_paused = true)]
async fn a_backup_completes_without_the_volumes_that_no_running_pod_mounts() {
    let east = east().await;
    for claim in ["unmounted", "pending", "empty"] {
        east.claim(claim, "Delete").await;
    }
    east.pod("pending", "pending", "Pending").await;
    east.pod("empty", "empty", "Running").await;
    east.pod("sharing", "db", "Running").await;
    let status = east.backup("first", json!({})).await;
    assert_eq!(
        json!([status["phase"], status["warnings"]]),
        json!(["Completed", 1])
    );
    let snapshots = |name| {
        let copies = east.file(&format!("backups/{name}/{name}-podvolumebackups.json.gz"));
        copies
            .as_array()
            .into_iter()
            .flatten()
            .map(|copy| {
                json!([
                    copy["spec"]["pod"]["name"],
                    copy["status"]["snapshotID"].is_string()
                ])
            })
            .collect::<serde_json::Value>()
    };
    assert_eq!(snapshots("first"), json!([["db", true], ["empty", true]]));

    east.switch(|s| s.skip_empty_volumes = true).await;
    east.backup(
        "some",
        json!({"labelSelector": {"matchLabels": {"app": "empty"}}}),
    )
    .await;
    assert_eq!(snapshots("some"), json!([["empty", false]]));
    let listed = json!({"v1/Pod": ["shop/empty"], "v1/PersistentVolumeClaim": ["shop/empty"], "v1/PersistentVolume": ["empty"]});
    assert_eq!(east.file("backups/some/some-resource-list.json.gz"), listed);

    let policy =
        "{version: v1, volumePolicies: [{conditions: {volumeTypes: [nfs]}, action: {type: skip}}]}";
    east.create(
        "/api/v1/namespaces/velero/configmaps",
        "policy",
        json!({"data": {"policy": policy}}),
    )
    .await;
    east.backup(
        "none",
        json!({"resourcePolicy": {"kind": "ConfigMap", "name": "policy"}}),
    )
    .await;
    assert_eq!(snapshots("none"), json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_holds_each_file_from_another_moment() {
    let east = east().await;
    east.switch(|s| s.timings.file = Duration::from_secs(5))
        .await;
    east.backup("first", json!({})).await;
    pass(6).await;
    for file in ["a", "b"] {
        east.disks.of("db").write(file, "two", (east.now)());
    }
    pass(6).await;
    let copies = east.list("podvolumebackups").await;
    let snapshot = east
        .s3
        .snapshot(copies[0]["status"]["snapshotID"].as_str().unwrap())
        .unwrap();
    assert_eq!(
        [&snapshot["a"].content, &snapshot["b"].content],
        ["one", "two"]
    );
}

#[tokio::test(start_paused = true)]
async fn each_failure_of_a_backup_has_its_phase() {
    let east = east().await;
    for (name, spec, why) in [
        ("nowhere", json!({"storageLocation": "other"}), "not found"),
        (
            "both",
            json!({"labelSelector": {}, "orLabelSelectors": [{}]}),
            "only one",
        ),
        (
            "mixed",
            json!({"includedNamespaceScopedResources": ["pods"]}),
            "old filter",
        ),
        (
            "overlap",
            json!({"excludedNamespaces": ["shop"]}),
            "includes list",
        ),
    ] {
        let status = east.backup(name, spec).await;
        says(&status["validationErrors"], why);
        assert!(status["phase"] == "FailedValidation" && status["completionTimestamp"].is_null());
    }
    for spec in [json!({"ttl": "30d"}), json!({"hooks": {"resources": [{}]}})] {
        says(
            &east
                .call("PATCH", "backups/both", json!({"spec": spec}))
                .await
                .unwrap_err(),
            "is invalid",
        );
    }
    assert!(east.get("backups/both/status").await.is_null());

    east.s3
        .put("bucket", "east/backups/taken/velero-backup.json", "{}");
    says(
        &east.backup("taken", json!({})).await["failureReason"],
        "already exists",
    );
    let hooks = json!({"hooks": {"resources": [{"name": "freeze", "pre": [{"exec": {"command": ["true"]}}], "post": [{"exec": {"command": ["false"]}}]}]}});
    assert_eq!(
        east.backup("hooked", hooks).await["hookStatus"],
        json!({"hooksAttempted": 2, "hooksFailed": 1})
    );
    east.switch(|s| s.fail_volume_backups = ["db".into()].into())
        .await;
    assert_eq!(
        east.backup("loud", json!({})).await["phase"],
        "PartiallyFailed"
    );
    east.switch(|s| s.ignore_volume_failures = true).await;
    assert_eq!(east.backup("silent", json!({})).await["phase"], "Completed");

    east.switch(|s| s.prepare_queue_full = true).await;
    east.backup("killed", json!({})).await;
    east.velero.restart_server();
    east.switch(|s| s.nodes_without_agent = ["node".into()].into())
        .await;
    says(
        &east.status("backups/killed").await["failureReason"],
        "during the server starting",
    );
    assert_eq!(
        east.list("podvolumebackups?labelSelector=velero.io/backup-name=killed")
            .await[0]["status"]["phase"],
        "Canceled"
    );
    assert_eq!(
        east.backup("agentless", json!({})).await["phase"],
        "PartiallyFailed"
    );
    east.s3.set_down(true);
    assert_eq!(east.backup("cut", json!({})).await["phase"], "Failed");
}

#[tokio::test(start_paused = true)]
async fn backups_are_scheduled_deleted_and_expired() {
    let east = east().await;
    assert_eq!(
        east.ask(
            "Schedule",
            "bad",
            json!({"schedule": "often", "template": {}})
        )
        .await["phase"],
        "FailedValidation"
    );
    let template = json!({"includedNamespaces": ["shop"], "includedResources": ["pods", "pvc"], "defaultVolumesToFsBackup": true, "ttl": "10m"});
    east.ask("Schedule", "nine", json!({"schedule": "CRON_TZ=Asia/Tokyo */2 9 * * *", "template": template, "skipImmediately": true})).await;
    pass(300).await;
    east.patch("schedules/nine", json!({"spec": {"paused": true}}))
        .await;
    pass(300).await;
    let names: Vec<_> = east
        .list("backups")
        .await
        .iter()
        .map(|backup| backup["metadata"]["name"].clone())
        .collect();
    assert_eq!(names, ["nine-20260101000200", "nine-20260101000400"]);
    assert_eq!(
        east.ask("Restore", "newest", json!({"scheduleName": "nine"}))
            .await["phase"],
        "Completed"
    );

    let newest = json!({"backupName": names[1]});
    east.patch(LOCATION, json!({"spec": {"accessMode": "ReadOnly"}}))
        .await;
    says(
        &east
            .ask("DeleteBackupRequest", "refused", newest.clone())
            .await["errors"],
        "read-only",
    );
    east.patch(LOCATION, json!({"spec": {"accessMode": "ReadWrite"}}))
        .await;
    assert!(
        east.ask("DeleteBackupRequest", "done", newest)
            .await
            .is_null()
    );
    assert_eq!(
        [
            east.list("backups").await.len(),
            east.list("restores").await.len()
        ],
        [1, 0]
    );
    pass(3000).await;
    assert!(east.list("podvolumebackups").await.is_empty());
    assert_eq!(
        east.s3.keys("bucket", ""),
        ["east/kopia/shop/kopia.repository"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_backup_gets_the_defaults_of_the_server_and_stores_its_metadata_before_its_contents() {
    let east = east().await;
    let status = east
        .backup("first", json!({"includedNamespaces": null}))
        .await;
    assert_eq!(
        json!([status["version"], status["formatVersion"]]),
        json!([1, "1.1.0"])
    );
    let backup = east.get("backups/first").await;
    let defaults = [
        "includedNamespaces",
        "storageLocation",
        "csiSnapshotTimeout",
        "itemOperationTimeout",
    ];
    assert_eq!(
        json!(defaults.map(|field| &backup["spec"][field])),
        json!([["*"], "store", "10m0s", "4h0m0s"])
    );
    assert_eq!(
        backup["metadata"]["labels"]["velero.io/storage-location"],
        "store"
    );
    says(
        &backup["metadata"]["annotations"],
        "velero.io/source-cluster-k8s-gitversion",
    );
    let uploads = east.uploads.lock().unwrap();
    let files = uploads
        .iter()
        .filter_map(|key| key.strip_prefix("east/backups/first/"));
    assert_eq!(
        Vec::from_iter(files.take(3)),
        ["first-logs.gz", "velero-backup.json", "first.tar.gz"]
    );
}

#[tokio::test(start_paused = true)]
async fn pods_are_backed_up_in_turn_and_only_old_releases_run_post_hooks_before_the_copy_ends() {
    let east = east().await;
    east.claim("second", "Delete").await;
    east.pod("second", "second", "Running").await;
    east.disks.of("second").write("a", "one", (east.now)());
    let hooks = json!({"hooks": {"resources": [{"name": "thaw", "post": [{"exec": {"command": ["thaw"]}}]}]}});
    let thawed = || std::mem::take(&mut *east.disks.commands.lock().unwrap());
    east.switch(|s| s.prepare_queue_full = true).await;
    east.backup("first", hooks.clone()).await;
    assert_eq!(
        (east.list("podvolumebackups").await.len(), thawed()),
        (1, vec![])
    );
    east.switch(|s| s.prepare_queue_full = false).await;
    assert_eq!(thawed(), ["db: thaw", "second: thaw"]);

    east.switch(|s| (s.version, s.prepare_queue_full) = (Version::V1_14, true))
        .await;
    assert_eq!(east.backup("old", hooks).await["phase"], "InProgress");
    assert_eq!(thawed(), ["db: thaw", "second: thaw"]);
    let copies = east
        .list("podvolumebackups?labelSelector=velero.io/backup-name=old")
        .await;
    let [canceled, interrupted] =
        [0, 1].map(|index| copies[index]["metadata"]["name"].as_str().unwrap());
    east.patch(
        &format!("podvolumebackups/{canceled}"),
        json!({"spec": {"cancel": true}}),
    )
    .await;
    east.switch(|s| (s.prepare_queue_full, s.timings.file) = (false, Duration::from_secs(60)))
        .await;
    assert_eq!(east.phases(canceled), "InProgress");
    east.velero.restart_node_agents();
    pass(1).await;
    assert_eq!(east.phases(interrupted), "InProgress Failed");
}
