//! The ProtectionRequest that a rule creates for a VM.

use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::rule::{LABEL, Rule};
use farshore_site_recovery_api::{GROUP, VERSION, VmRef, names};
use serde_json::{Value, json};

/// The metadata that names a new request: after its VM, with the namespace if that name is taken, or else at random.
pub fn naming(vm: &VmRef, is_taken: impl Fn(&str) -> bool) -> Value {
    let mut wished = [vm.name.clone(), format!("{}-{}", vm.namespace, vm.name)].into_iter();
    match wished.find(|name| names::fits_label(name) && !is_taken(name)) {
        Some(name) => json!({ "name": name }),
        None => json!({ "generateName": "vm-" }),
    }
}

/// It has no owner reference, because deleting the group must not unprotect the VM.
pub(super) fn manifest(
    mut metadata: Value,
    vm: &VmRef,
    source: &str,
    group: &str,
    rule: &Rule,
) -> Value {
    metadata["labels"] = json!({ LABEL: group });
    json!({
        "apiVersion": format!("{GROUP}/{VERSION}"), "kind": "ProtectionRequest", "metadata": metadata,
        "spec": {
            "vmName": vm.name, "vmNamespace": vm.namespace, "sourceCluster": source,
            "syncMode": SyncMode::Online, "copyDependencies": rule.copy_dependencies != Some(false),
        },
    })
}
