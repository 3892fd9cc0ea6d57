//! Reads what a RestoreRequest needs in its phase.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::isolation::POLICY;
use farshore_common::kind::{Kind, NAMESPACE, PERSISTENT_VOLUME_CLAIM as CLAIM, kind};
use farshore_common::object::{is_deleted, items, labels, name};
use farshore_common::text::is_name;
use farshore_common::{Cause, CauseKind, ObjectRef, Seen};
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::restore_request::{RestorePhase, StateRestore};
use farshore_site_recovery_api::{RestoreRequest, VmRef, names};
use farshore_site_recovery_core::activity::Lock;
use farshore_site_recovery_core::group::hub::lock_holder;
use farshore_site_recovery_core::kinds::{INSTANCE, VM};
use farshore_site_recovery_core::needs;
use farshore_site_recovery_core::protection::STATE_LABEL;
use farshore_site_recovery_core::restore_request::hub::Repair;
use farshore_site_recovery_core::restore_request::leftovers::{Leftovers, undo_point_of};
use farshore_site_recovery_core::restore_request::{
    Manifests, Observed, OnSite, VmSeen, due, is_replicated, phase, target,
};
use futures::future::{join, join_all};
use serde_json::Value;

use super::{AT_ONCE, is_refusal};
use crate::hub::{Clusters, Hub};
use crate::{point_reads, reads};

pub(super) async fn observe(
    hub: &Hub,
    clusters: &Clusters,
    request: RestoreRequest,
) -> Result<Observed, ReconcileError> {
    let (current, spec) = (phase(&request), request.spec.clone());
    let mut seen = Observed {
        request,
        identity: hub.namespace_uid().await?.into(),
        peer: None,
        point: Seen::Unknown("not read".into()),
        vms: BTreeMap::new(),
        undone: BTreeSet::new(),
        classes: Vec::new(),
        others: Vec::new(),
        requests: Vec::new(),
        groups: Vec::new(),
        locks: Vec::new(),
    };
    let peer = clusters.values().find(|it| it.name != spec.target_cluster);
    let Some((own, peer)) = clusters.get(&spec.target_cluster).zip(peer) else {
        return Ok(seen);
    };
    seen.peer = Some(peer.name.clone());
    if current < RestorePhase::Starting {
        seen.point = point_reads::contents(own, &spec.protection_group_ref.name, &spec.point).await;
        if current == RestorePhase::Cloning || seen.point.present().is_none() {
            return Ok(seen);
        }
    }
    let mut vms = Vec::from_iter(due(&seen.request).iter().map(|it| it.vm.clone()));
    if current == RestorePhase::Pending {
        vms = Vec::from_iter(
            seen.point
                .present()
                .into_iter()
                .flat_map(|it| it.vms.keys().cloned()),
        );
        vms.retain(|it| spec.vms.is_empty() || spec.vms.contains(it));
        seen.others = hub.objects().list("").await?;
        match own.objects("").list("").await {
            Ok(classes) => seen.classes = classes,
            Err(error) => seen.point = Seen::Unknown(error.0),
        }
    }
    // The cache is enough: each write carries the version that was read.
    seen.requests = hub.cached().own(&hub.namespace).shared().list("").await?;
    seen.groups = hub.objects().list("").await?;
    // The dry run of a large group must fit into a webhook's timeout. These reads are repeated live before a VM is created.
    let is_cached = current == RestorePhase::Pending && vms.len() > AT_ONCE;
    let [here, there] = [own, peer].map(|it| if is_cached { it.cached() } else { it.clone() });
    let there = if spec.copy.is_some() {
        Err("a copy does not need it".into())
    } else {
        let probe = peer.json(NAMESPACE, "");
        let answer = probe.look_metadata(WORKLOAD_NAMESPACE).await;
        answer.known().map(|_| there)
    };
    seen.vms = sites(hub, &here, &there, &seen, &vms).await;
    if let Err(why) = add_disks(&here, there.as_ref().ok(), &mut seen).await {
        seen.point = Seen::Unknown(why);
        return Ok(seen);
    }
    vms.retain(|it| !is_replicated(&seen, it));
    if current == RestorePhase::Pending {
        for some in vms.chunks(AT_ONCE) {
            let all = some.iter().map(|vm| for_checks(&here, &there, &seen, vm));
            let found = join_all(all).await;
            seen.vms.extend(some.iter().cloned().zip(found));
        }
    }
    if current < RestorePhase::Starting && spec.copy.is_none() {
        let groups = Repair::new(&seen, &vms).groups();
        for group in groups {
            let lease = hub.objects().get(&names::failover_lock(&group)).await?;
            let failovers = reads::failovers(hub, &group, lease.as_ref()).await?;
            seen.locks
                .extend(lock_holder(lease.as_ref(), &failovers, hub.now()).map(Lock::held_by));
        }
    }
    Ok(seen)
}

async fn sites(
    hub: &Hub,
    own: &ClusterClient,
    peer: &Result<ClusterClient, Cause>,
    seen: &Observed,
    vms: &[VmRef],
) -> BTreeMap<VmRef, VmSeen> {
    let on_both = |vm| async move {
        let there = async { on_site(hub, peer.as_ref().map_err(Cause::clone)?, seen, vm).await };
        let (here, there) = join(on_site(hub, own, seen, vm), there).await;
        VmSeen::new(here, there)
    };
    let mut found = Vec::new();
    for some in vms.chunks(AT_ONCE) {
        found.extend(join_all(some.iter().map(on_both)).await);
    }
    vms.iter().cloned().zip(found).collect()
}

/// Reads which disks the leftover replicas are, and later which of them the undo point has got.
async fn add_disks(
    own: &ClusterClient,
    peer: Option<&ClusterClient>,
    seen: &mut Observed,
) -> Result<(), Cause> {
    let spec = &seen.request.spec;
    match phase(&seen.request) {
        RestorePhase::Pending => {
            let standby = |vm| Leftovers::without_primary(seen, vm)?.standby().cloned();
            let standbys = Vec::from_iter(seen.vms.keys().filter_map(standby));
            if let Seen::Present(point) = &mut seen.point {
                let standbys = Vec::from_iter(&standbys);
                point_reads::identify_disks(own, peer, &standbys, &spec.point, point).await?;
            }
        }
        RestorePhase::Restoring if due(&seen.request).iter().any(|it| it.reuses_standby) => {
            let (group, name) = (&spec.protection_group_ref.name, undo_point_of(seen));
            if let Some(undo) = point_reads::contents(own, group, &name).await.known()? {
                let intact = undo.vms.keys().filter(|it| !undo.damaged.contains(it));
                seen.undone = intact.cloned().collect();
            }
        }
        _ => {}
    }
    Ok(())
}

/// A VM that is to be created, with what only the checks need.
async fn for_checks(
    own: &ClusterClient,
    peer: &Result<ClusterClient, Cause>,
    seen: &Observed,
    vm: &VmRef,
) -> VmSeen {
    let mut found = seen.vms[vm].clone();
    let Some(manifests) = seen.manifests(vm) else {
        return found;
    };
    add_claims(own, &manifests, &mut found.here).await;
    if let Ok(peer) = peer {
        add_claims(peer, &manifests, &mut found.there).await;
    }
    if let Err(why) = add_needs(own, seen, vm, &mut found).await {
        found.here = Err(why);
    }
    found
}

async fn add_claims(
    cluster: &ClusterClient,
    manifests: &Manifests<'_>,
    site: &mut Result<OnSite, Cause>,
) {
    if let Ok(known) = site
        && known.has_namespace
    {
        match claims(cluster, manifests).await {
            Ok(found) => known.claims = found,
            Err(why) => *site = Err(why),
        }
    }
}

async fn on_site(
    hub: &Hub,
    cluster: &ClusterClient,
    seen: &Observed,
    of: &VmRef,
) -> Result<OnSite, Cause> {
    let (vm, mut site) = (target(&seen.request.spec, of), OnSite::default());
    // A name becomes part of a URL. The checks refuse one that is invalid.
    if !is_name(&vm.namespace) || !is_name(&vm.name) {
        return Ok(site);
    }
    let Some(namespace) = cluster
        .json(NAMESPACE, "")
        .look(&vm.namespace)
        .await
        .known()?
    else {
        return Ok(site);
    };
    (site.has_namespace, site.is_terminating) = (true, is_deleted(&namespace));
    site.namespace_labels = labels(&namespace).into_owned();
    site.machine = cluster
        .json(VM, &vm.namespace)
        .look(&vm.name)
        .await
        .known()?;
    site.has_instance = cluster
        .json(INSTANCE, &vm.namespace)
        .look(&vm.name)
        .await
        .known()?
        .is_some();
    site.replica = cluster
        .objects(&vm.namespace)
        .look(&names::drbd_resource(&seen.identity, &vm))
        .await
        .known()?;
    if phase(&seen.request) == RestorePhase::Starting && cluster.name == seen.site() {
        site.is_mirrored = reads::mirrored(hub, cluster, &vm).await.known()? == Some(true);
    }
    Ok(site)
}

async fn claims(
    cluster: &ClusterClient,
    manifests: &Manifests<'_>,
) -> Result<BTreeMap<String, bool>, Cause> {
    let vm = manifests.target();
    let mut wanted = manifests.claims(Some(StateRestore::Replica));
    if vm.name == manifests.record.vm.name {
        wanted.extend(manifests.claims(Some(StateRestore::Claim)));
    }
    let wanted = BTreeSet::from_iter(wanted.iter().map(|(_, claim)| name(claim)));
    let (claims, mut found) = (cluster.json(CLAIM, &vm.namespace), Vec::new());
    if names::fits_label(&vm.name) {
        found = claims
            .look_all(&format!("{STATE_LABEL}={}", vm.name))
            .await
            .known()?
            .unwrap_or_default();
    }
    for claim in wanted {
        found.extend(claims.look(claim).await.known()?);
    }
    Ok(found
        .iter()
        .map(|it| (name(it).into(), is_deleted(it)))
        .collect())
}

/// The objects that the point has for a VM. Some are Secrets.
pub(super) async fn dependencies(
    cluster: &ClusterClient,
    seen: &Observed,
    vm: &VmRef,
) -> Result<Vec<(Kind, Value)>, Cause> {
    match seen.manifests(vm) {
        Some(manifests) => Ok(point_reads::dependencies(cluster, manifests.record)
            .await
            .known()?
            .unwrap_or_default()),
        None => Ok(Vec::new()),
    }
}

/// The kinds of policies that add up in a namespace.
const POLICIES: [Kind; 4] = [
    POLICY,
    kind(
        "cilium.io/v2",
        "CiliumNetworkPolicy",
        "ciliumnetworkpolicies",
    ),
    kind(
        "crd.projectcalico.org/v1",
        "NetworkPolicy",
        "networkpolicies",
    ),
    kind("crd.antrea.io/v1beta1", "NetworkPolicy", "networkpolicies"),
];

/// Finds what the VM refers to, and asks the site's admission.
async fn add_needs(
    cluster: &ClusterClient,
    seen: &Observed,
    vm: &VmRef,
    found: &mut VmSeen,
) -> Result<(), Cause> {
    let (Some(manifests), Ok(here)) = (seen.manifests(vm), &found.here) else {
        return Ok(());
    };
    let (machine, namespace) = (manifests.machine(), manifests.target().namespace);
    for (kind, object) in dependencies(cluster, seen, vm).await? {
        found
            .recorded
            .insert(ObjectRef::new(kind.kind, &namespace, name(&object)).to_string());
    }
    if seen.request.spec.copy.is_some() && here.has_namespace {
        let groups = cluster.at("/apis").await?.unwrap_or_default();
        let mut served: Vec<&str> = Vec::new();
        for group in items(&groups["groups"]) {
            for version in items(&group["versions"]) {
                served.extend(version["groupVersion"].as_str());
            }
        }
        for kind in POLICIES {
            // Without a permission, a kind that is not served is forbidden too.
            if kind != POLICY && !served.contains(&kind.api_version) {
                continue;
            }
            let policies = cluster.unwatched().live().json(kind, &namespace);
            match policies.look_if_served("").await.known() {
                Ok(all) => {
                    let opening = all.iter().flatten().filter(|it| manifests.is_opened_by(it));
                    found
                        .opening_policies
                        .extend(opening.map(|it| name(it).to_owned()));
                }
                Err(why) if why.kind == CauseKind::Forbidden => {
                    found.unread_policies.push(kind.api_version);
                }
                Err(why) => return Err(why),
            }
        }
    }
    let needed = needs::of(&machine);
    for need in &needed {
        if !is_name(&need.name) || !(need.namespace.is_empty() || is_name(&need.namespace)) {
            continue;
        }
        let objects = cluster.json(need.kind, &need.namespace);
        let exists = if need.is_image() {
            let stream = objects.get_if_served(&need.name).await?;
            stream.is_some_and(|stream| need.is_met_by(&stream))
        } else {
            objects.look_metadata(&need.name).await.known()?.is_some()
        };
        found.existing.extend(exists.then(|| need.title()));
    }
    // A leftover replica still counts against the quota, and the site has admitted its claims.
    if !here.has_namespace || here.is_terminating || here.replica.is_some() {
        return Ok(());
    }
    let mut probes = Vec::from_iter(
        manifests
            .claims(None)
            .into_iter()
            .map(|(_, claim)| (CLAIM, claim)),
    );
    // KubeVirt before 1.6 refuses a VM whose instance type is not restored yet.
    if found.existing.len() == needed.len() {
        probes.push((VM, machine));
    }
    for (kind, probe) in probes {
        match cluster.json(kind, &namespace).dry_run_create(&probe).await {
            Err(why) if is_refusal(&why) => found.refusal = Some(why),
            other => other?,
        }
    }
    Ok(())
}
