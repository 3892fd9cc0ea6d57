//! Carries out the steps of a protection, in order; each may be repeated.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::kind::{
    Kind, NAMESPACE, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, POD, SECRET,
};
use farshore_common::object::{name, text};
use farshore_runtime::converge;
use farshore_runtime::frame::Objects;
use farshore_runtime::reconcile::{During, ReconcileError};
use farshore_runtime::secret;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::meta::{finalizers, labels};
use farshore_site_recovery_api::{DRBDResource, DRBDVolume, names};
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::placement::handover_pod;
use farshore_site_recovery_core::points::reclaim;
use farshore_site_recovery_core::protection::{self, Observed, Side, Step};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use super::references::REVISION;
use crate::hub::{Clusters, Hub, named};
use crate::{migrate, needs, site_access};

/// Key of the shared secret in its Secret.
const SECRET_KEY: &str = "secret";

/// Runs the steps until one fails that [`Step::blocks_later_steps`]. `request` is the request's metadata as last written.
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
    let mut outcome = Ok(());
    for step in steps {
        let done = actor.run(step, &mut request).await;
        if step.blocks_later_steps(&seen.request) {
            done?;
        } else {
            outcome = outcome.and(done);
        }
    }
    outcome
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
            Step::AddFinalizer | Step::RemoveFinalizer => {
                let wanted = matches!(step, Step::AddFinalizer);
                requests
                    .set_finalizer(request, finalizers::UNPROTECT, wanted)
                    .await
            }
            Step::RequestMove { value } => {
                let patch = json!({"metadata": {"annotations": {REPLACE_NODE: value}}});
                requests.patch(request, patch).await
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
            Step::Release { cluster } => self.release(cluster).await,
            Step::LabelNamespace { cluster, labels } => {
                let namespaces = named(self.clusters, cluster)?.json(NAMESPACE, "");
                namespaces
                    .merge(&vm.namespace, &json!({"metadata": {"labels": labels}}))
                    .await
            }
            Step::AnnotateNamespace {
                cluster,
                annotations,
            } => {
                let namespaces = named(self.clusters, cluster)?.json(NAMESPACE, "");
                namespaces
                    .merge(
                        &vm.namespace,
                        &json!({"metadata": {"annotations": annotations}}),
                    )
                    .await
            }
            Step::LabelPvc {
                cluster,
                name,
                labels,
            } => {
                let uid = self
                    .side(cluster)
                    .and_then(|s| s.pvcs.get(name)?.present()?.uid());
                let patch = json!({"metadata": {"uid": uid, "labels": labels}});
                self.json(cluster, PERSISTENT_VOLUME_CLAIM)?
                    .merge(name, &patch)
                    .await
            }
            Step::PatchClaimMetadata {
                cluster,
                name,
                metadata,
            } => {
                let claims = self.json(cluster, PERSISTENT_VOLUME_CLAIM)?;
                claims.merge(name, &json!({"metadata": metadata})).await
            }
            Step::CopyRevision {
                cluster,
                original,
                name,
            } => self.copy_revision(cluster, original, name).await,
            Step::CreateNamespace { cluster, labels } => {
                let metadata = json!({"name": vm.namespace, "labels": labels});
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
            Step::DeleteDrbdVolume { name } => volumes.delete(name).await,
            Step::DetachDisk { cluster, index } => {
                let anchor = names::added_anchor_pod(&self.resource, *index);
                self.json(cluster, POD)?.delete(&anchor).await?;
                let volumes = named(self.clusters, cluster)?.json(PERSISTENT_VOLUME, "");
                let frontend = names::frontend_pv(&self.resource, *index);
                volumes.delete(&frontend).await
            }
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
            Step::CreateResource { cluster, resource } => {
                let site = named(self.clusters, cluster)?;
                site_access::prepare(self.hub, site, &vm.namespace, &self.resource).await?;
                let mut resource = resource.clone();
                migrate::resources::prepare(self.hub, site, &mut resource).await;
                let resources = self.resources(cluster)?;
                resources.create_new(&resource).await.map(drop)
            }
            Step::PatchResource { cluster, .. } => {
                let Some(patch) = step.patch(self.seen) else {
                    return Ok(());
                };
                let site = named(self.clusters, cluster)?;
                migrate::resources::merge(site, &vm.namespace, &self.resource, &patch).await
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
                cluster, purpose, ..
            } => {
                let Some(patch) = step.patch(self.seen) else {
                    return Ok(());
                };
                let patched = self.json(cluster, VM)?.merge(&vm.name, &patch).await;
                patched.during(format!("cannot {purpose}"))
            }
            Step::CopyNeed {
                cluster,
                need,
                origin,
            } => self.copy(cluster, need, origin.as_deref()).await,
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
            Step::SetReclaimPolicy {
                cluster,
                volume,
                policy,
            } => {
                let cluster = named(self.clusters, cluster)?;
                let live = cluster.view(PERSISTENT_VOLUME, "").get(volume).await?;
                let due = live.and_then(|it| reclaim::set_own_policy(&it, policy));
                converge::write(
                    &|kind, namespace| cluster.json(kind, namespace),
                    due.as_slice(),
                )
                .await
            }
            Step::DeleteSecret { cluster } => {
                let site = named(self.clusters, cluster)?;
                site_access::release(self.hub, site, &vm.namespace, &self.resource).await?;
                self.json(cluster, SECRET)?
                    .delete(&names::shared_secret(&self.resource))
                    .await
            }
        }
    }

    /// The cluster that is not this one.
    fn other(&self, cluster: &str) -> &str {
        let mut all = self.clusters.keys();
        all.find(|other| *other != cluster)
            .map_or("", String::as_str)
    }

    async fn copy(
        &self,
        to: &str,
        need: &Need,
        origin: Option<&str>,
    ) -> Result<(), ReconcileError> {
        let seen = self
            .side(to)
            .and_then(|side| side.needs.get(&need.title())?.present());
        let (from, to) = (
            named(self.clusters, self.other(to))?,
            named(self.clusters, to)?,
        );
        needs::follow(
            from,
            need,
            to,
            seen,
            origin,
            &self.hub.zone,
            protection::copies_all(&self.seen.request),
        )
        .await
    }

    async fn copy_revision(
        &self,
        to: &str,
        original: &str,
        name: &str,
    ) -> Result<(), ReconcileError> {
        let Some(standby) = self.side(to).and_then(|side| side.vm.present()) else {
            return Ok(());
        };
        let mut copy = self
            .json(self.other(to), REVISION)?
            .require(original)
            .await?;
        let owner = json!({
            "apiVersion": VM.api_version, "kind": VM.kind,
            "name": standby["metadata"]["name"], "uid": standby["metadata"]["uid"],
        });
        copy["metadata"] =
            json!({"name": name, "labels": copy["metadata"]["labels"], "ownerReferences": [owner]});
        self.json(to, REVISION)?.create(&copy).await.map(drop)
    }

    /// Does for a deleted or moving DRBDResource what its agent would do in the API.
    async fn release(&self, cluster: &str) -> Result<(), ReconcileError> {
        let Some(seen) = self.side(cluster).and_then(|s| s.resource.present()) else {
            return Ok(());
        };
        let volumes = named(self.clusters, cluster)?.json(PERSISTENT_VOLUME, "");
        for volume in seen.spec.all_volumes() {
            volumes
                .delete(&names::frontend_pv(&self.resource, volume.index))
                .await?;
        }
        let mut metadata = seen.metadata.clone();
        self.resources(cluster)?
            .set_finalizer(&mut metadata, finalizers::DRBD_TEARDOWN, false)
            .await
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
        for anchor in added.chain([
            handover_pod(&self.resource),
            names::anchor_pod(&self.resource),
        ]) {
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
        for (cluster, side) in &self.seen.sides {
            let secrets = self.json(cluster, SECRET)?;
            // If it has appeared since, its creation fails.
            let found = match side.secret.is_absent() {
                true => None,
                false => secrets.get(&name).await?,
            };
            match found {
                Some(found) => {
                    content = content.or(found["data"][SECRET_KEY].as_str().map(str::to_owned))
                }
                // The primary's comes first: its promotion may need it, and the other site may refuse.
                None if *cluster == self.seen.request.spec.source_cluster => {
                    lacking.insert(0, secrets)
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
        let labels = json!({labels::ZONE: self.hub.zone, labels::PROTECTION_REQUEST: self.seen.request.name_any(), labels::NO_BACKUP: "true"});
        let shared = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "labels": labels}, "data": {SECRET_KEY: content}});
        for secrets in lacking {
            secrets.create_new(&shared).await?;
        }
        Ok(())
    }
}
