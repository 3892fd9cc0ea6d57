//! The objects of the hub that one user may see.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;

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

/// The last known state of the hub.
#[derive(Clone, Default)]
pub struct HubObjects {
    objects: BTreeMap<TypeId, Vec<Object>>,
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
        self.objects
            .entry((*object).type_id())
            .or_default()
            .push(object);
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
        let of_kind = self.objects.get(&TypeId::of::<K>()).into_iter().flatten();
        of_kind.filter_map(|object| object.downcast_ref())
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
        self.all().find(|object: &&K| {
            namespace_of(*object) == namespace && object.meta().name.as_deref() == Some(name)
        })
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
