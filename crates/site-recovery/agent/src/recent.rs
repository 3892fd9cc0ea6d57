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

/// After the first look that reuses the objects, they are read again within this time. A change of one of them that
/// coincides with a role change is noticed that late.
const REUSE: Duration = Duration::from_secs(30);

/// The objects of one resource.
#[derive(Default)]
pub(crate) struct Recent(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    /// By type and name, as text, which takes the least memory.
    objects: BTreeMap<(&'static str, String), String>,
    /// At the last look: the resource's version and the kernel's state, and both without what a role change alters.
    last: [String; 2],
    reused_since: Option<Instant>,
}

impl Recent {
    /// Begins a look. The objects are kept if a role change explains it; otherwise one of them may have caused it.
    pub fn begin(&self, resource: &DRBDResource, states: &[&ResourceState]) {
        let now = [
            json!([resource.metadata.resource_version, states]).to_string(),
            without_roles(resource, states).to_string(),
        ];
        let mut inner = lock(&self.0);
        let explained = inner.last[0] != now[0] && inner.last[1] == now[1];
        inner.last = now;
        if !explained
            || inner.objects.is_empty()
            || inner
                .reused_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                >= REUSE
        {
            (inner.objects, inner.reused_since) = Default::default();
        }
    }

    /// If this look has reused objects: the time until they must be read again.
    pub fn reused(&self) -> Option<Duration> {
        let since = lock(&self.0).reused_since?;
        Some(REUSE.saturating_sub(since.elapsed()))
    }

    /// Has the next look read everything.
    pub fn forget(&self) {
        *lock(&self.0) = Inner::default();
    }

    /// An object. One that was absent is always read again.
    pub async fn get<K: Serialize + DeserializeOwned + Send>(
        &self,
        objects: &Objects<K>,
        name: &str,
    ) -> Result<Option<K>, ReconcileError> {
        let key = (type_name::<K>(), name.to_owned());
        let known = lock(&self.0)
            .objects
            .get(&key)
            .map(|text| serde_json::from_str(text));
        if let Some(Ok(known)) = known {
            objects.subscribe("/metadata/name", name);
            return Ok(Some(known));
        }
        let found = objects.get(name).await?;
        let text = found
            .as_ref()
            .and_then(|found| serde_json::to_string(found).ok());
        lock(&self.0).objects.extend(text.map(|text| (key, text)));
        Ok(found)
    }
}

fn without_roles(resource: &DRBDResource, states: &[&ResourceState]) -> Value {
    let mut spec = resource.spec.clone();
    (spec.role, spec.role_epoch) = (Role::Unknown, 0);
    let state = |state: &&ResourceState| ResourceState {
        role: Role::Unknown,
        peer_role: Role::Unknown,
        open: false,
        ..(*state).clone()
    };
    let meta = &resource.metadata;
    json!([
        meta.uid,
        meta.annotations,
        spec,
        Vec::from_iter(states.iter().map(state))
    ])
}
