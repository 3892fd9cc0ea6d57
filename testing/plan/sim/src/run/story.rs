//! What the user does, following `docs/operations/losing-the-hub.md`.

use std::time::Duration;

use farshore_lab::objects::{condition, name_of};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::{Phase as RunPhase, State};
use farshore_plan_lab::ZONE;
use farshore_plan_lab::plans::{PLANS, Planner, describe, task};
use farshore_plan_lab::workloads::{GROUP, SHOP, places};
use farshore_ramen_lab::NAMESPACE as RAMEN;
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
use crate::{BILLING, VM, ZONE_NAMESPACE};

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

fn completed(run: &RecoveryRun) -> Result<(), Broken> {
    invariant!(
        run.phase() == Some(RunPhase::Completed),
        "completes",
        "the {} run did not complete: {}",
        run.spec.mode,
        describe(run)
    );
    Ok(())
}

impl Night {
    pub(super) async fn story(&self, schedule: &Schedule) -> Result<(), Broken> {
        sleep(Duration::from_millis(schedule.calm_ms)).await;
        self.checker().check_has_records()?;
        self.phase(schedule, Phase::Calm, async { Ok(()) }).await?;
        self.note_disaster().await?;
        let lost = schedule.lost.iter().copied().chain(Connection::TO_WEST);
        self.set_lost(lost.collect()).await?;
        self.phase(schedule, Phase::Lost, pause()).await?;

        let recover = async {
            self.testudo.move_hub(self.lab(), "west");
            self.engines.ramen_user().map_err(refused)?.move_hub("west");
            self.recover(schedule, &["west"]).await?;
            self.checker().note_recovered(self.trace.seconds(), "west");
            pause().await
        };
        self.phase(schedule, Phase::Recover, recover).await?;
        self.phase(schedule, Phase::Failover, self.fail_over())
            .await?;
        self.phase(schedule, Phase::Return, pause()).await?;

        self.checker().check_healthy(self.lab().clock.now())?;
        let rejoin = async {
            self.restore(&[EastPower, WestToEast, Link]).await?;
            self.recover(schedule, &["east", "west"]).await?;
            self.checker().note_recovered(self.trace.seconds(), "east");
            Ok(())
        };
        self.phase(schedule, Phase::Rejoin, rejoin).await?;
        if schedule.retires_first {
            self.phase(schedule, Phase::Retire, self.retire(schedule.refills))
                .await?;
        }
        let resync = self.resync(schedule.reprotects);
        self.phase(schedule, Phase::Resync, resync).await?;
        let failback = async {
            self.checker().may_discard_volumes = true;
            completed(&self.run_plan("failback", "Failback").await?)
        };
        self.phase(schedule, Phase::Failback, failback).await?;
        if !schedule.retires_first {
            self.phase(schedule, Phase::Retire, self.retire(schedule.refills))
                .await?;
        }
        pause().await?;
        self.until(|seen| self.unsettled(seen, "west")).await?;
        let healthy = self.checker().check_healthy(self.lab().clock.now())?;
        invariant!(
            healthy == 3,
            "true-status",
            "only {healthy} workloads are shown as healthy at the end"
        );
        self.check_failback().await
    }

    /// The first run may fail on a group that the lost hub had stopped. The user then starts that, and repeats the run.
    async fn fail_over(&self) -> Result<(), Broken> {
        self.checker().check_healthy(self.lab().clock.now())?;
        let predicted = self.checker().predict(self.lab().clock.now());
        let mut runs = vec![self.run_plan("unplanned", "Unplanned").await?];
        let key = format!("{ZONE_NAMESPACE}/{GROUP}");
        let is_stopped = self.checker().get("west", "ProtectionGroup", &key)["spec"]["desiredState"]
            == "stopped";
        if is_stopped && completed(&runs[0]).is_err() {
            let start = ["group", "start", GROUP];
            retry(async || self.pgctl(&start).await.map_err(|(_, why)| why)).await?;
            runs.push(self.run_plan("unplanned-again", "Unplanned").await?);
        }
        completed(&runs[runs.len() - 1])?;
        self.check_failover(&runs, &predicted)
    }

    /// Runs the plan on the new hub to its end, and approves it.
    async fn run_plan(&self, name: &str, mode: &str) -> Result<RecoveryRun, Broken> {
        let planner = Planner::on(self.lab(), "west");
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
            retry(|| planner.change(name, json!({ "approvals": [{ "step": "go-live" }] }))).await?;
        }
        until(|_| false).await
    }

    /// Keeps west's data, and waits until east is its standby.
    async fn resync(&self, reprotects: bool) -> Result<(), Broken> {
        let is_decided =
            |seen: &Checker| unprotected(seen, "west").filter(|_| !seen.reports_split_brain());
        self.until(is_decided).await?;
        self.checker().check_reported()?;
        if self.checker().reports_split_brain() {
            // Time for anything that would resolve it unasked.
            pause().await?;
            self.checker().may_discard_disks = true;
            let resolve = ["split-brain", "resolve", VM, "--keep", "west", "--yes"];
            retry(async || self.pgctl(&resolve).await.map_err(|(_, why)| why)).await?;
        }
        self.until(|seen| unprotected(seen, "west")).await?;
        self.delete_leftover().await?;
        self.until(|seen| unmirrored(seen, "west")).await?;
        if reprotects {
            self.checker().may_discard_volumes = true;
            let spec = json!({ "instanceName": SHOP, "operationType": "reprotect" });
            let operation = json!({ "metadata": { "name": "east-back" }, "spec": spec });
            let operations = self.lab().objects("west", "DisasterOperation", TESTUDO);
            retry(|| operations.create(operation.clone())).await?;
            self.until(|seen| unsynced(seen, "west", "west")).await?;
        }
        Ok(())
    }

    /// An old hub that rolls a relocation back restores the PVC on east, and no GitOps removes that.
    async fn delete_leftover(&self) -> Result<(), Broken> {
        self.until(|seen| {
            let control = seen.get("west", "DRPlacementControl", &format!("{BILLING}/billing"));
            let is_ready = condition(control, "PeerReady")["status"] == "True";
            unless(is_ready, "east to be the secondary", control)
        })
        .await?;
        let claims = self.lab().objects("east", "PersistentVolumeClaim", BILLING);
        for claim in claims.list("").await.map_err(refused)? {
            retry(|| claims.delete(name_of(&claim))).await?;
        }
        Ok(())
    }

    /// Waits until the old hub reports that it was replaced, and removes it.
    async fn retire(&self, refills: bool) -> Result<(), Broken> {
        self.restore(&[HubPower, HubToEast, HubToWest]).await?;
        self.until(|seen| {
            let zone = seen.get("hub", "ProtectionZone", &format!("{ZONE_NAMESPACE}/{ZONE}"));
            let is_refused = condition(zone, "Ready")["reason"] == "ClusterAlreadyClaimed";
            unless(is_refused, "the old hub's zone to be refused", zone).or_else(|| {
                let clusters = ["Cluster", "DRCluster"].map(|kind| seen.model.all("hub", kind));
                clusters.into_iter().flatten().find_map(|one| {
                    let what = format!("the old hub's cluster {} to be refused", name_of(one));
                    let reasons =
                        [&one["status"], condition(one, "Validated")].map(|s| &s["reason"]);
                    unless(reasons.iter().any(|r| *r == "HubSuperseded"), &what, one)
                })
            })
        })
        .await?;
        let namespaces = self.lab().objects("hub", "Namespace", "");
        let allowed = json!({ "metadata": { "annotations": { "siterecovery.trilio.io/break-glass": "true" } } });
        retry(|| namespaces.patch(ZONE_NAMESPACE, allowed.clone())).await?;
        retry(|| namespaces.delete(ZONE_NAMESPACE)).await?;
        let plans = Planner::on(self.lab(), "hub").plans;
        retry(|| plans.delete("shop")).await?;
        if refills {
            self.until(|seen| {
                let namespace = seen.get("hub", "Namespace", &format!("/{ZONE_NAMESPACE}"));
                unless(namespace.is_null(), "the old zone to be gone", namespace)
            })
            .await?;
            self.sync("hub", |_| true).await;
        }
        for (namespace, operator) in [(TESTUDO, "testudo-operator"), (RAMEN, "ramen-hub")] {
            let deployments = self.lab().objects("hub", "Deployment", namespace);
            retry(|| deployments.delete(operator)).await?;
        }
        Ok(())
    }

    /// What keeps the shop from being protected by a hub, and from running on east alone.
    pub(super) fn unsettled(&self, seen: &Checker, hub: &str) -> Option<String> {
        let places = places(&self.engines).unwrap_or_default();
        if places != ["east"; 3] {
            return Some(format!("the workloads to run only on east: {places:?}"));
        }
        unprotected(seen, hub)
            .or_else(|| unsynced(seen, hub, "east"))
            .or_else(|| unmirrored(seen, hub))
    }
}

/// What keeps a hub from reporting Ramen's application as protected.
fn unmirrored(seen: &Checker, hub: &str) -> Option<String> {
    let control = seen.get(hub, "DRPlacementControl", &format!("{BILLING}/billing"));
    let holds = |name: &&str| condition(control, name)["status"] == "True";
    let is_settled = ["Available", "PeerReady", "Protected"].iter().all(holds);
    unless(is_settled, "the application to be protected", control)
}

/// What keeps a hub from reporting the VM as protected.
fn unprotected(seen: &Checker, hub: &str) -> Option<String> {
    let get = |kind, name: &str| seen.get(hub, kind, &format!("{ZONE_NAMESPACE}/{name}"));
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

/// What keeps a hub from reporting the instance as protected, with this primary.
fn unsynced(seen: &Checker, hub: &str, primary: &str) -> Option<String> {
    let instance = seen.get(hub, "DisasterInstance", &format!("{TESTUDO}/{SHOP}"));
    let holds = condition(instance, "Protected")["status"] == "True"
        && instance["status"]["primaryCluster"] == primary;
    unless(holds, "the instance to be protected", instance)
}
