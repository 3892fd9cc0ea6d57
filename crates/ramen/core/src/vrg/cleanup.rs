//! A relocation waits until the application is gone from its source. Mostly its PVCs show that. Without any, its workloads do.

use farshore_common::inventory::Entry;
use farshore_common::object::{controller, has_finished, is_deleted, namespace, path};
use farshore_common::once;
use farshore_common::projection::Pod;
use farshore_ramen_api::Action;

use super::Observed;
use crate::epoch;

impl Observed {
    /// The workloads that must be gone before this cluster counts as secondary. Their pods must be read too. A promotion of
    /// the other cluster raises the epoch, so only the source of a relocation that is under way has any.
    pub fn awaited_workloads(&self) -> impl Iterator<Item = &Entry> {
        let is_left = !self.is_primary()
            && !self.is_deleted()
            && self.vrg.spec.action == Some(Action::Relocate);
        let former = self.recorded().inventory.iter();
        let former = former.filter(move |it| is_left && it.epoch == epoch(&self.vrg.metadata));
        former.flat_map(|it| &it.awaited).filter(|it| {
            self.namespaces().contains(&it.namespace.as_str()) && !self.accepts(&it.id())
        })
    }
}

/// A clause for each of [`Observed::awaited_workloads`] that may still run.
pub(super) fn remaining(o: &Observed) -> Vec<String> {
    let clause = |workload: &Entry| {
        let id = workload.id();
        match o.inventory.copies.get(&id) {
            None => Some(format!("{id} cannot be read")),
            Some(Some(live)) if !is_deleted(live) && !once::has_ended(live) => {
                Some(format!("{id} is not deleted"))
            }
            Some(_) => {
                let pod = o.pods.iter().find(|it| is_running_for(it, workload))?;
                Some(format!("pod {} of {id} has not stopped", path(pod)))
            }
        }
    };
    o.awaited_workloads().filter_map(clause).collect()
}

/// A pod outlives its workload, and what stood between them. Only the name of its controller still shows whose it is.
fn is_running_for(pod: &Pod, workload: &Entry) -> bool {
    let Some(owner) = controller(pod) else {
        return false;
    };
    let name = match (workload.kind.as_str(), owner.kind) {
        ("Deployment" | "Rollout", "ReplicaSet")
        | ("CronJob", "Job")
        | ("DeploymentConfig", "ReplicationController") => {
            owner.name.rsplit_once('-').unwrap_or_default().0
        }
        ("VirtualMachine", "VirtualMachineInstance") => owner.name,
        (kind, by) if kind == by => owner.name,
        _ => return false,
    };
    name == workload.name && namespace(pod) == workload.namespace && !has_finished(pod)
}
