//! The firmware UUID and MAC addresses that a VM has although its manifest does not state them. The standby's manifest
//! gets them, or its cluster would choose others and the guest would take itself for another machine.

use std::collections::BTreeMap;

use farshore_common::object::items;
use farshore_site_recovery_api::meta::annotations;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::vm;

const UUID: [&str; 6] = ["spec", "template", "spec", "domain", "firmware", "uuid"];
const UUID_POINTER: &str = "/spec/template/spec/domain/firmware/uuid";
const INTERFACES: &str = "/spec/template/spec/domain/devices/interfaces";
/// The namespace in which KubeVirt derives a UUID from a VM's name.
const KUBEVIRT_NAMESPACE: u128 = 0x6a1a24a1_4061_4607_8bf4_a3963d0c5895;

/// Content of the annotation `pinned-identity`: what was added to this manifest.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Identity {
    #[serde(skip_serializing_if = "Option::is_none")]
    uuid: Option<String>,
    /// By the name of the interface.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    macs: BTreeMap<String, String>,
}

impl Identity {
    /// What the primary's instance has; without an instance, what it had last.
    pub fn of(primary: &Value, instance: Option<&Value>, standby: Option<&Value>) -> Self {
        let mut all = standby.map(Self::pinned).unwrap_or_default();
        let instance = instance.unwrap_or(&Value::Null);
        let text = |v: &Value| v.as_str().filter(|s| !s.is_empty()).map(String::from);
        let own = Self::pinned(primary);
        all.macs.extend(own.macs);
        let interfaces = items(&instance["status"]["interfaces"]);
        all.macs
            .extend(interfaces.filter_map(|i| Some((text(&i["name"])?, text(&i["mac"])?))));
        all.uuid = text(&instance["spec"]["domain"]["firmware"]["uuid"])
            .or(own.uuid)
            .or(all.uuid)
            .or_else(|| primary["metadata"]["name"].as_str().map(derived_uuid));
        all
    }

    fn pinned(vm: &Value) -> Self {
        let text = vm::annotation(vm, annotations::PINNED_IDENTITY);
        text.and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default()
    }

    /// Adds what the manifest does not state, and records that.
    pub fn pin(&self, vm: &mut Value) {
        let mut added = Self::default();
        if let (None, Some(uuid)) = (vm.pointer(UUID_POINTER), &self.uuid) {
            vm::set(vm, &UUID, json!(uuid));
            added.uuid = Some(uuid.clone());
        }
        for interface in interfaces(vm).filter(|i| i["macAddress"].is_null()) {
            let name = interface["name"].as_str().unwrap_or_default();
            if let Some((name, mac)) = self.macs.get_key_value(name) {
                interface["macAddress"] = json!(mac);
                added.macs.insert(name.clone(), mac.clone());
            }
        }
        let text = serde_json::to_string(&added).ok();
        let text = text.filter(|_| added != Self::default());
        vm::annotate(vm, annotations::PINNED_IDENTITY, text.as_deref());
    }
}

/// Removes what [`Identity::pin`] added, unless the owner has changed it since.
pub(crate) fn unpin(vm: &mut Value) {
    let pinned = Identity::pinned(vm);
    if pinned.uuid.is_some() && vm.pointer(UUID_POINTER) == Some(&json!(pinned.uuid)) {
        vm::remove(vm, &UUID);
    }
    for interface in interfaces(vm) {
        let mac = interface["name"].as_str().and_then(|n| pinned.macs.get(n));
        if mac.is_some_and(|mac| interface["macAddress"] == *mac) {
            vm::remove(interface, &["macAddress"]);
        }
    }
    vm::annotate(vm, annotations::PINNED_IDENTITY, None);
}

/// Pins in an edited VM what the stored one has pinned.
pub(crate) fn keep(old: &Value, new: &mut Value) {
    unpin(new);
    Identity::pinned(old).pin(new);
}

fn interfaces(vm: &mut Value) -> impl Iterator<Item = &mut Value> {
    let all = vm.pointer_mut(INTERFACES).and_then(Value::as_array_mut);
    all.into_iter().flatten().filter(|i| i.is_object())
}

/// The UUID that KubeVirt gives a VM whose manifest has none.
fn derived_uuid(name: &str) -> String {
    let namespace = uuid::Uuid::from_u128(KUBEVIRT_NAMESPACE);
    uuid::Uuid::new_v5(&namespace, name.as_bytes()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine() -> Value {
        json!({"metadata": {"name": "db01"}, "spec": {"template": {"spec": {"domain": {"devices": {"interfaces": [
            {"name": "a"}, {"name": "b", "macAddress": "02:00:00:00:00:0b"},
        ]}}}}}})
    }

    #[test]
    fn what_only_the_instance_has_is_pinned_and_removed_again() {
        let instance = json!({"spec": {"domain": {"firmware": {"uuid": "u-1"}}}, "status": {"interfaces": [
            {"name": "a", "mac": "02:00:00:00:00:0a"}, {"name": "b", "mac": "02:00:00:00:00:ff"}, {"mac": "of the guest"},
        ]}});
        let mut standby = machine();
        Identity::of(&machine(), Some(&instance), None).pin(&mut standby);
        assert_eq!(standby.pointer(UUID_POINTER), Some(&json!("u-1")));
        let macs: Vec<Value> = interfaces(&mut standby)
            .map(|i| i["macAddress"].clone())
            .collect();
        assert_eq!(macs, ["02:00:00:00:00:0a", "02:00:00:00:00:0b"]);
        let stopped = Identity::of(&machine(), None, Some(&standby));
        assert_eq!(stopped, Identity::pinned(&standby));
        unpin(&mut standby);
        assert_eq!(standby, machine());
    }

    #[test]
    fn a_vm_that_is_off_has_the_uuid_of_its_name() {
        let uuid = Identity::of(&machine(), None, None).uuid;
        assert_eq!(
            uuid.as_deref(),
            Some("b90ea99c-0bda-5d6d-ae56-f05d1e7475e1")
        );
    }
}
