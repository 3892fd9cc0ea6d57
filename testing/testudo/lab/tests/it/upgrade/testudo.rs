//! Testudo: an application with a schedule, before, during and after its failover from east to west.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{condition, items};
use farshore_lab::recording::Recording;
use farshore_testudo_api::instance::DEFAULT_SCHEDULE;
use farshore_testudo_lab::{App, Options, SITES, User};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use farshore_lab::upgrade::{
    OBSERVATION, Recorder, created, ending, ensure_second_run_writes_nothing, ensure_survived,
    kill_after_each_migration_write, metrics, recorded, restart_operators, states,
};

const ENGINE: &str = "testudo";
const FAILOVER: &str = "hub/api/disasteroperations.testudo.softcdata.com/disaster-system/to-west";

pub(super) async fn resume(state: &Recording) -> Result<User> {
    User::start(
        LabOptions::resuming(state)?,
        Options::default(),
        CancellationToken::new(),
    )
    .await
}

/// Velero is not upgraded with Farshore, but a resumed one starts anew and fails what was in progress.
pub(super) fn is_velero_idle(state: &Recording) -> bool {
    let mut all = state.objects_of(&["Backup", "Restore"]).into_iter();
    all.all(|(_, _, object)| object["status"]["phase"] != "InProgress")
}

async fn record(release: &Path) -> Result<()> {
    let user = User::start(
        LabOptions::virtual_time(1),
        Options::default(),
        CancellationToken::new(),
    );
    let user = user.await?;
    user.register().await?;
    // No run is due while the upgrade is observed.
    let (policy, schedule) = ("data-every-minute", json!({ "schedule": "*/5 * * * *" }));
    user.change("DisasterPolicy", policy, schedule).await?;
    user.protect(&App::shop(), json!({ "dataSyncPolicy": policy }))
        .await?;
    let mut recorder = Recorder::new(&user.lab, release.join(ENGINE));
    recorder.at_rest("protected").await?;

    let spec = json!({ "instanceName": "shop", "operationType": "failover" });
    user.create("DisasterOperation", "to-west", spec).await?;
    let is_at = |state: &Recording, step: &str| {
        is_velero_idle(state) && state.get(FAILOVER)["status"]["currentStep"] == step
    };
    let volume_backups = |state: &Recording| state.objects("east", "PodVolumeBackup").len();
    let earlier = volume_backups(&recorder.last);
    let backed_up =
        |state: &Recording| is_at(state, "FinalSync") && volume_backups(state) > earlier;
    recorder.when("syncing", &backed_up).await?;
    let starting = |state: &Recording| is_at(state, "CheckReplicas");
    recorder.when("starting", &starting).await?;
    user.ended("to-west").await?;
    recorder.at_rest("failed-over").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn no_pod_restarts_no_sync_repeats_and_failovers_end_and_work() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    let mut served = BTreeSet::new();
    for release in recorded::releases() {
        let states = states(&release, ENGINE)?;
        for (file, state) in &states {
            let user = resume(state).await.context(file.clone())?;
            let upgraded = Box::pin(upgrade(&user, state, ending(&states)?));
            let upgraded = upgraded.await.context(file.clone())?;
            served.extend(metrics::scrape(&user.lab, &upgraded).await?);
            Box::pin(goes_on(&user, state))
                .await
                .context(file.clone())?;
        }
    }
    recorded::assert_kept("metrics-testudo", &served);
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn the_operator_may_die_after_each_write_of_the_migration() -> Result<()> {
    for release in recorded::releases() {
        let states = states(&release, ENGINE)?;
        let (file, protected) = &states[0];
        Box::pin(upgrade_with_deaths(protected))
            .await
            .context(file.clone())?;
    }
    Ok(())
}

async fn upgrade_with_deaths(before: &Recording) -> Result<()> {
    let user = resume(before).await?;
    // No recording has these annotations, which only a restore or a lost cluster leaves.
    let objects = json!({"secrets/shop/later": ["v1", "Secret", true]});
    let later = json!({"cluster": "west", "after": user.clock.now(), "objects": objects});
    for (kind, name, key, value) in [
        (
            "ResourceSync",
            "dr-rs-shop",
            "testudo.softcdata.com/later-objects",
            later.to_string(),
        ),
        (
            "Cluster",
            "east",
            "stale-marks.testudo.softcdata.com/blog",
            "true".into(),
        ),
    ] {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        user.hub(kind).patch(name, patch).await?;
    }
    let crashes = kill_after_each_migration_write(&user.lab);
    restart_operators(&user.lab, before).await?;
    for (kind, name, field) in [
        ("ResourceSync", "dr-rs-shop", "laterObjects"),
        ("Cluster", "east", "staleMarks"),
    ] {
        let is_moved = |object: &Value| {
            let annotations = object["metadata"]["annotations"].to_string();
            !object["status"][field].is_null() && !annotations.contains("testudo.softcdata.com/")
        };
        user.until_object(user.hub(kind), name, &is_moved).await?;
    }
    Box::pin(upgrade(&user, before, before)).await?;
    ensure!(crashes.count() > 4, "only {} deaths", crashes.count());
    ensure_second_run_writes_nothing(&user.lab).await?;
    Box::pin(goes_on(&user, before)).await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn a_primary_that_is_down_blocks_no_failover_and_catches_up() -> Result<()> {
    for release in recorded::releases() {
        let states = states(&release, ENGINE)?;
        let (file, protected) = &states[0];
        Box::pin(upgrade_without_east(protected))
            .await
            .context(file.clone())?;
    }
    Ok(())
}

async fn upgrade_without_east(before: &Recording) -> Result<()> {
    let user = resume(before).await?;
    user.testudo.allow_forbidden(true);
    // The lab has upgraded the roles of both sites.
    let mut upgraded = Vec::new();
    for (kind, namespace) in [("ClusterRole", ""), ("Role", "velero")] {
        let roles = user.objects("east", kind, namespace);
        let mut recorded = before.objects("east", kind).into_iter();
        let old = recorded
            .find(|it| it["metadata"]["name"] == "testudo")
            .context(kind)?;
        let rules = roles.get("testudo").await?["rules"].take();
        roles
            .patch("testudo", json!({"rules": old["rules"]}))
            .await?;
        upgraded.push((roles, rules));
    }
    user.lab.set_site("east", false).await?;
    restart_operators(&user.lab, before).await?;
    user.operate("shop", "failover", json!({"force": true}))
        .await?;
    ensure!(user.places("shop").contains(&"west"), "it is not on west");

    user.lab.set_site("east", true).await?;
    let verdict = |cluster: &Value| condition(cluster, "PermissionsComplete")["status"].clone();
    let is_outdated = |cluster: &Value| verdict(cluster) == "False";
    user.until_object(user.hub("Cluster"), "east", &is_outdated)
        .await?;
    for (roles, rules) in upgraded {
        roles.patch("testudo", json!({"rules": rules})).await?;
    }
    let is_current = |cluster: &Value| verdict(cluster).is_null();
    user.until_object(user.hub("Cluster"), "east", &is_current)
        .await?;
    user.in_state("Cluster", "east", "Ready").await?;
    user.operate("shop", "reprotect", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    ensure!(user.places("shop") == ["west"], "it is not only on west");
    user.check_invariants()
}

async fn upgrade(user: &User, before: &Recording, ending: &Recording) -> Result<Recording> {
    restart_operators(&user.lab, before).await?;
    let (primary, state, expected) = match before.get(FAILOVER) {
        Value::Null => ("east", "Protected", before),
        _ => {
            let status = user.ended("to-west").await?;
            ensure!(status["state"] == "Completed", "the failover: {status}");
            ("west", "Active", ending)
        }
    };
    sleep(OBSERVATION).await;
    user.in_state("DisasterInstance", "shop", state).await?;
    ensure!(user.places("shop") == [primary], "it is not on {primary}");

    let after = user.lab.record()?;
    ensure_survived(&format!("{primary}/api/pods/shop"), before, &after)?;
    for site in SITES {
        ensure_survived(
            &format!("{site}/api/persistentvolumeclaims"),
            before,
            &after,
        )?;
        for resource in ["podvolumebackups", "podvolumerestores", "restores"] {
            let count = |state: &Recording| {
                state
                    .below(&format!("{site}/api/{resource}.velero.io"))
                    .len()
            };
            let (made, owed) = (
                created(&user.lab, site, resource),
                count(expected) - count(before),
            );
            ensure!(
                made <= owed,
                "{made} new {resource} on {site}; the release made {owed}"
            );
        }
    }
    let (kept, stored) = (expected.below("stores"), after.below("stores"));
    for key in before
        .below("stores")
        .keys()
        .filter(|key| kept.contains_key(*key))
    {
        ensure!(stored.contains_key(key), "{key} is gone from S3");
    }
    user.check_invariants()?;
    Ok(after)
}

/// The stored schedule fires, or the instance is protected again; then the next failover brings the files along.
async fn goes_on(user: &User, before: &Recording) -> Result<()> {
    let [source, target] = if before.get(FAILOVER).is_null() {
        let completed = |run: &&Value| run["status"] == "Completed";
        let ran_again = |status: &Value| items(&status["history"]).filter(completed).count() > 1;
        user.until("DataSync", "dr-ds-shop", ran_again).await?;
        ["east", "west"]
    } else {
        user.operate("shop", "reprotect", json!({})).await?;
        ["west", "east"]
    };
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    sleep(Duration::from_secs(3)).await;
    // No release gave it a schedule without a policy.
    let sync = user.hub("ResourceSync").get("dr-rs-shop").await?;
    let trigger = &sync["spec"]["trigger"];
    ensure!(trigger["schedule"] == DEFAULT_SCHEDULE, "{trigger}");
    user.writing(false);
    let files = user.files(source, "shop");
    let failover = json!({ "status": user.operate("shop", "failover", json!({})).await? });
    ensure!(
        condition(&failover, "Lossless")["status"] == "True",
        "{failover}"
    );
    ensure!(user.places("shop") == [target], "it is not on {target}");
    let found = user.files(target, "shop");
    ensure!(
        files.len() == 2 && found == files,
        "{files:?}, now {found:?}"
    );
    user.check_invariants()
}
