//! Moves that are called off, and disasters that come in pairs.

use anyhow::Result;
use farshore_lab::objects::annotation;
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, BUCKET, PVC, Removal, SITES, Transport};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};
use farshore_lab::scenario::engine;

on_both_transports!(
    a_relocation_can_be_called_off_at_each_stage_and_loses_nothing,
    protection_ends_with_a_dead_cluster_once_that_is_given_up,
);

const ACCEPT: &str = "ramendr.openshift.io/accept-data-loss";

/// Where a relocation from east to west is held.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Preparing,
    Storing,
    Stopping,
    Demoting,
    Promoting,
}

impl Stage {
    fn progression(self) -> &'static str {
        match self {
            Self::Preparing | Self::Storing => "PreparingFinalSync",
            Self::Stopping | Self::Demoting => "EnsuringVolumesAreSecondary",
            Self::Promoting => "WaitForReadiness",
        }
    }

    async fn hold(self, user: &CheckedUser, apps: &[App], held: bool) -> Result<()> {
        match self {
            Self::Preparing => user.set_operator("east", !held).await?,
            Self::Storing => user.ramen.set_store("west", !held),
            Self::Stopping => {
                for app in apps {
                    user.set_removal(app, if held { Removal::Held } else { Removal::Prompt })
                        .await?;
                }
            }
            Self::Demoting => user.ramen.set_vendor("east", |vendor| vendor.paused = held),
            Self::Promoting => user.ramen.set_vendor("west", |vendor| {
                vendor.fail_promote = held.then(|| "no licence".into())
            }),
        }
        Ok(())
    }
}

async fn a_relocation_can_be_called_off_at_each_stage_and_loses_nothing(
    transport: Transport,
) -> Result<()> {
    let user = registered(transport).await?;
    let apps = [
        App::global("app-1"),
        App::global("app-2"),
        App::of("volume", VOLUME),
    ];
    user.protect(&apps).await?;
    let handles = apps.each_ref().map(|app| user.handle(app));

    for stage in [
        Stage::Preparing,
        Stage::Storing,
        Stage::Stopping,
        Stage::Demoting,
        Stage::Promoting,
    ] {
        println!("{stage:?}");
        let written = apps
            .each_ref()
            .map(|app| user.records("east", app).unwrap());
        stage.hold(&user, &apps, true).await?;
        user.ask_all(&apps, "Relocate", "west").await?;
        for app in &apps {
            user.progressed(app, stage.progression()).await?;
        }
        pass(10).await;
        if stage == Stage::Promoting {
            user.hears(
                &apps[0],
                "Available",
                "False",
                &["app-1-ns/app-1-0", "no licence"],
            )
            .await?;
        }
        if stage == Stage::Storing {
            user.hears(&apps[2], "Available", "False", &["s3-west"])
                .await?;
            assert_eq!(apps.each_ref().map(|app| user.places(app)), [["east"]; 3]);
        }

        if [Stage::Stopping, Stage::Promoting].contains(&stage) {
            // One member's word is enough for its group.
            for app in &apps[1..] {
                user.change(app, json!({ "action": null })).await?;
            }
        } else {
            user.ask_all(&apps, "Relocate", "east").await?;
        }
        pass(5).await;
        stage.hold(&user, &apps, false).await?;
        for app in &apps {
            user.runs(app, "east").await?;
        }
        for app in apps.iter().filter(|_| stage == Stage::Promoting) {
            // They were restored there, and no GitOps knows of them.
            user.delete_leftover(app, "west").await?;
        }
        user.relocate(&apps, "east").await?;
        for (app, written) in apps.iter().zip(written) {
            assert_eq!(user.places(app), ["east"], "{stage:?}");
            assert_eq!(
                written.missing_in(&user.records("east", app).unwrap()),
                0,
                "{stage:?}"
            );
        }
        assert_eq!(
            apps.each_ref().map(|app| user.handle(app)),
            handles,
            "{stage:?}"
        );
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_pvc_that_gitops_removes_late_and_creates_again_gets_its_volume_back() -> Result<()> {
    let user = registered(Transport::Direct).await?;
    let apps = [App::global("app-1"), App::of("volume", VOLUME)];
    user.protect(&apps).await?;
    let handles = apps.each_ref().map(|app| user.handle(app));
    Stage::Stopping.hold(&user, &apps, true).await?;
    user.ask_all(&apps, "Relocate", "west").await?;
    for app in &apps {
        user.progressed(app, Stage::Stopping.progression()).await?;
    }
    user.relocate(&apps, "east").await?;

    // GitOps is faster than the operator.
    user.fault("wire latency --process ramen-dr-cluster --delay 200ms --for 1h")
        .await?;
    for app in &apps {
        let (claims, name) = (
            user.objects("east", PVC, &app.namespace),
            format!("{}-0", app.name),
        );
        let old = claims.get(&name).await?;
        claims.delete(&name).await?;
        let deployments = user.objects("east", "Deployment", &app.namespace);
        deployments.delete(&app.name).await?;
        let replaced = |new: &Value| uid(new) != uid(&old) && new["status"]["phase"] == "Bound";
        let new = user.until(claims, &name, replaced).await?;
        assert_eq!(new["spec"]["volumeName"], old["spec"]["volumeName"]);
    }
    user.fault("wire heal").await?;
    user.settled(&apps, "Relocated").await?;
    assert_eq!(apps.each_ref().map(|app| user.handle(app)), handles);
    Stage::Stopping.hold(&user, &apps, false).await?;
    user.relocate(&apps, "west").await
}

#[tokio::test(start_paused = true)]
async fn a_former_primary_that_was_never_demoted_is_a_target_only_by_consent() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, pair());
    let [one, two] = &apps;
    user.protect_group(&apps).await?;
    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    pass(5).await;
    user.fault("west down").await?;
    user.hears(one, "Available", "Unknown", &["west"]).await?;
    user.fault("east up").await?;

    user.ask_all(&apps, "Failover", "east").await?;
    let refusal = [
        "not a valid Secondary target",
        "writes on west",
        "accept-data-loss=east",
    ];
    user.hears(one, "Available", "False", &refusal).await?;
    user.annotate(one, ACCEPT, "east").await?;
    user.until_drpc(one, |drpc| annotation(drpc, ACCEPT).is_empty())
        .await?;
    user.hears(two, "Available", "False", &refusal).await?;
    assert_eq!(user.placed(one).await?[0], "east");

    user.annotate(two, ACCEPT, "east").await?;
    user.fail_over(&apps, "east").await?;
    user.fault("west up").await?;
    user.settled(&apps, "FailedOver").await?;
    assert_eq!(user.places(one), ["east"]);
    Ok(())
}

fn empty(user: &CheckedUser, site: &str) {
    user.keys(site)
        .iter()
        .for_each(|key| user.ramen.store(site).remove(BUCKET, key));
}

#[tokio::test(start_paused = true)]
async fn no_application_is_started_without_what_the_stores_held_in_virtual_time() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, [App::global("app")]);
    let app = &apps[0];
    user.protect_group(&apps).await?;
    let keys = user.keys("west");

    SITES.iter().for_each(|site| empty(&user, site));
    user.ask(app, "Failover", "west").await?;
    user.hears(app, "Available", "False", &["app-0", "in no S3 store"])
        .await?;
    pass(20).await;
    assert_eq!(user.places(app), ["east"]);
    user.fail_over(&apps, "east").await?;
    user.settled(&apps, "FailedOver").await?;
    assert_eq!(
        SITES.map(|site| user.keys(site)),
        [keys.clone(), keys.clone()]
    );

    user.fault("east down").await?;
    empty(&user, "west");
    user.ask(app, "Failover", "west").await?;
    user.hears(app, "Available", "False", &["s3-east", "cannot be read"])
        .await?;
    pass(620).await;
    assert!(user.objects("west", PVC, "").list("").await?.is_empty());
    if engine().is_virtual() {
        user.hears(app, "Stalled", "True", &[]).await?;
        assert_eq!(user.gauge("ramen_action_stalled", app).await?, Some(1));
    }
    user.ramen.store("east").set_down(false);
    user.until_vrg("west", app, |vrg| vrg["status"]["state"] == "Primary")
        .await?;
    promptly(
        "a hub that has waited long",
        user.until_drpc(app, |drpc| tells(drpc, "Available", "True", &[])),
    )
    .await?;
    user.runs(app, "west").await?;
    user.hears(app, "Protected", "Unknown", &["replica is unknown", "east"])
        .await?;
    assert_eq!(user.keys("west"), keys);
    Ok(())
}

async fn protection_ends_with_a_dead_cluster_once_that_is_given_up(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (
        registered(transport).await?,
        [App::global("global"), App::of("volume", VOLUME)],
    );
    user.protect(&apps).await?;
    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    // At 0m the storage does not report its link, so the lost store is the first cause.
    for (app, cause) in apps.iter().zip(["s3-east", "is not replicating"]) {
        user.hears(app, "Protected", "False", &[cause]).await?;
        user.begin_disable(app, false).await?;
        user.hears(
            app,
            "Available",
            "False",
            &["kubectl delete drcluster east --wait=false"],
        )
        .await?;
    }
    let clusters = user.objects("hub", "DRCluster", "");
    clusters.delete("east").await?;
    user.disable(&apps).await?;
    user.are_clean(&["west"]).await?;
    user.are_released(&apps, "west").await?;
    for app in &apps {
        assert_eq!(user.placed(app).await?, ["west"]);
    }
    for policy in ["policy-0m", "policy-5m"] {
        user.objects("hub", "DRPolicy", "").delete(policy).await?;
    }
    user.until(clusters, "east", Value::is_null).await.map(drop)
}
