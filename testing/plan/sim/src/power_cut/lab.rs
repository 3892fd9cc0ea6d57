//! The lab of a setup, and what is protected in it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use farshore_lab::objects::{condition, text};
use farshore_lab::wait::eventually;
use farshore_plan_lab::plans::{Planner, example};
use farshore_plan_lab::workloads::{GROUP, SHOP, application, protect_shop};
use farshore_plan_lab::{CombinedLab, Engines, Options, pgctl};
use farshore_ramen_lab::{App, Transport};
use farshore_runtime::CancellationToken;
use farshore_simulation::simulation::lab_options;
use farshore_simulation::steps::{CHECKPOINT_REACHED, FirstViolation, TIMEOUT};
use farshore_simulation::trace::Trace;
use farshore_workloads::board::Board;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::flows::Setup;
use super::states::States;
use super::workloads::{Workload, members};
use crate::checker::tools::hub_objects;
use crate::run::FIELDS;

/// An activity is at rest when no state has changed for so long.
const QUIET: Duration = Duration::from_secs(30);

/// A group's condition follows its members' in a later write, and a plan's its groups'. For so long, the earlier one counts.
const LAG: Duration = Duration::from_secs(4);

/// A run under way.
pub struct Run {
    pub engines: CombinedLab,
    pub trace: Trace,
    pub violation: FirstViolation,
    setup: Setup,
    states: Mutex<States>,
}

fn engines(setup: Setup) -> Engines {
    Engines {
        site_recovery: !matches!(setup, Setup::Testudo | Setup::Ramen),
        testudo: setup.has_plan() || setup == Setup::Testudo,
        ramen: setup.has_plan() || setup == Setup::Ramen,
    }
}

fn applications(setup: Setup) -> Vec<App> {
    let mut all = Vec::from_iter(engines(setup).ramen.then(application));
    if setup == Setup::Ramen {
        all.extend(["orders", "stock"].map(App::global));
    }
    all
}

impl Run {
    pub async fn start(setup: Setup) -> Result<Arc<Self>> {
        // A replica needs a second node to move to.
        let nodes = 1 + usize::from(matches!(setup, Setup::Vms | Setup::Witness));
        let (trace, mut lab) = (
            Trace::new(FIELDS),
            lab_options(0, nodes, Default::default()),
        );
        lab.webhooks = true;
        let options = Options {
            transport: Transport::Direct,
            plans: setup.has_plan(),
            bare: false,
        };
        let shutdown = CancellationToken::new();
        let run = Arc::new(Self {
            engines: CombinedLab::start(lab, engines(setup), options, shutdown).await?,
            violation: FirstViolation::new(trace.clone()),
            states: Mutex::new(States::new(trace.clone())),
            setup,
            trace,
        });
        let own = run.clone();
        run.trace.observe(&run.engines.lab, move |cluster, commit| {
            own.states().commit(cluster, commit.object, commit.deleted);
        });
        Ok(run)
    }

    pub fn states(&self) -> MutexGuard<'_, States> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Those of the setup.
    pub fn workloads(&self) -> Vec<Workload> {
        let (engines, mut all) = (engines(self.setup), Vec::new());
        if engines.site_recovery {
            all.extend(members().map(Workload::Vm));
        }
        all.extend(engines.testudo.then_some(Workload::Shop));
        all.extend(
            applications(self.setup)
                .into_iter()
                .map(Workload::Application),
        );
        all
    }

    pub async fn protect(&self) -> Result<()> {
        let (lab, engines) = (&self.engines, engines(self.setup));
        if engines.site_recovery {
            Box::pin(self.protect_vms()).await?;
        }
        if engines.testudo {
            Box::pin(protect_shop(lab)).await?;
            let (user, keep) = (lab.testudo_user()?, json!({ "recoveryPoints": {} }));
            user.change("DisasterInstance", SHOP, keep).await?;
            self.rest().await?;
            user.operate(SHOP, "synconce", json!({})).await?;
        }
        if engines.ramen {
            let user = lab.ramen_user()?;
            user.register().await?;
            Box::pin(user.protect(&applications(self.setup))).await?;
        }
        if self.setup.has_plan() {
            let mut plan = example()?;
            plan["spec"]["automatic"] = json!(self.setup == Setup::Automatic);
            Planner::on(&lab.lab, "hub").plans.create(plan).await?;
        }
        self.rest().await?;
        // Without these two checks, the rule could hold because it demands nothing.
        if matches!(self.setup, Setup::Witness | Setup::Automatic) {
            let promised = || async { Ok(self.is_promised().then_some(())) };
            eventually("the promise of an automatic failover", promised).await?;
        }
        for workload in self.workloads() {
            let has_copy = workload.has_copy(lab, &self.states().model, "west")?;
            ensure!(has_copy, "west has no copy of {workload}");
        }
        self.trace.event(CHECKPOINT_REACHED);
        Ok(())
    }

    async fn protect_vms(&self) -> Result<()> {
        let (user, vms) = (self.engines.site_recovery_user()?, members());
        user.create_zone().await?;
        user.protect("east", &vms, "Online").await?;
        user.create_group(GROUP, &vms).await?;
        farshore_site_recovery_lab::points::allow(&self.engines.lab).await?;
        self.rest().await?;
        let mut spec = json!({ "recoveryPoints": { "schedule": "@yearly", "retention": "24h" } });
        match self.setup {
            Setup::Witness => spec["witness"] = json!({ "failover": "Automatic" }),
            Setup::Automatic => spec["witness"] = json!({ "failover": "Manual" }),
            _ => {}
        }
        let groups = user.hub("ProtectionGroup");
        groups.patch(GROUP, json!({ "spec": spec })).await?;
        eventually("a recovery point", || async {
            let group = groups.get(GROUP).await?;
            Ok(group["status"]["recoveryPoints"][0]
                .is_object()
                .then_some(()))
        })
        .await
    }

    /// Waits until no state has changed for a while.
    pub async fn rest(&self) -> Result<()> {
        let began = Instant::now();
        while began.elapsed() < QUIET || self.states().changed.elapsed() < QUIET {
            ensure!(began.elapsed() < TIMEOUT, "the states keep changing");
            sleep(Duration::from_secs(1)).await;
        }
        self.states().reach("rest");
        Ok(())
    }

    /// Whether the hub now reports that the group would fail over by itself, through its witness or its plan.
    pub fn is_promised(&self) -> bool {
        let states = self.states();
        let now = self.engines.lab.clock.now();
        let board = Board::of(&hub_objects(&states.model, "hub"), now);
        let has_just_turned = |kind: &str, name: &str, status: &str| {
            states.model.all("hub", kind).any(|object| {
                let found = condition(object, name);
                let since = text(&found["lastTransitionTime"]).parse();
                found["status"] == status
                    && since.is_ok_and(|at| now.duration_since(at).unsigned_abs() < LAG)
            })
        };
        // A takeover would lose what the guest has written to that disk.
        if has_just_turned("ProtectionRequest", "UnreplicatedVolume", "True") {
            return false;
        }
        let is_just_disarmed = has_just_turned("ProtectionGroup", "WitnessArmed", "False");
        let mut witnesses = board.groups.iter().filter_map(|it| it.witness.as_ref());
        let mut plans = states.model.all("hub", "RecoveryPlan");
        witnesses.any(|it| it.automatic && it.armed)
            || (!is_just_disarmed && plans.any(|it| condition(it, "Automatic")["status"] == "True"))
    }

    /// Runs a command line of `kubectl dr`, confirms its question, and interrupts it after `limit`. Returns what it printed.
    pub async fn dr(&self, line: &str, limit: Duration) -> (Result<()>, Vec<String>) {
        let printed = Arc::new(Mutex::new(Vec::<String>::new()));
        let call = async |line: &str| {
            let all = printed.clone();
            let print = move |text: &str| {
                let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
                all.push(text.to_owned());
            };
            let words = Vec::from_iter(line.split_whitespace().skip(2));
            let command = Box::pin(pgctl::dr(&self.engines.lab, &words, print));
            let ended = timeout(limit, command).await;
            ended.unwrap_or_else(|_| Err(anyhow!("interrupted after {limit:?}")))
        };
        let mut ended = call(line).await;
        if (ended.as_ref()).is_err_and(|error| format!("{error:#}").contains("add --yes")) {
            ended = call(&format!("{line} --yes")).await;
        }
        let printed = printed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        (ended, printed)
    }
}

/// The command line with these words.
pub fn command(words: &str) -> String {
    format!("kubectl dr --context hub {words}")
}
