//! Notices changes of the commonest copied kinds at once, by their watches. Other kinds wait for the next inventory.

use std::collections::BTreeMap;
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

/// An object's name, and a hash of its [`SETTINGS`].
#[derive(Clone, Deserialize)]
#[serde(from = "Value")]
struct Version(String, String);

impl From<Value> for Version {
    fn from(object: Value) -> Self {
        let settings = Vec::from_iter(SETTINGS.iter().map(|at| object.pointer(at)));
        Self(object::name(&object).into(), digest::of(&json!(settings)))
    }
}

/// The kinds that both credentials may watch. A role of release 0.2.0 lists policies only, and knows no Ingress.
pub(super) fn watchable(sites: [&Inventory; 2]) -> Vec<Kind> {
    let may_list = |kind| {
        sites
            .iter()
            .all(|it| it.site.discovery.readable.contains(&resource(kind)))
    };
    let kinds = [(SERVICE, SERVICE), (INGRESS, INGRESS), (POLICY, INGRESS)].into_iter();
    kinds
        .filter(|(_, shown_by)| may_list(*shown_by))
        .map(|it| it.0)
        .collect()
}

/// For each name, a hash of the objects on both sites.
type ByName = BTreeMap<String, u64>;

/// The watched objects at the beginning of one round.
#[derive(Default)]
pub(super) struct Changes {
    clusters: Clusters,
    /// By namespace and kind, with a hash of all. None while a cache cannot be used.
    read: BTreeMap<(String, Kind), Option<(u64, ByName)>>,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Changes {
    /// What is read on these clusters starts the next round when it changes.
    pub fn on(clusters: Clusters) -> Self {
        Self {
            clusters,
            ..Self::default()
        }
    }

    /// A hash of the objects of these kinds in a namespace, on both sites. None without kinds.
    pub async fn read(&mut self, namespace: &str, kinds: &[Kind]) -> Option<u64> {
        let mut all = Vec::new();
        for kind in kinds {
            let key = (namespace.to_owned(), *kind);
            if !self.read.contains_key(&key) {
                let found = self.versions(namespace, *kind).await;
                self.read
                    .insert(key.clone(), found.map(|it| (hash(&it), it)));
            }
            all.push(self.read[&key].as_ref().map(|it| it.0));
        }
        (!all.is_empty()).then(|| hash(all))
    }

    async fn versions(&self, namespace: &str, kind: Kind) -> Option<ByName> {
        let caches = self.clusters.iter().map(|(name, cluster)| {
            let objects = cluster
                .view::<Version>(kind, namespace)
                .wake_on(SETTINGS)
                .shared();
            (name.clone(), objects.is_cached().then_some(objects))
        });
        let mut all = ByName::new();
        // Collected first, so that both watches start.
        for (cluster, objects) in Vec::from_iter(caches) {
            let found: Vec<Arc<Version>> = objects?.list("").await.ok()?;
            for Version(name, settings) in found.iter().map(Arc::as_ref) {
                let both = all.entry(name.clone()).or_default();
                *both = hash((*both, &cluster, settings));
            }
        }
        Some(all)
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
