//! Compares the sites for one VM, after copying what its request wants copied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::inventory::{self, Class, Difference, Id, Inventory};
use farshore_common::isolation::POLICY;
use farshore_common::kind::Kind;
use farshore_common::{Cause, CauseKind, meta};
use farshore_runtime::frame::{ClusterClient, INVENTORY_PAUSE, INVENTORY_PERIOD, lock};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::protection_request::PrimaryCopy;
use farshore_site_recovery_core::kinds::{QUOTA, VM};
use farshore_site_recovery_core::surroundings::{self, Comparison, carried};
use jiff::Timestamp;

use super::carry::{self, Carrier, Shared};
use super::changes::{self, Changes};
use super::once::Once;
use super::origins::{self, Origins};
use crate::hub::{Clusters, Hub, named};

/// How soon a difference is read again, or a site that could not be read.
const AGAIN: Duration = Duration::from_mins(1);
/// The most differences of a VM that are read again.
const MOST_RECHECKS: usize = 20;
/// The most that are kept. All VMs of a namespace may have the same thousand.
const MOST_KEPT: usize = 100;

/// The next multiple of [`AGAIN`]. The VMs that share a difference then read it again in one round.
fn again(now: Timestamp) -> Timestamp {
    now + AGAIN
        - Duration::from_secs(now.as_second().unsigned_abs() % AGAIN.as_secs())
        - Duration::from_nanos(now.subsec_nanosecond().unsigned_abs().into())
}

/// Whether a namespace has a NetworkPolicy, or cannot be read.
async fn may_have_policies(cluster: &ClusterClient, namespace: &str) -> bool {
    let policies = cluster.json(POLICY, namespace);
    let found = policies.filter_map("", |_| Some(())).await;
    !found.is_ok_and(|all| all.is_empty())
}

/// What one visit leaves for the next.
#[derive(Clone, Default)]
pub(super) struct Progress {
    source: String,
    copies: bool,
    /// Whether the VM was visited before.
    pub has_begun: bool,
    /// The next verdict needs inventories from after this time.
    pub since: Option<Timestamp>,
    /// The copies on the source may be unpublished until an inventory from after this time was gone through.
    unreleased: Option<Timestamp>,
    /// Whether the copies were gone through in this direction.
    has_followed: bool,
    /// Whether anything around the VM was to be copied then.
    has_objects: bool,
    /// The objects that needed nothing, with their [`Changes::version`] at that time. Without a watch, that is `reread`.
    settled: BTreeMap<Id, u64>,
    /// When the objects without a watch are read again.
    reread: Timestamp,
    /// The request's `status.primaryCopies`.
    pub recorded: Vec<PrimaryCopy>,
    /// The kinds to watch for it.
    pub watchable: Vec<Kind>,
    /// The ResourceQuotas of its namespace on the standby site.
    pub quotas: Vec<String>,
}

impl Progress {
    /// For a request that is seen for the first time. What surrounds its VM may have been created a moment ago.
    pub fn new(request: &ProtectionRequest, now: Timestamp) -> Self {
        Self {
            source: request.spec.source_cluster.clone(),
            since: Some(now),
            unreleased: Some(now),
            ..Self::default()
        }
    }

    /// Forgets what does not hold after a failover, or after copying was turned on or off.
    pub fn follow(&mut self, request: &ProtectionRequest, copies: bool, now: Timestamp) {
        if self.source != request.spec.source_cluster || self.copies != copies {
            // Without copies to turn around, a failover of many VMs starts no inventory of each namespace.
            let needs_inventory = copies && (!self.copies || self.has_objects);
            let mut watchable = std::mem::take(&mut self.watchable);
            watchable.retain(|_| copies);
            *self = Self {
                copies,
                watchable,
                has_begun: self.has_begun,
                recorded: std::mem::take(&mut self.recorded),
                since: if needs_inventory {
                    Some(now)
                } else {
                    self.since
                },
                ..Self::new(request, now)
            };
        }
    }
}

/// By cluster and namespace: an inventory, and what is [`carried::in_use`] there.
type InUse = BTreeMap<(String, String), (Arc<Inventory>, BTreeSet<Id>)>;

/// What all visits of a round share.
pub(super) struct Visit<'a> {
    pub hub: &'a Hub,
    pub clusters: &'a Clusters,
    pub requests: &'a [Arc<ProtectionRequest>],
    /// See [`Carrier::accepting`].
    pub accepting: Vec<&'a ProtectionRequest>,
    pub changes: &'a Changes,
    pub origins: &'a Origins,
    pub shared: Shared,
    /// Whether a difference on a cluster is gone.
    pub fixed: Once<(String, Difference), bool>,
    /// The differences that findings keep, each once.
    pub kept: Mutex<BTreeSet<Arc<Difference>>>,
    pub in_use: Mutex<InUse>,
}

impl Visit<'_> {
    /// Records the comparison, and returns when the next is due.
    pub async fn run(
        &self,
        request: Arc<ProtectionRequest>,
        mut progress: Progress,
    ) -> (Arc<ProtectionRequest>, Progress, Timestamp) {
        // Cached reads never wait, and the Lease's renewal runs in the same task.
        tokio::task::yield_now().await;
        progress.has_begun = true;
        let recorded = progress.recorded.iter();
        let mut objects =
            BTreeSet::from_iter(recorded.map(|it| origins::recorded_key(&request, it)));
        let due = Box::pin(self.compare(&request, &mut progress, &mut objects)).await;
        let mut due = due.unwrap_or_else(|why| {
            let is_first = !matches!(self.hub.findings.get(&request).objects, Some(Ok(_)));
            if is_first {
                super::record(self.hub, &request, |checks| checks.objects = Some(Err(why)));
            }
            self.hub.now() + if is_first { INVENTORY_PAUSE } else { AGAIN }
        });
        if !Box::pin(self.record_copies(&request, &mut progress, &objects)).await {
            due = due.min(self.hub.now() + INVENTORY_PAUSE);
        }
        (request, progress, due)
    }

    /// Records which of these objects are copies on the primary site. False if that remains to be done.
    async fn record_copies(
        &self,
        request: &ProtectionRequest,
        progress: &mut Progress,
        objects: &BTreeSet<origins::Key>,
    ) -> bool {
        let mut copies = Vec::new();
        if progress.copies {
            copies = self.origins.among(request, objects);
        }
        if copies == progress.recorded {
            return true;
        }
        if self.hub.is_in_failover(meta::name(&request.metadata)) {
            return false;
        }
        if let Err(why) = origins::record(self.hub, request, &copies).await {
            tracing::debug!(%why, "cannot record the copies on the primary site");
            return false;
        }
        progress.recorded = copies;
        true
    }

    /// Adds the objects that may be copies to `objects`.
    async fn compare(
        &self,
        request: &ProtectionRequest,
        progress: &mut Progress,
        objects: &mut BTreeSet<origins::Key>,
    ) -> Result<Timestamp, Cause> {
        let (hub, spec) = (self.hub, &request.spec);
        let source = named(self.clusters, &spec.source_cluster).map_err(|it| it.0)?;
        let target = (self.clusters.values().find(|it| it.name != source.name))
            .ok_or("the zone has one cluster")?;
        let namespaces = [spec.vm_namespace.as_str()];
        let primary = hub.inventory(source, &namespaces, progress.since).await?;
        let rules = hub.kind_rules().await;
        let machine = source
            .json(VM, &spec.vm_namespace)
            .look(&spec.vm_name)
            .await
            .known()?;
        let Some((machine, vm)) = machine
            .as_ref()
            .and_then(|it| Some((it, surroundings::root(&rules, it)?)))
        else {
            return Ok(hub.now() + AGAIN);
        };
        let carrier = Carrier {
            zone: &hub.zone,
            rules: &rules,
            source,
            target,
            pod_labels: Inventory::pod_labels(VM.kind, machine),
            accepting: &self.accepting,
            origins: self.origins,
            shared: &self.shared,
        };
        // Before the other site is read, which may be lost. Copies may be there although none is made any more.
        if let Some(since) = progress.unreleased {
            carrier.release(&primary, &vm, objects).await?;
            progress.unreleased = (primary.read_at < since).then_some(since);
        }
        // A failover may begin before the next inventory.
        let policies = self.changes.policies(&spec.vm_namespace);
        if progress.copies && !policies.is_empty() {
            let copied = carrier.hurry(policies, &vm).await;
            copied.unwrap_or_else(|why| tracing::debug!(%why, "cannot copy a changed policy"));
        }
        // A new direction has each copy read on both sites. The failover needs the servers first.
        let is_new_direction = progress.copies && !progress.has_followed;
        let is_awaited = surroundings::unguarded(request).is_some();
        if is_new_direction && !is_awaited && hub.is_in_failover(meta::name(&request.metadata)) {
            return Ok(hub.now() + INVENTORY_PAUSE);
        }
        let since = progress.since;
        let is_fresh = |it: &Inventory| Some(it.read_at) >= since;
        // A first verdict may rest on the inventories of a VM that was protected a moment ago, unless they may lack a policy.
        let waits = matches!(hub.findings.get(request).objects, Some(Ok(_)))
            || progress.copies
                && (is_fresh(&primary)
                    || surroundings::serves_other_policies(&rules, &primary)
                    || may_have_policies(source, &spec.vm_namespace).await);
        if waits && !is_fresh(&primary) {
            return Ok(primary.read_at + INVENTORY_PAUSE);
        }
        let standby = hub.inventory(target, &namespaces, since).await?;
        if waits && !is_fresh(&standby) {
            return Ok(standby.read_at + INVENTORY_PAUSE);
        }
        let mut differences = surroundings::differences(&primary, &standby, &vm);
        let mut found = Comparison {
            fault: rules.fault.clone(),
            managers: primary.managers(&vm),
            ..Comparison::default()
        };
        let mut of_copies = Vec::new();
        if progress.copies {
            let mut lacking = carried::lacking_policies([&primary, &standby], &vm);
            lacking.retain(|id| !inventory::is_accepted(&request.metadata, id));
            let mut settled = BTreeMap::new();
            if hub.now() >= progress.reread {
                progress.reread = hub.now() + INVENTORY_PERIOD;
            }
            let around = carried::objects([&primary, &standby], &vm);
            progress.has_objects = !around.is_empty();
            for object in around {
                let (id, kind) = (object.id.clone(), object.kind.clone());
                objects.insert(origins::key(&id, &kind));
                // Any change in the namespace brings all its VMs here, and must not have all their routes read.
                let version = self.changes.version(&id, &kind).or_else(|| {
                    let is_equal = differences.iter().all(|it| it.entry.id() != id);
                    is_equal.then(|| progress.reread.as_second().unsigned_abs())
                });
                // An object can become wanted without a change of its own.
                let settles_at = if object.is_wanted { version } else { None };
                let is_in_use = || self.is_in_use(target, &standby, &id);
                let class = rules.get(&kind.name()).class;
                // The policies come first, so only those that could not be copied are left.
                let is_unguarded =
                    !lacking.is_empty() && (class == Class::Route || carried::is_service(&kind));
                let remains =
                    match version.is_some() && progress.settled.get(&id) == version.as_ref() {
                        true => Ok(Some(Vec::new())),
                        false => carrier.follow(&object, is_unguarded, &is_in_use).await,
                    };
                let remains = match remains {
                    Ok(Some(remains)) => remains,
                    Ok(None) => continue,
                    // The inventories' verdict stands.
                    Err(why) if matches!(why.kind, CauseKind::Forbidden | CauseKind::Other) => {
                        differences.extend(carry::unlisted(&id, &kind));
                        found.refusal.get_or_insert(why);
                        continue;
                    }
                    Err(why) => return Err(why),
                };
                found.is_withheld |= is_unguarded && !remains.is_empty();
                lacking.retain(|it| {
                    *it != id
                        || remains
                            .iter()
                            .any(|it| it.state == inventory::State::Missing)
                });
                differences.retain(|it| it.entry.id() != id);
                settled.extend(settles_at.filter(|_| remains.is_empty()).map(|it| (id, it)));
                of_copies.extend(remains);
            }
            progress.has_followed = true;
            (progress.settled, progress.watchable) =
                (settled, changes::watchable([&primary, &standby]));
        }
        let is_open = |it: &Difference| !inventory::is_accepted(&request.metadata, &it.entry.id());
        differences.retain(is_open);
        differences = self.recheck(target, differences).await;
        differences.extend(of_copies.into_iter().filter(is_open));
        found.missing_policies = surroundings::missing_policies(&rules, &differences);
        found.could_copy = !progress.copies
            && (differences.iter())
                .any(|it| primary.find(&it.entry).is_some_and(carried::is_carried));
        let members = surroundings::members(&standby, &vm).into_iter();
        let quotas = members.filter(|it| it.id.kind == QUOTA.kind);
        progress.quotas = quotas.map(|it| it.id.name.clone()).collect();
        found.omitted = differences.len().saturating_sub(MOST_KEPT);
        let kept = differences.iter().take(MOST_KEPT);
        found.differences = kept.map(|it| self.keep(it)).collect();
        let read_at = primary.read_at.min(standby.read_at);
        progress.since = since.filter(|it| read_at < *it);
        let mut due = match (progress.since, found.differences.is_empty()) {
            (Some(_), _) => read_at + INVENTORY_PAUSE,
            (None, true) => read_at + INVENTORY_PERIOD,
            (None, false) => again(hub.now()),
        };
        if progress.copies {
            due = due.min(progress.reread);
        }
        super::record(hub, request, |checks| checks.objects = Some(Ok(found)));
        Ok(due)
    }

    /// A difference as this round's other VMs have it.
    fn keep(&self, difference: &Difference) -> Arc<Difference> {
        let mut all = lock(&self.kept);
        if let Some(known) = all.get(difference) {
            return known.clone();
        }
        let new = Arc::new(difference.clone());
        all.insert(new.clone());
        new
    }

    /// Drops the differences that are gone. Each is read once in a round.
    async fn recheck(&self, cluster: &ClusterClient, all: Vec<Difference>) -> Vec<Difference> {
        let mut remaining = Vec::new();
        for (index, difference) in all.into_iter().enumerate() {
            if index < MOST_RECHECKS {
                let read = self.hub.recheck(cluster, vec![difference.clone()]);
                let key = (cluster.name.clone(), difference.clone());
                if self.fixed.get(key, async { read.await.is_empty() }).await {
                    continue;
                }
            }
            remaining.push(difference);
        }
        remaining
    }

    /// Whether something else than this zone's standbys runs behind an object on this cluster.
    fn is_in_use(&self, cluster: &ClusterClient, site: &Arc<Inventory>, object: &Id) -> bool {
        let key = (cluster.name.clone(), object.namespace.clone());
        let mut all = lock(&self.in_use);
        if let Some((read, used)) = all.get(&key)
            && Arc::ptr_eq(read, site)
        {
            return used.contains(object);
        }
        let specs = self.requests.iter().map(|it| &it.spec);
        let standbys = specs
            .filter(|it| it.source_cluster != cluster.name && it.vm_namespace == object.namespace);
        let standbys =
            BTreeSet::from_iter(standbys.map(|it| Id::new(VM.kind, &it.vm_namespace, &it.vm_name)));
        let used = carried::in_use(site, |id| standbys.contains(id));
        let is_used = used.contains(object);
        all.insert(key, (site.clone(), used));
        is_used
    }
}
