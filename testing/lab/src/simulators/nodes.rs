//! Nodes: their objects, their readiness, their heartbeats.

use std::sync::Arc;

use farshore_common::quantity;
use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams};
use serde_json::json;

use super::{MANAGER, Sim, SimError, present_is_fine};
use crate::objects::{condition, resource};
use crate::topology::{node_address, node_names};

/// virt-handler sets this label, and every launcher pod selects it.
pub const SCHEDULABLE: &str = "kubevirt.io/schedulable";

pub(super) async fn install(sim: &Sim, count: usize) -> Result<(), SimError> {
    let nodes = sim.objects("Node", "");
    for (i, name) in node_names(&sim.cluster, count).enumerate() {
        let node = json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": { "name": name, "labels": {
                "kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64",
                "node-role.kubernetes.io/worker": "", "topology.kubernetes.io/zone": sim.cluster,
            }, "annotations": {
                // As on nodes that OVN-Kubernetes serves; the lab's pods have no network.
                "k8s.ovn.org/node-subnets": format!("{{\"default\":[\"10.{}.{}.0/24\"]}}", 128 + sim.index, i + 1),
            } },
            "spec": {},
        });
        present_is_fine(nodes.create(node).await)?;
        let figures = sim.profile.figures();
        let resources = json!({
            "cpu": figures.node_cpus.to_string(), "memory": quantity::text(figures.node_memory as i64),
            "pods": figures.node_pods.to_string(), "ephemeral-storage": "100Gi",
            "hugepages-2Mi": "8Gi", "hugepages-1Gi": "8Gi",
        });
        let status = json!({
            "addresses": [
                { "type": "InternalIP", "address": node_address(sim.index, i + 1) },
                { "type": "Hostname", "address": name },
            ],
            "capacity": resources,
            "allocatable": resources,
            "nodeInfo": {
                "kubeletVersion": "v1.34.0", "osImage": "Farshore lab", "kernelVersion": "6.1.0",
                "containerRuntimeVersion": "lab://1", "architecture": "amd64", "operatingSystem": "linux",
                "bootID": name, "machineID": name, "systemUUID": name, "kubeProxyVersion": "",
            },
        });
        nodes.merge_status(&name, status).await?;
        report(sim, &name).await?;
    }
    Ok(())
}

/// Writes whether a node is ready, as the node controller does.
pub(super) async fn report(sim: &Sim, node: &str) -> Result<(), SimError> {
    let nodes = sim.objects("Node", "");
    let live = nodes.get(node).await?;
    if live.is_null() {
        return Ok(());
    }
    // For virt-handler. A value that a scenario has set stays.
    if live["metadata"]["labels"][SCHEDULABLE].is_null() {
        nodes
            .patch(
                node,
                json!({ "metadata": { "labels": { SCHEDULABLE: "true" } } }),
            )
            .await?;
    }
    let up = sim.is_up(node);
    let (status, reason, message) = if up {
        ("True", "KubeletReady", "kubelet is posting ready status")
    } else {
        (
            "Unknown",
            "NodeStatusUnknown",
            "Kubelet stopped posting node status.",
        )
    };
    if condition(&live, "Ready")["status"] == status {
        return Ok(());
    }
    let now = sim.clock.now().to_string();
    let patch = json!({ "conditions": [{
        "type": "Ready", "status": status, "reason": reason, "message": message,
        "lastTransitionTime": now, "lastHeartbeatTime": now,
    }] });
    nodes.merge_status(node, patch).await?;
    Ok(())
}

/// Renews each live node's Lease, and reports its readiness again after the server was away.
pub(super) async fn heartbeats(sim: Arc<Sim>, count: usize) {
    let leases: Api<DynamicObject> =
        Api::namespaced_with(sim.client.clone(), "kube-node-lease", &resource("Lease").0);
    loop {
        for name in node_names(&sim.cluster, count) {
            if let Err(error) = report(&sim, &name).await {
                tracing::debug!(cluster = sim.cluster, node = name, %error, "cannot report the node");
            }
            if !sim.is_up(&name) {
                continue;
            }
            let lease = json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": { "name": name },
                "spec": { "holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": sim.clock.micro_time() },
            });
            let beat = leases
                .patch(
                    &name,
                    &PatchParams::apply(MANAGER).force(),
                    &Patch::Apply(lease),
                )
                .await;
            if let Err(error) = beat {
                tracing::debug!(cluster = sim.cluster, node = name, %error, "no heartbeat");
            }
        }
        tokio::select! {
            biased;
            () = sim.shutdown.cancelled() => return,
            () = tokio::time::sleep(sim.timings.node_heartbeat) => {}
        }
    }
}
