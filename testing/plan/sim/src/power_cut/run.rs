//! One run: the activity, the cut, and the rule.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use farshore_lab::topology::peer_of;
use farshore_simulation::faults::set_power;
use farshore_simulation::forks::Forks;
use farshore_simulation::invariant;
use farshore_simulation::outcome::{Broken, Outcome};
use farshore_simulation::steps::{POLL_INTERVAL, TIMEOUT};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep};

use super::flows::{self, Action, Flow};
use super::lab::Run;
use super::schedule::Schedule;
use super::workloads::{Workload, new_vm};
use crate::run::refused;

/// Workloads count as running after this time without a stop. An operation that goes on after the cut may still stop them.
const STEADY: Duration = Duration::from_secs(60);

/// What the activity shares with the task that cuts the power.
struct Cutter {
    forks: Mutex<Forks<Schedule>>,
    /// In a child process: its schedule, and the time of its fork.
    forked: OnceLock<(Schedule, f64)>,
    /// Whether an automatic failover was promised. It is set just before the cut.
    promise: OnceLock<bool>,
}

impl Cutter {
    fn forks(&self) -> MutexGuard<'_, Forks<Schedule>> {
        self.forks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forks for each schedule at its state, and cuts the power in the child. This task wakes at every state, so that a run
    /// does not depend on which other schedules its worker has.
    async fn cut(self: Arc<Self>, run: Arc<Run>, mut states: UnboundedReceiver<String>) {
        while let Some(state) = states.recv().await {
            if self.forked.get().is_some() {
                continue;
            }
            let Some(schedule) = self.forks().fork_while(|it| it.state() == state) else {
                continue;
            };
            let (schedule, _) = self.forked.get_or_init(|| (schedule, run.trace.seconds()));
            let Some(cut) = &schedule.cut else {
                continue;
            };
            if cut.after_ms > 0 {
                sleep(Duration::from_millis(cut.after_ms)).await;
            }
            let is_promised = *self.promise.get_or_init(|| run.is_promised());
            run.states().end();
            run.trace.event(&format!(
                "{} loses power; promised: {is_promised}",
                cut.site
            ));
            return set_power(&run.engines.lab, &cut.site, false).await;
        }
    }
}

pub async fn run(flow: &str, forks: &mut Forks<Schedule>) -> Option<Outcome> {
    let start = async {
        let flow = flows::named(flow)?;
        anyhow::Ok((Box::pin(Run::start(flow.setup)).await?, flow))
    };
    let (run, flow) = match start.await {
        Ok(started) => started,
        Err(error) => return forks.fail_to_start(&error),
    };
    let cutter = Arc::new(Cutter {
        forks: Mutex::new(forks.take()),
        forked: OnceLock::new(),
        promise: OnceLock::new(),
    });
    let played = Box::pin(play(&run, &flow, &cutter)).await;
    let (schedule, shared_seconds) = match cutter.forked.get() {
        Some(forked) => forked.clone(),
        // The worker's own flow has ended, so each remaining schedule fails with it.
        None => (cutter.forks().fork()?, run.trace.seconds()),
    };
    run.violation.note(played.map_err(|(rule, how)| {
        let how = how.replace('\n', "\n    ");
        (rule, format!("case {}: {how}", schedule.case()))
    }));
    Some(run.violation.outcome(shared_seconds))
}

async fn play(run: &Arc<Run>, flow: &Flow, cutter: &Arc<Cutter>) -> Result<(), Broken> {
    let protected = Box::pin(run.protect()).await;
    protected.map_err(|error| ("starts", format!("{error:#}")))?;
    if !flow.before.is_empty() {
        Box::pin(run.act(&flow.before)).await.map_err(refused)?;
    }
    let states = run.states().begin();
    // A task of its own is woken by the commit of a state, before the writer gets its response.
    let mut cutting = tokio::spawn(cutter.clone().cut(run.clone(), states));
    let ended = tokio::select! {
        biased;
        _ = &mut cutting => None,
        ended = Box::pin(run.act(&flow.during)) => Some(ended),
    };
    if let Some(ended) = ended {
        if cutter.promise.get().is_none() {
            ended.map_err(refused)?;
        }
        run.states().end();
        cutting.await.map_err(refused)?;
    }
    let Some((schedule, _)) = cutter.forked.get() else {
        return Err(("starts", "the flow has no such state".into()));
    };
    match (&schedule.cut, cutter.promise.get()) {
        (Some(cut), Some(&is_promised)) => {
            Box::pin(run.recover(flow, peer_of(&cut.site), is_promised)).await
        }
        _ => run.check_oracles(),
    }
}

impl Run {
    fn check_oracles(&self) -> Result<(), Broken> {
        let kept = self.engines.check_invariants();
        kept.map_err(|error| ("oracle", error.to_string()))
    }

    /// The workloads that must run on the site that is left.
    fn due(&self, flow: &Flow, site: &str, is_promised: bool) -> anyhow::Result<Vec<Workload>> {
        let (mut all, mut due) = (self.workloads(), Vec::new());
        if flow.before.contains(&Action::CreateVm) {
            all.push(Workload::Vm(new_vm()));
        }
        // Its owner has given up the standby.
        if flow.unprotects() && site == "west" {
            all.remove(0);
        }
        for workload in all {
            let has_copy = workload.has_copy(&self.engines, &self.states().model, site)?;
            self.trace.event(&format!(
                "{site} has a consistent copy of {workload}: {has_copy}"
            ));
            if has_copy || (is_promised && workload.is_member()) {
                due.push(workload);
            }
        }
        Ok(due)
    }

    async fn recover(&self, flow: &Flow, site: &str, is_promised: bool) -> Result<(), Broken> {
        let due = self.due(flow, site, is_promised).map_err(refused)?;
        // The loss of the standby makes no failover due, and it is the user's own drain that keeps the VMs down.
        let is_promised =
            is_promised && !(site == "east" && flow.during.contains(&Action::Drain("east")));
        let promised = Vec::from_iter(due.iter().filter(|it| is_promised && it.is_member()));
        let down = self.until_running(&promised, site).await.map_err(refused)?;
        invariant!(
            down.is_empty(),
            "promise-kept",
            "an automatic failover was promised, but {down} did not run on {site}\n{}",
            self.status().await
        );
        if promised.len() < due.len() {
            let (all, mut notes) = (Vec::from_iter(&due), Vec::new());
            let down = tokio::select! {
                biased;
                down = self.until_running(&all, site) => down.map_err(refused)?,
                () = Box::pin(self.follow_status(&mut notes)) => unreachable!("the user goes on"),
            };
            notes.insert(
                0,
                format!("{down} had a consistent copy on {site}, but did not run there"),
            );
            invariant!(
                down.is_empty(),
                "whatever-can-start",
                "{}\n{}",
                notes.join("\n"),
                self.status().await
            );
        }
        self.check_oracles()
    }

    /// Waits until all run steadily. After the timeout, returns the names of those that were down last.
    async fn until_running(&self, all: &[&Workload], site: &str) -> anyhow::Result<String> {
        let (began, mut since) = (Instant::now(), Instant::now());
        while !all.is_empty() && since.elapsed() < STEADY {
            let mut down = Vec::new();
            for workload in all {
                if !workload.runs(&self.engines, &self.states().model, site)? {
                    down.push(workload.to_string());
                    since = Instant::now();
                }
            }
            if !down.is_empty() && began.elapsed() >= TIMEOUT {
                return Ok(down.join(", "));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(String::new())
    }
}
