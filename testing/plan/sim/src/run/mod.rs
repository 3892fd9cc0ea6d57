//! One run: the lab starts, the shop is protected, and the story is executed with the schedule's events.

mod events;
mod gitops;
mod planned;
mod story;
mod writes;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::Context;
use farshore_lab::faults::sender;
use farshore_lab::lab::Lab;
use farshore_lab::objects::condition;
use farshore_plan_lab::plans::{Planner, example};
use farshore_plan_lab::workloads::{SHOP, protect_application, protect_shop, protect_vm};
use farshore_plan_lab::{CombinedLab, Engines, Options};
use farshore_ramen_lab::{Ramen, Transport};
use farshore_runtime::CancellationToken;
use farshore_simulation::forks::Forks;
use farshore_simulation::invariant;
use farshore_simulation::outcome::{Broken, Outcome};
use farshore_simulation::simulation::lab_options;
use farshore_simulation::steps::{
    self, CHECKPOINT_REACHED, FirstViolation, POLL_INTERVAL, TIMEOUT,
};
use farshore_simulation::trace::{Fields, Trace};
use farshore_site_recovery_lab::guests::Guests;
use farshore_testudo_lab::Testudo;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use self::writes::Writes;
use crate::checker::Checker;
use crate::schedule::{Checkpoint, Schedule};

/// A run under way.
struct Night {
    engines: CombinedLab,
    guests: Guests,
    testudo: Arc<Testudo>,
    ramen: Arc<Ramen>,
    /// The old hub's manifests, as GitOps has them.
    git: OnceLock<Vec<Value>>,
    trace: Trace,
    checker: Mutex<Checker>,
    writes: Mutex<Writes>,
    violation: FirstViolation,
}

/// The fields that the log shows of each kind.
#[rustfmt::skip]
pub(crate) const FIELDS: Fields = &[
    ("RecoveryRun", "/status/phase /status/message"),
    ("FailoverRequest", "/spec/targetCluster /status/state /status/message"),
    ("ProtectionGroup", "/spec/desiredState /status/currentState /status/activeCluster"),
    ("ProtectionRequest", "/spec/sourceCluster /status/phase"),
    ("DRBDResource", "/spec/role /spec/roleEpoch /status/role /status/connectionState /status/diskState /status/message"),
    ("VirtualMachineInstance", "/status/phase /metadata/deletionTimestamp"),
    ("Deployment StatefulSet", "/spec/replicas"),
    ("Cluster", "/status/status /status/reason"),
    ("DisasterInstance", "/status/fsmState /status/primaryCluster /status/standbyLock /status/reason"),
    ("TestFailover", "/status/phase"),
    ("DisasterOperation DisasterDrill DataSync ResourceSync", "/status/state /status/message"),
    ("DRPlacementControl", "/spec/action /status/phase /status/progression"),
    ("VolumeReplicationGroup", "/spec/replicationState /status/state"),
    ("Backup Restore PodVolumeRestore", "/status/phase"),
];

pub(crate) async fn run(checkpoint: &Checkpoint, forks: &mut Forks<Schedule>) -> Option<Outcome> {
    steps::run(
        Box::pin(Night::start(checkpoint)).await,
        forks,
        |night| &night.violation,
        async |night| {
            let protected = Box::pin(night.protect(checkpoint)).await;
            protected.map_err(|error| ("starts", format!("{error:#}")))
        },
        async |night, schedule| Box::pin(night.story(schedule)).await,
    )
    .await
}

/// A request of the user that had to succeed.
pub(crate) fn refused(error: impl Into<anyhow::Error>) -> Broken {
    ("completes", format!("{:#}", error.into()))
}

impl Night {
    async fn start(checkpoint: &Checkpoint) -> anyhow::Result<Arc<Self>> {
        let trace = Trace::new(FIELDS);
        let mut lab = lab_options(checkpoint.seed, 1, checkpoint.profile);
        // A run gets its user from a webhook.
        lab.webhooks = true;
        // The guest's ring of blocks must hold the whole night.
        lab.timings.guest_write = Duration::from_secs(2);
        let options = Options {
            transport: Transport::Direct,
            plans: true,
            bare: false,
        };
        let engines =
            CombinedLab::start(lab, Engines::ALL, options, CancellationToken::new()).await?;
        let night = Arc::new(Self {
            guests: engines.site_recovery_user()?.lab.guests.clone(),
            testudo: engines.testudo_user()?.testudo.clone(),
            ramen: engines.ramen_user()?.ramen.clone(),
            git: OnceLock::new(),
            engines,
            checker: Mutex::default(),
            writes: Mutex::default(),
            violation: FirstViolation::new(trace.clone()),
            trace,
        });
        let own = night.clone();
        night.trace.observe(night.lab(), move |cluster, commit| {
            let (now, object) = (own.trace.seconds(), commit.object);
            let checked = own.checker().changed(now, cluster, object, commit.deleted);
            own.violation.note(checked);
            if let Some(route) = sender() {
                own.violation.note(own.checker().wrote(&route, object));
            }
            own.note_start(cluster, object);
        });
        let own = night.clone();
        night.lab().faults().listen(move |traffic| {
            let checked = own.checker().requested(own.trace.seconds(), traffic);
            own.violation.note(checked);
        });
        Ok(night)
    }

    async fn protect(&self, checkpoint: &Checkpoint) -> anyhow::Result<()> {
        protect_vm(&self.engines).await?;
        protect_shop(&self.engines).await?;
        protect_application(&self.engines).await?;
        if checkpoint.scheduled {
            let policy = json!({ "dataSyncPolicy": "data-every-minute" });
            let user = self.engines.testudo_user()?;
            user.change("DisasterInstance", SHOP, policy).await?;
        }
        let mut plan = example()?;
        let steps = plan["spec"]["steps"].as_array_mut().context("no steps")?;
        steps.push(planned::notice());
        let planner = Planner::on(self.lab(), "hub");
        planner.plans.create(plan).await?;
        let is_copied = |plan: &_| condition(plan, "Copied")["status"] == "True";
        planner.plan_until("its copies", is_copied).await?;
        // Testudo's copies follow a change after 5 s.
        sleep(Duration::from_secs(10)).await;
        self.commit_to_git().await?;
        self.trace.event(CHECKPOINT_REACHED);
        Ok(())
    }

    fn lab(&self) -> &Lab {
        &self.engines.lab
    }

    fn checker(&self) -> MutexGuard<'_, Checker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until `look` reports nothing that it waits for, or an invariant is violated. It asks the checker: a server
    /// would work on each look.
    async fn until(&self, look: impl Fn(&Checker) -> Option<String>) -> Result<(), Broken> {
        let limit = Instant::now() + TIMEOUT;
        loop {
            self.check_oracles()?;
            let Some(awaited) = look(&self.checker()) else {
                return Ok(());
            };
            invariant!(
                self.violation.is_none() && Instant::now() < limit,
                "converges",
                "timed out after {TIMEOUT:?} waiting for {awaited}"
            );
            sleep(POLL_INTERVAL).await;
        }
    }
}
