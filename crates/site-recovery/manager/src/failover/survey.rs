//! What a failover finds out before it stops anything, and keeps in memory between its rounds. A restarted manager finds
//! it out again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::kind::POD;
use farshore_common::{Cause, CauseKind, Seen, object};
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::{VmRef, names};
use farshore_site_recovery_core::failover::Unrenewed;
use farshore_site_recovery_core::failover::guest::{self, Guest, Probe};
use farshore_site_recovery_core::kinds::INSTANCE;
use futures::{StreamExt, stream};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use serde_json::Value;
use tokio::time::Instant;

/// The Lease that elects a cluster's workload manager.
const WORKLOAD_LEASE: &str = "workload-manager";
/// How long a renewal counts as a sign of life: longer than the interval of any renewal.
const ALIVE: Duration = Duration::from_secs(15);
/// How long a renewal, or a refusal, is not checked again.
const RECENT: Duration = Duration::from_secs(5);
/// How long instances, and dry runs that passed, are not checked again.
const VALID: Duration = Duration::from_secs(30);
/// Requests to one cluster at a time. With more namespaces than this, one list of all instances costs less.
const AT_ONCE: usize = 16;

/// A cluster's workload manager, or the agent of one of its nodes.
type Process = (String, Option<String>);

/// The findings of one request.
#[derive(Clone, Default)]
pub(super) struct Survey {
    /// The members' instances on the source.
    pub guests: BTreeMap<VmRef, Guest>,
    /// The VMs whose pods the target refused.
    pub refusals: Vec<(Vec<VmRef>, Cause)>,
    /// When a round last read live, or had news from the caches. None has the next one read live.
    pub informed: Option<Instant>,
    guests_read: Option<Instant>,
    probed: Option<Instant>,
    leases: BTreeMap<Process, Heartbeat>,
}

/// A Lease as this process saw it. Its time is only compared with itself.
#[derive(Clone)]
struct Heartbeat {
    renew_time: Option<MicroTime>,
    since: Instant,
    has_changed: bool,
}

impl Heartbeat {
    fn changed_within(&self, time: Duration) -> bool {
        self.has_changed && self.since.elapsed() < time
    }
}

impl Survey {
    /// Reads the instances of these VMs. Once they are told to stop (`again` is false), what was read before is kept.
    pub async fn read_guests(&mut self, source: &ClusterClient, vms: BTreeSet<VmRef>, again: bool) {
        if self
            .guests_read
            .is_some_and(|at| !again || at.elapsed() < VALID)
        {
            return;
        }
        let mut namespaces: BTreeSet<&str> = vms.iter().map(|vm| vm.namespace.as_str()).collect();
        if namespaces.len() > AT_ONCE {
            namespaces = [""].into();
        }
        let of_member = |instance: Value| {
            let vm = VmRef {
                namespace: object::namespace(&instance).into(),
                name: object::name(&instance).into(),
            };
            (vms.contains(&vm) && !object::has_finished(&instance))
                .then(|| (vm, Guest::of(&instance)))
        };
        let mut guests = BTreeMap::new();
        for namespace in namespaces {
            match source
                .json(INSTANCE, namespace)
                .look_some("", &of_member)
                .await
            {
                Seen::Present(found) => guests.extend(found),
                Seen::Absent => {}
                Seen::Unknown(_) => return,
            }
        }
        (self.guests, self.guests_read, self.probed) = (guests, Some(Instant::now()), None);
    }

    /// Asks the target, by dry runs, whether it would admit the guests' pods.
    pub async fn probe(&mut self, target: &ClusterClient) {
        if self
            .probed
            .is_some_and(|at| self.refusals.is_empty() || at.elapsed() < RECENT)
        {
            return;
        }
        let ask = |probe: Probe| async move {
            let pods = target.json(POD, object::namespace(&probe.pod));
            let why = pods.dry_run_create(&probe.pod).await.err()?;
            // The API server has no reason or code of its own for a quota.
            let counts = !probe.is_sum
                || why.kind == CauseKind::Unreachable
                || why.to_string().contains("exceeded quota");
            counts.then_some((probe.vms, why))
        };
        let asked = Vec::from_iter(guest::probes(&self.guests).into_iter().map(ask));
        let answers: Vec<_> = stream::iter(asked).buffered(AT_ONCE).collect().await;
        self.refusals = answers.into_iter().flatten().collect();
        self.probed = Some(Instant::now());
    }

    /// Which of a cluster's workload manager and the agents of these nodes were not seen to renew their Lease lately.
    pub async fn unrenewed(
        &mut self,
        cluster: &ClusterClient,
        nodes: BTreeSet<String>,
    ) -> Vec<Unrenewed> {
        let processes = nodes.into_iter().map(Some).chain([None]);
        let due = processes
            .map(|node| (cluster.name.clone(), node))
            .filter(|process| {
                !self
                    .leases
                    .get(process)
                    .is_some_and(|h| h.changed_within(RECENT))
            });
        let read = |process: Process| async move {
            let name = process
                .1
                .as_deref()
                .map_or(WORKLOAD_LEASE.into(), names::agent_lease);
            let leases = cluster.live().objects::<Lease>(WORKLOAD_NAMESPACE);
            (process, leases.look(&name).await)
        };
        let reads = Vec::from_iter(due.map(read));
        let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
        found
            .into_iter()
            .filter_map(|(process, lease)| self.note(process, lease))
            .collect()
    }

    fn note(&mut self, process: Process, lease: Seen<Lease>) -> Option<Unrenewed> {
        let (renew_time, error) = match lease {
            // An agent of release 0.1.0 has no Lease, and a missing permission blocks no failover.
            Seen::Absent => return None,
            Seen::Unknown(why) if why.kind == CauseKind::Forbidden => return None,
            Seen::Unknown(why) => (None, Some(why)),
            // Releasing a Lease changes it too.
            Seen::Present(lease) => {
                let held = lease
                    .spec
                    .filter(|s| s.holder_identity.as_ref().is_some_and(|h| !h.is_empty()));
                (held.and_then(|spec| spec.renew_time), None)
            }
        };
        let known = self.leases.entry(process.clone()).or_insert(Heartbeat {
            renew_time: None,
            since: Instant::now(),
            has_changed: false,
        });
        if renew_time.is_some() && renew_time != known.renew_time {
            *known = Heartbeat {
                has_changed: known.renew_time.is_some(),
                renew_time,
                since: Instant::now(),
            };
        }
        (!known.changed_within(ALIVE)).then(|| Unrenewed {
            cluster: process.0,
            node: process.1,
            error,
            waited: known.since.elapsed(),
        })
    }
}
