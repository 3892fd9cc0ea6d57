//! The launcher pod of the stand-in for virt-controller. It has its volumes where the real one does.

use anyhow::Context;
use serde_json::{Value, json};

use crate::api::{Api, CORE, beside, is_deleted, items, name, owned_by, text};
use crate::images::LAUNCHER;
use crate::kubevirt::{STATE_LABEL, claim_name};

const PRIVATE: &str = "/var/run/kubevirt-private";
const QEMU_USER: u32 = 107;

/// Creates the pod, or first the claim for a persistent TPM if none has the VM's label.
pub async fn create(api: &Api, instance: &Value) -> anyhow::Result<()> {
    let path = beside(instance, CORE, "persistentvolumeclaims");
    let mut claims = api.list(&path).await?;
    claims.retain(|claim| !is_deleted(claim));
    let mut state = None;
    if instance["spec"]["domain"]["devices"]["tpm"]["persistent"] == true {
        state = claims
            .iter()
            .find(|claim| claim["metadata"]["labels"][STATE_LABEL] == name(instance));
        if state.is_none() {
            return api.create(&path, state_claim(instance)).await;
        }
    }
    let pod = pod(instance, &claims, state)?;
    api.create(&beside(instance, CORE, "pods"), pod).await
}

fn state_claim(instance: &Value) -> Value {
    json!({
        "metadata": {
            "generateName": format!("{STATE_LABEL}-{}-", name(instance)), "labels": {STATE_LABEL: name(instance)},
            "ownerReferences": instance["metadata"]["ownerReferences"],
        },
        "spec": {"accessModes": ["ReadWriteOnce"], "volumeMode": "Filesystem", "resources": {"requests": {"storage": "10Mi"}}},
    })
}

fn pod(instance: &Value, claims: &[Value], state: Option<&Value>) -> anyhow::Result<Value> {
    let (spec, uid) = (&instance["spec"], &instance["metadata"]["uid"]);
    let (mut volumes, mut devices, mut mounts) = (Vec::new(), Vec::new(), Vec::new());
    for volume in items(spec, "/volumes") {
        let Some(wanted) = claim_name(volume) else {
            continue;
        };
        let claim = claims.iter().find(|claim| name(claim) == wanted);
        let claim = claim.with_context(|| format!("claim {wanted} does not exist"))?;
        let read_only = volume["persistentVolumeClaim"]["readOnly"] == true;
        let volume = text(volume, "/name");
        volumes.push(json!({"name": volume, "persistentVolumeClaim": {"claimName": wanted, "readOnly": read_only}}));
        if claim["spec"]["volumeMode"] == "Block" {
            devices.push(json!({"name": volume, "devicePath": format!("/dev/{volume}")}));
        } else {
            mounts.push(
                json!({"name": volume, "mountPath": format!("{PRIVATE}/vmi-disks/{volume}")}),
            );
        }
    }
    if let Some(state) = state {
        volumes
            .push(json!({"name": "vm-state", "persistentVolumeClaim": {"claimName": name(state)}}));
        mounts.push(json!({"name": "vm-state", "subPath": "swtpm", "mountPath": format!("{PRIVATE}/libvirt/qemu/swtpm")}));
    }
    let mut selector = spec["nodeSelector"].clone();
    selector["kubevirt.io/schedulable"] = "true".into();
    Ok(json!({
        "metadata": {
            "generateName": format!("virt-launcher-{}-", name(instance)), "ownerReferences": owned_by(instance),
            "labels": {"kubevirt.io": "virt-launcher", "kubevirt.io/created-by": uid, "vm.kubevirt.io/name": name(instance)},
            "annotations": {"kubevirt.io/domain": name(instance)},
        },
        "spec": {
            "restartPolicy": "Never", "automountServiceAccountToken": false, "volumes": volumes,
            "nodeSelector": selector, "affinity": spec["affinity"], "tolerations": spec["tolerations"],
            "securityContext": {"runAsUser": QEMU_USER, "runAsGroup": QEMU_USER, "fsGroup": QEMU_USER},
            "containers": [{
                "name": "compute", "image": LAUNCHER, "imagePullPolicy": "IfNotPresent",
                "volumeDevices": devices, "volumeMounts": mounts,
                "command": ["/usr/bin/virt-launcher-monitor", "--name", name(instance), "--uid", uid],
            }],
        },
    }))
}
