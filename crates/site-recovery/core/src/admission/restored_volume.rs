//! The mutating webhook for claims and volumes that Velero restores with our labels. They become ordinary ones, and a
//! frontend leads to no DRBD device. It is not refused, because that would fail the restore.

use farshore_common::object::{label, text};
use farshore_site_recovery_api::meta::labels;
use serde_json::{Value, json};

use super::manifest::json_patch;
use super::{Asked, Change, OwnIdentities};
use crate::placement::FRONTEND_CLASS;
use crate::protection::STATE_LABEL;
use crate::{binding, vm};

/// No node has this device.
const NO_DEVICE: &str = "/dev/site-recovery-restored";

/// The operations of a JSON patch.
pub fn admit(asked: &Asked<Value>, ours: &OwnIdentities) -> Vec<Value> {
    let Change::Create { new: sent } = &asked.change else {
        return Vec::new();
    };
    if ours.has(&asked.by) || label(sent, labels::RESTORED_BY_VELERO).is_empty() {
        return Vec::new();
    }
    let mut new = sent.clone();
    for map in ["/metadata/labels", "/metadata/annotations"] {
        if let Some(Value::Object(all)) = new.pointer_mut(map) {
            all.retain(|key, _| !binding::is_ours(key));
        }
    }
    if text(&sent["spec"]["storageClassName"]) == FRONTEND_CLASS {
        vm::remove(&mut new, &["spec", "volumeName"]);
        // KubeVirt would wait for this claim, as that of the VM's TPM and EFI state.
        vm::label(&mut new, STATE_LABEL, None);
        if let Some(path) = new.pointer_mut("/spec/local/path") {
            *path = json!(NO_DEVICE);
        }
    }
    json_patch(sent, &new)
}
