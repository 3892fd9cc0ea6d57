//! A sync under Velero's pitfalls and under outages: it fails aloud, and the next one has its data on the target.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{items, name_of, text};
use farshore_lab::scenario::engine;
use farshore_testudo_lab::{App, User};
use farshore_velero_sim::Switches;
use serde_json::{Value, json};

use super::data_sync::{DATA, arrives, has, list, says};
use super::{CheckedUser, lab};

/// A protected application whose syncs run only when asked, and give up on a stall after 40 s.
async fn paused(app: &App) -> Result<CheckedUser> {
    let user = lab().await?;
    user.protect(app, json!({"copyUnmountedVolumes": false}))
        .await?;
    user.operate("shop", "pause", json!({})).await?;
    user.create(
        "OperatorRuntimeConfig",
        "default",
        json!({"restore": {"podVolumeRestorePendingMaxWait": "40s"}}),
    )
    .await?;
    Ok(user)
}

async fn run(user: &User) -> Value {
    user.sync("DataSync", DATA).await.expect("the run ends")
}

fn switch(user: &User, cluster: &str, change: impl FnOnce(&mut Switches)) {
    user.testudo.site(cluster).velero.switch(change);
}

fn mend(user: &User, cluster: &str) {
    switch(user, cluster, |s| {
        *s = Switches {
            timings: s.timings.clone(),
            ..Switches::default()
        }
    });
}

/// Holds the Backup on east, or the Restore on west, of the next run in a phase, and waits until it is there.
async fn hold(user: &User, cluster: &str, phase: &str) -> Result<()> {
    let held = Some(phase.to_owned());
    switch(user, cluster, |s| {
        (s.hold_backups_in, s.hold_restores_in) = (held.clone(), held)
    });
    let (kind, field, prefix) = if cluster == "east" {
        ("Backup", "backupName", "")
    } else {
        ("Restore", "restoreName", "res-")
    };
    let status = user
        .until("DataSync", DATA, |s| s["run"][field].is_string())
        .await?;
    let name = format!("{prefix}{}", text(&status["run"][field]));
    user.until_object(user.objects(cluster, kind, "velero"), &name, &|o| {
        o["status"]["phase"] == phase
    })
    .await
    .map(drop)
}

#[tokio::test(start_paused = true)]
async fn each_failure_of_velero_is_named_and_tears_the_standby_only_if_it_wrote() {
    type Case = (
        &'static str,
        fn(&mut Switches),
        &'static str,
        &'static str,
        bool,
    );
    let cases: [Case; 6] = [
        (
            "east",
            |s| _ = s.fail_volume_backups.insert("web".into()),
            "BackupFailed",
            "PartiallyFailed: volume data of pod shop/web-",
            false,
        ),
        (
            "west",
            |s| s.prepare_queue_full = true,
            "PodVolumeRestoreStalled",
            "shop/web has 0 B",
            false,
        ),
        (
            "west",
            |s| _ = s.stall_volume_restores.insert("web".into()),
            "PodVolumeRestoreStalled",
            "shop/web",
            true,
        ),
        (
            "west",
            |s| s.lose_done_files = true,
            "TrafficlessPodRuntimeFailed",
            "restore-wait",
            true,
        ),
        (
            "west",
            |s| (s.fail_volume_restores, s.ignore_volume_failures) = (["web".into()].into(), true),
            "PodVolumeRestoreFailed",
            "shop/web",
            true,
        ),
        (
            "east",
            |s| (s.fail_volume_backups, s.ignore_volume_failures) = (["web".into()].into(), true),
            "BackupUnavailable",
            "shop/web",
            false,
        ),
    ];
    let user = paused(&App::shop()).await.unwrap();
    for (cluster, fault, reason, words, torn) in cases {
        let before = user.files("west", "shop");
        switch(&user, cluster, fault);
        let status = run(&user).await;
        says(&status, reason, words);
        assert_eq!(
            (
                status["torn"].is_object(),
                user.files("west", "shop") != before
            ),
            (torn, torn),
            "{status:#}"
        );
        mend(&user, cluster);
        arrives(&user).await;
    }
    user.apps("west")
        .refuse_image("docker.io/library/busybox:1.36", true);
    says(
        &run(&user).await,
        "TrafficlessPodImagePullFailed",
        "docker.io/library/busybox:1.36",
    );
    user.change(
        "DataSync",
        DATA,
        json!({"trafficlessConfig": {"image": "mirror/busybox:1.37"}}),
    )
    .await
    .unwrap();
    arrives(&user).await;
}

#[tokio::test(start_paused = true)]
async fn a_sync_imports_its_backup_and_leaves_it_to_velero_afterwards() {
    let user = paused(&App::shop()).await.unwrap();
    switch(&user, "west", |s| s.sync_paused = true);
    user.testudo.kill_at_each_write(true);
    arrives(&user).await;
    user.testudo.kill_at_each_write(false);
    let status = arrives(&user).await;
    let name = text(&status["lastSuccess"]["backupName"]);
    let backups = user.objects("west", "Backup", "velero");
    let labelled = |b: &Value| b["metadata"]["labels"]["velero.io/storage-location"] == "lab-east";
    let copy = user
        .until_object(backups.clone(), name, &labelled)
        .await
        .unwrap();
    let original = user
        .objects("east", "Backup", "velero")
        .get(name)
        .await
        .unwrap();
    for field in ["phase", "startTimestamp", "expiration"] {
        assert_eq!(copy["status"][field], original["status"][field]);
    }
    let volumes = user.objects("west", "PodVolumeBackup", "velero");
    let of_backup = format!("velero.io/backup-name={name}");
    let owners: Vec<Value> = (volumes.list(&of_backup).await.unwrap().iter())
        .map(|volume| volume["metadata"]["ownerReferences"][0]["uid"].clone())
        .collect();
    assert_eq!(owners, vec![copy["metadata"]["uid"].clone(); 2]);

    // Retention deletes the backups on east, and Velero then deletes their copies.
    mend(&user, "west");
    super::last_copy::delete_with_backups(&user).await.unwrap();
    user.until_object(backups, name, &Value::is_null)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn volume_backups_that_velero_syncs_late_or_never_are_imported() {
    let user = paused(&App::shop()).await.unwrap();
    switch(&user, "west", |s| {
        s.sync_volume_delay = Duration::from_secs(5)
    });
    arrives(&user).await;
    mend(&user, "west");
    switch(&user, "west", |s| {
        _ = s.sync_loses_volumes.insert("web".into())
    });
    arrives(&user).await;
}

#[tokio::test(start_paused = true)]
async fn one_failed_volume_of_twenty_is_named_and_repaired_without_the_source() {
    let user = paused(&App::new("shop").stateful_set("db", 20))
        .await
        .unwrap();
    user.writing(false);
    switch(&user, "west", |s| {
        _ = s.fail_volume_restores.insert("data-db-7".into())
    });
    let status = run(&user).await;
    says(&status, "PodVolumeRestoreFailed", "shop/data-db-7");
    assert_eq!(
        items(&status["volumes"])
            .filter(|v| v["state"] == "Verified")
            .count(),
        19
    );
    has(
        &user
            .status("AppRestore", text(&status["lastRestoreName"]))
            .await
            .unwrap(),
        json!({"status": "PartiallyFailed"}),
    );
    mend(&user, "west");
    user.fault("east down").await.unwrap();
    user.change("DataSync", DATA, json!({"trigger": {"repair": "1"}}))
        .await
        .unwrap();
    has(
        &user.in_state("DataSync", DATA, "Ready").await.unwrap(),
        json!({"torn": null}),
    );
    assert_eq!(user.files("west", "shop"), user.files("east", "shop"));
}

#[tokio::test(start_paused = true)]
async fn a_live_target_is_left_alone_and_volumes_without_a_running_pod_are_named() {
    let user = paused(&App::shop().claim("spare")).await.unwrap();
    let status = user.status("DataSync", DATA).await.unwrap();
    says(
        &status["conditions"][0],
        "VolumesSkipped",
        "PVC shop/spare (no pod mounts it)",
    );

    let pod = |claim: &str| {
        json!({
            "containers": [{"name": "x", "image": "x", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}],
            "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": claim}}],
            "nodeSelector": {"no": "node"},
        })
    };
    let pods = |cluster| user.objects(cluster, "Pod", "shop");
    pods("east")
        .create(json!({"metadata": {"name": "late"}, "spec": pod("spare")}))
        .await
        .unwrap();
    says(
        &run(&user).await,
        "VolumesNotBackedUp",
        "PVC shop/spare (pod late was not running)",
    );

    let before = user.files("west", "shop");
    pods("west")
        .create(json!({"metadata": {"name": "db-0"}, "spec": pod("other")}))
        .await
        .unwrap();
    says(&run(&user).await, "TargetInUse", "pod shop/db-0");
    let set = user.objects("west", "StatefulSet", "shop");
    set.patch("db", json!({"spec": {"replicas": 1}}))
        .await
        .unwrap();
    says(
        &user.sync("ResourceSync", "dr-rs-shop").await.unwrap(),
        "TargetInUse",
        "StatefulSet shop/db",
    );
    assert_eq!(set.get("db").await.unwrap()["spec"]["replicas"], 1);
    assert_eq!(user.files("west", "shop"), before);
}

#[tokio::test(start_paused = true)]
async fn a_standby_without_room_or_node_agents_is_named_and_stays_whole() {
    let user = paused(&super::small_shop()).await.unwrap();
    let nodes: Vec<String> = list(&user, "west", "Node", "")
        .await
        .iter()
        .map(|node| name_of(node).into())
        .collect();
    for (cordoned, reason) in [
        (true, "TrafficlessPodUnschedulable"),
        (false, "PodVolumeRestoreFailed"),
    ] {
        for node in &nodes {
            user.objects("west", "Node", "")
                .patch(node, json!({"spec": {"unschedulable": cordoned}}))
                .await
                .unwrap();
        }
        has(&run(&user).await, json!({"reason": reason, "torn": null}));
        switch(&user, "west", |s| {
            s.nodes_without_agent.extend(nodes.clone())
        });
    }
    mend(&user, "west");
    arrives(&user).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_velero_fails_only_what_is_in_progress() {
    let user = paused(&super::small_shop()).await.unwrap();
    for (cluster, phase, reason) in [
        ("east", "Queued", None),
        ("east", "ReadyToStart", None),
        ("east", "InProgress", Some("BackupFailed")),
        ("east", "Finalizing", None),
        ("west", "InProgress", Some("RestoreFailed")),
        ("west", "Finalizing", None),
    ] {
        let (status, ()) = futures::join!(run(&user), async {
            hold(&user, cluster, phase).await.unwrap();
            user.testudo.site(cluster).velero.restart_server();
            mend(&user, cluster);
        });
        has(&status, json!({"reason": reason}));
    }
}

#[tokio::test(start_paused = true)]
async fn a_sync_without_the_object_store_names_the_repository() {
    let user = paused(&super::small_shop()).await.unwrap();
    user.fault("store down").await.unwrap();
    user.in_state("StorageRepository", "lab", "Unavailable")
        .await
        .unwrap();
    says(
        &run(&user).await,
        "StorageUnavailable",
        "StorageRepository lab",
    );
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_dies_at_each_write_restores_once_and_tells_the_truth_in_virtual_time() {
    assert!(engine().is_virtual(), "use --skip in_virtual_time");
    let user = paused(&App::shop()).await.unwrap();
    user.delete("OperatorRuntimeConfig", "default")
        .await
        .unwrap();
    switch(&user, "west", |s| {
        _ = s.fail_volume_restores.insert("web".into())
    });
    user.testudo.kill_at_each_write(true);
    assert!(run(&user).await["torn"].is_object());
    mend(&user, "west");
    let status = arrives(&user).await;
    assert!(user.testudo.kill_at_each_write(false) > 20);
    assert_eq!(
        items(&status["history"])
            .map(|run| text(&run["status"]))
            .collect::<Vec<_>>(),
        ["Completed", "Failed", "Completed"]
    );
    assert_eq!(
        list(&user, "west", "PodVolumeRestore", "").await.len(),
        3 * 2
    );
}
