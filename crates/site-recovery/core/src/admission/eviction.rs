//! Evictions of pods, on a workload cluster: how a node is emptied. The disks of a protected VM are on one node (S1),
//! and a pod keeps them attached there; DRBD would lose them with it. So both that pod and the VM's own are refused at
//! once, with what to do instead: `kubectl drain` ends at a refusal, and tries for ever where a disruption budget says no.
//!
//! What could not be read refuses nothing: an outage of the product never keeps a node from being emptied.

use farshore_common::Seen;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, names};
use k8s_openapi::api::core::v1::Pod;
use serde_json::Value;

use super::virtual_machine::title;
use super::{Asked, Change, Denial, Reviewed, Verdict};

/// On KubeVirt's launcher pods: name of the VirtualMachine.
const VM_NAME: &str = "vm.kubevirt.io/name";

/// What an eviction depends on.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The pod; looked at where its namespace has DRBDResources.
    pub pod: Seen<Pod>,
    /// The DRBDResources of its namespace.
    pub resources: Seen<Vec<DRBDResource>>,
}

/// Answers.
pub fn judge(asked: &Asked<Value>, facts: &Facts) -> Verdict {
    let Change::Create { new } = &asked.change else {
        return Verdict::default();
    };
    let (Some(all), Some(pod)) = (facts.resources.present(), facts.pod.present()) else {
        let unread = facts.resources.unknown().or_else(|| facts.pod.unknown());
        let warning = unread.map(|why| {
            format!(
                "whether Pod {} holds disks of a VM that is protected by Site Recovery could not be read ({why}): nothing was checked",
                title(new)
            )
        });
        return super::verdict(Ok(()), warning.into_iter().collect());
    };
    let held = all.iter().find(|r| !r.is_leaving() && is_held(r, pod));
    super::verdict(held.map_or(Ok(()), |r| Err(refusal(r))), Vec::new())
}

/// Whether the pod keeps the disks attached, or runs the VM.
fn is_held(resource: &DRBDResource, pod: &Pod) -> bool {
    let anchor = names::anchor_pod(resource.metadata.name.as_deref().unwrap_or_default());
    let runs = pod.metadata.labels.as_ref().and_then(|l| l.get(VM_NAME));
    pod.metadata
        .name
        .as_ref()
        .is_some_and(|n| n.starts_with(&anchor))
        || runs == Some(&resource.spec.vm_ref.name)
}

fn refusal(resource: &DRBDResource) -> Denial {
    let namespace = resource.metadata.namespace.as_deref().unwrap_or_default();
    let vm = format!("VirtualMachine {namespace}/{}", resource.spec.vm_ref.name);
    let node = resource.spec.node_name.as_deref().unwrap_or("(not known)");
    if resource.spec.role == Role::Primary {
        let message = format!(
            "node {node} cannot be emptied: {vm} is protected by Site Recovery, and its disks are there alone on this cluster"
        );
        return Denial::forbidden("metadata.name", message).help(
            "Move the VM's group to the other site with a FailoverRequest first. A node that holds standby disks alone can be restarted at any time.",
        );
    }
    let message = format!(
        "node {node} holds the standby disks of {vm}, which is protected by Site Recovery: this pod keeps them attached"
    );
    Denial::forbidden("metadata.name", message).help(format!(
        "Leave it there: kubectl drain {node} --ignore-daemonsets --pod-selector='!{}'. What the node misses is copied when it is back.",
        labels::PROTECTION_REQUEST
    ))
}
