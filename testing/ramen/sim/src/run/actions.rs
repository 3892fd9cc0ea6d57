//! What people do.

use std::time::Duration;

use farshore_lab::objects::{items, namespace_of, text};
use farshore_lab::ramen::{DRPC, PVC, SITES, peer_of};
use serde_json::Value;
use tokio::time::sleep;

use super::World;
use super::faults::Part;
use crate::ramen::checker::holds;
use crate::ramen::schedule::{Action, How};
use crate::stage::{Broken, insist};

/// How long people wait for something that a fault may prevent for as long as it lasts.
const A_WHILE: Duration = Duration::from_secs(60);

impl World {
    /// Ends when all is well again, or after a while.
    pub(super) async fn act(&self, action: Action, apart_ms: u64) -> Result<(), Broken> {
        self.trace.did(&format!("{action:?}"));
        let (source, target) = (self.home(), peer_of(self.home()));
        match action {
            Action::Enable(count) => self.enable(count, apart_ms).await?,
            Action::Move(how) => self.ask_all(how, target, apart_ms).await?,
            Action::Disaster => {
                self.outage(Part::Power, source, true).await;
                self.ask_all(How::Failover, target, apart_ms).await?;
                let runs = |n: usize| self.user.places(&self.apps[n]).contains(&target);
                self.within(2 * A_WHILE, || self.protected().into_iter().all(runs))
                    .await?;
                self.trace.did(&format!("{source} returns"));
                self.outage(Part::Power, source, false).await;
            }
            Action::Disable(n) => {
                self.disable(n).await?;
                self.within(A_WHILE, || self.is_released(n)).await?;
                return Ok(());
            }
            Action::DisableAll => {
                for (count, n) in self.protected().into_iter().enumerate() {
                    self.disable(n).await?;
                    self.within(A_WHILE, || count > 0 || self.is_released(n))
                        .await?;
                    sleep(Duration::from_millis(apart_ms)).await;
                }
            }
        }
        self.within(A_WHILE, || self.ailment().is_none()).await?;
        Ok(())
    }

    pub(super) async fn enable(&self, count: usize, apart_ms: u64) -> Result<(), Broken> {
        let new = Vec::from_iter((0..count).filter(|n| self.state().enabled.insert(*n)));
        let apps = Vec::from_iter(new.iter().map(|n| self.apps[*n].clone().on(self.home())));
        for app in &apps {
            insist(|| self.user.declare(app, true)).await?;
        }
        for app in &apps {
            self.within(4 * A_WHILE, || !self.user.places(app).is_empty())
                .await?;
            let drpc = app.drpc();
            insist(|| self.user.apply("hub", &drpc)).await?;
            sleep(Duration::from_millis(apart_ms)).await;
        }
        Ok(())
    }

    /// Edits one DRPC after the other, until somebody has another wish.
    pub(super) async fn ask_all(
        &self,
        how: How,
        site: &'static str,
        apart_ms: u64,
    ) -> Result<(), Broken> {
        self.state().wish = Some((how, site));
        for (count, n) in self.protected().into_iter().enumerate() {
            if count > 0 {
                sleep(Duration::from_millis(apart_ms)).await;
            }
            if self.state().wish != Some((how, site)) {
                break;
            }
            self.ask(n, how, site).await?;
        }
        Ok(())
    }

    pub(super) async fn ask(&self, n: usize, how: How, site: &str) -> Result<(), Broken> {
        let (app, action) = (&self.apps[n], format!("{how:?}"));
        self.trace.did(&format!("{}: {action} to {site}", app.name));
        insist(|| async {
            if !self.protected().contains(&n) {
                return Ok(());
            }
            self.user.ask(app, &action, site).await
        })
        .await
    }

    pub(super) async fn disable(&self, n: usize) -> Result<(), Broken> {
        if !self.protected().contains(&n) {
            return Ok(());
        }
        self.trace
            .did(&format!("{} is disabled", self.apps[n].name));
        let rests = |drpc: &Value| holds(drpc, "Available") && holds(drpc, "PeerReady");
        let at_rest = self.look("hub", DRPC, n, rests);
        self.state().disabled.insert(n, at_rest);
        insist(|| self.user.begin_disable(&self.apps[n], false)).await
    }

    /// Whether Ramen holds none of an application's claims.
    pub(super) fn is_released(&self, n: usize) -> bool {
        let checker = self.checker();
        let claims = SITES.map(|site| checker.model().all(site, PVC));
        !claims
            .into_iter()
            .flatten()
            .filter(|claim| namespace_of(claim) == self.apps[n].namespace)
            .flat_map(|claim| items(&claim["metadata"]["finalizers"]))
            .any(|finalizer| text(finalizer).contains("ramendr"))
    }
}
