//! What matters about a single pod.

use farshore_common::object::{items, text};
use farshore_testudo_api::meta::labels;
use jiff::Timestamp;
use serde_json::Value;

/// A pod through which a restore writes.
#[derive(Clone, Debug, PartialEq)]
pub struct TrafficlessPod {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// Its AppRestore, as a label value.
    pub restore: String,
    /// The PVCs that it mounts.
    pub claims: Vec<String>,
    /// When its grace period ends, if it was deleted.
    pub deletion_time: Option<Timestamp>,
}

impl TrafficlessPod {
    pub(super) fn read(pod: &Value) -> Self {
        let metadata = &pod["metadata"];
        Self {
            namespace: text(&metadata["namespace"]).into(),
            name: text(&metadata["name"]).into(),
            uid: text(&metadata["uid"]).into(),
            restore: text(&metadata["labels"][labels::TRAFFICLESS_RUN]).into(),
            claims: items(&pod["spec"]["volumes"])
                .filter_map(|v| Some(v["persistentVolumeClaim"]["claimName"].as_str()?.into()))
                .collect(),
            deletion_time: text(&metadata["deletionTimestamp"]).parse().ok(),
        }
    }
}

/// A PVC as one pod has it.
pub(super) struct Claim<'p> {
    pub name: &'p str,
    pub is_written: bool,
    /// Whether the pod keeps it out of backups. Another pod may not.
    pub is_excluded: bool,
}

pub(super) fn claims(pod: &Value) -> impl Iterator<Item = Claim<'_>> {
    let spec = &pod["spec"];
    let excluded =
        text(&pod["metadata"]["annotations"]["backup.velero.io/backup-volumes-excludes"]);
    items(&spec["volumes"]).filter_map(move |volume| {
        let claim = &volume["persistentVolumeClaim"];
        let containers = items(&spec["containers"]).chain(items(&spec["initContainers"]));
        let mounts: Vec<_> = containers
            .flat_map(|c| items(&c["volumeMounts"]))
            .filter(|m| m["name"] == volume["name"])
            .collect();
        let only_reads = claim["readOnly"] == true
            || (!mounts.is_empty() && mounts.iter().all(|m| m["readOnly"] == true));
        Some(Claim {
            name: claim["claimName"].as_str()?,
            is_written: !only_reads,
            is_excluded: excluded.split(',').any(|name| volume["name"] == name),
        })
    })
}

pub(super) fn is_trafficless(pod: &Value) -> bool {
    let own = &pod["metadata"]["labels"];
    own[labels::TRAFFICLESS] == "true" && own[labels::TRAFFICLESS_RUN].is_string()
}

pub(super) fn is_ready(pod: &Value) -> bool {
    items(&pod["status"]["conditions"]).any(|c| c["type"] == "Ready" && c["status"] == "True")
}
