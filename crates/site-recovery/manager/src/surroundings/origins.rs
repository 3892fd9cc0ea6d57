//! Remembers the copies that were seen on a primary site, so that the original of a deleted one can be deleted.
//!
//! Each request keeps those of its VM in `status.primaryCopies`, which only this task writes. A mark on the original could not
//! be written while its site is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use farshore_common::inventory::{Id, Resource};
use farshore_common::meta;
use farshore_runtime::frame::{ClusterClient, lock};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::protection_request::PrimaryCopy;
use farshore_site_recovery_core::surroundings::carried;
use serde_json::{Value, json};

use crate::hub::Hub;

/// An object's namespace, resource and name.
pub(super) type Key = (String, String, String);

pub(super) fn key(id: &Id, kind: &Resource) -> Key {
    (id.namespace.clone(), kind.name(), id.name.clone())
}

/// The key of a copy that a request has recorded.
pub(super) fn recorded_key(request: &ProtectionRequest, copy: &PrimaryCopy) -> Key {
    let namespace = request.spec.vm_namespace.clone();
    (namespace, copy.resource.clone(), copy.name.clone())
}

/// The copies of all requests: the VMs behind one object must agree on it.
#[derive(Default)]
pub(super) struct Origins(Mutex<BTreeMap<Key, PrimaryCopy>>);

impl Origins {
    /// Notes what the primary site has of an object. None forgets it.
    pub fn note(&self, primary: &ClusterClient, id: &Id, kind: &Resource, object: Option<&Value>) {
        // The original of a Secret is never deleted.
        if kind.is_secret() {
            return;
        }
        let Some(origin) = object.and_then(carried::origin) else {
            lock(&self.0).remove(&key(id, kind));
            return;
        };
        let mut copy = PrimaryCopy::default();
        (copy.cluster, copy.resource) = (primary.name.clone(), kind.name());
        (copy.name, copy.origin) = (id.name.clone(), origin);
        lock(&self.0).insert(key(id, kind), copy);
    }

    /// The copy that this cluster was seen to have while it was the primary.
    pub fn get(&self, primary: &str, key: &Key) -> Option<PrimaryCopy> {
        let all = lock(&self.0);
        all.get(key).filter(|it| it.cluster == primary).cloned()
    }

    /// Those of these objects that are copies on a request's primary site.
    pub fn among(&self, request: &ProtectionRequest, objects: &BTreeSet<Key>) -> Vec<PrimaryCopy> {
        let primary = &request.spec.source_cluster;
        Vec::from_iter(objects.iter().filter_map(|key| self.get(primary, key)))
    }

    /// Takes over what an earlier process has recorded in a request, unless the VM has failed over since.
    pub fn restore(&self, request: &ProtectionRequest, recorded: &[PrimaryCopy]) {
        let (primary, mut all) = (&request.spec.source_cluster, lock(&self.0));
        for copy in recorded.iter().filter(|it| it.cluster == *primary) {
            let known = all.entry(recorded_key(request, copy));
            known.or_insert_with(|| copy.clone());
        }
    }

    /// Forgets the namespaces that are not wanted.
    pub fn retain(&self, is_wanted: impl Fn(&str) -> bool) {
        lock(&self.0).retain(|(namespace, ..), _| is_wanted(namespace));
    }
}

/// Writes a request's `status.primaryCopies`.
pub(super) async fn record(
    hub: &Hub,
    request: &ProtectionRequest,
    copies: &[PrimaryCopy],
) -> Result<(), ReconcileError> {
    let patch = json!({
        "metadata": {"uid": request.metadata.uid},
        "status": {"primaryCopies": (!copies.is_empty()).then_some(copies)},
    });
    let requests = hub.objects::<ProtectionRequest>();
    requests
        .merge_status(meta::name(&request.metadata), &patch)
        .await
}
