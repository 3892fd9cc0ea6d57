//! Carries out [`farshore_site_recovery_core::migrate::zone`].

use std::collections::BTreeMap;

use farshore_common::converge::{Outcome, Reads};
use farshore_common::kind::CLUSTER_ROLE;
use farshore_common::meta;
use farshore_common::object::name;
use farshore_runtime::converge;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionZone};
use farshore_site_recovery_core::migrate;
use farshore_site_recovery_core::points::record;
use farshore_site_recovery_core::site_access::Access;
use farshore_site_recovery_core::zone::{Claim, Cluster};

use crate::context::Zones;
use crate::wanted::Wanted;
use crate::{Result, probe};

/// Finds the replication network that must stay without effect on a cluster.
pub fn open_claim(zone: &ProtectionZone, cluster: &mut Cluster) {
    let record = &cluster.details.record;
    let network = zone
        .cluster(&cluster.name)
        .and_then(|it| it.replication_network.as_ref());
    // A cluster that is not claimed, or was not read, has no epoch either.
    let is_claimed = cluster.claim().is_some_and(|it| *it != Claim::Free);
    let epoch = if is_claimed { record.epoch } else { 1 };
    cluster.details.inactive_network = network.and_then(|it| {
        migrate::zone::inactive_network(&it.cidr, epoch, record.inactive_network.as_deref())
    });
}

/// Whether the agents may still read every Secret.
async fn is_cluster_wide(site: &ClusterClient, wanted: &Wanted) -> Result<bool> {
    let mut all = wanted.manifests.iter();
    let Some(role) = all.find(|it| it["kind"] == CLUSTER_ROLE.kind && name(it).ends_with("-agent"))
    else {
        return Ok(false);
    };
    let live = site.json(CLUSTER_ROLE, "").get(name(role)).await?;
    Ok(live.is_some_and(|it| migrate::zone::reads_every_secret(&it)))
}

impl Zones {
    /// Gives a site's processes their Roles before the new chart takes their wider permissions away, because the manager that
    /// keeps the Roles may start later, or not at all. If this fails, the site has to keep its chart.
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
