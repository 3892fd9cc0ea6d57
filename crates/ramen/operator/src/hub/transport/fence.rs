//! NetworkFences. Their ManifestWorks are named after the fenced cluster, and are the record of what was sent.

use farshore_common::object::{is_deleted, name};
use farshore_common::{Cause, Seen};
use farshore_ramen_api::meta::annotations::DR_CLUSTER;
use farshore_ramen_api::meta::labels::CREATED_BY_RAMEN;
use farshore_ramen_core::fence::{self, Sent};
use farshore_ramen_core::kinds::{MANIFEST_WORK, NETWORK_FENCE};
use serde_json::{Value, json};

use super::{ClusterLink, RemoteObject, Transport, direct, ocm};
use crate::{ReconcileError, Result};

impl ClusterLink<'_> {
    fn fence_work_name(&self, fenced: &str, fence: &Value) -> Result<String> {
        fence::work_name(fenced, self.cluster, fence).ok_or_else(|| {
            ReconcileError::new(format!("NetworkFence {} is not for {fenced}", name(fence)))
        })
    }

    /// The NetworkFences for cluster `fenced` that were sent to this one.
    pub async fn fences(&self, fenced: &str) -> Result<Vec<Sent>, Cause> {
        if self.transport == Transport::Ocm {
            let of_work = |work: Value| {
                let mut manifest = work.pointer("/spec/workload/manifests/0")?.clone();
                let own = fence::work_name(fenced, self.cluster, &manifest)?;
                manifest["metadata"]["deletionTimestamp"] =
                    work["metadata"]["deletionTimestamp"].clone();
                (own == name(&work)).then(|| Sent {
                    manifest,
                    refusal: ocm::refusal(&work),
                })
            };
            return Ok(ocm::works(self).filter_map("app=NF", of_work).await?);
        }
        let fences = direct::objects(self, &RemoteObject::class(NETWORK_FENCE, "")).await;
        match fences.look_if_served("").await {
            Seen::Present(all) => Ok(all
                .into_iter()
                .filter(|manifest| fence::is_for(fenced, manifest))
                .map(|manifest| Sent {
                    manifest,
                    refusal: None,
                })
                .collect()),
            Seen::Absent => Err("it lacks csi-addons' CRD NetworkFence".into()),
            Seen::Unknown(why) => Err(why),
        }
    }

    /// Has a NetworkFence for cluster `fenced` made or changed.
    pub async fn send_fence(&self, fenced: &str, fence: &Value) -> Result<()> {
        let object = RemoteObject::class(NETWORK_FENCE, name(fence));
        if self.transport == Transport::Direct {
            return self.send(&object, fence.clone()).await.map(drop);
        }
        self.may_write().await?;
        let (works, own) = (ocm::works(self), self.fence_work_name(fenced, fence)?);
        let spec = json!({"workload": {"manifests": [object.address(fence.clone())]}});
        let Some(work) = works.get(&own).await? else {
            let labels = json!({"app": "NF", CREATED_BY_RAMEN: "true"});
            let metadata =
                json!({"name": own, "labels": labels, "annotations": {DR_CLUSTER: fenced}});
            let work = json!({"apiVersion": MANIFEST_WORK.api_version, "kind": MANIFEST_WORK.kind, "metadata": metadata, "spec": spec});
            return works.create(&work).await.map(drop);
        };
        if is_deleted(&work) || name(&work["spec"]["workload"]["manifests"][0]) != name(fence) {
            return Err(ReconcileError::new(format!(
                "ManifestWork {}/{own} is being deleted or carries another object",
                self.cluster
            )));
        }
        let metadata = json!({"resourceVersion": work["metadata"]["resourceVersion"], "labels": {"app": "NF"}});
        works
            .merge(&own, &json!({"metadata": metadata, "spec": spec}))
            .await
    }

    /// Has it deleted. Its view goes first, since only what was sent is found again.
    pub async fn withdraw_fence(&self, fenced: &str, fence: &Value) -> Result<()> {
        let object = RemoteObject::class(NETWORK_FENCE, name(fence));
        self.forget(&object).await?;
        match self.transport {
            Transport::Ocm => {
                self.may_write().await?;
                let own = self.fence_work_name(fenced, fence)?;
                ocm::works(self).delete(&own).await
            }
            Transport::Direct => self.withdraw(&object).await,
        }
    }
}
