//! Checks for all standbys at once whether their nodes and quotas have room. It reads caches, and the quotas by name.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::Cause;
use farshore_common::storage::Quota;
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_core::kinds::{INSTANCE, QUOTA};
use farshore_site_recovery_core::placement::{Node, Running};
use farshore_site_recovery_core::surroundings::capacity::Demand;
use k8s_openapi::api::core::v1 as core;

use crate::hub::{Clusters, Hub};

/// How long a quota that was read is used.
const QUOTA_VALID: Duration = Duration::from_secs(50);

/// `quotas` gives the names of those in a request's namespace on its standby site.
pub(super) async fn check(
    hub: &Hub,
    clusters: &Clusters,
    requests: &[Arc<ProtectionRequest>],
    quotas: &(dyn Fn(&ProtectionRequest) -> Vec<String> + Sync),
) -> Result<(), Cause> {
    let mut running = Vec::new();
    for cluster in clusters.values() {
        let instances = cluster.view::<Running>(INSTANCE, "").shared();
        if !instances.is_cached() {
            return Ok(());
        }
        running.push((
            cluster.clone(),
            instances.list("").await.map_err(|it| it.0)?,
        ));
    }
    if running.len() != 2 {
        return Ok(());
    }
    for site in 0..2 {
        let ((cluster, here), (_, there)) = (&running[site], &running[1 - site]);
        let mut own = requests.to_vec();
        own.retain(|it| it.spec.source_cluster != cluster.name);
        if own.is_empty() {
            continue;
        }
        let (mut standbys, mut limits) = (BTreeMap::new(), BTreeMap::<String, Vec<_>>::new());
        for request in &own {
            let node = request
                .status
                .as_ref()
                .and_then(|it| it.nodes.get(&cluster.name));
            standbys.extend(node.map(|node| (request.vm(), node.as_str())));
            let (namespace, names) = (&request.spec.vm_namespace, quotas(request));
            if names.is_empty() || limits.contains_key(namespace) {
                continue;
            }
            let all = cluster.view::<Quota>(QUOTA, namespace).max_age(QUOTA_VALID);
            for name in names {
                let found = all.look(&name).await.known()?;
                limits.entry(namespace.clone()).or_default().extend(found);
            }
        }
        let nodes = nodes(cluster).await?;
        let mut short =
            Demand::new(&standbys, here, there).shortages(&cluster.name, &nodes, &limits);
        for request in &own {
            let found = short.remove(&request.vm()).unwrap_or_default();
            super::record(hub, request, |checks| checks.shortages = Some(found));
        }
    }
    Ok(())
}

async fn nodes(cluster: &ClusterClient) -> Result<Vec<Node>, Cause> {
    let all = cluster.objects::<core::Node>("");
    let all = all.shared().list("").await.map_err(|it| it.0)?;
    Ok(all.iter().map(|it| Node::of(it)).collect())
}
