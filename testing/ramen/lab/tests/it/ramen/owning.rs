//! A VRG takes only what is its own, and releases all of that.

use anyhow::Result;
use farshore_lab::objects::{has_finalizer, name_of, text};
use farshore_ramen_lab::classes::{GROUP, VOLUME};
use farshore_ramen_lab::{App, NAMESPACE, Options, PV, PVC, SITES, Transport, VGR, VR, VRG};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

pub(super) fn claim(name: &str, app: &str, class: &str) -> Value {
    json!({
        "metadata": { "name": name, "labels": { "app": app } },
        "spec": { "storageClassName": class, "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    })
}

/// No PVC or PV of a site has a mark of Ramen, and each PV has its reclaim policy.
async fn is_unmarked(user: &CheckedUser, site: &str) -> Result<()> {
    for kind in [PVC, PV] {
        for object in user.objects(site, kind, "").list("").await? {
            let marks =
                ["labels", "annotations", "finalizers"].map(|part| &object["metadata"][part]);
            let marks = json!(marks).to_string();
            assert!(
                !marks.contains("ramendr") && !marks.contains("-owner"),
                "{object}"
            );
            assert_ne!(object["spec"]["persistentVolumeReclaimPolicy"], "Retain");
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_foreign_pvc_is_left_alone_even_if_its_cluster_is_promoted() -> Result<()> {
    let (user, apps) = (
        registered(Transport::Direct).await?,
        [App::of("shop", VOLUME)],
    );
    let app = &apps[0];
    user.protect(&apps).await?;
    let claims = user.objects("west", PVC, "shop-ns");
    claims.create(claim("stranger", "shop", VOLUME)).await?;
    let drpc = user
        .hears(app, "Protected", "False", &["shop-ns/stranger"])
        .await?;
    assert!(!said(&drpc, "Protected")[2].contains("delete"), "{drpc}");

    // As a hub does that has not heard of it yet.
    user.set_operator("hub", false).await?;
    user.fault("east down").await?;
    let promotion = json!({ "spec": { "replicationState": "primary", "action": "Failover" } });
    user.objects("west", VRG, "shop-ns")
        .patch("shop", promotion)
        .await?;
    user.hears_on("west", app, "DataReady", "True", &[]).await?;
    user.fault("restart ramen-dr-cluster").await?;
    pass(30).await;
    user.hears_on("west", app, "ForeignPVCs", "True", &["shop-ns/stranger"])
        .await?;
    assert!(!has_finalizer(
        &claims.get("stranger").await?,
        PVC_FINALIZER
    ));
    let replications = user.objects("west", VR, "").list("").await?;
    assert_eq!(Vec::from_iter(replications.iter().map(name_of)), ["shop-0"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn two_groups_whose_names_are_cut_to_the_same_both_move_and_leave_nothing() -> Result<()> {
    let user = registered(Transport::Direct).await?;
    let apps = ["blue", "green"].map(|colour| App {
        namespace: "shop".into(),
        ..App::of(
            &format!("orders-database-of-the-northern-warehouse-and-its-{colour}"),
            GROUP,
        )
    });
    let names = async |site| -> Result<Vec<String>> {
        let groups = user.objects(site, VGR, "shop").list("").await?;
        Ok(Vec::from_iter(
            groups.iter().map(|vgr| name_of(vgr).to_owned()),
        ))
    };
    user.protect(&apps).await?;
    let east = names("east").await?;
    let usual = "vgr-plain-group-orders-database-of-the-northern-warehouse-and-i";
    assert!(
        east.len() == 2 && east.iter().any(|name| name == usual),
        "{east:?}"
    );
    user.relocate(&apps, "west").await?;
    apps.iter().for_each(|app| user.lost_nothing(app, "west"));
    assert_eq!(names("west").await?, east);
    user.disable(&apps).await?;
    user.are_clean(&SITES).await?;
    is_unmarked(&user, "west").await
}

#[tokio::test(start_paused = true)]
async fn a_vrg_releases_what_its_spec_no_longer_names_and_quotes_a_failed_read() -> Result<()> {
    let user = registered_with(Options {
        transport: Transport::Direct,
        volume_unprotection: true,
        ..Options::default()
    })
    .await?;
    let app = App {
        namespace: "ramen-ops".into(),
        ..App::of("shop", VOLUME)
    };
    let namespaces = user.objects("east", "Namespace", "");
    for name in ["ramen-ops", "one", "two", "three"] {
        if namespaces.get(name).await?.is_null() {
            namespaces
                .create(json!({ "metadata": { "name": name } }))
                .await?;
        }
    }
    for namespace in ["one", "two", "three"] {
        let claims = user.objects("east", PVC, namespace);
        claims.create(claim("data", "shop", VOLUME)).await?;
    }
    let peer = json!({ "storageClassName": VOLUME, "storageID": ["east-volume", "west-volume"], "replicationID": "replication-volume" });
    let spec = json!({
        "replicationState": "primary", "pvcSelector": { "matchLabels": { "app": "shop" } }, "s3Profiles": ["s3-east"],
        "protectedNamespaces": ["one", "two", "three"], "async": { "schedulingInterval": "5m", "peerClasses": [peer] },
    });
    let vrgs = user.objects("east", VRG, "ramen-ops");
    vrgs.create(json!({ "metadata": { "name": "shop" }, "spec": spec }))
        .await?;
    user.hears_on("east", &app, "ClusterDataProtected", "True", &[])
        .await?;

    let edit = |spec: Value| vrgs.patch("shop", json!({ "spec": spec }));
    edit(json!({ "protectedNamespaces": ["one", "two"], "s3Profiles": ["s3-west"] })).await?;
    user.until(user.objects("east", PVC, "three"), "data", |claim| {
        !has_finalizer(claim, PVC_FINALIZER)
    })
    .await?;
    user.hears_on("east", &app, "ClusterDataProtected", "True", &[])
        .await?;
    assert_eq!(user.objects("east", VR, "").list("").await?.len(), 2);

    let maps = user.objects("east", "ConfigMap", NAMESPACE);
    let (name, key) = (
        "ramen-dr-cluster-operator-config",
        "ramen_manager_config.yaml",
    );
    let config = text(&maps.get(name).await?["data"][key]).to_owned();
    maps.patch(name, json!({ "data": { key: "s3StoreProfiles: 5" } }))
        .await?;
    user.hears_on("east", &app, "Reconciled", "False", &[name])
        .await?;
    // The operator finds the VRG deleted, with a spec that names nothing of what it holds.
    edit(json!({ "protectedNamespaces": null, "pvcSelector": { "matchLabels": { "app": "other" } } })).await?;
    vrgs.delete("shop").await?;
    maps.patch(name, json!({ "data": { key: config } })).await?;
    user.until(vrgs.clone(), "shop", Value::is_null).await?;
    user.are_clean(&SITES).await?;
    is_unmarked(&user, "east").await
}
