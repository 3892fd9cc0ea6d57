//! Reads what a group needs, in the order that keeps a stale decision from being written: mirrors,
//! then the lock, then the requests.

use farshore_common::Seen;
use farshore_runtime::frame::{Evidence, Frame};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{ProtectionGroup, names};
use farshore_site_recovery_core::group::hub::Observed;
use futures::future::join_all;
use kube::ResourceExt;

use crate::hub::{Clusters, Hub};
use crate::reads::{OF_REQUEST, failovers, groups_near, requests};

pub const LOCK: Evidence = Evidence::numbered(0);

/// The mirror on one of the two clusters.
pub fn mirror_on(clusters: &Clusters, cluster: &str) -> Evidence {
    let is_first = clusters.keys().next().is_some_and(|first| first == cluster);
    Evidence::numbered(1 + u32::from(is_first))
}

pub async fn observe(
    hub: &Hub,
    group: ProtectionGroup,
) -> Result<(Observed, Clusters), ReconcileError> {
    let name = group.name_any();
    let zone = hub.read_zone().await?;
    let clusters = hub.clusters(zone.as_ref()).await;
    let mirrors = Vec::from_iter(clusters.values().map(|cluster| {
        cluster
            .objects::<ProtectionGroup>(&hub.mirror_namespace(&cluster.name))
            .evidence(mirror_on(&clusters, &cluster.name))
    }));
    let mirrors = join_all(mirrors.iter().map(|mirrors| mirrors.look(&name))).await;
    // If the hub's own site has lost its claim, nothing records where its mirrors are.
    let mirrors = Vec::from_iter(mirrors.into_iter().map(|mirror: Seen<ProtectionGroup>| {
        match mirror.present() {
            Some(found) if found.uid() == group.uid() => {
                Seen::Unknown("the cluster is the hub, and is not claimed".into())
            }
            _ => mirror,
        }
    }));
    let leases = hub.objects().wake_on(&["/spec/holderIdentity"]);
    let leases = leases.evidence(LOCK);
    let lease = leases.get(&names::failover_lock(&name)).await?;
    let failovers = failovers(hub, &name, lease.as_ref()).await?;
    let requests = requests(hub, &group, OF_REQUEST).await?;
    // Only an older group can take a member, and the cache has every group that is older than this one.
    let near = groups_near(&hub.with(Frame::cached), requests.iter().map(|r| &**r));
    let others = near.filter_map("", |other| (other.name_any() != name).then_some(other));
    let [forecast, away_forecast] = crate::failover::forecast::of_group(
        hub,
        &group,
        zone.as_ref(),
        lease.as_ref(),
        &failovers,
        &requests,
    )
    .await?;
    let seen = Observed {
        forecast,
        away_forecast,
        mirrors: clusters.keys().cloned().zip(mirrors).collect(),
        others: others.await?,
        lease,
        failovers,
        requests,
        replication: hub
            .objects()
            .wake_on(&["/spec", "/status/rpoStatus"])
            .get(&names::replication_status(&name))
            .await?,
        trouble: hub.failed_steps().map(Into::into),
        group,
        zone,
    };
    Ok((seen, clusters))
}
