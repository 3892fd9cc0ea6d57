//! The manager's metrics, computed from the caches at each scrape.

mod ended;
mod figures;

use std::sync::{Arc, Mutex, PoisonError};

use ended::Ended;
use farshore_runtime::frame::{Frame, Own};
use farshore_runtime::metrics::{Figures, Metrics};
use farshore_runtime::reconcile::ReconcileError;
use farshore_runtime::webhook::Webhooks;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, RPOEvent,
    ReplicationGroupStatus, TestFailover,
};
use k8s_openapi::api::coordination::v1::Lease;

use crate::hub::Hub;

/// The objects of a zone that figures are taken from.
struct Seen {
    zone: ProtectionZone,
    requests: Vec<ProtectionRequest>,
    groups: Vec<ProtectionGroup>,
    replication: Vec<ReplicationGroupStatus>,
    failovers: Vec<FailoverRequest>,
    tests: Vec<TestFailover>,
    events: Vec<RPOEvent>,
    leases: Vec<Lease>,
}

/// The metrics of a zone, with what its webhooks refused.
pub fn metrics(hub: &Hub, webhooks: &Webhooks) -> Metrics {
    let ended = Arc::new(Mutex::new(Ended::since(hub.now())));
    let (hub, webhooks) = (hub.with(Frame::cached), webhooks.clone());
    Metrics::new(move || {
        let (hub, webhooks, ended) = (hub.clone(), webhooks.clone(), ended.clone());
        async move {
            let mut figures = Figures::default();
            if let Some(seen) = look(&hub).await? {
                figures::add(&mut figures, &seen, hub.now());
                let mut ended = ended.lock().unwrap_or_else(PoisonError::into_inner);
                ended.count(&seen);
                ended.add(&mut figures);
            }
            webhooks.count(&mut figures);
            Ok(figures)
        }
    })
}

async fn look(hub: &Hub) -> Result<Option<Seen>, ReconcileError> {
    let Some(zone) = hub.read_zone().await? else {
        return Ok(None);
    };
    let (requests, groups, replication, failovers, tests, events, leases) = tokio::try_join!(
        all(hub),
        all(hub),
        all(hub),
        all(hub),
        all(hub),
        all(hub),
        all(hub)
    )?;
    Ok(Some(Seen {
        zone,
        requests,
        groups,
        replication,
        failovers,
        tests,
        events,
        leases,
    }))
}

async fn all<K: Own>(hub: &Hub) -> Result<Vec<K>, ReconcileError> {
    hub.objects().list("").await
}
