//! Syncs from CSI snapshots.

use anyhow::Result;
use farshore_lab::objects::{condition, items, name_of, text};
use farshore_lab::scenario::{engine, until};
use farshore_lab::simulators::{PROVISIONER, snapshots};
use farshore_testudo_lab::{App, User};
use serde_json::{Value, json};

use super::{CheckedUser, lab};

const SYNC: &str = "dr-ds-shop";
const OWN: &str = "testudo.softcdata.com/snapshot-of";

fn on() -> Value {
    json!({"syncFromSnapshots": true})
}

async fn lab_with_snapshots() -> Result<CheckedUser> {
    let user = lab().await?;
    snapshots::start(&user.cluster("east").sim).await?;
    Ok(user)
}

/// Waits until east has only the application's volumes.
async fn nothing_is_left(user: &User, volumes: usize) -> Result<()> {
    until("the deletion of snapshots and clones", async || {
        let mut counts = Vec::new();
        for (kind, selector) in [
            ("Pod", OWN),
            ("VolumeSnapshot", ""),
            ("VolumeSnapshotContent", ""),
            ("PersistentVolumeClaim", ""),
            ("PersistentVolume", ""),
        ] {
            counts.push(user.objects("east", kind, "").list(selector).await?.len());
        }
        Ok(counts == [0, 0, 0, volumes, volumes])
    })
    .await
}

/// Starts a run whose pods cannot start, and returns when it has a clone.
async fn stuck_with_clone(user: &User) -> Result<()> {
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", true);
    let trigger = json!({"trigger": {"manual": "2030-01-01T00:00:00Z"}});
    user.change("DataSync", SYNC, trigger).await?;
    until("the pod of a clone", async || {
        Ok(!user
            .objects("east", "Pod", "shop")
            .list(OWN)
            .await?
            .is_empty())
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn local_retained_and_unused_volumes_arrive_as_they_were_at_their_snapshots() -> Result<()> {
    let user = lab_with_snapshots().await?;
    for cluster in ["east", "west"] {
        let class = json!({"metadata": {"name": "kept"}, "provisioner": PROVISIONER, "reclaimPolicy": "Retain"});
        user.objects(cluster, "StorageClass", "")
            .create(class)
            .await?;
    }
    let mut app = App::new("shop").deployment("web").claim("archive");
    app.manifest("PersistentVolumeClaim", "archive")["spec"]["storageClassName"] = json!("kept");
    let local = app.manifest("PersistentVolumeClaim", "web");
    local["spec"]["storageClassName"] = json!("lab-local");
    // The scheduler would choose the first node for the clone.
    let nodes = user.objects("east", "Node", "");
    nodes
        .patch("east-1", json!({"spec": {"unschedulable": true}}))
        .await?;
    user.protect(&app, on()).await?;
    nothing_is_left(&user, 2).await?;
    for volume in user
        .objects("east", "PersistentVolume", "")
        .list("")
        .await?
    {
        let on_west = user
            .objects("west", "PersistentVolume", "")
            .get(name_of(&volume))
            .await?;
        assert!(on_west.is_null(), "{on_west}");
    }

    user.writing(false);
    let write = |path: &str| -> Result<()> {
        for claim in ["archive", "web"] {
            user.volume("east", "shop", claim)?
                .write(path, "x", user.clock.now());
        }
        Ok(())
    };
    write("before")?;
    let at_snapshot = user.files("east", "shop");
    stuck_with_clone(&user).await?;
    write("after")?;
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", false);
    user.in_state("DataSync", SYNC, "Ready").await?;
    assert_eq!(user.files("west", "shop"), at_snapshot);

    let drill =
        json!({"instanceName": "shop", "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", "friday", drill).await?;
    user.in_state("DisasterDrill", "friday", "Completed")
        .await?;
    assert_eq!(
        user.files("west", "copy")["archive"],
        at_snapshot["archive"]
    );

    let status = user
        .operate("shop", "failover", json!({"lossless": true}))
        .await?;
    assert_eq!(
        condition(&json!({"status": status}), "Lossless")["status"],
        "True"
    );
    nothing_is_left(&user, 2).await
}

#[tokio::test(start_paused = true)]
async fn a_class_without_snapshots_is_refused_by_name() -> Result<()> {
    let user = lab().await?;
    user.deploy("east", &App::shop()).await?;
    user.create_instance("shop", on()).await?;
    let status = user.in_state("DataSync", SYNC, "Failed").await?;
    assert_eq!(status["reason"], "SnapshotsNotSupported");
    assert!(text(&status["message"]).contains("lab-block"), "{status}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn nothing_is_left_after_crashes_a_timeout_or_unprotecting_in_virtual_time() -> Result<()> {
    assert!(engine().is_virtual(), "use --skip in_virtual_time");
    let user = lab_with_snapshots().await?;
    let mut spec = on();
    spec["labelSelector"] = json!({"matchLabels": {"app": "web"}});
    user.protect(&App::new("shop").deployment("web"), spec)
        .await?;
    user.testudo.kill_at_each_write(true);
    assert_eq!(user.sync("DataSync", SYNC).await?["state"], "Ready");
    nothing_is_left(&user, 1).await?;
    user.testudo.kill_at_each_write(false);

    stuck_with_clone(&user).await?;
    let claims = user.objects("east", "PersistentVolumeClaim", "shop");
    let first = claims.list(OWN).await?.remove(0);
    let status = user.in_state("DataSync", SYNC, "Failed").await?;
    assert_eq!(status["reason"], "SnapshotFailed");
    until("the clone of the retry, alone", async || {
        Ok(matches!(&claims.list(OWN).await?[..], [one] if name_of(one) != name_of(&first)))
    })
    .await?;
    user.delete("DisasterInstance", "shop").await?;
    nothing_is_left(&user, 1).await
}

#[tokio::test(start_paused = true)]
async fn the_snapshots_of_a_lost_source_are_reported_and_deleted_when_it_returns() -> Result<()> {
    let user = lab_with_snapshots().await?;
    user.protect(&App::shop(), on()).await?;
    nothing_is_left(&user, 2).await?;
    stuck_with_clone(&user).await?;
    user.fault("east down").await?;
    user.operate("shop", "failover", json!({"force": true}))
        .await?;
    let reported =
        |status: &Value| items(&status["conditions"]).any(|c| c["type"] == "SnapshotsLeft");
    user.until("DataSync", SYNC, reported).await?;
    user.fault("east up").await?;
    user.until("DataSync", SYNC, |status| !reported(status))
        .await?;
    nothing_is_left(&user, 2).await
}

#[tokio::test(start_paused = true)]
async fn a_folder_that_kopia_skips_is_named_with_the_pvc_of_the_application() -> Result<()> {
    let user = lab_with_snapshots().await?;
    user.protect(&App::new("shop").deployment("web"), on())
        .await?;
    let tag = "Signature: 8a477f597d28d172789f06886806bc55";
    let volume = user.volume("east", "shop", "web")?;
    volume.write("models/CACHEDIR.TAG", tag, user.lab.clock.now());
    user.operate("shop", "synconce", json!({})).await?;
    let sync = user.hub("DataSync").get(SYNC).await?;
    let message = text(&condition(&sync, "FilesIgnored")["message"]);
    assert!(
        message.contains("shop/web") && message.contains("models/"),
        "{sync}"
    );
    Ok(())
}

/// The smallest manifest, without the lab's consent to live copies.
async fn smallest_instance(user: &User, reason: &str) -> Result<String> {
    let spec = json!({"config": "east-west", "namespaces": ["shop"]});
    user.create("DisasterInstance", "shop", spec).await?;
    recoverable(user, reason).await
}

async fn recoverable(user: &User, reason: &str) -> Result<String> {
    let has = |it: &Value| condition(it, "Recoverable")["reason"] == reason;
    let instances = user.hub("DisasterInstance");
    let instance = user.until_object(instances, "shop", &has).await?;
    Ok(text(&condition(&instance, "Recoverable")["message"]).into())
}

#[tokio::test(start_paused = true)]
async fn a_live_copy_without_its_own_hook_is_a_doubt_until_it_is_accepted() -> Result<()> {
    let user = lab_with_snapshots().await?;
    let mut app = App::shop();
    app.manifest("Deployment", "web")["spec"]["template"]["metadata"]["annotations"] =
        json!({"pre.hook.backup.velero.io/command": r#"["true"]"#});
    user.deploy("east", &app).await?;
    let message = smallest_instance(&user, "LiveCopy").await?;
    let accepted = "LiveCopy/shop/data-db-0";
    assert!(
        message.contains(accepted) && !message.contains("shop/web"),
        "{message}"
    );
    let consent = json!({"metadata": {"annotations": {"farshore.io/accept": accepted}}});
    user.hub("DisasterInstance").patch("shop", consent).await?;
    recoverable(&user, "ChecksPassed").await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn the_smallest_instance_syncs_from_snapshots_and_has_no_doubt() -> Result<()> {
    let user = lab_with_snapshots().await?;
    user.deploy("east", &App::shop()).await?;
    smallest_instance(&user, "ChecksPassed").await?;
    let status = user.status("DataSync", SYNC).await?;
    let is_cloned = |volume: &Value| text(&volume["pod"]).starts_with("snapshot-");
    assert_eq!(
        items(&status["volumes"]).filter(|it| is_cloned(it)).count(),
        2,
        "{status}"
    );
    nothing_is_left(&user, 2).await
}

#[tokio::test(start_paused = true)]
async fn rules_and_hooks_select_a_clones_pod_as_the_pod_that_it_replaces() -> Result<()> {
    let user = lab_with_snapshots().await?;
    let rule = json!({
        "mode": "veleroNative", "applyTo": ["dataSync"],
        "conditions": {"groupResource": "pods", "resourceNameRegex": "^db-0$"},
        "veleroRule": {"patches": [{"operation": "add", "path": "/spec/nodeSelector", "value": r#"{"disks": "fast"}"#}]},
    });
    let selector = json!({"matchLabels": {"statefulset.kubernetes.io/pod-name": "db-0"}});
    let exec = json!([{"exec": {"container": "main", "command": ["true"]}}]);
    let spec = json!({
        "restorePolicy": {"useUnifiedDirectionResolver": true, "modifierRules": [rule]},
        "veleroHooks": {"dataRestore": {"resources": [{"name": "check", "labelSelector": selector, "postHooks": exec}]}},
    });
    user.deploy("east", &App::shop()).await?;
    user.create_instance("shop", spec).await?;
    let pods = user.objects("west", "Pod", "shop");
    let is_placed = |pod: &Value| {
        name_of(pod).starts_with("snapshot-") && pod["spec"]["nodeSelector"]["disks"] == "fast"
    };
    until("the placed pod", async || {
        Ok(pods.list("").await?.iter().any(is_placed))
    })
    .await?;
    let mut placed = pods.list("").await?;
    placed.retain(is_placed);
    assert!(placed.iter().all(|it| name_of(it).ends_with("data-db-0")));

    let fast = json!({"metadata": {"labels": {"disks": "fast"}}});
    user.objects("west", "Node", "")
        .patch("west-1", fast)
        .await?;
    let status = user.in_state("DataSync", SYNC, "Ready").await?;
    assert_eq!(
        status["lastSuccess"]["restoreHookStatus"]["hooksAttempted"], 1,
        "{status}"
    );
    Ok(())
}
