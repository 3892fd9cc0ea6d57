//! The snapshots, clones and pods of one run.

use std::collections::BTreeMap;

use farshore_common::object::{items, name, namespace};
use farshore_common::projection::Claim;
use farshore_common::quantity;
use farshore_common::snapshot::SNAPSHOT;
use farshore_common::storage::Snapshot;
use farshore_common::users::UserRanges;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use farshore_testudo_api::sync::{Run, TrafficlessConfig};
use k8s_openapi::api::core::v1::NodeSelectorTerm;
use serde_json::{Value, json};

use crate::app_restore::{clones, digest};
use crate::application::excludes;
use crate::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use crate::sync::source_pod::{self, EXCLUDED};
use crate::sync::{AnySync, last};

/// Annotation of a pod: the volumes that Velero shall copy.
pub(super) const OFFERED_VOLUMES: &str = "backup.velero.io/backup-volumes";

/// A pod's PVCs, by the names of their volumes.
pub(super) type Taken<'a> = BTreeMap<&'a str, &'a str>;

/// The start of the names of an instance's snapshots and clones.
pub(super) fn prefix(instance: &str) -> String {
    format!("snapshot-{}-", digest(instance))
}

pub(super) struct Manifests<'a> {
    pub sync: &'a AnySync,
    pub run: &'a Run,
    pub trafficless: TrafficlessConfig,
}

impl Manifests<'_> {
    pub fn backup(&self) -> &str {
        self.run.backup_name.as_deref().unwrap_or_default()
    }

    fn name(&self, prefix: &str, claim: &str) -> String {
        format!(
            "{prefix}{:x}-{}",
            self.run.backup_time.0.as_second(),
            names::label(claim)
        )
    }

    fn clone_name(&self, claim: &str) -> String {
        self.name(&prefix(&self.sync.instance), claim)
    }

    /// Without the PVC's labels, by which an operator would take the clone for its own.
    fn metadata(&self, claim: &Claim) -> Value {
        let own = json!({SNAPSHOT_OF: names::label(&self.sync.instance), EXCLUDED: "true"});
        json!({"namespace": namespace(claim), "name": self.clone_name(name(claim)), "labels": own})
    }

    pub fn snapshot(&self, claim: &Claim, class: &str) -> Value {
        let spec = json!({"volumeSnapshotClassName": class, "source": {"persistentVolumeClaimName": name(claim)}});
        SNAPSHOT.manifest(json!({"metadata": self.metadata(claim), "spec": spec}))
    }

    pub fn claim(&self, claim: &Claim, snapshot: &Snapshot) -> Value {
        let sizes = [snapshot.restore_size(), claim.capacity()];
        let size = sizes.into_iter().max_by_key(|size| quantity::bytes(size));
        CLAIM.manifest(json!({"metadata": self.metadata(claim), "spec": {
            "storageClassName": claim.class(),
            "accessModes": claim.spec.access_modes,
            "resources": {"requests": {"storage": size}},
            "dataSource": {"apiGroup": "snapshot.storage.k8s.io", "kind": SNAPSHOT.kind, "name": name(snapshot)},
        }}))
    }

    /// The pod that mounts the clones of an original's PVCs, on a node that has all of these `affinities`.
    pub fn pod(
        &self,
        original: &Value,
        taken: &Taken,
        affinities: &[Vec<NodeSelectorTerm>],
        ranges: &[UserRanges],
    ) -> Value {
        let mut copied = taken.clone();
        copied.retain(|volume, _| !excludes(original, volume));
        let cloned = Vec::from_iter(copied.values().map(|claim| self.clone_name(claim)));
        let volumes = Vec::from_iter(copied.keys().copied());
        let mounted: Taken = volumes
            .iter()
            .copied()
            .zip(cloned.iter().map(String::as_str))
            .collect();
        // A template has no name.
        let start = if name(original).is_empty() {
            last::IDLE_CLONE
        } else {
            "snapshot-"
        };
        let own = self.name(start, copied.values().next().copied().unwrap_or_default());
        let (instance, config) = (&self.sync.instance, Some(&self.trafficless));
        let on_standby = source_pod::manifest(original, taken, &own, instance, config, ranges);
        let mut pod = source_pod::manifest(original, &mounted, &own, instance, config, ranges);
        source_pod::shrink(&mut pod);
        clones::note_original(&mut pod, original, &on_standby["spec"]["volumes"]);
        let metadata = &mut pod["metadata"];
        metadata["labels"][SNAPSHOT_OF] = names::label(instance).into();
        metadata["labels"][labels::TRAFFICLESS_RUN] = self.backup().into();
        metadata["annotations"][OFFERED_VOLUMES] = volumes.join(",").into();
        for terms in affinities {
            let required = &mut pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
            required["nodeSelectorTerms"] = both(&required["nodeSelectorTerms"], json!(terms));
        }
        pod
    }
}

/// The node selector terms that match where one of each list does. The first list may be absent.
fn both(first: &Value, second: Value) -> Value {
    if first.is_null() || *first == second {
        return second;
    }
    let mut all = Vec::new();
    for one in items(first) {
        for other in items(&second) {
            let joined = |field: &str| {
                Value::from_iter(items(&one[field]).chain(items(&other[field])).cloned())
            };
            all.push(json!({"matchExpressions": joined("matchExpressions"), "matchFields": joined("matchFields")}));
        }
    }
    all.into()
}
