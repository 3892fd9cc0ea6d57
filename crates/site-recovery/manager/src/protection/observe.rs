//! Reads what a protection needs. The VM is read before its instance: "halted, and no instance"
//! cannot be the moment before an instance appears then.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::{
    DEFINITION, NAMESPACE, PERSISTENT_VOLUME_CLAIM, SECRET, SERVICE, STORAGE_CLASS,
};
use farshore_common::object;
use farshore_common::{CauseKind, Seen, conditions};
use farshore_runtime::frame::{ClusterClient, Frame, Index, LONGEST_MEMORY};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{
    DRBDVolume, FailoverRequest, GROUP, ProtectionRequest, VmRef, names,
};
use farshore_site_recovery_core::activity::Lock;
use farshore_site_recovery_core::drbd::budget::{self, Budget};
use farshore_site_recovery_core::drbd::sync;
use farshore_site_recovery_core::failover::accepted;
use farshore_site_recovery_core::group;
use farshore_site_recovery_core::kinds::{DRBD_RESOURCE, INSTANCE, MIGRATION, VM};
use farshore_site_recovery_core::placement::{Binding, Held};
use farshore_site_recovery_core::protection::manifest::volumes;
use farshore_site_recovery_core::protection::pair::turn::Work;
use farshore_site_recovery_core::protection::protect::permit;
use farshore_site_recovery_core::protection::unprotect::turn::Queue;
use farshore_site_recovery_core::protection::{
    self, Namespace, Observed, Others, Side, not_read, policy,
};
use futures::future::join_all;
use k8s_openapi::api::core::v1 as core;
use kube::ResourceExt;
use serde_json::Value;

use super::evidence::{OTHER_SIDE, RESOURCES, SOURCE_VM};
use super::site::CLASSES_VALID;
use super::{claims, dry_runs, is_forced, references};
use crate::hub::{Clusters, Hub};
use crate::indexes::FAILOVER_BY_GROUP;
use crate::{reads, resources};

/// How long it is believed that a Secret exists. No watch reports those, and DRBD needs one only when a node configures it.
const SECRET_VALID: Duration = Duration::from_mins(5);
/// The same in the phase Degraded, of which a missing Secret may be the cause.
const SECRET_OF_DEGRADED_VALID: Duration = Duration::from_secs(30);
/// From this response time on, the dozen reads of each reconcile add seconds to a VM's downtime.
const SLOW: Duration = Duration::from_millis(250);
/// What matters of the VM of an established pair. Its conditions change many times with each stop and start.
const OF_ESTABLISHED_VM: &[&str] = &[
    "/metadata/annotations",
    "/metadata/deletionTimestamp",
    "/metadata/labels",
    "/spec",
    "/status/changedBlockTracking",
    "/status/instancetypeRef",
    "/status/preferenceRef",
    "/status/runStrategy",
    "/status/stateChangeRequests",
];

/// What has to be looked at in the request's phase.
struct Needs {
    /// The disks are being checked and ports chosen.
    validating: bool,
    /// Something is being created or removed.
    building: bool,
    deleting: bool,
    /// The pair is settled: whether the source's disks were grown is looked at.
    settled: bool,
    changing_roles: bool,
    /// A disk was added to the settled pair, or is being removed.
    added: bool,
    /// Whether the nodes report: an unplanned failover answers for the roles, or a side does not replicate.
    nodes: bool,
    secret_age: Duration,
}

impl Needs {
    fn of(hub: &Hub, request: &ProtectionRequest) -> Self {
        use ProtectionPhase::{
            CreatingDRBD, Degraded, Failed, FailingOver, Protected, Syncing, Validating,
        };
        let phase = request.status.as_ref().and_then(|s| s.phase);
        let deleting = request.metadata.deletion_timestamp.is_some();
        let settled = matches!(phase, Some(Protected | Degraded));
        let joins = request.status.as_ref().is_some_and(|s| s.joining.is_some());
        let told = request.status.as_ref().map(|s| &s.conditions);
        let added =
            told.is_some_and(|all| conditions::is_true(all, condition::UNREPLICATED_VOLUME));
        let rolled_back = protection::is_rolled_back(request);
        let nodes = phase == Some(Degraded) || is_forced(request);
        Self {
            secret_age: match hub.is_failing_over() || protection::is_changing_roles(request) {
                _ if deleting || hub.failed_steps().is_some() => Duration::ZERO,
                true => LONGEST_MEMORY,
                false if phase == Some(Degraded) => SECRET_OF_DEGRADED_VALID,
                false => SECRET_VALID,
            },
            added: settled && (added || joins || request.leaving().is_some()) && !deleting,
            validating: !deleting && !rolled_back && matches!(phase, Some(Validating | Failed)),
            building: deleting || rolled_back || matches!(phase, Some(CreatingDRBD | Syncing)),
            changing_roles: phase == Some(FailingOver),
            deleting,
            settled,
            nodes,
        }
    }
}

/// Whether the decision may choose ports, and so needs [`add_others`].
pub fn may_choose_ports(hub: &Hub, request: &ProtectionRequest) -> bool {
    let needs = Needs::of(hub, request);
    needs.validating || needs.added || protection::is_half_adopted(request)
}

/// Adds the other requests for the same VM, the ports of all other requests, and the VMs whose DRBDResources are being created.
pub async fn add_others(hub: &Hub, seen: &mut Observed) -> Result<(), ReconcileError> {
    let own = &seen.request;
    let (vm, mut ports, mut starting) = (own.vm(), Vec::new(), Vec::new());
    let rival = |other: Arc<ProtectionRequest>| {
        if other.metadata.name == own.metadata.name {
            return None;
        }
        let status = other.status.as_ref();
        let resource = status.and_then(|s| s.drbd_resource_name.as_deref());
        let resource = [&other.spec.vm_namespace, resource.unwrap_or_default()].join("/");
        ports.extend(other.all_volumes().map(|v| (resource.clone(), v.port)));
        if status.and_then(|s| s.phase) == Some(ProtectionPhase::CreatingDRBD)
            && other.metadata.deletion_timestamp.is_none()
        {
            starting.push(other.vm());
        }
        let spec = &other.spec;
        ((&spec.vm_namespace, &spec.vm_name) == (&vm.namespace, &vm.name)).then(|| other.name_any())
    };
    // Only this process assigns ports, and its cache has its own writes. It also has every request that is older than `own`.
    let all = hub.cached().unwatched().own(&hub.namespace).shared();
    let names = all.filter_map("", rival).await?;
    let rivals = hub.objects().unwatched().by(Index::NAME, names);
    let rivals = rivals.list("").await?;
    seen.others = Seen::Present(Others {
        rivals,
        ports,
        starting,
    });
    Ok(())
}

/// Adds the syncs that a resync would share the link with.
async fn add_other_syncs(hub: &Hub, seen: &mut Observed) -> Result<(), ReconcileError> {
    let own = &seen.request;
    let backlog = |other: Arc<ProtectionRequest>| {
        (other.metadata.name != own.metadata.name)
            .then(|| sync::backlog(&other, &own.spec.source_cluster))
    };
    let all = hub.cached().unwatched().own(&hub.namespace).shared();
    seen.other_syncs = Seen::Present(all.filter_map("", backlog).await?.concat());
    Ok(())
}

/// Adds how many VMs do this work. Only this process reports that, and its cache has its own writes.
pub async fn add_others_at_work(
    hub: &Hub,
    seen: &mut Observed,
    work: Work,
) -> Result<(), ReconcileError> {
    let (own, now) = (&seen.request.metadata.name, hub.now());
    let works = |other: Arc<ProtectionRequest>| {
        (other.metadata.name != *own && work.is_done_by(&other, now)).then_some(())
    };
    let all = hub.cached().unwatched().own(&hub.namespace).shared();
    let count = all.filter_map("", works).await?.len();
    seen.others_at_work = Seen::Present((work, count));
    Ok(())
}

/// Adds the other requests that are being deleted. Only this process begins a removal, and its cache has its own writes.
pub async fn add_removals(hub: &Hub, seen: &mut Observed) -> Result<(), ReconcileError> {
    let all = hub.cached().unwatched().own(&hub.namespace).shared();
    let others: Vec<Arc<ProtectionRequest>> = all.list("").await?;
    let now = hub.now();
    for other in &others {
        seen.removals.add(&seen.request, other, now);
    }
    Ok(())
}

/// No other request wakes this one. A VM that syncs is looked at with each report of its progress.
async fn sync_budget(
    hub: &Hub,
    own: &ProtectionRequest,
    kibps: Option<i64>,
) -> Result<Option<Budget>, ReconcileError> {
    let Some(kibps) = kibps else {
        return Ok(None);
    };
    let mut other_disks = 0;
    if budget::syncing_disks(own) > 0 {
        let disks = |other: Arc<ProtectionRequest>| {
            (other.metadata.name != own.metadata.name).then(|| budget::competing_disks(&other))
        };
        let all = hub.cached().unwatched().own(&hub.namespace).shared();
        other_disks = all.filter_map("", disks).await?.into_iter().sum();
    }
    Ok(Some(Budget { kibps, other_disks }))
}

/// How long a request that is in order can go without a look. Only what no watch reports needs one: its Secrets, and what
/// its VM refers to.
pub fn poll_interval(seen: &Observed, clusters: &Clusters) -> Duration {
    let namespace = &seen.request.spec.vm_namespace;
    let is_watched = |cluster: &ClusterClient| {
        let kinds = [
            DRBD_RESOURCE,
            VM,
            INSTANCE,
            PERSISTENT_VOLUME_CLAIM,
            SERVICE,
        ];
        (kinds.into_iter()).all(|kind| cluster.json(kind, namespace).unwatched().is_cached())
    };
    let refers = |side: &Side| !side.needs.is_empty() || !side.revisions.is_empty();
    match !seen.sides.values().any(refers) && clusters.values().all(is_watched) {
        true => SECRET_VALID,
        false => protection::SETTLED,
    }
}

/// Reads everything about a request but the other requests.
pub async fn observe(
    hub: &Hub,
    request: ProtectionRequest,
) -> Result<(Observed, Clusters), ReconcileError> {
    let needs = Needs::of(hub, &request);
    if request.status.as_ref().and_then(|s| s.phase) == Some(ProtectionPhase::Validating) {
        // The decision will rest on them, and its dry runs need not be made twice.
        hub.read_live(RESOURCES).await;
    }
    let zone = hub.read_zone().await?;
    let policies = hub.objects().wake_on(&["/spec"]).list("").await?;
    let drbd_volumes = drbd_volumes(hub, &request).await?;
    let governing = zone
        .as_ref()
        .and_then(|zone| policy::governing(&policies, zone, &request));
    let budget_kibps = governing.and_then(|policy| policy.spec.sync_budget_kibps);
    let swept = if needs.deleting {
        Seen::Present(is_swept(hub).await?)
    } else {
        not_read()
    };

    // Rules are followed only in a zone.
    let is_listed_by_rule = needs.deleting && zone.is_some() && has_rule(hub, &request).await?;

    let mut seen = Observed {
        is_listed_by_rule,
        removals: Queue::default(),
        has_witness: reads::has_witness(hub, &request).await?,
        others_at_work: not_read(),
        sync_budget: sync_budget(hub, &request, budget_kibps).await?,
        swept,
        checks: hub.findings.get(&request),
        zone_namespace_uid: hub.namespace_uid().await?.to_owned(),
        request,
        zone,
        policies,
        others: not_read(),
        other_syncs: not_read(),
        group: not_read(),
        drbd_volumes,
        lock: not_read(),
        sides: BTreeMap::new(),
        trouble: hub.failed_steps().map(Into::into),
    };
    if !worth_looking(&seen) {
        let all = seen.zone.iter().flat_map(|zone| &zone.spec.clusters);
        seen.sides = all.map(|c| (c.name.clone(), Side::unread())).collect();
        return Ok((seen, Clusters::new()));
    }
    let clusters = hub.clusters(seen.zone.as_ref()).await;
    seen.sides = Box::pin(sides(hub, &seen, &needs, &clusters)).await;
    let mut reachable = clusters.clone();
    reachable.retain(|name, _| seen.sides[name].vm.unknown().is_none());
    let gone = seen.sides.values().any(|s| s.resource.is_absent());
    let source = seen.request.spec.source_cluster.clone();
    let has_returned = reachable.len() == 2 && protection::is_half_adopted(&seen.request);
    if needs.validating || needs.building || needs.added || gone || has_returned {
        claims::all(&mut seen, &reachable, needs.validating).await;
        if needs.added {
            claims::owned(&mut seen, &reachable).await;
        }
    } else if needs.settled || needs.changing_roles {
        claims::in_use(&mut seen, &reachable, needs.settled).await;
    }
    if needs.building || needs.settled {
        Box::pin(claims::volumes(&mut seen, &reachable)).await;
    }
    if needs.deleting {
        claims::made(&mut seen, &reachable).await;
        dry_runs::restore(hub, &mut seen, &reachable).await;
    } else if needs.validating {
        sites(hub, &mut seen, &reachable).await;
        dry_runs::pod(&mut seen, &reachable).await;
        if permit::issuer(&seen.request).is_some() {
            references::observe(&mut seen, &reachable).await;
        } else if let Some((side, client)) = seen.sides.get_mut(&source).zip(reachable.get(&source))
        {
            references::read_revisions(side, client, &seen.request.spec.vm_namespace).await;
        }
    } else if needs.settled || needs.building {
        references::observe(&mut seen, &reachable).await;
        dry_runs::swap(hub, &mut seen, &reachable).await;
    }
    if (needs.settled || needs.changing_roles) && protection::replace_node::is_due(&seen) {
        if let Some((side, client)) = seen.sides.get_mut(&source).zip(reachable.get(&source)) {
            side.mirrored = reads::mirrored(hub, client, &seen.request.vm()).await;
        }
        claims::on_nodes(&mut seen, &reachable).await;
        sites(hub, &mut seen, &reachable).await;
        if protection::replace_node::requested(&seen.request).is_some() {
            Box::pin(add_other_syncs(hub, &mut seen)).await?;
        }
    }
    if let Some(cluster) = reachable
        .get(&source)
        .filter(|_| needs.validating || needs.added)
    {
        claims::users(cluster, &mut seen).await;
    }
    if seen.sides.get(&source).is_some_and(|it| it.vm.is_absent()) {
        let groups = reads::groups_of(&hub.with(Frame::cached), &seen.request).await?;
        seen.group = groups
            .first()
            .map_or(Seen::Absent, |it| Seen::Present(it.name_any()));
    }
    // Last, so that a failover which has begun during the other reads counts.
    seen.lock = Box::pin(group_lock(hub, &seen)).await?;
    Ok((seen, clusters))
}

/// Whether a group that stays, and has a rule, lists the request.
async fn has_rule(hub: &Hub, request: &ProtectionRequest) -> Result<bool, ReconcileError> {
    let groups = reads::groups_of(&hub.with(Frame::cached), request).await?;
    let mut staying = groups
        .iter()
        .filter(|it| it.metadata.deletion_timestamp.is_none());
    Ok(staying.any(|it| it.spec.rule.is_some()))
}

/// Whether the zone's namespace or the CRD of requests is being deleted, which deletes every request.
async fn is_swept(hub: &Hub) -> Result<bool, ReconcileError> {
    let crd = format!("protectionrequests.{GROUP}");
    for (kind, name) in [(NAMESPACE, &hub.namespace), (DEFINITION, &crd)] {
        match hub.local::<Value>(kind, "").look_metadata(name).await {
            Seen::Present(metadata) if metadata.deletion_timestamp.is_none() => {}
            Seen::Unknown(cause) => return Err(ReconcileError(cause)),
            Seen::Present(_) | Seen::Absent => return Ok(true),
        }
    }
    Ok(false)
}

/// The DRBDVolumes of the request, by their names: for a list by label, an API server goes through those of all VMs.
async fn drbd_volumes(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Vec<DRBDVolume>, ReconcileError> {
    let resource = names::drbd_resource(hub.namespace_uid().await?, &request.vm());
    let names: Vec<String> = (request.all_volumes().chain(request.leaving()))
        .map(|volume| names::drbd_volume(&resource, request.index_of(volume)))
        .collect();
    let volumes = hub.objects();
    let found = futures::future::try_join_all(names.iter().map(|name| volumes.get(name))).await?;
    // An earlier request for the VM had volumes of the same names.
    let own = |v: &DRBDVolume| {
        v.labels().get(labels::PROTECTION_REQUEST) == request.metadata.name.as_ref()
    };
    Ok(found.into_iter().flatten().filter(own).collect())
}

/// Whether the workload clusters matter: not before the zone is validated, and not for a request
/// that has only just been made.
fn worth_looking(seen: &Observed) -> bool {
    let phase = seen.request.status.as_ref().and_then(|s| s.phase);
    phase.is_some_and(|p| p != ProtectionPhase::Pending)
        || seen.request.metadata.deletion_timestamp.is_some()
}

/// The lock of the request's group. The caches are enough: only this process writes locks and the states of failovers.
async fn group_lock(hub: &Hub, seen: &Observed) -> Result<Seen<Lock>, ReconcileError> {
    let hub = &hub.with(Frame::cached);
    // Otherwise each state of a failover would wake all its members.
    let wakes = seen.request.metadata.deletion_timestamp.is_some()
        || protection::replace_node::is_due(seen)
        || protection::settled::drain::depends_on_failover(seen);
    for found in reads::groups_of(hub, &seen.request).await? {
        let name = found.name_any();
        let lease = hub
            .objects()
            .unwatched()
            .get(&names::failover_lock(&name))
            .await?;
        let all = hub.objects::<FailoverRequest>().shared();
        let all = if wakes {
            all.wake_on(&["/status/state"])
        } else {
            all.unwatched()
        };
        let mut failovers = all.by(FAILOVER_BY_GROUP, [&name]).list("").await?;
        // The end of a failover wakes this request, which the release of its lock does not.
        failovers.retain(|it| {
            let state = it.status.as_ref().and_then(|s| s.state);
            accepted::group(it) == name
                && state.is_none_or(|state| !state.is_terminal(it.spec.queue))
        });
        if let Some(holder) = group::hub::lock_holder(lease.as_ref(), &failovers, hub.now()) {
            return Ok(Seen::Present(Lock::held_by(holder)));
        }
    }
    Ok(Seen::Absent)
}

/// Reads both clusters, but not a slow standby for which a stopped VM would have to wait.
async fn sides(
    hub: &Hub,
    seen: &Observed,
    needs: &Needs,
    clusters: &Clusters,
) -> BTreeMap<String, Side> {
    let fastest = clusters.values().filter_map(ClusterClient::latency).min();
    let limit = SLOW.max(fastest.unwrap_or_default() * 2);
    let slow = clusters.values().find(|it| it.latency() > Some(limit));
    let (source, mut all) = (
        &seen.request.spec.source_cluster,
        BTreeMap::<String, Side>::new(),
    );
    let slow_standby = slow.filter(|it| it.name != *source);
    if let Some((standby, cluster)) = slow_standby.zip(clusters.get(source)) {
        let found = side(hub, seen, needs, cluster).await;
        if protection::needs_only_source(&seen.request, &found) {
            let skipped = Side::unreachable("too slow to wait for while the VM is down");
            all.insert(standby.name.clone(), skipped);
        }
        all.insert(source.clone(), found);
    }
    let (mut unread, mut looks) = (Vec::new(), Vec::new());
    for (name, cluster) in clusters {
        if !all.contains_key(name) {
            unread.push(name.clone());
            looks.push(side(hub, seen, needs, cluster));
        }
    }
    let found = join_all(looks).await;
    all.extend(unread.into_iter().zip(found));
    if let Some(side) = slow.and_then(|it| all.get_mut(&it.name)) {
        side.slow = true;
    }
    all
}

/// Reads one cluster. If the first read fails, no further one is made.
async fn side(hub: &Hub, seen: &Observed, needs: &Needs, cluster: &ClusterClient) -> Side {
    let vm = seen.request.vm();
    let (of_vm, cluster) = match cluster.name == seen.request.spec.source_cluster {
        true => (&cluster.evidence(SOURCE_VM), cluster),
        false => (&cluster.evidence(OTHER_SIDE), &cluster.evidence(OTHER_SIDE)),
    };
    let is_established = needs.settled || needs.changing_roles;
    let machines = of_vm.json(VM, &vm.namespace);
    let machines = machines.wake_on(if is_established {
        OF_ESTABLISHED_VM
    } else {
        &[]
    });
    let machine = machines.look(&vm.name).await;
    if let Some(cause) = machine.unknown() {
        return Side::unreachable(cause);
    }
    let instances = of_vm.json(INSTANCE, &vm.namespace).wake_on(&[
        "/spec/volumes",
        "/status/phase",
        "/status/conditions",
        "/metadata/deletionTimestamp",
    ]);
    let vmi = instances.look(&vm.name).await;
    // The VM may have come from the cache of a cluster that has just been lost.
    if let Some(cause) = vmi
        .unknown()
        .filter(|cause| cause.kind == CauseKind::Unreachable)
    {
        return Side::unreachable(cause);
    }
    let name = names::drbd_resource(&seen.zone_namespace_uid, &vm);
    let all = resources::whole(cluster, &vm.namespace).evidence(RESOURCES);
    let resource = all.look(&name).await;
    let mut side = Side {
        vm: machine,
        vmi,
        resource,
        ..Side::unread()
    };
    if needs.validating && cluster.name == seen.request.spec.source_cluster {
        side.migrations = migrations(cluster, &vm).await;
    }
    let creates_state =
        side.resource.is_absent() && seen.request.all_volumes().any(volumes::is_state);
    if needs.validating || needs.added || creates_state {
        let classes = cluster.json(STORAGE_CLASS, "").max_age(CLASSES_VALID);
        side.storage_classes = classes
            .look_some("", |class| Some(object::name(&class).into()))
            .await;
        side.ports = ports(cluster).await;
    }
    let node = side
        .resource
        .present()
        .and_then(|r| r.spec.node_name.as_ref());
    if let Some(node) = node.filter(|_| needs.nodes) {
        let found = hub.node(cluster, node).await;
        let is_off = cluster.name == seen.request.spec.source_cluster
            && found.present().is_some_and(|it| it.is_off());
        let may_leave = is_off && Box::pin(reads::allows_node_failover(hub, &seen.request)).await;
        (side.node_lost, side.may_leave_node) = match found {
            Seen::Present(node) => (Seen::Present(!node.ready), Seen::Present(may_leave)),
            Seen::Absent => (Seen::Present(true), Seen::Present(false)),
            Seen::Unknown(cause) => (Seen::Unknown(cause.clone()), Seen::Unknown(cause)),
        };
    }
    // A VM that runs where its role is not has to be stopped, by its group or without one.
    let strays = side.vmi.present().is_some() && cluster.name != seen.request.spec.source_cluster;
    if needs.deleting || strays || protection::restored::is_requested(&seen.request) {
        side.mirrored = reads::mirrored(hub, cluster, &vm).await;
    }
    let namespaces = cluster.objects::<core::Namespace>("").shared();
    let namespaces = namespaces.wake_on(&[
        "/metadata/labels",
        "/metadata/annotations",
        "/metadata/deletionTimestamp",
    ]);
    side.namespace = namespaces
        .look(&vm.namespace)
        .await
        .map(|namespace| Namespace {
            labels: namespace.labels().clone(),
            annotations: namespace.annotations().clone(),
            terminating: namespace.metadata.deletion_timestamp.is_some(),
        });
    if !needs.validating {
        let secrets = (cluster.json(SECRET, &vm.namespace)).max_age(needs.secret_age);
        side.secret = secrets
            .look_metadata(&names::shared_secret(&name))
            .await
            .map(|_| ());
    }
    side
}

/// Looks at the nodes and the storage of both clusters.
async fn sites(hub: &Hub, seen: &mut Observed, clusters: &Clusters) {
    let vm = seen.request.vm();
    for (cluster, side) in &mut seen.sides {
        if let Some(client) = clusters.get(cluster) {
            let site = super::site::observe(hub, client, &vm, side).await;
            side.site = site.map_or_else(Seen::Unknown, Seen::Present);
        }
    }
}

/// Names of the VM's migrations that have not ended. A cluster that does not serve the kind has none.
async fn migrations(cluster: &ClusterClient, vm: &VmRef) -> Seen<Vec<String>> {
    let all = cluster
        .json(MIGRATION, &vm.namespace)
        .look_if_served("")
        .await;
    if let Seen::Unknown(cause) = all {
        return Seen::Unknown(cause);
    }
    let all = all.present().into_iter().flatten();
    let open = all.filter(|m| m["spec"]["vmiName"] == vm.name.as_str() && !object::has_finished(m));
    Seen::Present(open.map(|m| object::name(m).into()).collect())
}

/// Ports of a cluster's DRBDResources, with the holder of each. One that the cache lacks is refused by its webhook and its agent.
pub async fn ports(cluster: &ClusterClient) -> Seen<Vec<Arc<Held>>> {
    let all = cluster.cached().view(DRBD_RESOURCE, "").unwatched();
    let all: Seen<Vec<Arc<Binding>>> = all.shared().look_all("").await;
    all.map(|all| all.iter().flat_map(|it| &it.ports).cloned().collect())
}
