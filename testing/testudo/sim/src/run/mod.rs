//! One run: the lab starts, each step is executed, and the applications must end up healthy and protected.

mod actions;
mod faults;
mod foreign_claim;
mod prune;
mod recovery;
mod restore;
mod standby;

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use farshore_lab::objects::{items, text};
use farshore_runtime::CancellationToken;
use farshore_simulation::forks::Forks;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::outcome::Outcome;
use farshore_simulation::schedule::AnySchedule;
use farshore_simulation::simulation::lab_options;
use farshore_simulation::steps::{
    self, ACTION_ENDED, CHECKPOINT_REACHED, FirstViolation, POLL_INTERVAL, TIMEOUT,
};
use farshore_simulation::trace::{Fields, Trace};
use farshore_testudo_lab::{Options, User};
use farshore_velero_sim::Version;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::checker::Checker;
use super::schedule::{Checkpoint, FaultKind, Schedule, Step};
use super::{SHOP, SYNCS};

/// A run under way.
struct TestudoRun {
    checkpoint: Checkpoint,
    user: User,
    trace: Trace,
    checker: Mutex<Checker>,
    violation: FirstViolation,
    /// Counts the objects that users create.
    created: AtomicU32,
    point: OnceLock<restore::Point>,
}

/// The fields that the log shows of each kind.
#[rustfmt::skip]
const FIELDS: Fields = &[
    ("DisasterInstance", "/status/fsmState /status/primaryCluster /status/standbyLock /status/reason"),
    ("DisasterOperation DisasterDrill DataSync ResourceSync", "/status/state /status/message"),
    ("AppRestore", "/status/status /status/message"),
    ("Backup Restore PodVolumeBackup PodVolumeRestore", "/status/phase"),
];

pub(crate) async fn run(checkpoint: &Checkpoint, forks: &mut Forks<Schedule>) -> Option<Outcome> {
    steps::run(
        TestudoRun::start(checkpoint).await,
        forks,
        |run| &run.violation,
        async |run| run.reach_checkpoint().await,
        async |run, schedule| run.run_schedule(schedule).await,
    )
    .await
}

impl TestudoRun {
    async fn start(checkpoint: &Checkpoint) -> anyhow::Result<Arc<Self>> {
        let trace = Trace::new(FIELDS);
        let mut testudo = Options::default();
        if checkpoint.old_velero {
            testudo.velero.version = Version::V1_17;
        }
        let user = User::start(
            lab_options(checkpoint.seed, 1, checkpoint.profile),
            testudo,
            CancellationToken::new(),
        )
        .await?;
        let run = Arc::new(Self {
            checkpoint: checkpoint.clone(),
            user,
            checker: Mutex::new(Checker::new(trace.clone())),
            trace: trace.clone(),
            violation: FirstViolation::new(trace.clone()),
            created: AtomicU32::new(1),
            point: OnceLock::new(),
        });
        let observer = run.clone();
        run.trace.observe(&run.user.lab, move |cluster, commit| {
            let checked = observer
                .checker()
                .changed(cluster, commit.object, commit.deleted);
            observer.violation.note(checked);
        });
        let user = &run.user;
        user.register().await?;
        // Deadlines that a fault can outlast.
        let limits = json!({
            "restore": { "podVolumeRestorePendingMaxWait": "60s" },
        });
        user.create("OperatorRuntimeConfig", "default", limits)
            .await?;
        run.deploy().await?;
        // Time for it to write some files.
        sleep(Duration::from_secs(3)).await;
        Ok(run)
    }

    fn checker(&self) -> MutexGuard<'_, Checker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn status(&self, kind: &str, name: &str) -> Value {
        self.checker().status(kind, name).clone()
    }

    fn instance(&self) -> Value {
        self.status("DisasterInstance", SHOP)
    }

    fn primary(&self) -> &'static str {
        if self.instance()["primaryCluster"] == "west" {
            "west"
        } else {
            "east"
        }
    }

    /// Waits until `look` is true, or an invariant is violated. It asks the checker: a server would work on each look.
    async fn until(&self, what: &str, look: impl Fn() -> bool) -> Result<(), Broken> {
        let limit = Instant::now() + TIMEOUT;
        loop {
            self.user
                .check_invariants()
                .map_err(|how| ("oracle", how.to_string()))?;
            self.runs_on_one_state()?;
            invariant!(
                self.violation.is_none() && Instant::now() < limit,
                "converges",
                "timed out after {TIMEOUT:?} waiting for {what}: {}",
                self.instance()["message"]
            );
            if look() {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn reach_checkpoint(&self) -> Result<(), Broken> {
        for action in &self.checkpoint.actions {
            completed(&self.act(*action, self.checkpoint.seed).await?)?;
        }
        self.trace.event(CHECKPOINT_REACHED);
        Ok(())
    }

    async fn run_schedule(self: &Arc<Self>, schedule: &Schedule) -> Result<(), Broken> {
        for step in &schedule.steps {
            self.run_step(step, schedule).await?;
        }
        let mended = self.user.lab.clock.now();
        self.recover(schedule.seed).await?;
        if !schedule.steps.iter().all(only_kills) {
            self.verify_sync(schedule.seed, mended).await?;
        }
        Ok(())
    }

    async fn run_step(self: &Arc<Self>, step: &Step, schedule: &Schedule) -> Result<(), Broken> {
        self.checker().triggers.end();
        let faults = self.arm_faults(&step.faults, schedule.fork_seed()).await;
        let ended = self.act(step.action, schedule.seed).await?;
        self.trace.event(ACTION_ENDED);
        let missed = self.checker().triggers.end();
        invariant!(
            !schedule.enumerated || missed.is_empty(),
            "crash-point",
            "the flow never reached {missed:?}"
        );
        if schedule.enumerated && only_kills(step) {
            completed(&ended)?;
            for (kind, name) in SYNCS {
                for run in items(&self.status(kind, name)["history"]) {
                    invariant!(
                        run["status"] == "Completed",
                        "completes",
                        "a restart failed a sync of {name}: {run}"
                    );
                }
            }
        }
        let lost = faults.await;
        if let [place] = lost[..] {
            self.recover_without(place, step.action, schedule.enumerated)
                .await?;
        }
        for place in lost {
            self.power(place, true).await;
        }
        self.return_class().await?;
        self.trace.event("all faults ended");
        Ok(())
    }
}

/// Whether nothing happens that could excuse a failure.
fn only_kills(step: &Step) -> bool {
    step.faults
        .iter()
        .all(|f| matches!(f.what, FaultKind::KillAtWrite(..)))
}

/// Fails unless this is the status of an action that went well.
fn completed(status: &Value) -> Result<(), Broken> {
    invariant!(
        status["state"] == "Completed" || status["fsmState"] == "Protected",
        "completes",
        "the action failed without a fault: {}",
        text(&status["message"])
    );
    Ok(())
}
