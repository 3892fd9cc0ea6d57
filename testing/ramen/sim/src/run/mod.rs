//! One history: the lab is started, each scene is played, and the world must get well.

mod faults;
mod people;
mod recover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_lab::faults::Traffic;
use farshore_lab::lab::{CLUSTERS, Lab};
use farshore_lab::ramen::{App, DRPC, Options, SITES, Transport, User};
use farshore_runtime::CancellationToken;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::checker::Checker;
use super::schedule::{Action, How, Scene, Schedule, Stem};
use super::{app_name, is_work, operator};
use crate::branches::Branches;
use crate::outcome::Outcome;
use crate::script::Script;
use crate::stage::{Broken, ENDED, Finding, GROWN, LOOK, promise};
use crate::trace::Trace;

/// A history under way.
struct World {
    stem: Stem,
    apps: Vec<App>,
    user: User,
    trace: Trace,
    checker: Mutex<Checker>,
    finding: Finding,
    state: Mutex<State>,
}

/// What people want, and what is broken.
#[derive(Default)]
struct State {
    /// The last move that was asked of all.
    wish: Option<(How, &'static str)>,
    /// The applications that somebody has begun to enable.
    enabled: BTreeSet<usize>,
    /// Those whose DRPC was deleted, and whether they were at rest then.
    disabled: BTreeMap<usize, bool>,
    /// How many faults keep each thing of a cluster down.
    outages: BTreeMap<(faults::Part, &'static str), u32>,
    /// The writes that the operator of each cluster has left.
    doomed: BTreeMap<String, u32>,
    /// The operators' writes since somebody last asked.
    writes: Vec<String>,
}

/// As [`crate::world::history`], for Ramen.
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
        let mut ramen = Options::default();
        if stem.direct {
            ramen.transport = Transport::Direct;
        }
        let options = crate::world::options(stem.seed, 1);
        let lab = Arc::new(Lab::with_ramen(options, ramen, CancellationToken::new()).await?);
        let apps = stem.apps.iter().enumerate().map(|(n, app)| App {
            classes: vec![app.class.clone(); app.claims],
            rule: app.rule,
            ..App::of(&app_name(n), &app.class).under(&app.policy)
        });
        let world = Arc::new(Self {
            stem: stem.clone(),
            apps: apps.collect(),
            user: User::new(lab.clone())?,
            checker: Mutex::new(Checker::new(trace.clone())),
            finding: Finding::new(trace.clone()),
            trace,
            state: Mutex::default(),
        });
        for cluster in CLUSTERS {
            let (world, server) = (world.clone(), lab.cluster(cluster).server.embedded());
            server
                .expect("the engine is Embedded")
                .observe(move |commit| {
                    world.trace.changed(cluster, commit);
                    let kept = world
                        .checker()
                        .changed(cluster, commit.object, commit.deleted);
                    world.finding.note(kept);
                });
        }
        let listener = world.clone();
        lab.faults().listen(move |traffic| listener.passed(traffic));
        for site in SITES {
            let conditions = stem.talkative.then_some(true);
            world
                .user
                .ramen
                .set_vendor(site, |vendor| vendor.conditions = conditions);
        }
        world.user.register().await?;
        Ok(world)
    }

    /// Writes are counted here, not by a process's fence, so that the count goes on when a site returns.
    fn passed(&self, traffic: &Traffic<'_>) {
        self.trace.passed(traffic);
        if !is_work(traffic.method, traffic.target) {
            return;
        }
        let (mut state, cluster) = (self.state(), &traffic.route.on);
        let write = format!("{} {} {}", traffic.route, traffic.method, traffic.target);
        state.writes.push(write);
        match state.doomed.get_mut(cluster) {
            Some(left @ 2..) => *left -= 1,
            Some(_) => {
                state.doomed.remove(cluster);
                drop(state);
                self.kill(cluster);
            }
            None => {}
        }
    }

    fn kill(&self, cluster: &str) {
        self.trace.did(&format!("the operator on {cluster} dies"));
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
        self.state().wish.map_or(SITES[0], |(_, site)| site)
    }

    /// Waits for at most so long until `look` is true, and returns whether it is.
    async fn within(&self, time: Duration, look: impl Fn() -> bool) -> Result<bool, Broken> {
        let limit = Instant::now() + time;
        loop {
            self.user
                .promises_kept()
                .map_err(|how| ("oracle", how.to_string()))?;
            promise!(self.finding.is_none(), "converges", "a promise was broken");
            let holds = look();
            if holds || Instant::now() >= limit {
                return Ok(holds);
            }
            sleep(LOOK).await;
        }
    }

    async fn grow(&self) -> Result<(), Broken> {
        for action in &self.stem.actions {
            self.act(*action, 0).await?;
            self.gets_well_by_itself().await?;
        }
        // Time for some records to be written and replicated.
        sleep(Duration::from_secs(3)).await;
        self.trace.did(GROWN);
        Ok(())
    }

    async fn live(self: &Arc<Self>, schedule: &Schedule) -> Result<(), Broken> {
        for scene in &schedule.scenes {
            self.play(scene, schedule).await?;
        }
        if schedule.enumerated {
            self.gets_well_by_itself().await?;
        } else {
            self.recover().await?;
        }
        self.quiet(!schedule.enumerated).await?;
        self.has_its_data()
    }

    async fn play(self: &Arc<Self>, scene: &Scene, schedule: &Schedule) -> Result<(), Broken> {
        self.checker().cues.end();
        let faults = self.arm(scene, schedule.branch_seed()).await;
        self.act(scene.action, scene.apart_ms).await?;
        self.trace.did(ENDED);
        let mut missed = self.checker().cues.end();
        let doomed = std::mem::take(&mut self.state().doomed);
        missed.extend(doomed.into_keys().map(|on| format!("that write on {on}")));
        promise!(
            !schedule.enumerated || missed.is_empty(),
            "moment",
            "the story never reached {missed:?}"
        );
        faults.await;
        self.trace.did("everything is mended");
        // What was never protected cannot be moved.
        if matches!(scene.action, Action::Enable(_)) && !schedule.enumerated {
            self.recover().await?;
        }
        Ok(())
    }
}
