//! The objects of the hub that one user may see.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_api::ProtectionGroup;
use farshore_api::extension::Extended;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::dns::DnsSteps;
use farshore_plan_api::spec::ExtendedSpec;
use kube::{Resource, ResourceExt};

use super::rows::{Engine, Gap};
use super::witness::Witness;
use super::work::Work;

/// An object of any kind.
pub type Object = Arc<dyn Any + Send + Sync>;

/// An object with its progress, for which the released types have no field.
pub(crate) struct WithWork {
    pub id: String,
    pub object: Object,
    pub work: Work,
}

/// The last known state of the hub.
#[derive(Clone, Default)]
pub struct HubObjects {
    objects: BTreeMap<TypeId, Vec<Object>>,
    /// By the objects' ids.
    work: BTreeMap<String, Work>,
    /// By the plans' ids.
    dns: BTreeMap<String, DnsSteps>,
    /// By the groups' ids.
    witnesses: BTreeMap<String, Witness>,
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
        if let Some(both) = object.downcast_ref::<WithWork>() {
            self.work.insert(both.id.clone(), both.work.clone());
            return self.add(both.object.clone());
        }
        if let Some(plan) = object.downcast_ref::<Extended<RecoveryPlan>>() {
            self.dns.insert(id_of(plan), ExtendedSpec::from(plan).dns);
            return self.add(Arc::new(plan.object.clone()));
        }
        if let Some(group) = object.downcast_ref::<Extended<ProtectionGroup>>() {
            self.witnesses
                .extend(Witness::of(group).map(|it| (id_of(group), it)));
            return self.add(Arc::new(group.object.clone()));
        }
        self.objects
            .entry((*object).type_id())
            .or_default()
            .push(object);
    }

    /// The progress of the object with this id, if it reports any.
    pub fn work(&self, id: &str) -> Option<&Work> {
        self.work.get(id)
    }

    /// The DNS names of the plan with this id.
    pub(super) fn dns(&self, id: &str) -> Option<&DnsSteps> {
        self.dns.get(id)
    }

    /// The witness of a group, if it has one.
    pub fn witness(&self, group: &ProtectionGroup) -> Option<&Witness> {
        self.witnesses.get(&id_of(group))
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
