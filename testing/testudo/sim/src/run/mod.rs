//! One history: the lab is started, each scene is played, and the application must end up protected.

mod faults;
mod person;
mod recover;

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_lab::lab::{CLUSTERS, Lab};
use farshore_lab::objects::{items, text};
use farshore_lab::testudo::{App, Options, User};
use farshore_runtime::CancellationToken;
use farshore_velero_sim::Version;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::checker::Checker;
use super::schedule::{Scene, Schedule, Stem, What};
use super::{SHOP, SYNCS};
use crate::branches::Branches;
use crate::outcome::Outcome;
use crate::script::Script;
use crate::stage::{Broken, ENDED, Finding, GROWN, LOOK, PATIENCE, promise};
use crate::trace::Trace;

/// A history under way.
struct World {
    stem: Stem,
    user: User,
    trace: Trace,
    checker: Mutex<Checker>,
    finding: Finding,
    /// Counts the objects that people create.
    created: AtomicU32,
}

/// As [`crate::world::history`], for Testudo.
pub async fn history(stem: &Stem, branches: &mut Branches<Schedule>) -> Option<Outcome> {
    let world = match World::start(stem).await {
        Ok(world) => world,
        Err(error) => {
            branches.branch()?;
            return Some(Outcome::broken("starts", format!("{error:#}")));
        }
    };
    world.finding.note(world.grow().await);
    let stem_seconds = world.trace.seconds();
    let schedule = branches.branch()?;
    if world.finding.is_none() {
        world.finding.note(world.live(&schedule).await);
    }
    Some(world.finding.outcome(stem_seconds))
}

impl World {
    async fn start(stem: &Stem) -> anyhow::Result<Arc<Self>> {
        let trace = Trace::new();
        let mut testudo = Options::default();
        if stem.old_velero {
            testudo.velero.version = Version::V1_17;
        }
        let options = crate::world::options(stem.seed, 1);
        let lab = Arc::new(Lab::with_testudo(options, testudo, CancellationToken::new()).await?);
        let world = Arc::new(Self {
            stem: stem.clone(),
            user: User::new(lab.clone())?,
            checker: Mutex::new(Checker::new(trace.clone())),
            trace: trace.clone(),
            finding: Finding::new(trace.clone()),
            created: AtomicU32::new(1),
        });
        for cluster in CLUSTERS {
            let (world, server) = (world.clone(), lab.cluster(cluster).server.embedded());
            server
                .expect("the engine is Embedded")
                .observe(move |commit| {
                    world.trace.changed(cluster, commit);
                    world.finding.note(world.checker().changed(
                        cluster,
                        commit.object,
                        commit.deleted,
                    ));
                });
        }
        lab.faults().listen(move |traffic| trace.passed(traffic));
        let user = &world.user;
        user.register().await?;
        // Deadlines that a fault can outlast.
        let limits = json!({
            "restore": { "podVolumeRestorePendingMaxWait": "60s" },
        });
        user.create("OperatorRuntimeConfig", "default", limits)
            .await?;
        let app = if stem.database {
            App::shop()
        } else {
            App::new(SHOP).deployment("web")
        };
        user.deploy("east", &app).await?;
        // Time for it to write some files.
        sleep(Duration::from_secs(3)).await;
        Ok(world)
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

    /// Waits until `look` is true, or a promise is broken. It asks the checker: a server would work on each look.
    async fn until(&self, what: &str, look: impl Fn() -> bool) -> Result<(), Broken> {
        let limit = Instant::now() + PATIENCE;
        loop {
            self.user
                .promises_kept()
                .map_err(|how| ("oracle", how.to_string()))?;
            promise!(
                self.finding.is_none() && Instant::now() < limit,
                "converges",
                "{what} did not come within {PATIENCE:?}: {}",
                self.instance()["message"]
            );
            if look() {
                return Ok(());
            }
            sleep(LOOK).await;
        }
    }

    async fn grow(&self) -> Result<(), Broken> {
        for action in &self.stem.actions {
            completed(&self.act(*action, self.stem.seed).await?)?;
        }
        self.trace.did(GROWN);
        Ok(())
    }

    async fn live(self: &Arc<Self>, schedule: &Schedule) -> Result<(), Broken> {
        for scene in &schedule.scenes {
            self.play(scene, schedule).await?;
        }
        let mended = self.user.lab.clock.now();
        self.recover(schedule.seed).await?;
        if !schedule.scenes.iter().all(only_kills) {
            self.prove(schedule.seed, mended).await?;
        }
        Ok(())
    }

    async fn play(self: &Arc<Self>, scene: &Scene, schedule: &Schedule) -> Result<(), Broken> {
        self.checker().cues.end();
        let faults = self.arm(&scene.faults, schedule.branch_seed()).await;
        let ended = self.act(scene.action, schedule.seed).await?;
        self.trace.did(ENDED);
        let missed = self.checker().cues.end();
        promise!(
            !schedule.enumerated || missed.is_empty(),
            "moment",
            "the story never reached {missed:?}"
        );
        if schedule.enumerated && only_kills(scene) {
            completed(&ended)?;
            for (kind, name) in SYNCS {
                for run in items(&self.status(kind, name)["history"]) {
                    promise!(
                        run["status"] == "Completed",
                        "completes",
                        "a restart has cost {name} a run: {run}"
                    );
                }
            }
        }
        let lost = faults.await;
        if let [place] = lost[..] {
            self.do_without(place, scene.action, schedule.enumerated)
                .await?;
        }
        for place in lost {
            self.power(place, true).await;
        }
        self.trace.did("everything is mended");
        Ok(())
    }
}

/// Whether nothing happens that could excuse a failure.
fn only_kills(scene: &Scene) -> bool {
    scene
        .faults
        .iter()
        .all(|f| matches!(f.what, What::KillAtWrite(..)))
}

/// Fails unless this is the status of an action that went well.
fn completed(status: &Value) -> Result<(), Broken> {
    promise!(
        status["state"] == "Completed" || status["fsmState"] == "Protected",
        "completes",
        "nothing was in the way, yet: {}",
        text(&status["message"])
    );
    Ok(())
}
