//! Reads what a group needs, in the order that keeps a stale decision from being written: mirrors,
//! then the lock, then the requests.

use farshore_common::Seen;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{ProtectionGroup, names};
use farshore_site_recovery_core::group::hub::Observed;
use futures::future::join_all;
use kube::ResourceExt;

use crate::hub::{Clusters, Hub};
use crate::reads::{failovers, requests};

pub async fn observe(
    hub: &Hub,
    group: ProtectionGroup,
) -> Result<(Observed, Clusters), ReconcileError> {
    let name = group.name_any();
    let zone = hub.read_zone().await?;
    let clusters = hub.clusters(zone.as_ref()).await;
    let mirrors = Vec::from_iter(clusters.values().map(|cluster| hub.mirrors(cluster)));
    let mirrors = join_all(mirrors.iter().map(|mirrors| mirrors.look(&name))).await;
    // If the hub's own site has lost its claim, nothing records where its mirrors are.
    let mirrors = mirrors
        .into_iter()
        .map(|mirror: Seen<ProtectionGroup>| match mirror.present() {
            Some(found) if found.uid() == group.uid() => {
                Seen::Unknown("the cluster is the hub, and is not claimed".into())
            }
            _ => mirror,
        });
    let mirrors = Vec::from_iter(mirrors);
    let other = |other: ProtectionGroup| (other.name_any() != name).then_some(other);
    let seen = Observed {
        mirrors: clusters.keys().cloned().zip(mirrors).collect(),
        lease: hub
            .objects()
            .wake_on(&["/spec/holderIdentity"])
            .get(&names::failover_lock(&name))
            .await?,
        failovers: failovers(hub, &name).await?,
        requests: requests(hub, &group).await?,
        others: hub.objects().unwatched().filter_map("", other).await?,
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
