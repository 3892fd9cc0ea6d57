//! Notices changes of the commonest copied kinds at once, by their watches. Other kinds wait for the next inventory.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use farshore_common::inventory::{Id, Inventory, Resource};
use farshore_common::isolation::POLICY;
use farshore_common::kind::{INGRESS, Kind, SERVICE};
use farshore_common::{digest, object};
use farshore_site_recovery_core::surroundings::resource;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::hub::Clusters;

/// The parts of an object that its copy depends on.
const SETTINGS: &[&str] = &[
    "/spec",
    "/metadata/labels",
    "/metadata/annotations",
    "/metadata/deletionTimestamp",
];

/// An object's name, a hash of its [`SETTINGS`], and one of those without its annotations.
#[derive(Clone, Deserialize)]
#[serde(from = "Value")]
struct Version(String, String, String);

impl From<Value> for Version {
    fn from(object: Value) -> Self {
        let without = |skipped: &str| {
            let parts = SETTINGS.iter().filter(|at| **at != skipped);
            digest::of(&json!(Vec::from_iter(parts.map(|at| object.pointer(at)))))
        };
        Self(
            object::name(&object).into(),
            without(""),
            without("/metadata/annotations"),
        )
    }
}

/// Hashes of some watched objects on both sites.
#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(super) struct Watched {
    /// Of their names, labels and specs. Only these decide which VM an object belongs to.
    pub shape: u64,
    settings: u64,
    /// Whether any was seen.
    pub has_objects: bool,
}

/// The watched kinds that both sites let us list.
pub(super) fn watchable(sites: [&Inventory; 2]) -> Vec<Kind> {
    let may_list = |kind: &Kind| {
        sites
            .iter()
            .all(|it| it.site.discovery.readable.contains(&resource(*kind)))
    };
    [SERVICE, INGRESS, POLICY]
        .into_iter()
        .filter(may_list)
        .collect()
}

/// For each name, a hash of the objects on both sites.
type ByName = BTreeMap<String, u64>;
/// By namespace and kind. None while a cache cannot be used.
type Read = BTreeMap<(String, Kind), Option<(Watched, ByName)>>;

/// The watched objects at the beginning of one round.
#[derive(Default)]
pub(super) struct Changes {
    clusters: Clusters,
    read: Read,
    /// The same of the round before.
    earlier: Read,
    /// By namespace, the NetworkPolicies that have appeared or changed since then.
    policies: BTreeMap<String, Vec<String>>,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Changes {
    /// Begins a round. What is read on these clusters starts the next when it changes.
    pub fn begin(&mut self, clusters: Clusters) {
        *self = Self {
            clusters,
            earlier: std::mem::take(&mut self.read),
            ..Self::default()
        };
    }

    /// The hashes of the objects of these kinds in a namespace. None without kinds.
    pub async fn read(&mut self, namespace: &str, kinds: &[Kind]) -> Option<Watched> {
        let mut all = Vec::new();
        for kind in kinds {
            let key = (namespace.to_owned(), *kind);
            if !self.read.contains_key(&key) {
                let found = self.versions(namespace, *kind).await;
                if *kind == POLICY
                    && let (Some((_, new)), Some(Some((_, old)))) = (&found, self.earlier.get(&key))
                {
                    let changed = new.iter().filter(|(name, it)| old.get(*name) != Some(*it));
                    let names = changed.map(|(name, _)| name.clone()).collect();
                    self.policies.insert(namespace.into(), names);
                }
                self.read.insert(key.clone(), found);
            }
            all.push(self.read[&key].as_ref().map(|it| it.0));
        }
        let shapes = Vec::from_iter(all.iter().map(|it| it.map(|it| it.shape)));
        let has_objects = all.iter().flatten().any(|it| it.has_objects);
        (!all.is_empty()).then(|| Watched {
            has_objects,
            shape: hash(shapes),
            settings: hash(all),
        })
    }

    /// The NetworkPolicies of a namespace that have appeared or changed since the last round.
    pub fn policies(&self, namespace: &str) -> &[String] {
        self.policies.get(namespace).map_or(&[], Vec::as_slice)
    }

    async fn versions(&self, namespace: &str, kind: Kind) -> Option<(Watched, ByName)> {
        let caches = self.clusters.iter().map(|(name, cluster)| {
            let objects = cluster
                .view::<Version>(kind, namespace)
                .wake_on(SETTINGS)
                .shared();
            (name.clone(), objects.is_cached().then_some(objects))
        });
        let (mut all, mut shapes) = (ByName::new(), BTreeSet::new());
        // Collected first, so that both watches start.
        for (cluster, objects) in Vec::from_iter(caches) {
            let found: Vec<Arc<Version>> = objects?.list("").await.ok()?;
            for Version(name, settings, shape) in found.iter().map(Arc::as_ref) {
                let both = all.entry(name.clone()).or_default();
                *both = hash((*both, &cluster, settings));
                shapes.insert(hash((&cluster, name, shape)));
            }
        }
        let (shape, settings) = (hash(shapes), hash(&all));
        let has_objects = !all.is_empty();
        Some((
            Watched {
                shape,
                settings,
                has_objects,
            },
            all,
        ))
    }

    /// The hash of one object on both sites, if it is watched.
    pub fn version(&self, id: &Id, kind: &Resource) -> Option<u64> {
        let kind = [SERVICE, INGRESS, POLICY]
            .into_iter()
            .find(|it| resource(*it) == *kind)?;
        let (_, all) = self.read.get(&(id.namespace.clone(), kind))?.as_ref()?;
        all.get(&id.name).copied()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Version;

    #[test]
    fn an_annotation_changes_the_settings_of_an_object_but_not_its_shape() {
        let of = |map: &str, value: &str| {
            Version::from(json!({"metadata": {"name": "web", map: {"a": value}}}))
        };
        let (old, new) = (of("annotations", "1"), of("annotations", "2"));
        assert_ne!(old.1, new.1);
        assert_eq!(old.2, new.2);
        assert_ne!(of("labels", "1").2, of("labels", "2").2);
    }
}
