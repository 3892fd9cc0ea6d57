//! KubeVirt's snapshots, clones and restores of a protected VM. No CSI driver can snapshot a frontend, so KubeVirt leaves those
//! disks out. The primary's backing claims hold the same bytes, because DRBD's metadata is external, and take their place.

mod backing;

use backing::{Disk, Obstacle};
pub use backing::{Facts, Storage};
use farshore_common::kubevirt::Volume;
use farshore_common::object::{self, items, namespace, text};
use farshore_common::{CauseKind, Seen};
use serde_json::{Value, json};

use super::virtual_machine::Protection;
use super::{Asked, Change, Denial, Reason, Reviewed, Verdict, verdict};
use crate::binding;
use crate::kinds::VM_SNAPSHOT;
use crate::protection::STATE_LABEL;
use crate::protection::manifest::copy;

/// Namespace and name of the VM that a snapshot, its content, a clone or a restore is about.
pub fn subject(asked: &Asked<Value>) -> Option<(&str, &str)> {
    let (Change::Create { new } | Change::Update { new, .. }) = &asked.change else {
        return None;
    };
    vm_named_by(new)
}

/// The same for the object itself.
pub fn vm_named_by(new: &Value) -> Option<(&str, &str)> {
    let named = new["spec"].get("source").or(new["spec"].get("target"))?;
    let name = match named["kind"] == "VirtualMachine" {
        true => text(&named["name"]),
        false => object::name(&named["virtualMachine"]),
    };
    (!name.is_empty()).then_some((namespace(new), name))
}

/// Answers for a new snapshot, clone or restore. A snapshot that would lack a disk is refused, because KubeVirt would call it ready.
pub fn judge(asked: &Asked<Value>, facts: &Facts) -> Verdict {
    let (Some((namespace, name)), Change::Create { new }) = (subject(asked), &asked.change) else {
        return Verdict::default();
    };
    let title = format!("VirtualMachine {namespace}/{name}");
    let warning = match Protection::of(facts.vm.present(), &facts.resource) {
        Protection::No => return Verdict::default(),
        Protection::Unknown(why) => format!(
            "cannot check whether {title} is protected by Site Recovery ({why}); this is allowed unchecked"
        ),
        Protection::Yes if new["kind"] == "VirtualMachineRestore" => {
            let message = format!(
                "{title} is protected by Site Recovery: a restore would replace its replicated disks. Restore this snapshot to a VM of another name, or go back to a recovery point of its group, which keeps the VM protected. On the hub, list the points with `kubectl dr points GROUP`, and restore one with `kubectl dr restore GROUP --vm {namespace}/{name} --point POINT`. Before an update, take one with `kubectl dr points GROUP --now`"
            );
            return verdict(Err(Denial::forbidden("spec.target", message)), Vec::new());
        }
        Protection::Yes => {
            let obstacle = facts.disks().err();
            return obstacle.map(|why| refuse(&why)).unwrap_or_default();
        }
    };
    verdict(Ok(()), vec![warning])
}

/// Answers for a restore from this snapshot. If that lacks the VM's state, KubeVirt takes the label off the present state's claim,
/// and waits for ever for a restored one. The VM is no longer protected by then.
pub fn judge_restore(snapshot: &Seen<Value>) -> Verdict {
    let found = snapshot.present().unwrap_or(&Value::Null);
    let mut excluded = items(&found["status"]["snapshotVolumes"]["excludedVolumes"]);
    if excluded.any(|volume| text(volume).starts_with(STATE_LABEL)) {
        let message = format!(
            "VirtualMachineSnapshot {} lacks TPM and EFI state: a restore would detach the VM's own state and never finish. Create claims from its VolumeSnapshots instead",
            object::path(found)
        );
        return verdict(
            Err(Denial::forbidden(
                "spec.virtualMachineSnapshotName",
                message,
            )),
            Vec::new(),
        );
    }
    // The zone reports a missing permission.
    let unknown = snapshot
        .unknown()
        .filter(|why| why.kind != CauseKind::Forbidden);
    let warning = unknown
        .map(|why| format!("cannot check whether the snapshot lacks TPM and EFI state ({why})"));
    verdict(Ok(()), Vec::from_iter(warning))
}

fn refuse(why: &Obstacle) -> Verdict {
    let reason = match why {
        Obstacle::Unknown(_) => Reason::Unavailable,
        _ => Reason::Forbidden,
    };
    let message = format!("Site Recovery cannot copy the VM's replicated disks: {why}");
    verdict(Err(Denial::new(reason, "spec.source", message)), Vec::new())
}

/// The disks for a write of KubeVirt, or the answer if there are none. KubeVirt repeats a write that is refused.
fn disks(facts: &Facts) -> Result<Vec<Disk<'_>>, Verdict> {
    match facts.disks() {
        Ok(all) if !all.is_empty() => Ok(all),
        Ok(_) => Err(Verdict::default()),
        Err(why) => Err(refuse(&why)),
    }
}

/// The JSON patch that makes a new VirtualMachineSnapshotContent that of an ordinary VM on the backing claims.
pub fn complete(content: &Value, facts: &Facts) -> Result<Vec<Value>, Verdict> {
    let mut machine = content["spec"]["source"]["virtualMachine"].clone();
    let mut backups = Vec::from_iter(items(&content["spec"]["volumeBackups"]).cloned());
    let (disks, volumes) = (
        disks(facts)?,
        machine.pointer_mut("/spec/template/spec/volumes"),
    );
    for volume in volumes.and_then(Value::as_array_mut).into_iter().flatten() {
        let claim = Volume(volume).direct_claim();
        let Some(disk) = disks.iter().find(|disk| claim == Some(&disk.frontend)) else {
            continue;
        };
        *volume = Volume(volume).on_claim(object::name(disk.claim));
        backups.retain(|backup| backup["volumeName"] != volume["name"]);
        backups.push(backup(content, text(&volume["name"]), disk.claim));
    }
    copy::release(&mut machine);
    Ok(vec![
        json!({"op": "add", "path": "/spec/source/virtualMachine", "value": machine}),
        json!({"op": "add", "path": "/spec/volumeBackups", "value": backups}),
    ])
}

/// A restored claim gets these labels and annotations. With ours, it would count as a replica.
fn backup(content: &Value, volume: &str, claim: &Value) -> Value {
    let mut metadata = json!({"name": object::name(claim), "namespace": namespace(claim)});
    for map in ["labels", "annotations"] {
        let mut all = claim["metadata"][map]
            .as_object()
            .cloned()
            .unwrap_or_default();
        all.retain(|key, _| !binding::is_ours(key));
        metadata[map] = Value::Object(all);
    }
    json!({
        "volumeName": volume,
        "volumeSnapshotName": format!("{}-{volume}", object::name(content)),
        "persistentVolumeClaim": {"metadata": metadata, "spec": claim["spec"]},
    })
}

/// The stored clone that a review is about, if that still waits for its snapshot. Otherwise the answer. Anyone can send
/// a review, so it only names the object to read.
pub fn pending_clone(reviewed: &Value, stored: Seen<Value>) -> Result<Value, Verdict> {
    let is_pending = |clone: &Value| {
        let status = &clone["status"];
        text(&status["phase"]).is_empty() && status["snapshotName"].is_null()
    };
    match stored {
        Seen::Present(clone)
            if object::uid(&clone) == object::uid(reviewed) && is_pending(&clone) =>
        {
            Ok(clone)
        }
        // Without the permission, a protected VM's clone is refused at its creation. Other clones must not be held up.
        Seen::Unknown(why) if why.kind != CauseKind::Forbidden => {
            Err(refuse(&Obstacle::Unknown(why)))
        }
        _ => Err(Verdict::default()),
    }
}

/// The VirtualMachineSnapshot for a pending clone. KubeVirt creates none for a VM on frontends, but goes on with one that the
/// clone's status names, and deletes it afterwards.
pub fn for_clone(clone: &Value, facts: &Facts) -> Result<Value, Verdict> {
    if clone.is_leaving() {
        return Err(Verdict::default());
    }
    disks(facts)?;
    let (name, uid) = (object::name(clone), object::uid(clone));
    Ok(VM_SNAPSHOT.manifest(json!({
        "metadata": {
            "name": format!("tmp-snapshot-{uid}"), "namespace": namespace(clone),
            "ownerReferences": [{"apiVersion": clone["apiVersion"], "kind": clone["kind"], "name": name, "uid": uid, "controller": true}],
        },
        "spec": {"source": {"apiGroup": "kubevirt.io", "kind": "VirtualMachine", "name": clone["spec"]["source"]["name"]}},
    })))
}
