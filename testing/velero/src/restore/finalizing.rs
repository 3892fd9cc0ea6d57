//! The work of the phase Finalizing.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::items::{CREATED, Run};
use crate::api::{self, Result, unless};
use crate::archive::Id;
use crate::discovery::{CLAIMS, VOLUMES};
use crate::object::{Object, duration, named};
use crate::process::RESTORED_PODS;
use crate::{Version, hooks};

/// `--resource-timeout`.
const RESOURCE_TIMEOUT: Duration = Duration::from_secs(600);

impl Run<'_> {
    pub async fn finalize(&mut self) {
        self.patch_provisioned_volumes().await;
        let group_snapshots = self
            .resources
            .find("volumegroupsnapshotcontents.groupsnapshot.storage.k8s.io");
        if self.server.version() >= Version::V1_18_2 && group_snapshots.is_none() {
            let why = r#"no matches for kind "VolumeGroupSnapshotContent" in version "groupsnapshot.storage.k8s.io/v1beta2""#;
            // Velero files it under a namespace of this name.
            self.results.warn(
                "cluster",
                format!("failed to list stub VolumeGroupSnapshotContents: {why}"),
            );
        }
        self.run_hooks().await;
    }

    /// Gives newly provisioned volumes the reclaim policy and the labels of the source's.
    async fn patch_provisioned_volumes(&mut self) {
        let deadline = Instant::now() + RESOURCE_TIMEOUT;
        for info in self.volume_info.list("") {
            let id = Id::new(CLAIMS, info.text("pvcNamespace"), info.text("pvcName"));
            if info["backupMethod"] == "PodVolumeBackup"
                && self.outcomes.get(&id) == Some(&CREATED)
                && let Err(error) = self.patch_volume(&id, &info["pvInfo"], deadline).await
            {
                self.results.error(
                    self.target(&id.namespace),
                    format!(
                        "fail to patch dynamic PV, err: {error}, PVC: {}, PV: {}",
                        id.name,
                        info.text("pvName")
                    ),
                );
            }
        }
    }

    async fn patch_volume(&self, id: &Id, source: &Value, deadline: Instant) -> Result {
        let api = &self.server.api;
        while Instant::now() <= deadline {
            let claim = api
                .get(&api::core(self.target(&id.namespace), CLAIMS), &id.name)
                .await;
            // A claim that was deleted is waited for like one that is not bound.
            let claim = unless(404, claim)?.unwrap_or_default();
            if claim.phase() == "Bound" {
                let mut patch = json!({});
                json_patch::merge(
                    &mut patch,
                    &json!({"metadata": {"labels": source["labels"]}, "spec": {"persistentVolumeReclaimPolicy": source["reclaimPolicy"]}}),
                );
                return api
                    .patch(
                        &api::core("", VOLUMES),
                        claim.text("spec.volumeName"),
                        &patch,
                    )
                    .await
                    .map(drop);
            }
            if claim.phase() == "Pending" {
                let classes = "/apis/storage.k8s.io/v1/storageclasses";
                let class = api.get(classes, claim.text("spec.storageClassName")).await;
                let is_named = claim.has("spec.storageClassName");
                if is_named && class?["volumeBindingMode"] == "WaitForFirstConsumer" {
                    return Ok(());
                }
            }
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
        Err("context deadline exceeded".to_owned().into())
    }

    /// Exec hooks are matched against the pod as it was created, so after the modifiers.
    async fn run_hooks(&mut self) {
        let server = self.server;
        for pod in &self.pods {
            for hook in hooks::of(&self.restore["spec"], pod, "postHooks", "post.hook.restore") {
                let container = hooks::container(&hook, pod);
                let current = || server.cached(RESTORED_PODS, pod.uid());
                let settled = || {
                    named(pod.list("spec.containers"), container).is_null()
                        || current().is_none_or(|pod| {
                            let status = named(pod.list("status.containerStatuses"), container);
                            matches!(pod.phase(), "Succeeded" | "Failed")
                                || status.has("state.running")
                                    && (hook["waitForReady"] != true || status["ready"] == true)
                        })
                };
                match duration(hook.text("waitTimeout")).filter(|limit| !limit.is_zero()) {
                    Some(limit) => _ = server.before(Instant::now() + limit, &settled).await,
                    None => server.until(&settled).await,
                }
                let running = current().filter(|pod| pod.phase() == "Running");
                let target = running.as_deref().unwrap_or(pod);
                if let Err(error) = hooks::run(server, &hook, target, &mut self.results) {
                    let message =
                        format!("hook in container {container} failed to execute, err: {error}");
                    self.results.error(pod.namespace(), message);
                    if hooks::is_fatal(&hook) {
                        break;
                    }
                }
            }
        }
    }
}
