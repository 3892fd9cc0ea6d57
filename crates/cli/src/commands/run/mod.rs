//! `run`: starts, follows and steers the runs of a RecoveryPlan.

pub mod report;

use clap::{Subcommand, ValueEnum};
use farshore_client::operations::Proposer;
use farshore_common::outcome::End;
use farshore_common::{meta, text, words};
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_workloads::board::objects::id_of;
use farshore_workloads::board::runs::waiting_steps;
use farshore_workloads::propose::Proposal;
use farshore_workloads::propose::run::{self, NewRun};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::options::WaitOptions;
use super::proposals::{self, Reading};
use super::session::{Hub, age};
use super::{plans, spelling};
use crate::exit::Exit;
use crate::output::{self, Confirmation};
use crate::table::cell;
use crate::{time, wait};

#[derive(Subcommand)]
pub enum Verb {
    /// Show what a run of a plan would do, ask, and start it
    Start(Start),
    /// Show a run: its progress, or its record
    Status {
        /// The run, or a plan for its latest run
        name: String,
        #[command(flatten)]
        waiting: WaitOptions,
    },
    /// List the runs
    List,
    /// Approve a step that waits
    Approve {
        /// The run, or a plan for its latest run
        name: String,
        /// The step [default: the only one that waits]
        step: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        waiting: WaitOptions,
    },
    /// Start no further step; stopped workloads stay stopped
    Pause {
        /// The run, or a plan for its latest run
        name: String,
    },
    /// Continue a paused run
    Resume {
        /// The run, or a plan for its latest run
        name: String,
        #[command(flatten)]
        waiting: WaitOptions,
    },
    /// End a run; workloads that have not begun to start on the target return
    Abort {
        /// The run, or a plan for its latest run
        name: String,
        #[command(flatten)]
        _unasked: output::Unasked,
        #[command(flatten)]
        waiting: WaitOptions,
    },
}

#[derive(clap::Args)]
pub struct Start {
    /// The RecoveryPlan
    pub plan: String,
    /// The kind of run
    #[arg(long, value_enum)]
    pub mode: Kind,
    /// The target [default: the plan's recovery site; its primary for a failback]
    #[arg(long, value_name = "CLUSTER")]
    pub to: Option<String>,
    /// For a test or restore: start each workload from its newest recovery point before this time, or this long ago
    #[arg(long, value_name = "TIME", value_parser = time::past)]
    pub before: Option<Timestamp>,
    /// For a restore: keep no point that undoes it
    #[arg(long)]
    pub skip_undo_point: bool,
    /// For a restore: leave the workloads on the points' site, and do not fail them back
    #[arg(long)]
    pub stay: bool,
    /// Give the consent that an engine needs, such as to start on outdated, inconsistent or incomplete data
    #[arg(long)]
    pub force: bool,
    /// The reason, for the record
    #[arg(long)]
    pub reason: Option<String>,
    /// Print the steps, the critical path, the data at risk and the predicted time, and change nothing
    #[arg(long, conflicts_with = "wait")]
    pub dry_run: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub waiting: WaitOptions,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Kind {
    /// Stop the workloads, and start them on the target; no data is lost
    Planned,
    /// Start them on the target without the source
    Unplanned,
    /// A planned run to the primary site
    Failback,
    /// Start test copies, probe them, and remove them
    Test,
    /// Stop the workloads, and start them from recovery points; needs --before
    Restore,
}

impl Verb {
    pub async fn run(self, hub: &Hub) -> anyhow::Result<()> {
        match self {
            Self::Start(start) => start.run(hub).await,
            Self::List => list(hub).await,
            Self::Status { name, waiting } => follow(hub, find(hub, &name).await?, waiting).await,
            Self::Approve {
                name,
                step,
                confirmation,
                waiting,
            } => {
                let run = find(hub, &name).await?;
                let step = step.map_or_else(|| waiting_step(&run), Ok)?;
                output::note(&question(&run, &step));
                confirmation.ask_on_terminal("Approve?")?;
                let spec = json!({ "approvals": [{ "step": step }] });
                let run = hub.set(&run, spec).await?;
                if waiting.wait {
                    // A restore's failback may ask for the same approval, which this caller could then not give.
                    return watch(hub, run, waiting, false).await;
                }
                hub.done(&run, &format!("step {step} approved"))
            }
            Self::Pause { name } => {
                let run = change(hub, &name, json!({ "paused": true })).await?;
                hub.done(&run, "paused")
            }
            Self::Resume { name, waiting } => {
                let run = change(hub, &name, json!({ "paused": null })).await?;
                changed(hub, run, waiting, "resumed").await
            }
            Self::Abort { name, waiting, .. } => {
                let run = change(hub, &name, json!({ "abort": true })).await?;
                changed(hub, run, waiting, "is being aborted").await
            }
        }
    }
}

impl Start {
    pub async fn run(self, hub: &Hub) -> anyhow::Result<()> {
        let mut all: Vec<RecoveryPlan> = plans::list(hub).await?;
        let known = Vec::from_iter(all.iter().map(|plan| meta::name(&plan.metadata).to_owned()));
        all.retain(|plan| meta::name(&plan.metadata) == self.plan);
        let plan = plans::only(all, &self.plan, &known, hub, "readiness")?;
        let reading = Reading::new(hub, meta::namespace(&plan.metadata)).await?;
        self.start(hub, reading.proposer(hub), &plan).await
    }

    /// For a caller that has read the hub.
    pub async fn start(
        self,
        hub: &Hub,
        proposer: Proposer<'_>,
        plan: &RecoveryPlan,
    ) -> anyhow::Result<()> {
        let mode = match self.mode {
            Kind::Planned => Mode::Planned,
            Kind::Unplanned => Mode::Unplanned,
            Kind::Failback => Mode::Failback,
            Kind::Test => Mode::Test,
            Kind::Restore => Mode::Restore,
        };
        let asked = NewRun {
            to: self.to,
            before: self.before,
            force: self.force,
            stay: self.stay,
            skip_undo_point: self.skip_undo_point,
            reason: self.reason,
            ..NewRun::new(&id_of(plan), mode)
        };
        let launch = Launch {
            dry_run: self.dry_run,
            confirmation: self.confirmation,
            waiting: self.waiting,
        };
        launch.run(hub, proposer, plan, &asked).await
    }
}

/// How a run is previewed, confirmed and followed.
pub struct Launch {
    pub dry_run: bool,
    pub confirmation: Confirmation,
    pub waiting: WaitOptions,
}

impl Launch {
    pub async fn run(
        self,
        hub: &Hub,
        proposer: Proposer<'_>,
        plan: &RecoveryPlan,
        asked: &NewRun,
    ) -> anyhow::Result<()> {
        let (target, proposal) = show(hub, proposer, plan, asked, self.dry_run).await?;
        match asked.mode {
            _ if self.dry_run => return Ok(()),
            Mode::Test => {}
            Mode::Restore => self.confirmation.ask(&format!(
                "Stop the workloads, and start them on {target} from these points?"
            ))?,
            Mode::Unplanned => self
                .confirmation
                .ask(&format!("Start the workloads on {target}?"))?,
            _ => self
                .confirmation
                .ask(&format!("Stop the workloads, and start them on {target}?"))?,
        }
        let (made, effect) = proposals::send(hub, &proposal).await?;
        changed(hub, made, self.waiting, spelling::effect(effect)).await
    }
}

/// Shows what a run would do, and fails if it would not start. Returns its target and its proposal.
pub async fn show(
    hub: &Hub,
    proposer: Proposer<'_>,
    plan: &RecoveryPlan,
    asked: &NewRun,
    dry_run: bool,
) -> anyhow::Result<(String, Proposal)> {
    let (preview, proposal) = proposer.decide(|cx| run::preview(cx, asked)).await;
    let Some(preview) = preview else {
        return Err(proposals::refusal(hub, &proposal.blockers));
    };
    let text = report::preview(plan, &preview, hub.is_brief() && !dry_run);
    if dry_run {
        hub.print(&preview, &text)?;
    } else {
        output::note(&hub.in_context(&text));
    }
    let checks = Vec::from_iter(preview.checks.iter().map(run::check_line));
    let mut warnings = proposal.warnings.clone();
    warnings.retain(|warning| !checks.contains(warning) && !preview.cautions.contains(warning));
    hub.warn(&warnings);
    if let Err(error) = proposals::refuse(hub, &proposal.blockers) {
        return Err(Exit::of(&error).because(format!("the run would not start. {error}")));
    }
    Ok((preview.target_cluster, proposal))
}

async fn list(hub: &Hub) -> anyhow::Result<()> {
    let mut runs: Vec<RecoveryRun> = plans::list(hub).await?;
    runs.sort_by_key(|run| run.metadata.creation_timestamp.clone());
    hub.print_table(
        &runs,
        "NAMESPACE NAME MODE TARGET STATE RTO BY AGE",
        |run| {
            let status = run.status.clone().unwrap_or_default();
            let (namespace, name) = meta::namespace_and_name(&run.metadata);
            vec![
                namespace.into(),
                name.into(),
                run.spec.mode.to_string(),
                cell(status.target_cluster),
                run.outcome().state.into(),
                cell(status.rto_seconds.map(|seconds| format!("{seconds}s"))),
                cell(run.spec.requested_by.as_ref().map(|user| &user.username)),
                age(run),
            ]
        },
    )
}

/// The run of this name; else the plan's run that is at work, or its latest.
async fn find(hub: &Hub, name: &str) -> anyhow::Result<RecoveryRun> {
    let mut runs: Vec<RecoveryRun> = plans::list(hub).await?;
    let names = |run: &RecoveryRun| {
        [
            meta::name(&run.metadata).to_owned(),
            run.spec.plan_ref.name.clone(),
        ]
    };
    let known = Vec::from_iter(runs.iter().flat_map(names));
    let is_named = |run: &RecoveryRun| meta::name(&run.metadata) == name;
    if runs.iter().any(is_named) {
        runs.retain(is_named);
    } else {
        runs.retain(|run| run.spec.plan_ref.name == name);
    }
    if runs.iter().any(|run| !run.has_ended()) {
        runs.retain(|run| !run.has_ended());
    }
    // Creation times have whole seconds.
    runs.sort_by_key(|run| run.status.as_ref().map(|s| s.start_time.clone()));
    plans::only(runs, name, &known, hub, "run list")
}

/// Who is to approve a step, by when, and what the plan's author asks of them.
pub fn question(run: &RecoveryRun, step: &str) -> String {
    let message = run.approval(step).and_then(|it| it.message.as_deref());
    let terms = run
        .tasks()
        .iter()
        .find(|it| it.step == step)
        .and_then(|task| {
            Some(format!(
                " by {} until {}",
                words::list(&task.owners),
                words::moment(task.deadline()?.0)
            ))
        });
    let all = format!(
        "Step {step} needs approval{}. {}",
        terms.unwrap_or_default(),
        message.unwrap_or_default()
    );
    text::line(all.trim_end())
}

fn waiting_step(run: &RecoveryRun) -> anyhow::Result<String> {
    match &waiting_steps(run)[..] {
        [step] => Ok((*step).into()),
        [] => Err(Exit::Refused.because("no step of the run waits for an approval")),
        steps => Err(Exit::Usage.because(format!(
            "name one of the steps that wait: {}",
            steps.join(", ")
        ))),
    }
}

async fn change(hub: &Hub, name: &str, spec: Value) -> anyhow::Result<RecoveryRun> {
    Ok(hub.set(&find(hub, name).await?, spec).await?)
}

async fn changed(
    hub: &Hub,
    run: RecoveryRun,
    waiting: WaitOptions,
    what: &str,
) -> anyhow::Result<()> {
    match waiting.wait {
        true => follow(hub, run, waiting).await,
        false => hub.done(&run, what),
    }
}

/// Prints a run; with `--wait`, at its end, or at that of its failback.
pub async fn follow(hub: &Hub, run: RecoveryRun, waiting: WaitOptions) -> anyhow::Result<()> {
    watch(hub, run, waiting, true).await
}

async fn watch(
    hub: &Hub,
    run: RecoveryRun,
    waiting: WaitOptions,
    with_failback: bool,
) -> anyhow::Result<()> {
    let again = format!("run status {} --wait", meta::name(&run.metadata));
    let poll = |run: &RecoveryRun| {
        let begun = run.tasks().iter().rev().filter(|task| {
            task.start_time.is_some() && !(hub.is_brief() && task.state == State::Completed)
        });
        let lines = begun.map(|it| {
            let why = it.message.clone().filter(|_| it.state == State::Running);
            wait::line(&it.name, it.state.as_str(), why)
        });
        let failback = run
            .failed_back()
            .filter(|_| with_failback && run.awaits_failback());
        let failback =
            failback.map(|it| wait::line("failback", "Running", Some(it.message.clone())));
        let is_over = run.has_ended() && failback.is_none();
        (Vec::from_iter(failback.into_iter().chain(lines)), is_over)
    };
    let run = hub.follow(run, waiting, &again, poll).await?;
    let is_brief = hub.is_brief() && waiting.wait && run.phase() == Some(Phase::Completed);
    hub.print(&run, &report::run(&run, is_brief))?;
    let outcome = run.outcome();
    // The user has asked for the abort, also for that of a restore's failback.
    let is_as_asked =
        run.spec.abort && (outcome.end == Some(End::Aborted) || run.has_missed_failback());
    match outcome.end {
        _ if !waiting.wait || is_as_asked => Ok(()),
        None | Some(End::Succeeded) => Ok(()),
        Some(_) if run.has_missed_failback() => {
            Err(Exit::Error.because("the restore has completed, but its failback has not"))
        }
        Some(_) => Err(Exit::Error.because(format!("the run ended as {}", outcome.state))),
    }
}
