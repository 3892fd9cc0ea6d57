//! Reads the world for one failover, on each cluster in an order that makes what is
//! seen later still hold for what was seen before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::pod::is_ready;
use farshore_common::{Cause, Seen, meta, object};
use farshore_runtime::failure::timed_out;
use farshore_runtime::frame::{ClusterClient, Evidence, Frame, Index};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::zone::{SafetyCheckScope, ZoneCluster};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
    VmRef, names,
};
use farshore_site_recovery_core::failover::{
    Needs, Neighbour, Observed, Side, accepted, arriving, first_ahead, first_queued, hooks,
    last_move, lock, needs, resolve_members, safety, scheduling, turn, unplanned, way_back,
};
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::kinds::{DRBD_RESOURCE, INSTANCE, VM};
use farshore_site_recovery_core::placement::{self, Binding, Constraints, Placed};
use farshore_site_recovery_core::protection::manifest::disks;
use farshore_site_recovery_core::replication::known_loss;
use futures::StreamExt;
use futures::future::join_all;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;

use super::evidence::{GROUP, LOCK, NODES, RESOURCES, SOURCE_MIRROR, TARGET_MIRROR};
use super::survey::Survey;
use crate::hub::Hub;
use crate::resources::{self, Listed};
use crate::{point_reads, reads};

/// Requests to one cluster at a time.
const AT_ONCE: usize = 16;

/// What a look is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A round of a stored request.
    Round,
    /// A preview. It also reads the clusters while another request holds the lock, because that one may make room.
    Preview,
    /// A forecast, which takes the source for lost and waits in no queue.
    Forecast,
}

/// Everything that the decision needs. An error is about the hub; a workload cluster that is
/// unreachable, or takes longer than `limit`, is Unknown.
pub(super) async fn observe(
    hub: &Hub,
    request: FailoverRequest,
    limit: Duration,
    purpose: Purpose,
) -> Result<Observed, ReconcileError> {
    let reads_source = purpose != Purpose::Forecast;
    let (request, changed) = accepted::hold(request);
    let needs = needs(
        request.status.as_ref().and_then(|s| s.state),
        request.spec.queue,
    );
    let group_name = request.spec.protection_group_ref.name.clone();

    let zone = hub.objects().unwatched().require(&hub.zone).await?;
    let lease = hub
        .objects()
        .wake_on(&["/spec/holderIdentity"])
        .evidence(LOCK)
        .get(&names::failover_lock(&group_name))
        .await?;

    let target_name = request.spec.target_cluster.clone();
    let mut seen = Observed {
        group: None,
        members: vec![],
        former: vec![],
        unresolved: vec![],
        others: BTreeMap::new(),
        ahead: None,
        urgent: None,
        queued_ahead: None,
        full_at: None,
        queue_advanced_at: None,
        way_back: None,
        last_move: None,
        source: Side::unknown("", "it was not read"),
        source_silent_since: None,
        target: Side::unknown(&target_name, "it was not read"),
        nodes: BTreeMap::new(),
        agents: Seen::Unknown("they were not read".into()),
        neighbours: Seen::Unknown("they were not read".into()),
        standby: Seen::Unknown("it was not read".into()),
        running: Seen::Absent,
        jobs: BTreeMap::new(),
        guests: Arc::default(),
        with_new_disks: Seen::Absent,
        refusals: vec![],
        unrenewed: vec![],
        known_loss: BTreeMap::new(),
        point: Seen::Absent,
        request,
        changed,
        zone,
        lease,
        trouble: hub.failed_steps().map(Into::into),
    };
    if let Some(name) = way_back::awaited(&seen.request) {
        let requests = hub.objects::<FailoverRequest>();
        let requests = requests.wake_on(&["/status/state", "/status/message"]);
        seen.way_back = requests.get(name).await?.map(Box::new);
    }
    if !needs.clusters {
        return Ok(seen);
    }
    let groups = hub.objects::<ProtectionGroup>().evidence(GROUP);
    let groups = groups.wake_on(&[
        "/metadata/generation",
        "/status/conditions",
        "/status/clusters",
        "/status/witness",
    ]);
    seen.group = groups.get(&group_name).await?;
    if let Some(group) = &seen.group {
        let all = reads::requests(hub, group, &[]).await?;
        (seen.members, seen.unresolved) = resolve_members(group, &all);
        seen.former = former_members(hub, &seen).await?;
    }
    // The end of one request is the beginning of the next on the same group.
    let of_group = reads::failovers(hub, &group_name, seen.lease.as_ref()).await?;
    seen.ahead = first_ahead(&seen.request, &of_group);
    seen.urgent = turn::urgent(&seen.request, &of_group);
    let displaced = way_back::displaced(&seen.request, &of_group);
    seen.way_back = displaced.cloned().map(Box::new);
    seen.last_move = last_move(&seen.request, &of_group);
    let named = |r: &FailoverRequest| Some((r.uid()?, r.name_any()));
    seen.others = of_group.iter().filter_map(named).collect();
    if needs.begins && reads_source {
        let zone = ZoneFailovers::read(hub).await?;
        let queues =
            (seen.request.status.as_ref()).and_then(|s| s.state) == Some(FailoverState::Blocked);
        seen.queued_ahead = first_queued(&seen.request, zone.all()).filter(|_| queues);
        seen.full_at = zone.full_for(&seen);
        seen.queue_advanced_at = turn::last_end_ahead(&seen.request, zone.all());
    }
    if unplanned::is(&seen) {
        let monitors = hub.objects::<ReplicationGroupStatus>().unwatched();
        let monitor = monitors
            .get(&names::replication_status(&group_name))
            .await?;
        seen.known_loss = monitor.as_ref().map(known_loss).unwrap_or_default();
    }
    let clusters = seen.zone.spec.clusters.clone();
    let target = clusters.iter().find(|c| c.name == target_name);
    let source = clusters.iter().find(|c| c.name != target_name);
    if let (Some(source), Some(target)) = (source, target) {
        seen.source.cluster = source.name.clone();
        let state = seen.request.status.as_ref().and_then(|s| s.state);
        let restarts_source = state == Some(FailoverState::RollingBack) && !seen.any_flipped();
        let hub = &match restarts_source && !unplanned::is(&seen) {
            true => hub.with(|frame| frame.needing_only(&source.name)),
            false => hub.clone(),
        };
        // A request that waits for another's lock has no business on the clusters yet.
        let lock = lock::observed_state(&seen, hub.now());
        if purpose != Purpose::Round || !matches!(lock, lock::LockState::Held { .. }) {
            let of_source = async {
                if !reads_source {
                    return seen.source.clone();
                }
                let source = hub.cluster(&seen.zone, source).await;
                side(hub, &seen, &source, SOURCE_MIRROR).await
            };
            let of_target = look_at_target(hub, &seen, needs, target);
            let (of_source, of_target) =
                futures::join!(timeout(limit, of_source), timeout(limit, of_target));
            let late = |cluster: &ZoneCluster| Side::unknown(&cluster.name, timed_out(limit));
            seen.source = of_source.unwrap_or_else(|_| late(source));
            match of_target {
                Ok(found) => found.put_into(&mut seen),
                Err(_) => seen.target = late(target),
            }
            if needs.begins {
                add_point(hub, &mut seen).await;
            }
            if unplanned::is(&seen) {
                if reads_source {
                    let silent = hub.cluster_to_read(&seen.zone, source).await.silent_for();
                    seen.source_silent_since = silent.map(|time| hub.now() - time);
                }
                let of_source = nodes_of(hub, &seen, &seen.source, source);
                let of_target = nodes_of(hub, &seen, &seen.target, target);
                (seen.source.nodes, seen.target.nodes) = futures::join!(of_source, of_target);
            }
        }
    }
    Ok(seen)
}

/// Adds the point of a restore.
async fn add_point(hub: &Hub, seen: &mut Observed) {
    let Some(point) = seen.request.point() else {
        return;
    };
    let Some(target) = reachable(hub, seen, &seen.target).await else {
        return;
    };
    let (group, source) = (seen.group_name(), reachable(hub, seen, &seen.source).await);
    seen.point =
        point_reads::to_restore(&target, source.as_ref(), &seen.target, group, point).await;
}

/// The FailoverRequests of all groups, from the cache: only this process writes their states.
pub(super) struct ZoneFailovers {
    requests: Vec<Arc<FailoverRequest>>,
    limit: usize,
}

impl ZoneFailovers {
    pub async fn read(hub: &Hub) -> Result<Self, ReconcileError> {
        let hub = hub.with(|frame: &Frame| frame.cached().unwatched());
        let zone = hub.objects::<ProtectionZone>().require(&hub.zone).await?;
        Ok(Self {
            requests: hub.objects().shared().list("").await?,
            limit: zone.spec.failing_over_vms(),
        })
    }

    fn all(&self) -> impl Iterator<Item = &FailoverRequest> + Clone {
        self.requests.iter().map(|request| &**request)
    }

    /// See [`Observed::full_at`].
    pub fn full_for(&self, seen: &Observed) -> Option<usize> {
        let has_room = turn::has_room(&seen.request, seen.members.len(), self.all(), self.limit);
        (!has_room).then_some(self.limit)
    }

    /// Wakes the waiting requests that have room now. If every change woke all that wait, the work would grow with the
    /// square of their number.
    pub fn wake_admitted(&self, hub: &Hub) {
        for request in turn::admitted(self.all(), self.limit) {
            hub.wake(
                "FailoverRequest",
                &hub.namespace,
                meta::name(&request.metadata),
            );
        }
    }
}

/// Adds the source's instances, and for a planned failover what the target says to their pods.
pub(super) async fn add_guests(hub: &Hub, seen: &mut Observed, survey: &mut Survey) {
    let state = seen.request.status.as_ref().and_then(|s| s.state);
    let begins = needs(state, seen.request.spec.queue).begins;
    survey.note_turn(seen.full_at.is_none());
    let waits = turn::keeps_waiting(seen);
    if (begins || state == Some(FailoverState::StoppingOnSource))
        && let Some(source) = reachable(hub, seen, &seen.source).await
    {
        (survey.read_guests(&source, &seen.members, begins && !waits)).await;
    }
    seen.guests.clone_from(&survey.guests);
    // The failovers before it may use up a quota, so a dry run counts only when its turn has come.
    if begins
        && !unplanned::is(seen)
        && !turn::lacks_room(seen)
        && let Some(target) = reachable(hub, seen, &seen.target).await
    {
        survey.probe(&target).await;
        seen.refusals.clone_from(&survey.refusals);
    }
}

/// Adds the members that got a disk during the stop. Their own statuses are updated too rarely then to show it.
pub(super) async fn add_new_disks(hub: &Hub, seen: &mut Observed) {
    let Some(source) = reachable(hub, seen, &seen.source).await else {
        return;
    };
    let members = seen.members.iter();
    let replicated =
        BTreeMap::from_iter(members.filter_map(|m| Some((m.vm(), &m.status.as_ref()?.volumes))));
    let places = (replicated.keys().cloned()).map(|vm| (vm.namespace, vm.name));
    let has_new_disk = |machine: Value| {
        let vm = VmRef::of(&machine);
        let added = disks::unreplicated(&machine, None, replicated.get(&vm)?);
        (!added.is_empty()).then_some(vm)
    };
    let machines = source.cached().json(VM, "").by_each(Index::NAME, places);
    let found = machines.look_some("", has_new_disk).await;
    seen.with_new_disks = found.map_into(BTreeSet::from_iter);
}

/// Adds the processes that have shown no sign of life, while a planned failover has stopped nothing.
pub(super) async fn add_liveness(hub: &Hub, seen: &mut Observed) {
    let state = seen.request.status.as_ref().and_then(|s| s.state);
    if !needs(state, seen.request.spec.queue).liveness || unplanned::is(seen) {
        return;
    }
    // Without a watch on the Leases, each look would wait for a renewal, and give up its place for that.
    if turn::keeps_waiting(seen) {
        return;
    }
    let mut all = Vec::new();
    for side in [&seen.source, &seen.target] {
        if let Some(cluster) = reachable(hub, seen, side).await {
            all.extend(hub.heartbeats.unrenewed(&cluster, pinned(seen, side)).await);
        }
    }
    seen.unrenewed = all;
}

/// The cluster of a side that has just answered.
pub(super) async fn reachable(hub: &Hub, seen: &Observed, side: &Side) -> Option<ClusterClient> {
    side.resources.present()?;
    let cluster = seen.zone.cluster(&side.cluster)?;
    Some(hub.cluster(&seen.zone, cluster).await.unwatched())
}

/// The nodes of a side that hold members.
fn pinned(seen: &Observed, side: &Side) -> BTreeSet<String> {
    let nodes = seen.members.iter().filter_map(|m| side.node_name(&m.vm()));
    nodes.cloned().collect()
}

/// Whether each of these nodes is Ready.
async fn nodes_of(
    hub: &Hub,
    seen: &Observed,
    side: &Side,
    cluster: &ZoneCluster,
) -> BTreeMap<String, bool> {
    let pinned = pinned(seen, side);
    // Asking an unreachable cluster once more only costs time.
    if pinned.is_empty() {
        return BTreeMap::new();
    }
    let cluster = hub.cluster(&seen.zone, cluster).await;
    let ready = join_all(pinned.iter().map(|node| hub.is_node_ready(&cluster, node))).await;
    pinned
        .into_iter()
        .zip(ready)
        .filter_map(|(node, ready)| Some((node, ready?)))
        .collect()
}

/// Requests of VMs that the failover began with and the group no longer names.
async fn former_members(
    hub: &Hub,
    seen: &Observed,
) -> Result<Vec<Arc<ProtectionRequest>>, ReconcileError> {
    let named = seen.members.iter().map(|m| &m.spec);
    let named = BTreeSet::from_iter(named.map(|spec| (&spec.vm_namespace, &spec.vm_name)));
    let began_with = seen.request.status.iter().flat_map(|s| &s.vm_statuses);
    let former = began_with.filter(|vm| !named.contains(&(&vm.vm_namespace, &vm.vm_name)));
    let former = Vec::from_iter(former.map(|vm| VmRef::new(&vm.vm_namespace, &vm.vm_name)));
    reads::requests_for(hub, &former.iter().collect(), &[]).await
}

/// The mirror, then the resources: resources that are seen equal after a mirror was seen stopped
/// hold every write.
async fn side(hub: &Hub, seen: &Observed, cluster: &ClusterClient, mirror: Evidence) -> Side {
    let mirrors = hub.mirrors(cluster).evidence(mirror);
    let mirror = mirrors.look(seen.group_name()).await;
    if let Some(cause) = mirror.unknown() {
        return Side::unknown(&cluster.name, cause);
    }
    let vms = seen.members.iter().chain(&seen.former);
    Side {
        cluster: cluster.name.clone(),
        mirror,
        resources: resources::of(hub, &cluster.evidence(RESOURCES), vms).await,
        nodes: BTreeMap::new(),
    }
}

/// What is read on the target beside the group itself.
struct Target {
    side: Side,
    nodes: BTreeMap<String, Seen<Node>>,
    agents: Seen<BTreeSet<String>>,
    neighbours: Seen<Vec<Neighbour>>,
    standby: Seen<BTreeMap<VmRef, Constraints>>,
    running: Seen<Vec<(Placed, placement::Node)>>,
    jobs: BTreeMap<String, Seen<Job>>,
}

impl Target {
    fn put_into(self, seen: &mut Observed) {
        seen.target = self.side;
        seen.nodes = self.nodes;
        seen.agents = self.agents;
        seen.neighbours = self.neighbours;
        seen.standby = self.standby;
        seen.running = self.running;
        seen.jobs = self.jobs;
    }
}

async fn look_at_target(hub: &Hub, seen: &Observed, needs: Needs, cluster: &ZoneCluster) -> Target {
    let cluster = hub.cluster(&seen.zone, cluster).await;
    let mut target = Target {
        side: side(hub, seen, &cluster, TARGET_MIRROR).await,
        nodes: BTreeMap::new(),
        agents: seen.agents.clone(),
        neighbours: seen.neighbours.clone(),
        standby: seen.standby.clone(),
        running: Seen::Absent,
        jobs: BTreeMap::new(),
    };
    if target.side.mirror.unknown().is_some() {
        return target;
    }
    let cluster = cluster.unwatched();
    if needs.way_clear {
        let (pinned, nodes) = (
            pinned(seen, &target.side),
            cluster.objects("").evidence(NODES),
        );
        let found = join_all(pinned.iter().map(|name| nodes.look(name))).await;
        if found
            .iter()
            .filter_map(Seen::present)
            .any(safety::is_tainted)
        {
            // Removing a taint concerns every group there, and is not repaired by a later look.
            hub.read_live(Evidence::ALL).await;
            let found = neighbours(hub, seen, needs, &cluster).await;
            target.neighbours = found.map_or_else(Seen::Unknown, Seen::Present);
        }
        target.nodes = pinned.into_iter().zip(found).collect();
    }
    if needs.begins {
        let standby = standby(seen, &cluster).await;
        if let Some(standby) = standby.present().filter(|_| !unplanned::is(seen)) {
            target.running = running(hub, standby, &cluster).await;
        }
        target.standby = standby;
        let agents = reads::agents(hub, &cluster).await;
        target.agents = agents.map_into(|all| {
            all.into_iter()
                .filter(|pod| is_ready(pod))
                .filter_map(|pod| pod.spec.as_ref()?.node_name.clone())
                .collect()
        });
    }
    if let Some(when) = needs.hooks {
        for (index, hook) in hooks::of(seen, when).iter().enumerate() {
            let name = names::hook_job(seen.name(), seen.uid(), when.as_str(), index);
            let job = cluster.objects(&hook.namespace).look(&name).await;
            target.jobs.insert(name, job);
        }
    }
    target
}

/// Other groups on the target, in the scope of the safety check, by their mirrors.
async fn neighbours(
    hub: &Hub,
    seen: &Observed,
    needs: Needs,
    cluster: &ClusterClient,
) -> Result<Vec<Neighbour>, Cause> {
    let zone = ZoneFailovers::read(hub).await.map_err(|error| error.0)?;
    let arriving = arriving(&seen.request, zone.all().filter(|_| needs.begins));
    let scope = seen.zone.spec.failover.safety_check_scope;
    let own = hub.mirror_namespace(&cluster.name);
    let namespace = if scope == SafetyCheckScope::Namespace {
        own.as_str()
    } else {
        ""
    };
    let mirrors = cluster.objects::<ProtectionGroup>(namespace).shared();
    let groups = mirrors.look_all(&mirror_selector()).await;
    let groups = groups.known()?.unwrap_or_default();
    let mut pinned = BTreeMap::new();
    if scope == SafetyCheckScope::Node {
        let node = |it: Listed| Some((it.resource.vm(), it.resource.spec.node_name.clone()));
        let all = resources::listed(cluster).look_some("", node).await;
        pinned.extend(all.known()?.unwrap_or_default());
    }
    let others = groups
        .into_iter()
        .filter(|g| g.name_any() != seen.group_name() || g.namespace().as_ref() != Some(&own));
    let neighbour = |group: Arc<ProtectionGroup>| {
        let node_of = |vm: Option<&VmRef>| pinned.get(vm?).cloned().flatten();
        Neighbour {
            namespace: group.namespace().unwrap_or_default(),
            name: group.name_any(),
            current: group.status.as_ref().and_then(|s| s.current_state),
            arrives: group.namespace().as_ref() == Some(&own)
                && arriving.contains(&group.name_any()),
            nodes: group
                .spec
                .members
                .iter()
                .map(|m| node_of(m.vm_ref.as_ref()))
                .collect(),
        }
    };
    Ok(others.map(neighbour).collect())
}

/// A VirtualMachine of which only the name is read.
#[derive(Clone, Deserialize)]
struct Named {
    metadata: VmRef,
}

/// Which of the members' VirtualMachines exist on the target. Only a planned failover checks what they require of a node.
async fn standby(seen: &Observed, cluster: &ClusterClient) -> Seen<BTreeMap<VmRef, Constraints>> {
    let places = seen.members.iter().map(|member| member.vm());
    let places = places.map(|vm| (vm.namespace, vm.name));
    if unplanned::is(seen) {
        // Each forecast reads them all. The cache keeps this view, so no manifest is parsed twice.
        let all = cluster.view::<Named>(VM, "").by_each(Index::NAME, places);
        let found = all.look_some("", |it: Named| Some((it.metadata, Constraints::default())));
        return found.await.map_into(BTreeMap::from_iter);
    }
    // Not a typed view: the cache would keep that through the failover, when memory is shortest.
    let all = cluster.json(VM, "").by_each(Index::NAME, places);
    let needs =
        |machine: Value| Some((VmRef::of(&machine), placement::constraints::of_vm(&machine)));
    all.look_some("", needs).await.map_into(BTreeMap::from_iter)
}

/// The VMs outside the group that run there and must be kept apart from one of these, with their nodes.
async fn running(
    hub: &Hub,
    standby: &BTreeMap<VmRef, Constraints>,
    cluster: &ClusterClient,
) -> Seen<Vec<(Placed, placement::Node)>> {
    // Only this process changes their roles.
    let bindings = cluster.cached().view::<Binding>(DRBD_RESOURCE, "").shared();
    let vms = match bindings.look_all(&hub.selector()).await {
        Seen::Present(all) => scheduling::related_vms(standby, all.iter().map(|it| &**it)),
        other => return other.map_into(|_| Vec::new()),
    };
    let read = |vm: Placed| async move {
        let (instances, nodes) = (
            cluster.json(INSTANCE, &vm.namespace),
            cluster.objects::<Node>(""),
        );
        let both = futures::join!(instances.look(&vm.name), nodes.look(&vm.node));
        (vm, both)
    };
    let mut reads =
        futures::stream::iter(Vec::from_iter(vms.into_iter().map(read))).buffered(AT_ONCE);
    let mut all = Vec::new();
    while let Some((vm, both)) = reads.next().await {
        match both {
            (Seen::Unknown(why), _) | (_, Seen::Unknown(why)) => return Seen::Unknown(why),
            (Seen::Present(instance), Seen::Present(node)) if !object::has_finished(&instance) => {
                all.push((vm, placement::Node::of(&node)))
            }
            _ => {}
        }
    }
    Seen::Present(all)
}
