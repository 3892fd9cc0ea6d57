//! Plays virt-handler: advertises nodes, and reports the phase of each instance once virt-controller has handed it over.

use serde_json::{Value, json};

use crate::api::{Api, CORE, KUBEVIRT, is_ready, items, name, path, text};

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
            let patch = json!({"metadata": {"resourceVersion": instance["metadata"]["resourceVersion"]}, "status": {"phase": next}});
            api.patch(&path(&instance, KUBEVIRT, "virtualmachineinstances"), patch)
                .await?;
        }
    }
    Ok(())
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
