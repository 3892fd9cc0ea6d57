//! Testudo: an application that was damaged after its recovery point, before, during and after its restore. And one
//! whose points are thinned out.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::items;
use farshore_lab::recording::Recording;
use farshore_lab::upgrade::{
    OBSERVATION, Recorder, ensure_survived, recorded, restart_operators, states,
};
use farshore_testudo_lab::{App, Options, User};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::testudo::{is_velero_idle, resume};

const STORY: &str = "testudo-points";
const THINNED: &str = "testudo-thinned/1-thinned.json";
const INSTANCE: &str = "hub/api/disasterinstances.testudo.softcdata.com/disaster-system/shop";
const RESTORE: &str = "hub/api/disasteroperations.testudo.softcdata.com/disaster-system/back";
const CLAIMS: [&str; 2] = ["web", "data-db-0"];
const FILE: &str = "orders";
const GOOD: &str = "good";
const DAMAGED: &str = "damaged";

async fn record(release: &Path) -> Result<()> {
    let user = User::start(
        LabOptions::virtual_time(1),
        Options::default(),
        CancellationToken::new(),
    );
    let user = user.await?;
    user.register().await?;
    user.protect(&App::shop(), json!({ "recoveryPoints": {} }))
        .await?;
    let good = take_point(&user, GOOD).await?;
    take_point(&user, DAMAGED).await?;
    let mut recorder = Recorder::new(&user.lab, release.join(STORY));
    recorder.at_rest("damaged").await?;

    begin_restore(&user, "back", &good).await?;
    let restoring = |state: &Recording| {
        let step = &state.get(RESTORE)["status"]["currentStep"];
        step == "RestoreData" && is_velero_idle(state) && holds(&user, "west", GOOD)
    };
    recorder.when("restoring", &restoring).await?;
    ensure_restored(&user, "back", "west", GOOD).await?;
    recorder.at_rest("restored").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn points_stay_restorable_and_a_restore_ends() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    for release in recorded::releases_with(STORY) {
        let states = states(&release, STORY)?;
        let good = &states[1].1.get(RESTORE)["spec"]["point"];
        for (file, state) in &states {
            Box::pin(upgrade(state, good)).await.context(file.clone())?;
        }
    }
    Ok(())
}

async fn upgrade(before: &Recording, good: &Value) -> Result<()> {
    let user = resume(before).await?;
    restart_operators(&user.lab, before).await?;
    sleep(OBSERVATION).await;
    let after = user.lab.record()?;
    let [was, is] = [before, &after].map(|state| &state.get(INSTANCE)["status"]["recoveryPoints"]);
    for point in items(was) {
        let is_kept = items(is).any(|it| it["name"] == point["name"]);
        ensure!(is_kept, "{point} is not among {is}");
    }

    let restore = before.get(RESTORE);
    if restore.is_null() {
        ensure_survived("east/api/pods/shop", before, &after)?;
        begin_restore(&user, "back", good).await?;
    }
    ensure_restored(&user, "back", "west", GOOD).await?;
    if restore["status"]["state"] == "Completed" {
        ensure_survived("west/api/pods/shop", before, &after)?;
        let undo = items(was).find(|point| point["reason"] == "BeforeRestore");
        begin_restore(&user, "undo", &undo.context("no undo point")?["name"]).await?;
        ensure_restored(&user, "undo", "east", DAMAGED).await?;
    }
    Ok(())
}

/// The newest ten points always stay, so thinning begins with the twelfth.
async fn record_thinned(release: &Path) -> Result<()> {
    let user = User::start(
        LabOptions::virtual_time(1),
        Options::default(),
        CancellationToken::new(),
    );
    let user = user.await?;
    user.register().await?;
    let settings = json!({ "recoveryPoints": { "retention": "30d" }, "recoveryPointThinning": { "all": "0s", "hourly": "1d" } });
    user.protect(&App::shop(), settings).await?;
    take_point(&user, DAMAGED).await?;
    for claim in CLAIMS {
        user.volume("east", "shop", claim)?
            .write(FILE, GOOD, user.clock.now());
    }
    let keep = json!({ "keepPoint": { "retention": "90d" } });
    user.operate("shop", "synconce", keep).await?;
    for _ in 0..11 {
        take_point(&user, DAMAGED).await?;
    }
    let mut recorder = Recorder::new(&user.lab, release.join("testudo-thinned"));
    recorder.at_rest("thinned").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn thinning_goes_on_and_spares_a_kept_point() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record_thinned(&release)).await?;
    }
    for release in recorded::releases_with("testudo-thinned") {
        let text = recorded::read(&release.join(THINNED));
        let before = Recording::default().with_changes(&text)?;
        let user = resume(&before).await?;
        restart_operators(&user.lab, &before).await?;
        sleep(OBSERVATION).await;
        let was = &before.get(INSTANCE)["status"];
        let mut on_demand = was["onDemandPoints"].as_object().into_iter().flatten();
        let kept = json!(on_demand.next().context("no point was kept")?.0);
        let names = |status: &Value| {
            Vec::from_iter(items(&status["recoveryPoints"]).map(|point| point["name"].clone()))
        };
        let is = user.status("DisasterInstance", "shop").await?;
        ensure!(names(was) == names(&is), "the points are now {is}");
        let is_requested = |it: &Value| it["name"] == kept && it["reason"] == "Requested";
        ensure!(items(&is["recoveryPoints"]).any(is_requested), "{is}");

        let sync = json!({ "instanceName": "shop", "operationType": "synconce" });
        user.create("DisasterOperation", "next", sync).await?;
        user.ended("next").await?;
        let is_thinned =
            |status: &Value| names(status) != names(was) && names(status).len() == names(was).len();
        user.until("DisasterInstance", "shop", is_thinned).await?;
        begin_restore(&user, "back", &kept).await?;
        ensure_restored(&user, "back", "west", GOOD).await?;
    }
    Ok(())
}

/// Writes [`FILE`] on east, syncs it, and returns the name of that point.
async fn take_point(user: &User, content: &'static str) -> Result<Value> {
    for claim in CLAIMS {
        user.volume("east", "shop", claim)?
            .write(FILE, content, user.clock.now());
    }
    user.operate("shop", "synconce", json!({})).await?;
    let sync = user.status("DataSync", "dr-ds-shop").await?;
    let name = |status: &Value| {
        let mut points = items(&status["recoveryPoints"]);
        let point = points.find(|it| it["dataBackup"] == sync["lastSuccess"]["backupName"]);
        point.map(|it| it["name"].clone())
    };
    let is_listed = |status: &Value| name(status).is_some();
    let status = user.until("DisasterInstance", "shop", is_listed).await?;
    name(&status).context("no point")
}

async fn begin_restore(user: &User, name: &str, point: &Value) -> Result<()> {
    let spec = json!({ "instanceName": "shop", "operationType": "restore", "point": point });
    user.create("DisasterOperation", name, spec).await.map(drop)
}

async fn ensure_restored(user: &User, name: &str, site: &str, content: &str) -> Result<()> {
    let status = user.ended(name).await?;
    ensure!(status["state"] == "Completed", "the restore: {status}");
    let is_protected = |it: &Value| it["fsmState"] == "Protected" && it["primaryCluster"] == site;
    user.until("DisasterInstance", "shop", is_protected).await?;
    ensure!(user.places("shop") == [site], "it is not on {site}");
    ensure!(holds(user, site, content), "{FILE} is not {content}");
    user.check_invariants()
}

fn holds(user: &User, site: &str, content: &str) -> bool {
    CLAIMS.into_iter().all(|claim| {
        let volume = user.volume(site, "shop", claim).ok();
        let file = volume.and_then(|volume| volume.tree().remove(FILE));
        file.is_some_and(|file| file.content == content.as_bytes())
    })
}
