//! The replication-monitor: reads both workload clusters for each ReplicationGroupStatus at its interval, and writes what
//! `farshore_site_recovery_core::replication` computes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::Seen;
use farshore_runtime::frame::{ClusterClient, Controller, Frame, lock};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::meta::{labels, managers};
use farshore_site_recovery_api::{
    DRBDResource, ProtectionGroup, ProtectionRequest, RPOEvent, ReplicationGroupStatus, VmRef,
};
use farshore_site_recovery_core::failover::resolve_members;
use farshore_site_recovery_core::replication::{
    Observed, brief_request, brief_resource, decide, is_event_of, surplus,
};
use futures::future::join_all;
use jiff::Timestamp;
use kube::ResourceExt;
use tokio::time::Instant;

use crate::hub::Hub;
use crate::reads::vm_of;

/// How long one snapshot serves all groups.
const FRESH: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Monitor {
    hub: Hub,
    polls: Arc<Mutex<BTreeMap<String, Poll>>>,
    snapshot: Arc<tokio::sync::Mutex<Option<Arc<Snapshot>>>>,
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

/// The hub's requests and the resources of both clusters.
struct Snapshot {
    at: Instant,
    requests: Vec<ProtectionRequest>,
    clusters: BTreeMap<String, Seen<BTreeMap<VmRef, DRBDResource>>>,
}

/// The controller of ReplicationGroupStatuses.
pub fn controller(hub: &Hub) -> Controller {
    let monitor = Monitor {
        hub: hub.clone(),
        polls: Arc::default(),
        snapshot: Arc::default(),
    };
    let polls = monitor.polls.clone();
    Controller::new(&monitor, |monitor, status| Box::pin(monitor.poll(status)))
        .named(managers::REPLICATION_MONITOR)
        .concurrency(4)
        .on_gone(move |_, name| {
            lock(&polls).remove(&name);
            Box::pin(async {})
        })
}

impl Monitor {
    async fn poll(&self, monitor: ReplicationGroupStatus) -> Result<Requeue, ReconcileError> {
        let (hub, name, generation) = (&self.hub, monitor.name_any(), monitor.metadata.generation);
        // The status only informs, and an RPOEvent is named after the status that it follows.
        hub.trust_cache();
        let interval = u64::try_from(monitor.spec.polling_interval_seconds).unwrap_or(15);
        let last = lock(&self.polls).get(&name).copied();
        if let Some(last) = last.filter(|last| last.generation == generation) {
            let rest = Duration::from_secs(interval).saturating_sub(last.at.elapsed());
            if !rest.is_zero() {
                return Ok(Requeue::After(rest));
            }
        }
        let groups = hub.objects::<ProtectionGroup>().wake_on(&["/metadata/uid"]);
        let Some(group) = groups.get(&monitor.spec.protection_group_ref.name).await? else {
            // It is deleted with its group.
            return Ok(Requeue::Change);
        };
        let (at, snapshot) = (Instant::now(), self.snapshot().await?);
        let (members, unresolved) = resolve_members(&group, &snapshot.requests);
        let of_members = |all: &BTreeMap<VmRef, DRBDResource>| {
            members
                .iter()
                .filter_map(|m| Some((m.vm(), all.get(&m.vm())?.clone())))
                .collect()
        };
        let clusters = snapshot
            .clusters
            .iter()
            .map(|(name, seen)| (name.clone(), seen.map(of_members)))
            .collect();
        let seen = Observed {
            monitor,
            members,
            unresolved,
            clusters,
            last_poll: last.and_then(|last| last.reached),
        };
        let now = hub.now();
        let decision = decide(&seen, now);
        if let Some(event) = &decision.event {
            self.record(event).await?;
        }
        let (mut metadata, before) = (
            seen.monitor.metadata.clone(),
            seen.monitor.status.clone().unwrap_or_default(),
        );
        hub.beside(&seen.monitor)
            .patch_status(&mut metadata, &before, &decision.status)
            .await?;
        hub.publish(&seen.monitor, &decision.notes).await;
        let reached = seen
            .clusters
            .values()
            .any(|c| c.present().is_some())
            .then_some(now)
            .or(seen.last_poll);
        lock(&self.polls).insert(
            name,
            Poll {
                at,
                generation,
                reached,
            },
        );
        Ok(Requeue::After(decision.requeue))
    }

    async fn snapshot(&self) -> Result<Arc<Snapshot>, ReconcileError> {
        let mut kept = self.snapshot.lock().await;
        // Never two in memory.
        if let Some(recent) = kept.take().filter(|snapshot| snapshot.at.elapsed() < FRESH) {
            return Ok(kept.insert(recent).clone());
        }
        let hub = self.hub.with(Frame::unwatched);
        let requests = hub
            .objects()
            .filter_map("", |r| Some(brief_request(r)))
            .await?;
        let clusters = hub.clusters(hub.read_zone().await?.as_ref()).await;
        let resources = join_all(clusters.values().map(|cluster| self.resources(cluster))).await;
        let clusters = clusters.into_keys().zip(resources).collect();
        Ok(kept
            .insert(Arc::new(Snapshot {
                at: Instant::now(),
                requests,
                clusters,
            }))
            .clone())
    }

    async fn resources(&self, cluster: &ClusterClient) -> Seen<BTreeMap<VmRef, DRBDResource>> {
        // A lost cluster must show at this poll, not when its watch is overdue.
        if let Err(cause) = cluster.at("/version").await {
            return Seen::Unknown(cause);
        }
        let by_vm = |r| Some((vm_of(&r), brief_resource(r)));
        cluster
            .objects("")
            .look_some(&self.hub.selector(), by_vm)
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
