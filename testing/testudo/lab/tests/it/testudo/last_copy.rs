//! The last copy stays: through a deletion, a reprotect, and the loss of a site during a sync.

use farshore_lab::objects::{condition, items, name_of, text};
use farshore_lab::scenario::until;
use farshore_lab::simulators::apps::WRITER;
use serde_json::Value;

use super::*;

const INSTANCE: &str = "DisasterInstance";

/// Deletes the instance `shop` with the request to delete its backups too.
pub(super) async fn delete_with_backups(user: &User) -> Result<()> {
    let annotations = json!({"testudo.softcdata.com/delete-backups": "true"});
    let patch = json!({"metadata": {"annotations": annotations}});
    user.hub(INSTANCE).patch("shop", patch).await?;
    user.delete(INSTANCE, "shop").await
}

/// Waits until the garbage collector has taken these kinds too.
async fn until_gone(user: &User, kinds: &[&str]) -> Result<()> {
    for kind in kinds {
        until(kind, async || Ok(user.hub(kind).list("").await?.is_empty())).await?;
    }
    Ok(())
}

async fn backups(user: &User) -> Result<Vec<String>> {
    let all = user.objects("east", "Backup", "velero").list("").await?;
    Ok(all.iter().map(|it| name_of(it).into()).collect())
}

async fn has_points(user: &User, count: usize) -> Result<Value> {
    let has = |it: &Value| items(&it["recoveryPoints"]).len() == count;
    Ok(user.until(INSTANCE, "shop", has).await?["recoveryPoints"].take())
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_is_pruned_while_its_primary_is_lost_is_recreated_and_restores_a_point()
-> Result<()> {
    let user = lab().await?;
    let spec = json!({"recoveryPoints": {"retention": "30d"}});
    user.protect(&small_shop(), spec.clone()).await?;
    user.writing(false);
    user.operate("shop", "synconce", json!({})).await?;
    let good = user.files("east", "shop");
    user.volume("east", "shop", "web")?
        .write("damage", "x", user.clock.now());
    user.operate("shop", "synconce", json!({})).await?;
    let points = has_points(&user, 3).await?;

    user.fault("east down").await?;
    user.in_state("DisasterConfig", "east-west", "NotReady")
        .await?;
    let standby = user.files("west", "shop");
    user.delete(INSTANCE, "shop").await?;
    until_gone(&user, &["DataSync", "ResourceSync"]).await?;
    assert_eq!(user.files("west", "shop"), standby);

    user.create_instance("shop", spec).await?;
    has_points(&user, 3).await?;
    let restore = json!({"point": points[1]["name"], "force": true});
    user.operate("shop", "restore", restore).await?;
    assert_eq!(user.files("west", "shop"), good);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_last_backup_is_a_point_of_the_next_instance_even_if_none_were_kept() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    let before = backups(&user).await?;
    user.delete(INSTANCE, "shop").await?;
    until_gone(&user, &["AppBackup"]).await?;
    assert_eq!(backups(&user).await?, before);

    user.create_instance("shop", json!({})).await?;
    let point = has_points(&user, 1).await?[0].take();
    assert_eq!(
        json!([point["dataBackup"], point["resourceBackup"]]),
        json!(before)
    );
    // Nothing has watched the standby meanwhile.
    user.until(INSTANCE, "shop", |it| it["reason"] == "TargetInUse")
        .await?;
    user.operate("shop", "reprotect", json!({})).await?;
    user.in_state(INSTANCE, "shop", "Protected").await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn the_points_of_a_deleted_instance_expire_except_for_the_last_in_virtual_time() -> Result<()>
{
    let user = lab().await?;
    let spec = json!({"recoveryPoints": {"retention": "1h"}});
    user.protect(&small_shop(), spec).await?;
    user.writing(false);
    user.operate("shop", "synconce", json!({})).await?;
    let last = has_points(&user, 2).await?[1].take();
    user.delete(INSTANCE, "shop").await?;
    pass(59 * 60).await;
    assert_eq!(backups(&user).await?.len(), 4);
    pass(35 * 60).await;
    assert_eq!(
        json!(backups(&user).await?),
        json!([last["dataBackup"], last["resourceBackup"]])
    );
    Ok(())
}

/// The order of a foreground deletion, which Argo CD's prune is.
#[tokio::test(start_paused = true)]
async fn the_last_backup_stays_a_point_if_the_syncs_go_before_their_instance() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({"operationTimeoutMinutes": 1}))
        .await?;
    user.apps("west").refuse_image(WRITER, true);
    let failover = user.begin("shop", "failover", json!({})).await?;
    user.until("DisasterOperation", &failover, |it| {
        it["currentStep"] == "CheckReplicas"
    })
    .await?;
    user.delete(INSTANCE, "shop").await?;
    for kind in ["DataSync", "ResourceSync"] {
        for sync in user.hub(kind).list("").await? {
            user.hub(kind).delete(name_of(&sync)).await?;
        }
    }
    until_gone(&user, &["DataSync", INSTANCE]).await?;
    user.create_instance("shop", json!({})).await?;
    has_points(&user, 1).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn what_a_target_wrote_before_a_cancel_or_a_rollback_is_saved_as_a_point() -> Result<()> {
    for is_cancelled in [true, false] {
        let user = lab().await?;
        user.protect(&small_shop(), json!({"operationTimeoutMinutes": 2}))
            .await?;
        user.apps("west").refuse_image(WRITER, true);
        let failover = user
            .begin("shop", "failover", json!({"lossless": true}))
            .await?;
        user.until("DisasterOperation", &failover, |it| {
            it["currentStep"] == "CheckReplicas"
        })
        .await?;
        user.volume("west", "shop", "web")?
            .write("order", "x", user.clock.now());
        if is_cancelled {
            user.operate("shop", "cancel", json!({})).await?;
        }
        user.ended(&failover).await?;
        user.apps("west").refuse_image(WRITER, false);
        let point = has_points(&user, 1).await?[0].take();
        user.in_state(INSTANCE, "shop", "Protected").await?;
        assert_eq!(user.places("shop"), ["east"]);

        let drill = json!({"instanceName": "shop", "point": point["name"], "namespaceMapping": {"shop": "copy"}, "confirmed": true});
        user.create("DisasterDrill", "look", drill).await?;
        user.in_state("DisasterDrill", "look", "Completed").await?;
        assert!(has_file(&user, "west", "copy", "order")?);
    }
    Ok(())
}

/// East was lost with a file that west never got, and has returned.
async fn returned_with_an_order() -> Result<CheckedUser> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    user.writing(false);
    user.volume("east", "shop", "web")?
        .write("order", "x", user.clock.now());
    user.fault("east down").await?;
    user.operate("shop", "failover", json!({"force": true}))
        .await?;
    user.fault("east up").await?;
    Ok(user)
}

fn has_file(user: &User, cluster: &str, namespace: &str, file: &str) -> Result<bool> {
    let volume = user.volume(cluster, namespace, "web")?;
    Ok(volume.tree().contains_key(file))
}

#[tokio::test(start_paused = true)]
async fn a_reprotect_saves_the_writes_that_a_failover_missed_and_spares_what_velero_skips()
-> Result<()> {
    let user = returned_with_an_order().await?;
    let volume = user.volume("east", "shop", "web")?;
    let tag = "Signature: 8a477f597d28d172789f06886806bc55";
    volume.write("models/CACHEDIR.TAG", tag, user.clock.now());
    volume.write("models/trained", "x", user.clock.now());
    user.operate("shop", "reprotect", json!({})).await?;
    assert!(!has_file(&user, "east", "shop", "order")?);
    assert!(has_file(&user, "east", "shop", "models/trained")?);
    let point = has_points(&user, 1).await?[0].take();
    assert_eq!(point["reason"], "BeforeDiscard");

    let drill = json!({"instanceName": "shop", "point": point["name"], "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", "look", drill).await?;
    user.in_state("DisasterDrill", "look", "Completed").await?;
    assert!(has_file(&user, "east", "copy", "order")?);
    assert_eq!(user.places("copy"), ["east"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn without_a_point_a_reprotect_overwrites_only_the_cluster_that_a_consent_names() -> Result<()>
{
    let user = returned_with_an_order().await?;
    let velero = &user.testudo.site("east").velero;
    velero.switch(|s| s.fail_volume_backups = ["web".into()].into());
    for (is_silent, spec) in [
        (false, json!({"force": true, "skipFinalSync": true})),
        (true, json!({"discardWritesOn": "west"})),
    ] {
        velero.switch(|s| s.ignore_volume_failures = is_silent);
        let refused = user.begin("shop", "reprotect", spec).await?;
        let status = user.ended(&refused).await?;
        assert_eq!(status["reason"], "UndoPointFailed", "{status}");
        assert!(text(&status["message"]).contains("spec.discardWritesOn: east"));
        user.in_state(INSTANCE, "shop", "Active").await?;
        assert!(has_file(&user, "east", "shop", "order")?);
    }
    user.operate("shop", "reprotect", json!({"discardWritesOn": "east"}))
        .await?;
    assert!(!has_file(&user, "east", "shop", "order")?);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn after_a_lossless_failover_a_point_is_taken_only_if_the_former_primary_has_run_since()
-> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    let lossless = json!({"lossless": true});
    user.operate("shop", "failover", lossless.clone()).await?;
    let status = user.operate("shop", "reprotect", json!({})).await?;
    assert!(status["undoPoint"].is_null(), "{status}");

    user.operate("shop", "failover", lossless).await?;
    let deployments = user.objects("west", "Deployment", "shop");
    for (replicas, reason) in [(1, json!("BothActiveObserved")), (0, Value::Null)] {
        let patch = json!({"spec": {"replicas": replicas}});
        deployments.patch("web", patch).await?;
        user.until(INSTANCE, "shop", |it| it["reason"] == reason)
            .await?;
    }
    let status = user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(status["undoPoint"]["copied"], json!(["shop/web"]));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_is_being_rewritten_is_not_recoverable_and_is_not_started() -> Result<()> {
    let user = lab().await?;
    let spec = json!({"operationTimeoutMinutes": 3});
    user.protect(&small_shop(), spec).await?;
    let recoverable = async || -> Result<Value> {
        let instance = user.hub(INSTANCE).get("shop").await?;
        Ok(condition(&instance, "Recoverable").clone())
    };
    until("Recoverable", async || {
        Ok(recoverable().await?["status"] == "True")
    })
    .await?;
    let velero = &user.testudo.site("west").velero;
    velero.switch(|s| s.stall_volume_restores = ["web".into()].into());
    user.begin("shop", "syncdata", json!({})).await?;
    let copies = user.objects("west", "PodVolumeRestore", "velero");
    until("the restore to write", async || {
        let all = copies.list("").await?;
        Ok(all.iter().any(|it| it["status"]["phase"] == "InProgress"))
    })
    .await?;
    assert_eq!(recoverable().await?["reason"], "StandbyUpdating");

    user.fault("east down").await?;
    user.fault("store down").await?;
    let spec = json!({"force": true, "skipFinalSync": true});
    let status = user
        .ended(&user.begin("shop", "failover", spec).await?)
        .await?;
    assert_eq!(status["state"], "Failed", "{status}");
    assert!(!user.places("shop").contains(&"west"));
    assert_ne!(recoverable().await?["status"], "True");
    Ok(())
}
