//! One run: the activity, the cut, and the rule.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use farshore_lab::topology::peer_of;
use farshore_simulation::faults::set_power;
use farshore_simulation::forks::Forks;
use farshore_simulation::invariant;
use farshore_simulation::outcome::{Broken, Outcome};
use farshore_simulation::steps::{self, POLL_INTERVAL, TIMEOUT};
use tokio::time::{Instant, sleep};

use super::flows::{self, Action, Flow, Setup};
use super::lab::Run;
use super::schedule::Schedule;
use super::workloads::{Workload, new_vm};
use crate::run::refused;

/// Workloads count as running after this time without a stop. An operation that goes on after the cut may still stop them.
const STEADY: Duration = Duration::from_secs(60);

pub async fn run(setup: Setup, forks: &mut Forks<Schedule>) -> Option<Outcome> {
    steps::run(
        Box::pin(Run::start(setup)).await,
        forks,
        |run| &run.violation,
        async |run| {
            let protected = Box::pin(run.protect()).await;
            protected.map_err(|error| ("starts", format!("{error:#}")))
        },
        async |run, schedule| {
            let played = Box::pin(play(run, schedule)).await;
            played.map_err(|(rule, how)| {
                let cut = schedule.cut.as_ref().map(|cut| format!("/{cut}"));
                let case = format!("{}{}", schedule.flow, cut.unwrap_or_default());
                (
                    rule,
                    format!("case {case}: {}", how.replace('\n', "\n    ")),
                )
            })
        },
    )
    .await
}

async fn play(run: &Arc<Run>, schedule: &Schedule) -> Result<(), Broken> {
    let flow = flows::named(&schedule.flow).map_err(|error| ("starts", error.to_string()))?;
    if !flow.before.is_empty() {
        Box::pin(run.act(&flow.before)).await.map_err(refused)?;
    }
    let Some(cut) = &schedule.cut else {
        run.states().begin();
        Box::pin(run.act(&flow.during)).await.map_err(refused)?;
        return run.check_oracles();
    };
    // It is set just before the cut.
    let promise = Arc::new(OnceLock::<bool>::new());
    let trigger = run.states().triggers.trigger(Some(&cut.at), cut.after_ms);
    let (own, promised, site) = (run.clone(), promise.clone(), cut.site.clone());
    // A task of its own is woken by the commit that triggers it.
    let mut cutting = tokio::spawn(async move {
        if trigger.await {
            let is_promised = *promised.get_or_init(|| own.is_promised());
            own.states().end();
            own.trace
                .event(&format!("{site} loses power; promised: {is_promised}"));
            set_power(&own.engines.lab, &site, false).await;
        }
    });
    run.states().begin();
    let mut activity = Box::pin(run.act(&flow.during));
    let ended = tokio::select! {
        biased;
        _ = &mut cutting => None,
        ended = &mut activity => Some(ended),
    };
    let rest = (ended.is_none() && flow.drains()).then_some(activity);
    if let Some(ended) = ended {
        if promise.get().is_none() {
            ended.map_err(refused)?;
        }
        run.states().end();
        cutting.await.map_err(refused)?;
    }
    let Some(&is_promised) = promise.get() else {
        return Err(("starts", format!("the flow has no state {}", cut.at)));
    };
    let goes_on = async {
        if let Some(rest) = rest {
            // It fails if its site is the lost one.
            let _ = rest.await;
        }
        pending::<Result<(), Broken>>().await
    };
    let recovery = Box::pin(run.recover(&flow, peer_of(&cut.site), is_promised));
    tokio::select! {
        biased;
        recovered = recovery => recovered,
        never = goes_on => never,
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
                () = Box::pin(self.follow_status(flow.drains(), &mut notes)) => unreachable!("the user goes on"),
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
