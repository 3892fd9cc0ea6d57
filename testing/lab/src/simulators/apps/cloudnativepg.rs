//! How CloudNativePG starts and stops a Cluster of one instance, after its `pkg/reconciler/hibernation` and
//! `internal/controller/cluster_controller.go`. Hibernation begins only when a Cluster is healthy, so a restored one,
//! which has no status, starts in spite of that annotation.

use std::sync::Arc;

use kube::api::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};

use super::database::{operate, start};
use crate::objects::{Objects, condition, name_of, namespace_of};
use crate::simulators::{Sim, SimError};

/// The Clusters of a namespace; `""` is all.
pub fn clusters(sim: &Sim, namespace: &str) -> Objects {
    let kind = GroupVersionKind::gvk("postgresql.cnpg.io", "v1", "Cluster");
    Objects::of(&sim.client, ApiResource::from_gvk(&kind), namespace)
}

/// Installs the kind on a cluster, and runs its operator. Pod and claim are called `<name>-1`.
pub async fn install(sim: &Arc<Sim>) -> Result<(), SimError> {
    let all = clusters(sim, "");
    operate(sim, all, |sim, it| Box::pin(reconcile(sim, it))).await
}

async fn reconcile(sim: &Sim, cluster: &Value) -> Result<(), SimError> {
    let (annotations, namespace) = (&cluster["metadata"]["annotations"], namespace_of(cluster));
    if annotations["cnpg.io/reconciliationLoop"] == "disabled" {
        return Ok(());
    }
    let name = format!("{}-1", name_of(cluster));
    let pods = Objects::new(&sim.client, "Pod", namespace);
    let pod = pods.list(&format!("database={name}")).await?.pop();
    let is_healthy = (pod.as_ref()).is_some_and(|it| condition(it, "Ready")["status"] == "True");
    let hibernated = cluster["status"]["hibernated"] == true;
    let hibernates = annotations["cnpg.io/hibernation"] == "on" && (is_healthy || hibernated);
    if hibernates != hibernated {
        clusters(sim, namespace)
            .patch_status(cluster, json!({ "hibernated": hibernates }))
            .await?;
    }
    match (pod.is_some(), hibernates) {
        (true, true) => Ok(pods.delete(&name).await?),
        (false, false) => start(sim, cluster, &name).await,
        _ => Ok(()),
    }
}
