//! Plays virt-controller on a bed without peers: from a VM to its instance, and from an instance to its launcher pod.

use serde_json::{Value, json};

use super::launcher_pod;
use super::virt_handler::{guest_state, launcher};
use crate::api::{
    Api, CDI, CORE, KUBEVIRT, beside, find, is_deleted, items, name, owned_by, path, text,
};

const INSTANCES: &str = "virtualmachineinstances";

pub async fn reconcile(api: &Api) -> anyhow::Result<()> {
    let instances = api.list(&format!("{KUBEVIRT}/{INSTANCES}")).await?;
    let pods = api
        .list(&format!(
            "{CORE}/pods?labelSelector=kubevirt.io%3Dvirt-launcher"
        ))
        .await?;
    let data_volumes = api.list(&format!("{CDI}/datavolumes")).await?;
    for instance in &instances {
        reconcile_instance(api, instance, launcher(&pods, instance)).await?;
    }
    for vm in api
        .list(&format!("{KUBEVIRT}/virtualmachines"))
        .await?
        .iter()
        .filter(|vm| !is_deleted(vm))
    {
        for template in items(vm, "/spec/dataVolumeTemplates") {
            if find(&data_volumes, vm, name(template)).is_none() {
                let mut volume = template.clone();
                volume["metadata"]["ownerReferences"] = owned_by(vm);
                api.create(&beside(vm, CDI, "datavolumes"), volume).await?;
            }
        }
        reconcile_vm(api, vm, find(&instances, vm, name(vm))).await?;
    }
    Ok(())
}

async fn reconcile_vm(api: &Api, vm: &Value, instance: Option<&Value>) -> anyhow::Result<()> {
    let runs = vm["spec"]["running"] == true
        || matches!(text(vm, "/spec/runStrategy"), "Always" | "RerunOnFailure");
    let phase = instance.map(|instance| text(instance, "/status/phase"));
    match instance {
        None if runs => {
            let template = &vm["spec"]["template"];
            let instance = json!({
                "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "spec": template["spec"],
                "metadata": {
                    "name": name(vm), "labels": template["metadata"]["labels"], "ownerReferences": owned_by(vm),
                    "finalizers": ["kubevirt.io/foregroundDeleteVirtualMachine"],
                },
            });
            api.create(&beside(vm, KUBEVIRT, INSTANCES), instance)
                .await?;
        }
        Some(instance)
            if !is_deleted(instance)
                && (!runs || matches!(phase, Some("Succeeded" | "Failed"))) =>
        {
            api.delete(&path(instance, KUBEVIRT, INSTANCES)).await?;
        }
        _ => {}
    }
    let printable = match instance {
        None => "Stopped",
        Some(instance) if is_deleted(instance) => "Stopping",
        Some(_) if phase == Some("Running") => "Running",
        Some(_) => "Starting",
    };
    if text(vm, "/status/printableStatus") != printable {
        let ready = printable == "Running";
        let status = json!({"status": {"printableStatus": printable, "created": instance.is_some(), "ready": ready, "conditions": conditions(ready)}});
        api.patch(
            &format!("{}/status", path(vm, KUBEVIRT, "virtualmachines")),
            status,
        )
        .await?;
    }
    Ok(())
}

async fn reconcile_instance(
    api: &Api,
    instance: &Value,
    pod: Option<&Value>,
) -> anyhow::Result<()> {
    let phase = text(instance, "/status/phase");
    let ready = phase == "Running" && !is_deleted(instance);
    let mut patch = match pod {
        None if is_deleted(instance) => json!({"metadata": {"finalizers": null}}),
        Some(pod) if is_deleted(instance) && !is_deleted(pod) => {
            return api.delete(&path(pod, CORE, "pods")).await;
        }
        None if phase.is_empty() => return launcher_pod::create(api, instance).await,
        Some(_) if phase.is_empty() => json!({"status": {"phase": "Scheduling"}}),
        Some(pod) if phase == "Scheduling" && !matches!(text(pod, "/status/phase"), "Pending") => {
            let phase = if guest_state(pod)["running"].is_null() {
                "Failed"
            } else {
                "Scheduled"
            };
            json!({"status": {"phase": phase, "nodeName": pod["spec"]["nodeName"]}})
        }
        None if phase == "Scheduling" => json!({"status": {"phase": "Failed"}}),
        _ if crate::api::is_ready(instance) != ready => {
            json!({"status": {"conditions": conditions(ready)}})
        }
        _ => return Ok(()),
    };
    patch["metadata"]["resourceVersion"] = instance["metadata"]["resourceVersion"].clone();
    api.patch(&path(instance, KUBEVIRT, INSTANCES), patch).await
}

fn conditions(ready: bool) -> Value {
    json!([{"type": "Ready", "status": if ready { "True" } else { "False" }}])
}
