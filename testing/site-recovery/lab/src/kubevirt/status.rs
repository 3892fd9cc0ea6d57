//! The conditions of VMs and instances, in KubeVirt's form.

use farshore_lab::objects::{condition, is_deleting, items, text};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

pub(super) const VM: &str = "VirtualMachine";
pub(super) const VMI: &str = "VirtualMachineInstance";
/// KubeVirt's own finalizer on instances: its controller ends the guest before the object goes.
pub(super) const FINALIZER: &str = "foregroundDeleteVirtualMachine";

/// A condition that is False.
pub(super) fn unmet(kind: &str, reason: &str, message: &str) -> Value {
    json!({ "type": kind, "status": "False", "reason": reason, "message": message })
}

/// Whether an instance has ended.
pub(super) fn is_final(instance: &Value) -> bool {
    matches!(text(&instance["status"]["phase"]), "Failed" | "Succeeded")
}

/// The conditions of a VM: those of its instance, and its own failure to create one.
pub(super) fn conditions_of_machine(
    instance: &Value,
    failure: Option<(&str, String)>,
) -> Vec<Value> {
    let mut all = Vec::from_iter(items(&instance["status"]["conditions"]).cloned());
    if instance.is_null() {
        all.push(unmet("Ready", "VMINotExists", "VMI does not exist"));
    } else if condition(instance, "Ready").is_null() {
        all.push(unmet(
            "Ready",
            "VMIConditionMissing",
            "VMI is missing the Ready condition",
        ));
    }
    all.extend(failure.map(|(reason, message)| {
        json!({ "type": "Failure", "status": "True", "reason": reason, "message": message })
    }));
    all
}

/// The `printableStatus` of the VM of an instance, which may be `null`.
pub(super) fn printable(instance: &Value, starting: bool) -> &'static str {
    let reason = |kind| text(&condition(instance, kind)["reason"]);
    match text(&instance["status"]["phase"]) {
        _ if instance.is_null() && starting => "Starting",
        _ if instance.is_null() || is_final(instance) => "Stopped",
        _ if is_deleting(instance) => "Stopping",
        "Running" if condition(instance, "Paused")["status"] == "True" => "Paused",
        "Running" => "Running",
        _ if reason("Synchronized") == "FailedPvcNotFound" => "ErrorPvcNotFound",
        _ if reason("PodScheduled") == "Unschedulable" => "ErrorUnschedulable",
        _ => "Starting",
    }
}

/// Whether a status already reports what a merge patch would make it, times aside.
pub(super) fn reports(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(_), Value::Object(new)) => new
            .iter()
            .all(|(key, value)| key == "lastTransitionTime" || reports(&old[key], value)),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(o, n)| reports(o, n))
        }
        _ => old == new,
    }
}

/// A UUID that follows from a text.
pub(super) fn uuid(seed: &str) -> String {
    let hex = String::from_iter(Sha256::digest(seed).iter().map(|b| format!("{b:02x}")));
    [0..8, 8..12, 12..16, 16..20, 20..32]
        .map(|part| &hex[part])
        .join("-")
}

/// A locally administered MAC address that follows from a text.
pub(super) fn mac(seed: &str) -> String {
    let digest = Sha256::digest(seed);
    format!(
        "02{}",
        String::from_iter(digest.iter().take(5).map(|b| format!(":{b:02x}")))
    )
}
