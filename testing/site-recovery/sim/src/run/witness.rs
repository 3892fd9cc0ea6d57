//! Groups that fail over by themselves.

use farshore_lab::objects::condition;
use farshore_site_recovery_api::witness::ARMED;
use serde_json::json;

use super::{Broken, SiteRecoveryRun};

impl SiteRecoveryRun<'_> {
    pub(super) async fn add_witnesses(&self) -> Result<(), Broken> {
        let groups = self.user.hub("ProtectionGroup");
        let patch = json!({ "spec": { "witness": { "failover": "Automatic" } } });
        for group in &self.checkpoint.groups {
            self.until("the setting of a witness", || async {
                Ok(groups.patch(&group.name, patch.clone()).await?.is_object())
            })
            .await?;
        }
        self.until_armed().await
    }

    /// A healthy group is armed with no help from a user.
    pub(super) async fn until_armed(&self) -> Result<(), Broken> {
        for group in &self.checkpoint.groups {
            let key = format!("{}/{}", self.user.namespace(), group.name);
            self.until(&format!("the witness of {key} to be armed"), || async {
                let stored = self.checker.object("hub", "ProtectionGroup", &key);
                let armed = condition(&stored.unwrap_or_default(), ARMED).clone();
                anyhow::ensure!(armed["status"] == "True", "{armed}");
                Ok(true)
            })
            .await?;
        }
        self.trace.event("every witness is armed");
        Ok(())
    }
}
