//! The objects of the hub that one user may see.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use farshore_plan_api::RecoveryRun;
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionRequest, RestoreRequest, TestFailover,
};
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation};
use kube::{Resource, ResourceExt};

use super::rows::{Engine, Gap};
use super::work::Work;

/// An object of any kind.
pub type Object = Arc<dyn Any + Send + Sync>;

/// The objects of one kind.
#[derive(Clone, Default)]
struct Kind {
    objects: Vec<Object>,
    /// Their positions, by namespace and name. The first search sorts them, because only it knows their type.
    sorted: OnceLock<Vec<usize>>,
}

impl Kind {
    fn find<'a>(
        &'a self,
        wanted: (&str, &str),
        path: fn(&'a Object) -> (&'a str, &'a str),
    ) -> Option<&'a Object> {
        let sorted = self.sorted.get_or_init(|| {
            let mut positions = Vec::from_iter(0..self.objects.len());
            positions.sort_by_key(|at| path(&self.objects[*at]));
            positions
        });
        let first = sorted.partition_point(|at| path(&self.objects[*at]) < wanted);
        let found = &self.objects[*sorted.get(first)?];
        (path(found) == wanted).then_some(found)
    }
}

fn namespace_and_name<K: Resource + 'static>(object: &Object) -> (&str, &str) {
    let Some(object) = object.downcast_ref::<K>() else {
        return ("", "");
    };
    let name = object.meta().name.as_deref().unwrap_or_default();
    (namespace_of(object), name)
}

/// The last known state of the hub.
#[derive(Clone, Default)]
pub struct HubObjects {
    kinds: BTreeMap<TypeId, Kind>,
    /// The engines that are installed.
    pub engines: Vec<Engine>,
    /// What is missing, or old.
    pub gaps: Vec<Gap>,
    /// The same for recovery plans.
    pub plan_gaps: Vec<Gap>,
}

impl HubObjects {
    /// Adds an object.
    pub fn add(&mut self, object: Object) {
        let kind = self.kinds.entry((*object).type_id()).or_default();
        kind.objects.push(object);
        kind.sorted.take();
    }

    /// Adds an object in place of its earlier version.
    pub fn replace<K: Resource + Send + Sync + 'static>(&mut self, object: K) {
        let object: Object = Arc::new(object);
        if let Some(kind) = self.kinds.get_mut(&TypeId::of::<K>()) {
            let path = namespace_and_name::<K>(&object);
            kind.objects
                .retain(|other| namespace_and_name::<K>(other) != path);
        }
        self.add(object);
    }

    /// The progress of the object with this id. None if its kind reports none.
    pub fn work(&self, id: &str) -> Option<Work> {
        (self.by_id::<ProtectionRequest>(id).map(Work::of))
            .or_else(|| self.by_id::<FailoverRequest>(id).map(Work::of))
            .or_else(|| self.by_id::<TestFailover>(id).map(Work::of))
            .or_else(|| self.by_id::<RestoreRequest>(id).map(Work::of))
            .or_else(|| self.by_id::<DisasterInstance>(id).map(Work::of))
            .or_else(|| self.by_id::<DisasterOperation>(id).map(Work::of))
            .or_else(|| self.by_id::<DisasterDrill>(id).map(Work::of))
            .or_else(|| self.by_id::<DRPlacementControl>(id).map(Work::of))
            .or_else(|| self.by_id::<DRTest>(id).map(Work::of))
            .or_else(|| self.by_id::<RecoveryRun>(id).map(Work::of))
    }

    pub(crate) fn by_id<K: Resource<DynamicType = ()> + 'static>(&self, id: &str) -> Option<&K> {
        let path = id.strip_prefix(&*K::plural(&()))?.strip_prefix('/')?;
        let (namespace, name) = path.split_once('/')?;
        self.find(namespace, name)
    }

    pub fn all<K: 'static>(&self) -> impl Iterator<Item = &K> {
        let kind = self.kinds.get(&TypeId::of::<K>());
        let objects = kind.into_iter().flat_map(|kind| &kind.objects);
        objects.filter_map(|object| object.downcast_ref())
    }

    pub fn within<'a, K: Resource + 'static>(
        &'a self,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a K> {
        self.all()
            .filter(move |object: &&K| namespace_of(*object) == namespace)
    }

    /// The namespace is empty for a kind without one.
    pub fn find<K: Resource + 'static>(&self, namespace: &str, name: &str) -> Option<&K> {
        let kind = self.kinds.get(&TypeId::of::<K>())?;
        let found = kind.find((namespace, name), namespace_and_name::<K>)?;
        found.downcast_ref()
    }
}

pub fn namespace_of<K: Resource>(object: &K) -> &str {
    object.meta().namespace.as_deref().unwrap_or_default()
}

/// `<plural>/<namespace>/<name>`.
pub fn id<K: Resource<DynamicType = ()>>(namespace: &str, name: &str) -> String {
    format!("{}/{namespace}/{name}", K::plural(&()))
}

pub fn id_of<K: Resource<DynamicType = ()>>(object: &K) -> String {
    id::<K>(namespace_of(object), &object.name_any())
}

/// The `<namespace>/<name>` of an id.
pub fn path_in(id: &str) -> &str {
    id.split_once('/').map_or("", |(_, path)| path)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::coordination::v1::Lease;

    use super::*;

    fn lease(namespace: &str, name: &str) -> Object {
        let mut lease = Lease::default();
        lease.metadata.namespace = Some(namespace.into());
        lease.metadata.name = Some(name.into());
        Arc::new(lease)
    }

    #[test]
    fn a_newer_version_replaces_only_its_own_object() {
        let mut objects = HubObjects::default();
        objects.add(lease("a", "x"));
        objects.add(lease("b", "x"));
        let mut newer = objects.find::<Lease>("a", "x").unwrap().clone();
        newer.metadata.resource_version = Some("2".into());
        objects.replace(newer.clone());
        assert_eq!(objects.find::<Lease>("a", "x"), Some(&newer));
        assert_eq!(objects.all::<Lease>().count(), 2);
    }

    #[test]
    fn an_object_is_found_in_any_order_and_when_it_is_added_after_a_search() {
        let paths = [("b", "x"), ("a", "z"), ("a-b", "a"), ("a", "x")];
        let mut objects = HubObjects::default();
        for (added, (namespace, name)) in paths.into_iter().enumerate() {
            objects.add(lease(namespace, name));
            for (at, (namespace, name)) in paths.into_iter().enumerate() {
                let found = objects.find::<Lease>(namespace, name).map(id_of);
                assert_eq!(found, (at <= added).then(|| id::<Lease>(namespace, name)));
            }
        }
    }
}
