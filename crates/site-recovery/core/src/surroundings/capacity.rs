//! Whether a site could run its own VMs and all its standbys at once, as after the loss of the other site.
//!
//! A standby counts with the requests of its running instance, which include its instance type. One that is off stays off.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::object::name;
use farshore_common::storage::Quota;
use farshore_site_recovery_api::VmRef;

use crate::placement::{Constraints, Node, Running};

/// What a site would have to run.
#[derive(Default)]
pub struct Demand<'a> {
    by_node: BTreeMap<&'a str, Vec<&'a Constraints>>,
    by_namespace: BTreeMap<&'a str, Vec<&'a Constraints>>,
    /// The node of each standby that would start.
    starting: BTreeMap<&'a VmRef, &'a str>,
}

impl<'a> Demand<'a> {
    /// `standbys` has the node of each on this site. `here` and `there` are the instances of this site and of the other.
    pub fn new(
        standbys: &BTreeMap<VmRef, &'a str>,
        here: &'a [Arc<Running>],
        there: &'a [Arc<Running>],
    ) -> Self {
        let mut demand = Self::default();
        let own = here.iter().filter(|it| !standbys.contains_key(&it.vm));
        let mut all = Vec::from_iter(own.filter_map(|it| Some((it, it.node.as_deref()?))));
        for instance in there.iter().filter(|it| it.node.is_some()) {
            if let Some(node) = standbys.get(&instance.vm) {
                demand.starting.insert(&instance.vm, node);
                all.push((instance, node));
            }
        }
        for (instance, node) in all {
            let (namespace, needs) = (&*instance.vm.namespace, &instance.needs);
            demand.by_node.entry(node).or_default().push(needs);
            demand
                .by_namespace
                .entry(namespace)
                .or_default()
                .push(needs);
        }
        demand
    }

    /// The clauses for each standby that has no room. `quotas` are the site's ResourceQuotas, by namespace.
    pub fn shortages(
        &self,
        cluster: &str,
        nodes: &[Node],
        quotas: &BTreeMap<String, Vec<Quota>>,
    ) -> BTreeMap<VmRef, Vec<String>> {
        let full = BTreeMap::from_iter(nodes.iter().filter_map(|node| {
            // A single VM that is too large is reported with its other misfits.
            let vms = self.by_node.get(&*node.name).filter(|all| all.len() > 1)?;
            let (name, has) = (&*node.name, node.exceeded_by(vms)?);
            Some((name, format!("the VMs and standbys on Node {name} (cluster {cluster}) together request more than it can allocate ({has})")))
        }));
        let limited = BTreeMap::from_iter(quotas.iter().filter_map(|(namespace, all)| {
            let vms = self.by_namespace.get(&**namespace)?;
            let (quota, has) = all.iter().find_map(|it| Some((name(it), limits(it).exceeded_by(vms)?)))?;
            Some((&**namespace, format!("the VMs and standbys together request more than ResourceQuota {namespace}/{quota} (cluster {cluster}) allows ({has})")))
        }));
        let short = self.starting.iter().filter_map(|(vm, node)| {
            let found = [full.get(node), limited.get(&*vm.namespace)];
            let found = Vec::from_iter(found.into_iter().flatten().cloned());
            (!found.is_empty()).then(|| ((*vm).clone(), found))
        });
        short.collect()
    }
}

/// A quota as a node of its size. One with scopes may not apply to VMs.
fn limits(quota: &Quota) -> Node {
    let mut node = Node::default();
    if quota.scopes().next().is_none() {
        for limit in quota.limits() {
            let resource = limit.resource.trim_start_matches("requests.");
            node.allocatable
                .insert(resource.into(), limit.quantity.into());
        }
    }
    node
}
