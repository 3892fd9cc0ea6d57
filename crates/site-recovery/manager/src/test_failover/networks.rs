//! Reads what decides whether test VMs get networks for tests.

use farshore_common::{Cause, Seen};
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::protection::policy::governing;
use farshore_site_recovery_core::test_failover::test_networks::{
    TestNetworks, production_networks,
};
use serde_json::Value;

use crate::hub::Hub;
use crate::needs;

/// Absent if no mapping has a network for tests on this cluster, which is then not asked.
pub(super) async fn observe(
    hub: &Hub,
    zone: &ProtectionZone,
    requests: &[ProtectionRequest],
    cluster: &ClusterClient,
) -> Result<Seen<TestNetworks>, ReconcileError> {
    let policies: Vec<DRBDReplicationPolicy> = hub.objects().list("").await?;
    let mut found = TestNetworks::default();
    for request in requests {
        if let Some(policy) = governing(&policies, zone, request)
            && !policy.spec.network_mappings.is_empty()
        {
            let mappings = policy.spec.network_mappings.clone();
            found.mappings.insert(request.vm(), mappings);
        }
    }
    Ok(on_cluster(found, cluster)
        .await
        .unwrap_or_else(Seen::Unknown))
}

async fn on_cluster(
    mut found: TestNetworks,
    cluster: &ClusterClient,
) -> Result<Seen<TestNetworks>, Cause> {
    let listed = found.listed(&cluster.name);
    if listed.is_empty() {
        return Ok(Seen::Absent);
    }
    let machines = cluster.json(VM, "");
    let used = machines.look_some("", |vm: Value| Some(production_networks(&vm)));
    let used = used.await.known()?.unwrap_or_default();
    found.in_production = used.into_iter().flatten().collect();
    for network in listed {
        match needs::look_at(cluster, &Need::network(&network)).await {
            Seen::Present(_) => {}
            Seen::Absent => drop(found.missing.insert(network)),
            Seen::Unknown(cause) => return Err(cause),
        }
    }
    Ok(Seen::Present(found))
}
