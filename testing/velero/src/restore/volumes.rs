//! What follows the creation of pods: their PodVolumeRestores.

use std::sync::Arc;

use serde_json::{Value, json};

use super::items::{CREATED, Run};
use crate::api::{self, Result};
use crate::archive::Id;
use crate::discovery::{CLAIMS, PODS};
use crate::object::{Object, PVC_UID, RESTORE_NAME, label_value, named, owned_by, pod_reference};
use crate::process::{RESTORED_PODS, VOLUME_RESTORES};
use crate::results::VELERO;
use crate::{Version, agent, repository};

impl Run<'_> {
    /// The PodVolumeBackups of a pod that have a snapshot.
    pub fn snapshots_of(&self, pod: &Id) -> Vec<Arc<Value>> {
        let belongs = |copy: &&Arc<Value>| {
            copy.text("spec.pod.name") == pod.name
                && copy.text("spec.pod.namespace") == pod.namespace
                && !copy.text("status.snapshotID").is_empty()
        };
        self.volume_backups
            .iter()
            .filter(belongs)
            .cloned()
            .collect()
    }

    /// `source` is the pod's namespace in the backup.
    pub async fn start_volumes(&mut self, source: &str, pod: &Value) -> Result {
        let (server, restore) = (self.server, self.restore);
        for backup in self.snapshots_of(&Id::new(PODS, source, pod.name())) {
            let volume = named(pod.list("spec.volumes"), backup.text("spec.volume"));
            if volume.has("projected") || volume.has("downwardAPI") {
                continue;
            }
            if !self
                .volume_restores
                .iter()
                .any(|copy| copy.text("spec.sourceNamespace") == source)
            {
                repository::ensure(server, &self.location, source).await?;
            }
            let mut labels = json!({RESTORE_NAME: label_value(restore.name()), "velero.io/restore-uid": restore.uid(), "velero.io/pod-uid": pod.uid()});
            if let Some(claim) = volume.at("persistentVolumeClaim.claimName").as_str() {
                labels[PVC_UID] = server
                    .api
                    .get(&api::core(pod.namespace(), CLAIMS), claim)
                    .await?
                    .uid()
                    .into();
            }
            let metadata = json!({"generateName": format!("{}-", restore.name()), "ownerReferences": owned_by(restore), "labels": labels});
            let mut spec = json!({
                "pod": pod_reference(pod), "volume": backup.at("spec.volume"), "snapshotID": backup.at("status.snapshotID"), "sourceNamespace": source,
                "backupStorageLocation": self.location, "repoIdentifier": "", "uploaderType": "kopia",
            });
            if server.switches().version > Version::V1_17 {
                spec["snapshotSize"] = backup.at("status.progress.totalBytes").clone();
            }
            let copy = server.create("PodVolumeRestore", metadata, spec).await?;
            server.remember(VOLUME_RESTORES, &copy);
            self.volume_restores.push(copy);
        }
        Ok(())
    }

    /// A pod that is gone or never starts is waited for until the deadline. Giving up cancels nothing.
    pub async fn await_volumes(&mut self) {
        let server = self.server;
        for copy in &self.volume_restores {
            let node_without_agent = || {
                let pod = server.cached(RESTORED_PODS, copy.text("spec.pod.uid"))?;
                let node = pod.text("spec.nodeName");
                (!node.is_empty()
                    && agent::current(server, copy).is_new()
                    && !server.has_agent(node))
                .then(|| node.to_owned())
            };
            let settled = || {
                agent::has_ended(&agent::current(server, copy)) || node_without_agent().is_some()
            };
            let failure = if !server.before(self.deadline, &settled).await {
                Some("timed out waiting for all PodVolumeRestores to complete".into())
            } else if let Some(node) = node_without_agent() {
                Some(format!(
                    "node-agent pod is not running in node {node}: daemonset pod not found in running state in node {node}"
                ))
            } else {
                agent::failure(server, &agent::current(server, copy))
            };
            if let Some(failure) = failure {
                self.results.error(VELERO, failure);
            }
        }
    }

    /// The restore's file `volumeinfo.json`: the copies into claims that have ended.
    pub async fn restored_volumes(&self) -> Value {
        let mut entries = Vec::new();
        for copy in &self.volume_restores {
            let copy = agent::current(self.server, copy);
            let (spec, namespace) = (&copy["spec"], copy.text("spec.pod.namespace"));
            let pod = self
                .pods
                .iter()
                .find(|pod| pod.uid() == spec.text("pod.uid"));
            let volume = named(
                pod.map_or(&[], |pod| pod.list("spec.volumes")),
                spec.text("volume"),
            );
            let claim = volume.text("persistentVolumeClaim.claimName");
            if !agent::has_ended(&copy) || claim.is_empty() {
                continue;
            }
            let id = Id::new(CLAIMS, spec.text("sourceNamespace"), claim);
            let mut found = Value::Null;
            if self.outcomes.get(&id) == Some(&CREATED) {
                found = self
                    .server
                    .api
                    .get(&api::core(namespace, CLAIMS), claim)
                    .await
                    .unwrap_or_default();
            }
            let mut entry = json!({});
            json_patch::merge(
                &mut entry,
                &json!({
                    "restoreMethod": "PodVolumeRestore", "snapshotDataMoved": false,
                    "pvcName": claim, "pvcNamespace": namespace, "pvName": found.at("spec.volumeName"),
                    "pvrInfo": {
                        "snapshotHandle": spec["snapshotID"], "size": copy.at("status.progress.totalBytes"), "uploaderType": "kopia", "Phase": "",
                        "volumeName": spec["volume"], "podName": spec["pod"]["name"], "podNamespace": namespace,
                    },
                }),
            );
            entries.push(entry);
        }
        entries.into()
    }
}
