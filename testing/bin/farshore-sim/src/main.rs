//! `farshore-sim`: rehearses disasters, one for each seed.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Parser;
use farshore_sim::court::{self, Court};
use farshore_sim::histories::{Histories, SERVE};
use farshore_sim::outcome::{Outcome, Violation};
use farshore_sim::schedule::Schedule;
use farshore_sim::script::Script;
use farshore_sim::{draw, moments, ramen, serve, shrink, stage, testudo, trace, world};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Histories that are run to make a schedule shorter.
const TRIES: usize = 60;

#[derive(Parser)]
#[command(
    name = "farshore-sim",
    version,
    about = "Rehearses disasters in virtual time: one seed, one history, every promise checked"
)]
struct Cli {
    /// Whose disasters.
    #[arg(long, value_enum, default_value_t = Story::SiteRecovery)]
    story: Story,
    /// Seeds to run, `A..B` without B; 0..100 unless given. With --every-moment, only the histories of these numbers.
    #[arg(long, value_parser = seeds)]
    seeds: Option<Range<u64>>,
    /// Histories at a time; 0 for one on each core.
    #[arg(long, default_value_t = 0)]
    threads: usize,
    /// In place of seeds, disturb a protection, a planned and an unplanned failover and a test of one at every moment:
    /// each process dies at each of its writes, the link and each API server go away in each state. For Testudo: syncs,
    /// failovers, a reprotect, an undo and a drill; either site and the object store go away. For Ramen: each
    /// flow of a global group on both transports; each cluster goes away.
    #[arg(long, conflicts_with = "schedule")]
    every_moment: bool,
    /// In each history, a site loses power and is left by an unplanned failover.
    #[arg(long)]
    lost_sites: bool,
    /// Print the log of each history.
    #[arg(long)]
    trace: bool,
    /// Replay a schedule, as a violation prints it, in place of seeds.
    #[arg(long)]
    schedule: Option<PathBuf>,
    /// Run each history once, without comparing it to its repetition in a second round.
    #[arg(long)]
    once: bool,
    /// Stop at the first violation.
    #[arg(long)]
    first: bool,
    /// Begin no more seeds after so many seconds, and say which were left out.
    #[arg(long, value_name = "SECONDS")]
    within: Option<u64>,
    /// Print violations as they were found, without looking for a shorter schedule.
    #[arg(long)]
    no_shrink: bool,
    /// What the processes log to stderr, as in RUST_LOG.
    #[arg(long, env = "FARSHORE_LOG", default_value = "off")]
    log: String,
    /// Be a process in which the histories of one stem run.
    #[arg(long = SERVE.trim_start_matches('-'), hide = true)]
    serve_stem: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Story {
    SiteRecovery,
    Testudo,
    Ramen,
}

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text
        .split_once("..")
        .ok_or("seeds are given as A..B, for example 0..100")?;
    let number = |t: &str| t.parse::<u64>().map_err(|_| format!("{t:?} is no number"));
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
    if cli.serve_stem {
        return match cli.story {
            Story::SiteRecovery => serve::serve(world::history),
            Story::Testudo => serve::serve(testudo::world::history),
            Story::Ramen => serve::serve(ramen::world::history),
        };
    }
    match run(&cli) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: &Cli) -> anyhow::Result<bool> {
    let program = std::env::current_exe().context("finding this program")?;
    let seeds = cli.seeds.clone().unwrap_or(0..100);
    match (cli.story, &cli.schedule) {
        (Story::SiteRecovery, Some(file)) => replay::<Schedule>(cli, &program, file),
        (Story::SiteRecovery, None) if cli.every_moment => every_moment(cli, &program),
        (Story::SiteRecovery, None) if cli.lost_sites => {
            judge(cli, &program, seeds.map(draw::with_a_lost_site))
        }
        (Story::SiteRecovery, None) => judge(cli, &program, seeds.map(draw::schedule)),
        (_, _) if cli.lost_sites => {
            bail!("--lost-sites is for Site Recovery; the other stories lose sites without it")
        }
        (Story::Testudo, Some(file)) => replay::<testudo::schedule::Schedule>(cli, &program, file),
        (Story::Testudo, None) if cli.every_moment => {
            use testudo::moments::{disturbed, stories};
            every_scene(cli, &program, stories(), disturbed, |s| &mut s.seed)
        }
        (Story::Testudo, None) => judge(cli, &program, seeds.map(testudo::draw::schedule)),
        (Story::Ramen, Some(file)) => replay::<ramen::schedule::Schedule>(cli, &program, file),
        (Story::Ramen, None) if cli.every_moment => {
            use ramen::moments::{disturbed, stories};
            every_scene(cli, &program, stories(), disturbed, |s| &mut s.seed)
        }
        (Story::Ramen, None) => judge(cli, &program, seeds.map(ramen::draw::schedule)),
    }
}

fn replay<S: Script>(cli: &Cli, program: &Path, file: &Path) -> anyhow::Result<bool> {
    let text =
        std::fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?;
    let schedule: S = serde_json::from_str(&text)
        .with_context(|| format!("{} is no schedule of --story {}", file.display(), S::STORY))?;
    let mut outcome =
        Histories::logging(program, schedule.stem().clone(), &cli.log)?.run(&schedule);
    if !cli.once {
        outcome
            .violations
            .extend(court::compare(program, &schedule, &outcome)?);
    }
    print(cli, &schedule, &outcome);
    Ok(outcome.violations.is_empty())
}

/// All stories are judged together, so `--within` is for all of them.
fn every_scene<S: Script>(
    cli: &Cli,
    program: &Path,
    stories: Vec<(impl std::fmt::Display, S)>,
    disturbed: fn(&S, &[String]) -> Vec<S>,
    seed: fn(&mut S) -> &mut u64,
) -> anyhow::Result<bool> {
    let mut all = Vec::new();
    for (name, story) in stories {
        let quiet = Histories::of(program, story.stem().clone())?.run(&story);
        print(cli, &story, &quiet);
        let disturbed = disturbed(&story, &quiet.lines);
        if !quiet.violations.is_empty() || disturbed.is_empty() {
            bail!("{name} goes wrong although nothing disturbs it");
        }
        println!("{name}: {} moments", disturbed.len());
        all.extend(disturbed);
    }
    println!("{} moments in all", all.len());
    stage::number(&mut all, seed);
    judge(cli, program, all)
}

fn every_moment(cli: &Cli, program: &Path) -> anyhow::Result<bool> {
    let mut kept = true;
    for (name, story) in moments::stories() {
        let quiet = Histories::of(program, story.stem.clone())?.run(&story);
        print(cli, &story, &quiet);
        let disturbed = moments::disturbed(&story, &quiet.lines);
        println!("{name}, disturbed at {} moments:", disturbed.len());
        kept &= quiet.violations.is_empty() && !disturbed.is_empty();
        kept &= judge(cli, program, disturbed)?;
    }
    Ok(kept)
}

/// Runs histories on all threads, tells of them, and returns whether every promise was kept.
fn judge<S: Script>(
    cli: &Cli,
    program: &Path,
    schedules: impl IntoIterator<Item = S>,
) -> anyhow::Result<bool> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let court = Court {
        program,
        threads: if cli.threads == 0 { cores } else { cli.threads },
        rounds: if cli.once { 1 } else { 2 },
        within: cli.within.map(Duration::from_secs),
        first: cli.first,
        log: &cli.log,
        tell: &|schedule: &S, outcome| print(cli, schedule, outcome),
    };
    let wanted = |s: &S| {
        cli.seeds
            .as_ref()
            .is_none_or(|seeds| seeds.contains(&s.seed()))
    };
    let verdict = court.judge(schedules.into_iter().filter(wanted))?;
    println!("{}", verdict.figures(court.threads));
    for (what, seeds) in [
        ("NOT JUDGED", &verdict.late),
        ("NOT RUN A SECOND TIME", &verdict.once),
    ] {
        if let (Some(from), Some(to)) = (seeds.first(), seeds.last())
            && (verdict.failed.is_empty() || !cli.first)
        {
            println!(
                "{what}: {} of the seeds, {from} to {to} among them, for which no time was left",
                seeds.len()
            );
        }
    }
    if verdict.histories == 0 {
        bail!(
            "no history was run, so nothing is known: give it more time with --within, and seeds with --seeds"
        );
    }
    if verdict.failed.is_empty() {
        println!("every promise was kept");
        return Ok(true);
    }
    let names: Vec<String> = verdict
        .failed
        .iter()
        .map(|s| s.seed().to_string())
        .collect();
    println!("promises were broken with seeds {}", names.join(", "));
    if let Some(schedule) = verdict.failed.first().filter(|_| !cli.no_shrink) {
        explain(program, schedule)?;
    }
    Ok(false)
}

fn print(cli: &Cli, schedule: &impl Script, outcome: &Outcome) {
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

/// Prints the shortest schedule that breaks the same promise, and its story.
fn explain<S: Script>(program: &Path, schedule: &S) -> anyhow::Result<()> {
    let mut histories = Histories::of(program, schedule.stem().clone())?;
    let outcome = histories.run(schedule);
    let Some(first) = outcome.violations.first() else {
        return Ok(());
    };
    let (short, ended) = shrink::shrink(schedule, TRIES, |shorter| {
        if shorter.stem() != histories.stem() {
            histories = Histories::of(program, shorter.stem().clone())?;
        }
        let outcome = histories.run(shorter);
        let same = |v: &Violation| v.invariant == first.invariant;
        Ok(outcome.violations.iter().any(same).then_some(outcome))
    })?;
    println!(
        "seed {}: {} is broken by {} of {} things that happen:\n{}",
        schedule.seed(),
        first.invariant,
        short.size(),
        schedule.size(),
        serde_json::to_string_pretty(&short)?
    );
    let ended = ended.unwrap_or(outcome);
    for line in trace::story(&ended.lines) {
        println!("{line}");
    }
    Ok(())
}
