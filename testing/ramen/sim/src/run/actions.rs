//! The actions of users.

use std::time::Duration;

use farshore_lab::objects::{items, text};
use farshore_ramen_lab::{DRPC, Oracle, PVC, SITES, peer_of};
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::RamenRun;
use super::faults::Part;
use crate::checker::holds;
use crate::schedule::{Action, DrAction};

/// How long users wait for something that a fault may prevent for as long as it lasts.
const SHORT_WAIT: Duration = Duration::from_secs(60);

impl RamenRun {
    /// Ends when all is well again, or after a while.
    pub(super) async fn act(&self, action: Action, apart_ms: u64) -> Result<(), Broken> {
        self.trace.event(&format!("{action:?}"));
        let (source, target) = (self.home(), peer_of(self.home()));
        match action {
            Action::Enable(count) => self.enable(count, apart_ms).await?,
            Action::Move(how) => self.ask_all(how, target, apart_ms).await?,
            Action::Disaster => {
                self.outage(Part::Power, source, true).await;
                self.ask_all(DrAction::Failover, target, apart_ms).await?;
                let runs = |n: usize| self.user.places(&self.apps[n]).contains(&target);
                self.within(2 * SHORT_WAIT, || self.protected().into_iter().all(runs))
                    .await?;
                self.trace.event(&format!("{source} returns"));
                self.outage(Part::Power, source, false).await;
            }
            Action::Disable(n) => {
                self.disable(n).await?;
                self.within(SHORT_WAIT, || self.is_released(n)).await?;
                return Ok(());
            }
            Action::DisableWhileLost(n) => self.disable_while_lost(n).await?,
            Action::ForeignVolume(n) => self.offer_foreign_volume(n).await?,
            Action::DisableAll => {
                for (count, n) in self.protected().into_iter().enumerate() {
                    self.disable(n).await?;
                    self.within(SHORT_WAIT, || count > 0 || self.is_released(n))
                        .await?;
                    sleep(Duration::from_millis(apart_ms)).await;
                }
            }
        }
        let is_well = || self.problem().is_none();
        self.within(SHORT_WAIT, || is_well() || self.waits_for_bystanders())
            .await?;
        if self.stop_bystanders().await? {
            self.within(SHORT_WAIT, is_well).await?;
        }
        Ok(())
    }

    pub(super) async fn enable(&self, count: usize, apart_ms: u64) -> Result<(), Broken> {
        let new = Vec::from_iter((0..count).filter(|n| self.state().enabled.insert(*n)));
        let apps = Vec::from_iter(new.iter().map(|n| self.apps[*n].clone().on(self.home())));
        for app in &apps {
            retry(|| self.user.declare(app, true)).await?;
        }
        for app in &apps {
            self.within(4 * SHORT_WAIT, || !self.user.places(app).is_empty())
                .await?;
            let mut drpc = app.drpc();
            if let Some(namespace) = &app.destination {
                drpc["spec"]["protectedNamespaces"] = json!([namespace]);
            }
            retry(|| self.user.apply("hub", &drpc)).await?;
            sleep(Duration::from_millis(apart_ms)).await;
        }
        Ok(())
    }

    /// Edits one DRPC after the other, until another action is requested.
    pub(super) async fn ask_all(
        &self,
        how: DrAction,
        site: &'static str,
        apart_ms: u64,
    ) -> Result<(), Broken> {
        self.state().requested = Some((how, site));
        for (count, n) in self.protected().into_iter().enumerate() {
            if count > 0 {
                sleep(Duration::from_millis(apart_ms)).await;
            }
            if self.state().requested != Some((how, site)) {
                break;
            }
            self.ask(n, how, site).await?;
        }
        Ok(())
    }

    pub(super) async fn ask(&self, n: usize, how: DrAction, site: &str) -> Result<(), Broken> {
        let (app, action) = (&self.apps[n], format!("{how:?}"));
        self.trace
            .event(&format!("{}: {action} to {site}", app.name));
        retry(|| async {
            if !self.protected().contains(&n) {
                return Ok(());
            }
            self.user.ask(app, &action, site).await
        })
        .await
    }

    /// Takes a relocation back, and gives the applications the time to run again without help.
    pub(super) async fn withdraw(&self, source: &'static str, apart_ms: u64) -> Result<(), Broken> {
        self.state().requested = Some((DrAction::Relocate, source));
        for n in self.protected() {
            self.trace
                .event(&format!("{}: no action", self.apps[n].name));
            retry(|| async {
                if !self.protected().contains(&n) {
                    return Ok(());
                }
                let no_action = json!({"action": null});
                self.user.change(&self.apps[n], no_action).await.map(drop)
            })
            .await?;
            self.pause(apart_ms).await?;
        }
        let runs = |n: usize| {
            !self.user.places(&self.apps[n]).is_empty()
                && self.look("hub", DRPC, n, |drpc| holds(drpc, "Available"))
        };
        let over = || self.state().hindered || self.protected().into_iter().all(runs);
        self.within(Oracle::RESTART + SHORT_WAIT, over)
            .await
            .map(drop)
    }

    pub(super) async fn disable(&self, n: usize) -> Result<(), Broken> {
        if !self.protected().contains(&n) {
            return Ok(());
        }
        self.trace
            .event(&format!("{} is disabled", self.apps[n].name));
        let rests = |drpc: &Value| holds(drpc, "Available") && holds(drpc, "PeerReady");
        let at_rest = self.look("hub", DRPC, n, rests);
        self.state().disabled.insert(n, at_rest);
        retry(|| self.user.begin_disable(&self.apps[n], false)).await
    }

    /// Whether Ramen holds none of an application's claims.
    pub(super) fn is_released(&self, n: usize) -> bool {
        let checker = self.checker();
        let claims = SITES.map(|site| checker.model().all(site, PVC));
        !claims
            .into_iter()
            .flatten()
            .filter(|claim| self.is_in(n, claim))
            .flat_map(|claim| items(&claim["metadata"]["finalizers"]))
            .any(|finalizer| text(finalizer).contains("ramendr"))
    }
}
