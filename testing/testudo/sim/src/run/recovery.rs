//! The runbook: what a user does while a place is lost, and when everything is back. They never accept an incomplete
//! standby, touch no workload, and leave a failed sync to its retry.

use farshore_lab::objects::{name_of, namespace_of, text};
use farshore_lab::topology::STORE;
use farshore_lab::topology::peer_of;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use farshore_testudo_api::operation::OperationType::{
    self, Cancel, DrillCleanup, Failover, Reprotect, Reset, Resume, SyncOnce, Undo,
};
use farshore_testudo_lab::{SITES, state_of};

use super::{TestudoRun, completed};
use crate::schedule::Action;
use crate::{DRILL_NAMESPACE, SHOP, SYNCS};

/// Operations that a user tries before giving up.
const MAX_INTERVENTIONS: usize = 5;

impl TestudoRun {
    /// Moves the application away from a lost site; without the store, finishes a failover. `must` says that no other
    /// fault could excuse a failure.
    pub(super) async fn recover_without(
        &self,
        lost: &str,
        during: Action,
        must: bool,
    ) -> Result<(), Broken> {
        let (primary, instance) = (self.primary(), self.instance());
        let (help, site) = match text(&instance["standbyLock"]) {
            "" | "Failover"
                if lost == primary
                    || (lost == STORE
                        && matches!(during, Action::Operate(Failover) | Action::Lossless)) =>
            {
                (Some(Failover), peer_of(primary))
            }
            _ if lost == primary => (Some(Undo), peer_of(primary)),
            "Failover" | "Undo" => (Some(Cancel), primary),
            _ => (None, primary),
        };
        if let Some(help) = help {
            let status = self.act(Action::Force(help), 0).await?;
            let never_synced = SYNCS.iter().any(|(kind, name)| {
                self.status(kind, name)["lastSuccess"]["targetCluster"] != site
            });
            let (kind, name) = SYNCS[0];
            let beyond_repair = lost == STORE && self.status(kind, name)["torn"].is_object();
            if !must || beyond_repair || (never_synced && status["reason"] == "StandbyIncomplete") {
                return Ok(());
            }
            completed(&status)?;
        }
        self.until(&format!("the application's start on {site}"), || {
            !must || self.serves(site, SHOP)
        })
        .await
    }

    /// Ends when all is well. The seed chooses between going on and going back.
    pub(super) async fn recover(&self, seed: u64) -> Result<(), Broken> {
        if self.instance().is_null() {
            self.protect().await?;
        }
        let mut last = String::new();
        for _ in 0..=MAX_INTERVENTIONS {
            self.until("a protected application", || {
                self.is_idle()
                    && (self.is_healthy()
                        || self.advice(seed).is_some()
                        || self.failed_clean_up().is_some())
            })
            .await?;
            if let Some(name) = self.failed_clean_up() {
                // As the drill's status says.
                let operations = self.user.hub("DisasterOperation");
                retry(|| operations.delete(&name)).await?;
                self.until("another clean-up", || {
                    self.failed_clean_up().as_ref() != Some(&name)
                })
                .await?;
                continue;
            }
            let Some(help) = self.advice(seed) else {
                return self.checker().all_is_recorded();
            };
            let ended = if help == Failover && self.may_restore_again() {
                self.restore(false).await?
            } else {
                self.operate(help, &[]).await?
            };
            last = ended["message"].to_string();
        }
        Err(("converges", format!("the runbook does not help: {last}")))
    }

    /// Sees a sync succeed that began after the faults: `Protected` may be older than a Velero that is stuck.
    pub(super) async fn verify_sync(
        &self,
        seed: u64,
        mended: jiff::Timestamp,
    ) -> Result<(), Broken> {
        let (kind, name) = SYNCS[0];
        let proven = || {
            text(&self.status(kind, name)["lastSuccess"]["startTime"])
                .parse()
                .is_ok_and(|at: jiff::Timestamp| at.as_second() >= mended.as_second())
        };
        if !proven() {
            self.operate(SyncOnce, &[]).await?;
            self.until("a successful sync", proven).await?;
            self.recover(seed).await?;
        }
        Ok(())
    }

    /// The operation that the instance's status asks for.
    fn advice(&self, seed: u64) -> Option<OperationType> {
        let instance = self.instance();
        match text(&instance["standbyLock"]) {
            "Failover" | "Undo" if seed.is_multiple_of(2) => Some(Cancel),
            "Failover" if self.standby_was_refused() => Some(Cancel),
            "Failover" if instance["restoringPoint"].is_string() && !self.may_restore_again() => {
                Some(Reset)
            }
            "Failover" => Some(Failover),
            "Undo" => Some(Undo),
            "FormerPrimary" => Some(Reprotect),
            // The standby was started by hand, or has outlasted its instance.
            _ if instance["reason"] == "TargetInUse"
                && text(&instance["message"]).contains("create a reprotect operation") =>
            {
                Some(Reprotect)
            }
            _ if instance["reason"] == "RoleDriftDetected" => {
                let standby = peer_of(self.primary());
                (!self.checker().is_stopped(standby)).then_some(Reprotect)
            }
            _ => (instance["fsmState"] == "Paused").then_some(Resume),
        }
    }

    /// Whether a restore has stopped halfway, and has not started the application on its point.
    fn may_restore_again(&self) -> bool {
        let standby = peer_of(self.primary());
        self.instance()["restoringPoint"].is_string() && self.checker().is_stopped(standby)
    }

    fn failed_clean_up(&self) -> Option<String> {
        let checker = self.checker();
        let failed = checker.model().all("hub", "DisasterOperation").find(|o| {
            o["spec"]["operationType"] == DrillCleanup.to_string()
                && o["status"]["state"] == "Failed"
        });
        failed.map(|operation| name_of(operation).into())
    }

    fn standby_was_refused(&self) -> bool {
        self.checker()
            .model()
            .all("hub", "DisasterOperation")
            .any(|o| o["status"]["reason"] == "StandbyIncomplete")
    }

    fn is_idle(&self) -> bool {
        let checker = self.checker();
        let all = |kind, states: &[&str]| {
            checker
                .model()
                .all("hub", kind)
                .all(|o| states.contains(&state_of(&o["status"])))
        };
        all("DisasterOperation", &["Completed", "Failed"])
            && all("DisasterConfig", &["Ready"])
            && checker.status("DisasterInstance", SHOP)["currentOperation"].is_null()
    }

    /// Protected, running on the primary alone, and nothing left of any restore or drill.
    fn is_healthy(&self) -> bool {
        let primary = self.primary();
        if self.instance()["fsmState"] != "Protected" || !self.serves(primary, SHOP) {
            return false;
        }
        let checker = self.checker();
        let model = checker.model();
        SYNCS
            .iter()
            .all(|(kind, name)| checker.status(kind, name)["state"] == "Ready")
            && checker.is_stopped(peer_of(primary))
            && model
                .all(peer_of(primary), "Pod")
                .all(|pod| namespace_of(pod) != SHOP)
            && model
                .all(primary, "Pod")
                .all(|pod| pod["metadata"]["labels"]["trafficless"].is_null())
            && model.all("hub", "DisasterDrill").next().is_none()
            && SITES.iter().all(|site| {
                model
                    .all(site, "Namespace")
                    .all(|n| name_of(n) != DRILL_NAMESPACE)
            })
    }
}
