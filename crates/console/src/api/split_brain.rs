//! What each side of a split brain has written, and the choice of the side to keep.

use farshore_common::object::{items, name, namespace};
use farshore_site_recovery_api::meta::annotations::RESOLVE_SPLIT_BRAIN;
use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::admission;
use futures::future::join_all;
use http::StatusCode;
use kube::ResourceExt;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Call;
use super::endpoints::{Batch, Written, distinct};
use super::workload_cluster::{self, Listed};
use crate::error::{ApiError, Result};
use farshore_workloads::board::split_brain;
use farshore_workloads::response_types;

/// The side to keep. What the other side wrote since the split is discarded.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Resolution {
    /// The cluster whose data is kept.
    keep: String,
    /// Names of ProtectionRequests.
    vms: Vec<String>,
}

response_types! {
    /// What one cluster wrote to the disks of a VM in split brain.
    pub struct SplitWrites {
        /// Name of the ProtectionRequest.
        name: String,
        cluster: String,
        /// The size of the blocks that it changed; null if the console cannot read the cluster.
        bytes: Option<i64>,
    }
}

/// The hub has these amounts only in the text of a condition, so they are read from the clusters.
pub async fn writes(call: Call) -> Result<Vec<SplitWrites>> {
    let (place, zone_name) = (call.namespace(), call.name("zone"));
    let zone: ProtectionZone = call.hub().get(&place, zone_name).await?;
    let mut requests: Vec<ProtectionRequest> = call.hub().list(Some(&place), "").await?;
    requests.retain(|request| split_brain::of(request).is_some());
    if requests.is_empty() {
        return Ok(Vec::new());
    }
    let clusters = &zone.spec.clusters;
    let lists = Vec::from_iter(clusters.iter().map(|cluster| {
        workload_cluster::list(&call, zone_name, &cluster.name, Listed::DrbdResources)
    }));
    let mut all = Vec::new();
    for (cluster, resources) in clusters.iter().zip(join_all(lists).await) {
        let resources = resources.unwrap_or_default();
        for request in &requests {
            let status = request.status.as_ref();
            let wanted = status.and_then(|status| status.drbd_resource_name.as_deref());
            let own = items(&resources).find(|resource| {
                Some(name(resource)) == wanted && namespace(resource) == request.spec.vm_namespace
            });
            all.push(SplitWrites {
                name: request.name_any(),
                cluster: cluster.name.clone(),
                bytes: own.and_then(|resource| resource["status"]["outOfSyncBytes"].as_i64()),
            });
        }
    }
    Ok(all)
}

pub async fn resolve(call: Call, asked: Resolution) -> Result<Batch> {
    distinct("vms", &Vec::from_iter(asked.vms.iter().map(String::as_str)))?;
    let mut all = Batch::new();
    for name in asked.vms {
        let written = choose(&call, &name, &asked.keep).await;
        all.push((name, written));
    }
    Ok(all)
}

/// The patch applies only to the version that was checked: a choice that is left on a healthy VM could decide a later split brain.
async fn choose(call: &Call, name: &str, keep: &str) -> Result<Written> {
    let (hub, namespace) = (call.hub(), call.namespace());
    for _ in 0..3 {
        let request: ProtectionRequest = hub.get(&namespace, name).await?;
        if let Some(why) = admission::split_brain::refusal(&request, keep) {
            return Err(ApiError::conflict(why));
        }
        let metadata = json!({"resourceVersion": request.resource_version(), "annotations": {RESOLVE_SPLIT_BRAIN: keep}});
        let patch = json!({ "metadata": metadata });
        match hub
            .patch::<ProtectionRequest>(&namespace, name, &patch)
            .await
        {
            Err(error) if error.is(StatusCode::CONFLICT) => {}
            written => return Ok(vec![written?]),
        }
    }
    Err(ApiError::conflict(format!(
        "ProtectionRequest {name} keeps changing. Try again."
    )))
}
