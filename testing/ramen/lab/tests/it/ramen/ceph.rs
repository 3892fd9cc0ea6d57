//! Applications on the lab's Ceph, with production's rates.

use std::slice::from_ref;

use anyhow::Result;
use farshore_lab::objects::{name_of, text};
use farshore_lab::profile::MIB;
use farshore_ramen_lab::classes::{self, CEPH};
use farshore_ramen_lab::{App, Options, PV, PVC, Removal, Role, SITES, VR};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::steps::{said, tells};
use super::{CheckedUser, pass, production_lab};

const ACCEPT: &str = "ramendr.openshift.io/accept-data-loss";
const STOP_MIRROR: &str = "Stop rbd-mirror on this site";

/// A protected application with one PVC of 1 GiB.
pub(super) async fn protected() -> Result<(CheckedUser, App)> {
    let (user, app) = (
        production_lab(Options::default()).await?,
        App::of("shop", CEPH),
    );
    for site in SITES {
        user.apply_each(site, &classes::manifests(site, CEPH))
            .await?;
    }
    let policies = user.objects("hub", "DRPolicy", "");
    let has_class = |policy: &Value| policy["status"]["async"].to_string().contains(CEPH);
    user.until(policies, &app.policy, has_class).await?;
    user.protect(from_ref(&app)).await?;
    Ok((user, app))
}

/// Has GitOps keep two PVCs, and create a missing one with this size.
async fn declare_two_claims(user: &CheckedUser, app: &App, size: &str) -> Result<()> {
    let classes = [CEPH; 2].join(",");
    let marks = json!({"lab.farshore.io/app": classes, "lab.farshore.io/size": size});
    let placements = user.objects("hub", app.placement_kind(), &app.namespace);
    let patch = json!({"metadata": {"annotations": marks}});
    Ok(placements.patch(&app.name, patch).await.map(drop)?)
}

/// Loses east during the first sync of a second PVC, and returns that PVC's PV.
async fn lose_east_during_first_sync(user: &CheckedUser, app: &App) -> Result<Value> {
    declare_two_claims(user, app, "20Gi").await?;
    let named = ["shop-1 has not synced yet"];
    user.hears(app, "Protected", "False", &named).await?;
    let claims = user.objects("east", PVC, &app.namespace);
    let claim = claims.get("shop-1").await?;
    let volumes = user.objects("east", PV, "");
    let volume = volumes.get(text(&claim["spec"]["volumeName"])).await?;
    // The transfer is under way by then.
    pass(5).await;
    user.fault("east down").await?;
    declare_two_claims(user, app, "1Gi").await?;
    Ok(volume)
}

fn set_rbd_mirror(user: &CheckedUser, running: bool) {
    user.ramen
        .set_vendor("west", |vendor| vendor.rbd_mirror_stopped = !running);
}

#[tokio::test(start_paused = true)]
async fn a_pvc_without_a_replica_is_left_out_by_consent_and_keeps_its_data_in_virtual_time()
-> Result<()> {
    let (user, app) = protected().await?;
    let volume = lose_east_during_first_sync(&user, &app).await?;
    set_rbd_mirror(&user, false);
    user.ask(&app, "Failover", "west").await?;
    let choice = ["PVC shop-ns/shop-1 has no replica", "accept-data-loss=west"];
    user.hears(&app, "Available", "False", &choice).await?;
    pass(30).await;
    assert!(!user.places(&app).contains(&"west"));

    user.annotate(&app, ACCEPT, "west").await?;
    user.fail_over(from_ref(&app), "west").await?;
    set_rbd_mirror(&user, true);
    let notice = ["shop-ns/shop-1", "only on east", name_of(&volume)];
    user.hears(&app, "PVCsLeftOut", "True", &notice).await?;
    let claims = user.objects("west", PVC, &app.namespace);
    let claim = claims.get("shop-1").await?;
    assert_ne!(claim["spec"]["volumeName"], name_of(&volume));

    user.fault("east up").await?;
    user.settled(from_ref(&app), "FailedOver").await?;
    user.relocate(from_ref(&app), "east").await?;
    user.lost_nothing(&app, "east");
    let kept = user.objects("east", PV, "").get(name_of(&volume)).await?;
    assert_eq!(kept["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(kept["status"]["phase"], "Released");
    let handle = text(&volume["spec"]["csi"]["volumeHandle"]);
    let role = user.ramen.array.role("east", handle);
    assert_eq!(role, Some(Role::Unreplicated));
    assert_eq!(said(&user.drpc(&app).await?, "PVCsLeftOut")[0], "");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_hanging_promotion_names_its_remedy_and_leaves_out_nothing_in_virtual_time() -> Result<()>
{
    let (user, app) = protected().await?;
    let volume = lose_east_during_first_sync(&user, &app).await?;
    user.annotate(&app, ACCEPT, "west").await?;
    user.ask(&app, "Failover", "west").await?;
    let silent = [
        "is not Primary yet",
        STOP_MIRROR,
        "discards the newest sync",
    ];
    user.hears(&app, "Available", "False", &silent).await?;
    let timed_out = ["deadline exceeded", STOP_MIRROR];
    user.hears(&app, "Available", "False", &timed_out).await?;
    pass(90).await;
    let claims = user.objects("west", PVC, &app.namespace);
    let claim = claims.get("shop-1").await?;
    assert_eq!(claim["spec"]["volumeName"], name_of(&volume));

    set_rbd_mirror(&user, false);
    user.runs(&app, "west").await
}

#[tokio::test(start_paused = true)]
async fn a_failover_during_a_transfer_keeps_the_reported_sync_in_virtual_time() -> Result<()> {
    let (user, app) = protected().await?;
    let (array, volume) = (&user.ramen.array, user.volume("east", &app).await?);
    let handle = text(&volume["spec"]["csi"]["volumeHandle"]);
    let (began, mut written) = (user.clock.now(), Vec::new());
    // The reported sync must be one whose writes were sampled.
    while user.clock.now().duration_since(began).as_mins() < 14
        || !array.is_receiving("west", handle)
    {
        written.push((user.clock.now(), array.records("east", handle).unwrap()));
        pass(1).await;
    }
    let drpc = user.drpc(&app).await?;
    assert_eq!(said(&drpc, "Protected")[0], "True");
    let time = |field: &str| text(&drpc["status"][field]).parse::<Timestamp>();
    let (reported, newest) = (time("lastGroupSyncTime")?, time("newestGroupSyncTime")?);
    let gauge = user
        .gauge("ramen_last_sync_timestamp_seconds", &app)
        .await?;
    assert_eq!(gauge, Some(newest.as_second()));

    set_rbd_mirror(&user, false);
    user.fault("east down").await?;
    user.fail_over(from_ref(&app), "west").await?;
    let found = array.starts(0).pop().unwrap().found;
    let lost_before = |time: Timestamp| {
        let (_, records) = written.iter().rfind(|it| it.0 < time).unwrap();
        records.missing_in(&found)
    };
    assert_eq!(lost_before(reported), 0);
    assert!(lost_before(newest) > 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_new_pvc_is_recoverable_only_after_its_second_sync_in_virtual_time() -> Result<()> {
    let (user, app) = protected().await?;
    declare_two_claims(&user, &app, "1Gi").await?;
    let named = ["shop-ns/shop-1 could be empty after a failover"];
    user.hears(&app, "Recoverable", "False", &named).await?;
    user.hears(&app, "Protected", "True", &[]).await?;
    let drpc = user.drpc(&app).await?;
    assert!(drpc["status"]["lastGroupSyncTime"].is_null(), "{drpc}");
    assert_ne!(said(&drpc, "Syncing")[0], "True");
    let has_point = |drpc: &Value| !drpc["status"]["lastGroupSyncTime"].is_null();
    let drpc = user.until_drpc(&app, has_point).await?;
    assert_ne!(said(&drpc, "Recoverable")[0], "False");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_relocation_waits_for_a_last_transfer_that_begins_late_in_virtual_time() -> Result<()> {
    let (user, app) = protected().await?;
    // The last transfer then takes over two minutes.
    resize(&user, &app, "16Gi").await?;
    user.ramen.array.set_write_rate(90 * MIB);
    user.set_removal(&app, Removal::After(305)).await?;
    user.ask(&app, "Relocate", "west").await?;
    let waits = ["waits for the storage", "no snapshot details"];
    user.hears(&app, "Available", "False", &waits).await?;
    let ended = user.until_drpc(&app, |drpc| {
        drpc["status"]["phase"] == "Relocated" || tells(drpc, "RolledBack", "True", &[])
    });
    assert_eq!(said(&ended.await?, "RolledBack"), [""; 3]);
    user.runs(&app, "west").await?;
    user.lost_nothing(&app, "west");
    user.settled(from_ref(&app), "Relocated").await
}

#[tokio::test(start_paused = true)]
async fn an_old_pv_that_ceph_cannot_delete_names_its_remedy_in_virtual_time() -> Result<()> {
    let (user, app) = protected().await?;
    let set_provisioner = |running: bool| {
        user.ramen
            .set_vendor("east", |vendor| vendor.provisioner_stopped = !running);
    };
    let volume = user.volume("east", &app).await?;
    set_provisioner(false);
    user.relocate(from_ref(&app), "west").await?;
    user.ask(&app, "Relocate", "east").await?;
    let remedy = ["is still being deleted", "reclaim policy to Retain"];
    user.hears(&app, "Available", "False", &remedy).await?;
    // West is demoted by now, so the provisioner's return does not help.
    set_provisioner(true);
    pass(120).await;
    assert!(tells(
        &user.drpc(&app).await?,
        "Available",
        "False",
        &remedy
    ));

    let patch = json!({
        "metadata": {"annotations": {"volumereplicationgroups.ramendr.openshift.io/vr-retained": "retained"}},
        "spec": {"persistentVolumeReclaimPolicy": "Retain"},
    });
    let volumes = user.objects("east", PV, "");
    volumes.patch(name_of(&volume), patch).await?;
    user.runs(&app, "east").await?;
    user.lost_nothing(&app, "east");
    user.settled(from_ref(&app), "Relocated").await
}

#[tokio::test(start_paused = true)]
async fn a_standby_reports_the_pools_that_the_manuals_mapping_covers_in_virtual_time() -> Result<()>
{
    let (user, app) = protected().await?;
    assert!(user.vrg("west", &app).await?["status"]["cephPools"].is_null());
    let mut page = include_str!("../../../../../../docs/ramen/ceph-setup.md").lines();
    let mapping = page.find(|line| line.starts_with("[{\"clusterIDMapping\""));
    // The lab's driver has this namespace in its name.
    let namespaces = user.objects("west", "Namespace", "");
    namespaces
        .create(json!({"metadata": {"name": "lab"}}))
        .await?;
    let map =
        json!({"metadata": {"name": "ceph-csi-config"}, "data": {"cluster-mapping.json": mapping}});
    user.objects("west", "ConfigMap", "lab").create(map).await?;
    let is_mapped = |vrg: &Value| vrg["status"]["cephPools"] == json!(["east/1", "west/1"]);
    user.until_vrg("west", &app, is_mapped).await.map(drop)
}

async fn resize(user: &CheckedUser, app: &App, size: &str) -> Result<()> {
    let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
    let claims = user.objects("east", PVC, &app.namespace);
    claims.patch("shop-0", patch).await?;
    let has_size = |vrg: &Value| {
        vrg["status"]["protectedPVCs"][0]["resources"]["requests"]["storage"] == size
            && tells(vrg, "ClusterDataProtected", "True", &[])
    };
    user.until_vrg("east", app, has_size).await?;
    // For the upload of the PV, which grows after its PVC.
    pass(5).await;
    Ok(())
}

/// Fails over, and sees that the old primary's resync is progress for so long, and no replica before its end.
pub(super) async fn resyncs(size: &str, minutes: u64) -> Result<()> {
    let (user, app) = protected().await?;
    resize(&user, &app, size).await?;
    set_rbd_mirror(&user, false);
    user.fault("east down").await?;
    user.fail_over(from_ref(&app), "west").await?;
    set_rbd_mirror(&user, true);
    user.fault("east up").await?;
    user.hears_on("east", &app, "DataReady", "False", &["image not found"])
        .await?;
    user.hears(&app, "Syncing", "True", &["Resyncing PVC"])
        .await?;
    pass(minutes * 60).await;
    let drpc = user.drpc(&app).await?;
    let truths = ["Syncing", "PeerReady", "Stalled"].map(|kind| said(&drpc, kind)[0]);
    assert_eq!(truths, ["True", "False", ""], "{drpc}");
    let replication = user
        .objects("east", VR, &app.namespace)
        .get("shop-0")
        .await?;
    assert_eq!(said(&replication, "Completed")[1], "FailedToResync");
    user.settled(from_ref(&app), "FailedOver").await
}

#[tokio::test(start_paused = true)]
async fn a_resync_passes_through_errors_and_counts_only_when_complete_in_virtual_time() -> Result<()>
{
    resyncs("20Gi", 2).await
}
