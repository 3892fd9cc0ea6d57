//! Mistakes are refused or named, and harm nothing that runs.

use anyhow::Result;
use farshore_lab::objects::condition;
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, DRPC, SITES, Transport};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass, simulators};

on_both_transports!(each_mistake_is_named_and_moves_nothing);

async fn each_mistake_is_named_and_moves_nothing(transport: Transport) -> Result<()> {
    let (user, apps) = (registered(transport).await?, [App::of("app", VOLUME)]);
    let app = &apps[0];
    user.protect(&apps).await?;
    let before = user.vrg("east", app).await?;
    Box::pin(the_api_server_refuses(&user)).await?;
    Box::pin(a_wrong_drpc_gets_no_vrg(&user)).await?;
    Box::pin(a_wrong_action_does_not_begin(&user, app)).await?;
    Box::pin(a_wrong_vrg_does_nothing(&user)).await?;
    user.settled(&apps, "Deployed").await?;
    assert_eq!(
        user.vrg("east", app).await?["metadata"]["generation"],
        before["metadata"]["generation"]
    );
    assert_eq!(user.ramen.array.starts(0).len(), 1);
    Ok(())
}

async fn the_api_server_refuses(user: &CheckedUser) -> Result<()> {
    let selector = json!({ "matchLabels": { "other": "yes" } });
    for (kind, name, field, value, message) in [
        (
            DRPC,
            "app",
            "placementRef",
            json!({ "name": "other" }),
            "placementRef is immutable",
        ),
        (
            DRPC,
            "app",
            "drPolicyRef",
            json!({ "name": "policy-0m" }),
            "drPolicyRef is immutable",
        ),
        (
            DRPC,
            "app",
            "pvcSelector",
            selector.clone(),
            "pvcSelector is immutable",
        ),
        (DRPC, "app", "action", json!("Restart"), "Unsupported value"),
        (
            "DRPolicy",
            "policy-5m",
            "schedulingInterval",
            json!("1m"),
            "schedulingInterval is immutable",
        ),
        (
            "DRPolicy",
            "policy-5m",
            "schedulingInterval",
            json!("5s"),
            "must be whole minutes",
        ),
        (
            "DRPolicy",
            "policy-5m",
            "drClusters",
            json!(["west", "east"]),
            "drClusters is immutable",
        ),
        (
            "DRPolicy",
            "policy-5m",
            "drClusters",
            json!(["east"]),
            "drClusters requires a list of 2 clusters",
        ),
        (
            "DRPolicy",
            "policy-5m",
            "replicationClassSelector",
            selector.clone(),
            "replicationClassSelector is immutable",
        ),
        (
            "DRPolicy",
            "policy-5m",
            "volumeSnapshotClassSelector",
            selector,
            "volumeSnapshotClassSelector is immutable",
        ),
        (
            "DRCluster",
            "east",
            "s3ProfileName",
            json!("s3-west"),
            "s3ProfileName is immutable",
        ),
    ] {
        let answer = user
            .objects("hub", kind, "app-ns")
            .patch(name, json!({ "spec": { field: value } }))
            .await;
        let refusal = answer.expect_err(message).to_string();
        assert!(refusal.contains(message), "{refusal}");
    }
    Ok(())
}

async fn a_wrong_drpc_gets_no_vrg(user: &CheckedUser) -> Result<()> {
    let policies = user.objects("hub", "DRPolicy", "");
    policies.create(json!({ "metadata": { "name": "policy-7m" }, "spec": { "drClusters": SITES, "schedulingInterval": "7m" } })).await?;
    let policy = user
        .until(policies, "policy-7m", |policy| {
            tells(policy, "Validated", "False", &["No peer class", "7m"])
        })
        .await?;
    assert!(policy["status"]["drType"].is_null(), "it is never guessed");

    for (name, spec, told) in [
        (
            "missing",
            json!({ "placementRef": { "kind": "Placement", "name": "none" } }),
            "no such Placement",
        ),
        (
            "taken",
            json!({ "placementRef": { "kind": "Placement", "name": "app" } }),
            "belongs to DRPC app",
        ),
        (
            "foreign",
            json!({ "placementRef": { "kind": "Placement", "name": "app", "namespace": "default" } }),
            "spec.placementRef.namespace",
        ),
        (
            "no-policy",
            json!({ "drPolicyRef": { "name": "none" } }),
            "does not exist",
        ),
        (
            "no-peers",
            json!({ "drPolicyRef": { "name": "policy-7m" } }),
            "policy-7m is not Validated",
        ),
        (
            "greedy",
            json!({ "protectedNamespaces": ["kube-system"] }),
            "ops namespace",
        ),
        ("nowhere", json!({ "preferredCluster": "north" }), "north"),
    ] {
        let app = App {
            namespace: "app-ns".into(),
            ..App::of(name, VOLUME)
        };
        user.declare(&app, false).await?;
        let mut drpc = app.drpc();
        drpc["spec"] = farshore_chart::merged(&drpc["spec"], &spec);
        user.apply("hub", &drpc).await?;
        user.hears(&app, "Available", "False", &[told]).await?;
        assert!(user.vrg("east", &app).await?.is_null(), "{name}");
        user.disable(&[app]).await?;
    }
    Ok(())
}

async fn a_wrong_action_does_not_begin(user: &CheckedUser, app: &App) -> Result<()> {
    for (spec, told) in [
        (
            json!({ "action": "Failover" }),
            "missing value for spec.failoverCluster",
        ),
        (
            json!({ "failoverCluster": "north" }),
            "the DRPolicy has east, west",
        ),
        (
            json!({ "failoverCluster": "west", "dryRun": true }),
            "spec.dryRun is not supported",
        ),
    ] {
        user.change(app, spec).await?;
        user.hears(app, "Available", "False", &[told]).await?;
    }
    pass(20).await;
    assert_eq!(asked(&user.vrg("west", app).await?), "secondary");

    // While the placement is not Ramen's the peer is not looked at, and its condition must not claim otherwise.
    let placements = user.objects("hub", "Placement", &app.namespace);
    let annotate = |value: Value| {
        placements.patch(
            &app.name,
            json!({ "metadata": { "annotations": { SCHEDULING: value } } }),
        )
    };
    annotate(json!(null)).await?;
    let why = ["must be disabled in order for Ramen to be the scheduler"];
    let old = user.hears(app, "Available", "False", &why).await?;
    user.change(app, json!({ "action": null, "dryRun": null }))
        .await?;
    let new = user.hears(app, "Available", "False", &why).await?;
    assert_eq!(
        condition(&new, "PeerReady")["observedGeneration"],
        old["metadata"]["generation"]
    );
    annotate(json!("true")).await?;
    Ok(())
}

async fn a_wrong_vrg_does_nothing(user: &CheckedUser) -> Result<()> {
    let app = App {
        namespace: "default".into(),
        ..App::global("wrong")
    };
    for (state, told) in [
        ("Primary", "state is invalid"),
        ("primary", "mode is invalid"),
    ] {
        user.apply("east", &simulators::vrg(&app, state)).await?;
        let vrg = user
            .hears_on("east", &app, "DataReady", "False", &[told])
            .await?;
        assert_eq!(said(&vrg, "DataReady")[1], "Error");
        assert_eq!(
            said(&vrg, "DataProtected")[..2],
            ["Unknown", "Initializing"]
        );
    }
    Ok(())
}
