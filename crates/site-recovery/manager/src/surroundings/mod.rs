//! Compares the objects around each VM with its standby site, copies what its request wants copied, and checks the room
//! there. One task does it for all requests: no reconcile waits for a list, and they read only its findings.

mod capacity;
mod carry;
mod changes;
mod once;
mod origins;
mod visit;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::inventory::ACCEPT;
use farshore_common::meta;
use farshore_runtime::frame::{Frame, INVENTORY_PAUSE};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::{HUB_BEHIND, PROTECTED};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_core::protection::copies_all;
use farshore_site_recovery_core::surroundings::{self, Checks};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use tokio::time::sleep;

use crate::hub::{Clusters, Hub};
use changes::{Changes, Watched};
use origins::Origins;
use visit::{Progress, Visit};

/// The shortest time between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest. A round in which nothing is due reads only caches.
const PERIOD: Duration = Duration::from_mins(1);
/// VMs that are protected within this time share their first inventory.
const BATCH: Duration = Duration::from_secs(2);
/// VMs that are compared at a time.
const AT_ONCE: usize = 8;

/// Changes the checks of a request, and wakes it if it would report something else.
fn record(hub: &Hub, request: &ProtectionRequest, change: impl FnOnce(&mut Checks)) {
    let old = hub.findings.get(request);
    let mut new = old.clone();
    change(&mut new);
    if new == old {
        return;
    }
    let is_news = !surroundings::is_reported(request, &new);
    hub.findings.set(request, new);
    if is_news {
        hub.wake(
            "ProtectionRequest",
            &hub.namespace,
            meta::name(&request.metadata),
        );
    }
}

/// What one round leaves for the next.
#[derive(Default)]
struct Memory {
    /// By the request's UID.
    followed: BTreeMap<String, Followed>,
    changes: Changes,
    origins: Origins,
}

/// What is remembered of one request.
struct Followed {
    /// What its last visit depended on.
    asked: Asked,
    /// The state of its namespace's watched objects at that time.
    watched: Option<Watched>,
    due: Timestamp,
    progress: Progress,
}

#[derive(PartialEq)]
struct Asked {
    generation: Option<i64>,
    phase: Option<ProtectionPhase>,
    accepted: String,
}

impl Asked {
    fn of(request: &ProtectionRequest) -> Self {
        Self {
            generation: request.metadata.generation,
            phase: request.status.as_ref().and_then(|it| it.phase),
            accepted: meta::annotation(&request.metadata, ACCEPT).into(),
        }
    }
}

/// Whether the standby site has the VM's namespace, and the request knows which site that is.
fn has_standby(request: &ProtectionRequest) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected, Syncing};
    let phase = request.status.as_ref().and_then(|it| it.phase);
    matches!(phase, Some(Syncing | Protected | Degraded | FailingOver))
        && request
            .condition(PROTECTED)
            .is_none_or(|it| it.reason != HUB_BEHIND)
}

/// Never ends.
pub(crate) async fn follow(hub: &Hub) {
    hub.set_kind_rules(surroundings::rules());
    let mut memory = Memory::default();
    loop {
        let (frame, changed) = hub.following("surroundings");
        let watching = hub.with(|_| frame.cached());
        let next = round(&hub.with(Frame::cached), &watching, &mut memory).await;
        let next =
            next.inspect_err(|why| tracing::debug!(%why, "cannot check the VMs' surroundings"));
        let wait = next.ok().flatten().map_or(PERIOD, |due| {
            Duration::try_from(due.duration_since(hub.now())).unwrap_or_default()
        });
        tokio::select! {
            biased;
            () = changed => {}
            () = sleep(wait.min(PERIOD).saturating_sub(PAUSE)) => {}
        }
        sleep(PAUSE).await;
    }
}

/// Visits the requests that are due, and returns when the next is. What is read through `watching` starts the next round.
async fn round(
    hub: &Hub,
    watching: &Hub,
    memory: &mut Memory,
) -> Result<Option<Timestamp>, ReconcileError> {
    let Memory {
        followed,
        changes,
        origins,
    } = memory;
    let requests = watching.objects::<ProtectionRequest>().shared();
    let requests = requests.wake_on(&["/spec", "/status/phase", "/metadata/annotations"]);
    let mut requests = requests.list("").await?;
    requests.retain(|it| !it.volumes().is_empty());
    let uids = BTreeSet::from_iter(requests.iter().map(|it| meta::uid(&it.metadata)));
    followed.retain(|uid, _| uids.contains(&**uid));
    hub.findings.retain(|uid| uids.contains(uid));
    let namespaces = BTreeSet::from_iter(requests.iter().map(|it| &*it.spec.vm_namespace));
    origins.retain(|namespace| namespaces.contains(namespace));
    if requests.is_empty() {
        *changes = Changes::default();
        return Ok(None);
    }
    let zone = hub.read_zone().await?;
    let clusters = hub.clusters(zone.as_ref()).await;
    let mut watched = Clusters::new();
    if followed
        .values()
        .any(|it| !it.progress.watchable.is_empty())
    {
        watched = watching.clusters(zone.as_ref()).await;
    }
    changes.begin(watched);
    let (now, mut due) = (hub.now(), Vec::new());
    for request in &requests {
        let (uid, asked) = (meta::uid(&request.metadata), Asked::of(request));
        let own = followed.entry(uid.into()).or_insert_with(|| {
            let mut progress = Progress::new(request, now);
            if let Some(status) = &request.status {
                progress.recorded.clone_from(&status.primary_copies);
            }
            origins.restore(request, &progress.recorded);
            Followed {
                asked: Asked::of(request),
                watched: None,
                due: now + BATCH,
                progress,
            }
        });
        if own.asked != asked && own.progress.has_begun {
            own.due = now;
        }
        let copies = copies_all(request);
        own.progress.follow(request, copies, now);
        own.asked = asked;
        let watched = changes
            .read(&request.spec.vm_namespace, &own.progress.watchable)
            .await;
        // A watch that begins and finds nothing shows that the inventory has missed nothing.
        if ![watched, own.watched]
            .iter()
            .flatten()
            .any(|it| it.has_objects)
        {
            own.watched = watched;
        }
        // A change during the wait for an inventory is noticed after it, so that the wait ends.
        if watched != own.watched && own.progress.since.is_none() {
            if watched.map(|it| it.shape) == own.watched.map(|it| it.shape) {
                // Controllers change annotations all the time. Those are copied without a new inventory.
                own.due = own.due.min(now + INVENTORY_PAUSE);
            } else {
                (own.due, own.progress.since) = (now, Some(now));
            }
            own.watched = watched;
        }
        if copies && !changes.policies(&request.spec.vm_namespace).is_empty() {
            own.due = now;
        }
        if has_standby(request) && own.due <= now {
            due.push((request.clone(), own.progress.clone()));
        }
    }
    // A visit may find kinds to watch, or end the wait during which a change was put off.
    let again = (!due.is_empty()).then_some(now);
    let accepting = BTreeMap::from_iter(requests.iter().map(|it| {
        let accepted = meta::annotation(&it.metadata, ACCEPT);
        ((&it.spec.vm_namespace, accepted), &**it)
    }));
    let visit = Visit {
        hub,
        clusters: &clusters,
        requests: &requests,
        accepting: accepting.into_values().collect(),
        changes,
        origins,
        shared: Default::default(),
        fixed: Default::default(),
        kept: Default::default(),
        in_use: Default::default(),
    };
    let visits = Vec::from_iter(
        due.into_iter()
            .map(|(request, progress)| visit.run(request, progress)),
    );
    let mut visits = stream::iter(visits).buffered(AT_ONCE);
    while let Some((request, progress, next)) = visits.next().await {
        if let Some(own) = followed.get_mut(meta::uid(&request.metadata)) {
            (own.progress, own.due) = (progress, next);
        }
    }
    if !hub.is_failing_over() {
        let quotas = |request: &ProtectionRequest| {
            let own = followed.get(meta::uid(&request.metadata));
            own.map(|it| it.progress.quotas.clone()).unwrap_or_default()
        };
        let checked = capacity::check(hub, &clusters, &requests, &quotas).await;
        checked.unwrap_or_else(|why| tracing::debug!(%why, "cannot check the standbys' capacity"));
    }
    let waiting = requests.iter().filter(|it| has_standby(it));
    let next = waiting.filter_map(|it| followed.get(meta::uid(&it.metadata)));
    Ok(next.map(|it| it.due).chain(again).min())
}
