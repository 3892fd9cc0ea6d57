//! One run: the lab starts, each step is executed, and the applications must end up healthy and protected.

mod actions;
mod copies;
mod faults;
mod others;
mod recovery;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_lab::faults::Traffic;
use farshore_ramen_lab::classes::{SNAPSHOTS, SNAPSHOTS_LOCAL};
use farshore_ramen_lab::{App, DRPC, Options, SITES, Transport, User};
use farshore_runtime::CancellationToken;
use farshore_simulation::forks::Forks;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::outcome::Outcome;
use farshore_simulation::schedule::AnySchedule;
use farshore_simulation::simulation::lab_options;
use farshore_simulation::steps::{
    self, ACTION_ENDED, CHECKPOINT_REACHED, FirstViolation, POLL_INTERVAL,
};
use farshore_simulation::trace::{Fields, Trace};
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};

use super::checker::Checker;
use super::schedule::{Action, Checkpoint, DrAction, Schedule, Step};
use super::{app_name, is_work, operator};

/// The namespace of the DRPCs and VRGs of discovered applications.
const OPS_NAMESPACE: &str = "ramen-ops";

/// Enough for the first syncs of all applications.
const FIRST_SYNCS: Duration = Duration::from_mins(2);

/// A run under way.
struct RamenRun {
    checkpoint: Checkpoint,
    apps: Vec<App>,
    user: User,
    trace: Trace,
    checker: Mutex<Checker>,
    violation: FirstViolation,
    state: Mutex<State>,
}

/// What users want, and what is broken.
#[derive(Default)]
struct State {
    /// The last action that was requested for all applications.
    requested: Option<(DrAction, &'static str)>,
    /// The applications that somebody has begun to enable.
    enabled: BTreeSet<usize>,
    /// Those whose DRPC was deleted, and whether they were at rest then.
    disabled: BTreeMap<usize, bool>,
    /// How many faults keep each thing of a cluster down.
    outages: BTreeMap<(faults::Part, &'static str), u32>,
    /// By each site without power, the volumes of which the other site had a copy when it was lost.
    last_copies: BTreeMap<&'static str, BTreeSet<String>>,
    /// The writes that the operator of each cluster has left.
    kill_after: BTreeMap<String, u32>,
    /// Whether a fault has hindered the operators, which need not keep the oracle's deadlines after that.
    hindered: bool,
    /// The operators' writes since somebody last asked.
    writes: Vec<String>,
}

/// The fields that the log shows of each kind.
#[rustfmt::skip]
const FIELDS: Fields = &[
    ("DRPlacementControl", "/spec/action /status/primary/cluster /status/primary/stage /status/phase /status/progression /status/conditions/0/message"),
    ("VolumeReplicationGroup VolumeGroupReplication VolumeReplication", "/spec/replicationState /spec/action /status/state /metadata/deletionTimestamp /status/conditions/0/message"),
    ("PlacementDecision PlacementRule", "/status/decisions"),
];

pub(crate) async fn run(checkpoint: &Checkpoint, forks: &mut Forks<Schedule>) -> Option<Outcome> {
    steps::run(
        RamenRun::start(checkpoint).await,
        forks,
        |run| &run.violation,
        async |run| run.reach_checkpoint().await,
        async |run, schedule| run.run_schedule(schedule).await,
    )
    .await
}

impl RamenRun {
    async fn start(checkpoint: &Checkpoint) -> anyhow::Result<Arc<Self>> {
        let trace = Trace::new(FIELDS);
        let mut ramen = Options::default();
        if checkpoint.direct {
            ramen.transport = Transport::Direct;
        }
        let user = User::start(
            lab_options(checkpoint.seed, 1, checkpoint.profile),
            ramen,
            CancellationToken::new(),
        )
        .await?;
        let apps = checkpoint.apps.iter().enumerate().map(|(n, drawn)| {
            let mut app = App::of(&app_name(n), &drawn.class).under(&drawn.policy);
            (app.classes, app.rule) = (vec![drawn.class.clone(); drawn.claims], drawn.rule);
            if drawn.discovered {
                app.destination = Some(std::mem::replace(&mut app.namespace, OPS_NAMESPACE.into()));
            }
            app
        });
        let run = Arc::new(Self {
            checkpoint: checkpoint.clone(),
            apps: apps.collect(),
            user,
            checker: Mutex::new(Checker::new(trace.clone())),
            violation: FirstViolation::new(trace.clone()),
            trace,
            state: Mutex::default(),
        });
        let observer = run.clone();
        run.trace.observe(&run.user.lab, move |cluster, commit| {
            let checked = observer
                .checker()
                .changed(cluster, commit.object, commit.deleted);
            observer.violation.note(checked);
        });
        let listener = run.clone();
        run.user
            .faults()
            .listen(move |traffic| listener.count_write(traffic));
        for site in SITES {
            let conditions = checkpoint.talkative.then_some(true);
            run.user
                .ramen
                .set_vendor(site, |vendor| vendor.conditions = conditions);
        }
        run.user.register().await?;
        let mut classes = checkpoint.apps.iter().map(|app| app.class.as_str());
        if classes.any(|class| [SNAPSHOTS, SNAPSHOTS_LOCAL].contains(&class)) {
            run.user.add_volsync(&SITES).await?;
        }
        Ok(run)
    }

    /// Writes are counted here, not by a process's fence, so that the count goes on when a site returns.
    fn count_write(&self, traffic: &Traffic<'_>) {
        if !is_work(traffic.method, traffic.target) {
            return;
        }
        let (mut state, cluster) = (self.state(), &traffic.route.on);
        let write = format!("{} {} {}", traffic.route, traffic.method, traffic.target);
        state.writes.push(write);
        match state.kill_after.get_mut(cluster) {
            Some(left @ 2..) => *left -= 1,
            Some(_) => {
                state.kill_after.remove(cluster);
                drop(state);
                self.kill(cluster);
            }
            None => {}
        }
    }

    fn kill(&self, cluster: &str) {
        self.trace.event(&format!("the operator on {cluster} dies"));
        self.user
            .lab
            .processes
            .restart_on(operator(cluster), cluster);
    }

    fn checker(&self) -> MutexGuard<'_, Checker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks at an application's DRPC or VRG, which may be `null`. It asks the checker: a server would work on each look.
    fn look<T>(&self, cluster: &str, kind: &str, n: usize, at: impl FnOnce(&Value) -> T) -> T {
        let key = format!("{}/{}", self.apps[n].namespace, self.apps[n].name);
        let checker = self.checker();
        at(checker
            .model()
            .get(cluster, kind, &key)
            .unwrap_or(&Value::Null))
    }

    fn drpc(&self, n: usize) -> Value {
        self.look("hub", DRPC, n, Value::clone)
    }

    /// The applications that have a DRPC which nobody has deleted.
    fn protected(&self) -> Vec<usize> {
        let has = |n: &usize| {
            self.look("hub", DRPC, *n, Value::is_object) && !self.state().disabled.contains_key(n)
        };
        (0..self.apps.len()).filter(has).collect()
    }

    /// Where the applications shall be.
    fn home(&self) -> &'static str {
        self.state().requested.map_or(SITES[0], |(_, site)| site)
    }

    /// Waits for at most so long until `look` is true, and returns whether it is.
    async fn within(&self, time: Duration, look: impl Fn() -> bool) -> Result<bool, Broken> {
        let limit = Instant::now() + time;
        loop {
            self.user
                .check_invariants()
                .map_err(|how| ("oracle", how.to_string()))?;
            if !self.state().hindered {
                self.user.ramen.oracle.check_deadlines()?;
            }
            invariant!(
                self.violation.is_none(),
                "converges",
                "an invariant was violated"
            );
            let holds = look();
            if holds || Instant::now() >= limit {
                return Ok(holds);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Lets time pass, and goes on checking.
    async fn pause(&self, ms: u64) -> Result<(), Broken> {
        let end = Instant::now() + Duration::from_millis(ms);
        let polled = Duration::from_millis(ms).saturating_sub(POLL_INTERVAL);
        self.within(polled, || false).await?;
        if ms > 0 {
            sleep_until(end).await;
        }
        Ok(())
    }

    async fn reach_checkpoint(&self) -> Result<(), Broken> {
        for action in &self.checkpoint.actions {
            self.act(*action, 0).await?;
            self.converges_unaided().await?;
        }
        // At the interval 0m only the storage shows a first sync, and its user waits for that.
        self.within(FIRST_SYNCS, || !self.user.ramen.array.lacks_a_replica())
            .await?;
        // Time for some records to be written and replicated.
        sleep(Duration::from_secs(3)).await;
        self.trace.event(CHECKPOINT_REACHED);
        Ok(())
    }

    async fn run_schedule(self: &Arc<Self>, schedule: &Schedule) -> Result<(), Broken> {
        for step in &schedule.steps {
            self.run_step(step, schedule).await?;
        }
        if schedule.enumerated {
            self.converges_unaided().await?;
        } else {
            self.recover().await?;
        }
        self.quiet(!schedule.enumerated).await?;
        self.has_its_data()?;
        self.has_kept_lost_writes()?;
        self.has_released().await
    }

    async fn run_step(self: &Arc<Self>, step: &Step, schedule: &Schedule) -> Result<(), Broken> {
        self.checker().triggers.end();
        let faults = self.arm_faults(step, schedule.fork_seed()).await;
        self.pause(step.after_ms).await?;
        self.act(step.action, step.apart_ms).await?;
        self.trace.event(ACTION_ENDED);
        let mut missed = self.checker().triggers.end();
        let kill_after = std::mem::take(&mut self.state().kill_after);
        missed.extend(
            kill_after
                .into_keys()
                .map(|on| format!("that write on {on}")),
        );
        invariant!(
            !schedule.enumerated || missed.is_empty(),
            "crash-point",
            "the flow never reached {missed:?}"
        );
        faults.await;
        self.trace.event("all faults ended");
        // What was never protected cannot be moved.
        if matches!(step.action, Action::Enable(_)) && !schedule.enumerated {
            self.recover().await?;
        }
        Ok(())
    }
}
