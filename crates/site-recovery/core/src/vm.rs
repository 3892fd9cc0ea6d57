//! Comparing and editing VirtualMachines, which [`farshore_common::kubevirt`] reads.
//! Every change is returned as a JSON merge patch that carries the resourceVersion
//! it was computed from, so that it fails rather than overwrites.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kubevirt::{self, Vm, Vmi, VolumeSource};
use farshore_common::merge_patch::difference;
use farshore_common::object;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use serde_json::{Map, Value, json};

/// What identifies a volume when manifests are compared. How it is attached does not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Its name in the VM.
    pub name: String,
    /// What is behind it.
    pub source: Source,
}

/// What is behind a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A PVC of this name: a `persistentVolumeClaim`, or a `dataVolume` (whose PVC has its name).
    Claim(String),
    /// Anything else: it stays on its side (containerDisk, cloudInitNoCloud, configMap, …).
    Other(String),
    /// It cannot be read, and may be on any claim.
    Malformed,
}

impl Volume {
    /// Whether it is on this claim, or that cannot be ruled out.
    pub fn may_use(&self, claim: &str) -> bool {
        match &self.source {
            Source::Claim(own) => own == claim,
            Source::Other(_) => false,
            Source::Malformed => true,
        }
    }
}

impl From<kubevirt::Volume<'_>> for Volume {
    fn from(volume: kubevirt::Volume) -> Self {
        let source = match volume.source() {
            VolumeSource::Claim(claim) => Source::Claim(claim.into()),
            VolumeSource::Malformed => Source::Malformed,
            _ => Source::Other(volume.kind().unwrap_or_default().into()),
        };
        Self {
            name: volume.name().into(),
            source,
        }
    }
}

/// The volumes of a VM, in its order.
pub fn volumes(vm: &Value) -> Vec<Volume> {
    Vm(vm).volumes().map(Into::into).collect()
}

/// The volumes of a VirtualMachineInstance.
pub fn attached(instance: &Value) -> Vec<Volume> {
    Vmi(instance).volumes().map(Into::into).collect()
}

/// Takes the VM off every network but the pod network, with the interfaces there. The entries that are named in `instead`
/// stay, and get those networks.
pub fn leave_other_networks(vm: &mut Value, instead: &BTreeMap<String, String>) {
    let Some(networks) = vm
        .pointer_mut("/spec/template/spec/networks")
        .and_then(Value::as_array_mut)
    else {
        return;
    };
    let mut left = BTreeSet::new();
    networks.retain_mut(|network| {
        if let Some(other) = network["name"].as_str().and_then(|name| instead.get(name)) {
            set(network, &["multus", "networkName"], json!(other));
            return true;
        }
        let stays = !network["pod"].is_null();
        if !stays {
            left.extend(network["name"].as_str().map(str::to_owned));
        }
        stays
    });
    let interfaces = vm.pointer_mut("/spec/template/spec/domain/devices/interfaces");
    if let Some(interfaces) = interfaces.and_then(Value::as_array_mut) {
        interfaces.retain(|i| !i["name"].as_str().is_some_and(|name| left.contains(name)));
    }
}

/// An annotation of an object.
pub fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object
        .get("metadata")?
        .get("annotations")?
        .get(key)?
        .as_str()
}

/// Whether the VM shall not run: `running: false`, `runStrategy: Halted`, or neither is set.
pub fn is_halted(vm: &Value) -> bool {
    Vm(vm).is_halted()
}

/// Whether it is a test VM, a restored copy, or a standby that was kept when its protection ended.
pub fn is_replica(vm: &Value) -> bool {
    // A VM that was restored in place has this label too, but not in its template.
    !object::label(&vm["spec"]["template"], RESTORED_BY).is_empty()
        || !object::label(vm, labels::TEST_FAILOVER).is_empty()
        || (!object::annotation(vm, annotations::CREATED_BY).is_empty() && is_halted(vm))
}

/// Whether KubeVirt holds a request to start the VM. It makes one when an instance of a `RerunOnFailure` VM fails, keeps it when
/// the VM is halted meanwhile, and then sets the run strategy to `Always` as soon as admission lets it.
pub fn has_start_request(vm: &Value) -> bool {
    Vm(vm).has_request("Start")
}

/// Sets or removes an annotation.
pub fn annotate(object: &mut Value, key: &str, value: Option<&str>) {
    match value {
        Some(value) => set(object, &["metadata", "annotations", key], json!(value)),
        None => remove(object, &["metadata", "annotations", key]),
    }
}

/// Sets or removes a label.
pub fn label(object: &mut Value, key: &str, value: Option<&str>) {
    match value {
        Some(value) => set(object, &["metadata", "labels", key], json!(value)),
        None => remove(object, &["metadata", "labels", key]),
    }
}

/// Sets a field, making the objects on the way.
pub fn set(object: &mut Value, path: &[&str], value: Value) {
    let Some((last, parents)) = path.split_last() else {
        return;
    };
    let mut at = object;
    for key in parents {
        if !at.is_object() {
            *at = Value::Object(Map::new());
        }
        at = &mut at[*key];
    }
    if !at.is_object() {
        *at = Value::Object(Map::new());
    }
    at[*last] = value;
}

/// Removes a field and then its parents that are empty.
pub fn remove(object: &mut Value, path: &[&str]) {
    match path {
        [] => {}
        [last] => {
            if let Some(fields) = object.as_object_mut() {
                fields.remove(*last);
            }
        }
        [first, rest @ ..] => {
            let Some(child) = object.get_mut(*first) else {
                return;
            };
            remove(child, rest);
            if child.as_object().is_some_and(Map::is_empty) {
                remove(object, &[first]);
            }
        }
    }
}

/// The merge patch that turns `old` into `new` and holds only while the object is as it was read:
/// it carries the resourceVersion. `None` when nothing differs.
pub fn patch(old: &Value, new: &Value) -> Option<Value> {
    let mut patch = difference(old, new)?;
    if let Some(version) = old.pointer("/metadata/resourceVersion") {
        set(
            &mut patch,
            &["metadata", "resourceVersion"],
            version.clone(),
        );
    }
    Some(patch)
}

/// How long a guest may take to shut down, from the spec of its instance or template. KubeVirt's default is 30 s.
pub fn grace_seconds(spec: &Value) -> i64 {
    let grace = spec["terminationGracePeriodSeconds"].as_i64();
    grace.unwrap_or(30).clamp(0, i32::MAX.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_networks_go_with_their_interfaces() {
        let mut vm = json!({"spec": {"template": {"spec": {
            "networks": [{"name": "default", "pod": {}}, {"name": "lan", "multus": {"networkName": "lan"}}],
            "domain": {"devices": {"interfaces": [{"name": "default", "masquerade": {}}, {"name": "lan", "bridge": {}}]}},
        }}}});
        leave_other_networks(&mut vm, &BTreeMap::new());
        assert_eq!(
            vm["spec"]["template"]["spec"],
            json!({
                "networks": [{"name": "default", "pod": {}}],
                "domain": {"devices": {"interfaces": [{"name": "default", "masquerade": {}}]}},
            })
        );
    }

    #[test]
    fn a_patch_removes_adds_changes_and_names_the_version() {
        let old = json!({"metadata": {"resourceVersion": "7", "labels": {"a": "1", "b": "2"}}, "spec": {"list": [1]}});
        let mut new = old.clone();
        label(&mut new, "a", None);
        label(&mut new, "c", Some("3"));
        new["spec"]["list"] = json!([1, 2]);
        assert_eq!(
            patch(&old, &new),
            Some(
                json!({"metadata": {"resourceVersion": "7", "labels": {"a": null, "c": "3"}}, "spec": {"list": [1, 2]}})
            )
        );
        assert_eq!(patch(&old, &old), None);
    }
}
