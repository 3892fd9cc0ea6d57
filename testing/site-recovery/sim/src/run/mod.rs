//! One history: the lab is started, set up, hurt, healed, and must be well again.

mod farewell;
mod happen;
mod people;
mod recover;

use std::fmt::Display;
use std::time::Duration;

use farshore_api::{ProtectionZone, names};
use farshore_lab::drbd;
use farshore_lab::engine::Engine;
use farshore_lab::lab::{CLUSTERS, Lab, LabOptions};
use farshore_lab::sim::Timings;
use farshore_lab::story::{User, Vm, has_condition};
use farshore_runtime::{CancellationToken, Clock};
use kube::Api;
use serde_json::Value;
use tokio::time::Instant;

use crate::branches::Branches;
use crate::checker::Checker;
use crate::model::text;
use crate::outcome::Outcome;
use crate::schedule::{Group, Schedule, Stem};
use crate::trace::Trace;

/// Name of the zone.
const ZONE: &str = "metro";
/// How long a person waits for anything to come about when nothing is broken any more: retries are a
/// minute apart, and one thing waits for the other.
const PATIENCE: Duration = Duration::from_secs(480);
/// How often a person looks.
const LOOK: Duration = Duration::from_millis(500);
/// How often a person helps a group on before giving up on it.
const HELP: usize = 4;
/// Time in which a world that is well settles, and for which it must not write then: longer than the minute
/// in which everything is looked at again, and than the 90 s in which a watch that fell silent is noticed.
const SETTLE: Duration = Duration::from_secs(100);
/// How often a world is asked for writes meanwhile.
const LISTEN: Duration = Duration::from_secs(10);

/// A history under way.
struct World<'a> {
    stem: &'a Stem,
    lab: &'a Lab,
    user: User<'a>,
    checker: Checker,
    trace: Trace,
}

/// The lab of a history.
pub(crate) fn options(seed: u64, nodes: usize) -> LabOptions {
    LabOptions {
        engine: Engine::Embedded,
        nodes,
        dir: None,
        timings: Timings {
            guest_write: Duration::from_millis(500),
            // Each is a write that tells nothing; Leases of nodes last 40 s.
            node_heartbeat: Duration::from_secs(20),
            ..Timings::default()
        },
        drbd: drbd::Options::default(),
        clock: Clock::virtual_from(jiff::Timestamp::constant(1_767_225_600, 0)), // 2026-01-01
        seed,
        webhooks: false,
    }
}

/// Lets a world come about in the current runtime, whose time must be paused, and go on as each branch
/// of its own: returns the outcome of a branch in the process of that branch, and nothing in the process
/// that they come from.
pub async fn history(stem: &Stem, branches: &mut Branches<Schedule>) -> Option<Outcome> {
    let trace = Trace::new();
    let options = LabOptions {
        webhooks: stem.webhooks,
        ..options(stem.seed, stem.nodes)
    };
    let clock = options.clock.clone();
    let lab = match Lab::start(options, CancellationToken::new()).await {
        Ok(lab) => lab,
        Err(error) => {
            branches.branch()?;
            return Some(Outcome::broken("starts", format!("{error:#}")));
        }
    };
    let checker = Checker::new(
        stem,
        clock,
        lab.guests.clone(),
        lab.storage.clone(),
        trace.clone(),
    );
    for cluster in CLUSTERS {
        let (checker, trace) = (checker.clone(), trace.clone());
        let server = lab.cluster(cluster).server.embedded();
        server
            .expect("the engine is Embedded")
            .observe(move |commit| {
                trace.changed(cluster, commit);
                checker.changed(cluster, commit);
            });
    }
    let listener = trace.clone();
    lab.faults().listen(move |traffic| listener.passed(traffic));
    let world = World {
        stem,
        lab: &lab,
        user: User::new(&lab, ZONE),
        checker: checker.clone(),
        trace: trace.clone(),
    };
    let grown = world.grow().await;
    let stem_seconds = trace.seconds();
    let schedule = branches.branch()?;
    let lived = match grown {
        Ok(()) => tokio::select! {
            biased;
            // What a broken promise leads to is of no interest, and may have no end.
            () = checker.alarm() => Ok(()),
            lived = world.live(&schedule) => lived,
        },
        Err(why) => Err(why),
    };
    if let Err(why) = lived {
        checker.broken(why.invariant, &why.text);
    }
    let mut lost = lab.guests.ledger().lost();
    lost.retain(|(vm, ..)| !checker.was_left_behind(vm.split('/').next().unwrap_or_default()));
    if let Some((vm, disk, numbers)) = lost.first() {
        let what = format!(
            "acknowledged writes {numbers:?} of {vm} on disk {disk} were gone when it booted"
        );
        checker.broken("no-loss", &what);
    }
    Some(Outcome {
        violations: checker.violations(),
        seconds: trace.seconds(),
        stem_seconds,
        lines: trace.lines(),
    })
}

/// Why a history cannot go on.
struct Stuck {
    invariant: &'static str,
    text: String,
}

fn stuck(invariant: &'static str, text: impl Display) -> Stuck {
    Stuck {
        invariant,
        text: text.to_string(),
    }
}

impl World<'_> {
    /// From nothing until everything is protected.
    async fn grow(&self) -> Result<(), Stuck> {
        self.trace.did("setting up");
        let setup = &self.stem.setup;
        self.lab.faults().set(self.stem.seed, &setup.faults);
        let (set_up, ()) = tokio::join!(self.set_up(), self.suffer(setup, Instant::now()));
        set_up?;
        self.trace.did("everything is protected");
        Ok(())
    }

    /// From then on to the end.
    async fn live(&self, schedule: &Schedule) -> Result<(), Stuck> {
        let (begun, drill) = (Instant::now(), &schedule.drill);
        self.lab.faults().set(schedule.seed, &drill.faults);
        let now = self.lab.clock.now();
        let at = |ms: u64| now + jiff::SignedDuration::from_millis(ms as i64);
        let hindered = drill.hinders_hub().into_iter();
        self.checker
            .hindered(hindered.map(|(from, to)| (at(from), at(to))).collect());
        self.suffer(drill, begun).await;
        self.heal(drill).await;
        self.recover().await?;
        self.quiet().await?;
        if schedule.proof {
            self.prove().await?;
        }
        match &schedule.farewell {
            Some(farewell) => self.part(schedule.seed, farewell).await,
            None => Ok(()),
        }
    }

    /// Waits until `look` is true.
    async fn until<F, Fut>(&self, what: &str, look: F) -> Result<(), Stuck>
    where
        F: Fn() -> Fut,
        Fut: Future<Output = anyhow::Result<bool>>,
    {
        let limit = Instant::now() + PATIENCE;
        let mut last = String::new();
        loop {
            match look().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => last = format!(" (last error: {error:#})"),
            }
            if Instant::now() >= limit {
                let text = format!(
                    "{what} did not happen within {} s{last}",
                    PATIENCE.as_secs()
                );
                return Err(stuck("converges", text));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Applies a manifest, again and again while the server does not answer.
    async fn insist(&self, cluster: &str, manifest: &Value) -> Result<(), Stuck> {
        let what = format!("applying {} on {cluster}", text(manifest, "/metadata/name"));
        self.until(&what, || async {
            self.user.apply(cluster, manifest).await?;
            Ok(true)
        })
        .await
    }

    async fn set_up(&self) -> Result<(), Stuck> {
        self.until("creating the zone's credentials", || async {
            self.user.create_credentials().await?;
            Ok(true)
        })
        .await?;
        self.insist("hub", &self.user.zone_manifest()).await?;
        let zones: Api<ProtectionZone> = self.user.api();
        self.until("the zone being Ready", || async {
            let status = zones.get(ZONE).await?.status.unwrap_or_default();
            Ok(has_condition(&status.conditions, "Ready", "True"))
        })
        .await?;
        for group in &self.stem.groups {
            for manifest in group.machines().iter().flat_map(Vm::manifests) {
                self.insist(&group.home, &manifest).await?;
            }
            self.protect(group, &group.home).await?;
        }
        for group in &self.stem.groups {
            let what = format!(
                "group {} being Ready and running on {}",
                group.name, group.home
            );
            self.until(&what, || async { Ok(self.well(group, Some(&group.home))) })
                .await?;
        }
        Ok(())
    }

    /// Asks for the protection of a group that runs on `home`.
    async fn protect(&self, group: &Group, home: &str) -> Result<(), Stuck> {
        let vms = group.machines();
        let mode = if group.offline { "Offline" } else { "Online" };
        for vm in &vms {
            let request = self.user.protection_manifest(vm, home, mode);
            self.insist("hub", &request).await?;
        }
        let manifest = self.user.group_manifest(&group.name, &vms);
        self.insist("hub", &manifest).await
    }

    /// Whether a group is ready, in sync and runs where its requests say, and there alone. Whoever asks twice a second
    /// asks the checker, which has heard of every change: a server would work on it.
    fn well(&self, group: &Group, on: Option<&str>) -> bool {
        let stored = |kind: &str, name: &str| {
            let key = format!("{}/{name}", self.user.namespace());
            let object = self.checker.object("hub", kind, &key);
            object.unwrap_or_default()
        };
        let ready = |c: &Value| c["type"] == "Ready" && c["status"] == "True";
        let state = stored("ProtectionGroup", &group.name);
        let conditions = state["status"]["conditions"].as_array();
        if !conditions.into_iter().flatten().any(ready) {
            return false;
        }
        let replication = names::replication_status(&group.name);
        if stored("ReplicationGroupStatus", &replication)["status"]["rpoStatus"] != "Compliant" {
            return false;
        }
        group.machines().iter().all(|vm| {
            let request = stored("ProtectionRequest", &vm.name);
            let source = text(&request, "/spec/sourceCluster");
            text(&request, "/status/phase") == "Protected"
                && self.lab.guests.places(&vm.key()) == [source]
                && on.is_none_or(|cluster| cluster == source)
        })
    }
}
