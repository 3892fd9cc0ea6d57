//! What a standby has received, for a test.

use farshore_common::storage::Snapshot;
use farshore_ramen_api::volsync::VolSyncPvc;
use serde_json::Value;

use super::parts::Parts;
use super::{replica, restore, snapshots};
use crate::stored::Pvc;
use crate::vrg::Observed;

/// One PVC that a standby receives.
pub(crate) struct Received<'a> {
    pub pvc: VolSyncPvc,
    pub replica: Option<&'a Pvc>,
    /// Its ready snapshots, oldest first. That of a former primary's own data is not among them.
    pub ready: Vec<&'a Snapshot>,
}

impl Observed {
    pub(crate) fn received_pvcs(&self) -> Vec<Received<'_>> {
        let of = |pvc: &VolSyncPvc| {
            let mut parts = Parts::new(self, pvc.clone());
            (parts.snapshots).retain(|it| it.is_ready() && snapshots::received(it).is_some());
            Received {
                pvc: parts.pvc,
                replica: parts.replica,
                ready: parts.snapshots,
            }
        };
        let wanted = self.wanted_replicas().unwrap_or_default();
        let all = wanted.into_iter().map(of);
        all.filter(|it| !(it.pvc.removed && it.ready.is_empty()))
            .collect()
    }
}

impl Received<'_> {
    pub fn request(&self) -> &str {
        replica::request(&self.pvc)
    }

    pub fn volume_mode(&self) -> &str {
        match &*self.pvc.volume_mode {
            "" => "Filesystem",
            mode => mode,
        }
    }

    /// The spec of a PVC as a failover would create it from this snapshot.
    pub fn clone_spec(&self, snapshot: &Snapshot) -> Value {
        restore::clone_spec(&self.pvc, snapshot)
    }
}
