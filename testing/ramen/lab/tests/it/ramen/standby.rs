//! What the hub prepares and checks on the standby, and what it leaves behind.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::lab::namespace;
use farshore_lab::objects::{annotation, has_finalizer, label, name_of, text};
use farshore_lab::scenario::engine;
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, PVC, SITES, Transport, VRG};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(
    namespaces_are_copied_when_added_and_released_when_removed,
    only_a_namespace_that_ramen_has_created_gets_its_label,
);

fn claim(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": PVC, "metadata": { "name": name, "namespace": namespace, "labels": { "app": "shop" } },
        "spec": { "storageClassName": VOLUME, "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    })
}

/// No ManifestWork or view has one of these words in its name.
async fn has_no_carriers(user: &CheckedUser, words: &[&str]) -> Result<()> {
    if user.ramen.options.transport == Transport::Direct {
        return Ok(());
    }
    pass(3).await;
    for kind in ["ManifestWork", "ManagedClusterView"] {
        let mut left = user.objects("hub", kind, "").list("").await?;
        left.retain(|one| words.iter().any(|word| name_of(one).contains(word)));
        assert!(left.is_empty(), "{left:?}");
    }
    Ok(())
}

async fn only_a_namespace_that_ramen_has_created_gets_its_label(
    transport: Transport,
) -> Result<()> {
    let user = registered(transport).await?;
    let apps = ["new", "prepared"].map(|name| App::of(name, VOLUME));
    user.apply("west", &namespace(&apps[1].namespace)).await?;
    user.protect(&apps).await?;
    let on_west = user.objects("west", "Namespace", "");
    for (app, expected) in apps.iter().zip(["true", ""]) {
        let found = on_west.get(&app.namespace).await?;
        assert_eq!(
            label(&found, "ramendr.openshift.io/created-by-ramen"),
            expected
        );
    }
    Ok(())
}

async fn namespaces_are_copied_when_added_and_released_when_removed(
    transport: Transport,
) -> Result<()> {
    let user = registered(transport).await?;
    let mut app = App::of("shop", VOLUME);
    app.namespace = "ramen-ops".into();
    let apps = std::slice::from_ref(&app);
    for name in ["shop", "stock", "spare"] {
        let mut source = namespace(name);
        source["metadata"]["labels"] = json!({ "team": "a" });
        source["metadata"]["annotations"] =
            json!({ "note": name, "openshift.io/sa.scc.mcs": "s0:c1" });
        user.apply_each("east", &[source, claim(name, "data")])
            .await?;
    }
    let (mut placement, mut drpc) = (app.placement(false), app.drpc());
    placement["metadata"]["annotations"] = json!({ SCHEDULING: "true" });
    drpc["spec"]["protectedNamespaces"] = json!(["shop", "spare"]);
    user.apply_each("hub", &[namespace("ramen-ops"), placement, drpc])
        .await?;
    user.settled(apps, "Deployed").await?;

    user.change(&app, json!({ "protectedNamespaces": ["shop", "stock"] }))
        .await?;
    user.settled(apps, "Deployed").await?;
    let copies = user.objects("west", "Namespace", "");
    let copy = |copy: &Value| annotation(copy, "note") == "stock";
    let copy = user.until(copies.clone(), "stock", copy).await?;
    assert_eq!(label(&copy, "team"), "a");
    assert_eq!(annotation(&copy, "openshift.io/sa.scc.mcs"), "");
    let relabel = json!({ "metadata": { "labels": { "team": "b" } } });
    user.objects("east", "Namespace", "")
        .patch("stock", relabel)
        .await?;
    user.until(copies.clone(), "stock", |copy| label(copy, "team") == "b")
        .await?;
    user.hears(&app, "RemovedPVCsKept", "True", &["spare/data"])
        .await?;
    let kept = user.objects("east", PVC, "spare").get("data").await?;
    let volume = text(&kept["spec"]["volumeName"]);
    user.annotate(&app, "ramendr.openshift.io/discard-volumes", volume)
        .await?;
    let released = |claim: &Value| claim.is_object() && !has_finalizer(claim, PVC_FINALIZER);
    user.until(user.objects("east", PVC, "spare"), "data", released)
        .await?;
    has_no_carriers(&user, &["spare"]).await?;

    // This lab has no Velero.
    user.change(&app, json!({ "kubeObjectProtection": {} }))
        .await?;
    user.hears(&app, "Protected", "False", &["kubeObjectProtection"])
        .await?;
    user.change(&app, json!({ "kubeObjectProtection": null }))
        .await?;
    user.settled(apps, "Deployed").await?;

    user.fault("east down").await?;
    user.ask(&app, "Failover", "west").await?;
    user.hears(&app, "Available", "True", &["Completed"])
        .await?;
    for name in ["shop", "stock"] {
        let restored = user.objects("west", PVC, name).get("data").await?;
        assert_eq!(restored["status"]["phase"], "Bound");
    }
    user.fault("east up").await?;
    user.hears(&app, "PeerReady", "True", &[]).await?;
    user.disable(apps).await?;
    user.are_clean(&SITES).await?;
    assert!(copies.get("spare").await?.is_object());
    has_no_carriers(&user, &["shop", "stock"]).await
}

#[tokio::test(start_paused = true)]
async fn a_target_that_cannot_take_the_application_is_named_before_anything_stops() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, [App::of("shop", VOLUME)]);
    let app = &apps[0];
    user.protect(&apps).await?;
    let starts = user.ramen.array.starts(0).len();
    let is_held = async |action, words: &[&str]| {
        user.ask(app, action, "west").await?;
        user.hears(app, "Available", "False", words).await?;
        user.hears(app, "Protected", "False", &words[1..]).await?;
        user.change(app, json!({ "action": null })).await.map(drop)
    };

    user.apply("west", &claim(&app.namespace, "stranger"))
        .await?;
    user.hears(app, "Protected", "False", &["stranger"]).await?;
    is_held("Failover", &["cannot start", "stranger"]).await?;
    is_held("Relocate", &["cannot start", "stranger"]).await?;
    let claims = user.objects("west", PVC, &app.namespace);
    assert!(!has_finalizer(
        &claims.get("stranger").await?,
        PVC_FINALIZER
    ));
    claims.delete("stranger").await?;
    user.settled(&apps, "Deployed").await?;

    user.ramen.array.set_link(false);
    user.hears(app, "Protected", "False", &["shop-0"]).await?;
    is_held("Relocate", &["cannot start", "shop-0"]).await?;
    user.ramen.array.set_link(true);
    user.settled(&apps, "Deployed").await?;

    user.set_operator("west", false).await?;
    is_held("Relocate", &["Checking that west", "has not confirmed"]).await?;
    user.set_operator("west", true).await?;
    user.settled(&apps, "Deployed").await?;

    let roles = user.objects("west", "ClusterRole", "");
    let rules = json!({ "rules": roles.get("ramen-work-agent").await?["rules"] });
    let mut read_only = rules.clone();
    read_only["rules"][0]["verbs"] = json!(["get", "list", "watch"]);
    roles.patch("ramen-work-agent", read_only).await?;
    pass(2).await;
    let refusal = ["cannot start", "ManifestWork west/shop-", "forbidden"];
    is_held("Relocate", &refusal).await?;
    assert_eq!(user.ramen.array.starts(0).len(), starts);
    assert_eq!(user.places(app), ["east"]);

    user.ask(app, "Failover", "west").await?;
    user.hears(app, "Available", "False", &refusal[1..]).await?;
    roles.patch("ramen-work-agent", rules).await?;
    user.settled(&apps, "FailedOver").await
}

#[tokio::test(start_paused = true)]
async fn a_late_application_set_and_a_placement_without_a_kind_are_found() -> Result<()> {
    for transport in [Transport::Ocm, Transport::Direct] {
        let user = registered(transport).await?;
        let mut app = App::of("shop", VOLUME);
        (app.namespace, app.destination) = ("gitops".into(), Some("shop".into()));
        let apps = std::slice::from_ref(&app);
        user.deploy(&app).await?;
        let mut drpc = app.drpc();
        drpc["spec"]["placementRef"] = json!({ "name": "shop" });
        user.apply("hub", &drpc).await?;
        user.hears(&app, "Protected", "False", &["ApplicationSet"])
            .await?;

        let labels = json!({ "cluster.open-cluster-management.io/placement": "shop" });
        let spec = json!({
            "generators": [{ "clusterDecisionResource": { "configMapRef": "ocm", "labelSelector": { "matchLabels": labels } } }],
            "template": { "metadata": {}, "spec": { "project": "default", "destination": { "namespace": "shop" } } },
        });
        user.objects("hub", "ApplicationSet", "gitops")
            .create(json!({ "metadata": { "name": "shop" }, "spec": spec }))
            .await?;
        user.settled(apps, "Deployed").await?;
        for site in SITES {
            assert!(user.objects(site, VRG, "gitops").list("").await?.is_empty());
        }
        has_no_carriers(&user, &["gitops"]).await?;
        user.fail_over(apps, "west").await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_target_cannot_be_promoted_returns_by_itself() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, pair());
    user.protect_group(&apps).await?;
    // The default of the real agent, which would only make a run in real time long.
    let interval = engine().is_virtual().then_some(Duration::from_secs(30));
    user.ramen.set(|knobs| knobs.view_interval = interval);
    user.ramen.set_vendor("west", |vendor| {
        // Without conditions, a failure cannot be told from a slow promotion.
        vendor.conditions = Some(true);
        vendor.fail_promote = Some("no licence".into());
    });
    user.ask_all(&apps, "Relocate", "west").await?;
    user.progressed(&apps[0], "WaitForReadiness").await?;
    let views = user.objects("hub", "ManagedClusterView", "west");
    let view = views.get("app-1-app-1-ns-vrg-mcv").await?;
    assert_eq!(view["spec"]["scope"]["updateIntervalSeconds"], 2);
    user.hears(&apps[0], "RolledBack", "True", &[]).await?;
    for app in &apps {
        user.hears(app, "Available", "False", &["back on east", "rolled back"])
            .await?;
        user.runs(app, "east").await?;
        user.lost_nothing(app, "east");
    }
    Ok(())
}
