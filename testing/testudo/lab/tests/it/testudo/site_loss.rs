//! The primary is lost while the standby does not hold the last sync. The instance offers what starts the application.

use farshore_lab::objects::items;
use farshore_testudo_api::DisasterInstance;
use serde_json::Value;

use super::*;

const INSTANCE: &str = "DisasterInstance";

async fn fall_back(user: &User, lost: &str) -> Result<()> {
    let instance: DisasterInstance = serde_json::from_value(user.hub(INSTANCE).get("shop").await?)?;
    let spec = json!(instance.fallback(lost).unwrap().spec);
    user.create("DisasterOperation", "fallback", spec).await?;
    let done = user.ended("fallback").await?;
    assert_eq!(done["state"], "Completed", "{done}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_loses_the_primary_is_finished_without_it() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({"recoveryPoints": {}}))
        .await?;
    user.writing(false);
    user.operate("shop", "synconce", json!({})).await?;
    let sync = user.status("DataSync", "dr-ds-shop").await?;
    let point_of = |status: &Value| {
        let mut all = items(&status["recoveryPoints"]);
        all.find(|it| it["dataBackup"] == sync["lastSuccess"]["backupName"])
            .cloned()
    };
    let status = user
        .until(INSTANCE, "shop", |it| point_of(it).is_some())
        .await?;
    let good = user.files("east", "shop");
    user.volume("east", "shop", "web")?
        .write("later", "x", user.clock.now());
    user.operate("shop", "synconce", json!({})).await?;

    let spec = json!({"point": point_of(&status).unwrap()["name"]});
    let restore = user.begin("shop", "restore", spec).await?;
    let is_halfway = |it: &Value| it["currentStep"] == "RestoreData";
    user.until("DisasterOperation", &restore, is_halfway)
        .await?;
    user.fault("east down").await?;
    user.until(INSTANCE, "shop", |it| it["olderCopy"].is_object())
        .await?;
    fall_back(&user, "east").await?;
    assert!(user.places("shop").contains(&"west"));
    assert_eq!(user.files("west", "shop"), good);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_former_primary_takes_over_and_the_lost_writes_become_a_point() -> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    user.operate("shop", "failover", json!({})).await?;
    user.fault("west down").await?;
    fall_back(&user, "west").await?;
    user.rolled_out("east", "shop").await?;

    user.fault("west up").await?;
    let is_stopped = |it: &Value| it["clusterToStop"].is_null();
    user.until(INSTANCE, "shop", is_stopped).await?;
    assert_eq!(user.places("shop"), ["east"]);
    let done = user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(done["undoPoint"]["point"]["sourceCluster"], "west");
    assert_eq!(user.places("shop"), ["east"]);
    Ok(())
}
