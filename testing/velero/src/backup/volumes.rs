//! Which volumes get a PodVolumeBackup.

use serde_json::{Value, json};

use super::items::{Run, fields};
use crate::api::{self, Result, unless};
use crate::archive::Id;
use crate::discovery::{CLAIMS, PODS, VOLUMES};
use crate::object::{
    BACKUP_NAME, BACKUP_UID, Object, PVC_NAME, PVC_UID, label_value, named, owned_by, pod_reference,
};
use crate::process::{Process, VOLUME_BACKUPS};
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

/// The warning with which a volume of a running pod is skipped.
fn obstacle(pod: &Value, name: &str, source: &Value) -> Option<String> {
    let used_in = |list| {
        pod.list("spec.containers")
            .iter()
            .any(|container| !named(container.list(list), name).is_null())
    };
    let pod = format!("pod {}/{}", pod.namespace(), pod.name());
    if source.has("hostPath") {
        Some(format!(
            "Volume {name} in {pod} is a hostPath volume which is not supported for pod volume backup, skipping"
        ))
    } else if used_in("volumeDevices") {
        Some(format!(
            "volume {name} declared in {pod} is a block volume. Block volumes are not supported for fs backup, skipping"
        ))
    } else if !used_in("volumeMounts") {
        Some(format!(
            "volume {name} is declared in {pod} but not mounted by any container, skipping"
        ))
    } else {
        None
    }
}

/// A volume of a pod that is to be copied.
struct Wanted<'a> {
    name: &'a str,
    /// Null if it has none.
    claim: Value,
    /// The pod's volume, or the spec of its PersistentVolume.
    source: Value,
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
        let wanted = self.wanted_volumes(pod).await?;
        if wanted.is_empty() {
            return Ok(());
        }
        let (server, namespace) = (self.server, pod.namespace());
        let about = fields(&Id::new(PODS, namespace, pod.name()));
        let (is_running, node) = (pod.phase() == "Running", pod.text("spec.nodeName"));
        let ready = if !is_running {
            let state = format!(
                "name={}, namespace={namespace}, phase={}",
                pod.name(),
                pod.phase()
            );
            let why = if node.is_empty() {
                "pod is not scheduled"
            } else {
                "pod is not in the expected status"
            };
            let cause = if node.is_empty() {
                ""
            } else {
                ": pod is not running"
            };
            Err(format!("{why}, {state}{cause}").into())
        } else if !server.has_agent(node) {
            Err(format!("daemonset pod not found in running state in node {node}").into())
        } else if self
            .volumes
            .iter()
            .any(|copy| copy.text("spec.pod.namespace") == namespace)
        {
            Ok(())
        } else {
            repository::ensure(server, self.backup.text("spec.storageLocation"), namespace).await
        };
        if let Err(error) = ready {
            for Wanted { name, .. } in wanted {
                self.results.log_warning(
                    namespace,
                    &about,
                    &format!("Skip pod volume {name}"),
                    &error.message,
                );
            }
            return if is_running { Err(error) } else { Ok(()) };
        }
        for Wanted {
            name,
            claim,
            source,
        } in wanted
        {
            if let Some(why) = obstacle(pod, name, &source) {
                self.results.log_warning(namespace, &about, &why, "");
                continue;
            }
            let copy = start_copy(server, self.backup, pod, name, &claim).await?;
            server.remember(VOLUME_BACKUPS, &copy);
            self.volumes.push(copy);
        }
        Ok(())
    }

    async fn wanted_volumes<'p>(&self, pod: &'p Value) -> Result<Vec<Wanted<'p>>> {
        let (api, mut wanted) = (&self.server.api, Vec::new());
        for volume in pod
            .list("spec.volumes")
            .iter()
            .filter(|volume| can_hold_data(volume))
        {
            let name = volume.text("name");
            let claim = match volume.text("persistentVolumeClaim.claimName") {
                "" => Value::Null,
                _ if !self.scope.includes(CLAIMS, true) => continue,
                claim => match api.get(&api::core(pod.namespace(), CLAIMS), claim).await {
                    Err(error) if error.code == 404 && pod.phase() != "Running" => Value::Null,
                    found => found?,
                },
            };
            let bound = unless(
                404,
                api.get(&api::core("", VOLUMES), claim.text("spec.volumeName"))
                    .await,
            )?;
            let source = bound
                .as_ref()
                .map_or(volume, |bound| &bound["spec"])
                .clone();
            let by_policy = self.policy.wants(&source, &claim);
            if by_policy.unwrap_or_else(|| self.is_opted_in(pod, name)) && !self.has_copy_of(&claim)
            {
                wanted.push(Wanted {
                    name,
                    claim,
                    source,
                });
            }
        }
        Ok(wanted)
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

    /// Returns the copies as the bucket gets them: without their kind, and after a timeout not even the completed ones. A
    /// canceled copy keeps the Backup waiting.
    pub async fn finish_volumes(&mut self) -> Vec<Value> {
        let server = self.server;
        let counted = || {
            let mut copies = self.volumes.iter();
            copies
                .all(|copy| matches!(agent::current(server, copy).phase(), "Completed" | "Failed"))
        };
        if !server.before(self.deadline, &counted).await {
            self.results.log_error(
                VELERO,
                "",
                "timed out waiting for all PodVolumeBackups to complete",
                "",
            );
            return Vec::new();
        }
        let mut copies = Vec::new();
        for copy in &self.volumes {
            let mut copy = Value::clone(&agent::current(server, copy));
            if let Some(failure) = agent::failure(server, &copy) {
                self.results.log_error(VELERO, "", &failure, "");
            }
            copy.unset("", &["apiVersion", "kind"]);
            copies.push(copy);
        }
        copies
    }

    fn why_skipped(&self, claim: &Value) -> String {
        let has_opted_out = |pod: &&Value| {
            pod.namespace() == claim.namespace()
                && self
                    .items
                    .contains_key(&Id::new(PODS, pod.namespace(), pod.name()))
                && pod.list("spec.volumes").iter().any(|volume| {
                    volume.text("persistentVolumeClaim.claimName") == claim.name()
                        && !self.is_opted_in(pod, volume.text("name"))
                })
        };
        let pod = self.pods.iter().find(has_opted_out);
        let opted_out = pod.map(|pod| {
            format!(
                "podvolume: opted out due to annotation in pod {};",
                pod.name()
            )
        });
        opted_out.unwrap_or_default()
            + "volumeSnapshot: not satisfy the criteria for VolumePolicy or the legacy snapshot way;"
    }

    /// The file `volumeinfo.json`.
    pub fn volume_info(&self, copies: &[Value]) -> Value {
        let describe = |claim: Option<&Value>, mut entry: Value| {
            for flag in ["snapshotDataMoved", "preserveLocalSnapshot"] {
                entry[flag] = false.into();
            }
            if let Some(claim) = claim {
                let name = claim.text("spec.volumeName");
                let bound = self
                    .items
                    .get(&Id::new(VOLUMES, "", name))
                    .unwrap_or(&Value::Null);
                let about = json!({"reclaimPolicy": bound.at("spec.persistentVolumeReclaimPolicy"), "labels": bound.at("metadata.labels")});
                json_patch::merge(
                    &mut entry,
                    &json!({"pvcName": claim.name(), "pvcNamespace": claim.namespace(), "pvName": name}),
                );
                entry["pvInfo"] = about;
            }
            entry
        };
        let mut entries = Vec::new();
        for copy in copies {
            let (spec, status) = (&copy["spec"], &copy["status"]);
            let mut entry = json!({});
            json_patch::merge(
                &mut entry,
                &json!({
                    "backupMethod": "PodVolumeBackup", "skipped": false,
                    "startTimestamp": status["startTimestamp"], "completionTimestamp": status["completionTimestamp"],
                    "result": if copy.phase() == "Completed" { "succeeded" } else { "failed" },
                    "pvbInfo": {
                        "snapshotHandle": status["snapshotID"], "size": status["progress"]["totalBytes"], "Phase": copy.phase(),
                        "incrementalSize": status["incrementalBytes"].as_u64().filter(|size| *size > 0), "uploaderType": "kopia",
                        "volumeName": spec["volume"], "podName": spec["pod"]["name"], "podNamespace": spec["pod"]["namespace"], "nodeName": spec["node"],
                    },
                }),
            );
            let name = copy.annotation(PVC_NAME);
            let claim = self
                .items
                .get(&Id::new(CLAIMS, spec.text("pod.namespace"), name));
            if claim.is_some() || name.is_empty() {
                entries.push(describe(claim, entry));
            }
        }
        for (id, claim) in &self.items {
            if id.resource == CLAIMS && claim.phase() == "Bound" && !self.has_copy_of(claim) {
                let why = self.why_skipped(claim);
                entries.push(describe(
                    Some(claim),
                    json!({"skipped": true, "skippedReason": why}),
                ));
            }
        }
        entries.into()
    }
}

async fn start_copy(
    server: &Process,
    backup: &Value,
    pod: &Value,
    volume: &str,
    claim: &Value,
) -> Result<Value> {
    let mut metadata = json!({
        "generateName": format!("{}-", backup.name()), "ownerReferences": owned_by(backup),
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
    server.create("PodVolumeBackup", metadata, spec).await
}
