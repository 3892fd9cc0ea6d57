//! The signs of life of the sites' workload managers and node agents. A Lease's time is only compared with itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use farshore_common::{CauseKind, Seen, meta};
use farshore_runtime::frame::{ClusterClient, lock};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::failover::Unrenewed;
use futures::{StreamExt, stream};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use tokio::time::Instant;

/// The Lease that elects a cluster's workload manager.
const WORKLOAD_LEASE: &str = "workload-manager";
/// How long a renewal counts as a sign of life: longer than the interval of any renewal.
const ALIVE: Duration = Duration::from_secs(15);
/// Requests to one cluster at a time.
const AT_ONCE: usize = 16;

/// By cluster and name of the Lease.
#[derive(Default)]
pub struct Heartbeats(Mutex<BTreeMap<(String, String), Heartbeat>>);

#[derive(Clone)]
struct Heartbeat {
    renew_time: Option<MicroTime>,
    /// When it was first seen as it is.
    since: Instant,
    has_changed: bool,
    looked: Instant,
}

impl Heartbeat {
    fn is_alive(&self) -> bool {
        self.has_changed && self.since.elapsed() < ALIVE
    }
}

impl Heartbeats {
    /// Records a look at a Lease; None if it could not be read.
    fn note(&self, cluster: &str, name: &str, lease: Option<&Lease>) -> Heartbeat {
        // Releasing a Lease changes it too.
        let spec = lease.and_then(|lease| lease.spec.as_ref());
        let held = spec.filter(|s| s.holder_identity.as_ref().is_some_and(|h| !h.is_empty()));
        let (renew_time, now) = (held.and_then(|s| s.renew_time.clone()), Instant::now());
        let first = Heartbeat {
            renew_time: None,
            since: now,
            has_changed: false,
            looked: now,
        };
        let mut all = lock(&self.0);
        let key = (cluster.to_owned(), name.to_owned());
        let known = all.entry(key).or_insert(first.clone());
        // A change after a gap may be of any age.
        if now - known.looked >= ALIVE {
            *known = first;
        }
        if renew_time.is_some() && renew_time != known.renew_time {
            (known.has_changed, known.since) = (known.renew_time.is_some(), now);
            known.renew_time = renew_time;
        }
        known.looked = now;
        known.clone()
    }

    /// Records the Leases of a cluster, if they are cached, and forgets those that nothing has looked at lately.
    pub async fn look(&self, cluster: &ClusterClient) {
        let leases = cluster.objects::<Lease>(WORKLOAD_NAMESPACE).shared();
        if leases.is_cached()
            && let Seen::Present(all) = leases.look_all("").await
        {
            for lease in all {
                self.note(&cluster.name, meta::name(&lease.metadata), Some(&lease));
            }
        }
        lock(&self.0).retain(|_, known| known.looked.elapsed() < ALIVE);
    }

    /// Which of a cluster's workload manager and the agents of these nodes were not seen to renew their Lease lately. Only
    /// theirs are read.
    pub async fn unrenewed(
        &self,
        cluster: &ClusterClient,
        nodes: BTreeSet<String>,
    ) -> Vec<Unrenewed> {
        let read = |node: Option<String>| async move {
            let name = (node.as_deref()).map_or(WORKLOAD_LEASE.into(), names::agent_lease);
            let key = (cluster.name.clone(), name.clone());
            if lock(&self.0).get(&key).is_some_and(Heartbeat::is_alive) {
                return None;
            }
            let leases = cluster.live().objects::<Lease>(WORKLOAD_NAMESPACE);
            let lease = leases.look(&name).await;
            // Neither a missing Lease nor a missing permission shows that the process is down, so they block no failover.
            let error = lease.unknown().cloned();
            if lease.is_absent() || (error.as_ref()).is_some_and(|e| e.kind == CauseKind::Forbidden)
            {
                return None;
            }
            let heartbeat = self.note(&cluster.name, &name, lease.present());
            (!heartbeat.is_alive()).then(|| Unrenewed {
                cluster: cluster.name.clone(),
                node,
                error,
                waited: heartbeat.since.elapsed(),
            })
        };
        let reads = Vec::from_iter(nodes.into_iter().map(Some).chain([None]).map(read));
        let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
        found.into_iter().flatten().collect()
    }
}
