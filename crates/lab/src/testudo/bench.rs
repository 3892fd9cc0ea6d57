//! Many instances whose data is synced every minute: schedule lag, API writes of a run, memory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_runtime::Clock;
use futures::future::BoxFuture;
use jiff::Timestamp;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{App, OPERATOR, Options, User};
use crate::bench::{in_virtual_time, memory_of, quiet_options};
use crate::engine::temporary;
use crate::lab::{Lab, LabOptions};
use crate::measure::Marks;
use crate::objects::{items, text};

/// Ticks of the schedule that are measured.
const TICKS: usize = 3;

/// Measures in virtual time, and again in real time with the operator as a program of its own, if that is built.
pub fn run(instances: usize) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        println!("{instances} instances in virtual time, where computing takes none:");
        in_virtual_time(measure(instances, quiet_options(1), None))??;
        let program = std::env::current_exe()
            .context("finding this program")?
            .with_file_name("farshore-operator");
        if !program.exists() {
            println!(
                "{} is not built, so the operator's memory is not measured",
                program.display()
            );
            return Ok(());
        }
        println!("{instances} instances in real time:");
        let dir = temporary()?;
        let options = LabOptions {
            clock: Clock::system(),
            dir: Some(dir.clone()),
            ..quiet_options(1)
        };
        let measured = measure(instances, options, Some(program)).await;
        let _ = std::fs::remove_dir_all(dir);
        measured
    })
}

async fn measure(
    instances: usize,
    mut options: LabOptions,
    program: Option<PathBuf>,
) -> Result<()> {
    // Velero runs one restore at a time. It is not what is measured, so it is far quicker than a real one.
    let mut testudo = Options::default();
    let quick = Duration::from_millis(1);
    (
        testudo.velero.timings.phase,
        testudo.velero.timings.file,
        options.timings.pod_start,
    ) = (quick, quick, quick);
    let user = User::new(Arc::new(
        Lab::with_testudo(options, testudo, CancellationToken::new()).await?,
    ))?;
    let lab = &user.lab;
    if let Some(program) = program {
        lab.processes.apart().with(program);
        lab.processes.restart(OPERATOR);
    }
    user.register().await?;
    let names: Vec<String> = (0..instances).map(|n| format!("app{n:03}")).collect();
    for name in &names {
        user.install("east", &App::new(name).stateful_set("db", 1))
            .await?;
    }
    for name in &names {
        user.rolled_out("east", name).await?;
        user.create_instance(name, json!({})).await?;
    }
    for name in &names {
        user.in_state("DisasterInstance", name, "Protected").await?;
    }
    user.change(
        "DisasterConfig",
        "east-west",
        json!({ "dataSyncPolicy": "data-every-minute" }),
    )
    .await?;

    // From a second before a tick, when what the new schedule had to catch up is over.
    let now = lab.clock.now().as_second();
    let first_tick = (now / 60 + 2) * 60;
    tokio::time::sleep(Duration::from_secs(first_tick.abs_diff(now + 1))).await;
    let marks = Marks::now(lab);
    tokio::time::sleep(Duration::from_secs(60 * TICKS as u64)).await;
    report(&user, first_tick, marks.writes(lab)).await?;
    for (_, _, id) in lab.processes.apart().running() {
        println!(
            "  peak memory of the operator: {} MiB",
            memory_of(&id.to_string())? / 1024
        );
    }
    user.promises_kept()
}

async fn report(user: &User, first_tick: i64, writes: BTreeMap<String, usize>) -> Result<()> {
    let syncs = user.hub("DataSync").list("").await?;
    let (mut lags, mut durations, mut failed) = (Vec::new(), Vec::new(), 0);
    for run in syncs
        .iter()
        .flat_map(|sync| items(&sync["status"]["history"]))
    {
        let second = |field: &str| text(&run[field]).parse().map(Timestamp::as_second);
        let (start, end) = (second("startTime")?, second("completionTime")?);
        if end >= first_tick {
            lags.extend((run["trigger"] == "Schedule").then_some(start % 60));
            durations.push(end - start);
            failed += usize::from(run["status"] != "Completed");
        }
    }
    ensure!(
        !lags.is_empty(),
        "no scheduled run ended in {TICKS} minutes"
    );
    let runs = durations.len();
    println!(
        "  {runs} runs ended of {} that were due, {failed} failed",
        syncs.len() * TICKS
    );
    for (what, mut seconds) in [("schedule lag", lags), ("duration of a run", durations)] {
        seconds.sort_unstable();
        println!(
            "  {what}: median {} s, worst {} s",
            seconds[seconds.len() / 2],
            seconds[seconds.len() - 1]
        );
    }
    let per_run = |writes: usize| writes as f64 / runs as f64;
    println!(
        "  {:.1} API writes of the operator for each run",
        per_run(writes.values().sum())
    );
    for (writer, count) in writes {
        println!("{:>10.1}  {writer}", per_run(count));
    }
    Ok(())
}
