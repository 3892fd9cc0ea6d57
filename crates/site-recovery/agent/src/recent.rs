//! What the last look at a resource has read from the API server: its pod, Secret, claims and PVs.
//!
//! A role change takes several looks on each side, and changes none of these. Reading them each time would be most of a
//! failover's requests. The kernel and the disks are always looked at afresh.

use std::any::type_name;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_runtime::frame::{Objects, lock};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_core::drbd::model::ResourceState;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::Instant;

/// The objects are read again within this time: Secrets, PVs and a VM's own claims have no watch.
const REUSE: Duration = Duration::from_secs(300);

/// The objects of one resource.
#[derive(Default)]
pub(crate) struct Recent(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    /// By type and name: what its watch had seen before it was read, and its text, which takes the least memory.
    objects: BTreeMap<(&'static str, String), (Option<u64>, String)>,
    read_at: Option<Instant>,
    /// At the last look: the resource's version, the kernel's state, and both without what a role change alters.
    version: Option<String>,
    states: Vec<ResourceState>,
    without_roles: String,
    reused: bool,
}

impl Recent {
    /// Begins a look. The objects are kept if a role change explains it; otherwise one of them may have caused it.
    pub fn begin(&self, resource: &DRBDResource, states: Vec<ResourceState>) {
        let without_roles = without_roles(resource, &states).to_string();
        let (version, mut inner) = (resource.metadata.resource_version.clone(), lock(&self.0));
        inner.reused = (inner.version != version || inner.states != states)
            && inner.without_roles == without_roles
            && inner.read_at.is_some_and(|at| at.elapsed() < REUSE);
        (inner.version, inner.states, inner.without_roles) = (version, states, without_roles);
        if !inner.reused {
            (inner.objects, inner.read_at) = (BTreeMap::new(), Some(Instant::now()));
        }
    }

    /// Whether the last look has seen a resource of the kernel in this state.
    pub fn has_seen(&self, state: &ResourceState) -> bool {
        lock(&self.0).states.contains(state)
    }

    /// If this look has reused objects: the time until they must be read again.
    pub fn reused(&self) -> Option<Duration> {
        let inner = lock(&self.0);
        let read_at = inner.read_at.filter(|_| inner.reused)?;
        Some(REUSE.saturating_sub(read_at.elapsed()))
    }

    /// Has the next look read everything.
    pub fn forget(&self) {
        let mut inner = lock(&self.0);
        (inner.objects, inner.read_at) = Default::default();
    }

    /// An object. One that was absent, or that its watch has seen change, is always read again.
    pub async fn get<K: Serialize + DeserializeOwned + Send>(
        &self,
        objects: &Objects<K>,
        name: &str,
    ) -> Result<Option<K>, ReconcileError> {
        let key = (type_name::<K>(), name.to_owned());
        let version = objects.watched_version(name);
        let known = lock(&self.0)
            .objects
            .get(&key)
            .filter(|(read, _)| *read == version)
            .map(|(_, text)| serde_json::from_str(text));
        if let Some(Ok(known)) = known {
            return Ok(Some(known));
        }
        let found = objects.get(name).await?;
        let text = found
            .as_ref()
            .and_then(|found| serde_json::to_string(found).ok());
        let mut inner = lock(&self.0);
        match text {
            Some(text) => inner.objects.insert(key, (version, text)),
            None => inner.objects.remove(&key),
        };
        Ok(found)
    }
}

fn without_roles(resource: &DRBDResource, states: &[ResourceState]) -> Value {
    let mut spec = resource.spec.clone();
    (spec.role, spec.role_epoch) = (Role::Unknown, 0);
    let state = |state: &ResourceState| ResourceState {
        role: Role::Unknown,
        peer_role: Role::Unknown,
        open: false,
        ..state.clone()
    };
    let meta = &resource.metadata;
    json!([
        meta.uid,
        meta.annotations,
        spec,
        Vec::from_iter(states.iter().map(state))
    ])
}
