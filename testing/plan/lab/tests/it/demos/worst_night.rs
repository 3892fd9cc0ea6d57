//! The loss of the hub, in virtual time.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{condition, items};
use farshore_lab::scenario::pass;
use farshore_plan_api::run::Phase;
use farshore_plan_lab::pgctl::pgctl;
use farshore_plan_lab::plans::{Planner, example};
use farshore_plan_lab::workloads::{SHOP, protect_shop};
use farshore_plan_lab::{CombinedLab, Engines, Options, demo};
use farshore_ramen_lab::Transport;
use farshore_testudo_lab::NAMESPACE;
use futures::StreamExt;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::options;

#[tokio::test(start_paused = true)]
async fn the_shop_is_recovered_from_west_alone_and_every_write_is_accounted_for() -> Result<()> {
    let own = Options {
        transport: Transport::Direct,
        plans: true,
        bare: false,
    };
    let lab = CombinedLab::start(options(), Engines::ALL, own, CancellationToken::new()).await?;
    assert!(demo::run(&lab, Path::new(".farshore"), Instant::now()).await?);

    let [old, new] = ["hub", "west"].map(|hub| Planner::on(&lab.lab, hub));
    let runs = new.runs.list("").await?;
    let unplanned = runs.iter().find(|run| run["spec"]["mode"] == "Unplanned");
    assert!(unplanned.unwrap()["status"]["prediction"]["rtoSeconds"].is_i64());
    let plan = new.plans.get("shop").await?;
    assert_eq!(plan["status"]["lastVerified"]["targetCluster"], "west");

    // GitOps creates the plan again on the old hub, which has stale statuses and would send the customers to the wrong site.
    old.plans.delete("shop").await?;
    pass(10).await;
    old.plans.create(example()?).await?;
    pass(40).await;
    assert_eq!(
        condition(&new.plans.get("shop").await?, "Copied")["status"],
        "True"
    );
    lab.lab.fault("west down").await?;
    pass(60).await;
    let run = old
        .ends(&old.start("Unplanned").await?, Phase::Aborted)
        .await?;
    assert!(crate::message(&run).contains("a newer hub"));
    assert!(run.tasks().iter().all(|task| !task.requested));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_the_lost_hub_has_not_confirmed_is_a_failed_sync_and_is_retried()
-> Result<()> {
    let engines = Engines {
        site_recovery: false,
        ramen: false,
        ..Engines::ALL
    };
    let cancel = CancellationToken::new();
    let lab = CombinedLab::start(options(), engines, Options::default(), cancel).await?;
    // Without a schedule, only a retry starts another run.
    protect_shop(&lab).await?;
    pass(20).await;
    let (user, sync) = (lab.testudo_user()?, "dr-ds-shop");
    let mut restores = lab.lab.objects("west", "Restore", "velero").changes();
    let trigger = json!({ "trigger": { "manual": format!("{:.0}", lab.lab.clock.now()) } });
    user.change("DataSync", sync, trigger).await?;
    while restores.next().await.unwrap().0["status"]["phase"] != "InProgress" {}
    lab.lab.fault("hub down").await?;
    pass(20).await;

    user.testudo.move_hub(&lab.lab, "west");
    pgctl(
        &lab.lab,
        "west",
        &["recover", "--yes", "--from", "east", "west"],
    )
    .await?;
    let poll = (Duration::from_millis(100), farshore_lab::wait::TIMEOUT);
    let is_protected = |instance: &Value| instance["status"]["fsmState"] == "Protected";
    let instances = lab.lab.objects("west", "DisasterInstance", NAMESPACE);
    instances.until(SHOP, poll, &is_protected).await?;
    let syncs = lab.lab.objects("west", "DataSync", NAMESPACE);
    let status = &syncs.get(sync).await?["status"];
    assert_eq!(status["torn"], Value::Null);
    let runs = Vec::from_iter(items(&status["history"]));
    assert_eq!(runs[0]["reason"], "RestoreInterrupted");
    let last = runs.last().unwrap();
    assert_eq!([&last["trigger"], &last["status"]], ["Retry", "Completed"]);
    user.check_invariants()
}
