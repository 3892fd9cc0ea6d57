//! Ramen: two applications of a global group and one on its own, before, during and after their failover from east to west.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{annotation, name_of, uid_of};
use farshore_lab::recording::Recording;
use farshore_lab::topology::CLUSTERS;
use farshore_ramen_lab::{App, DRPC, Options, SITES, User, VGR, VR, VRG, classes, peer_of};
use serde_json::Value;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use farshore_lab::upgrade::{
    OBSERVATION, Recorder, ensure_second_run_writes_nothing, ensure_survived,
    kill_after_each_migration_write, metrics, recorded, restart_operators, restart_operators_on,
    states,
};

const ENGINE: &str = "ramen";
const INACTIVE: &str = "ramendr.openshift.io/inactive-kube-object-protection";

fn apps() -> [App; 3] {
    [
        App::global("app-1"),
        App::global("app-2"),
        App::of("solo", classes::VOLUME),
    ]
}

fn is_failing_over(state: &Recording) -> bool {
    let mut controls = state.objects("hub", DRPC).into_iter();
    controls.all(|drpc| drpc["spec"]["action"] == "Failover")
}

async fn resume(state: &Recording) -> Result<User> {
    User::start(
        LabOptions::resuming(state)?,
        Options::default(),
        CancellationToken::new(),
    )
    .await
}

async fn record(release: &Path) -> Result<()> {
    let user = User::start(
        LabOptions::virtual_time(1),
        Options::default(),
        CancellationToken::new(),
    );
    let (user, apps) = (user.await?, apps());
    user.register().await?;
    user.protect(&apps).await?;
    let mut recorder = Recorder::new(&user.lab, release.join(ENGINE));
    recorder.at_rest("protected").await?;

    for app in &apps {
        user.ask(app, "Failover", "west").await?;
    }
    let promoting = |state: &Recording| !state.objects("west", VGR).is_empty();
    recorder.when("promoting", &promoting).await?;
    let cleaning_up = |state: &Recording| {
        let mut controls = state.objects("hub", DRPC).into_iter();
        controls
            .any(|drpc| name_of(drpc) == "app-1" && drpc["status"]["progression"] == "Cleaning Up")
    };
    recorder.when("cleaning-up", &cleaning_up).await?;
    user.settled(&apps, "FailedOver").await?;
    recorder.at_rest("failed-over").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn no_pod_restarts_no_replication_restarts_and_failovers_end_and_work() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    let mut served = BTreeSet::new();
    for release in recorded::releases() {
        let states = states(&release, ENGINE)?;
        let (file, protected) = &states[0];
        Box::pin(loses_east(protected))
            .await
            .context(file.clone())?;
        Box::pin(is_killed(protected)).await.context(file.clone())?;
        for (file, state) in states {
            let user = resume(&state).await.context(file.clone())?;
            let (primary, upgraded) = Box::pin(upgrade(&user, &state))
                .await
                .context(file.clone())?;
            served.extend(metrics::scrape(&user.lab, &upgraded).await?);
            Box::pin(goes_on(&user, primary)).await.context(file)?;
            served.extend(metrics::scrape(&user.lab, &upgraded).await?);
        }
    }
    recorded::assert_kept("metrics-ramen", &served);
    Ok(())
}

/// Returns where the applications run, and the state.
async fn upgrade(user: &User, before: &Recording) -> Result<(&'static str, Recording)> {
    restart_operators(&user.lab, before).await?;
    let (primary, phase) = match is_failing_over(before) {
        true => ("west", "FailedOver"),
        false => ("east", "Deployed"),
    };
    user.settled(&apps(), phase).await?;
    sleep(OBSERVATION).await;
    user.settled(&apps(), phase).await?;

    let after = user.lab.record()?;
    for app in apps() {
        ensure!(
            user.places(&app) == [primary],
            "{} is not on {primary}",
            app.name
        );
        for resource in ["pods", "persistentvolumeclaims"] {
            let folder = format!("{primary}/api/{resource}/{}", app.namespace);
            ensure_survived(&folder, before, &after)?;
        }
    }
    // Releases before 0.3.0 left VolSync off.
    let groups = after.objects(primary, VRG);
    let has_volsync =
        |vrg: &&Value| annotation(vrg, "ramendr.openshift.io/enable-volsync") == "true";
    ensure!(
        groups.into_iter().filter(has_volsync).count() == apps().len(),
        "a VRG on {primary} may not use VolSync"
    );
    // The vendor copies a volume again when its replication is recreated, or changes its role and back.
    for kind in [VGR, VR] {
        let now = after.objects(primary, kind);
        for was in before.objects(primary, kind) {
            let same = now.iter().any(|is| {
                uid_of(is) == uid_of(was)
                    && is["metadata"]["generation"] == was["metadata"]["generation"]
            });
            ensure!(same, "{kind} {} was changed or replaced", name_of(was));
        }
    }
    for site in SITES {
        let folder = format!("stores/s3-{site}");
        let (was, is) = (before.below(&folder), after.below(&folder));
        let gone = Vec::from_iter(was.keys().filter(|key| !is.contains_key(*key)));
        ensure!(
            !was.is_empty() && gone.is_empty(),
            "gone from {folder}: {gone:?}"
        );
    }
    user.check_invariants()?;
    Ok((primary, after))
}

/// The next failover works. The oracle compares what the applications find.
async fn goes_on(user: &User, primary: &str) -> Result<()> {
    let compared = user.ramen.oracle.compared();
    user.fail_over(&apps(), peer_of(primary)).await?;
    user.settled(&apps(), "FailedOver").await?;
    let compared = user.ramen.oracle.compared() - compared;
    ensure!(compared == apps().len(), "{compared} volumes were compared");
    user.check_invariants()
}

/// A lab whose operators the test upgrades itself.
async fn resume_stopped(state: &Recording) -> Result<User> {
    let options = Options {
        operators: false,
        ..Options::default()
    };
    User::start(
        LabOptions::resuming(state)?,
        options,
        CancellationToken::new(),
    )
    .await
}

async fn upgrade_on(user: &User, state: &Recording, clusters: &[&str]) -> Result<()> {
    user.ramen.install_operators(&user.lab, clusters).await?;
    restart_operators_on(&user.lab, state, clusters).await
}

/// East is down during the upgrade, and keeps its roles, CRDs and operator. Only the release's keys in S3 describe its volumes.
async fn loses_east(protected: &Recording) -> Result<()> {
    let user = resume_stopped(protected).await?;
    user.lab.set_site("east", false).await?;
    upgrade_on(&user, protected, &["west", "hub"]).await?;
    user.fail_over(&apps(), "west").await?;
    let compared = user.ramen.oracle.compared();
    ensure!(compared == apps().len(), "{compared} volumes were compared");

    user.lab.set_site("east", true).await?;
    upgrade_on(&user, protected, &["east"]).await?;
    user.settled(&apps(), "FailedOver").await?;
    user.check_invariants()
}

/// No recording has what the steps migrate, so this adds it: west's fence was ignored, and a DRPC has an annotation of ours.
fn with_outdated_objects(protected: &Recording) -> Result<Recording> {
    let mut state = protected.clone();
    let key = "hub/api/drclusters.ramendr.openshift.io/west";
    let mut cluster = state.get(key).clone();
    cluster["spec"]["clusterFence"] = "Fenced".into();
    let conditions = cluster["status"]["conditions"].as_array_mut();
    for condition in conditions.context("west has no conditions")? {
        if condition["type"] == "Fenced" {
            condition["reason"] = "FenceError".into();
        }
    }
    state.insert(key, cluster);
    let key = "hub/api/drplacementcontrols.ramendr.openshift.io/solo-ns/solo";
    let mut drpc = state.get(key).clone();
    ensure!(drpc.is_object(), "{key} is not recorded");
    drpc["metadata"]["annotations"][INACTIVE] = "true".into();
    state.insert(key, drpc);
    Ok(state)
}

async fn is_killed(protected: &Recording) -> Result<()> {
    let state = with_outdated_objects(protected)?;
    let user = resume_stopped(&state).await?;
    let crashes = kill_after_each_migration_write(&user.lab);
    upgrade_on(&user, &state, &CLUSTERS).await?;
    let clusters = user.objects("hub", "DRCluster", "");
    let is_migrated = |west: &Value| west["status"]["fenceIgnored"] == true;
    user.until(clusters.clone(), "west", is_migrated).await?;
    let is_migrated = |drpc: &Value| annotation(drpc, INACTIVE).is_empty();
    user.until_drpc(&apps()[2], is_migrated).await?;
    goes_on(&user, "east").await?;
    let deaths = crashes.count();
    ensure!(deaths > CLUSTERS.len(), "{deaths} operators were killed");
    let west = clusters.get("west").await?;
    ensure!(west["status"]["phase"] == "Available", "{west}");
    ensure_second_run_writes_nothing(&user.lab).await
}
