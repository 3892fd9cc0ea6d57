//! What the process remembers between two looks at a resource. All of it can be lost: a new process
//! configures once more what is configured already, and goes on.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::{
    Applied, Claimed, Found, StateCopy, Watch, kernel_name, stalled,
};
use farshore_site_recovery_core::drbd::skew::Interruption;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::recent::Recent;
use crate::witness::Terms;

/// How long the result of a probe is used.
const PROBE_LIFETIME: Duration = Duration::from_secs(4);

/// Namespace and name of a DRBDResource.
pub(crate) type Key = (String, String);

/// Shared by the parts of the agent.
pub(crate) struct Memory {
    inner: Mutex<Inner>,
    /// Bumped at each change of the kernel.
    pub(crate) kernel: watch::Sender<u64>,
    pub(crate) terms: Terms,
    /// Held while a verification is begun.
    pub(crate) verify_turn: tokio::sync::Mutex<()>,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            inner: Mutex::default(),
            kernel: watch::Sender::new(0),
            terms: Terms::default(),
            verify_turn: tokio::sync::Mutex::default(),
        }
    }
}

#[derive(Default)]
struct Inner {
    applied: BTreeMap<String, Applied>,
    stalled_since: BTreeMap<String, Timestamp>,
    /// With the UID of the resource.
    watches: BTreeMap<Key, (Option<String>, Watch)>,
    last_writes: BTreeMap<Key, Timestamp>,
    found: BTreeMap<Key, Found>,
    /// The holds that were carried out, each the last of its resource.
    held: BTreeMap<Key, Time>,
    /// What each resource of this node takes, and since when.
    claims: BTreeMap<Key, (Option<Timestamp>, Claimed)>,
    /// Whose the kernel's resources are.
    owners: BTreeMap<String, Key>,
    /// How much of its origin each volume has, by index, with the UID of the claim that it was written to.
    copied: BTreeMap<Key, BTreeMap<i32, (String, i64)>>,
    /// The last copy of persistent state, with the UID of the resource.
    state_copied: BTreeMap<Key, (Option<String>, StateCopy)>,
    recent: BTreeMap<Key, Arc<Recent>>,
    /// When each peer was probed, and why it was unreachable.
    probed: BTreeMap<SocketAddr, (Instant, Option<String>)>,
}

pub(crate) fn key(resource: &DRBDResource) -> Key {
    (
        resource.namespace().unwrap_or_default(),
        resource.name_any(),
    )
}

impl Memory {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A resource is bound to this node.
    pub(crate) fn knows(&self, resource: &DRBDResource) {
        let created = resource.metadata.creation_timestamp.as_ref().map(|t| t.0);
        let mut inner = self.lock();
        inner
            .claims
            .insert(key(resource), (created, Claimed::by(resource)));
        for volume in resource.spec.all_volumes() {
            inner
                .owners
                .insert(kernel_name(resource, volume), key(resource));
        }
    }

    pub(crate) fn recent(&self, key: &Key) -> Arc<Recent> {
        self.lock().recent.entry(key.clone()).or_default().clone()
    }

    pub(crate) fn has(&self, key: &Key) -> bool {
        self.lock().claims.contains_key(key)
    }

    /// Whether a resource of this node has this port, or will.
    pub(crate) fn has_port(&self, port: u16) -> bool {
        let inner = self.lock();
        let mut all = inner.claims.values();
        all.any(|(_, claimed)| claimed.ports.contains(&port.into()))
    }

    /// A resource is gone.
    pub(crate) fn forgets(&self, key: &Key) {
        self.terms.forget(key);
        let mut inner = self.lock();
        inner.claims.remove(key);
        inner.last_writes.remove(key);
        inner.found.remove(key);
        inner.watches.remove(key);
        inner.held.remove(key);
        inner.copied.remove(key);
        inner.recent.remove(key);
        inner.state_copied.remove(key);
        inner.owners.retain(|_, owner| owner != key);
    }

    /// What resources take that came before this one: the first one keeps what two claim.
    pub(crate) fn claimed_before(&self, resource: &DRBDResource) -> Vec<Claimed> {
        let created = resource.metadata.creation_timestamp.as_ref().map(|t| t.0);
        let own = (created, key(resource));
        let inner = self.lock();
        inner
            .claims
            .iter()
            .filter(|(key, (created, _))| (*created, (*key).clone()) < own)
            .map(|(_, (_, claimed))| claimed.clone())
            .collect()
    }

    /// The DRBDResource of a kernel resource.
    pub(crate) fn owner(&self, kernel_resource: &str) -> Option<Key> {
        self.lock().owners.get(kernel_resource).cloned()
    }

    /// The kernel's resources of a DRBDResource, as far as this process has configured them.
    pub(crate) fn of(&self, key: &Key) -> Vec<String> {
        let inner = self.lock();
        let own = inner
            .owners
            .iter()
            .filter(|(name, owner)| *owner == key && inner.applied.contains_key(*name));
        own.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn applied(&self, names: &[String]) -> BTreeMap<String, Applied> {
        let inner = self.lock();
        names
            .iter()
            .filter_map(|n| Some((n.clone(), inner.applied.get(n)?.clone())))
            .collect()
    }

    pub(crate) fn set_applied(&self, name: &str, applied: Option<Applied>) {
        let mut inner = self.lock();
        inner.stalled_since.remove(name);
        match applied {
            Some(applied) => inner.applied.insert(name.into(), applied),
            None => inner.applied.remove(name),
        };
    }

    /// The configuration is not forgotten: a detached Primary without one would be attached, which can hang.
    pub(crate) fn quorum_lifted(&self, name: &str) {
        if let Some(applied) = self.lock().applied.get_mut(name) {
            applied.config.strict = false;
        }
    }

    /// Shows the kernel's state to the watch of one resource, and gives its record. `None` is a kernel that cannot be read.
    pub(crate) fn interruption(
        &self,
        resource: &DRBDResource,
        states: Option<&[ResourceState]>,
        now: Timestamp,
    ) -> Option<Interruption> {
        let mut inner = self.lock();
        let new = || (resource.uid(), Watch::new(resource));
        let entry = inner.watches.entry(key(resource)).or_insert_with(new);
        if entry.0 != resource.metadata.uid {
            *entry = new();
        }
        entry.1.follow(resource);
        entry.1.look(states, now);
        entry.1.record()
    }

    /// Tells the watch of a resource that all its disks were stopped together, or that one is about to change.
    pub(crate) fn set_stopped_together(&self, resource: &DRBDResource, stopped: bool) {
        if let Some((_, watch)) = self.lock().watches.get_mut(&key(resource)) {
            watch.set_stopped_together(stopped);
        }
    }

    /// Shows the kernel's state to all watches. A reconcile may come too late for that: it waits for the API server.
    pub(crate) fn watch(&self, states: Option<&[ResourceState]>, now: Timestamp) {
        for (_, watch) in self.lock().watches.values_mut() {
            watch.look(states, now);
        }
    }

    /// Notes which of these resources may be stalled, and gives since when.
    pub(crate) fn stalled_since(
        &self,
        states: &[ResourceState],
        now: Timestamp,
    ) -> BTreeMap<String, Timestamp> {
        let since = &mut self.lock().stalled_since;
        for state in states {
            if stalled::is_suspect(state) {
                since.entry(state.name.clone()).or_insert(now);
            } else {
                since.remove(&state.name);
            }
        }
        since.clone()
    }

    /// How the resource was when this process saw it first.
    pub(crate) fn found(&self, resource: &DRBDResource, now: Timestamp) -> Found {
        let epoch = resource.spec.role_epoch;
        let mut inner = self.lock();
        *inner
            .found
            .entry(key(resource))
            .or_insert(Found { epoch, at: now })
    }

    /// Takes this look for the first, as a new process would.
    pub(crate) fn found_again(&self, resource: &DRBDResource, now: Timestamp) -> Found {
        self.lock().found.remove(&key(resource));
        self.found(resource, now)
    }

    /// All volumes of a resource were stopped for this `spec.heldUntil`.
    pub(crate) fn holds(&self, key: &Key, until: &Time) {
        self.lock().held.insert(key.clone(), until.clone());
    }

    /// Replication to a resource goes on.
    pub(crate) fn lets_go(&self, key: &Key) {
        self.lock().held.remove(key);
    }

    pub(crate) fn held(&self, key: &Key) -> Option<Time> {
        self.lock().held.get(key).cloned()
    }

    /// How much of its origin a volume has. A claim that was recreated has nothing.
    pub(crate) fn copied(&self, resource: &DRBDResource, index: i32, claim_uid: &str) -> i64 {
        let mut inner = self.lock();
        let volumes = inner.copied.entry(key(resource)).or_default();
        let copied = volumes.entry(index).or_default();
        if copied.0 != claim_uid {
            *copied = (claim_uid.into(), 0);
        }
        copied.1
    }

    pub(crate) fn set_copied(&self, resource: &DRBDResource, index: i32, bytes: i64) {
        let mut inner = self.lock();
        let volumes = inner.copied.get_mut(&key(resource));
        if let Some(copied) = volumes.and_then(|v| v.get_mut(&index)) {
            copied.1 = bytes;
        }
    }

    /// An export counts only as long as it is asked for.
    pub(crate) fn state_copied(&self, resource: &DRBDResource) -> Option<StateCopy> {
        let mut inner = self.lock();
        let (uid, copied) = inner.state_copied.get_mut(&key(resource))?;
        if !resource.spec.options.export_state {
            *copied = StateCopy::Imported;
        }
        (*uid == resource.metadata.uid).then_some(*copied)
    }

    pub(crate) fn set_state_copied(&self, resource: &DRBDResource, copied: StateCopy) {
        let entry = (resource.uid(), copied);
        self.lock().state_copied.insert(key(resource), entry);
    }

    /// The result of a recent probe.
    pub(crate) fn probed(&self, peer: SocketAddr) -> Option<Option<String>> {
        let probed = &mut self.lock().probed;
        probed.retain(|_, (at, _)| at.elapsed() < PROBE_LIFETIME);
        probed.get(&peer).map(|(_, result)| result.clone())
    }

    pub(crate) fn set_probed(&self, peer: SocketAddr, result: Option<String>) {
        self.lock().probed.insert(peer, (Instant::now(), result));
    }

    pub(crate) fn last_write(&self, key: &Key) -> Option<Timestamp> {
        self.lock().last_writes.get(key).copied()
    }

    pub(crate) fn wrote(&self, key: &Key, at: Timestamp) {
        self.lock().last_writes.insert(key.clone(), at);
    }
}
