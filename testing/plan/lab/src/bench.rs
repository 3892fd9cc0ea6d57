//! `farshore bench plans`: the predicted RTO of ten runs beside the measured one.

use anyhow::{Context, Result};
use farshore_lab::bench::{conditions, lab_options};
use farshore_lab::demo::print_table;
use farshore_lab::profile::Profile;
use farshore_plan_api::run::Phase;
use farshore_ramen_lab::Transport;
use tokio_util::sync::CancellationToken;

use crate::plans::{Planner, example};
use crate::{CombinedLab, Engines, Options, workloads};

const RUNS: usize = 10;

/// Runs the example's plan back and forth. The first run has nothing to be predicted from, and is not counted.
pub async fn run(transport: Transport, profile: Profile) -> Result<()> {
    let (options, _dir) = lab_options(profile)?;
    println!("{RUNS} runs, {}:", conditions(profile));
    let own = Options {
        transport,
        plans: true,
        bare: false,
    };
    let lab = CombinedLab::start(options, Engines::ALL, own, CancellationToken::new()).await?;
    let rows = Box::pin(measure(&lab)).await;
    lab.lab.stop();
    let rows = rows?;
    let is_near =
        |(_, predicted, measured): &&(_, i64, i64)| 5 * (predicted - measured).abs() <= *measured;
    let note = format!(
        "{} of {RUNS} predictions were within 20 %.",
        rows.iter().filter(is_near).count()
    );
    let row = |(mode, predicted, measured): &(&str, i64, i64)| {
        vec![(*mode).into(), predicted.to_string(), measured.to_string()]
    };
    let header = ["run", "predicted RTO (s)", "measured RTO (s)"];
    print_table(&header, rows.iter().map(row).collect(), &note);
    Ok(())
}

async fn measure(lab: &CombinedLab) -> Result<Vec<(&'static str, i64, i64)>> {
    let (vm, (), application) = futures::try_join!(
        workloads::protect_vm(lab),
        workloads::protect_shop(lab),
        workloads::protect_application(lab)
    )?;
    let planner = Planner::on(&lab.lab, "hub");
    planner.plans.create(example()?).await?;
    let (modes, mut rows) = (["Planned", "Failback"].into_iter().cycle(), Vec::new());
    for (number, mode) in modes.take(RUNS + 1).enumerate() {
        let name = planner.start(mode).await?;
        planner.approve(&name, "go-live").await?;
        let run = planner.ends(&name, Phase::Completed).await?;
        let status = run.status.unwrap_or_default();
        if number > 0 {
            let predicted = status.prediction.and_then(|p| p.rto_seconds);
            let times = predicted.zip(status.rto_seconds);
            let (predicted, measured) = times.context("the run has no RTO")?;
            rows.push((mode, predicted, measured));
        }
        lab.site_recovery_user()?.protected(&vm).await?;
        lab.ramen_user()?
            .settled(std::slice::from_ref(&application), "Relocated")
            .await?;
    }
    lab.check_invariants()?;
    Ok(rows)
}
