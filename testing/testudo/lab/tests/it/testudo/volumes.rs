//! A volume is written only on proof that it is the instance's standby.

use anyhow::Result;
use farshore_lab::objects::{condition, text};
use farshore_lab::scenario::until;
use farshore_testudo_lab::{App, User};
use serde_json::{Value, json};

use super::data_sync::{DATA, arrives, list, says};
use super::{CheckedUser, lab, small_shop};

async fn claim(user: &User, cluster: &str, namespace: &str) -> Result<Value> {
    let claims = user.objects(cluster, "PersistentVolumeClaim", namespace);
    Ok(claims.get("web").await?)
}

/// The owner and the role of PVC `web` on east and on west.
async fn marks(user: &User) -> Result<[String; 2]> {
    let mark = |claim: Value| {
        let annotations = &claim["metadata"]["annotations"];
        match annotations["farshore.io/owner"].as_str() {
            Some(owner) => format!("{owner} {}", text(&annotations["farshore.io/role"])),
            None => String::new(),
        }
    };
    let (east, west) = (
        claim(user, "east", "shop").await?,
        claim(user, "west", "shop").await?,
    );
    Ok([mark(east), mark(west)])
}

const PRIMARY: &str = "testudo/shop primary";
const STANDBY: &str = "testudo/shop standby";

/// Scales the application to zero, and waits until its pod is gone.
async fn stop(user: &User, cluster: &str) -> Result<()> {
    user.objects(cluster, "Deployment", "shop")
        .patch("web", json!({"spec": {"replicas": 0}}))
        .await?;
    let pods = user.objects(cluster, "Pod", "shop");
    farshore_lab::wait::eventually("the end of the pod", || async {
        Ok(pods.list("").await?.is_empty().then_some(()))
    })
    .await
}

async fn delete_instance(user: &User) -> Result<()> {
    user.delete("DisasterInstance", "shop").await?;
    user.until_object(user.hub("DataSync"), DATA, &Value::is_null)
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn the_idle_claim_of_another_application_is_overwritten_only_with_a_consent() -> Result<()> {
    let user = lab().await?;
    user.deploy("west", &small_shop()).await?;
    stop(&user, "west").await?;
    user.volume("west", "shop", "web")?
        .write("theirs", "only copy", user.lab.clock.now());
    let theirs = user.files("west", "shop");
    user.deploy("east", &small_shop()).await?;
    user.create_instance("shop", json!({})).await?;

    let status = user.in_state("DataSync", DATA, "Failed").await?;
    let uid = claim(&user, "west", "shop").await?["metadata"]["uid"].take();
    let consent = format!(
        "annotate --overwrite pvc web farshore.io/overwrite={}",
        text(&uid)
    );
    says(&status, "TargetInUse", &consent);
    assert_eq!(user.files("west", "shop"), theirs);

    let consent = json!({"metadata": {"annotations": {"farshore.io/overwrite": uid}}});
    user.objects("west", "PersistentVolumeClaim", "shop")
        .patch("web", consent)
        .await?;
    arrives(&user).await;
    assert_eq!(marks(&user).await?, [PRIMARY, STANDBY]);
    Ok(())
}

/// Starts the standby by hand. It takes an order.
async fn start(user: &User, cluster: &str) -> Result<()> {
    user.objects(cluster, "Deployment", "shop")
        .patch("web", json!({"spec": {"replicas": 1}}))
        .await?;
    until("the standby's start", async || {
        Ok(user.places("shop").contains(&cluster))
    })
    .await?;
    user.volume(cluster, "shop", "web")?
        .write("order", "only copy", user.lab.clock.now());
    Ok(())
}

/// The syncs keep the order until a reprotect has saved it.
async fn order_is_kept_and_saved(user: &User, cluster: &str) -> Result<()> {
    let has_order = || -> Result<bool> {
        let volume = user.volume(cluster, "shop", "web")?;
        Ok(volume.tree().contains_key("order"))
    };
    let names_consent = |it: &Value| text(&it["message"]).contains("farshore.io/overwrite=");
    user.until("DisasterInstance", "shop", names_consent)
        .await?;
    assert!(has_order()?);
    let status = user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(status["undoPoint"]["copied"], json!(["shop/web"]));
    assert!(!has_order()?);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_recreated_instance_keeps_what_its_standby_wrote_meanwhile() -> Result<()> {
    for is_down_at_deletion in [false, true] {
        let user = lab().await?;
        user.protect(&small_shop(), json!({})).await?;
        if is_down_at_deletion {
            user.fault("west down").await?;
            user.in_state("DisasterConfig", "east-west", "NotReady")
                .await?;
        }
        delete_instance(&user).await?;
        if is_down_at_deletion {
            user.fault("west up").await?;
        }
        start(&user, "west").await?;
        stop(&user, "west").await?;
        user.create_instance("shop", json!({})).await?;
        order_is_kept_and_saved(&user, "west").await?;
        assert_eq!(marks(&user).await?, [PRIMARY, STANDBY]);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_was_seen_running_keeps_what_it_wrote() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    user.operate("shop", "failover", json!({})).await?;
    user.operate("shop", "reprotect", json!({})).await?;
    start(&user, "east").await?;
    user.in_state("DisasterInstance", "shop", "Failed").await?;
    says(&user.sync("DataSync", DATA).await?, "TargetInUse", "web");
    stop(&user, "east").await?;
    order_is_kept_and_saved(&user, "east").await
}

/// Starts and stops the application between two looks of the instance. It takes an order.
async fn run_unseen(user: &User, cluster: &str) -> Result<()> {
    start(user, cluster).await?;
    stop(user, cluster).await
}

#[tokio::test(start_paused = true)]
async fn what_a_stopped_site_wrote_unseen_survives_a_sync_a_restore_and_a_reprotect() -> Result<()>
{
    let user = lab().await?;
    let spec = json!({"recoveryPoints": {"retention": "30d"}});
    user.protect(&small_shop(), spec).await?;
    let has_point = |it: &Value| it["recoveryPoints"][0].is_object();
    let status = user.until("DisasterInstance", "shop", has_point).await?;
    run_unseen(&user, "west").await?;
    let point = json!({"point": status["recoveryPoints"][0]["name"]});
    let refused = user
        .ended(&user.begin("shop", "restore", point).await?)
        .await?;
    let message = text(&refused["message"]);
    assert!(message.contains("farshore.io/overwrite="), "{refused}");
    says(&user.sync("DataSync", DATA).await?, "TargetInUse", "web");
    // Until that sync, the instance was Protected with a standby that has more than its last backup.
    let violations = user.testudo.oracle.take_violations();
    assert!(
        violations
            .iter()
            .all(|it| it.contains("shop/web on west has")),
        "{violations:?}"
    );
    order_is_kept_and_saved(&user, "west").await?;

    user.operate("shop", "failover", json!({})).await?;
    run_unseen(&user, "east").await?;
    let status = user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(status["undoPoint"]["copied"], json!(["shop/web"]));
    // Neither the failover nor the reprotect counts as a start.
    user.operate("shop", "synconce", json!({})).await?;
    run_unseen(&user, "east").await?;
    says(&user.sync("DataSync", DATA).await?, "TargetInUse", "web");
    order_is_kept_and_saved(&user, "east").await
}

#[tokio::test(start_paused = true)]
async fn what_another_application_writes_to_a_shared_claim_after_a_failover_is_saved() -> Result<()>
{
    let user = lab().await?;
    let selector = json!({"labelSelector": {"matchLabels": {"app": "web"}}});
    user.protect(&small_shop(), selector).await?;
    user.operate("shop", "failover", json!({})).await?;
    let pods = user.objects("east", "Pod", "shop");
    pods.create(json!({
        "metadata": {"name": "guest", "annotations": {"backup.velero.io/backup-volumes-excludes": "data"}},
        "spec": {
            "containers": [{"name": "main", "image": "idle", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "web"}}],
        },
    }))
    .await?;
    let refused = user
        .ended(&user.begin("shop", "reprotect", json!({})).await?)
        .await?;
    assert!(
        text(&refused["message"]).contains("Pod shop/guest can still write"),
        "{refused}"
    );
    pods.delete("guest").await?;
    user.until_object(pods, "guest", &Value::is_null).await?;
    let status = user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(status["undoPoint"]["copied"], json!(["shop/web"]));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn marks_that_are_refused_throughout_a_failover_follow_without_a_sync() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    user.testudo.allow_forbidden(true);
    let roles = user.objects("west", "ClusterRole", "");
    let all = roles.get("testudo").await?["rules"].take();
    let mut fewer = all.clone();
    for rule in fewer.as_array_mut().unwrap() {
        if rule["resources"] == json!(["persistentvolumeclaims"]) {
            rule["verbs"] = json!(["list"]);
        }
    }
    roles.patch("testudo", json!({"rules": fewer})).await?;
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(marks(&user).await?, [PRIMARY, STANDBY]);

    roles.patch("testudo", json!({"rules": all})).await?;
    until("the mark", async || {
        Ok(marks(&user).await? == [PRIMARY, PRIMARY])
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_neither_a_sync_nor_the_undo_point_has_stays_a_primary() -> Result<()> {
    let user = lab().await?;
    let spec = json!({"copyUnmountedVolumes": false, "recoveryPoints": {"retention": "30d"}});
    user.protect(&small_shop().claim("archive"), spec).await?;
    let has_point = |it: &Value| it["recoveryPoints"][0].is_object();
    let status = user.until("DisasterInstance", "shop", has_point).await?;
    let restore = json!({"point": status["recoveryPoints"][0]["name"]});
    user.operate("shop", "restore", restore).await?;
    let is_reprotected = |it: &Value| it["lastSuccess"]["targetCluster"] == "east";
    user.until("DataSync", DATA, is_reprotected).await?;

    assert_eq!(marks(&user).await?, [STANDBY, PRIMARY]);
    let claims = user.objects("east", "PersistentVolumeClaim", "shop");
    let annotations = claims.get("archive").await?["metadata"]["annotations"].take();
    assert_eq!(annotations["farshore.io/role"], "primary");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_recreated_instance_refuses_a_former_primary() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(marks(&user).await?, [PRIMARY, PRIMARY]);
    stop(&user, "west").await?;
    user.volume("west", "shop", "web")?
        .write("newer", "only copy", user.lab.clock.now());
    let newer = user.files("west", "shop");
    delete_instance(&user).await?;
    assert_eq!(marks(&user).await?, ["", ""]);
    user.create_instance("shop", json!({})).await?;
    let status = user.in_state("DataSync", DATA, "Failed").await?;
    says(&status, "TargetInUse", "farshore.io/overwrite=");
    assert_eq!(user.files("west", "shop"), newer);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn claims_without_marks_get_them_from_the_record_and_a_drill_gets_none() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    let drill =
        json!({"instanceName": "shop", "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", "friday", drill).await?;
    user.in_state("DisasterDrill", "friday", "Completed")
        .await?;
    let copy = claim(&user, "west", "copy").await?;
    assert!(
        !copy["metadata"]["annotations"]
            .to_string()
            .contains("farshore.io/owner")
    );

    let none =
        json!({"farshore.io/owner": null, "farshore.io/role": null, "farshore.io/volume": null});
    for cluster in ["east", "west"] {
        user.objects(cluster, "PersistentVolumeClaim", "shop")
            .patch("web", json!({"metadata": {"annotations": none}}))
            .await?;
    }
    user.operate("shop", "failover", json!({"skipFinalSync": true}))
        .await?;
    user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(marks(&user).await?, [STANDBY, PRIMARY]);
    Ok(())
}

/// Plays a provisioner that names each folder after its PVC, on one server for both sites.
async fn provision(user: &User, cluster: &str, server: &str) -> Result<()> {
    let claims = user.objects(cluster, "PersistentVolumeClaim", "shop");
    let claim = user.until_object(claims, "web", &Value::is_object).await?;
    let uid = text(&claim["metadata"]["uid"]);
    let volume = json!({"metadata": {"name": format!("pvc-{uid}")}, "spec": {
        "storageClassName": "folders", "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
        "persistentVolumeReclaimPolicy": "Delete", "claimRef": {"namespace": "shop", "name": "web", "uid": uid},
        "nfs": {"server": server, "path": "/export/shop/web"},
    }});
    user.objects(cluster, "PersistentVolume", "")
        .create(volume)
        .await?;
    Ok(())
}

/// A lab in which the standby's PVC has got production's path, on the server of this name.
async fn with_productions_path(server: &str) -> Result<CheckedUser> {
    let user = lab().await?;
    for cluster in ["east", "west"] {
        let class = json!({"metadata": {"name": "folders"}, "provisioner": "example.com/nfs"});
        user.objects(cluster, "StorageClass", "")
            .create(class)
            .await?;
    }
    let mut app = small_shop();
    app.manifest("PersistentVolumeClaim", "web")["spec"]["storageClassName"] = json!("folders");
    tokio::try_join!(
        user.deploy("east", &app),
        provision(&user, "east", "filer.example")
    )?;
    user.create_instance("shop", json!({})).await?;
    provision(&user, "west", server).await?;
    Ok(user)
}

#[tokio::test(start_paused = true)]
async fn a_provisioner_that_hands_out_productions_folder_gets_no_file() -> Result<()> {
    for (server, refusal, is_separable) in [
        ("filer.example", "storage that production uses", false),
        ("192.0.2.1", "one server can have several names", true),
    ] {
        let user = with_productions_path(server).await?;
        let status = user.in_state("DataSync", DATA, "Failed").await?;
        says(&status, "TargetInUse", refusal);
        assert_eq!(
            list(&user, "west", "PodVolumeRestore", "").await,
            [] as [Value; 0]
        );
        let volumes = user.objects("west", "PersistentVolume", "");
        let volume = volumes.list("").await?.remove(0);
        assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Retain");
        if is_separable {
            let separate = json!({"metadata": {"annotations": {"testudo.softcdata.com/separate-storage": "true"}}});
            volumes
                .patch(text(&volume["metadata"]["name"]), separate)
                .await?;
            user.in_state("DisasterInstance", "shop", "Protected")
                .await?;
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_another_engine_protects_is_left_out_and_keeps_running_in_a_failover() -> Result<()> {
    let user = lab().await?;
    let theirs = json!({"siterecovery.trilio.io/protection-request": "db01"});
    let mut app: App = small_shop().claim("disk").with(json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "anchor", "labels": theirs},
        "spec": {
            "containers": [{"name": "main", "image": "pause", "volumeMounts": [{"name": "disk", "mountPath": "/disk"}]}],
            "volumes": [{"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}],
        },
    }));
    app.manifest("Pod", "anchor")["metadata"]["labels"]["velero.io/exclude-from-backup"] =
        json!("true");
    app.manifest("PersistentVolumeClaim", "disk")["metadata"]["labels"] = theirs;
    user.protect(&app, json!({})).await?;
    let sync = user.hub("DataSync").get(DATA).await?;
    let named = text(&condition(&sync, "ObjectsLeftOut")["message"]);
    assert!(named.contains("PVC shop/disk (Site Recovery)"), "{sync:#}");

    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(Vec::from_iter(user.files("west", "shop").keys()), ["web"]);
    let anchor = user.objects("east", "Pod", "shop").get("anchor").await?;
    assert_eq!(anchor["status"]["phase"], "Running");
    Ok(())
}
