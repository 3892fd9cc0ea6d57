//! Writes DRBDResources in [the form that their site reads](farshore_site_recovery_core::migrate::resource), and converts
//! them when the site is upgraded.

use std::time::Duration;

use farshore_common::{Seen, meta, migrate};
use farshore_runtime::frame::{ClusterClient, lock};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::{DRBDResource, GROUP, VERSION};
use farshore_site_recovery_core::kinds::DRBD_RESOURCE;
use farshore_site_recovery_core::migrate::resource;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::hub::Hub;
use crate::reads;
use crate::resources::{self, Listed};

/// The shortest and the longest time between two looks for resources to convert.
const REST: Duration = Duration::from_secs(5);
const LONGEST_REST: Duration = Duration::from_secs(60);

/// A site that cannot be read counts as an old one, whose form every release reads. There is no downgrade.
async fn is_upgraded(hub: &Hub, site: &ClusterClient) -> bool {
    if lock(&hub.upgraded_sites).contains(&site.name) {
        return true;
    }
    let site = site.unwatched();
    let leases = site.cached().objects(WORKLOAD_NAMESPACE).shared();
    // The agents come from the cache, so that waiting for them costs no request.
    let Seen::Present(agents) = reads::agents(hub, &site.cached()).await else {
        return false;
    };
    if agents.is_empty() {
        return false;
    }
    let leases = leases.list("").await.unwrap_or_default();
    if !resource::is_upgraded(&agents, &leases) {
        return false;
    }
    let pods = site.live().objects(WORKLOAD_NAMESPACE).shared();
    if !resource::is_upgraded(&pods.list("").await.unwrap_or_default(), &leases) {
        return false;
    }
    lock(&hub.upgraded_sites).insert(site.name.clone());
    true
}

/// Comes before the creation of a resource.
pub(crate) async fn prepare(hub: &Hub, site: &ClusterClient, new: &mut DRBDResource) {
    resource::prepare(new, Box::pin(is_upgraded(hub, site)).await);
}

/// Sends a merge patch of a resource.
pub(crate) async fn merge(
    site: &ClusterClient,
    namespace: &str,
    name: &str,
    patch: &Value,
) -> Result<(), ReconcileError> {
    let all = site.objects::<DRBDResource>(namespace);
    if !resource::changes_a_record(patch) {
        return all.merge(name, patch).await;
    }
    let cached = site.cached().unwatched().json(DRBD_RESOURCE, namespace);
    if cached
        .get(name)
        .await?
        .is_some_and(|it| resource::is_converted(&it))
    {
        return all.merge(name, patch).await;
    }
    let live = site.live().unwatched().objects::<DRBDResource>(namespace);
    let live = live.require(name).await?;
    let mut patch = resource::for_site(&live, patch.clone());
    if patch["metadata"]["resourceVersion"].is_null() {
        patch["metadata"]["resourceVersion"] = json!(live.metadata.resource_version);
    }
    all.merge(name, &patch).await
}

/// Never ends.
pub(crate) async fn follow(hub: &Hub) {
    loop {
        sleep(REST).await;
        let (frame, changed) = hub.following("conversion of DRBDResources");
        let hub = &hub.with(|_| {
            frame
                .with_manager(migrate::MANAGER)
                .cached()
                .needing_only("")
        });
        let (zone, mut is_done) = (hub.read_zone().await.unwrap_or_default(), true);
        for site in hub.clusters(zone.as_ref()).await.values() {
            // The zone reports a site that cannot be read.
            is_done &= convert(hub, site).await.unwrap_or(true);
        }
        if is_done {
            timeout(LONGEST_REST, changed).await.unwrap_or_default();
        }
    }
}

/// Returns whether all resources of the site were converted already.
async fn convert(hub: &Hub, site: &ClusterClient) -> Result<bool, ReconcileError> {
    let path = |it: Listed| {
        let (namespace, name) = meta::namespace_and_name(&it.resource.metadata);
        let is_due =
            it.resource.spec.zone == hub.zone && !resource::is_converted(&it.resource.metadata);
        is_due.then(|| (namespace.to_owned(), name.to_owned()))
    };
    let all = resources::listed(site).wake_on(&["/metadata/uid"]);
    let due = all.filter_map("", path).await?;
    if due.is_empty() {
        return Ok(true);
    }
    if !is_upgraded(hub, site).await {
        return Ok(false);
    }
    for (namespace, name) in due {
        // Each write here would be a conflict for the failover.
        if hub.is_failing_over() {
            return Ok(false);
        }
        let path = format!("/apis/{GROUP}/{VERSION}/namespaces/{namespace}/drbdresources/{name}");
        let (stored, all) = (site.at(&path).await?, site.json(DRBD_RESOURCE, &namespace));
        if let Some(patch) = stored.as_ref().and_then(resource::conversion)
            && let Err(error) = all.merge(&name, &patch).await
            && !error.is_conflict()
        {
            tracing::warn!(cluster = site.name, namespace, name, %error, "cannot remove the annotations that a DRBDResource no longer needs; retrying");
        }
    }
    Ok(false)
}
