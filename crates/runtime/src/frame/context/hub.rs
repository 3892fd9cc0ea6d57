//! The identity and the epoch of the hub that the process runs on.

use farshore_common::hub::{self, Hub, RECORD, RECORD_KIND, Record};
use farshore_common::kind::NAMESPACE;
use farshore_common::{CauseKind, Seen};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Namespace;
use serde_json::json;

use super::Frame;
use crate::frame::Result;

impl Frame {
    /// The hub's identity. None while the operator has the roles of release 0.1.0, which may not read it.
    pub async fn hub_identity(&self) -> Result<Option<String>> {
        if let Some(known) = self.shared.hub_identity.get() {
            return Ok(Some(known.clone()));
        }
        let namespaces = self.live().unwatched().local::<Namespace>(NAMESPACE, "");
        match namespaces.require(hub::NAMESPACE).await {
            Ok(system) => {
                let uid = system.metadata.uid.unwrap_or_default();
                Ok(Some(self.shared.hub_identity.get_or_init(|| uid).clone()))
            }
            Err(error) if error.0.kind == CauseKind::Forbidden => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The hub. Its epoch is raised to `stored`, the highest in the engine's own objects: release 0.1.0 kept one for each
    /// engine, and a hand-over raises that.
    pub async fn hub_at_least(&self, stored: i64) -> Result<Hub> {
        let uid = self.hub_identity().await?;
        let leases = (self.live().unwatched()).local::<Lease>(RECORD_KIND, hub::NAMESPACE);
        let mut record = match leases.look(RECORD).await {
            Seen::Unknown(why) if why.kind == CauseKind::Forbidden => {
                return Ok(Hub { uid, epoch: stored });
            }
            Seen::Unknown(why) => return Err(why.into()),
            seen => Record::of(seen.present()),
        };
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
