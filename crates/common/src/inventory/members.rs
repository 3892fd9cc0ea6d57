//! The objects of some namespaces, and which of them belong to a workload.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use kube::core::{Selector, SelectorExt};
use serde_json::Value;

use super::{Class, Discovery, Id, Item, links};

/// Objects by their names. Two API groups may have a kind of the same name.
type ById = BTreeMap<Id, Vec<Arc<Item>>>;
/// Objects by their name and API group.
type Set<'a> = BTreeMap<(&'a Id, &'a str), &'a Item>;

/// What all inventories of one cluster share.
#[derive(Clone, Debug, Default)]
pub struct Site {
    pub discovery: Discovery,
    /// The cluster-scoped objects.
    pub(super) objects: ById,
}

impl Site {
    pub fn new(discovery: Discovery, items: impl IntoIterator<Item = Arc<Item>>) -> Self {
        Self {
            discovery,
            objects: by_id(items),
        }
    }
}

/// What one cluster has in some namespaces, and its cluster-scoped objects.
#[derive(Debug)]
pub struct Inventory {
    /// When the reading of its oldest part began.
    pub read_at: Timestamp,
    pub site: Arc<Site>,
    pub(super) namespaces: BTreeSet<String>,
    /// The objects in those namespaces, and the cluster-scoped ones that name one of them.
    pub(super) objects: ById,
    /// The objects other than workloads, by what they refer to.
    referrers: ById,
    /// Those of a Secret or ServiceAccount that are not `attached`. A thousand routes may share one Secret.
    providers: ById,
    /// The objects with a selector, by the rarest label that it requires. The key of the others is empty.
    selecting: BTreeMap<(String, String), Vec<Arc<Item>>>,
    /// What leads to any workload.
    attached: BTreeSet<Id>,
    /// What belongs to no single workload, and may matter to each.
    general: Vec<Id>,
}

fn by_id(items: impl IntoIterator<Item = Arc<Item>>) -> ById {
    let mut all = ById::new();
    for item in items {
        all.entry(item.id.clone()).or_default().push(item);
    }
    all
}

fn named<'a>(all: &'a ById, id: &Id) -> impl Iterator<Item = &'a Item> + use<'a> {
    all.get(id).into_iter().flatten().map(Arc::as_ref)
}

/// The objects with a selector. Under a label that all selectors have, each workload would be matched with all of them.
fn by_rarest_label(objects: &ById) -> BTreeMap<(String, String), Vec<Arc<Item>>> {
    let selecting = (objects.values().flatten())
        .filter_map(|item| Some((item, &item.selector.as_ref()?.match_labels)));
    let mut counts = BTreeMap::<_, usize>::new();
    for label in selecting.clone().flat_map(|(_, all)| all.iter().flatten()) {
        *counts.entry(label).or_default() += 1;
    }
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (item, required) in selecting {
        let rarest = required.iter().flatten().min_by_key(|it| counts[it]);
        let key = rarest.map(|(key, value)| (key.clone(), value.clone()));
        let same = all.entry(key.unwrap_or_default()).or_default();
        same.push(item.clone());
    }
    all
}

/// `start`, and all that `next` leads to from there.
fn follow<'a>(
    start: impl IntoIterator<Item = &'a Item>,
    next: impl Fn(&'a Item) -> Vec<&'a Item>,
) -> Set<'a> {
    let (mut found, mut open) = (Set::new(), Vec::from_iter(start));
    while let Some(item) = open.pop() {
        if (found.insert((&item.id, item.resource.group()), item)).is_none() {
            open.extend(next(item));
        }
    }
    found
}

impl Inventory {
    /// `items` are the objects in the namespaces.
    pub fn new(
        site: Arc<Site>,
        namespaces: BTreeSet<String>,
        items: Vec<Arc<Item>>,
        read_at: Timestamp,
    ) -> Self {
        let of_cluster = site.objects.values().flatten();
        let referring = of_cluster.filter(|it| !it.namespaces.is_disjoint(&namespaces));
        let objects = by_id(items.into_iter().chain(referring.cloned()));
        let (mut referrers, selecting) = (ById::new(), by_rarest_label(&objects));
        for item in (objects.values().flatten()).filter(|it| it.class != Class::Workload) {
            for link in &item.links {
                referrers
                    .entry(link.clone())
                    .or_default()
                    .push(item.clone());
            }
        }
        let mut all = Self {
            read_at,
            site,
            namespaces,
            objects,
            referrers,
            providers: ById::new(),
            selecting,
            attached: BTreeSet::new(),
            general: Vec::new(),
        };
        let attached = all.leading_to(all.workloads());
        let attached = attached.values().filter(|it| it.class != Class::Workload);
        all.attached = attached.map(|it| it.id.clone()).collect();
        // A Secret may not be readable, so its referrers are found by its name alone.
        for (id, referrers) in &all.referrers {
            if ["Secret", "ServiceAccount"].contains(&id.kind.as_str()) {
                for item in referrers.iter().filter(|it| !all.attached.contains(&it.id)) {
                    let same = all.providers.entry(id.clone()).or_default();
                    same.push(item.clone());
                }
            }
        }
        let claimed = all.with_dependencies(all.leading_to(all.workloads()));
        let general = all.items().filter(|it| {
            matches!(it.class, Class::Unknown | Class::Namespace | Class::Policy)
                && !claimed.contains_key(&(&it.id, it.resource.group()))
        });
        // A policy that selects only pods of no workload restricts none of them.
        let general = general.filter(|it| it.class != Class::Policy || it.selector.is_none());
        all.general = general.map(|it| it.id.clone()).collect();
        all
    }

    /// The objects in its namespaces, and the cluster-scoped ones that name one of those.
    pub fn items(&self) -> impl Iterator<Item = &Item> {
        self.objects.values().flatten().map(Arc::as_ref)
    }

    fn workloads(&self) -> impl Iterator<Item = &Item> {
        self.items().filter(|it| it.class == Class::Workload)
    }

    /// The objects that a reference may mean.
    pub fn resolve(&self, link: &Id) -> impl Iterator<Item = &Item> + use<'_> {
        let of_cluster = Id::new(&link.kind, "", &link.name);
        let inside = named(&self.objects, link).filter(|it| it.resource.is_namespaced);
        inside.chain(named(&self.site.objects, &of_cluster))
    }

    /// The objects of a workload that has these namespaces to itself, with the cluster-scoped ones that they refer to.
    pub fn all_members(&self) -> Vec<&Item> {
        let linked =
            |item: &Item| Vec::from_iter(item.links.iter().flat_map(|it| self.resolve(it)));
        follow(self.items(), linked).into_values().collect()
    }

    /// The objects of a workload that shares its namespaces: the `roots`, what leads to them, what applies to the whole
    /// namespace, and what any of these refers to. A root may be newer than the inventory.
    pub fn members<'a>(&'a self, roots: impl IntoIterator<Item = &'a Item>) -> Vec<&'a Item> {
        let mut own = self.leading_to(roots);
        let general = self.general.iter().flat_map(|id| named(&self.objects, id));
        own.extend(general.map(|it| ((&it.id, it.resource.group()), it)));
        self.with_dependencies(own).into_values().collect()
    }

    /// What controls, deploys or scales a workload, as clauses: `is scaled by ScaledObject shop/web`.
    pub fn managers(&self, workload: &Item) -> Vec<String> {
        let scalers = named(&self.referrers, &workload.id);
        let scalers = scalers.filter(|it| it.class == Class::Scaler && !it.is_derived);
        let owner = (workload.controller.iter()).map(|by| format!("is controlled by {by}"));
        owner
            .chain((workload.deployer.iter()).map(|by| format!("is deployed by {by}")))
            .chain(scalers.map(|by| format!("is scaled by {}", by.id)))
            .collect()
    }

    /// Whether an object, such as a Service, selects the pods of a workload of this kind. For objects that no inventory has.
    pub fn selects(object: &Value, kind: &str, workload: &Value) -> bool {
        Self::selector(object).is_some_and(|it| it.matches(&Self::pod_labels(kind, workload)))
    }

    /// The object's part of [`Self::selects`], for matching many objects with many workloads.
    pub fn selector(object: &Value) -> Option<Selector> {
        Selector::try_from(links::selector(object)?).ok()
    }

    /// The workload's part of [`Self::selects`].
    pub fn pod_labels(kind: &str, workload: &Value) -> BTreeMap<String, String> {
        links::pod_labels(kind, workload)
    }

    /// The objects that select one or refer to it, other than workloads: those share it, and do not belong to it.
    fn pointing_at(&self, item: &Item) -> Vec<&Item> {
        let keys = item.pod_labels.pairs().chain(item.labels.pairs());
        let candidates = keys.chain([Default::default()]);
        let selecting = candidates.flat_map(|key| self.selecting.get(&key));
        let selecting = (selecting.flatten().map(Arc::as_ref))
            .filter(|it| it.id.namespace == item.id.namespace && it.selects(item));
        selecting.chain(named(&self.referrers, &item.id)).collect()
    }

    /// The roots with their Services, policies and scalers, the routes to those Services, and so on.
    fn leading_to<'a>(&'a self, roots: impl IntoIterator<Item = &'a Item>) -> Set<'a> {
        follow(roots, |item| self.pointing_at(item))
    }

    /// Adds what the members refer to, and what fills or authorizes that: a Secret's Certificate, an account's bindings.
    /// What leads only to other workloads stays theirs.
    fn with_dependencies<'a>(&'a self, members: Set<'a>) -> Set<'a> {
        follow(members.into_values(), |item| {
            let mut next = Vec::new();
            for link in &item.links {
                next.extend(self.resolve(link));
                if item.grants.is_empty() {
                    next.extend(named(&self.providers, link));
                }
            }
            next.retain(|it| it.class != Class::Workload && !self.attached.contains(&it.id));
            next
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{Resource, Rule};
    use super::*;

    #[test]
    fn a_label_that_all_selectors_require_does_not_index_them() {
        let services = ["a", "b"].map(|name| {
            let selector = json!({"app": "shop", "name": name, "tier": "db"});
            let object = json!({"metadata": {"name": name}, "spec": {"selector": selector}});
            let item = Item::read(&Arc::new(Resource::default()), &Rule::default(), &object);
            Arc::new(item.unwrap())
        });
        assert_eq!(by_rarest_label(&by_id(services)).len(), 2);
    }
}
