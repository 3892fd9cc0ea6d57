//! One run: the lab starts, the groups are protected, faults are injected and end, and the zone must become healthy again.

mod actions;
mod events;
mod everyday;
mod incidents;
mod recovery;
mod restore;
mod unprotection;
mod witness;

use std::fmt::Display;
use std::time::Duration;

use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{annotation, condition};
use farshore_runtime::CancellationToken;
use farshore_simulation::forks::Forks;
use farshore_simulation::model::text;
use farshore_simulation::outcome::{Broken, Outcome};
use farshore_simulation::simulation::lab_options;
use farshore_simulation::trace::{Fields, Trace};
use farshore_site_recovery_api::conditions::request::RESIZE_PENDING;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::names;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{User, Virtctl};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::checker::Checker;
use crate::schedule::{Checkpoint, Group, Phase, Schedule, Variant};

/// Name of the zone.
const ZONE: &str = "metro";
/// How long a user waits for anything to come about when nothing is broken any more: retries are a
/// minute apart, and one thing waits for the other. The profile adds a full sync and a restart.
const TIMEOUT: Duration = Duration::from_secs(480);
/// How often a user looks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a user helps a group on before giving up on it.
const MAX_INTERVENTIONS: usize = 4;
/// Time in which a healthy zone settles, and for which it must not write then: longer than the minute
/// in which everything is looked at again, and than the 90 s in which a watch that fell silent is noticed.
const SETTLE: Duration = Duration::from_secs(100);
/// How often its writes are counted meanwhile.
const LISTEN: Duration = Duration::from_secs(10);

/// A run under way.
struct SiteRecoveryRun<'a> {
    checkpoint: &'a Checkpoint,
    lab: &'a SiteRecoveryLab,
    user: User<'a>,
    checker: Checker,
    trace: Trace,
}

/// The fields that the log shows of each kind.
#[rustfmt::skip]
const FIELDS: Fields = &[
    ("FailoverRequest", "/spec/targetCluster /status/state /status/message"),
    ("ProtectionGroup", "/spec/desiredState /status/currentState /status/activeCluster"),
    ("ProtectionRequest", "/spec/sourceCluster /status/phase"),
    ("RestoreRequest", "/status/phase /status/message"),
    ("TestFailover", "/status/phase"),
    ("DRBDResource", "/spec/nodeName /spec/role /spec/roleEpoch /status/role /status/roleEpoch /status/connectionState /status/diskState /status/message"),
    ("VirtualMachine", "/spec/runStrategy /status/printableStatus"),
    ("VirtualMachineInstance", "/status/phase /metadata/deletionTimestamp"),
];

pub(crate) async fn run(checkpoint: &Checkpoint, forks: &mut Forks<Schedule>) -> Option<Outcome> {
    let trace = Trace::new(FIELDS);
    let options = LabOptions {
        webhooks: checkpoint.webhooks,
        platform: checkpoint.platform,
        ..lab_options(checkpoint.seed, checkpoint.nodes, checkpoint.profile)
    };
    let clock = options.clock.clone();
    let lab = match SiteRecoveryLab::start(options, CancellationToken::new()).await {
        Ok(lab) => lab,
        Err(error) => return forks.fail_to_start(&error),
    };
    let checker = Checker::new(
        checkpoint,
        clock,
        lab.guests.clone(),
        lab.storage.clone(),
        trace.clone(),
    );
    let observer = checker.clone();
    trace.observe(&lab, move |cluster, commit| {
        observer.changed(cluster, commit)
    });
    let run = SiteRecoveryRun {
        checkpoint,
        lab: &lab,
        user: User::new(&lab, ZONE),
        checker: checker.clone(),
        trace: trace.clone(),
    };
    let reached = run.reach_checkpoint().await;
    let checkpoint_seconds = trace.seconds();
    let schedule = forks.fork()?;
    let ended = match reached {
        Ok(()) => tokio::select! {
            biased;
            // What a violation leads to is of no interest, and may have no end.
            () = checker.alarm() => Ok(()),
            ended = run.run_schedule(&schedule) => ended,
        },
        Err(why) => Err(why),
    };
    if let Err(why) = ended {
        checker.broken(why.0, &why.1);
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
        checkpoint_seconds,
        lines: trace.lines(),
    })
}

fn broken(invariant: &'static str, text: impl Display) -> Broken {
    (invariant, text.to_string())
}

/// Whether a move, a resize or the removal of a disk has yet to end. A request can be Protected meanwhile.
fn has_open_task(request: &Value) -> bool {
    !annotation(request, REPLACE_NODE).is_empty()
        || condition(request, "MovingNode").is_object()
        || condition(request, RESIZE_PENDING)["reason"] == "Enlarging"
        || request["status"]["leaving"].is_object()
}

impl SiteRecoveryRun<'_> {
    /// From nothing until everything is protected.
    async fn reach_checkpoint(&self) -> Result<(), Broken> {
        self.trace.event("setting up");
        let setup = &self.checkpoint.setup;
        self.lab.faults().set(self.checkpoint.seed, &setup.faults);
        let (set_up, ()) = tokio::join!(self.set_up(), self.run_phase(setup, Instant::now()));
        set_up?;
        self.trace.event("everything is protected");
        Ok(())
    }

    /// From then on to the end.
    async fn run_schedule(&self, schedule: &Schedule) -> Result<(), Broken> {
        let drill = &schedule.drill;
        if schedule.witness {
            self.add_witnesses().await?;
        }
        self.disturb(schedule.seed, drill).await;
        self.heal(drill).await;
        self.recover().await?;
        self.finish_tasks(drill).await?;
        if schedule.witness {
            self.until_armed().await?;
        }
        self.quiet().await?;
        self.checker.at_rest();
        if let Some(restore) = &schedule.restore {
            Box::pin(self.restore(schedule.seed, restore)).await?;
        }
        self.checker.calm(true);
        if let Some(incident) = schedule.incident {
            self.incident(incident).await?;
            self.checker.calm(true);
        }
        self.checker.calm(false);
        if schedule.proof {
            self.final_failover().await?;
        }
        match &schedule.unprotection {
            Some(unprotection) => self.unprotection(schedule.seed, unprotection).await,
            None => Ok(()),
        }
    }

    /// Runs a phase from now, and tells the checker when it hinders the hub.
    async fn disturb(&self, seed: u64, phase: &Phase) {
        self.lab.faults().set(seed, &phase.faults);
        let now = self.lab.clock.now();
        let at = |ms: u64| now + jiff::SignedDuration::from_millis(ms as i64);
        let hindered = phase.hinders_hub().into_iter();
        self.checker
            .hindered(hindered.map(|(from, to)| (at(from), at(to))).collect());
        self.run_phase(phase, Instant::now()).await;
    }

    /// Waits until `look` is true.
    async fn until<F, Fut>(&self, what: &str, look: F) -> Result<(), Broken>
    where
        F: Fn() -> Fut,
        Fut: Future<Output = anyhow::Result<bool>>,
    {
        let timeout = TIMEOUT + self.checkpoint.sync_time() + self.checkpoint.restart_time();
        let limit = Instant::now() + timeout;
        let mut last = String::new();
        loop {
            match look().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => last = format!(" (last error: {error:#})"),
            }
            if Instant::now() >= limit {
                let text = format!(
                    "timed out after {} s waiting for {what}{last}",
                    timeout.as_secs()
                );
                return Err(broken("converges", text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Applies a manifest, again and again while the server does not answer.
    async fn retry(&self, cluster: &str, manifest: &Value) -> Result<(), Broken> {
        let what = format!("applying {} on {cluster}", text(manifest, "/metadata/name"));
        self.until(&what, || async {
            self.user.apply(cluster, manifest).await?;
            Ok(true)
        })
        .await
    }

    async fn set_up(&self) -> Result<(), Broken> {
        self.until("creating the zone's credentials", || async {
            self.user.create_credentials().await?;
            Ok(true)
        })
        .await?;
        self.retry("hub", &self.user.zone_manifest()).await?;
        self.until("the zone to be Ready", || async {
            let zone = self.user.hub("ProtectionZone").get(ZONE).await?;
            Ok(condition(&zone, "Ready")["status"] == "True")
        })
        .await?;
        for group in &self.checkpoint.groups {
            self.create(group).await?;
            self.protect(group, &group.home).await?;
        }
        for group in &self.checkpoint.groups {
            let what = format!(
                "group {} to be Ready and running on {}",
                group.name, group.home
            );
            self.until(&what, || async {
                Ok(self.is_healthy(group, Some(&group.home)))
            })
            .await?;
        }
        Ok(())
    }

    /// Creates the VMs of a group, and does what its variant has before protection.
    async fn create(&self, group: &Group) -> Result<(), Broken> {
        for manifest in group.machines().iter().flat_map(|vm| group.manifests(vm)) {
            self.retry(&group.home, &manifest).await?;
        }
        let Some(variant) = group.variant else {
            return Ok(());
        };
        for vm in group.machines() {
            let started = match group.run_strategy(&vm) {
                "Halted" => continue,
                "Manual" => self.user.virtctl(&group.home, &vm, Virtctl::Start).await,
                _ => Ok(()),
            };
            let runs = started.and(self.user.vm_runs(&group.home, &vm).await);
            runs.map_err(|error| broken("converges", error))?;
        }
        match variant {
            Variant::Obstructed(obstacle) => self.obstructed_protection(group, obstacle).await,
            Variant::Strict => {
                let (policies, name) = (
                    self.user.hub("DRBDReplicationPolicy"),
                    names::default_policy(ZONE),
                );
                let strict = json!({ "spec": { "strict": true } });
                self.until("strict mode", || async {
                    Ok(policies.patch(&name, strict.clone()).await?.is_object())
                })
                .await
            }
            _ => Ok(()),
        }
    }

    /// Asks for the protection of a group that runs on `home`.
    async fn protect(&self, group: &Group, home: &str) -> Result<(), Broken> {
        let vms = group.machines();
        let mode = if group.offline { "Offline" } else { "Online" };
        for vm in &vms {
            let request = self.user.protection_manifest(vm, home, mode);
            self.retry("hub", &request).await?;
        }
        let manifest = self.user.group_manifest(&group.name, &vms);
        self.retry("hub", &manifest).await
    }

    /// Whether a group is ready, in sync and runs where its requests say, and there alone. Whoever asks twice a second
    /// asks the checker, which has heard of every change: a server would work on it.
    fn is_healthy(&self, group: &Group, on: Option<&str>) -> bool {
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
            let runs = group.run_strategy(vm) != "Halted";
            let uptime = self.lab.guests.uptime(source, &vm.key());
            let is_booting = group.waits_for_guests
                && uptime.is_some_and(|up| up < self.lab.profile.figures().vm_boot);
            // A guest may take its whole grace period to end, and then restarts.
            let instance = self
                .checker
                .object(source, "VirtualMachineInstance", &vm.key());
            let is_stopping =
                instance.is_some_and(|it| it["metadata"]["deletionTimestamp"].is_string());
            text(&request, "/status/phase") == "Protected"
                && !is_stopping
                && !has_open_task(&request)
                && self.lab.guests.places(&vm.key()) == runs.then_some(source).as_slice()
                && !is_booting
                && on.is_none_or(|cluster| cluster == source)
        })
    }
}
