//! The resources that a Backup's filters let in.

use serde_json::{Value, json};

use crate::discovery::{NAMESPACES, Resources};
use crate::filter::Filter;
use crate::object::{Object, push};

const NAMESPACED: &str = "NamespaceScopedResources";
const CLUSTER_SCOPED: &str = "ClusterScopedResources";

fn has_old_filters(spec: &Value) -> bool {
    spec.has("includeClusterResources") || !Filter::of(spec, "Resources").is_empty()
}

/// Adds the exclusions that every Backup gets. Returns the validation error, if both kinds of filter are used.
pub fn complete(spec: &mut Value) -> Option<String> {
    let old = has_old_filters(spec);
    let mixed = old
        && !(Filter::of(spec, NAMESPACED).is_empty()
            && Filter::of(spec, CLUSTER_SCOPED).is_empty());
    for (what, plural) in [
        (NAMESPACED, "volumesnapshots"),
        (CLUSTER_SCOPED, "volumesnapshotcontents"),
    ] {
        let list = &mut spec[format!("excluded{}", if old { "Resources" } else { what })];
        let resource = json!(format!("{plural}.snapshot.storage.k8s.io"));
        if !list.list("").contains(&resource) {
            push(list, resource);
        }
    }
    mixed.then(|| "include-resources, exclude-resources and include-cluster-resources are old filter parameters. They cannot be used together with the scoped ones".into())
}

pub struct Scope {
    pub namespaces: Filter,
    namespaced: Filter,
    cluster_scoped: Filter,
    old: bool,
    /// `includeClusterResources`.
    cluster: Option<bool>,
}

impl Scope {
    pub fn of(spec: &Value, resources: &Resources) -> Self {
        let old = has_old_filters(spec);
        let filter = |what| resources.filter(spec, if old { "Resources" } else { what });
        Self {
            namespaces: Filter::of(spec, "Namespaces"),
            namespaced: filter(NAMESPACED),
            cluster_scoped: filter(CLUSTER_SCOPED),
            old,
            cluster: spec["includeClusterResources"].as_bool(),
        }
    }

    /// Whether the objects of a resource are collected. Namespaces, too, must pass the filter.
    pub fn includes(&self, resource: &str, namespaced: bool) -> bool {
        if namespaced {
            return self.namespaced.allows(resource);
        }
        let is_namespaces = resource == NAMESPACES;
        if self.old {
            let wanted = self
                .cluster
                .unwrap_or(is_namespaces || self.namespaces.allows_everything());
            wanted && self.cluster_scoped.allows(resource)
        } else if is_namespaces {
            !self.cluster_scoped.excludes(resource)
        } else {
            !self.cluster_scoped.included.is_empty() && self.cluster_scoped.allows(resource)
        }
    }

    /// Whether another object can bring along one of this resource.
    pub fn accepts(&self, resource: &str, namespaced: bool) -> bool {
        match self.cluster {
            _ if namespaced => self.namespaced.allows(resource),
            Some(false) => false,
            None if self.old => self.cluster_scoped.allows(resource),
            _ => !self.cluster_scoped.excludes(resource),
        }
    }
}
