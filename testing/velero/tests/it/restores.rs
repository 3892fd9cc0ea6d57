use std::time::Duration;

use farshore_velero_sim::Version;
use serde_json::{Value, json};

use crate::site::{LOCATION, SHOP, Site, east, pass, says};

const POD: &str = "/api/v1/namespaces/shop/pods/db";

/// The second cluster knows backup `first` of the first.
async fn pair() -> (Site, Site) {
    let east = east().await;
    east.backup("first", json!({})).await;
    let west = east.west().await;
    (east, west)
}

#[tokio::test(start_paused = true)]
async fn only_a_bound_claim_is_restored_without_its_data_source() {
    let (east, claims) = (east().await, format!("{SHOP}/persistentvolumeclaims"));
    let claim = json!({"spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
        "dataSource": {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "old"},
    }});
    east.create(&claims, "bound", claim.clone()).await;
    east.create(&claims, "pending", claim).await;
    east.bind(SHOP, "bound").await;
    east.backup("first", json!({})).await;
    let west = east.west().await;
    west.restore("one", json!({})).await;
    for (name, kept) in [("bound", false), ("pending", true)] {
        let claim = west.get(&format!("{claims}/{name}")).await;
        assert_eq!(claim["metadata"]["name"], name);
        assert_eq!(claim["spec"]["dataSource"].is_object(), kept, "{claim}");
    }
}

async fn copy_of(site: &Site, restore: &str) -> Value {
    site.list(&format!(
        "podvolumerestores?labelSelector=velero.io/restore-name={restore}"
    ))
    .await
    .pop()
    .unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn files_arrive_only_through_a_new_pod_whose_restore_wait_runs() {
    let (east, west) = pair().await;
    let (disk, before) = (west.disks.of("db"), (west.now)());
    disk.write("a", "old", before);
    disk.write("stale", "old", before);
    let status = west.restore("one", json!({})).await;
    assert_eq!(
        json!([status["phase"], status["progress"]]),
        json!(["InProgress", {"totalItems": 4, "itemsRestored": 4}])
    );
    assert!(west.restore("two", json!({})).await.is_null());
    assert!(copy_of(&west, "one").await["status"].is_null());
    let claim = west.get(&format!("{SHOP}/persistentvolumeclaims/db")).await;
    assert!(claim["spec"]["volumeName"].is_null() && claim["metadata"]["annotations"].is_null());
    assert!(west.list("/api/v1/persistentvolumes").await.is_empty());

    west.start_pod(SHOP).await;
    assert_eq!(west.phases("one"), "InProgress Finalizing Completed");
    assert_eq!(
        copy_of(&west, "one").await["status"]["progress"],
        json!({"bytesDone": 6, "totalBytes": 6})
    );
    says(
        &west.get("restores/one").await["spec"]["excludedResources"],
        "csinodes.storage.k8s.io",
    );
    assert!(
        disk.is_restored(
            west.get(POD).await["spec"]["initContainers"][0]["args"][0]
                .as_str()
                .unwrap()
        )
    );
    let provisioned = west.get("/api/v1/persistentvolumes/db").await;
    assert_eq!(
        provisioned["spec"]["persistentVolumeReclaimPolicy"],
        "Delete"
    );
    let (source, files) = (east.disks.of("db").tree(), disk.tree());
    assert_eq!(
        (&files["a"].content, files["a"].mtime),
        (&source["a"].content, source["a"].mtime)
    );
    assert!(files["a"].ctime > before && files["stale"].ctime == before);

    west.restore("three", json!({"existingResourcePolicy": "update"}))
        .await;
    for (name, warning) in [("two", "already exists"), ("three", "is invalid")] {
        assert_eq!(west.phases(name), "InProgress Finalizing Completed");
        says(&west.results(name)["warnings"], warning);
        assert!(copy_of(&west, name).await.is_null());
    }
    west.delete(POD).await;
    west.restore("podless", json!({"includedResources": ["pvc", "pv"]}))
        .await;
    west.restore("claimless", json!({"includedResources": ["pods"]}))
        .await;
    assert_eq!(west.list("podvolumerestores").await.len(), 1);

    west.velero.stop();
    west.delete("restores/one").await;
    assert!(west.get("restores/one").await.is_object());
    west.velero.start();
    pass(1).await;
    assert!(
        west.get("restores/one").await.is_null()
            && west.s3.keys("bucket", "east/restores/one/").is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_fails_or_hangs_is_left_half_written() {
    let (_, west) = pair().await;
    let again = async |name| {
        west.delete(POD).await;
        west.restore(name, json!({})).await;
        west.start_pod(SHOP).await;
    };
    west.switch(|s| s.fail_volume_restores = ["db".into()].into())
        .await;
    west.restore("full", json!({})).await;
    west.start_pod(SHOP).await;
    assert_eq!(
        west.phases("full"),
        "InProgress FinalizingPartiallyFailed PartiallyFailed"
    );
    assert_eq!(
        west.disks.of("db").tree().into_keys().collect::<Vec<_>>(),
        ["a"]
    );

    west.switch(|s| s.stall_volume_restores = std::mem::take(&mut s.fail_volume_restores))
        .await;
    again("killed").await;
    west.delete("restores/full").await;
    assert!(
        west.get("restores/full").await.is_object(),
        "a deletion waits for the running restore"
    );
    west.velero.restart_server();
    pass(1).await;
    assert_eq!(west.phases("killed"), "InProgress Failed");
    assert_eq!(
        west.phases(
            copy_of(&west, "killed").await["metadata"]["name"]
                .as_str()
                .unwrap()
        ),
        "Accepted Prepared InProgress Canceling Canceled"
    );

    again("resumed").await;
    west.velero.restart_node_agents();
    west.switch(|s| {
        (
            s.stall_volume_restores,
            s.lose_done_files,
            s.hold_restores_in,
        ) = ([].into(), true, Some("Finalizing".into()))
    })
    .await;
    west.velero.restart_server();
    west.switch(|s| s.hold_restores_in = None).await;
    assert_eq!(west.phases("resumed"), "InProgress Finalizing Completed");
    assert_eq!(
        west.disks.of("db").tree().into_keys().collect::<Vec<_>>(),
        ["a", "b"]
    );

    west.switch(|s| s.nodes_without_agent = ["node".into()].into())
        .await;
    again("agentless").await;
    says(
        &west.results("agentless")["errors"],
        "node-agent pod is not running",
    );
    west.delete(POD).await;
    west.switch(|s| s.timings.pod_volume_timeout = Duration::from_secs(10))
        .await;
    let limited = json!({"apiVersion": "velero.io/v1", "kind": "Restore", "metadata": {"annotations": {"velero.io/pod-volume-timeout": "1m"}}, "spec": {"backupName": "first"}});
    west.create("restores", "orphaned", limited).await;
    west.delete(POD).await;
    pass(50).await;
    assert_eq!(west.phases("orphaned"), "InProgress");
    pass(10).await;
    says(&west.results("orphaned")["errors"], "timed out");

    west.patch(
        "/api/v1/namespaces/velero/secrets/velero-repo-credentials",
        json!({"stringData": {"repository-password": "own"}}),
    )
    .await;
    west.restore("locked", json!({})).await;
    says(
        &west.results("locked")["errors"],
        "invalid repository password",
    );
    west.patch(LOCATION, json!({"spec": {"accessMode": "ReadOnly"}}))
        .await;
    west.switch(|s| (s.version, s.read_only_repository_fails) = (Version::V1_18_0, true))
        .await;
    again("read-only").await;
    says(
        &west.results("read-only")["errors"],
        "cannot create new backup repo",
    );
}

#[tokio::test(start_paused = true)]
async fn modifiers_come_after_restore_wait_and_before_the_mapping_and_the_labels() {
    let (_, west) = pair().await;
    let modifier = json!({"kind": "configMap", "name": "rules"});
    for (name, spec, why) in [
        (
            "capital",
            json!({"existingResourcePolicy": "None"}),
            "Invalid ExistingResourcePolicy",
        ),
        (
            "nodes",
            json!({"includedResources": ["nodes"]}),
            "non-restorable",
        ),
        ("both", json!({"scheduleName": "daily"}), "but not both"),
        (
            "no-rules",
            json!({"resourceModifier": modifier}),
            "failed to get resource modifiers",
        ),
    ] {
        let status = west.restore(name, spec).await;
        says(&status["validationErrors"], why);
        assert!(status["phase"] == "FailedValidation" && status["completionTimestamp"].is_null());
    }
    let rules = r#"
version: v1
resourceModifierRules:
- conditions: {groupResource: pods, namespaces: [shop], matches: [{path: /spec/initContainers/0/name, value: restore-wait}]}
  patches: [{operation: add, path: /metadata/labels, value: '{"by": "source"}'}]
- conditions: {groupResource: pods, namespaces: [drill]}
  patches: [{operation: add, path: /metadata/labels/by, value: target}]
- conditions: {groupResource: persistentvolumeclaims}
  patches: [{operation: remove, path: /spec/volumeName}]
"#;
    west.create(
        "/api/v1/namespaces/velero/configmaps",
        "rules",
        json!({"data": {"rules": rules}}),
    )
    .await;
    west.switch(|s| (s.inject_init_container, s.keep_selected_node) = (Some("mesh".into()), true))
        .await;
    let init = json!({"init": {"initContainers": [{"name": "hook", "image": "hook", "command": ["true"]}]}});
    let hooks = json!({"resources": [{"name": "all", "postHooks": [init, {"exec": {"command": ["true"]}}]}]});
    let (name, drill) = ("r".repeat(70), "/api/v1/namespaces/drill");
    west.restore(&name, json!({"resourceModifier": modifier, "namespaceMapping": {"shop": "drill"}, "hooks": hooks})).await;
    west.start_pod(drill).await;
    let pod = west.get(&format!("{drill}/pods/db")).await;
    assert_eq!(pod["metadata"]["labels"]["by"], "source");
    assert_eq!(
        pod["metadata"]["labels"]["velero.io/restore-name"]
            .as_str()
            .unwrap()
            .len(),
        63
    );
    assert_eq!(
        [0, 1, 2].map(|i| &pod["spec"]["initContainers"][i]["name"]),
        ["mesh", "restore-wait", "hook"]
    );
    says(
        &west
            .get(&format!("{drill}/persistentvolumeclaims/db"))
            .await["metadata"]["annotations"],
        "selected-node",
    );
    says(
        &west.results(&name)["errors"]["namespaces"]["drill"],
        "/spec/volumeName",
    );
    assert_eq!(west.phases(&name), "InProgress FinalizingPartiallyFailed");
    let running = json!({"status": {"phase": "Running", "containerStatuses": [{"name": "app", "state": {"running": {}}}]}});
    west.patch(&format!("{drill}/pods/db/status"), running)
        .await;
    let status = west.status(&format!("restores/{name}")).await;
    assert_eq!(
        json!([status["phase"], status["hookStatus"]]),
        json!(["PartiallyFailed", {"hooksAttempted": 1}])
    );
}

#[tokio::test(start_paused = true)]
async fn resources_are_created_kept_updated_or_merged() {
    let east = east().await;
    let at = |path| format!("{SHOP}/{path}");
    east.delete(POD).await;
    east.claim("retained", "Retain").await;
    east.pod("done", "db", "Succeeded").await;
    east.create(
        &at("configmaps"),
        "settings",
        json!({"data": {"from": "east"}}),
    )
    .await;
    east.create(
        &at("serviceaccounts"),
        "app",
        json!({"imagePullSecrets": [{"name": "east"}]}),
    )
    .await;
    east.create(
        &at("services"),
        "chosen",
        json!({"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30007}]}}),
    )
    .await;
    east.create(
        &at("services"),
        "allocated",
        json!({"spec": {"type": "NodePort", "ports": [{"port": 80}]}}),
    )
    .await;
    let job = json!({"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "job", "image": "job"}]}}}});
    east.create("/apis/batch/v1/namespaces/shop/jobs", "job", job)
        .await;
    assert_eq!(
        east.backup("first", json!({"includedResources": null}))
            .await["phase"],
        "Completed"
    );
    let west = east.west().await;
    assert_eq!(
        west.restore("create", json!({"preserveNodePorts": true}))
            .await["phase"],
        "Completed",
        "{}",
        west.results("create")
    );
    assert!(west.list(&at("pods")).await.is_empty());
    assert_eq!(
        west.get(&at("persistentvolumeclaims/retained")).await["spec"]["volumeName"],
        "retained"
    );
    assert_eq!(
        west.get("/api/v1/persistentvolumes/retained").await["spec"]["nfs"]["server"],
        "east"
    );

    west.patch(
        &at("configmaps/settings"),
        json!({"data": {"from": "west", "own": "x"}}),
    )
    .await;
    west.patch(
        &at("serviceaccounts/app"),
        json!({"imagePullSecrets": [{"name": "west"}]}),
    )
    .await;
    west.restore("keep", json!({})).await;
    assert_eq!(
        west.get(&at("configmaps/settings")).await["data"]["from"],
        "west"
    );
    assert_eq!(
        west.get(&at("serviceaccounts/app")).await["imagePullSecrets"],
        json!([{"name": "west"}, {"name": "east"}])
    );
    let update = json!({"existingResourcePolicy": "update"});
    assert_eq!(
        west.restore("update", update.clone()).await["phase"],
        "Completed"
    );
    assert_eq!(
        west.get(&at("configmaps/settings")).await["data"],
        json!({"from": "east"})
    );
    let listed = west.file("restores/update/restore-update-resource-list.json.gz");
    assert_eq!(
        json!([listed["batch/v1/Job"], listed["v1/Service"][1]]),
        json!([["shop/job(failed)"], "shop/chosen(updated)"])
    );

    assert_eq!(
        west.restore("clash", json!({"namespaceMapping": {"shop": "drill"}}))
            .await["errors"],
        1
    );
    says(&west.results("clash")["errors"], "services/drill/chosen");
    west.switch(|s| s.vanish_before_update = ["configmaps".into()].into())
        .await;
    assert_eq!(
        west.restore("vanished", update).await["phase"],
        "PartiallyFailed"
    );
}

#[test]
fn the_same_story_makes_the_same_requests() {
    let story = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        runtime.block_on(async {
            let (east, west) = pair().await;
            west.restore("one", json!({})).await;
            west.server.set_down(true);
            pass(5).await;
            west.server.set_down(false);
            west.start_pod(SHOP).await;
            assert_eq!(west.phases("one"), "InProgress Finalizing Completed");
            format!(
                "{:?}",
                [east, west].map(|site| site.server.request_log().entries())
            )
        })
    };
    assert!(story() == story());
}

#[tokio::test(start_paused = true)]
async fn items_come_in_order_through_a_location_of_another_name_and_files_keep_owner_and_mode() {
    let east = east().await;
    let west = east.west().await;
    let location = west.get(LOCATION).await["spec"].take();
    west.delete(LOCATION).await;
    for resource in ["configmaps", "secrets", "serviceaccounts"] {
        east.create(&format!("{SHOP}/{resource}"), "db", json!({}))
            .await;
    }
    east.disks.of("db").with(|files| {
        let file = files.get_mut("a").unwrap();
        (file.uid, file.gid, file.mode) = (26, 27, 0o400);
    });
    east.backup("first", json!({"includedResources": null}))
        .await;
    west.ask("BackupStorageLocation", "theirs", location).await;
    pass(60).await;
    let backup = west.get("backups/first").await;
    assert_eq!(
        [
            &backup["spec"]["storageLocation"],
            &backup["metadata"]["labels"]["velero.io/storage-location"]
        ],
        ["theirs"; 2]
    );

    let mark = west.server.request_log().mark();
    west.restore("one", json!({})).await;
    let requests = west.server.request_log().since(mark);
    let created = requests.iter().filter(|r| r.code == 201 && r.name == "db");
    assert_eq!(
        Vec::from_iter(created.map(|r| &r.resource)),
        [
            "persistentvolumeclaims",
            "serviceaccounts",
            "secrets",
            "configmaps",
            "pods"
        ]
    );
    assert_eq!(
        west.get("restores/one").await["spec"]["itemOperationTimeout"],
        "4h0m0s"
    );
    west.start_pod(SHOP).await;
    let file = &west.disks.of("db").tree()["a"];
    assert_eq!((file.uid, file.gid, file.mode), (26, 27, 0o400));
}
