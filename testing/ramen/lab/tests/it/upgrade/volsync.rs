//! Ramen: an application that VolSync copies, before and during a DRTest, and after its failover from east to west.

use std::path::Path;
use std::slice::from_ref;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::text;
use farshore_lab::recording::Recording;
use farshore_lab::upgrade::{
    OBSERVATION, Recorder, ensure_survived, recorded, restart_operators, states,
};
use farshore_ramen_lab::{App, DRPC, Options, SITES, TEST_LABEL, User, classes, peer_of};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const STORY: &str = "ramen-volsync";

fn app() -> App {
    App::of("shop", classes::SNAPSHOTS)
}

async fn start(options: LabOptions) -> Result<User> {
    User::start(options, Options::default(), CancellationToken::new()).await
}

async fn record(release: &Path) -> Result<()> {
    let (user, app) = (start(LabOptions::virtual_time(1)).await?, app());
    user.register().await?;
    user.add_volsync(&SITES).await?;
    user.protect(from_ref(&app)).await?;
    let mut recorder = Recorder::new(&user.lab, release.join(STORY));
    recorder.at_rest("protected").await?;

    let drill = json!({ "metadata": { "name": "drill" }, "spec": { "drpcName": app.name } });
    let tests = user.objects("hub", "DRTest", &app.namespace);
    tests.create(drill).await?;
    let cloning = |state: &Recording| state.objects("west", "VolumeSnapshot").len() > 1;
    recorder.when("cloning", &cloning).await?;
    ensure_test_succeeds(&user).await?;
    recorder.at_rest("tested").await?;

    clean_up_test(&user).await?;
    user.fail_over(from_ref(&app), "west").await?;
    user.settled(from_ref(&app), "FailedOver").await?;
    recorder.at_rest("failed-over").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn volsync_goes_on_a_test_ends_and_failovers_work() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    for release in recorded::releases_with(STORY) {
        for (file, state) in states(&release, STORY)? {
            Box::pin(upgrade(&state)).await.context(file)?;
        }
    }
    Ok(())
}

async fn upgrade(before: &Recording) -> Result<()> {
    let (user, app) = (start(LabOptions::resuming(before)?).await?, app());
    user.add_volsync(&SITES).await?;
    restart_operators(&user.lab, before).await?;
    let recorded = before.objects("hub", DRPC)[0];
    let phase = text(&recorded["status"]["phase"]);
    let primary = if phase == "Deployed" { "east" } else { "west" };
    if !before.objects("hub", "DRTest").is_empty() {
        ensure_test_succeeds(&user).await?;
        clean_up_test(&user).await?;
    }
    sleep(OBSERVATION).await;
    let synced = text(&recorded["status"]["lastGroupSyncTime"]);
    let has_synced = |drpc: &Value| text(&drpc["status"]["lastGroupSyncTime"]) > synced;
    user.until_drpc(&app, has_synced).await?;
    user.settled(from_ref(&app), phase).await?;

    let after = user.lab.record()?;
    let survive = |site: &str, resource: &str| {
        let folder = format!("{site}/api/{resource}/{}", app.namespace);
        ensure!(!before.below(&folder).is_empty(), "{folder} is empty");
        ensure_survived(&folder, before, &after)
    };
    survive(primary, "pods")?;
    // A new replica would be copied in full.
    for site in SITES {
        survive(site, "persistentvolumeclaims")?;
    }

    let compared = user.ramen.oracle.compared();
    user.fail_over(from_ref(&app), peer_of(primary)).await?;
    let compared = user.ramen.oracle.compared() - compared;
    ensure!(compared == 1, "{compared} volumes were compared");
    user.check_invariants()
}

async fn ensure_test_succeeds(user: &User) -> Result<()> {
    let tests = user.objects("hub", "DRTest", &app().namespace);
    let has_ended = |test: &Value| test["status"]["completionTime"].is_string();
    let test = user.until(tests, "drill", has_ended).await?;
    let status = &test["status"];
    ensure!(status["phase"] == "Succeeded", "the test: {status}");
    Ok(())
}

async fn clean_up_test(user: &User) -> Result<()> {
    let tests = user.objects("hub", "DRTest", &app().namespace);
    let cleanup = json!({ "spec": { "cleanup": true } });
    tests.patch("drill", cleanup).await?;
    let is_over = |test: &Value| test["status"]["cleanupTime"].is_string();
    user.until(tests, "drill", is_over).await?;
    let namespaces = user.objects("west", "Namespace", "");
    let left = namespaces.list(TEST_LABEL).await?;
    ensure!(left.is_empty(), "the test has left {left:?}");
    Ok(())
}
