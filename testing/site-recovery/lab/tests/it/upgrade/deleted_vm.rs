//! Site Recovery: a VM with thinned points whose namespace is deleted, and the RestoreRequest that recreates it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::condition;
use farshore_lab::recording::Recording;
use farshore_lab::topology::SITES;
use farshore_lab::upgrade::{OBSERVATION, Recorder, recorded, states};
use farshore_runtime::Clock;
use farshore_site_recovery_lab::user::User;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::points::{DAMAGED, GOOD, GROUP, ensure_file, points_of, until_true, vm, write_file};
use super::site_recovery::upgrade_chart;

const STORY: &str = "site-recovery-deleted-vm";
const REQUEST: &str = "hub/api/restorerequests.siterecovery.trilio.io/dr-metro/back";

async fn record(release: &Path) -> Result<()> {
    let mut options = LabOptions::virtual_time(1);
    // Keeps the recorded disks small.
    options.timings.guest_write = Duration::from_secs(30);
    // The first point of the next hour stays too.
    options.clock = Clock::virtual_from("2026-01-01T00:56:00Z".parse()?);
    let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    user.protect("east", &[vm()], "Online").await?;
    user.create_group("shop", &[vm()]).await?;
    user.vm_runs("east", &vm()).await?;
    points::allow(&lab).await?;
    write_file(&lab, GOOD).await?;
    let groups = user.hub("ProtectionGroup");
    let settings =
        json!({ "schedule": "@every 1m", "retention": "30d", "thinning": { "all": "0s" } });
    let spec = json!({ "spec": { "recoveryPoints": settings } });
    groups.patch("shop", spec).await?;
    let has_point = |group: &Value| !points_of(group).is_empty();
    let group = groups.until("shop", user.patience(), &has_point).await?;
    write_file(&lab, DAMAGED).await?;
    sleep(Duration::from_secs(300)).await;
    let mut recorder = Recorder::new(&lab, release.join(STORY));
    recorder.at_rest("thinned").await?;

    delete_namespace(&user).await?;
    recorder.at_rest("deleted").await?;
    begin_restore(&user, points_of(&group)[0]).await?;
    let restoring = |state: &Recording| state.get(REQUEST)["status"]["phase"] == "Restoring";
    recorder.when("restoring", &restoring).await?;
    ensure_restored(&user).await?;
    recorder.at_rest("restored").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn thinned_points_stay_and_a_deleted_vm_is_restored() -> Result<()> {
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
    let options = LabOptions::resuming(before)?;
    let lab = SiteRecoveryLab::bare(options, CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    points::allow(&lab).await?;
    upgrade_chart(&user, before).await?;
    sleep(OBSERVATION).await;
    let after = lab.record()?;
    // The first points of the week and of the next hour.
    let (was, is) = (points_of(before.get(GROUP)), points_of(after.get(GROUP)));
    let are_kept = was.len() >= 2 && was[..2].iter().all(|point| is.contains(point));
    ensure!(are_kept, "the points were {was:?}, and are {is:?}");
    if before.get(REQUEST).is_null() {
        if !before.below("east/guests").is_empty() {
            delete_namespace(&user).await?;
        }
        begin_restore(&user, was[0]).await?;
    }
    ensure_restored(&user).await
}

async fn delete_namespace(user: &User<'_>) -> Result<()> {
    for site in SITES {
        let namespaces = user.lab.objects(site, "Namespace", "");
        namespaces.delete("shop").await?;
    }
    let is_gone = |request: &Value| condition(request, "VMGone").is_object();
    let requests = user.hub("ProtectionRequest");
    requests.until("db01", user.patience(), &is_gone).await?;
    Ok(())
}

async fn begin_restore(user: &User<'_>, point: &str) -> Result<()> {
    let spec = json!({ "protectionGroupRef": { "name": "shop" }, "point": point, "targetCluster": "west" });
    let request = json!({ "metadata": { "name": "back" }, "spec": spec });
    user.hub("RestoreRequest").create(request).await?;
    Ok(())
}

async fn ensure_restored(user: &User<'_>) -> Result<()> {
    let has_ended = |request: &Value| request["status"]["completionTime"].is_string();
    let requests = user.hub("RestoreRequest");
    let request = requests.until("back", user.patience(), &has_ended).await?;
    let status = &request["status"];
    ensure!(status["reason"] == "Restored", "the restore: {status}");
    user.vm_runs("west", &vm()).await?;
    user.group_ready("shop").await?;
    user.protected(&vm()).await?;
    until_true(user, "Recoverable").await?;
    let violations = user.lab.guests.violations();
    ensure!(violations.is_empty(), "{violations:?}");
    ensure_file(user, GOOD).await
}
