//! Which volumes get a PodVolumeBackup.

use serde_json::{Value, json};

use super::items::Run;
use crate::api::{self, Result, unless};
use crate::archive::Id;
use crate::discovery::{CLAIMS, VOLUMES};
use crate::object::{
    BACKUP_NAME, BACKUP_UID, Object, PVC_NAME, PVC_UID, label_value, named, owned_by, pod_reference,
};
use crate::process::VOLUME_BACKUPS;
use crate::results::VELERO;
use crate::{agent, repository};

fn can_hold_data(volume: &Value) -> bool {
    ![
        "hostPath",
        "secret",
        "configMap",
        "projected",
        "downwardAPI",
    ]
    .iter()
    .any(|kind| volume.has(kind))
        && !volume.text("name").starts_with("default-token")
}

/// Why a volume is skipped, with no more than a warning.
fn obstacle(pod: &Value, name: &str, source: &Value) -> Option<&'static str> {
    let used_in = |list| {
        pod.list("spec.containers")
            .iter()
            .any(|container| !named(container.list(list), name).is_null())
    };
    if pod.phase() != "Running" {
        Some("pod is not running")
    } else if source.has("hostPath") {
        Some("a hostPath volume is not supported for pod volume backup")
    } else if used_in("volumeDevices") {
        Some("block volumes are not supported for fs backup")
    } else if !used_in("volumeMounts") {
        Some("it is not mounted by any container")
    } else {
        None
    }
}

impl Run<'_> {
    fn is_opted_in(&self, pod: &Value, volume: &str) -> bool {
        let listed = |key| pod.annotation(key).split(',').any(|name| name == volume);
        if self.backup["spec"]["defaultVolumesToFsBackup"] == true {
            !listed("backup.velero.io/backup-volumes-excludes")
        } else {
            listed("backup.velero.io/backup-volumes")
        }
    }

    fn has_copy_of(&self, claim: &Value) -> bool {
        !claim.is_null()
            && self
                .volumes
                .iter()
                .any(|copy| copy.label(PVC_UID) == claim.uid())
    }

    pub async fn start_volumes(&mut self, pod: &Value) -> Result {
        let (server, namespace, node) = (self.server, pod.namespace(), pod.text("spec.nodeName"));
        for volume in pod.list("spec.volumes") {
            if !can_hold_data(volume) {
                continue;
            }
            let name = volume.text("name");
            let claim = match volume.text("persistentVolumeClaim.claimName") {
                "" => Value::Null,
                claim => server.api.get(&api::core(namespace, CLAIMS), claim).await?,
            };
            let bound = unless(
                404,
                server
                    .api
                    .get(&api::core("", VOLUMES), claim.text("spec.volumeName"))
                    .await,
            )?;
            let source = bound.as_ref().map_or(volume, |bound| &bound["spec"]);
            if !self
                .policy
                .wants(source, &claim)
                .unwrap_or_else(|| self.is_opted_in(pod, name))
                || self.has_copy_of(&claim)
            {
                continue;
            }
            if let Some(why) = obstacle(pod, name, source) {
                self.results.warn(
                    namespace,
                    format!(
                        "Skip pod volume {name} of pod {namespace}/{}: {why}",
                        pod.name()
                    ),
                );
                continue;
            }
            if !server.has_agent(node) {
                return Err(
                    format!("daemonset pod not found in running state in node {node}").into(),
                );
            }
            if !self
                .volumes
                .iter()
                .any(|copy| copy.text("spec.pod.namespace") == namespace)
            {
                repository::ensure(server, self.backup.text("spec.storageLocation"), namespace)
                    .await?;
            }
            let copy = server
                .api
                .add(&volume_backup(self.backup, pod, name, &claim))
                .await?;
            server.remember(VOLUME_BACKUPS, &copy);
            self.volumes.push(copy);
        }
        Ok(())
    }

    /// Waits for the PodVolumeBackups from this index on. Returns whether they ended in time.
    pub async fn await_volumes(&self, first: usize) -> bool {
        let ended = || {
            self.volumes[first..]
                .iter()
                .all(|copy| agent::has_ended(&agent::current(self.server, copy)))
        };
        self.server.before(self.deadline, &ended).await
    }

    pub async fn finish_volumes(&mut self) {
        if !self.await_volumes(0).await {
            self.results.error(
                VELERO,
                "timed out waiting for all PodVolumeBackups to complete".into(),
            );
        }
        for copy in &mut self.volumes {
            *copy = Value::clone(&agent::current(self.server, copy));
            if let Some(failure) = agent::failure(self.server, copy) {
                self.results.error(VELERO, failure);
            }
        }
        self.volumes.retain(agent::has_ended);
    }

    /// The file `volumeinfo.json`. Warns of the claims that it lists as skipped.
    pub fn volume_info(&mut self) -> Value {
        let describe = |claim: Option<&Value>, mut entry: Value| {
            if let Some(claim) = claim {
                let name = claim.text("spec.volumeName");
                let bound = self
                    .items
                    .get(&Id::new(VOLUMES, "", name))
                    .unwrap_or(&Value::Null);
                let about = json!({"reclaimPolicy": bound.at("spec.persistentVolumeReclaimPolicy"), "labels": bound.at("metadata.labels")});
                json_patch::merge(
                    &mut entry,
                    &json!({"pvcName": claim.name(), "pvcNamespace": claim.namespace(), "pvName": name, "pvInfo": about}),
                );
            }
            entry
        };
        let mut entries = Vec::new();
        for copy in &self.volumes {
            let (spec, status) = (&copy["spec"], &copy["status"]);
            let entry = json!({
                "backupMethod": "PodVolumeBackup", "skipped": false,
                "result": if copy.phase() == "Completed" { "succeeded" } else { "failed" },
                "pvbInfo": {
                    "snapshotHandle": status.text("snapshotID"), "size": status.at("progress.totalBytes").as_u64().unwrap_or(0), "uploaderType": "kopia",
                    "volumeName": spec["volume"], "podName": spec["pod"]["name"], "podNamespace": spec["pod"]["namespace"], "nodeName": spec["node"],
                },
            });
            entries.push(describe(
                self.items.get(&Id::new(
                    CLAIMS,
                    spec.text("pod.namespace"),
                    copy.annotation(PVC_NAME),
                )),
                entry,
            ));
        }
        for (id, claim) in &self.items {
            if id.resource == CLAIMS && claim.phase() == "Bound" && !self.has_copy_of(claim) {
                let why = "no running pod offers it for file-system backup";
                self.results
                    .warn(&id.namespace, format!("The data of {id} is skipped: {why}"));
                entries.push(describe(
                    Some(claim),
                    json!({"skipped": true, "skippedReason": why}),
                ));
            }
        }
        entries.into()
    }
}

fn volume_backup(backup: &Value, pod: &Value, volume: &str, claim: &Value) -> Value {
    let mut metadata = json!({
        "generateName": format!("{}-", backup.name()), "ownerReferences": owned_by(backup), "finalizers": [agent::FINALIZER],
        "labels": {BACKUP_NAME: label_value(backup.name()), BACKUP_UID: backup.uid()},
    });
    let mut spec = json!({
        "node": pod.at("spec.nodeName"), "pod": pod_reference(pod), "volume": volume,
        "backupStorageLocation": backup.at("spec.storageLocation"), "repoIdentifier": "", "uploaderType": "kopia",
        "tags": {"backup": backup.name(), "backup-uid": backup.uid(), "pod": pod.name(), "pod-uid": pod.uid(), "ns": pod.namespace(), "volume": volume},
    });
    if !claim.is_null() {
        metadata["annotations"][PVC_NAME] = claim.name().into();
        metadata["labels"][PVC_UID] = claim.uid().into();
        spec["tags"]["pvc-uid"] = claim.uid().into();
    }
    api::new("PodVolumeBackup", metadata, spec)
}
