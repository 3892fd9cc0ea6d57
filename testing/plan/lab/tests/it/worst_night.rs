//! The demo, in virtual time.

use std::path::Path;

use anyhow::Result;
use farshore_lab::scenario::{options, pass};
use farshore_plan_api::run::Phase;
use farshore_plan_lab::plans::Planner;
use farshore_plan_lab::{CombinedLab, Engines, Options, demo};
use farshore_ramen_lab::Transport;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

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

    // The old hub has stale statuses, and would send the customers to the wrong site.
    lab.lab.fault("west down").await?;
    pass(60).await;
    let run = old
        .ends(&old.start("Unplanned").await?, Phase::Aborted)
        .await?;
    assert!(crate::message(&run).contains("A newer hub"));
    assert!(run.tasks().iter().all(|task| !task.requested));
    Ok(())
}
