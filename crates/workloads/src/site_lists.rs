//! Lists of the objects on the sites.

use std::collections::BTreeMap;

use farshore_common::kind::Kind;
use farshore_common::{Cause, object, spelling};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// With more namespaces than this, one request lists all of the cluster.
const MOST_NAMESPACES: usize = 2;

/// One request to a site.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listing {
    pub cluster: String,
    pub kind: Kind,
    /// Empty for all.
    pub namespace: String,
    /// A label selector that needs no escaping, or empty.
    pub selector: String,
}

impl Listing {
    /// The objects of all namespaces.
    pub fn all(cluster: &str, kind: Kind) -> Self {
        Self {
            cluster: cluster.into(),
            kind,
            namespace: String::new(),
            selector: String::new(),
        }
    }

    /// At least the objects of these namespaces.
    pub fn within(cluster: &str, kind: Kind, namespaces: &[&str]) -> Vec<Self> {
        if namespaces.len() > MOST_NAMESPACES {
            return vec![Self::all(cluster, kind)];
        }
        let one = |namespace: &&str| Self {
            namespace: (*namespace).into(),
            ..Self::all(cluster, kind)
        };
        namespaces.iter().map(one).collect()
    }

    /// None if the namespace is no name.
    pub fn path(&self) -> Option<String> {
        let path = self.kind.path(&self.namespace, "")?;
        if self.selector.is_empty() {
            return Some(path);
        }
        Some(format!("{path}?labelSelector={}", self.selector))
    }
}

/// Objects by their namespace and name.
pub type Index<'a> = BTreeMap<(&'a str, &'a str), &'a Value>;

/// The answers of the sites. A kind that a site does not serve has no objects.
#[derive(Clone, Debug, Default)]
pub struct SiteLists(BTreeMap<Listing, Result<Vec<Value>, Cause>>);

impl SiteLists {
    pub fn add(&mut self, listing: Listing, objects: Result<Vec<Value>, Cause>) {
        self.0.insert(listing, objects);
    }

    pub fn has(&self, listing: &Listing) -> bool {
        self.0.contains_key(listing)
    }

    /// All that was listed of a kind on a cluster, or why a part is unknown.
    pub fn index(&self, cluster: &str, kind: Kind) -> Result<Index<'_>, Cause> {
        let mut index = None::<Index>;
        for (listing, objects) in &self.0 {
            if listing.cluster != cluster || listing.kind != kind {
                continue;
            }
            let index = index.get_or_insert_default();
            for found in objects.as_ref().map_err(Cause::from)? {
                let namespace = match listing.namespace.as_str() {
                    "" => object::namespace(found),
                    namespace => namespace,
                };
                index.insert((namespace, object::name(found)), found);
            }
        }
        index.ok_or_else(|| "it was not read".into())
    }

    /// The sentence for a node or a namespace that the cluster is known to lack.
    pub fn missing(&self, cluster: &str, kind: Kind, name: &str) -> Option<String> {
        let all = self.index(cluster, kind).ok()?;
        // Every cluster has some, so an empty list shows nothing.
        if all.is_empty() || all.keys().any(|(_, known)| *known == name) {
            return None;
        }
        let hint = spelling::hint(name, all.keys().map(|(_, known)| known));
        let what = kind.kind.to_lowercase();
        Some(format!("Cluster {cluster} has no {what} {name}{hint}."))
    }

    /// The objects of [`Self::index`] as their type. They are parsed from text, because a projection may keep its own.
    pub fn typed<T: DeserializeOwned>(&self, cluster: &str, kind: Kind) -> Result<Vec<T>, Cause> {
        let index = self.index(cluster, kind)?;
        let parsed = index
            .values()
            .map(|found| serde_json::from_str(&found.to_string()));
        let parsed: Result<Vec<T>, _> = parsed.collect();
        parsed.map_err(|_| format!("it sent an unreadable {}", kind.kind).into())
    }
}
