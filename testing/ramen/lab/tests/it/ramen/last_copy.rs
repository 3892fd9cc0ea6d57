//! Nothing deletes or overwrites the only copy of data, or a volume that is not Ramen's.

use std::slice::from_ref;

use anyhow::{Context, Result};
use farshore_lab::lab::namespace;
use farshore_lab::objects::{name_of, text, uid_of};
use farshore_lab::wait::eventually;
use farshore_ramen_lab::classes::{self, GLOBAL, GROUP, SNAPSHOTS, SNAPSHOTS_LOCAL, VOLUME};
use farshore_ramen_lab::{App, PV, PVC, SNAPSHOT, Transport, VRG};
use serde_json::{Value, json};

use super::owning::claim;
use super::steps::*;
use super::volsync::with_volsync;
use super::{CheckedUser, pass};

on_both_transports!(
    a_deletion_that_meets_a_lost_site_keeps_the_copy_for_a_failover_in_virtual_time,
    a_failover_after_the_deletion_of_the_namespace_brings_the_data_back_in_virtual_time
);

const SAVED: &str = "UnreplicatedDataSaved";
const UNREPLICATED: &str = "ramendr.openshift.io/unreplicated-data";

impl CheckedUser {
    async fn saved_snapshots(&self, app: &App) -> Result<Vec<Value>> {
        let snapshots = self.objects("east", SNAPSHOT, &app.namespace);
        Ok(snapshots.list(UNREPLICATED).await?)
    }

    /// Lets east write what never reaches west, fails over, and brings east back.
    async fn lose_writes(&self, apps: &[App]) -> Result<()> {
        self.fault("link cut").await?;
        pass(5).await;
        self.fault("east down").await?;
        self.fail_over(apps, "west").await?;
        self.fault("link heal").await?;
        self.fault("east up").await.map(drop)
    }
}

async fn a_deletion_that_meets_a_lost_site_keeps_the_copy_for_a_failover_in_virtual_time(
    transport: Transport,
) -> Result<()> {
    let (user, app) = (with_volsync(transport).await?, App::of("shop", SNAPSHOTS));
    user.protect(from_ref(&app)).await?;
    // Open Cluster Management still shows east as it was.
    user.fault("east down").await?;
    user.begin_disable(&app, false).await?;
    user.hears(&app, "Available", "False", &["discard-last-copy=west"])
        .await?;
    user.ask(&app, "Failover", "west").await?;
    user.runs(&app, "west").await?;
    let start = user.ramen.array.starts(0).pop().context("no start")?;
    assert!(start.site == "west" && start.found.count() > 0, "{start:?}");

    user.fault("east up").await?;
    user.until_drpc(&app, Value::is_null).await?;
    pass(30).await;
    user.are_released(from_ref(&app), "west").await?;
    assert!(user.ramen.array.keeps(&start.origin, &start.acknowledged));
    Ok(())
}

async fn a_failover_after_the_deletion_of_the_namespace_brings_the_data_back_in_virtual_time(
    transport: Transport,
) -> Result<()> {
    let user = with_volsync(transport).await?;
    let apps = [SNAPSHOTS, VOLUME, GROUP, GLOBAL].map(|class| App::of(class, class));
    user.protect(&apps).await?;
    let before = user.ramen.array.starts(0);
    for app in &apps {
        let old = user.claim("east", app).await?;
        let namespaces = user.objects("east", "Namespace", "");
        namespaces.delete(&app.namespace).await?;
        let is_recreated = |new: &Value| uid(new) != uid(&old) && new["status"]["phase"] == "Bound";
        let claims = user.objects("east", PVC, &app.namespace);
        let new = user.until(claims, name_of(&old), is_recreated).await?;
        // A mirrored volume is bound again. With VolSync, GitOps starts the application on an empty one.
        let volume = text(&old["spec"]["volumeName"]);
        assert_eq!(new["spec"]["volumeName"] == volume, app.name != SNAPSHOTS);
        let volume = user.objects("east", PV, "").get(volume).await?;
        assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    }
    user.hears(&apps[0], "Protected", "False", &["was recreated"])
        .await?;
    user.hears(&apps[0], "RemovedPVCsKept", "True", &[]).await?;
    // Long enough for a sync of the empty volume.
    pass(360).await;
    user.settled(&apps[1..], "Deployed").await?;

    user.fail_over(&apps, "west").await?;
    let after = user.ramen.array.starts(0);
    for app in &apps {
        let first = before.iter().find(|it| it.app == app.name).unwrap();
        let last = after.iter().rfind(|it| it.app == app.name).unwrap();
        assert!(last.site == "west" && last.found.count() > 0, "{last:?}");
        assert_eq!(last.origin, first.origin);
    }
    user.settled(&apps, "FailedOver").await?;
    // The oracle takes the empty volume for the application's, and a namespace that is being deleted admits no new object.
    let broken = user.ramen.oracle.take_violations();
    let is_expected = |how: &String| {
        (how.contains(SNAPSHOTS) && how.contains("in place of its own"))
            || (how.contains("-> east was forbidden") && how.ends_with("-ns/events"))
            || how.starts_with("ramen-hub@hub -> east was forbidden to PATCH")
    };
    assert!(broken.iter().all(is_expected), "{broken:?}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_protected_namespace_that_is_deleted_goes_and_a_failover_restores_its_pvcs_in_virtual_time()
-> Result<()> {
    let user = with_volsync(Transport::Direct).await?;
    let app = App {
        namespace: "ramen-ops".into(),
        ..App::of("shop", SNAPSHOTS)
    };
    let namespaces = user.objects("east", "Namespace", "");
    namespaces
        .create(json!({"metadata": {"name": "shop"}}))
        .await?;
    let claims = user.objects("east", PVC, "shop");
    claims.create(claim("data", "shop", SNAPSHOTS)).await?;
    let mut drpc = app.drpc();
    drpc["spec"]["protectedNamespaces"] = json!(["shop"]);
    drpc["spec"]["placementRef"] = json!({});
    user.apply("hub", &namespace("ramen-ops")).await?;
    user.apply("hub", &drpc).await?;
    user.settled(from_ref(&app), "Deployed").await?;

    let old = namespaces.get("shop").await?;
    namespaces.delete("shop").await?;
    user.until(namespaces, "shop", |new| uid(new) != uid(&old))
        .await?;
    user.hears(&app, "Protected", "False", &["no PVC left", "shop/data"])
        .await?;
    user.ask(&app, "Failover", "west").await?;
    user.settled(from_ref(&app), "FailedOver").await?;
    let restored = user.objects("west", PVC, "shop").get("data").await?;
    assert_eq!(restored["spec"]["dataSource"]["kind"], SNAPSHOT);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_resync_of_a_global_group_saves_an_unprotected_pvc_on_its_storage_in_virtual_time()
-> Result<()> {
    let user = registered(Transport::Direct).await?;
    let apps = ["one", "two", "stranger"].map(App::global);
    let (members, stranger) = (&apps[..2], &apps[2]);
    user.protect_group(members).await?;
    user.deploy(stranger).await?;
    user.lose_writes(members).await?;
    user.hears(&apps[0], "Protected", "False", &["pod stranger-ns/"])
        .await?;
    user.scale(stranger, "east", 0).await?;
    user.settled(members, "FailedOver").await?;
    let saved = user.saved_snapshots(stranger).await?;
    assert_eq!(saved.len(), 1);
    let records = user.ramen.array.snapshot_records("east", uid_of(&saved[0]));
    assert!(records.is_some_and(|it| it.count() > 0));
    user.hears(&apps[0], SAVED, "True", &[name_of(&saved[0])])
        .await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_standby_whose_vrg_is_deleted_by_hand_keeps_its_replica_in_virtual_time() -> Result<()> {
    let user = with_volsync(Transport::Direct).await?;
    let app = App::of("shop", SNAPSHOTS);
    user.protect(from_ref(&app)).await?;
    user.fault("east down").await?;
    let old = user.vrg("west", &app).await?;
    let vrgs = user.objects("west", VRG, &app.namespace);
    vrgs.delete(&app.name).await?;
    user.until_vrg("west", &app, |vrg| uid(vrg) != uid(&old))
        .await?;
    pass(15).await;
    let origin = user.handle(&app).context("no start")?;
    assert!(user.ramen.array.has_copy("west", &origin));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_writes_that_a_failover_lost_stay_in_snapshots_until_they_are_deleted_in_virtual_time()
-> Result<()> {
    let user = with_volsync(Transport::Direct).await?;
    let apps = [VOLUME, GROUP, GLOBAL, SNAPSHOTS].map(|class| App::of(class, class));
    user.protect(&apps).await?;
    user.lose_writes(&apps).await?;
    user.settled(&apps, "FailedOver").await?;
    for app in &apps {
        let saved = user.saved_snapshots(app).await?;
        assert_eq!(saved.len(), 1, "{}", app.name);
        user.hears(app, SAVED, "True", &[name_of(&saved[0])])
            .await?;
    }
    let volumes = user.objects("east", PV, "");
    assert_eq!(volumes.list(UNREPLICATED).await?, [""; 0]);

    let snapshots = user.objects("east", SNAPSHOT, &apps[0].namespace);
    let saved = user.saved_snapshots(&apps[0]).await?;
    snapshots.delete(name_of(&saved[0])).await?;
    user.until_drpc(&apps[0], |drpc| said(drpc, SAVED) == [""; 3])
        .await?;

    user.disable(&apps).await?;
    pass(15).await;
    let (array, starts) = (&user.ramen.array, user.ramen.array.starts(0));
    for app in &apps[1..] {
        let start = starts.iter().rfind(|it| it.app == app.name).unwrap();
        let saved = user.saved_snapshots(app).await?;
        let records = array.snapshot_records("east", uid_of(&saved[0])).unwrap();
        assert!(start.acknowledged.missing_in(&start.found) > 0, "{start:?}");
        assert_eq!(start.acknowledged.missing_in(&records), 0, "{start:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn without_snapshots_a_returning_site_is_resynced_only_by_consent_in_virtual_time()
-> Result<()> {
    let (user, app) = (
        registered(Transport::Direct).await?,
        App::of("shop", VOLUME),
    );
    let snapshot_classes = user.objects("east", "VolumeSnapshotClass", "");
    snapshot_classes.delete(classes::PROVISIONER).await?;
    user.protect(from_ref(&app)).await?;
    let claim = user.claim("east", &app).await?;
    user.lose_writes(from_ref(&app)).await?;
    let command = format!(
        "kubectl --context east -n shop-ns annotate --overwrite pvc shop-0 farshore.io/overwrite={}",
        uid(&claim)
    );
    user.hears(&app, "Protected", "False", &[&command]).await?;
    pass(30).await;
    let start = user.ramen.array.starts(0).into_iter();
    let start = start.rev().find(|it| it.site == "west").unwrap();
    assert!(user.ramen.array.keeps(&start.origin, &start.acknowledged));

    let consent = json!({"metadata": {"annotations": {"farshore.io/overwrite": uid(&claim)}}});
    let claims = user.objects("east", PVC, &app.namespace);
    claims.patch("shop-0", consent).await?;
    user.settled(from_ref(&app), "FailedOver").await?;
    assert!(!user.ramen.array.keeps(&start.origin, &start.acknowledged));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn volsync_does_not_write_to_a_spare_volume_that_its_replica_was_bound_to_in_virtual_time()
-> Result<()> {
    let user = with_volsync(Transport::Direct).await?;
    let apps = [SNAPSHOTS, SNAPSHOTS_LOCAL].map(|class| App::of(class, class));
    for app in &apps {
        user.add_foreign_volume("west", &app.name, &app.classes[0])
            .await?;
        user.deploy(app).await?;
        user.apply("hub", &app.drpc()).await?;
    }
    for app in &apps {
        let cause = format!("is bound to PV {}", app.name);
        user.hears(app, "Protected", "False", &[&cause]).await?;
    }
    pass(30).await;
    let volumes = user.objects("west", PV, "");
    for app in &apps {
        let claims = user.objects("west", PVC, &app.namespace);
        claims.delete(&format!("{}-0-vs-replica", app.name)).await?;
    }
    user.settled(&apps, "Deployed").await?;
    for app in &apps {
        eventually("the volume to be released", || async {
            let volume = volumes.get(&app.name).await?;
            Ok((text(&volume["status"]["phase"]) == "Released").then_some(()))
        })
        .await?;
        assert!(user.ramen.array.role("west", &app.name).is_some());
    }
    Ok(())
}
