//! PVCs that come and go while their application is protected.

use anyhow::Result;
use farshore_lab::objects::{has_finalizer, is_deleting, items, label, text};
use farshore_ramen_lab::classes::{GLOBAL, GROUP, SNAPSHOTS, VOLUME};
use farshore_ramen_lab::{App, NAMESPACE, PV, PVC, Transport, marks};
use serde_json::{Value, json};

use super::owning::claim;
use super::steps::*;
use super::volsync::with_volsync;
use super::{CheckedUser, pass};

const KEPT: &str = "RemovedPVCsKept";
const DISCARD: &str = "ramendr.openshift.io/discard-volumes";

/// An application for each kind of replication, with these further PVCs.
async fn protected(names: &[&str]) -> Result<(CheckedUser, [App; 4])> {
    let user = with_volsync(Transport::Ocm).await?;
    let apps = [VOLUME, GROUP, GLOBAL, SNAPSHOTS].map(|class| App::of(class, class));
    user.protect(&apps).await?;
    for app in &apps {
        for name in names {
            let claims = user.objects("east", PVC, &app.namespace);
            claims
                .create(claim(name, &app.name, &app.classes[0]))
                .await?;
        }
    }
    for app in &apps {
        user.until_drpc(app, |drpc| {
            let known = &drpc["status"]["resourceConditions"]["resourceMeta"]["protectedpvcs"];
            items(known).len() == 1 + names.len() && tells(drpc, "Protected", "True", &[])
        })
        .await?;
    }
    Ok((user, apps))
}

async fn deselect(user: &CheckedUser, app: &App, name: &str) -> Result<Value> {
    let patch = json!({ "metadata": { "labels": { "app": null } } });
    let claims = user.objects("east", PVC, &app.namespace);
    Ok(claims.patch(name, patch).await?)
}

#[tokio::test(start_paused = true)]
async fn a_removed_pvc_is_kept_and_blocks_nothing_until_it_is_discarded_in_virtual_time()
-> Result<()> {
    let (user, apps) = protected(&["deleted", "deselected"]).await?;
    let stored = |name: &str| {
        let keys = user.keys("west");
        keys.iter().filter(|key| key.ends_with(name)).count()
    };
    for app in &apps {
        let claims = user.objects("east", PVC, &app.namespace);
        claims.delete("deleted").await?;
        let deselected = deselect(&user, app, "deselected").await?;
        let volume = text(&deselected["spec"]["volumeName"]);
        user.hears(app, KEPT, "True", &["/deleted", DISCARD])
            .await?;
        // csi-addons takes it out of its group.
        if app.name != GROUP {
            user.hears(app, KEPT, "True", &["/deselected"]).await?;
            assert!(!marks(&claims.get("deselected").await?).is_empty());
            user.annotate(app, DISCARD, volume).await?;
        }
        let is_released = |claim: &Value| marks(claim).is_empty();
        let left = user.until(claims, "deselected", is_released).await?;
        assert_eq!(label(&left, CONSISTENCY_GROUP), "");
        let volume = user.objects("east", PV, "").get(volume).await?;
        assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Delete");
    }
    let replicas = user.objects("west", PVC, &apps[3].namespace);
    user.until(replicas, "deselected-vs-replica", Value::is_null)
        .await?;

    // A deleted PVC of VolSync syncs no more, which must not age the recovery point.
    pass(660).await;
    for app in &apps {
        assert!(tells(&user.drpc(app).await?, "Protected", "True", &[]));
        let claims = user.objects("east", PVC, &app.namespace);
        assert!(is_deleting(&claims.get("deleted").await?));
    }
    // What has been discarded must be neither restored nor missed.
    user.relocate(&apps, "west").await?;
    assert_eq!(["/deleted", "/deselected"].map(stored), [3, 0]);
    assert_eq!(user.objects("west", PVC, "").list("app").await?.len(), 8);
    for app in &apps {
        user.until_drpc(app, |drpc| said(drpc, KEPT) == [""; 3])
            .await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_removed_pvc_leaves_at_once_where_that_is_switched_on_in_virtual_time() -> Result<()> {
    let (user, apps) = protected(&["deleted"]).await?;
    for app in &apps {
        let claims = user.objects("east", PVC, &app.namespace);
        claims.delete("deleted").await?;
        user.hears(app, KEPT, "True", &["/deleted"]).await?;
    }
    let (maps, name, key) = (
        user.objects("east", "ConfigMap", NAMESPACE),
        "ramen-dr-cluster-operator-config",
        "ramen_manager_config.yaml",
    );
    let mut config: Value = serde_saphyr::from_str(text(&maps.get(name).await?["data"][key]))?;
    config["volumeUnprotectionEnabled"] = json!(true);
    maps.patch(name, json!({ "data": { key: config.to_string() } }))
        .await?;
    for app in &apps {
        let claims = user.objects("east", PVC, &app.namespace);
        user.until(claims, "deleted", Value::is_null).await?;
        user.until_drpc(app, |drpc| said(drpc, KEPT) == [""; 3])
            .await?;
    }
    let replicas = user.objects("west", PVC, &apps[3].namespace);
    user.until(replicas, "deleted-vs-replica", Value::is_null)
        .await?;
    user.settled(&apps, "Deployed").await?;
    assert!(!user.keys("west").iter().any(|it| it.ends_with("/deleted")));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_failover_restores_the_removed_pvcs_in_virtual_time() -> Result<()> {
    let (user, apps) = protected(&["deleted", "deselected"]).await?;
    for app in &apps {
        let claims = user.objects("east", PVC, &app.namespace);
        claims.delete("deleted").await?;
        deselect(&user, app, "deselected").await?;
        user.hears(app, KEPT, "True", &["/deleted"]).await?;
    }
    pass(60).await;
    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    for app in &apps {
        let claims = user.objects("west", PVC, &app.namespace);
        assert_eq!(claims.get("deleted").await?["status"]["phase"], "Bound");
        let deselected = claims.get("deselected").await?;
        assert_eq!(deselected.is_null(), app.name == GROUP);
        let is_mirrored = [VOLUME, GLOBAL].contains(&&*app.name);
        assert_eq!(has_finalizer(&deselected, PVC_FINALIZER), is_mirrored);
    }
    Ok(())
}
