//! Reads that several reconcilers make.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::Seen;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{components, labels};
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, VmRef,
};
use farshore_site_recovery_core::failover::accepted;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::hub::Hub;

/// Most members whose requests are read one by one; for more, one list costs less.
pub const FEW: usize = 20;

/// Shortest time between two reports that each read all members of a group. They must not hold up its failover.
pub fn report_interval(members: usize) -> Duration {
    Duration::from_millis(5 * members as u64)
}

/// The FailoverRequests of a group.
pub async fn failovers(hub: &Hub, group: &str) -> Result<Vec<FailoverRequest>, ReconcileError> {
    let all = hub.objects().wake_on(&["/status/state"]);
    all.subscribe("/spec/protectionGroupRef/name", group);
    let of_group =
        |f| Some(accepted::hold(f).0).filter(|f| f.spec.protection_group_ref.name == group);
    all.unwatched().filter_map("", of_group).await
}

/// The requests that a group's members name.
pub async fn requests(
    hub: &Hub,
    group: &ProtectionGroup,
) -> Result<Vec<ProtectionRequest>, ReconcileError> {
    let fields = &[
        "/status/phase",
        "/status/conditions",
        "/spec/sourceCluster",
        "/metadata/deletionTimestamp",
    ];
    requests_waking_on(hub, group, fields).await
}

/// The same, for a reader that these fields wake.
pub async fn requests_waking_on(
    hub: &Hub,
    group: &ProtectionGroup,
    fields: &'static [&'static str],
) -> Result<Vec<ProtectionRequest>, ReconcileError> {
    let all = hub.objects().wake_on(fields);
    let members = &group.spec.members;
    let names = members.iter().flat_map(|m| &m.protection_request_ref);
    let vms: BTreeSet<&VmRef> = members.iter().flat_map(|m| &m.vm_ref).collect();
    if members.len() <= FEW && vms.is_empty() {
        let mut found = Vec::new();
        for name in names {
            found.extend(all.get(name).await?);
        }
        return Ok(found);
    }
    let names: BTreeSet<&String> = names.collect();
    names
        .iter()
        .for_each(|name| all.subscribe("/metadata/name", name));
    vms.iter()
        .for_each(|vm| all.subscribe("/spec/vmName", &vm.name));
    let named = |r: ProtectionRequest| {
        (names.contains(&r.name_any()) || vms.contains(&r.vm())).then_some(r)
    };
    all.unwatched().filter_map("", named).await
}

/// The pods of the zone's node agents.
pub async fn agents(hub: &Hub, cluster: &ClusterClient) -> Seen<Vec<Pod>> {
    let selector = format!(
        "{}={},{}",
        labels::COMPONENT,
        components::DRBD_NODE_AGENT,
        hub.selector()
    );
    cluster.objects("").look_all(&selector).await
}

/// The VM of a resource.
pub fn vm_of(resource: &DRBDResource) -> VmRef {
    VmRef {
        namespace: resource.namespace().unwrap_or_default(),
        name: resource.spec.vm_ref.name.clone(),
    }
}
