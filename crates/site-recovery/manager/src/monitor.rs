//! The replication-monitor: writes what `farshore_site_recovery_core::replication` computes, whenever a member's
//! DRBDResource changes and at the interval of each ReplicationGroupStatus.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::{Cause, Seen};
use farshore_runtime::frame::{ClusterClient, Controller, Frame, Pace, lock};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::meta::{labels, managers};
use farshore_site_recovery_api::{
    DRBDResource, ProtectionGroup, ProtectionRequest, RPOEvent, ReplicationGroupStatus, VmRef,
};
use farshore_site_recovery_core::failover::resolve_members;
use farshore_site_recovery_core::replication::{
    Observed, brief_request, brief_resource, decide, is_event_of, is_news, surplus,
};
use futures::future::join_all;
use jiff::Timestamp;
use kube::ResourceExt;
use tokio::time::Instant;

use crate::hub::{Clusters, Hub};
use crate::reads::{self, vm_of};

/// How long one probe of the clusters serves the polls of all groups.
const FRESH: Duration = Duration::from_secs(2);
/// Shortest time between two updates of a group.
const PACE: Duration = Duration::from_secs(1);

type Resources = Seen<BTreeMap<VmRef, DRBDResource>>;

#[derive(Clone)]
struct Monitor {
    hub: Hub,
    polls: Arc<Mutex<BTreeMap<String, Poll>>>,
    probe: Arc<tokio::sync::Mutex<()>>,
    probed: Arc<Mutex<Option<Probe>>>,
}

impl AsMut<Frame> for Monitor {
    fn as_mut(&mut self) -> &mut Frame {
        self.hub.as_mut()
    }
}

/// When a group was polled, and for which spec.
#[derive(Clone, Copy)]
struct Poll {
    at: Instant,
    generation: Option<i64>,
    /// When a cluster was last reachable.
    reached: Option<Timestamp>,
}

/// The clusters that did not answer when they were last asked.
#[derive(Clone)]
struct Probe {
    at: Instant,
    unreachable: BTreeMap<String, Cause>,
}

/// The controller of ReplicationGroupStatuses.
pub fn controller(hub: &Hub) -> Controller {
    let monitor = Monitor {
        hub: hub.clone(),
        polls: Arc::default(),
        probe: Arc::default(),
        probed: Arc::default(),
    };
    let polls = monitor.polls.clone();
    let pace = |monitor: &ReplicationGroupStatus| {
        let members = monitor.status.as_ref().map_or(0, |s| s.vms.len());
        let interval = PACE.max(reads::report_interval(members));
        Pace { interval, members }
    };
    Controller::with_pace(&monitor, pace, |monitor, status| {
        Box::pin(monitor.update(status))
    })
    .named(managers::REPLICATION_MONITOR)
    .concurrency(4)
    .on_gone(move |_, name| {
        lock(&polls).remove(&name);
        Box::pin(async {})
    })
}

impl Monitor {
    async fn update(&self, monitor: ReplicationGroupStatus) -> Result<Requeue, ReconcileError> {
        let (hub, name, generation) = (&self.hub, monitor.name_any(), monitor.metadata.generation);
        // The status only informs, and an RPOEvent is named after the status that it follows.
        hub.trust_cache();
        let interval = u64::try_from(monitor.spec.polling_interval_seconds).unwrap_or(15);
        let interval = Duration::from_secs(interval);
        let last = lock(&self.polls).get(&name).copied();
        let recent =
            last.filter(|last| last.generation == generation && last.at.elapsed() < interval);
        let at = recent.map_or_else(Instant::now, |last| last.at);
        let groups = hub.objects::<ProtectionGroup>().wake_on(&["/spec/members"]);
        let Some(group) = groups.get(&monitor.spec.protection_group_ref.name).await? else {
            // It is deleted with its group.
            return Ok(Requeue::Change);
        };
        let mut seen = self.observe(monitor, &group, recent.is_none()).await?;
        seen.last_poll = last.and_then(|last| last.reached);
        let now = hub.now();
        let decision = decide(&seen, now);
        let before = seen.monitor.status.clone().unwrap_or_default();
        if recent.is_none() || is_news(&before, &decision.status) {
            if let Some(event) = &decision.event {
                self.record(event).await?;
            }
            hub.beside(&seen.monitor)
                .patch_status(
                    &mut seen.monitor.metadata.clone(),
                    &before,
                    &decision.status,
                )
                .await?;
            hub.publish(&seen.monitor, &decision.notes).await;
        }
        let answered = seen.clusters.values().any(|c| c.present().is_some());
        let reached = answered.then_some(now).or(seen.last_poll);
        lock(&self.polls).insert(
            name,
            Poll {
                at,
                generation,
                reached,
            },
        );
        Ok(Requeue::After(interval.saturating_sub(at.elapsed())))
    }

    async fn observe(
        &self,
        monitor: ReplicationGroupStatus,
        group: &ProtectionGroup,
        is_poll: bool,
    ) -> Result<Observed, ReconcileError> {
        let hub = &self.hub;
        let fields = &["/spec/sourceCluster", "/status"];
        let requests = reads::requests_waking_on(hub, group, fields).await?;
        let requests = Vec::from_iter(requests.into_iter().map(brief_request));
        let (members, unresolved) = resolve_members(group, &requests);
        let zone = hub.with(Frame::unwatched).read_zone().await?;
        let clusters = hub.clusters(zone.as_ref()).await;
        let unreachable = self.unreachable(&clusters, is_poll).await;
        let reads = clusters.iter().map(|(name, cluster)| async {
            match unreachable.get(name) {
                Some(cause) => Seen::Unknown(cause.clone()),
                None => self.resources(cluster, &members).await,
            }
        });
        let resources = join_all(Vec::from_iter(reads)).await;
        let resources: BTreeMap<_, _> = clusters.keys().cloned().zip(resources).collect();
        Ok(Observed {
            lost_nodes: lost_nodes(hub, &clusters, &resources).await,
            monitor,
            members,
            unresolved,
            clusters: resources,
            last_poll: None,
        })
    }

    /// A poll asks each cluster: a lost one must show now, not when its watch is overdue.
    async fn unreachable(&self, clusters: &Clusters, is_poll: bool) -> BTreeMap<String, Cause> {
        let known = || lock(&self.probed).clone();
        if let Some(last) = known().filter(|_| !is_poll) {
            return last.unreachable;
        }
        let _one_at_a_time = self.probe.lock().await;
        if let Some(last) = known().filter(|last| last.at.elapsed() < FRESH) {
            return last.unreachable;
        }
        let answers = join_all(clusters.values().map(|cluster| cluster.at("/version"))).await;
        let failed = clusters.keys().zip(answers);
        let unreachable: BTreeMap<_, _> = failed
            .filter_map(|(name, answer)| Some((name.clone(), answer.err()?)))
            .collect();
        *lock(&self.probed) = Some(Probe {
            at: Instant::now(),
            unreachable: unreachable.clone(),
        });
        unreachable
    }

    /// The members' resources, whose changes wake the monitor.
    async fn resources(&self, cluster: &ClusterClient, members: &[ProtectionRequest]) -> Resources {
        let mut found = BTreeMap::new();
        let names = members
            .iter()
            .map(|m| m.status.as_ref()?.drbd_resource_name.as_ref());
        let names: Option<Vec<&String>> = names.collect();
        if let Some(names) = names.filter(|all| all.len() <= reads::FEW) {
            for (member, name) in members.iter().zip(names) {
                match cluster.objects(&member.spec.vm_namespace).look(name).await {
                    Seen::Present(resource) => {
                        drop(found.insert(member.vm(), brief_resource(resource)))
                    }
                    Seen::Absent => {}
                    Seen::Unknown(cause) => return Seen::Unknown(cause),
                }
            }
            return Seen::Present(found);
        }
        let all = cluster.objects::<DRBDResource>("");
        let vms: BTreeSet<VmRef> = members.iter().map(ProtectionRequest::vm).collect();
        vms.iter()
            .for_each(|vm| all.subscribe("/spec/vmRef/name", &vm.name));
        let of_member = |r| Some((vm_of(&r), brief_resource(r))).filter(|(vm, _)| vms.contains(vm));
        all.unwatched()
            .look_some(&self.hub.selector(), of_member)
            .await
            .map_into(BTreeMap::from_iter)
    }

    /// Creates the record, unless a process that then died did; then deletes what is too old.
    async fn record(&self, event: &RPOEvent) -> Result<(), ReconcileError> {
        let events = self
            .hub
            .live()
            .unwatched()
            .own::<RPOEvent>(&self.hub.namespace);
        let mut all = events
            .list(&format!(
                "{}={}",
                labels::PROTECTION_GROUP,
                event.spec.protection_group
            ))
            .await?;
        if !all.iter().any(|e| is_event_of(&e.name_any(), event)) {
            events.create(event).await?;
            all.push(event.clone());
        }
        for name in surplus(&all) {
            events.delete(&name).await?;
        }
        Ok(())
    }
}

/// While one cluster is unreachable, the members' nodes on the other that are not Ready.
async fn lost_nodes(
    hub: &Hub,
    clusters: &Clusters,
    resources: &BTreeMap<String, Resources>,
) -> BTreeSet<(String, String)> {
    let mut lost = BTreeSet::new();
    if resources.values().all(|r| r.unknown().is_none()) {
        return lost;
    }
    for (cluster, resources) in clusters.values().zip(resources.values()) {
        let all = resources.present().into_iter().flat_map(BTreeMap::values);
        let nodes: BTreeSet<&String> = all.filter_map(|r| r.spec.node_name.as_ref()).collect();
        for node in nodes {
            if hub.is_node_ready(cluster, node).await == Some(false) {
                lost.insert((cluster.name.clone(), node.clone()));
            }
        }
    }
    lost
}
