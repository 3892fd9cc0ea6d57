//! Another application's PVC in the place of the standby's.

use farshore_lab::topology::peer_of;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use farshore_testudo_api::operation::OperationType::SyncData;
use serde_json::{Value, json};

use super::TestudoRun;
use crate::{FOREIGN, SHOP};

const KIND: &str = "PersistentVolumeClaim";
const NAME: &str = "web";

impl TestudoRun {
    /// Ends with a sync after the PVC has gone again, and returns that one's status.
    pub(super) async fn foreign_claim(&self, seed: u64) -> Result<Value, Broken> {
        self.recover(seed).await?;
        let standby = peer_of(self.primary());
        let claims = self.user.objects(standby, KIND, SHOP);
        let phase = || {
            let checker = self.checker();
            let claim = checker
                .model()
                .get(standby, KIND, &format!("{SHOP}/{NAME}"));
            claim.map(|claim| claim["status"]["phase"].clone())
        };
        let delete = async || {
            retry(|| claims.delete(NAME)).await?;
            self.until("the PVC's deletion", || phase().is_none()).await
        };
        delete().await?;
        let theirs = json!({
            "metadata": { "name": NAME, "labels": { FOREIGN: "archive" } },
            "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
        });
        retry(|| claims.create(theirs.clone())).await?;
        self.until("a bound PVC", || phase() == Some(json!("Bound")))
            .await?;
        let volume = self.user.volume(standby, SHOP, NAME);
        let volume = volume.map_err(|why| ("converges", why.to_string()))?;
        volume.write("theirs", "the only copy", self.user.lab.clock.now());
        let before = volume.tree();
        let status = self.operate(SyncData, &[]).await?;
        invariant!(
            volume.tree() == before && status["state"] == "Failed",
            "proven-volume",
            "a sync has taken another application's PVC on {standby} for its standby"
        );
        delete().await?;
        self.operate(SyncData, &[]).await
    }
}
