//! Plays virt-handler: advertises nodes, and reports the phase of each instance once virt-controller has handed it over.

use anyhow::Context;
use serde_json::{Value, json};

use crate::api::{Api, CORE, KUBEVIRT, is_ready, items, name, path, text, uid};
use crate::layout::{self, Node};
use crate::nodes;

pub async fn reconcile(api: &Api) -> anyhow::Result<()> {
    let mut nodes = api.list(&format!("{CORE}/nodes")).await?;
    // The real one runs on the node, and stops with it.
    nodes.retain(is_ready);
    for node in &nodes {
        advertise(api, node).await?;
    }
    let pods = api
        .list(&format!(
            "{CORE}/pods?labelSelector=kubevirt.io%3Dvirt-launcher"
        ))
        .await?;
    for instance in api
        .list(&format!("{KUBEVIRT}/virtualmachineinstances"))
        .await?
    {
        let phase = text(&instance, "/status/phase");
        let handled = nodes
            .iter()
            .any(|node| name(node) == text(&instance, "/status/nodeName"));
        if !handled || !matches!(phase, "Scheduled" | "Running") {
            continue;
        }
        let next = match launcher(&pods, &instance).map(guest_state) {
            Some(state) if !state["running"].is_null() => "Running",
            Some(state) if state["terminated"]["exitCode"] == 0 => "Succeeded",
            _ => "Failed",
        };
        if next != phase {
            if let Some(pod) = launcher(&pods, &instance)
                && next == "Running"
                && layout::STORAGE.is_set()
            {
                send_disks(&instance, pod).await?;
            }
            let patch = json!({"metadata": {"resourceVersion": instance["metadata"]["resourceVersion"]}, "status": {"phase": next}});
            api.patch(&path(&instance, KUBEVIRT, "virtualmachineinstances"), patch)
                .await?;
        }
    }
    Ok(())
}

/// Where a launcher's `/var/run/kubevirt-private` is on its node.
pub fn private_folder(pod: &Value) -> String {
    format!(
        "/var/lib/kubelet/pods/{}/volumes/kubernetes.io~empty-dir/private",
        uid(pod)
    )
}

/// Tells `files/launcher.sh` the instance's disks, and their `io`.
async fn send_disks(instance: &Value, pod: &Value) -> anyhow::Result<()> {
    let node = Node::named(text(pod, "/spec/nodeName")).context("the pod has no node")?;
    let disks = items(instance, "/spec/domain/devices/disks").iter();
    let disks: Vec<_> = disks
        .map(|disk| format!("{} {}", text(disk, "/name"), text(disk, "/io")))
        .collect();
    let (folder, disks) = (private_folder(pod), disks.join("\n"));
    nodes::run(
        node,
        &format!("cd {folder} && echo '{disks}' >new && mv new disks"),
    )
    .await
    .map(drop)
}

pub fn launcher<'a>(pods: &'a [Value], instance: &Value) -> Option<&'a Value> {
    pods.iter().find(|pod| {
        pod["metadata"]["labels"]["kubevirt.io/created-by"] == instance["metadata"]["uid"]
    })
}

pub fn guest_state(pod: &Value) -> &Value {
    let compute = items(pod, "/status/containerStatuses")
        .iter()
        .find(|container| container["name"] == "compute");
    compute.map_or(&Value::Null, |container| &container["state"])
}

async fn advertise(api: &Api, node: &Value) -> anyhow::Result<()> {
    let path = format!("{CORE}/nodes/{}", name(node));
    if node["metadata"]["labels"]["kubevirt.io/schedulable"] != "true" {
        let labels =
            json!({"kubevirt.io/schedulable": "true", "machine-type.node.kubevirt.io/q35": "true"});
        api.patch(&path, json!({"metadata": {"labels": labels}}))
            .await?;
    }
    // A kubelet that restarts sets these to zero.
    if node["status"]["capacity"]["devices.kubevirt.io/kvm"] != "1k" {
        let devices = json!({"devices.kubevirt.io/kvm": "1k", "devices.kubevirt.io/tun": "1k", "devices.kubevirt.io/vhost-net": "1k"});
        api.patch(
            &format!("{path}/status"),
            json!({"status": {"capacity": devices}}),
        )
        .await?;
    }
    Ok(())
}
