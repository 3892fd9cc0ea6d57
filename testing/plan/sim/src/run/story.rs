//! What the user does, following `docs/operations/losing-the-hub.md`.

use std::time::Duration;

use farshore_lab::objects::{condition, name_of};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::{Phase as RunPhase, State};
use farshore_plan_lab::ZONE;
use farshore_plan_lab::plans::{PLANS, Planner, describe, task};
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use farshore_site_recovery_api::names::replication_status;
use farshore_testudo_lab::NAMESPACE as TESTUDO;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Night, refused};
use crate::checker::Checker;
use crate::network::Connection::{
    self, EastPower, HubPower, HubToEast, HubToWest, Link, WestToEast,
};
use crate::schedule::{Phase, Schedule};
use crate::{VM, ZONE_NAMESPACE};

/// How long the user takes between two steps. It lets every periodic check run once.
const PAUSE: Duration = Duration::from_secs(20);

async fn pause() -> Result<(), Broken> {
    sleep(PAUSE).await;
    Ok(())
}

/// None if it holds; else what is awaited, with the object's status.
fn unless(holds: bool, what: &str, object: &Value) -> Option<String> {
    (!holds).then(|| format!("{what}: {}", object["status"]))
}

impl Night {
    pub(super) async fn story(&self, schedule: &Schedule) -> Result<(), Broken> {
        sleep(Duration::from_millis(schedule.calm_ms)).await;
        self.note_disaster().await?;
        let lost = schedule.lost.iter().copied().chain(Connection::TO_WEST);
        self.set_lost(lost.collect()).await?;
        self.phase(schedule, Phase::Lost, pause()).await?;

        let recover = async {
            self.testudo.move_hub(self.lab(), "west");
            self.recover(schedule, &["west"]).await?;
            self.checker().check_claimed("west")?;
            pause().await
        };
        self.phase(schedule, Phase::Recover, recover).await?;
        let failover = async { self.check_failover(&self.run_plan("Unplanned").await?) };
        self.phase(schedule, Phase::Failover, failover).await?;
        self.phase(schedule, Phase::Return, pause()).await?;

        let rejoin = async {
            self.restore(&[EastPower, WestToEast, Link]).await?;
            self.recover(schedule, &["east", "west"]).await?;
            self.checker().check_claimed("east")
        };
        self.phase(schedule, Phase::Rejoin, rejoin).await?;
        if schedule.retires_first {
            self.phase(schedule, Phase::Retire, self.retire()).await?;
        }
        let resync = self.resync(schedule.reprotects);
        self.phase(schedule, Phase::Resync, resync).await?;
        let failback = async {
            self.checker().may_discard_volumes = true;
            self.run_plan("Failback").await.map(drop)
        };
        self.phase(schedule, Phase::Failback, failback).await?;
        if !schedule.retires_first {
            self.phase(schedule, Phase::Retire, self.retire()).await?;
        }
        pause().await?;
        self.until(|seen| self.unsettled(seen)).await?;
        self.check_failback().await
    }

    /// Runs the plan on the new hub, and approves it. It must complete.
    async fn run_plan(&self, mode: &str) -> Result<RecoveryRun, Broken> {
        let (planner, name) = (Planner::on(self.lab(), "west"), mode.to_lowercase());
        let spec = json!({ "planRef": { "name": "shop" }, "mode": mode });
        let manifest = json!({ "metadata": { "name": name }, "spec": spec });
        // The webhook is away while its process restarts.
        retry(|| planner.runs.create(manifest.clone())).await?;
        let key = format!("{PLANS}/{name}");
        let until = async |holds: fn(&RecoveryRun) -> bool| {
            let read = |seen: &Checker| {
                serde_json::from_value::<RecoveryRun>(seen.get("west", "RecoveryRun", &key).clone())
            };
            self.until(|seen| match read(seen) {
                Ok(run) if run.has_ended() || holds(&run) => None,
                Ok(run) => Some(format!("run {name}: {}", describe(&run))),
                Err(error) => Some(format!("run {name}: {error}")),
            })
            .await?;
            read(&self.checker()).map_err(refused)
        };
        let asks = |run: &RecoveryRun| {
            task(run, "approval/go-live").is_ok_and(|task| task.state == State::Running)
        };
        if !until(asks).await?.has_ended() {
            retry(|| planner.change(&name, json!({ "approvals": [{ "step": "go-live" }] })))
                .await?;
        }
        let run = until(|_| false).await?;
        invariant!(
            run.phase() == Some(RunPhase::Completed),
            "completes",
            "run {name} did not complete: {}",
            describe(&run)
        );
        Ok(run)
    }

    /// Keeps west's data, and waits until east is its standby.
    async fn resync(&self, reprotects: bool) -> Result<(), Broken> {
        let is_decided = |seen: &Checker| unprotected(seen).filter(|_| !seen.reports_split_brain());
        self.until(is_decided).await?;
        self.checker().check_reported()?;
        if self.checker().reports_split_brain() {
            // Time for anything that would resolve it unasked.
            pause().await?;
            self.checker().may_discard_disks = true;
            let resolve = ["split-brain", "resolve", VM, "--keep", "west", "--yes"];
            retry(async || self.pgctl(&resolve).await.map_err(|(_, why)| why)).await?;
        }
        self.until(unprotected).await?;
        if reprotects {
            self.checker().may_discard_volumes = true;
            let spec = json!({ "instanceName": SHOP, "operationType": "reprotect" });
            let operation = json!({ "metadata": { "name": "east-back" }, "spec": spec });
            let operations = self.lab().objects("west", "DisasterOperation", TESTUDO);
            retry(|| operations.create(operation.clone())).await?;
            self.until(|seen| unsynced(seen, "west")).await?;
        }
        Ok(())
    }

    /// Waits until the old hub reports that it was replaced, and removes it.
    async fn retire(&self) -> Result<(), Broken> {
        self.restore(&[HubPower, HubToEast, HubToWest]).await?;
        self.until(|seen| {
            let zone = seen.get("hub", "ProtectionZone", &format!("{ZONE_NAMESPACE}/{ZONE}"));
            let is_refused = condition(zone, "Ready")["reason"] == "ClusterAlreadyClaimed";
            unless(is_refused, "the old hub's zone to be refused", zone).or_else(|| {
                seen.model.all("hub", "Cluster").find_map(|one| {
                    let what = format!("the old hub's Cluster {} to be refused", name_of(one));
                    unless(one["status"]["reason"] == "HubSuperseded", &what, one)
                })
            })
        })
        .await?;
        let namespaces = self.lab().objects("hub", "Namespace", "");
        let allowed = json!({ "metadata": { "annotations": { "siterecovery.trilio.io/break-glass": "true" } } });
        let deployments = self.lab().objects("hub", "Deployment", TESTUDO);
        retry(|| namespaces.patch(ZONE_NAMESPACE, allowed.clone())).await?;
        retry(|| namespaces.delete(ZONE_NAMESPACE)).await?;
        retry(|| deployments.delete("testudo-operator")).await
    }

    /// What keeps the shop from being protected, and from running on east alone.
    fn unsettled(&self, seen: &Checker) -> Option<String> {
        let runs = |site| self.testudo.site(site).apps.runs(SHOP);
        let places = (self.guests.places(VM), runs("east"), runs("west"));
        if places != (vec!["east".into()], true, false) {
            return Some(format!("the workloads to run only on east: {places:?}"));
        }
        unprotected(seen).or_else(|| unsynced(seen, "east"))
    }
}

/// What keeps the new hub from reporting the VM as protected.
fn unprotected(seen: &Checker) -> Option<String> {
    let get = |kind, name: &str| seen.get("west", kind, &format!("{ZONE_NAMESPACE}/{name}"));
    let (request, group) = (
        get("ProtectionRequest", "db01"),
        get("ProtectionGroup", GROUP),
    );
    let replication = get("ReplicationGroupStatus", &replication_status(GROUP));
    let is_compliant = replication["status"]["rpoStatus"] == "Compliant";
    let is_ready = condition(group, "Ready")["status"] == "True";
    unless(
        request["status"]["phase"] == "Protected",
        "the VM to be protected",
        request,
    )
    .or_else(|| unless(is_ready, "the group to be ready", group))
    .or_else(|| unless(is_compliant, "the group to be compliant", replication))
}

/// What keeps the new hub from reporting the instance as protected, with this primary.
fn unsynced(seen: &Checker, primary: &str) -> Option<String> {
    let instance = seen.get("west", "DisasterInstance", &format!("{TESTUDO}/{SHOP}"));
    let holds = condition(instance, "Protected")["status"] == "True"
        && instance["status"]["primaryCluster"] == primary;
    unless(holds, "the instance to be protected", instance)
}
