//! Every other way to replicate and to place an application, through its whole life.

use anyhow::Result;
use farshore_lab::objects::{items, name_of, namespace_of, text};
use farshore_ramen_lab::classes::{GROUP, MAINTENANCE, METRO, OFFLOADED, VOLUME};
use farshore_ramen_lab::{App, Options, Removal, SITES, Transport, VGR, VR, VRG};
use serde_json::{Value, json};

use super::simulators::place;
use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(
    each_sort_of_placement_fails_over_returns_and_ends,
    without_a_placement_a_person_deploys_and_only_with_direct_access,
);

#[tokio::test(start_paused = true)]
async fn each_sort_of_replication_fails_over_returns_and_ends() -> Result<()> {
    let user = registered(Transport::Ocm).await?;
    let apps = [
        App::of("maintained", MAINTENANCE),
        App::of("volumes", VOLUME).and_claim(VOLUME),
        App::of("plain", GROUP).and_claim(GROUP),
        App::of("offloaded", OFFLOADED),
        App::global("scheduled").under("policy-5m"),
    ];
    user.ramen
        .set_vendor("east", |vendor| vendor.conditions = Some(false));
    user.deploy(&apps[3]).await?;
    user.apply("hub", &apps[3].drpc()).await?;
    // Outside a global group the state alone is not enough.
    let why = [
        "Promoting the volumes on east",
        "reports no observedGeneration",
    ];
    user.hears(&apps[3], "Available", "False", &why).await?;
    user.ramen
        .set_vendor("east", |vendor| vendor.conditions = None);
    user.protect(&apps).await?;
    has_its_replications(&user, "east").await?;
    lists_what_is_stored(&user, &apps).await?;

    user.ramen
        .set_vendor("west", |vendor| vendor.maintenance = false);
    user.fault("east down").await?;
    user.ask(&apps[0], "Failover", "west").await?;
    user.fail_over(&apps[1..], "west").await?;
    let drpc = user
        .hears(
            &apps[0],
            "Available",
            "False",
            &["MaintenanceMode", "replication-maintenance"],
        )
        .await?;
    assert_eq!(
        drpc["status"]["progression"],
        "WaitForStorageMaintenanceActivation"
    );
    assert_eq!(asked(&user.vrg("west", &apps[0]).await?), "secondary");
    let modes = user.objects("west", "MaintenanceMode", "");
    let mode = user
        .until(modes.clone(), "replication-maintenance", Value::is_object)
        .await?;
    assert_eq!(mode["spec"]["modes"], json!(["Failover"]));
    user.ramen
        .set_vendor("west", |vendor| vendor.maintenance = true);
    user.fail_over(&apps[..1], "west").await?;
    user.until(modes, name_of(&mode), Value::is_null).await?;
    has_its_replications(&user, "west").await?;

    returns_and_ends(&user, &apps).await
}

async fn has_its_replications(user: &CheckedUser, site: &str) -> Result<()> {
    let all = user.objects(site, VR, "").list("").await?;
    assert_eq!(
        Vec::from_iter(all.iter().map(name_of)),
        ["maintained-0", "volumes-0", "volumes-1"]
    );
    for (app, id, external, selector) in [
        (
            "plain",
            "plain-group",
            false,
            json!({ "app": "plain", CONSISTENCY_GROUP: "plain-group" }),
        ),
        (
            "offloaded",
            "offloaded-group",
            true,
            json!({ CONSISTENCY_GROUP: "offloaded-group" }),
        ),
    ] {
        let vgr = user
            .objects(site, VGR, &format!("{app}-ns"))
            .get(&format!("vgr-{id}-{app}"))
            .await?;
        assert_eq!(vgr["spec"]["external"], external, "{vgr}");
        assert_eq!(vgr["spec"]["source"]["selector"]["matchLabels"], selector);
        assert_eq!(
            vgr["spec"]["volumeReplicationClassName"].is_null(),
            external
        );
        assert_eq!(vgr["metadata"]["ownerReferences"][0]["name"], app);
    }
    assert_eq!(
        user.vgr(site).await?["spec"]["volumeGroupReplicationClassName"],
        "sc-global-5m"
    );
    Ok(())
}

async fn lists_what_is_stored(user: &CheckedUser, apps: &[App]) -> Result<()> {
    let mut groups = user.keys("west");
    groups.retain(|key| key.contains("VolumeGroupReplication"));
    let content = user
        .objects("east", "VolumeGroupReplicationContent", "")
        .list("")
        .await?
        .remove(0);
    let wanted = [
        "plain-ns/plain/v1alpha1.VolumeGroupReplication/plain-ns/vgr-plain-group-plain".to_owned(),
        format!(
            "plain-ns/plain/v1alpha1.VolumeGroupReplicationContent/{}",
            name_of(&content)
        ),
    ];
    assert_eq!(groups, wanted);

    let lists = user.objects("west", "ProtectedVolumeReplicationGroupList", "");
    for profile in ["s3-west", "nowhere"] {
        lists
            .create(
                json!({ "metadata": { "name": profile }, "spec": { "s3ProfileName": profile } }),
            )
            .await?;
    }
    let list = user
        .until(lists.clone(), "s3-west", |list| {
            list["status"]["sampleTime"].is_string()
        })
        .await?;
    let mut names = Vec::from_iter(apps.iter().map(|app| app.name.as_str()));
    names.sort_unstable();
    assert_eq!(
        Vec::from_iter(items(&list["status"]["items"]).map(name_of)),
        names
    );
    user.until(lists.clone(), "nowhere", |list| {
        text(&list["status"]["message"]).contains("s3StoreProfiles")
    })
    .await?;
    Ok(lists.delete("nowhere").await?)
}

/// The applications have failed over to west.
async fn returns_and_ends(user: &CheckedUser, apps: &[App]) -> Result<()> {
    user.fault("east up").await?;
    user.settled(apps, "FailedOver").await?;
    for left in user.objects("east", VR, "").list("").await? {
        let replications = user.objects("east", VR, namespace_of(&left));
        user.until(replications, name_of(&left), Value::is_null)
            .await?;
    }
    user.relocate(apps, "east").await?;
    apps.iter().for_each(|app| user.lost_nothing(app, "east"));
    user.disable(apps).await?;
    user.are_clean(&SITES).await?;
    user.are_released(apps, "east").await
}

async fn each_sort_of_placement_fails_over_returns_and_ends(transport: Transport) -> Result<()> {
    let user = registered(transport).await?;
    let elsewhere = |name: &str, namespace: &str| App {
        namespace: namespace.into(),
        destination: Some(format!("{name}-ns")),
        ..App::of(name, VOLUME)
    };
    let apps = [
        App {
            rule: true,
            ..App::of("ruled", VOLUME)
        },
        elsewhere("argo", "argocd"),
        elsewhere("found", "ramen-ops"),
    ];
    let [_, argo, found] = &apps;
    for app in &apps {
        user.deploy(app).await?;
    }
    let selector =
        json!({ "matchLabels": { "cluster.open-cluster-management.io/placement": "argo" } });
    let spec = json!({
        "generators": [{ "clusterDecisionResource": { "labelSelector": selector } }],
        "template": { "spec": { "destination": { "namespace": "argo-ns" } } },
    });
    user.objects("hub", "ApplicationSet", "argocd")
        .create(json!({ "metadata": { "name": "argo" }, "spec": spec }))
        .await?;
    let mut drpcs = apps.each_ref().map(App::drpc);
    drpcs[2]["spec"]["protectedNamespaces"] = json!(["found-ns"]);
    for drpc in &drpcs {
        user.apply("hub", drpc).await?;
    }
    user.settled(&apps, "Deployed").await?;
    assert!(user.vrg("west", argo).await?.is_object());
    let vrg = user.objects("east", VRG, "ramen-ops").get("found").await?;
    assert_eq!(vrg["status"]["protectedPVCs"][0]["namespace"], "found-ns");

    user.set_removal(found, Removal::Held).await?;
    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    user.fault("east up").await?;
    user.hears(
        found,
        "PeerReady",
        "False",
        &["Remove the application", "found-ns/found-0"],
    )
    .await?;
    assert_eq!(user.gauge("ramen_progression_state", found).await?, Some(1));
    user.set_removal(found, Removal::Prompt).await?;
    returns_and_ends(&user, &apps).await?;
    for app in &apps {
        let placement = user
            .objects("hub", app.placement_kind(), &app.namespace)
            .get(&app.name)
            .await?;
        assert_eq!(items(&placement["metadata"]["finalizers"]).len(), 0);
    }
    Ok(())
}

/// The test plays the person, by a placement that Ramen does not know of.
async fn without_a_placement_a_person_deploys_and_only_with_direct_access(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (registered(transport).await?, [App::global("app")]);
    let app = &apps[0];
    user.deploy(app).await?;
    let mut drpc = app.drpc();
    drpc["spec"]["placementRef"] = json!({ "kind": "" });
    user.apply("hub", &drpc).await?;
    if transport == Transport::Ocm {
        return user
            .hears(app, "Available", "False", &["spec.placementRef"])
            .await
            .map(drop);
    }
    user.settled(&apps, "Deployed").await?;

    user.fault("east down").await?;
    user.ask(app, "Failover", "west").await?;
    let drpc = user.progressed(app, "WaitOnUserToCleanUp").await?;
    assert_eq!(drpc["status"]["preferredDecision"]["clusterName"], "west");
    place(&user, app, &["east", "west"]).await?;
    user.runs(app, "west").await?;
    user.fault("east up").await?;
    user.hears(app, "PeerReady", "False", &["Remove the application"])
        .await?;
    place(&user, app, &["west"]).await?;
    user.settled(&apps, "FailedOver").await?;

    user.ask(app, "Relocate", "east").await?;
    user.hears(
        app,
        "Available",
        "False",
        &["Remove the application", "app-ns/app-0"],
    )
    .await?;
    place(&user, app, &[]).await?;
    user.settled(&apps, "Relocated").await?;
    place(&user, app, &["east"]).await?;
    user.runs(app, "east").await?;
    user.lost_nothing(app, "east");
    user.disable(&apps).await?;
    user.are_clean(&SITES).await
}

#[tokio::test(start_paused = true)]
async fn shared_storage_fails_over_only_after_a_fence() -> Result<()> {
    let user = registered_with(Options {
        transport: Transport::Ocm,
        metro: true,
        ..Options::default()
    })
    .await?;
    let apps = [App::of("app", METRO)];
    let (app, clusters) = (&apps[0], user.objects("hub", "DRCluster", ""));
    let fence = |state: &str| clusters.patch("east", json!({ "spec": { "clusterFence": state } }));
    user.protect(&apps).await?;
    assert!(user.vrg("east", app).await?["spec"]["sync"].is_object());
    assert!(user.objects("east", VR, "").list("").await?.is_empty());

    user.fault("east down").await?;
    user.ask(app, "Failover", "west").await?;
    // Without spec.cidrs nothing carries out this one, so it must not count.
    fence("Fenced").await?;
    user.until(clusters.clone(), "east", |cluster| {
        said(cluster, "Fenced")[1] == "FenceError"
    })
    .await?;
    pass(20).await;
    let drpc = user
        .hears(
            app,
            "Available",
            "False",
            &["current home cluster east is not fenced"],
        )
        .await?;
    assert_eq!(drpc["status"]["progression"], "WaitForFencing");
    fence("ManuallyFenced").await?;
    user.fail_over(&apps, "west").await?;
    user.lost_nothing(app, "west");

    user.fault("east up").await?;
    user.progressed(app, "Completed").await?;
    user.hears(app, "Protected", "False", &["east is fenced"])
        .await?;
    user.ask(app, "Relocate", "east").await?;
    user.hears(
        app,
        "Available",
        "False",
        &["east is fenced", "ManuallyUnfenced"],
    )
    .await?;
    assert_eq!(user.places(app), ["west"]);
    fence("ManuallyUnfenced").await?;
    user.relocate(&apps, "east").await?;
    user.lost_nothing(app, "east");
    user.disable(&apps).await?;
    user.are_clean(&SITES).await?;
    user.are_released(&apps, "east").await
}
