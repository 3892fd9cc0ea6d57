//! Up to release 0.3.0, a site's processes had their permissions in all namespaces. They get their
//! [Roles](farshore_site_recovery_core::site_access) before the new chart takes those away, because the manager that keeps
//! the Roles may start later, or not at all.

use std::collections::BTreeMap;

use farshore_common::converge::{Outcome, Reads};
use farshore_common::kind::CLUSTER_ROLE;
use farshore_common::meta;
use farshore_common::object::{items, name};
use farshore_runtime::converge;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionZone};
use farshore_site_recovery_core::points::record;
use farshore_site_recovery_core::site_access::Access;

use crate::context::Zones;
use crate::wanted::Wanted;
use crate::{Result, probe};

/// Whether the agents may still read every Secret.
async fn is_cluster_wide(site: &ClusterClient, wanted: &Wanted) -> Result<bool> {
    let mut all = wanted.manifests.iter();
    let Some(role) = all.find(|it| it["kind"] == CLUSTER_ROLE.kind && name(it).ends_with("-agent"))
    else {
        return Ok(false);
    };
    let live = site.json(CLUSTER_ROLE, "").get(name(role)).await?;
    let live = live.unwrap_or_default();
    let mut resources = items(&live["rules"]).flat_map(|rule| items(&rule["resources"]));
    Ok(resources.any(|it| it == "secrets"))
}

impl Zones {
    /// If this fails, the site has to keep its old chart.
    pub(crate) async fn migrate_access(
        &self,
        site: &ClusterClient,
        zone: &ProtectionZone,
        wanted: &Wanted,
    ) -> Result<()> {
        if !is_cluster_wide(site, wanted).await? {
            return Ok(());
        }
        let (home, zone) = meta::namespace_and_name(&zone.metadata);
        let policies = self.own::<DRBDReplicationPolicy>(home).list("").await?;
        let mut namespaces = BTreeMap::from([(record::NAMESPACE.to_owned(), Vec::new())]);
        for (namespace, resource) in probe::replicas(site, zone).await? {
            namespaces.entry(namespace).or_default().push(resource);
        }
        let objects = |kind, namespace: &str| site.live().json(kind, namespace);
        for (namespace, resources) in &namespaces {
            let access = Access::new(zone, namespace, resources, &policies);
            let grant = |reads: &Reads| access.grant(reads, Vec::new);
            if let Outcome::Waiting(why) | Outcome::Failed(why) =
                converge::run(&objects, grant).await?
            {
                return Err(ReconcileError::new(why));
            }
        }
        Ok(())
    }
}
