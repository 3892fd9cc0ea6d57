//! What the sites keep of the hub, and a hub that another has replaced.

use anyhow::Result;
use farshore_lab::objects::{items, name_of};
use farshore_lab::wait::eventually;
use farshore_ramen_api::hub_copy::{EPOCH, HubCopy, SUPERSEDED};
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, BUCKET, NAMESPACE, SITES, Transport};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(
    each_site_has_a_copy_that_follows_a_failover_and_a_deletion,
    each_store_has_the_copies_while_an_application_is_protected,
    an_old_hub_that_returns_moves_nothing_once_one_site_has_seen_a_newer_one,
);

async fn until_copy(
    user: &CheckedUser,
    site: &str,
    wanted: impl Fn(&HubCopy) -> bool + Send + Sync,
) -> Result<HubCopy> {
    let configs = user.objects(site, "DRClusterConfig", "");
    let is_wanted = |config: &Value| HubCopy::of(config).is_some_and(|copy| wanted(&copy));
    Ok(HubCopy::of(&user.until(configs, site, is_wanted).await?).unwrap())
}

fn is_placed_on(copy: &HubCopy, site: &str) -> bool {
    copy.applications.iter().any(|it| {
        let status = &it.drpc["status"];
        status["primary"]["cluster"] == site
            && status["resourceConditions"]["resourceMeta"]["protectedpvcs"] == json!(["shop-0"])
            && items(&it.decision["status"]["decisions"]).any(|it| it["clusterName"] == site)
    })
}

async fn each_site_has_a_copy_that_follows_a_failover_and_a_deletion(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (registered(transport).await?, [App::of("shop", VOLUME)]);
    user.protect(&apps).await?;
    let secrets = user.objects("hub", "Secret", NAMESPACE).list("").await?;
    let values = secrets.iter().filter_map(|it| it["data"].as_object());
    let values = Vec::from_iter(values.flat_map(|data| data.values().filter_map(Value::as_str)));
    for site in SITES {
        let copy = until_copy(&user, site, |copy| is_placed_on(copy, "east")).await?;
        assert_eq!(Vec::from_iter(copy.clusters.iter().map(name_of)), SITES);
        assert!(copy.policies[0]["status"]["async"]["peerClasses"][0].is_object());
        assert_eq!(items(&copy.values["config"]["s3StoreProfiles"]).len(), 2);
        let whole = json!(copy).to_string();
        assert!(!values.is_empty() && values.iter().all(|value| !whole.contains(value)));
    }

    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    until_copy(&user, "west", |copy| is_placed_on(copy, "west")).await?;
    user.fault("east up").await?;
    user.settled(&apps, "FailedOver").await?;
    until_copy(&user, "east", |copy| is_placed_on(copy, "west")).await?;

    user.disable(&apps).await?;
    for site in SITES {
        until_copy(&user, site, |copy| copy.applications.is_empty()).await?;
    }
    Ok(())
}

async fn each_store_has_the_copies_while_an_application_is_protected(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (registered(transport).await?, [App::of("shop", VOLUME)]);
    user.protect(&apps).await?;
    let stored = |store: &str, site: &str| -> Option<Value> {
        let key = format!("_hub/{site}/drclusterconfig.json");
        serde_json::from_slice(&user.ramen.store(store).object(BUCKET, &key)?).ok()
    };
    let until_stored = |store: &'static str, site: &'static str, primary: &'static str| {
        eventually("the stored copy", move || async move {
            let is_new = |it: &Value| HubCopy::of(it).is_some_and(|it| is_placed_on(&it, primary));
            Ok(stored(store, site).filter(is_new))
        })
    };
    for store in SITES {
        for site in SITES {
            until_stored(store, site, "east").await?;
        }
    }

    // A lost store delays no other, and gets the copy when it returns.
    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    until_stored("west", "west", "west").await?;
    user.fault("east up").await?;
    user.settled(&apps, "FailedOver").await?;
    let manifest = until_stored("east", "west", "west").await?;

    // As the manual has it, for a site that has lost its DRClusterConfig.
    let configs = user.objects("west", "DRClusterConfig", "");
    let mut trial = manifest.clone();
    trial["metadata"]["name"] = "restored".into();
    let restored = configs.create_dry_run(trial).await?;
    assert_eq!(HubCopy::of(&restored), HubCopy::of(&manifest));

    user.disable(&apps).await?;
    eventually("empty stores", || async {
        let is_empty = |site: &&str| user.ramen.store(site).keys(BUCKET, "").is_empty();
        Ok(SITES.iter().all(is_empty).then_some(()))
    })
    .await
}

async fn an_old_hub_that_returns_moves_nothing_once_one_site_has_seen_a_newer_one(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (registered(transport).await?, [App::of("shop", VOLUME)]);
    let app = &apps[0];
    user.protect(&apps).await?;
    let asked_of_sites = async || -> Result<[Value; 2]> {
        let vrgs = [user.vrg("east", app).await?, user.vrg("west", app).await?];
        Ok(vrgs.map(|vrg| json!([vrg["spec"], vrg["metadata"]["deletionTimestamp"]])))
    };
    let before = asked_of_sites().await?;

    user.set_operator("hub", false).await?;
    let epoch = json!({ "metadata": { "annotations": { EPOCH: "7" } } });
    let configs = user.objects("west", "DRClusterConfig", "");
    configs.patch("west", epoch.clone()).await?;
    user.ask(app, "Relocate", "west").await?;
    pass(10).await;
    user.set_operator("hub", true).await?;
    let why = "a newer hub has taken cluster west over (epoch 7; this hub has 0)";
    let drpc = user.hears(app, "Available", "False", &[why]).await?;
    assert_eq!(said(&drpc, "Available")[1], SUPERSEDED);
    let clusters = user.objects("hub", "DRCluster", "");
    for site in SITES {
        let reports = |cluster: &Value| said(cluster, "Validated")[1] == SUPERSEDED;
        user.until(clusters.clone(), site, reports).await?;
    }

    // It remembers that when it can no longer read the site.
    user.fault("west down").await?;
    user.fault("restart ramen-hub").await?;
    user.ask(app, "Failover", "east").await?;
    pass(90).await;
    user.fault("west up").await?;
    user.begin_disable(app, false).await?;
    pass(90).await;
    assert_eq!(asked_of_sites().await?, before);
    assert_eq!(user.placed(app).await?, ["east"]);
    assert_eq!(user.places(app), ["east"]);

    clusters.patch("west", epoch).await?;
    user.until_drpc(app, Value::is_null).await.map(drop)
}
