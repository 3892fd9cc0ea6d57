//! A GitOps tool prunes the instance during an outage, and the mistake is reverted.

use farshore_lab::objects::items;
use farshore_lab::topology::peer_of;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use serde_json::Value;

use super::TestudoRun;
use crate::schedule::Place;
use crate::{SHOP, SYNCS};

impl TestudoRun {
    /// The new instance must list the last backup as a point.
    pub(super) async fn prune(&self, lost: Place, seed: u64) -> Result<Value, Broken> {
        let mended = self.user.lab.clock.now();
        self.recover(seed).await?;
        self.verify_sync(seed, mended).await?;
        let lost = match lost {
            Place::Primary => self.primary(),
            _ => peer_of(self.primary()),
        };
        self.power(lost, false).await;
        self.until("the loss to be noticed", || {
            self.instance()["reason"] == "ConfigNotReady"
        })
        .await?;
        let instances = self.user.hub("DisasterInstance");
        retry(|| instances.delete(SHOP)).await?;
        self.until("the end of the instance", || self.instance().is_null())
            .await?;
        self.protect().await?;
        invariant!(
            items(&self.instance()["recoveryPoints"]).any(|it| it["dataBackup"].is_string()),
            "last-copy",
            "the new instance has no point, so {} may delete the last backup",
            SYNCS[0].1
        );
        self.power(lost, true).await;
        Ok(self.instance())
    }
}
