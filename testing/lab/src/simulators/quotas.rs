//! The quota controller. The API server enforces a ResourceQuota only once it has a status.

use std::sync::Arc;
use std::time::Duration;

use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::json;

use super::{Requeue, Sim, drive};

const RECOUNT: Duration = Duration::from_secs(2);

/// Starts the controller.
pub fn start(sim: &Arc<Sim>) {
    drive(sim, sim.controller("ResourceQuota"), count);
}

async fn count(sim: Arc<Sim>, quota: Arc<DynamicObject>) -> Requeue {
    let pods = sim.beside(&quota, "Pod").list("").await?;
    let claims = sim.beside(&quota, "PersistentVolumeClaim").list("").await?;
    let status = farshore_apiserver::quota_status(&quota.data, &pods, &claims);
    if quota.data["status"] != status {
        let mut counted = json!(*quota);
        counted["status"] = status;
        let namespace = quota.namespace().unwrap_or_default();
        let quotas = sim.objects("ResourceQuota", &namespace);
        quotas.replace_status(&counted).await?;
    }
    Ok(Some(RECOUNT))
}
