//! Reads what a group needs, in the order that keeps a stale decision from being written: mirrors,
//! then the lock, then the requests.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::Seen;
use farshore_runtime::controller::ReconcileError;
use farshore_runtime::remote::{LOOK_LIMIT, look};
use farshore_site_recovery_api::zone::ZoneCluster;
use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ReplicationGroupStatus, names,
};
use farshore_site_recovery_core::group::hub::Observed;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client, ResourceExt};

use crate::hub::Hub;
use crate::protection::{Remotes, failovers};

/// Most members whose requests are read one by one; for more, one list costs less.
const FEW: usize = 20;

/// Reads everything about the group of this name; `None` when it is gone.
pub async fn observe(
    hub: &Hub,
    name: &str,
    trouble: Option<String>,
) -> Result<Option<(Observed, Remotes)>, ReconcileError> {
    let Some(group) = hub.read::<ProtectionGroup>(name).await? else {
        return Ok(None);
    };
    let zone = hub.read_zone().await?;
    let clusters = zone.as_ref().map_or(&[][..], |z| &z.spec.clusters);
    let looks = clusters.iter().map(|cluster| mirror(hub, cluster, name));
    let mut mirrors = BTreeMap::new();
    let mut remotes = Remotes::new();
    for (cluster, (mirror, client)) in clusters.iter().zip(futures::future::join_all(looks).await) {
        mirrors.insert(cluster.name.clone(), mirror);
        remotes.extend(client.map(|c| (cluster.name.clone(), c)));
    }

    let lease: Option<Lease> = hub.read(&names::failover_lock(name)).await?;
    let failovers = failovers(hub, name).await?;
    let requests = requests(hub, &group).await?;
    let mut others: Vec<ProtectionGroup> = hub.read_all().await?;
    others.retain(|g| g.name_any() != name);
    let replication: Option<ReplicationGroupStatus> =
        hub.read(&names::replication_status(name)).await?;
    let seen = Observed {
        group,
        zone,
        mirrors,
        lease,
        failovers,
        requests,
        others,
        replication,
        trouble,
    };
    Ok(Some((seen, remotes)))
}

async fn mirror(
    hub: &Hub,
    cluster: &ZoneCluster,
    name: &str,
) -> (Seen<ProtectionGroup>, Option<Client>) {
    let zone = names::zone_namespace(&hub.zone);
    let question = async |client: &Client| {
        let api: Api<ProtectionGroup> = Api::namespaced(client.clone(), &zone);
        look(api.get_opt(name), LOOK_LIMIT).await
    };
    hub.ask(cluster, question).await
}

/// The requests that the members name.
pub async fn requests(
    hub: &Hub,
    group: &ProtectionGroup,
) -> Result<Vec<ProtectionRequest>, ReconcileError> {
    let members = &group.spec.members;
    if members.len() > FEW || members.iter().any(|m| m.vm_ref.is_some()) {
        let names: BTreeSet<_> = members
            .iter()
            .flat_map(|m| &m.protection_request_ref)
            .collect();
        let vms: BTreeSet<_> = members.iter().flat_map(|m| &m.vm_ref).collect();
        let named = |r: ProtectionRequest| {
            (names.contains(&r.name_any()) || vms.contains(&r.vm())).then_some(r)
        };
        return hub.read_some(named).await;
    }
    let mut found = Vec::new();
    for name in members
        .iter()
        .filter_map(|m| m.protection_request_ref.as_ref())
    {
        found.extend(hub.read(name).await?);
    }
    Ok(found)
}
