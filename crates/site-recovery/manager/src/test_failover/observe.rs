//! Reads what a test needs. What it has created is read before the DRBDResources: see `core::test_failover::Target`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::kind::{PERSISTENT_VOLUME, SERVICE};
use farshore_common::object::text;
use farshore_common::{Cause, Seen};
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_api::{ProtectionRequest, TestFailover, VmRef};
use farshore_site_recovery_core::kinds::{SNAPSHOT_CLASS, VM};
use farshore_site_recovery_core::protection::copies_all;
use farshore_site_recovery_core::test_failover::objects::{
    CLAIM, CONTENT, KINDS, NAMESPACE, POLICY, SNAPSHOT, TestObjects, selector, volume_to_check,
};
use farshore_site_recovery_core::test_failover::{Observed, Target, target};
use futures::future::join_all;
use kube::ResourceExt;
use serde_json::Value;

use super::networks;
use crate::hub::Hub;
use crate::point_reads;
use crate::reads::{OF_REQUEST, failovers, requests};
use crate::resources::{self, Listed};

/// Also returns the test's cluster, if the zone has it.
pub(super) async fn observe(
    hub: &Hub,
    test: TestFailover,
) -> Result<(Observed, Option<ClusterClient>), ReconcileError> {
    let zone = hub.read_zone().await?;
    let named = &test.spec.protection_group_ref.name;
    let group = hub.objects().get(named).await?;
    let mut seen = Observed {
        requests: match &group {
            Some(group) => {
                let all = requests(hub, group, OF_REQUEST).await?;
                all.into_iter().map(Arc::unwrap_or_clone).collect()
            }
            None => vec![],
        },
        failovers: failovers(hub, named, None).await?,
        target: Target::unknown("it was not read"),
        trouble: hub.failed_steps().map(Into::into),
        test,
        zone,
        group,
    };
    let name = target(&seen);
    let Some((zone, cluster)) = seen.zone.iter().find_map(|z| Some((z, z.cluster(name)?))) else {
        return Ok((seen, None));
    };
    let cluster = hub.cluster(zone, cluster).await;
    seen.target = read_target(
        &cluster,
        &selector(&hub.zone, &seen.test.name_any()),
        &seen.requests,
    )
    .await;
    if let Some(name) = seen
        .test
        .point()
        .filter(|_| seen.target.made.present().is_some())
    {
        let group = &seen.test.spec.protection_group_ref.name;
        let peer = match zone
            .cluster_names()
            .into_iter()
            .find(|it| *it != target(&seen))
            .and_then(|it| zone.cluster(it))
        {
            Some(other) => Some(hub.cluster(zone, other).await),
            None => None,
        };
        let mut point = point_reads::contents(&cluster, group, name).await;
        if let (Seen::Present(point), Some(all)) = (&mut point, seen.target.resources.present()) {
            // A claim that cannot be read only keeps the point from being marked as verified.
            point_reads::identify_disks(
                &cluster,
                peer.as_ref(),
                &Vec::from_iter(all.values()),
                name,
                point,
            )
            .await
            .unwrap_or_default();
        }
        seen.target.rewind_to(name, point);
    }
    let phase = seen.test.status.as_ref().and_then(|s| s.phase);
    if let Some(made) = seen.target.made.present() {
        if made.of(NAMESPACE).next().is_none() {
            seen.target.namespace_labels = namespace_labels(&cluster, &seen.requests).await;
        }
        let has_ended = matches!(
            phase,
            Some(TestPhase::CleaningUp | TestPhase::Completed | TestPhase::Failed)
        );
        if !has_ended && made.of(VM).count() < seen.requests.len() {
            seen.target.test_networks =
                networks::observe(hub, zone, &seen.requests, &cluster).await?;
        }
        if phase == Some(TestPhase::Provisioning) {
            let mut namespaces = BTreeSet::new();
            for request in &seen.requests {
                if copies_all(request) {
                    namespaces.insert(request.spec.vm_namespace.clone());
                }
            }
            match network(&cluster, &namespaces).await {
                Ok(all) => seen.target.network = all,
                Err(cause) => seen.target.vms = Seen::Unknown(cause),
            }
        }
        if matches!(phase, None | Some(TestPhase::Pending)) {
            let group = &seen.test.spec.protection_group_ref.name;
            seen.target.mirror = hub.mirrors(&cluster).look(group).await;
        }
    }
    read_volumes(&cluster, &mut seen.target).await;
    Ok((seen, Some(cluster)))
}

/// The cleanup must know of each whether it is the test's own, so nothing is deleted while one cannot be read.
async fn read_volumes(cluster: &ClusterClient, target: &mut Target) {
    let Some(made) = target.made.present() else {
        return;
    };
    let names = Vec::from_iter(made.of(CLAIM).filter_map(volume_to_check).map(String::from));
    let volumes = cluster.json(PERSISTENT_VOLUME, "");
    for name in names {
        match volumes.look_metadata(&name).await {
            Seen::Present(volume) => {
                target.volumes.insert(name, volume);
            }
            Seen::Absent => {}
            Seen::Unknown(cause) => target.made = Seen::Unknown(cause),
        }
    }
}

async fn read_target(
    cluster: &ClusterClient,
    selector: &str,
    requests: &[ProtectionRequest],
) -> Target {
    let made = created(cluster, selector).await;
    if let Some(cause) = made.unknown() {
        return Target::unknown(cause);
    }
    let own = made.present().map(|all| Vec::from_iter(all.of(SNAPSHOT)));
    let contents = contents(cluster, own.unwrap_or_default()).await;
    let (classes, snapshots, nodes) = (
        cluster.objects(""),
        cluster.json(SNAPSHOT_CLASS, ""),
        cluster.objects(""),
    );
    let (storage_classes, snapshot_classes, nodes) = futures::join!(
        classes.look_all(""),
        snapshots.look_if_served(""),
        nodes.look_all("")
    );
    let members: Vec<VmRef> = requests.iter().map(ProtectionRequest::vm).collect();
    let of_member = |Listed { resource, .. }| {
        let vm = resource.vm();
        members
            .contains(&vm)
            .then(|| (vm, Arc::unwrap_or_clone(resource)))
    };
    Target {
        made,
        contents,
        volumes: BTreeMap::new(),
        resources: resources::listed(cluster)
            .look_some("", of_member)
            .await
            .map_into(BTreeMap::from_iter),
        vms: vms(cluster, &members).await,
        storage_classes,
        snapshot_classes,
        nodes,
        namespace_labels: Seen::Absent,
        network: Vec::new(),
        test_networks: Seen::Absent,
        mirror: Seen::Absent,
        point: Seen::Absent,
        refused_by_restore: false,
    }
}

async fn namespace_labels(
    cluster: &ClusterClient,
    requests: &[ProtectionRequest],
) -> Seen<BTreeMap<String, BTreeMap<String, String>>> {
    let names: BTreeSet<&String> = requests.iter().map(|r| &r.spec.vm_namespace).collect();
    let mut all = BTreeMap::new();
    for name in names {
        match cluster.json(NAMESPACE, "").look_metadata(name).await {
            Seen::Present(found) => {
                drop(all.insert(name.clone(), found.labels.unwrap_or_default()))
            }
            Seen::Absent => {}
            Seen::Unknown(cause) => return Seen::Unknown(cause),
        }
    }
    Seen::Present(all)
}

/// The Services and NetworkPolicies in these namespaces.
async fn network(cluster: &ClusterClient, names: &BTreeSet<String>) -> Result<Vec<Value>, Cause> {
    let (cluster, mut all) = (cluster.unwatched().live(), Vec::new());
    for name in names {
        for kind in [POLICY, SERVICE] {
            let found = cluster.json(kind, name).look_all("").await.known()?;
            all.extend(found.into_iter().flatten().map(|it| kind.manifest(it)));
        }
    }
    Ok(all)
}

async fn created(cluster: &ClusterClient, selector: &str) -> Seen<TestObjects> {
    let kinds = Vec::from_iter(KINDS.iter().map(|kind| cluster.json(*kind, "")));
    let mut all = vec![];
    for found in join_all(kinds.iter().map(|kind| kind.look_if_served(selector))).await {
        match found {
            Seen::Present(objects) => all.extend(objects),
            Seen::Absent => {}
            Seen::Unknown(cause) => return Seen::Unknown(cause),
        }
    }
    Seen::Present(TestObjects::new(all))
}

/// The VolumeSnapshotContents of the snapshots, which have the driver's handle.
async fn contents(cluster: &ClusterClient, snapshots: Vec<&Value>) -> BTreeMap<String, Value> {
    let of_claims = snapshots
        .into_iter()
        .filter(|s| s["spec"]["source"]["persistentVolumeClaimName"].is_string());
    let names = of_claims.map(|s| text(&s["status"]["boundVolumeSnapshotContentName"]));
    let names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
    let contents = cluster.json(CONTENT, "");
    let found = join_all(names.iter().map(|name| contents.look(name))).await;
    names
        .into_iter()
        .zip(found)
        .filter_map(|(name, seen)| Some((name.to_owned(), seen.present()?.clone())))
        .collect()
}

async fn vms(cluster: &ClusterClient, members: &[VmRef]) -> Seen<BTreeMap<VmRef, Value>> {
    let reads = members
        .iter()
        .map(|vm| async { cluster.json(VM, &vm.namespace).look(&vm.name).await });
    let mut there = BTreeMap::new();
    for (vm, found) in members.iter().zip(join_all(reads).await) {
        match found {
            Seen::Present(object) => drop(there.insert(vm.clone(), object)),
            Seen::Absent => {}
            Seen::Unknown(cause) => return Seen::Unknown(cause),
        }
    }
    Seen::Present(there)
}
