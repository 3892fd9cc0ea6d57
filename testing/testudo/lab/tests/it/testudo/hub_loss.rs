//! What the sites and the bucket keep of the hub, and a hub that a newer one has replaced.

use farshore_lab::objects::{items, name_of, text};
use farshore_testudo_lab::{BUCKET, SITES};
use serde_json::Value;

use super::*;

const INDEX: &str = "testudo-hub-index";
const SHOP: &str = "testudo-hub-instance-shop";
const EPOCH: &str = "testudo.softcdata.com/hub-epoch";

/// A site's copy, which the bucket must have too. Null if there is none.
async fn copy(user: &User, site: &str, name: &str) -> Result<Value> {
    let map = user.objects(site, "ConfigMap", "velero").get(name).await?;
    let key = format!("_hub/{site}/{name}.json");
    let stored = user.testudo.store.object(BUCKET, &key);
    let stored: Value = serde_json::from_slice(stored.as_deref().unwrap_or(b"null"))?;
    assert_eq!(stored["data"], map["data"], "{key}");
    let copy = map["data"]["copy"].as_str().unwrap_or("null");
    Ok(serde_json::from_str(copy)?)
}

#[tokio::test(start_paused = true)]
async fn each_site_and_the_bucket_have_the_objects_and_roles_and_no_credential() -> Result<()> {
    let user = protected_shop().await?;
    let inline = json!({"accessKey": "inline-key", "secretKey": "inline-key"});
    user.change("StorageRepository", "lab", inline).await?;
    user.change("Cluster", "east", json!({"token": "inline-key"}))
        .await?;
    pass(20).await;
    for site in SITES {
        let index = copy(&user, site, INDEX).await?;
        assert_eq!(
            Vec::from_iter(items(&index["objects"]).map(name_of)).join(" "),
            "east west lab data-every-minute resources-every-minute east-west"
        );
        assert!(!index.to_string().contains("inline-key"), "{index}");
        assert_eq!(index["image"]["registry"], "farshore");
        let shop = copy(&user, site, SHOP).await?;
        assert_eq!(shop["instance"]["status"]["primaryCluster"], "east");
        for sync in [0, 1] {
            let run = &shop["syncs"][sync]["status"]["lastSuccess"];
            assert_eq!(run["targetCluster"], "west");
        }
        assert!(text(&shop["replicas"]).contains("web"), "{shop}");
    }

    user.operate("shop", "failover", json!({})).await?;
    pass(20).await;
    for site in SITES {
        let status = &copy(&user, site, SHOP).await?["instance"]["status"];
        assert_eq!(status["primaryCluster"], "west");
        assert_eq!(status["standbyLock"], "FormerPrimary");
    }

    user.delete("DisasterInstance", "shop").await?;
    pass(20).await;
    for site in SITES {
        assert!(copy(&user, site, SHOP).await?.is_null());
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_site_that_a_newer_hub_has_claimed_refuses_this_one() -> Result<()> {
    let user = protected_shop().await?;
    pass(20).await;
    let claim = json!({"metadata": {"name": "testudo-hub-claim", "annotations": {EPOCH: "5"}}});
    let maps = user.objects("west", "ConfigMap", "velero");
    maps.create(claim).await?;
    pass(11).await;

    let server = &user.lab.cluster("west").server;
    let mark = server.mark();
    let forced = user
        .begin("shop", "failover", json!({"force": true}))
        .await?;
    assert_eq!(user.ended(&forced).await?["state"], "Failed");
    let status = user
        .until("Cluster", "west", |s| s["reason"] == "HubSuperseded")
        .await?;
    assert!(text(&status["message"]).contains("newer hub"), "{status}");
    assert_eq!(
        user.sync("DataSync", "dr-ds-shop").await?["state"],
        "Failed"
    );
    let mut writes = server.writes_since(mark);
    writes.retain(|write| write.user.ends_with(":testudo"));
    // A review of permissions is a POST that stores nothing.
    writes.retain(|write| !write.resource.starts_with("selfsubject"));
    assert_eq!(writes, []);
    assert_eq!(user.places("shop"), ["east"]);

    let newer = json!({"metadata": {"annotations": {EPOCH: "5"}}});
    user.hub("Cluster").patch("west", newer).await?;
    user.in_state("Cluster", "west", "Ready").await.map(drop)
}
