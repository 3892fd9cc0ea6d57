//! `farshore-sim`: deterministic simulation of each engine, one run for each seed.

use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Parser;
use farshore_lab::rng::Rng;
use farshore_plan_sim::{PowerCut, Ransomware, WorstNight};
use farshore_ramen_sim::Ramen;
use farshore_simulation::outcome::{Outcome, Violation};
use farshore_simulation::runner::{self, Runner};
use farshore_simulation::schedule::AnySchedule;
use farshore_simulation::simulation::Simulation;
use farshore_simulation::worker::{SERVE, Worker};
use farshore_simulation::{serve, shrink, trace};
use farshore_site_recovery_sim::SiteRecovery;
use farshore_site_recovery_sim::generate::with_a_lost_site;
use farshore_testudo_sim::Testudo;

/// The most runs that are spent on shortening a schedule.
const TRIES: usize = 60;

#[derive(Parser)]
#[command(
    name = "farshore-sim",
    version,
    about = "Simulate disasters in virtual time and check the safety invariants. One seed gives one run"
)]
struct Cli {
    /// The engine to simulate, the loss of the hub together with a site, a restore after ransomware, or a power cut in any activity.
    #[arg(long, value_enum, default_value_t = Story::SiteRecovery)]
    story: Story,
    /// Seeds to run, as `A..B` (B is excluded). Default: 0..100. With --every-moment, the numbers of the crash points.
    #[arg(long, value_parser = seeds)]
    seeds: Option<Range<u64>>,
    /// Number of parallel runs; 0 means one per core.
    #[arg(long, default_value_t = 0)]
    threads: usize,
    /// Run every crash point instead of seeds: each process dies at each of its writes, and each cluster, link or
    /// object store goes down in each state of the engine's main flows.
    #[arg(long, conflicts_with = "schedule")]
    every_moment: bool,
    /// With --every-moment, only the flows whose names begin with this; can be repeated.
    #[arg(long, value_name = "PREFIX", requires = "every_moment")]
    flow: Vec<String>,
    /// Power cuts only: run this case, such as vms-pause/east/rest.1; can be repeated. A violation prints its case.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["schedule", "every_moment", "seeds", "list"])]
    case: Vec<String>,
    /// Site Recovery only: lose a site in every run, followed by an unplanned failover.
    #[arg(long)]
    lost_sites: bool,
    /// Print each schedule as a line of JSON instead of running it.
    #[arg(long, conflicts_with = "schedule")]
    list: bool,
    /// Print the log of each run.
    #[arg(long)]
    trace: bool,
    /// Replay a schedule from a file instead of seeds. A violation prints its schedule.
    #[arg(long)]
    schedule: Option<PathBuf>,
    /// Run each seed once. By default it runs twice, and the two logs must be equal.
    #[arg(long)]
    once: bool,
    /// Stop at the first violation.
    #[arg(long)]
    first: bool,
    /// Start no more runs after this time, and list the seeds that were skipped.
    #[arg(long, value_name = "SECONDS")]
    within: Option<u64>,
    /// Do not search for a shorter schedule with the same violation.
    #[arg(long)]
    no_shrink: bool,
    /// Log filter for stderr, in the syntax of RUST_LOG.
    #[arg(long, env = "FARSHORE_LOG", default_value = "off")]
    log: String,
    /// Be the worker process of one checkpoint.
    #[arg(long = SERVE.trim_start_matches('-'), hide = true)]
    worker: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Story {
    SiteRecovery,
    Testudo,
    Ramen,
    WorstNight,
    Ransomware,
    PowerCut,
}

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text
        .split_once("..")
        .ok_or("expected A..B, such as 0..100")?;
    let number = |t: &str| {
        t.parse::<u64>()
            .map_err(|_| format!("{t:?} is not a number"))
    };
    Ok(number(from)?..number(to)?)
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let filter = tracing_subscriber::EnvFilter::new(&cli.log);
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .without_time()
        .init();
    let passed = match cli.story {
        Story::PowerCut if !cli.case.is_empty() => run_cases(&cli),
        _ if !cli.case.is_empty() => {
            Err(anyhow::anyhow!("--case applies only to --story power-cut"))
        }
        Story::SiteRecovery if cli.lost_sites => run::<SiteRecovery>(&cli, with_a_lost_site),
        _ if cli.lost_sites => Err(anyhow::anyhow!(
            "--lost-sites applies only to Site Recovery; the other engines lose sites by default"
        )),
        Story::SiteRecovery => run::<SiteRecovery>(&cli, SiteRecovery::generate),
        Story::Testudo => run::<Testudo>(&cli, Testudo::generate),
        Story::Ramen => run::<Ramen>(&cli, Ramen::generate),
        Story::WorstNight => run::<WorstNight>(&cli, WorstNight::generate),
        Story::Ransomware => run::<Ransomware>(&cli, Ransomware::generate),
        Story::PowerCut => run::<PowerCut>(&cli, PowerCut::generate),
    };
    match passed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// This program, which its workers are too.
fn program() -> anyhow::Result<PathBuf> {
    if !cfg!(target_os = "linux") {
        bail!("the simulation needs Linux: elsewhere a seed would not repeat its run");
    }
    std::env::current_exe().context("finding this program")
}

fn run_cases(cli: &Cli) -> anyhow::Result<bool> {
    let mut schedules = Vec::new();
    for (number, name) in (0..).zip(&cli.case) {
        let mut schedule = PowerCut::case(name)?;
        schedule.set_seed(number);
        schedules.push(schedule);
    }
    run_all::<PowerCut>(cli, &program()?, schedules)
}

/// Returns whether there was no violation.
fn run<E: Simulation>(cli: &Cli, generate: fn(u64) -> E::Schedule) -> anyhow::Result<bool> {
    let program = &program()?;
    if cli.worker {
        return Ok(serve::serve::<E>() == ExitCode::SUCCESS);
    }
    let schedules = match &cli.schedule {
        Some(file) => return replay::<E>(cli, program, file),
        None if cli.every_moment => crash_points::<E>(cli, program)?,
        None => cli.seeds.clone().unwrap_or(0..100).map(generate).collect(),
    };
    if cli.list {
        for schedule in &schedules {
            writeln!(std::io::stdout(), "{}", serde_json::to_string(schedule)?)?;
        }
        return Ok(true);
    }
    run_all::<E>(cli, program, schedules)
}

fn replay<E: Simulation>(cli: &Cli, program: &Path, file: &Path) -> anyhow::Result<bool> {
    let text =
        std::fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?;
    let schedule: E::Schedule = serde_json::from_str(&text).with_context(|| {
        format!(
            "{} is not a schedule of --story {}",
            file.display(),
            E::STORY
        )
    })?;
    let mut outcome =
        Worker::<E>::start(program, schedule.checkpoint().clone(), &cli.log)?.run(&schedule);
    if !cli.once {
        outcome
            .violations
            .extend(runner::compare::<E>(program, &schedule, &outcome)?);
    }
    print(cli, &schedule, &outcome);
    Ok(outcome.violations.is_empty())
}

/// The crash points of all flows. They are numbered in a mixed order, so that any range is a sample of all flows and faults.
fn crash_points<E: Simulation>(cli: &Cli, program: &Path) -> anyhow::Result<Vec<E::Schedule>> {
    let (mut all, mut failed, mut flows) = (Vec::new(), Vec::new(), E::flows());
    if !cli.flow.is_empty() {
        flows.retain(|(name, _)| cli.flow.iter().any(|it| name.starts_with(it.as_str())));
    }
    let mut last: Option<Worker<E>> = None;
    for (name, flow) in flows {
        let mut worker = match last.take() {
            Some(worker) if worker.checkpoint() == flow.checkpoint() => worker,
            _ => Worker::<E>::start(program, flow.checkpoint().clone(), "off")?,
        };
        let outcome = worker.run(&flow);
        last = Some(worker);
        print(cli, &flow, &outcome);
        let points = E::crash_points(&flow, &outcome.lines);
        if !outcome.violations.is_empty() || points.is_empty() {
            failed.push(name);
            continue;
        }
        println!("{name}: {} crash points", points.len());
        all.extend(points);
    }
    ensure!(
        failed.is_empty(),
        "these fail without any fault: {}",
        failed.join(", ")
    );
    println!("{} crash points in total", all.len());
    let mut rng = Rng::new(0, "moments");
    all.sort_by_cached_key(|_| rng.number());
    for (number, schedule) in (0..).zip(&mut all) {
        schedule.set_seed(number);
    }
    all.retain(|s| {
        cli.seeds
            .as_ref()
            .is_none_or(|seeds| seeds.contains(&s.seed()))
    });
    Ok(all)
}

/// Executes runs on all threads, prints the result, and returns whether there was no violation.
fn run_all<E: Simulation>(
    cli: &Cli,
    program: &Path,
    schedules: Vec<E::Schedule>,
) -> anyhow::Result<bool> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let runner = Runner::<E> {
        program,
        threads: if cli.threads == 0 { cores } else { cli.threads },
        rounds: if cli.once { 1 } else { 2 },
        within: cli.within.map(Duration::from_secs),
        first: cli.first,
        log: &cli.log,
        on_outcome: &|schedule, outcome| print(cli, schedule, outcome),
    };
    let report = runner.run_all(schedules)?;
    println!("{}", report.throughput(runner.threads));
    for (what, seeds) in [("NOT RUN", &report.late), ("NOT REPEATED", &report.once)] {
        if let (Some(from), Some(to)) = (seeds.first(), seeds.last())
            && (report.failed.is_empty() || !cli.first)
        {
            println!(
                "{what}: {} seeds between {from} and {to}; the time limit was reached",
                seeds.len()
            );
        }
    }
    if report.runs == 0 {
        bail!("nothing was run; check --seeds and --within");
    }
    let Some(first) = report.failed.first() else {
        println!("no violations");
        return Ok(true);
    };
    let seeds = Vec::from_iter(report.failed.iter().map(|s| s.seed().to_string()));
    println!("violations with seeds {}", seeds.join(", "));
    if !cli.no_shrink {
        explain::<E>(program, first)?;
    }
    Ok(false)
}

fn print(cli: &Cli, schedule: &impl AnySchedule, outcome: &Outcome) {
    if cli.trace {
        println!("{}", outcome.lines.join("\n"));
    }
    if cli.trace || cli.schedule.is_some() {
        println!(
            "seed {}: {:.1} s, log {:016x}",
            schedule.seed(),
            outcome.seconds,
            trace::hash(&outcome.lines)
        );
    }
    for violation in &outcome.violations {
        println!(
            "seed {}: {}: {}",
            schedule.seed(),
            violation.invariant,
            violation.text
        );
    }
}

/// Prints the shortest schedule that violates the same invariant, and a summary of its log.
fn explain<E: Simulation>(program: &Path, schedule: &E::Schedule) -> anyhow::Result<()> {
    let mut worker = Worker::<E>::start(program, schedule.checkpoint().clone(), "off")?;
    let outcome = worker.run(schedule);
    let Some(first) = outcome.violations.first() else {
        return Ok(());
    };
    let (short, ended) = shrink::shrink(schedule, TRIES, |shorter| {
        if shorter.checkpoint() != worker.checkpoint() {
            worker = Worker::<E>::start(program, shorter.checkpoint().clone(), "off")?;
        }
        let outcome = worker.run(shorter);
        let same = |v: &Violation| v.invariant == first.invariant;
        Ok(outcome.violations.iter().any(same).then_some(outcome))
    })?;
    println!(
        "seed {}: {} is still violated with {} of the {} actions and faults:\n{}",
        schedule.seed(),
        first.invariant,
        short.size(),
        schedule.size(),
        serde_json::to_string_pretty(&short)?
    );
    let ended = ended.unwrap_or(outcome);
    for line in trace::summary(&ended.lines, E::KEY_CHANGES) {
        println!("{line}");
    }
    Ok(())
}
