//! Many instances whose data is synced every minute: schedule lag, API writes of a run, memory.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::bench::{
    Marks, conditions, lab_options, operator_program, peak_memory, print_writes,
};
use farshore_lab::objects::{items, text};
use farshore_lab::profile::Profile;
use futures::future::BoxFuture;
use jiff::Timestamp;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{App, OPERATOR, Options, User};

/// Ticks of the schedule that are measured.
const TICKS: usize = 3;

/// In real time, the operator is a program of its own.
pub fn run(instances: usize, profile: Profile) -> BoxFuture<'static, Result<()>> {
    Box::pin(measure(instances, profile))
}

async fn measure(instances: usize, profile: Profile) -> Result<()> {
    let (mut options, _dir) = lab_options(profile)?;
    // The pods of the applications and of their restores must fit.
    options.nodes = options.nodes.max(instances.div_ceil(100));
    println!("{instances} instances, {}:", conditions(profile));
    let mut testudo = Options::default();
    if profile.is_quick() {
        // Velero runs one restore at a time. It is not what is measured, so it is far quicker than a real one.
        let quick = Duration::from_millis(1);
        (
            testudo.velero.timings.phase,
            testudo.velero.timings.file,
            options.timings.pod_start,
        ) = (quick, quick, quick);
    }
    let user = User::start(options, testudo, CancellationToken::new()).await?;
    let lab = &user.lab;
    if profile.is_quick() {
        lab.processes
            .subprocesses()
            .with(operator_program("testudo")?);
        lab.processes.restart(OPERATOR);
    }
    user.register().await?;
    let names: Vec<String> = (0..instances).map(|n| format!("app{n:03}")).collect();
    for name in &names {
        user.install("east", &App::new(name).stateful_set("db", 1))
            .await?;
    }
    let begun = tokio::time::Instant::now();
    for name in &names {
        user.rolled_out("east", name).await?;
        user.create_instance(name, json!({})).await?;
    }
    for name in &names {
        user.in_state("DisasterInstance", name, "Protected").await?;
    }
    println!("  all Protected after {} s", begun.elapsed().as_secs());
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
    if !profile.is_quick() {
        // The restores queue, so it takes longer until each instance has had its turns.
        let ticks = TICKS + instances;
        tokio::time::sleep(Duration::from_mins(ticks as u64)).await;
        report(&user, first_tick, ticks, marks.writes(lab)).await?;
        return user.check_invariants();
    }
    let operator = lab
        .processes
        .subprocesses()
        .running()
        .into_iter()
        .next()
        .context("the operator is not running")?
        .2
        .to_string();
    let before = (processor_seconds(&operator)?, processor_seconds("self")?);
    tokio::time::sleep(Duration::from_secs(60 * TICKS as u64)).await;
    report(&user, first_tick, TICKS, marks.writes(lab)).await?;
    println!(
        "  peak memory of the operator: {} MiB",
        peak_memory(&operator).context("the operator has restarted")?
    );
    println!(
        "  processor time in these {TICKS} minutes: operator {} s, lab {} s",
        processor_seconds(&operator)? - before.0,
        processor_seconds("self")? - before.1
    );
    user.check_invariants()
}

/// User and system time of a process. Linux counts them in hundredths of a second.
fn processor_seconds(process: &str) -> Result<u64> {
    let path = format!("/proc/{process}/stat");
    let stat = std::fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let times = after_name.split_whitespace().skip(11).take(2);
    Ok(times.map(str::parse::<u64>).sum::<Result<u64, _>>()? / 100)
}

async fn report(
    user: &User,
    first_tick: i64,
    ticks: usize,
    writes: BTreeMap<String, usize>,
) -> Result<()> {
    let syncs = user.hub("DataSync").list("").await?;
    let (mut lags, mut durations, mut failed) = (Vec::new(), Vec::new(), 0);
    let histories = syncs.iter().map(|sync| &sync["status"]["history"]);
    for (before, run) in histories.flat_map(|runs| items(runs).zip(items(runs).skip(1))) {
        let second = |time| text(time).parse().map(Timestamp::as_second);
        let (start, end) = (second(&run["startTime"])?, second(&run["completionTime"])?);
        let due = (second(&before["completionTime"])? / 60 + 1) * 60;
        if end >= first_tick {
            lags.extend((run["trigger"] == "Schedule").then_some(start - due));
            durations.push(end - start);
            failed += usize::from(run["status"] != "Completed");
        }
    }
    ensure!(
        !lags.is_empty(),
        "no scheduled run ended in {ticks} minutes"
    );
    let runs = durations.len();
    println!(
        "  {runs} of {} due syncs ended, {failed} failed",
        syncs.len() * ticks
    );
    for (what, mut seconds) in [("schedule lag", lags), ("sync duration", durations)] {
        seconds.sort_unstable();
        println!(
            "  {what}: median {} s, worst {} s",
            seconds[seconds.len() / 2],
            seconds[seconds.len() - 1]
        );
    }
    print_writes(&writes, runs, "sync");
    Ok(())
}
