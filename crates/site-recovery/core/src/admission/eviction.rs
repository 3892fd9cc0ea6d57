//! Evictions of pods, on a workload cluster: how a node is emptied. The disks of a protected VM are on one node,
//! and a pod keeps them attached there; DRBD would lose them with it. So both that pod and the VM's own are refused at
//! once, with what to do instead: `kubectl drain` ends at a refusal, and tries for ever where a disruption budget says no.
//!
//! What could not be read refuses nothing: an outage of the product never keeps a node from being emptied.

use farshore_common::{Seen, meta};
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
                "cannot check whether Pod {} holds the disks of a protected VM ({why}); the eviction is allowed unchecked",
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
    let anchor = names::anchor_pod(meta::name(&resource.metadata));
    let runs = pod.metadata.labels.as_ref().and_then(|l| l.get(VM_NAME));
    pod.metadata
        .name
        .as_ref()
        .is_some_and(|n| n.starts_with(&anchor))
        || runs == Some(&resource.spec.vm_ref.name)
}

fn refusal(resource: &DRBDResource) -> Denial {
    let namespace = meta::namespace(&resource.metadata);
    let vm = format!("VirtualMachine {namespace}/{}", resource.spec.vm_ref.name);
    let node = resource.spec.node_name.as_deref().unwrap_or("(unknown)");
    if resource.spec.role == Role::Primary {
        let message = format!(
            "node {node} cannot be drained: {vm} is protected by Site Recovery and pinned to it"
        );
        return Denial::forbidden("metadata.name", message)
            .help("Fail over the VM's group first. A node with only standby disks can be restarted at any time.");
    }
    let message = format!(
        "this pod keeps the standby disks of {vm} attached to node {node}; the VM is protected by Site Recovery"
    );
    Denial::forbidden("metadata.name", message).help(format!(
        "Drain the node without this pod; the disks resync when the node is back. Run: kubectl drain {node} --ignore-daemonsets --pod-selector='!{}'",
        labels::PROTECTION_REQUEST
    ))
}
