//! A plan across all engines: before, during and after its planned run from east to west, and on a hub rebuilt on west.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use farshore_common::migrate;
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{condition, is_deleting, items, name_of, namespace_of, text, uid_of};
use farshore_lab::recording::Recording;
use farshore_lab::topology::{SITES, peer_of};
use farshore_lab::upgrade::{
    OBSERVATION, Recorder, created, ensure_second_run_writes_nothing, ensure_survived,
    kill_after_each_migration_write, metrics, migration_writes, recorded, states,
};
use farshore_plan_api::NAMESPACE;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_core::migrate::STEPS;
use farshore_plan_lab::pgctl::pgctl;
use farshore_plan_lab::plans::{Planner, example};
use farshore_plan_lab::released::{self, STORY, each_state, hub_of};
use farshore_plan_lab::workloads::{
    SHOP, application, places, protect_application, protect_shop, protect_vm, vm,
};
use farshore_plan_lab::{CombinedLab, Engines, Options};
use farshore_ramen_lab::Transport;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

async fn record(release: &Path) -> Result<()> {
    let mut options = LabOptions::virtual_time(1);
    // Keeps the recorded disks small.
    options.timings.guest_write = Duration::from_secs(3);
    let own = Options {
        transport: Transport::Direct,
        plans: true,
        bare: false,
    };
    let lab = CombinedLab::start(options, Engines::ALL, own, CancellationToken::new()).await?;
    protect_vm(&lab).await?;
    protect_shop(&lab).await?;
    protect_application(&lab).await?;
    let planner = Planner::on(&lab.lab, "hub");
    planner.plans.create(example()?).await?;
    ready_for(&planner, "west").await?;
    planner.run("Test").await?;
    ready_for(&planner, "west").await?;
    let mut recorder = Recorder::new(&lab.lab, release.join(STORY));
    recorder.at_rest("ready").await?;

    let run = planner.start("Planned").await?;
    planner.reaches(&run, "start/db", State::Running).await?;
    recorder.when("running", &can_resume).await?;
    planner
        .reaches(&run, "approval/go-live", State::Running)
        .await?;
    recorder.when("waiting", &can_resume).await?;
    finish(&planner, &run).await?;
    ready_for(&planner, "east").await?;
    recorder.at_rest("completed").await?;

    released::lose_hub(&lab).await?;
    let recover = ["recover", "--from", "east", "west", "--yes"];
    pgctl(&lab.lab, "west", &recover).await?;
    ready_for(&Planner::on(&lab.lab, "west"), "east").await?;
    recorder.at_rest("rebuilt").await
}

/// A resumed Velero starts anew, and fails what was in progress.
fn can_resume(state: &Recording) -> bool {
    let mut velero = state.objects_of(&["Backup", "Restore"]).into_iter();
    velero.all(|(_, _, object)| object["status"]["phase"] != "InProgress")
}

async fn ready_for(planner: &Planner, target: &str) -> Result<()> {
    let is_ready = |plan: &Value| {
        let holds = |name: &&str| condition(plan, name)["status"] == "True";
        plan["status"]["targetCluster"] == target && ["Ready", "Copied"].iter().all(holds)
    };
    planner.plan_until("a ready plan", is_ready).await.map(drop)
}

async fn finish(planner: &Planner, run: &str) -> Result<()> {
    planner.approve(run, "go-live").await?;
    planner.ends(run, Phase::Completed).await.map(drop)
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn no_workload_restarts_and_runs_end_and_work() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    let mut served = BTreeSet::new();
    for release in recorded::releases_with(STORY) {
        for (file, state) in states(&release, STORY)? {
            let lab = Box::pin(released::upgraded(&state)).await?;
            served.extend(Box::pin(works(&lab, &state)).await.context(file)?);
        }
    }
    recorded::assert_kept("metrics-plans", &served);
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn a_waiting_run_ends_although_the_operators_die_at_each_write_of_the_migration() -> Result<()>
{
    let state = each_state("waiting")?.pop().context("no release")?;
    let lab = Box::pin(released::resume(&state)).await?;
    let deaths = kill_after_each_migration_write(&lab.lab);
    Box::pin(released::upgrade(&lab, &state, &SITES)).await?;
    Box::pin(works(&lab, &state)).await?;
    let writes = migration_writes(&lab.lab);
    ensure!(
        writes.iter().any(|it| it.contains("recoveryruns")),
        "{writes:#?}"
    );
    ensure!(deaths.count() > 0);
    ensure_second_run_writes_nothing(&lab.lab).await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn a_run_leaves_a_site_that_was_down_during_the_upgrade() -> Result<()> {
    let state = each_state("ready")?.pop().context("no release")?;
    let lab = Box::pin(released::resume(&state)).await?;
    lab.lab.fault("east down").await?;
    Box::pin(released::upgrade(&lab, &state, &["west"])).await?;
    // Until then, the webhooks are not served.
    sleep(OBSERVATION).await;
    let planner = Planner::on(&lab.lab, "hub");
    finish(&planner, &planner.start("Unplanned").await?).await?;
    ensure!(places(&lab)? == ["west"; 3]);
    lab.check_invariants()?;

    lab.lab.fault("east up").await?;
    released::upgrade_access(&lab, &["east"]).await?;
    let has_caught_up = |plan: &Value| {
        let holds = |name: &&str| condition(plan, name)["status"] == "True";
        ["Copied", "PermissionsComplete"].iter().all(holds)
    };
    let what = "the copy on east";
    planner.plan_until(what, has_caught_up).await.map(drop)
}

/// Checks an upgraded lab, and returns the plan operator's metrics.
async fn works(lab: &CombinedLab, before: &Recording) -> Result<BTreeSet<String>> {
    let hub = hub_of(before);
    let planner = Planner::on(&lab.lab, hub);
    let mut planned = before.objects("hub", "RecoveryRun");
    planned.retain(|run| run["spec"]["mode"] == "Planned");
    let primary = if planned.is_empty() { "east" } else { "west" };
    for run in planned {
        if run["status"]["completionTime"].is_null() {
            finish(&planner, name_of(run)).await?;
        }
    }
    // The release copied live files. That is a warning of the plan, until the owner accepts it or a sync takes snapshots.
    let consent = json!({"metadata": {"annotations": {"farshore.io/accept": "LiveCopy"}}});
    let instances = lab.lab.objects(hub, "DisasterInstance", "disaster-system");
    instances.patch(SHOP, consent).await?;
    until_migrated(lab).await?;
    let standby = peer_of(primary);
    ready_for(&planner, standby).await?;
    ensure_data(lab, primary).await?;
    let after = lab.lab.record()?;
    ensure_no_restart(lab, before, &after, primary)?;
    for run in before.objects(hub, "RecoveryRun") {
        let has_ended = !run["status"]["completionTime"].is_null();
        let now = planner.runs.get(name_of(run)).await?;
        let mut opened = run.clone();
        migrate::open(STEPS, "RecoveryRun", &mut opened);
        let is_kept = !has_ended || now["status"] == opened["status"];
        ensure!(is_kept, "the record of {} has changed", name_of(run));
    }

    let mode = match standby {
        "west" => "Planned",
        _ => "Failback",
    };
    finish(&planner, &planner.start(mode).await?).await?;
    ensure_data(lab, standby).await?;
    let mut pods = lab.lab.operator_pods(&after, hub);
    pods.retain(|pod| namespace_of(pod) == NAMESPACE);
    metrics::scrape_pods(&lab.lab, &[(hub, pods)]).await
}

/// An operator that is killed after each write of its migration is down for most of it, and a planned failover is refused.
async fn until_migrated(lab: &CombinedLab) -> Result<()> {
    let mut before = migration_writes(&lab.lab).len();
    for _ in 0..20 {
        sleep(OBSERVATION).await;
        let now = migration_writes(&lab.lab).len();
        if std::mem::replace(&mut before, now) == now {
            return Ok(());
        }
    }
    bail!("the migration goes on: {:#?}", migration_writes(&lab.lab))
}

fn ensure_no_restart(
    lab: &CombinedLab,
    before: &Recording,
    after: &Recording,
    primary: &str,
) -> Result<()> {
    let instances = format!("{primary}/api/virtualmachineinstances.kubevirt.io");
    ensure_survived(&instances, before, after)?;
    let starts = SITES.map(|site| created(&lab.lab, site, "virtualmachineinstances"));
    let owed = 1 - before.below(&instances).len();
    ensure!(
        starts.iter().sum::<usize>() == owed,
        "VM starts: {starts:?}, not {owed}"
    );
    let now = BTreeSet::from_iter(after.objects(primary, "Pod").into_iter().map(uid_of));
    for pod in before.objects(primary, "Pod") {
        let mut owners = items(&pod["metadata"]["ownerReferences"]).map(|o| text(&o["kind"]));
        let is_workload = [SHOP, &application().namespace].contains(&namespace_of(pod))
            && owners.any(|kind| ["ReplicaSet", "StatefulSet"].contains(&kind));
        ensure!(
            !is_workload || is_deleting(pod) || now.contains(uid_of(pod)),
            "pod {} was replaced",
            name_of(pod)
        );
    }
    Ok(())
}

/// The workloads run on a site and only there. The oracles compare what the applications find.
async fn ensure_data(lab: &CombinedLab, site: &str) -> Result<()> {
    let found = places(lab)?;
    ensure!(found == [site; 3], "they run on {found:?}, not {site}");
    for (disk, verdict) in lab.site_recovery_user()?.verify(site, &vm()).await? {
        let intact = verdict.is_complete() && verdict.present > 0;
        ensure!(intact, "{disk} on {site}: {verdict:?}");
    }
    lab.check_invariants()
}
