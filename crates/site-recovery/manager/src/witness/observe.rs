//! Reads a group for its witness, from the caches. Only whether a site is reachable is read live.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{Seen, meta};
use farshore_runtime::frame::{ClusterClient, Index, Objects};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::zone::ZoneCluster;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, ProtectionZone, names};
use farshore_site_recovery_core::failover::resolve_members;
use farshore_site_recovery_core::witness::{Observed, Site, Which};
use futures::future::{join_all, maybe_done};
use k8s_openapi::api::core::v1::Node;
use tokio::time::timeout;

use crate::hub::Hub;
use crate::indexes::RESOURCE_BY_VM;
use crate::reads;

/// DRBDResources by the group of their order.
const BY_GROUP: Index = Index::of(&["/spec/witness/group"]);
/// DRBDResources by the mode of their order.
const BY_MODE: Index = Index::of(&["/spec/witness/mode"]);
/// How long suspended guests wait for a read of their standby's site.
const STANDBY_TIMEOUT: Duration = Duration::from_millis(500);

const OF_REQUEST: &[&str] = &[
    "/metadata/annotations",
    "/metadata/deletionTimestamp",
    "/spec",
    "/status/phase",
    "/status/conditions",
];
const OF_NODE: &[&str] = &["/spec", "/status/conditions"];

pub async fn observe(
    hub: &Hub,
    zone: &ProtectionZone,
    name: &str,
) -> Result<Observed, ReconcileError> {
    let groups = hub.objects::<ProtectionGroup>().shared();
    let group = groups.get(name).await?;
    let leases = hub.objects().wake_on(&["/spec/holderIdentity"]);
    let lease = leases.get(&names::failover_lock(name)).await?;
    let mut seen = Observed {
        name: name.into(),
        namespace: hub.namespace.clone(),
        failovers: reads::failovers(hub, name, lease.as_ref()).await?,
        members: Vec::new(),
        sites: BTreeMap::new(),
        group,
        lease,
    };
    if let Some(group) = &seen.group {
        let requests = reads::requests(hub, group, OF_REQUEST).await?;
        seen.members = resolve_members(group, &requests).0;
    }
    let mut clusters = Vec::from_iter(&zone.spec.clusters);
    clusters.sort_by_key(|it| seen.primary_of_open_term() != Some(&it.name));
    if let [first, second] = clusters[..] {
        let sites = both(hub, zone, &seen, first, second).await;
        seen.sites = [first, second]
            .map(|it| it.name.clone())
            .into_iter()
            .zip(sites)
            .collect();
    }
    Ok(seen)
}

/// In an open term, the first is the primary.
async fn both(
    hub: &Hub,
    zone: &ProtectionZone,
    seen: &Observed,
    first: &ZoneCluster,
    second: &ZoneCluster,
) -> [Site; 2] {
    let mut standby = pin!(maybe_done(site(hub, zone, seen, second)));
    let mut primary = pin!(site(hub, zone, seen, first));
    let mut primary = tokio::select! {
        biased;
        site = &mut primary => site,
        () = &mut standby => primary.await,
    };
    let is_open = seen.primary_of_open_term().is_some();
    match primary.has_suspended() {
        true => drop(timeout(STANDBY_TIMEOUT, &mut standby).await),
        false => (&mut standby).await,
    }
    let standby = standby.take_output();
    let standby = standby.unwrap_or_else(|| Site::unknown("it has not responded yet"));
    // A cache shows a lost site as it was, until its watch is overdue.
    if is_open
        && (primary.has_suspended() || standby.has_disconnected())
        && primary.resources.unknown().is_none()
        && let Err(cause) = hub.cluster(zone, first).await.at("/version").await
    {
        primary = Site::unknown(cause);
    }
    [primary, standby]
}

/// Asks a site of the open term live, and makes it unknown if that fails. One with suspended guests has just been asked.
pub async fn has_lost(hub: &Hub, zone: &ProtectionZone, seen: &mut Observed, which: Which) -> bool {
    let is_primary = which == Which::Primary;
    let mut clusters = zone.spec.clusters.iter();
    let primary = seen.primary_of_open_term();
    let Some(cluster) = clusters.find(|it| (primary == Some(it.name.as_str())) == is_primary)
    else {
        return false;
    };
    let Some(site) = seen.sites.get_mut(&cluster.name) else {
        return false;
    };
    if site.resources.unknown().is_some() || is_primary && site.has_suspended() {
        return false;
    }
    let Err(cause) = hub.cluster(zone, cluster).await.at("/version").await else {
        return false;
    };
    *site = Site::unknown(cause);
    true
}

fn resources(cluster: &ClusterClient) -> Objects<Arc<DRBDResource>> {
    cluster.objects::<DRBDResource>("").shared()
}

fn is_ours(hub: &Hub, resource: &DRBDResource) -> bool {
    meta::label(&resource.metadata, labels::ZONE) == hub.zone
}

async fn site(hub: &Hub, zone: &ProtectionZone, seen: &Observed, cluster: &ZoneCluster) -> Site {
    let cluster = hub.cluster(zone, cluster).await;
    let ours = |it: Arc<DRBDResource>| is_ours(hub, &it).then(|| (it.vm(), it));
    let ordered = resources(&cluster).by(BY_GROUP, [&seen.name]);
    let places = seen
        .members
        .iter()
        .map(|it| it.vm())
        .map(|vm| (vm.namespace, vm.name));
    let members = resources(&cluster).by_each(RESOURCE_BY_VM, places);
    let mut all = BTreeMap::new();
    for selected in [ordered, members] {
        match selected.look_some("", ours).await.known() {
            Ok(found) => all.extend(found.into_iter().flatten()),
            Err(cause) => return Site::unknown(cause),
        }
    }
    let names = BTreeSet::from_iter(all.values().filter_map(|it| it.spec.node_name.clone()));
    let nodes = cluster.objects::<Node>("").wake_on(OF_NODE).shared();
    let found = join_all(names.iter().map(|name| nodes.look(name))).await;
    let read = |(name, node): (String, Seen<Arc<Node>>)| Some((name, node.known().ok()?));
    Site {
        nodes: names.into_iter().zip(found).filter_map(read).collect(),
        resources: Seen::Present(all),
        is_hub: hub.mirror_namespace(&cluster.name) != hub.namespace,
    }
}

/// The groups whose orders keep quorum on. One of them may have been deleted while no manager ran.
pub async fn groups_with_orders(hub: &Hub, cluster: &ClusterClient) -> Vec<String> {
    let open = resources(cluster)
        .wake_on(&["/spec/witness"])
        .by(BY_MODE, ["Enforce"]);
    // A zone without a witness must not pay for this with lists.
    if !open.is_cached() {
        return Vec::new();
    }
    let group = |it: Arc<DRBDResource>| {
        let order = it.spec.witness.as_ref().filter(|_| is_ours(hub, &it))?;
        Some(order.group.clone())
    };
    open.filter_map("", group).await.unwrap_or_default()
}
