//! What is read of VolSync and of snapshots.

use std::fmt;

use farshore_common::digest;
use farshore_common::meta::annotation;
use farshore_common::object::{Metadata, Object, text};
use farshore_common::storage::Snapshot;
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::volsync::{CompletedSync, ENABLE, VolSyncSpec};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// A mover's log can be long, and a condition quotes it.
const QUOTED_CHARACTERS: usize = 200;

/// VolSync's part of what a decision needs.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    /// `spec.volSync`, if the VRG may use VolSync.
    pub(super) spec: Option<VolSyncSpec>,
    /// Why that field cannot be read.
    pub(in crate::vrg) invalid: Option<String>,
    /// Whether the cluster does not serve VolSync's kinds.
    pub is_missing: bool,
    /// The ReplicationSources in the namespaces of its PVCs.
    pub sources: Vec<Mover>,
    /// The ReplicationDestinations there.
    pub destinations: Vec<Mover>,
    /// The VolumeSnapshots there.
    pub snapshots: Vec<Snapshot>,
    /// The key that the hub has sent.
    pub key: Option<Key>,
}

impl Objects {
    pub(in crate::vrg) fn new(vrg: &VolumeReplicationGroup) -> Self {
        if annotation(&vrg.metadata, ENABLE) != "true" {
            return Self::default();
        }
        let spec = VolSyncSpec::read(vrg.spec.vol_sync.as_ref());
        Self {
            invalid: spec.as_ref().err().cloned(),
            spec: Some(spec.unwrap_or_default()),
            ..Self::default()
        }
    }
}

/// The secret that both sites share.
#[derive(Clone)]
pub struct Key(String);

impl Key {
    /// None if the text is empty.
    pub fn new(text: &str) -> Option<Self> {
        (!text.is_empty()).then(|| Self(text.into()))
    }

    pub(super) fn id(&self) -> String {
        digest::of(&json!(self.0)).chars().take(8).collect()
    }

    /// Each PVC has its own key. Load balancers reuse addresses, and a source must never reach another PVC's destination.
    pub(super) fn for_pvc(&self, path: &str) -> String {
        let derived = Sha256::digest(format!("{path}\0{}", self.0));
        format!("volsyncramen:{}", hex::encode(derived))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

/// A ReplicationSource or a ReplicationDestination.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Mover {
    metadata: ObjectMeta,
    pub(super) spec: Value,
    pub(super) status: MoverStatus,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct MoverStatus {
    pub last_sync_time: Option<Time>,
    pub last_sync_duration: String,
    last_sync_start_time: Option<Time>,
    last_manual_sync: String,
    pub latest_image: Option<Image>,
    latest_mover_status: Option<MoverResult>,
    #[serde(rename = "rsyncTLS")]
    pub rsync_tls: Option<Listener>,
    conditions: Vec<Remark>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Image {
    pub name: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Listener {
    pub address: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct MoverResult {
    result: String,
    logs: String,
}

/// A condition.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Remark {
    reason: String,
    message: String,
}

impl Mover {
    /// The last sync. A source takes its snapshot after the start, so the end would understate the loss.
    pub(super) fn last_sync(&self) -> Option<CompletedSync> {
        let end = self.status.last_sync_time.clone()?;
        let duration: SignedDuration = self.status.last_sync_duration.parse().ok()?;
        let start = farshore_common::meta::time(end.0.checked_sub(duration).ok()?);
        Some(CompletedSync::new(start, end))
    }

    /// The manual trigger in its spec.
    pub(super) fn trigger(&self) -> &str {
        text(&self.spec["trigger"]["manual"])
    }

    /// Whether it has carried out this trigger, and will begin no other sync.
    pub(super) fn is_idle_after(&self, trigger: &str) -> bool {
        self.trigger() == trigger
            && self.status.last_manual_sync == trigger
            && self.status.last_sync_start_time.is_none()
    }

    /// The error of VolSync's controller.
    pub(super) fn error(&self) -> Option<&str> {
        let mut all = self.status.conditions.iter();
        Some(&all.find(|it| it.reason == "Error")?.message)
    }

    /// That error, or the cause in the log of a pod that has failed since the last sync.
    pub(super) fn failure(&self) -> Option<String> {
        let failed = (self.status.latest_mover_status.as_ref()).filter(|it| it.result == "Failed");
        let line = failed.map(|it| cause_in(&it.logs));
        let said = self.error().or(line)?;
        Some(said.chars().take(QUOTED_CHARACTERS).collect())
    }
}

/// The mover's script ends its log with a summary, and rsync its error with an exit code.
fn cause_in(log: &str) -> &str {
    let starts = ["@ERROR", "rsync:", "rsync error:", ""];
    let last_with = |start: &&str| log.trim().lines().rfind(|it| it.starts_with(*start));
    (starts.iter().find_map(last_with)).unwrap_or("its pod has failed")
}

impl Object for Mover {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::cause_in;

    #[test]
    fn a_failed_transfer_quotes_rsyncs_cause_and_not_the_summary() {
        let summary = "Synchronization failed. rsync returned: 505";
        let log =
            format!("@ERROR: setgid failed\nrsync error: error starting (code 5)\n{summary}\n");
        assert_eq!(cause_in(&log), "@ERROR: setgid failed");
        assert_eq!(cause_in(summary), summary);
        assert_eq!(cause_in(""), "its pod has failed");
    }
}
