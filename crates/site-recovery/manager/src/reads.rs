//! Reads that several reconcilers make. Each takes as long as its group is large, whatever the size of the zone.

use std::collections::BTreeSet;
use std::sync::Arc;

use farshore_common::{Seen, meta};
use farshore_runtime::frame::{ClusterClient, Frame, Index, Objects};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{
    FailoverRequest, GROUP, ProtectionGroup, ProtectionRequest, VERSION, VmRef,
};
use farshore_site_recovery_core::failover::accepted;
use farshore_site_recovery_core::group::hub::contains;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::Value;

use crate::hub::Hub;
use crate::indexes::{FAILOVER_BY_GROUP, GROUP_BY_MEMBER, REQUEST_BY_VM};

/// What a group's reader needs to hear of a member's request.
pub const OF_REQUEST: &[&str] = &[
    "/status/phase",
    "/status/conditions",
    "/spec/sourceCluster",
    "/metadata/deletionTimestamp",
];

/// The FailoverRequests of a group, to be read after its lock. They come from the cache: only this process writes their
/// states. If the lock's holder is not there, they are read live, and it is looked for among all.
pub async fn failovers(
    hub: &Hub,
    group: &str,
    lock: Option<&Lease>,
) -> Result<Vec<FailoverRequest>, ReconcileError> {
    let holder = lock.and_then(|lease| lease.spec.as_ref()?.holder_identity.as_ref());
    let holder = holder.filter(|uid| !uid.is_empty());
    let holds = |f: &FailoverRequest| holder.is_some() && f.metadata.uid.as_ref() == holder;
    let matters = |f| {
        Some(accepted::hold(f).0).filter(|f| f.spec.protection_group_ref.name == group || holds(f))
    };
    let all = |frame: Frame| frame.own(&hub.namespace).wake_on(&["/status/state"]);
    let cached = all(hub.cached()).by(FAILOVER_BY_GROUP, [group]);
    let cached = cached.filter_map("", matters).await?;
    match holder.is_none() || cached.iter().any(holds) {
        true => Ok(cached),
        false => all(hub.live().unwatched()).filter_map("", matters).await,
    }
}

/// The requests that a group's members name, for a reader that these fields wake.
pub async fn requests(
    hub: &Hub,
    group: &ProtectionGroup,
    wake_on: &'static [&'static str],
) -> Result<Vec<Arc<ProtectionRequest>>, ReconcileError> {
    let members = &group.spec.members;
    let names = members.iter().flat_map(|m| &m.protection_request_ref);
    let named = hub.objects::<ProtectionRequest>().wake_on(wake_on).shared();
    let mut found = named.by(Index::NAME, names).list("").await?;
    let vms: BTreeSet<&VmRef> = members.iter().flat_map(|m| &m.vm_ref).collect();
    if !vms.is_empty() {
        found.extend(requests_for(hub, &vms, wake_on).await?);
        found.sort_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
        found.dedup_by(|a, b| a.metadata.name == b.metadata.name);
    }
    Ok(found)
}

/// The requests for these VMs.
pub async fn requests_for(
    hub: &Hub,
    vms: &BTreeSet<&VmRef>,
    wake_on: &'static [&'static str],
) -> Result<Vec<Arc<ProtectionRequest>>, ReconcileError> {
    let all = hub.objects::<ProtectionRequest>().wake_on(wake_on).shared();
    let all = all.by(REQUEST_BY_VM, vms.iter().map(|vm| &vm.name));
    all.filter_map("", |r| vms.contains(&r.vm()).then_some(r))
        .await
}

/// The groups that may have one of these requests as a member.
pub fn groups_near<'a>(
    hub: &Hub,
    requests: impl IntoIterator<Item = &'a ProtectionRequest>,
) -> Objects<Arc<ProtectionGroup>> {
    let names = |r: &'a ProtectionRequest| [meta::name(&r.metadata), &r.spec.vm_name];
    let all = hub.objects::<ProtectionGroup>().unwatched().shared();
    all.by(GROUP_BY_MEMBER, requests.into_iter().flat_map(names))
}

/// The groups that have this request as a member.
pub async fn groups_of(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Vec<Arc<ProtectionGroup>>, ReconcileError> {
    let has_it = |group: Arc<ProtectionGroup>| contains(&group, request).then_some(group);
    groups_near(hub, [request]).filter_map("", has_it).await
}

/// An object of the zone's namespace with its `managedFields`, which caches drop. Null if it is absent.
pub async fn with_owners(hub: &Hub, plural: &str, name: &str) -> Result<Value, ReconcileError> {
    let path = format!(
        "/apis/{GROUP}/{VERSION}/namespaces/{}/{plural}/{name}",
        hub.namespace
    );
    Ok(hub.home().at(&path).await?.unwrap_or_default())
}

/// Whether it is known that no group of this request has turned `nodeFailover` off.
pub async fn allows_node_failover(hub: &Hub, request: &ProtectionRequest) -> bool {
    let all = hub.cached().own::<ProtectionGroup>(&hub.namespace).shared();
    let names = [meta::name(&request.metadata), &request.spec.vm_name];
    let near = all
        .wake_on(&["/spec/nodeFailover"])
        .by(GROUP_BY_MEMBER, names);
    let forbids = |it: Arc<ProtectionGroup>| {
        let settings = it.spec.node_failover.as_ref();
        (settings.is_some_and(|own| !own.enabled) && contains(&it, request)).then_some(())
    };
    let found = near.filter_map("", forbids).await;
    found.is_ok_and(|all| all.is_empty())
}

/// Whether a group with a witness has this request as a member.
pub async fn has_witness(hub: &Hub, request: &ProtectionRequest) -> Result<bool, ReconcileError> {
    let all = hub.cached().own::<ProtectionGroup>(&hub.namespace).shared();
    let names = [meta::name(&request.metadata), &request.spec.vm_name];
    let near = all.wake_on(&["/spec/witness"]).by(GROUP_BY_MEMBER, names);
    let has_it = |it: Arc<ProtectionGroup>| {
        (it.spec.witness.is_some() && contains(&it, request)).then_some(())
    };
    Ok(!near.filter_map("", has_it).await?.is_empty())
}

/// The pods of the zone's node agents.
pub async fn agents(hub: &Hub, cluster: &ClusterClient) -> Seen<Vec<Arc<Pod>>> {
    // The cache looks one label up. For a second one it would parse each pod again.
    let of_zone = |pod: Arc<Pod>| (*pod.labels().get(labels::ZONE)? == *hub.zone).then_some(pod);
    let pods = cluster.objects("").shared();
    pods.look_some(&crate::hub::agent_selector(), of_zone).await
}

/// Whether a mirror on this cluster lists the VM.
pub async fn mirrored(hub: &Hub, cluster: &ClusterClient, vm: &VmRef) -> Seen<bool> {
    let lists = |g: Arc<ProtectionGroup>| g.lists(vm).then_some(());
    let mirrors = hub.mirrors(cluster).unwatched().shared();
    let mirrors = mirrors.by(GROUP_BY_MEMBER, [&vm.name]);
    mirrors
        .look_some(&format!("{}=true", labels::MIRROR), lists)
        .await
        .map(|all| !all.is_empty())
}
