//! What goes with its owners, and what its owners wait for.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::{Collector, ObjectKey, Who, drop_finalizer};
use crate::builtin::crd;
use crate::handlers::delete::{FOREGROUND, ORPHAN, Propagation};
use crate::meta;
use crate::request::Endpoint;
use crate::store::Key;

enum Owner {
    Solid,
    /// Being deleted in the foreground: waits for its dependents.
    Foreground(ObjectKey),
    Absent,
    /// Of a kind this server does not serve (yet): nothing can be said about it.
    Unknown,
}

impl Collector {
    /// Looks again at those of the owners whose deletion waits for their dependents.
    pub(super) async fn owners_wait(&mut self, owners: &[Value], namespace: &str) {
        for owner in owners {
            if let Owner::Foreground(place) = self.owner(owner, namespace)
                && let Some(stored) = self.server.store.get(&place.0, &place.1)
            {
                self.foreground(&place, &stored.value).await;
            }
        }
    }

    /// Of owners of a kind that nobody serves nothing is known: their dependents are judged when it is served.
    pub(super) async fn kinds_appear(&mut self, definition: &Value, before: Option<&Value>) {
        let served = |crd: &Value| match crd::is_established(crd) {
            true => crd::served_kinds(crd),
            false => Vec::new(),
        };
        let before = before.map(served).unwrap_or_default();
        let mut served = served(definition);
        served.retain(|kind| !before.contains(kind));
        self.judge_owned_by(&served).await;
    }

    /// A definition goes after its objects, and so do their dependents, though nobody serves the kind of their owners by
    /// now.
    pub(super) async fn kinds_cease(&mut self, definition: &Value) {
        let served = crd::served_kinds(definition);
        self.ceased.clone_from(&served);
        self.judge_owned_by(&served).await;
        self.ceased.clear();
    }

    /// Judges all dependents of objects of these kinds.
    async fn judge_owned_by(&mut self, kinds: &[(Value, Value)]) {
        if kinds.is_empty() {
            return;
        }
        let kind = |o: &Value| (o["apiVersion"].clone(), o["kind"].clone());
        let places: Vec<ObjectKey> = self.owners.keys().cloned().collect();
        for place in places {
            let stored = self.server.store.get(&place.0, &place.1);
            let owned = stored.is_some_and(|s| {
                let mut owners = meta::owners(&s.value).iter();
                owners.any(|o| kinds.contains(&kind(o)))
            });
            if owned {
                self.judge(&place).await;
            }
        }
    }

    pub(super) fn index(&mut self, place: &ObjectKey, object: Option<&Value>) {
        for uid in self.owners.remove(place).unwrap_or_default() {
            if let Some(set) = self.dependents.get_mut(&uid) {
                set.remove(place);
                if set.is_empty() {
                    self.dependents.remove(&uid);
                }
            }
        }
        let owners: BTreeSet<String> = object
            .map(meta::owners)
            .unwrap_or_default()
            .iter()
            .filter_map(|o| o["uid"].as_str())
            .map(str::to_owned)
            .collect();
        if !owners.is_empty() {
            for uid in &owners {
                self.dependents
                    .entry(uid.clone())
                    .or_default()
                    .insert(place.clone());
            }
            self.owners.insert(place.clone(), owners);
        }
    }

    /// Looks at one owner reference of an object in `namespace`.
    fn owner(&self, reference: &Value, namespace: &str) -> Owner {
        let (api_version, kind) = (
            reference["apiVersion"].as_str().unwrap_or(""),
            reference["kind"].as_str().unwrap_or(""),
        );
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let registry = self.server.registry();
        let Some(resource) = registry.by_kind(group, version, kind) else {
            let ceased = |(version, of): &(Value, Value)| *version == api_version && *of == kind;
            return match self.ceased.iter().any(ceased) {
                true => Owner::Absent,
                false => Owner::Unknown,
            };
        };
        if resource.namespaced && namespace.is_empty() {
            // A cluster-scoped object cannot name a namespaced owner; it is left alone.
            return Owner::Unknown;
        }
        // An owner in another namespace does not exist.
        let key = Key::new(
            if resource.namespaced { namespace } else { "" },
            reference["name"].as_str().unwrap_or(""),
        );
        match self.server.store.get(&resource.table, &key) {
            Some(owner) if meta::uid(&owner.value) == reference["uid"].as_str().unwrap_or("") => {
                let waits = in_foreground(&owner.value);
                if waits {
                    Owner::Foreground((Arc::from(resource.table.as_str()), key))
                } else {
                    Owner::Solid
                }
            }
            _ => Owner::Absent,
        }
    }

    /// Deletes an object whose owners are gone or going; drops references to owners that are gone while others stay.
    pub(super) async fn judge(&mut self, place: &ObjectKey) {
        let Some(stored) = self.server.store.get(&place.0, &place.1) else {
            return;
        };
        let references = meta::owners(&stored.value).to_vec();
        if references.is_empty() || meta::is_deleting(&stored.value) {
            return;
        }
        let found: Vec<Owner> = references
            .iter()
            .map(|r| self.owner(r, &place.1.namespace))
            .collect();
        let solid = found
            .iter()
            .any(|o| matches!(o, Owner::Solid | Owner::Unknown));
        let waiting = found.iter().any(|o| matches!(o, Owner::Foreground(_)));
        let uid = meta::uid(&stored.value);
        if solid {
            let dead: BTreeSet<String> = references
                .iter()
                .zip(&found)
                .filter(|(_, o)| !matches!(o, Owner::Solid | Owner::Unknown))
                .filter_map(|(r, _)| r["uid"].as_str().map(str::to_owned))
                .collect();
            if !dead.is_empty() {
                let drop = |object: &mut Value| drop_owners(object, &dead);
                self.update(Who::Collector, place, Endpoint::Main, &drop)
                    .await;
            }
        } else if waiting {
            let dependents = self.dependents.get(uid).cloned().unwrap_or_default();
            if dependents.iter().any(|d| self.waits_for_dependents(d)) {
                // Owners in a circle would block each other for ever.
                self.update(Who::Collector, place, Endpoint::Main, &unblock_owners)
                    .await;
            }
            let policy = if dependents.is_empty() {
                Propagation::Background
            } else {
                Propagation::Foreground
            };
            self.delete(Who::Collector, place, uid, Some(policy)).await;
        } else {
            // What a client has said of the dependents stands; else they go too.
            let finalizers = meta::finalizers(&stored.value);
            let policy = if finalizers.iter().any(|f| f == ORPHAN) {
                Propagation::Orphan
            } else if finalizers.iter().any(|f| f == FOREGROUND) {
                Propagation::Foreground
            } else {
                Propagation::Background
            };
            self.delete(Who::Collector, place, uid, Some(policy)).await;
        }
    }

    fn waits_for_dependents(&self, place: &ObjectKey) -> bool {
        let stored = self.server.store.get(&place.0, &place.1);
        stored.is_some_and(|s| in_foreground(&s.value))
    }

    /// A deletion in the foreground: dependents first; the owner goes when none is left that blocks it.
    pub(super) async fn foreground(&mut self, place: &ObjectKey, owner: &Value) {
        let uid = meta::uid(owner).to_owned();
        let dependents = self.dependents.get(&uid).cloned().unwrap_or_default();
        for dependent in &dependents {
            self.judge(dependent).await;
        }
        let blocks = |place: &ObjectKey| {
            let stored = self.server.store.get(&place.0, &place.1);
            stored.is_some_and(|s| {
                meta::owners(&s.value)
                    .iter()
                    .any(|r| r["uid"] == uid.as_str() && r["blockOwnerDeletion"] == true)
            })
        };
        if !dependents.iter().any(blocks) {
            let release = |object: &mut Value| drop_finalizer(object, FOREGROUND);
            self.update(Who::Collector, place, Endpoint::Main, &release)
                .await;
        }
    }

    /// A deletion that leaves its dependents behind, without a reference to it.
    pub(super) async fn orphan(&mut self, place: &ObjectKey, owner: &Value) {
        let uid = meta::uid(owner).to_owned();
        let dead = BTreeSet::from([uid.clone()]);
        for dependent in self.dependents.get(&uid).cloned().unwrap_or_default() {
            let drop = |object: &mut Value| drop_owners(object, &dead);
            self.update(Who::Collector, &dependent, Endpoint::Main, &drop)
                .await;
        }
        let release = |object: &mut Value| drop_finalizer(object, ORPHAN);
        self.update(Who::Collector, place, Endpoint::Main, &release)
            .await;
    }
}

/// Whether a deletion waits for the object's dependents.
fn in_foreground(object: &Value) -> bool {
    meta::is_deleting(object) && meta::finalizers(object).iter().any(|f| f == FOREGROUND)
}

/// The owners whose deletion an object held up before and does not now.
pub(super) fn unblocked(before: &Value, now: &Value) -> Vec<Value> {
    let blocks = |o: &Value| o["blockOwnerDeletion"] == true;
    let still = |owner: &Value| {
        let mut owners = meta::owners(now).iter();
        owners.any(|o| blocks(o) && o["uid"] == owner["uid"])
    };
    let before = meta::owners(before).iter();
    before.filter(|o| blocks(o) && !still(o)).cloned().collect()
}

fn unblock_owners(object: &mut Value) {
    let mut owners = meta::owners(object).to_vec();
    for owner in &mut owners {
        owner["blockOwnerDeletion"] = json!(false);
    }
    meta::set(object, "ownerReferences", Value::Array(owners));
}

fn drop_owners(object: &mut Value, dead: &BTreeSet<String>) {
    let kept: Vec<Value> = meta::owners(object)
        .iter()
        .filter(|o| !o["uid"].as_str().is_some_and(|u| dead.contains(u)))
        .cloned()
        .collect();
    if kept.is_empty() {
        meta::unset(object, "ownerReferences")
    } else {
        meta::set(object, "ownerReferences", Value::Array(kept))
    }
}
