//! The identity and the epoch of the hub that the process runs on.

use farshore_common::hub::{self, Hub, RECORD, RECORD_KIND, Record};
use farshore_common::kind::NAMESPACE;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Namespace;
use serde_json::json;

use super::Frame;
use crate::frame::Result;

impl Frame {
    /// The hub's identity.
    pub async fn hub_identity(&self) -> Result<String> {
        if let Some(known) = self.shared.hub_identity.get() {
            return Ok(known.clone());
        }
        let namespaces = self.live().unwatched().local::<Namespace>(NAMESPACE, "");
        let system = namespaces.require(hub::NAMESPACE).await?;
        let uid = system.metadata.uid.unwrap_or_default();
        Ok(self.shared.hub_identity.get_or_init(|| uid).clone())
    }

    /// The hub. Its epoch is raised to `stored`, the highest in the engine's own objects, because a hand-over raises only that.
    pub async fn hub_at_least(&self, stored: i64) -> Result<Hub> {
        let uid = Some(self.hub_identity().await?);
        let leases = (self.live().unwatched()).local::<Lease>(RECORD_KIND, hub::NAMESPACE);
        let mut record = Record::of(leases.get(RECORD).await?.as_ref());
        if record.epoch < stored {
            record.epoch = stored;
            match record.version {
                Some(_) => drop(leases.replace(&json!(record.lease()), None).await?),
                None => drop(leases.create_new(&record.lease()).await?),
            }
        }
        let epoch = record.epoch;
        Ok(Hub { uid, epoch })
    }
}
