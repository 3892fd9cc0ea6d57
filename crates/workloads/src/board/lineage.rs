//! What each object is a part of, so that a group, a plan or a pair of clusters can show what concerns its parts.

use std::collections::BTreeMap;

use farshore_plan_api::RecoveryPlan;
use farshore_ramen_api::DRCluster;
use farshore_site_recovery_api::{ProtectionGroup, ReplicationGroupStatus};
use farshore_testudo_api::{Cluster, DataSync, DisasterGroup, DisasterInstance, ResourceSync};

use super::objects::{id, id_of, namespace_of};
use super::rows::Engine;
use super::{Board, HubObjects, plans};

/// The ids of the direct wholes of each part, by its id.
#[derive(Default)]
pub(super) struct Lineage(BTreeMap<String, Vec<String>>);

impl Lineage {
    pub(super) fn new(objects: &HubObjects, board: &Board) -> Self {
        let mut lineage = Self::default();
        for vm in &board.vms {
            if let Some(group) = &vm.group {
                let group = id::<ProtectionGroup>(&vm.subject.namespace, group);
                lineage.add(vm.subject.id.clone(), group);
            }
        }
        for monitor in objects.all::<ReplicationGroupStatus>() {
            let group = &monitor.spec.protection_group_ref.name;
            let group = id::<ProtectionGroup>(namespace_of(monitor), group);
            lineage.add(id_of(monitor), group);
        }
        for instance in objects.all::<DisasterInstance>() {
            let (namespace, status) = (namespace_of(instance), instance.status.as_ref());
            if let Some(name) = status.and_then(|status| status.data_sync_name.as_ref()) {
                lineage.add(id::<DataSync>(namespace, name), id_of(instance));
            }
            if let Some(name) = status.and_then(|status| status.resource_sync_name.as_ref()) {
                lineage.add(id::<ResourceSync>(namespace, name), id_of(instance));
            }
        }
        for group in objects.all::<DisasterGroup>() {
            for name in group.spec.levels.iter().flatten() {
                let member = id::<DisasterInstance>(namespace_of(group), name);
                lineage.add(member, id_of(group));
            }
        }
        for plan in objects.all::<RecoveryPlan>() {
            for workload in plan.spec.steps.iter().flat_map(plans::named) {
                lineage.add(workload, id_of(plan));
            }
        }
        for pair in &board.pairs {
            for site in &pair.sites {
                let cluster = match pair.engine {
                    Engine::Testudo => id::<Cluster>("", &site.name),
                    Engine::Ramen => id::<DRCluster>("", &site.name),
                    Engine::SiteRecovery | Engine::Plans => continue,
                };
                lineage.add(cluster, pair.id.clone());
            }
        }
        for operation in &board.operations {
            lineage.add(operation.id.clone(), operation.subject.clone());
        }
        for run in &board.runs {
            lineage.add(run.id.clone(), run.plan.clone());
        }
        lineage
    }

    fn add(&mut self, part: String, whole: String) {
        self.0.entry(part).or_default().push(whole);
    }

    /// The id, and then those of all that it is a part of.
    pub(super) fn with_wholes(&self, id: &str) -> Vec<String> {
        let mut all = vec![id.to_owned()];
        let mut next = 0;
        while next < all.len() {
            for whole in self.0.get(&all[next]).into_iter().flatten() {
                if !all.contains(whole) {
                    all.push(whole.clone());
                }
            }
            next += 1;
        }
        all
    }
}
