//! The actions of users.

use std::sync::atomic::Ordering;
use std::time::Duration;

use farshore_lab::objects::{items, text};
use farshore_lab::topology::peer_of;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use farshore_testudo_api::operation::OperationType;
use farshore_testudo_lab::state_of;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::TestudoRun;
use crate::schedule::Action;
use crate::{DRILL_NAMESPACE, SHOP, SYNCS};

/// For each step of an operation, and each Backup and Restore.
const TIMEOUT_MINUTES: u64 = 2;

impl TestudoRun {
    /// Returns the status in which the operation, the drill or the instance has ended up.
    pub(super) async fn act(&self, action: Action, seed: u64) -> Result<Value, Broken> {
        self.trace.event(&format!("{action:?}"));
        match action {
            Action::Protect => self.protect().await,
            Action::Operate(kind) => self.operate(kind, &[]).await,
            Action::Force(kind) => self.operate(kind, &["force"]).await,
            Action::Lossless => self.lossless().await,
            Action::Intrude => self.intrude().await.map(|()| self.instance()),
            Action::ForeignClaim => Box::pin(self.foreign_claim(seed)).await,
            Action::Damage => Box::pin(self.damage(seed)).await,
            Action::Restore { force } => self.restore(force).await,
            Action::Prune(lost) => Box::pin(self.prune(lost, seed)).await,
            Action::Drill => self.drill().await,
            Action::StartStandby => self.start_standby().await,
            Action::Recover => self.recover(seed).await.map(|()| self.instance()),
        }
    }

    pub(super) fn name(&self, prefix: &str) -> String {
        format!("{prefix}-{}", self.created.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) async fn create(&self, kind: &str, name: &str, spec: Value) -> Result<(), Broken> {
        retry(|| self.user.create(kind, name, spec.clone())).await
    }

    pub(super) async fn ended(&self, kind: &str, name: &str) -> Result<Value, Broken> {
        let ended = || {
            matches!(
                state_of(self.checker().status(kind, name)),
                "Completed" | "Failed"
            )
        };
        self.until(&format!("the end of {name}"), ended).await?;
        Ok(self.status(kind, name))
    }

    /// Waits for something that a fault may prevent for as long as it lasts.
    pub(super) async fn wait_briefly(&self, look: impl Fn() -> bool) -> Result<(), Broken> {
        let limit = Instant::now() + Duration::from_mins(TIMEOUT_MINUTES);
        self.until("the end of a wait", || look() || Instant::now() >= limit)
            .await
    }

    pub(super) async fn protect(&self) -> Result<Value, Broken> {
        let mut spec = json!({ "operationTimeoutMinutes": TIMEOUT_MINUTES });
        if self.checkpoint.cluster_resources {
            spec["restorePolicy"] =
                json!({ "resourceSelection": { "includeClusterResources": true } });
        }
        if self.checkpoint.scheduled {
            spec["dataSyncPolicy"] = json!("data-every-minute");
        }
        retry(|| self.user.sync_only_on_request()).await?;
        retry(|| self.user.create_instance(SHOP, spec.clone())).await?;
        retry(|| self.user.share_mounts(SHOP)).await?;
        self.until("a status of the instance", || !self.instance().is_null())
            .await?;
        self.wait_briefly(|| self.instance()["fsmState"] == "Protected")
            .await?;
        Ok(self.instance())
    }

    /// Creates an operation with these switches, and returns its name.
    pub(super) async fn ask(
        &self,
        kind: OperationType,
        switches: &[&str],
    ) -> Result<String, Broken> {
        let name = self.name(&kind.to_string());
        let carries_on =
            kind == OperationType::Failover && self.instance()["standbyLock"] == "Failover";
        let mut spec =
            json!({ "instanceName": SHOP, "operationType": kind, "skipFinalSync": carries_on });
        if kind == OperationType::Failover {
            // Each failover of a schedule either has a last sync, or opts out of it.
            spec["lossless"] = json!(false);
        }
        for switch in switches {
            spec[switch] = json!(true);
        }
        self.create("DisasterOperation", &name, spec).await?;
        Ok(name)
    }

    /// A file is written just before. If the operation says that it has synced, the other cluster must have that file.
    pub(super) async fn operate(
        &self,
        kind: OperationType,
        switches: &[&str],
    ) -> Result<Value, Broken> {
        let (source, file) = (self.primary(), self.name("order"));
        let written = self.serves(source, SHOP);
        for volume in self
            .user
            .apps(source)
            .claims(SHOP)
            .values()
            .filter(|_| written)
        {
            volume.write(&file, file.clone(), self.user.lab.clock.now());
        }
        let name = self.ask(kind, switches).await?;
        let status = self.ended("DisasterOperation", &name).await?;
        let synced = items(&status["steps"])
            .any(|step| text(&step["name"]).ends_with("Sync") && step["state"] == "Completed");
        if written
            && synced
            && kind != OperationType::SyncResource
            && status["sourceCluster"] == source
        {
            for claim in self.user.apps(source).claims(SHOP).keys() {
                let copy = self.user.volume(peer_of(source), SHOP, claim);
                invariant!(
                    copy.is_ok_and(|copy| copy.tree().contains_key(&file)),
                    "fresh-sync",
                    "{name} has synced, but the standby of {claim} lacks a file that was written before the operation began"
                );
            }
        }
        // The instance follows its operation.
        self.until("the instance's release", || {
            self.instance()["currentOperation"]["name"] != name
        })
        .await?;
        Ok(status)
    }

    /// The target must start on exactly the files that the stopped source has.
    async fn lossless(&self) -> Result<Value, Broken> {
        let source = self.primary();
        let target = self.user.apps(peer_of(source));
        let earlier = target.starts().len();
        let status = self.operate(OperationType::Failover, &["lossless"]).await?;
        // One that carries on a failover that has failed has no last sync.
        if status["state"] != "Completed" || status["resumed"] == true {
            return Ok(status);
        }
        let starts = target.starts();
        for (claim, written) in self.user.files(source, SHOP) {
            let mut since = starts[earlier..].iter();
            let start = since.rfind(|start| start.namespace == SHOP && start.claim == claim);
            let found = start.map(|start| &start.found);
            invariant!(
                found == Some(&written),
                "lossless",
                "{source} stopped with {written} in {claim}, and its peer started with {found:?}"
            );
        }
        Ok(status)
    }

    /// Whether the whole application is ready in a namespace of a cluster, and writes.
    pub(super) fn serves(&self, cluster: &str, namespace: &str) -> bool {
        self.user.apps(cluster).runs(namespace) && self.is_ready(cluster, namespace)
    }

    fn is_ready(&self, cluster: &str, namespace: &str) -> bool {
        let checker = self.checker();
        let ready = checker
            .workloads(cluster, namespace)
            .into_iter()
            .filter(|w| w["spec"]["replicas"] == 1 && w["status"]["readyReplicas"] == 1);
        ready.count() == 1 + usize::from(self.checkpoint.database)
    }

    async fn drill(&self) -> Result<Value, Broken> {
        let (name, standby) = (self.name("drill"), peer_of(self.primary()));
        let apps = self.user.apps(standby);
        let starts = || {
            apps.starts()
                .iter()
                .filter(|start| start.namespace == DRILL_NAMESPACE)
                .count()
        };
        let (kind, sync) = SYNCS[0];
        let (started, files, synced) = (
            starts(),
            self.user.files(standby, SHOP),
            self.status(kind, sync),
        );
        let spec = json!({ "instanceName": SHOP, "namespaceMapping": { SHOP: DRILL_NAMESPACE }, "confirmed": true });
        self.create("DisasterDrill", &name, spec).await?;
        let status = self.ended("DisasterDrill", &name).await?;
        // The oracle compares what each start finds.
        invariant!(
            state_of(&status) != "Completed"
                || starts() - started == 1 + usize::from(self.checkpoint.database),
            "drill",
            "{name} is Completed, but the application has not started on each restored volume"
        );
        let rests = synced["state"] == "Ready"
            && synced == self.status(kind, sync)
            && self.checker().is_stopped(standby);
        invariant!(
            !rests || files == self.user.files(standby, SHOP),
            "drill",
            "{name} has changed the standby's files"
        );
        let drills = self.user.hub("DisasterDrill");
        retry(|| drills.delete(&name)).await?;
        self.wait_briefly(|| self.status("DisasterDrill", &name).is_null())
            .await?;
        Ok(status)
    }

    async fn start_standby(&self) -> Result<Value, Broken> {
        let standby = peer_of(self.primary());
        let deployments = self.user.objects(standby, "Deployment", SHOP);
        let scale = |n: u32| deployments.patch("web", json!({ "spec": { "replicas": n } }));
        retry(|| scale(1)).await?;
        self.until("the standby's start", || self.user.apps(standby).runs(SHOP))
            .await?;
        let status = self.operate(OperationType::SyncData, &[]).await?;
        retry(|| scale(0)).await?;
        Ok(status)
    }
}
