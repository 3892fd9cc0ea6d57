//! Carries out the steps of a protection, in order; each may be repeated.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::Seen;
use farshore_common::kind::{Kind, NAMESPACE, PERSISTENT_VOLUME_CLAIM, POD, SECRET};
use farshore_common::object::{name, text};
use farshore_runtime::frame::Objects;
use farshore_runtime::reconcile::{During, ReconcileError};
use farshore_runtime::secret;
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::{DRBDResource, DRBDVolume, names};
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::protection::{Observed, Side, Step};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use crate::hub::{Clusters, Hub, named};
use crate::needs;

/// Key of the shared secret in its Secret.
const SECRET_KEY: &str = "secret";

/// Runs the steps until one fails. `request` is the request's metadata as last written.
pub async fn act(
    hub: &Hub,
    clusters: &Clusters,
    seen: &Observed,
    mut request: ObjectMeta,
    steps: &[Step],
) -> Result<(), ReconcileError> {
    let actor = Actor {
        hub,
        clusters,
        seen,
        resource: names::drbd_resource(&seen.zone_namespace_uid, &seen.request.vm()),
    };
    for step in steps {
        actor.run(step, &mut request).await?;
    }
    Ok(())
}

struct Actor<'a> {
    hub: &'a Hub,
    clusters: &'a Clusters,
    seen: &'a Observed,
    resource: String,
}

impl Actor<'_> {
    /// Objects in the VM's namespace.
    fn json(&self, cluster: &str, kind: Kind) -> Result<Objects<Value>, ReconcileError> {
        Ok(named(self.clusters, cluster)?.json(kind, &self.seen.request.spec.vm_namespace))
    }

    fn resources(&self, cluster: &str) -> Result<Objects<DRBDResource>, ReconcileError> {
        Ok(named(self.clusters, cluster)?.objects(&self.seen.request.spec.vm_namespace))
    }

    fn side(&self, cluster: &str) -> Option<&Side> {
        self.seen.sides.get(cluster)
    }

    async fn run(&self, step: &Step, request: &mut ObjectMeta) -> Result<(), ReconcileError> {
        let (requests, volumes) = (
            self.hub.beside(&self.seen.request),
            self.hub.objects::<DRBDVolume>(),
        );
        let vm = self.seen.request.vm();
        match step {
            Step::AddFinalizer => {
                requests
                    .set_finalizer(request, finalizers::UNPROTECT, true)
                    .await
            }
            Step::RemoveFinalizer => {
                requests
                    .set_finalizer(request, finalizers::UNPROTECT, false)
                    .await
            }
            Step::Forget { annotation } => {
                requests
                    .patch(
                        request,
                        json!({"metadata": {"annotations": {*annotation: null}}}),
                    )
                    .await
            }
            Step::Abandon { cluster } => self.abandon(cluster).await,
            Step::CreateNamespace { cluster } => {
                let metadata =
                    json!({"name": vm.namespace, "labels": {labels::ZONE: self.hub.zone}});
                let namespace =
                    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
                named(self.clusters, cluster)?
                    .json(NAMESPACE, "")
                    .create(&namespace)
                    .await
                    .map(drop)
            }
            Step::ShareSecret => self.share_secret().await,
            Step::CreateDrbdVolume { volume } => volumes.create(volume).await.map(drop),
            Step::GrowDrbdVolume { name, size_bytes } => {
                volumes
                    .merge(name, &json!({"spec": {"sizeBytes": size_bytes}}))
                    .await
            }
            Step::ReportDrbdVolume { name, status } => match self
                .seen
                .drbd_volumes
                .iter()
                .find(|v| v.name_any() == *name)
            {
                // It may just have been grown, and has one writer.
                Some(old) => {
                    volumes
                        .patch_status(
                            &mut ObjectMeta {
                                resource_version: None,
                                ..old.metadata.clone()
                            },
                            &old.status,
                            status,
                        )
                        .await
                }
                None => volumes.merge_status(name, &json!({"status": status})).await,
            },
            Step::CreateResource { cluster, resource } => self
                .resources(cluster)?
                .create_new(resource)
                .await
                .map(drop),
            Step::PatchResource { cluster, patch } => {
                self.resources(cluster)?.merge(&self.resource, patch).await
            }
            Step::DeleteResource { cluster } => {
                let uid = self.side(cluster).and_then(|s| s.resource.present()?.uid());
                self.resources(cluster)?
                    .delete_exactly(&self.resource, uid, None)
                    .await
            }
            Step::CreateVm { cluster, vm } => {
                self.json(cluster, VM)?.create_new(vm).await.map(drop)
            }
            Step::PatchVm {
                cluster,
                purpose,
                patch,
            } => self
                .json(cluster, VM)?
                .merge(&vm.name, patch)
                .await
                .during(format!("cannot {purpose}")),
            Step::CopyNeed {
                cluster,
                need,
                origin,
            } => self.copy(cluster, need, origin).await,
            Step::CancelStart { cluster, patch } => self
                .json(cluster, VM)?
                .merge_status(&vm.name, patch)
                .await
                .during("cannot cancel the standby's pending start"),
            Step::DeleteVm { cluster } => {
                let uid = self
                    .side(cluster)
                    .and_then(|s| s.vm.present()?["metadata"]["uid"].as_str());
                self.json(cluster, VM)?
                    .delete_exactly(&vm.name, uid.map(Into::into), None)
                    .await
            }
            Step::DeletePvc { cluster, name } => {
                let uid = self
                    .side(cluster)
                    .and_then(|s| s.pvcs.get(name)?.present()?.uid());
                self.json(cluster, PERSISTENT_VOLUME_CLAIM)?
                    .delete_exactly(name, uid, None)
                    .await
            }
            Step::DeleteSecret { cluster } => {
                self.json(cluster, SECRET)?
                    .delete(&names::shared_secret(&self.resource))
                    .await
            }
        }
    }

    /// Copies what the VM refers to, unless another owner has created it there meanwhile.
    async fn copy(&self, to: &str, need: &Need, origin: &str) -> Result<(), ReconcileError> {
        let from = self
            .clusters
            .keys()
            .find(|cluster| *cluster != to)
            .map_or("", String::as_str);
        let (from, to) = (named(self.clusters, from)?, named(self.clusters, to)?);
        match needs::look_at(to, need).await {
            Seen::Present(found) if found.copied_from.is_none() => return Ok(()),
            Seen::Unknown(cause) => {
                return Err(cause).during(format!(
                    "reading {} on cluster {}",
                    need.title(),
                    to.name
                ));
            }
            Seen::Present(_) | Seen::Absent => {}
        }
        let metadata = json!({"namespace": need.namespace, "labels": {labels::ZONE: self.hub.zone}, "annotations": {annotations::COPIED_FROM: origin}});
        needs::copy(from, need, to, metadata).await
    }

    /// Removes what a lost node holds of the pair, and what only that node could release.
    async fn abandon(&self, cluster: &str) -> Result<(), ReconcileError> {
        let Some(seen) = self.side(cluster).and_then(|s| s.resource.present()) else {
            return Ok(());
        };
        let resources = self.resources(cluster)?;
        resources
            .delete_exactly(&self.resource, seen.uid(), None)
            .await?;
        let pods = self.json(cluster, POD)?;
        let added = seen
            .spec
            .all_volumes()
            .map(|v| names::added_anchor_pod(&self.resource, v.index));
        for anchor in added.chain([names::anchor_pod(&self.resource)]) {
            // No kubelet is there to confirm it.
            pods.delete_now(&anchor).await?;
        }
        let claims = self.json(cluster, PERSISTENT_VOLUME_CLAIM)?;
        let ours = format!(
            "{}={}",
            labels::PROTECTION_REQUEST_UID,
            self.seen.request.uid().unwrap_or_default()
        );
        for claim in claims.list(&ours).await? {
            claims
                .delete_exactly(
                    name(&claim),
                    Some(text(&claim["metadata"]["uid"]).into()),
                    None,
                )
                .await?;
        }
        match resources.get(&self.resource).await? {
            Some(mut live) => {
                resources
                    .set_finalizer(&mut live.metadata, finalizers::DRBD_TEARDOWN, false)
                    .await
            }
            None => Ok(()),
        }
    }

    /// Gives both clusters the same shared secret: the one that either has, else a new one. Its
    /// content goes nowhere else.
    async fn share_secret(&self) -> Result<(), ReconcileError> {
        let name = names::shared_secret(&self.resource);
        let (mut lacking, mut content) = (Vec::new(), None);
        for cluster in self.seen.sides.keys() {
            let secrets = self.json(cluster, SECRET)?;
            match secrets.get(&name).await? {
                Some(found) => {
                    content = content.or(found["data"][SECRET_KEY].as_str().map(str::to_owned))
                }
                None => lacking.push(secrets),
            }
        }
        let content = match content {
            Some(content) => content,
            None => {
                let fresh = secret::generate(&self.hub.process().clock, &self.resource);
                BASE64_STANDARD.encode(fresh.map_err(|e| {
                    ReconcileError::new(format!("reading randomness for Secret {name}: {e}"))
                })?)
            }
        };
        let labels = json!({labels::ZONE: self.hub.zone, labels::PROTECTION_REQUEST: self.seen.request.name_any()});
        let shared = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "labels": labels}, "data": {SECRET_KEY: content}});
        for secrets in lacking {
            secrets.create_new(&shared).await?;
        }
        Ok(())
    }
}
