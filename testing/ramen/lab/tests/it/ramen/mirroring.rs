//! The storage does not do what it was asked to, and tells that as csi-addons does.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{condition, has_finalizer, name_of};
use farshore_ramen_lab::classes::{GROUP, VOLUME};
use farshore_ramen_lab::{App, Destination, PVC, SITES, Transport, VGR, VR, VRG};
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::owning::claim;
use super::steps::*;
use super::{CheckedUser, pass};

async fn all_hear(user: &CheckedUser, apps: &[App], parts: &[&str]) -> Result<()> {
    for app in apps {
        user.hears(app, "Protected", "False", parts).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_fault_of_the_storage_ends_the_protection_until_it_is_over() -> Result<()> {
    let user = registered(Transport::Direct).await?;
    let apps = [
        App::of("volume", VOLUME),
        App::of("grouped", GROUP),
        App::global("global").under("policy-5m"),
    ];
    let [_, grouped, _] = &apps;
    user.ramen
        .set_vendor("east", |vendor| vendor.destination = Destination::Pending);
    for app in &apps {
        user.deploy(app).await?;
        user.apply("hub", &app.drpc()).await?;
    }
    for app in &apps {
        let pvc = format!("PVC {0}-ns/{0}-0", app.name);
        user.hears(
            app,
            "Protected",
            "False",
            &[&pvc, "no destination information yet"],
        )
        .await?;
    }
    assert_eq!(user.keys("west"), [""; 0]);
    user.ramen
        .set_vendor("east", |vendor| vendor.destination = Destination::Known);
    user.settled(&apps, "Deployed").await?;

    user.ramen.array.set_link(false);
    all_hear(&user, &apps, &["is not replicating (west is unreachable)"]).await?;
    user.ramen.array.set_link(true);
    user.settled(&apps, "Deployed").await?;

    user.ramen.set_vendor("east", |vendor| {
        vendor.clock_offset = SignedDuration::from_hours(-6)
    });
    for app in &apps {
        user.hears_on(
            "east",
            app,
            "DataProtected",
            "False",
            &["was last synced at"],
        )
        .await?;
    }
    all_hear(&user, &apps, &[]).await?;
    user.ramen.set_vendor("east", |vendor| {
        (vendor.clock_offset, vendor.max_group_claims) = (SignedDuration::ZERO, 1);
    });
    user.settled(&apps, "Deployed").await?;

    let claims = user.objects("east", PVC, &grouped.namespace);
    claims.create(claim("two", &grouped.name, GROUP)).await?;
    let why = ["PVC grouped-ns/two", "does not list it", "over 1 PVCs"];
    user.hears(grouped, "Protected", "False", &why).await?;
    user.ramen
        .set_vendor("east", |vendor| vendor.max_group_claims = 2);
    user.settled(&apps, "Deployed").await?;

    // None of this may hold up a failover.
    user.ramen.set_vendor("west", |vendor| {
        vendor.destination = Destination::Pending;
        vendor.not_replicating = Some("the mirror daemon is down".into());
    });
    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    // Protected names one cause at a time, and the destination comes first.
    user.ramen
        .set_vendor("west", |vendor| vendor.destination = Destination::Known);
    all_hear(&user, &apps, &["the mirror daemon is down"]).await
}

#[tokio::test(start_paused = true)]
async fn a_demoted_group_is_not_primary_before_the_storage_is() -> Result<()> {
    let (user, app) = (registered(Transport::Direct).await?, App::of("shop", GROUP));
    let (claims, vrgs, groups) = [PVC, VRG, VGR]
        .map(|kind| user.objects("east", kind, "shop-ns"))
        .into();
    let namespaces = user.objects("east", "Namespace", "");
    namespaces
        .create(json!({ "metadata": { "name": "shop-ns" } }))
        .await?;
    claims.create(claim("one", "shop", GROUP)).await?;
    let peer = json!({
        "storageClassName": GROUP, "storageID": ["east-group", "west-group"], "replicationID": "replication-group",
        "groupreplicationID": "plain-group", "grouping": true,
    });
    let spec = json!({
        "replicationState": "primary", "pvcSelector": { "matchLabels": { "app": "shop" } }, "s3Profiles": ["s3-east"],
        "async": { "schedulingInterval": "5m", "peerClasses": [peer] },
    });
    vrgs.create(json!({ "metadata": { "name": "shop" }, "spec": spec }))
        .await?;
    user.hears_on("east", &app, "ClusterDataProtected", "True", &[])
        .await?;

    // The operator is kept from deleting the group once it is in sync.
    let name = "vgr-plain-group-shop";
    let turn = |state| json!({ "spec": { "replicationState": state } });
    user.set_operator("east", false).await?;
    groups.patch(name, turn("secondary")).await?;
    user.until(groups.clone(), name, |vgr| {
        vgr["status"]["state"] == "Secondary"
    })
    .await?;
    user.ramen
        .set_vendor("east", |vendor| vendor.delay = Duration::from_mins(10));
    user.set_operator("east", true).await?;
    user.until(groups, name, |vgr| {
        asked(vgr) == "primary"
            && condition(vgr, "Completed")["reason"] == "Demoted"
            && tells(vgr, "Completed", "True", &[])
    })
    .await?;
    pass(5).await;
    assert_eq!(user.vrg("east", &app).await?["status"]["state"], "Unknown");
    user.ramen
        .set_vendor("east", |vendor| vendor.delay = Duration::ZERO);
    user.hears_on("east", &app, "DataReady", "True", &[])
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_pvc_that_nothing_replicates_is_named_and_does_not_stop_the_others() -> Result<()> {
    let (user, apps) = (
        registered(Transport::Direct).await?,
        [App::of("shop", VOLUME)],
    );
    let class = json!({ "metadata": { "name": "fs" }, "provisioner": "fs.example.com" });
    user.objects("east", "StorageClass", "")
        .create(class)
        .await?;
    user.deploy(&apps[0]).await?;
    let claims = user.objects("east", PVC, "shop-ns");
    claims.create(claim("files", "shop", "fs")).await?;
    user.apply("hub", &apps[0].drpc()).await?;
    user.hears(
        &apps[0],
        "Protected",
        "False",
        &["PVC shop-ns/files", "StorageClass fs"],
    )
    .await?;
    user.hears_on(
        "east",
        &apps[0],
        "ClusterDataProtected",
        "False",
        &["shop-ns/files"],
    )
    .await?;
    let replications: Vec<Value> = user.objects("east", VR, "").list("").await?;
    assert_eq!(Vec::from_iter(replications.iter().map(name_of)), ["shop-0"]);
    assert!(user.keys("west").iter().any(|key| key.ends_with("/shop-0")));
    assert!(!has_finalizer(&claims.get("files").await?, PVC_FINALIZER));

    user.ask(&apps[0], "Relocate", "west").await?;
    user.hears(&apps[0], "Available", "False", &["shop-ns/files"])
        .await?;
    assert_eq!(user.places(&apps[0]), ["east"]);
    claims
        .patch(
            "files",
            json!({ "metadata": { "labels": { "app": null } } }),
        )
        .await?;
    user.relocate(&apps, "west").await?;
    user.disable(&apps).await?;
    user.are_clean(&SITES).await
}
