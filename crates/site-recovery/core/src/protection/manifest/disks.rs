//! What protection changes in a VirtualMachine: its replicated volumes move to the PVCs that DRBD
//! backs, it is pinned to the node that holds them, and it is marked. The state before is kept in
//! the annotation `original-volumes`.

use std::collections::BTreeMap;

use farshore_common::kubevirt::{Vm, Vmi, Volume};
use farshore_common::object::name;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::{Value, json};

pub use super::blueprint::detached;
use super::blueprint::pin_node;
use super::originals::{self, Originals};
use super::volumes::{Fate, Planned};
use super::{disk_io, identity, volumes};
use crate::placement::HOSTNAME;
use crate::vm::{self, Source};

/// The volumes of a VM as they are without protection.
pub fn unprotected_volumes(vm: &Value) -> Vec<vm::Volume> {
    let all = originals::volumes(vm);
    all.iter().map(|it| Volume(it).into()).collect()
}

/// On a VM: when an edit of it as the standby was last overwritten, and the fields.
pub(crate) const OVERWRITTEN: &str = "siterecovery.trilio.io/overwritten";

/// Marks a VM as protected by `owner` (`<zone>/<request>`).
pub fn mark(vm: &mut Value, owner: &str, marks: &BTreeMap<String, String>) {
    vm::annotate(vm, annotations::PROTECTED_BY, Some(owner));
    for (key, value) in marks {
        vm::label(vm, key, Some(value));
    }
}

/// Removes every mark.
fn unmark(vm: &mut Value) {
    for key in [
        annotations::PROTECTED_BY,
        annotations::SOURCE_HASH,
        annotations::STANDBY_HASH,
        annotations::MAPPED_NETWORKS,
        OVERWRITTEN,
        annotations::CREATED_BY,
    ] {
        vm::annotate(vm, key, None);
    }
    for key in [labels::ZONE, labels::PROTECTION_REQUEST] {
        vm::label(vm, key, None);
    }
}

/// Who protects the VM, as `<zone>/<request>`.
pub fn owner(vm: &Value) -> Option<&str> {
    vm::annotation(vm, annotations::PROTECTED_BY)
}

/// Who created the VM as a standby, as `<zone>/<request>`.
pub fn creator(vm: &Value) -> Option<&str> {
    vm::annotation(vm, annotations::CREATED_BY)
}

/// A volume as a VM has it that runs from its replicated disk.
fn on_frontend(volume: &ProtectedVolume) -> vm::Volume {
    vm::Volume {
        name: volume.name.clone(),
        source: Source::Claim(names::frontend_pvc(&volume.pvc)),
    }
}

/// Whether one of these volumes may be on a disk's backing claim or its frontend.
pub(crate) fn uses(volumes: &[vm::Volume], disk: &ProtectedVolume) -> bool {
    let frontend = names::frontend_pvc(&disk.pvc);
    volumes
        .iter()
        .any(|v| v.may_use(&disk.pvc) || v.may_use(&frontend))
}

/// The replicated disks that the owner has taken out of the VM's manifest. One disk always stays.
pub(crate) fn removed<'a>(
    vm: &Value,
    replicated: &'a [ProtectedVolume],
) -> Vec<&'a ProtectedVolume> {
    let named = vm::volumes(vm);
    let missing = replicated
        .iter()
        .filter(|r| !volumes::is_state(r) && !uses(&named, r));
    missing
        .filter(|_| is_swapped_in_part(vm, replicated))
        .collect()
}

/// Whether every replicated volume that the VM still has runs from its replicated disk.
pub fn is_swapped(vm: &Value, replicated: &[ProtectedVolume]) -> bool {
    let volumes = vm::volumes(vm);
    let mut named = replicated.iter().filter(|r| !volumes::is_state(r));
    named.all(|r| volumes.contains(&on_frontend(r)) || removed(vm, replicated).contains(&r))
}

/// Whether any replicated volume of the VM runs from its replicated disk.
pub fn is_swapped_in_part(vm: &Value, replicated: &[ProtectedVolume]) -> bool {
    let volumes = vm::volumes(vm);
    replicated.iter().any(|r| volumes.contains(&on_frontend(r)))
}

/// Whether a running VM has the claim behind one of its replicated disks: what it writes there passes DRBD by.
pub fn runs_beside(instance: &Value, replicated: &[ProtectedVolume]) -> bool {
    let is_backing = |claim: &String| replicated.iter().any(|r| r.pvc == *claim);
    vm::attached(instance)
        .iter()
        .any(|v| matches!(&v.source, Source::Claim(claim) if is_backing(claim)))
}

/// The disks of a VM that nothing copies, each as a clause: volumes on a claim that is not the
/// replicated disk of that name. `instance` is the running VM: a disk may be plugged into it alone.
pub fn unreplicated(
    vm: &Value,
    instance: Option<&Value>,
    replicated: &[ProtectedVolume],
) -> Vec<String> {
    let is_hotplugged = |name: &str| {
        let mut all = instance.map(Vmi).into_iter().flat_map(Vmi::volumes);
        all.any(|it| it.name() == name && it.is_hotpluggable())
    };
    let mut told = BTreeMap::new();
    let running = instance.map(vm::attached).unwrap_or_default();
    let named = vm::volumes(vm);
    for volume in named.iter().chain(&running) {
        let clause = match &volume.source {
            Source::Claim(claim) => {
                if replicated.iter().any(|r| on_frontend(r) == *volume) {
                    continue;
                }
                // The running VM may still read the original of a replicated copy.
                let has_copy =
                    |r: &ProtectedVolume| r.name == volume.name && named.contains(&on_frontend(r));
                let is_original =
                    |p: &Planned| p.fate == Fate::Copied && p.claim.as_ref() == Some(claim);
                if replicated.iter().any(has_copy) && volumes::plan(vm).iter().any(is_original) {
                    continue;
                }
                // KubeVirt takes a disk out of a running VM only if it was plugged into that.
                let left = if named.iter().any(|v| v.name == volume.name) {
                    ""
                } else if is_hotplugged(&volume.name) {
                    ", hotplugged"
                } else {
                    ", removed from the manifest but attached until the VM restarts"
                };
                format!(
                    "volume {} (PersistentVolumeClaim {claim}{left})",
                    volume.name
                )
            }
            Source::Other(_) => continue,
            Source::Malformed => format!("volume {} (malformed)", volume.name),
        };
        told.entry(volume.name.clone()).or_insert(clause);
    }
    told.into_values().collect()
}

/// Whether the volume of this name, in a list of volumes, can be plugged into a running VM.
pub(crate) fn is_hotpluggable(all: &[Value], name: &str) -> bool {
    all.iter()
        .map(Volume)
        .any(|it| it.name() == name && it.is_hotpluggable())
}

/// Moves the VM onto its replicated disks and pins it to their node. Here and below, `node` is the node's label
/// `kubernetes.io/hostname`.
pub fn swap(vm: &mut Value, replicated: &[ProtectedVolume], node: &str) {
    let pinned_by_us = Originals::of(vm).is_some() || is_swapped_in_part(vm, replicated);
    let mut kept = Originals::of(vm).unwrap_or_default();
    let (mut claims, gone) = (Vec::new(), removed(vm, replicated));
    if let Some(Value::Array(volumes)) = vm.pointer_mut("/spec/template/spec/volumes") {
        for volume in volumes {
            let named = |r: &&ProtectedVolume| volume["name"] == r.name && !volumes::is_state(r);
            let Some(r) = replicated.iter().find(named).filter(|r| !gone.contains(r)) else {
                continue;
            };
            let frontend = Volume(volume).on_claim(&names::frontend_pvc(&r.pvc));
            claims.push(r.pvc.clone());
            claims.extend(Volume(volume).data_volume().map(String::from));
            if *volume != frontend {
                kept.volumes.retain(|k| k["name"] != volume["name"]);
                kept.volumes.push(std::mem::replace(volume, frontend));
            }
        }
    }
    take_templates(vm, &claims, &mut kept);
    let selector = vm
        .pointer("/spec/template/spec/nodeSelector")
        .and_then(|s| s.get(HOSTNAME));
    if let Some(before) = selector
        .and_then(Value::as_str)
        .filter(|s| !pinned_by_us || *s != node)
    {
        kept.hostname = Some(before.into());
    }
    pin_node(vm, node);
    kept.write_to(vm);
}

/// Removes the templates of swapped volumes: they would make the disk anew.
fn take_templates(vm: &mut Value, claims: &[String], kept: &mut Originals) {
    let Some(Value::Array(templates)) = vm.pointer_mut("/spec/dataVolumeTemplates") else {
        return;
    };
    let order: Vec<String> = templates.iter().map(|t| name(t).into()).collect();
    let swapped = |t: &Value| claims.iter().any(|c| c == name(t));
    let (taken, left): (Vec<_>, Vec<_>) = templates.drain(..).partition(swapped);
    if kept.data_volume_templates.is_empty() && !taken.is_empty() && !left.is_empty() {
        kept.template_order = order;
    }
    kept.data_volume_templates
        .retain(|old| taken.iter().all(|new| name(new) != name(old)));
    kept.data_volume_templates.extend(taken);
    if left.is_empty() {
        vm::remove(vm, &["spec", "dataVolumeTemplates"]);
    } else {
        vm::set(vm, &["spec", "dataVolumeTemplates"], Value::Array(left));
    }
}

/// Notes which volumes a VM had before protection, where the note is gone or never was: each is on the claim behind DRBD.
pub fn complete_originals(vm: &mut Value, replicated: &[ProtectedVolume]) {
    let mut kept = Originals::of(vm).unwrap_or_default();
    let before = kept.volumes.len();
    for volume in Vm(vm).volumes() {
        let is_noted = kept.volumes.iter().any(|k| k["name"] == volume.name());
        let found = replicated.iter().find(|r| {
            volume.name() == r.name && volume.direct_claim() == Some(&names::frontend_pvc(&r.pvc))
        });
        if !is_noted && let Some(r) = found {
            kept.volumes.push(volume.on_claim(&r.pvc));
        }
    }
    if kept.volumes.len() > before {
        kept.write_to(vm);
    }
}

/// Has the VM keep its copy of a read-only claim when protection ends.
pub(crate) fn keep_copy(vm: &mut Value, copy: &ProtectedVolume) {
    if let Some(mut kept) = Originals::of(vm) {
        for volume in kept.volumes.iter_mut().filter(|k| k["name"] == copy.name) {
            let template = Volume(volume).data_volume();
            let templates = &mut kept.data_volume_templates;
            templates.retain(|t| Some(name(t)) != template);
            *volume = Volume(volume).on_claim(&copy.pvc);
        }
        kept.write_to(vm);
    }
}

/// Has the VM do without the `dataVolumeTemplates` that protection removed. Their DataVolumes stay.
pub(crate) fn forget_templates(vm: &mut Value) {
    if let Some(mut kept) = Originals::of(vm) {
        kept.data_volume_templates.clear();
        kept.write_to(vm);
    }
}

/// Brings a VM back to what it was before protection, as far as protection changed it.
pub fn restore(vm: &mut Value) {
    if let Some(kept) = Originals::of(vm) {
        put_back(vm, &kept.volumes);
        // KubeVirt refuses the template of a disk that was removed.
        let (named, mut templates) = (vm::volumes(vm), kept.data_volume_templates.clone());
        templates.retain(|t| {
            named
                .iter()
                .any(|v| v.source == Source::Claim(name(t).into()))
        });
        if !templates.is_empty() {
            if let Some(Value::Array(own)) = vm.pointer("/spec/dataVolumeTemplates") {
                templates.retain(|t| own.iter().all(|o| name(o) != name(t)));
                templates.extend(own.iter().cloned());
            }
            let place = |t: &Value| kept.template_order.iter().position(|n| n == name(t));
            templates.sort_by_key(|t| place(t).unwrap_or(usize::MAX));
            vm::set(
                vm,
                &["spec", "dataVolumeTemplates"],
                Value::Array(templates),
            );
        }
        match &kept.hostname {
            Some(node) => pin_node(vm, node),
            None => vm::remove(vm, &["spec", "template", "spec", "nodeSelector", HOSTNAME]),
        }
    }
    vm::annotate(vm, annotations::ORIGINAL_VOLUMES, None);
    disk_io::restore(vm);
    // A standby that lives on stays the machine that it stood for. The owner's VM is that machine without help.
    match creator(vm) {
        Some(_) => vm::annotate(vm, annotations::PINNED_IDENTITY, None),
        None => identity::unpin(vm),
    }
    unmark(vm);
}

/// Whether nothing of protection is left in a VM but the memory of how it ran.
pub fn is_restored(vm: &Value) -> bool {
    let mut restored = vm.clone();
    restore(&mut restored);
    restored == *vm
}

/// The standby with one more disk, as its source has it. The rest of it follows when all disks of the source replicate.
pub fn with_disk(standby: &Value, source: &Value, new: &ProtectedVolume) -> Value {
    let mut vm = standby.clone();
    if let Some(mut kept) = Originals::of(&vm) {
        kept.volumes.retain(|k| k["name"] != new.name);
        kept.write_to(&mut vm);
    }
    for list in ["volumes", "domain/devices/disks"] {
        let path = format!("/spec/template/spec/{list}");
        let of = |vm: &Value| vm.pointer(&path).and_then(Value::as_array).cloned();
        let is_new = |entry: &Value| entry["name"] == json!(new.name);
        let Some(entry) = of(source).and_then(|all| all.into_iter().find(is_new)) else {
            continue;
        };
        let mut all = of(&vm).unwrap_or_default();
        all.retain(|entry| !is_new(entry));
        all.push(entry);
        let path: Vec<&str> = path.split('/').skip(1).collect();
        vm::set(&mut vm, &path, Value::Array(all));
    }
    complete_originals(&mut vm, std::slice::from_ref(new));
    disk_io::copy_record(&mut vm, source);
    vm
}

/// The standby without a volume. A drive that the source has left empty stays.
pub(crate) fn without_disk(standby: &Value, source: &Value, name: &str) -> Value {
    let is_ejected = vm::volumes(source).iter().all(|v| v.name != name)
        && Vm(source).template().disk(name).is_object();
    let mut vm = standby.clone();
    for (list, stays) in [("volumes", false), ("domain/devices/disks", is_ejected)] {
        if let Some(Value::Array(all)) = vm.pointer_mut(&format!("/spec/template/spec/{list}")) {
            all.retain(|entry| stays || entry["name"] != name);
        }
    }
    vm
}

/// The VM with its own disk in place of each replicated one that does not stand in `held`, by name.
pub fn without_left(vm: &Value, held: &[&str]) -> Value {
    let mut new = vm.clone();
    let Some(mut kept) = Originals::of(vm) else {
        return new;
    };
    let is_held = |k: &Value| k["name"].as_str().is_some_and(|name| held.contains(&name));
    let (stay, left): (Vec<_>, Vec<_>) = kept.volumes.drain(..).partition(is_held);
    if left.is_empty() {
        return new;
    }
    put_back(&mut new, &left);
    kept.volumes = stay;
    kept.write_to(&mut new);
    new
}

/// Replaces the volumes of these names with their originals.
fn put_back(vm: &mut Value, originals: &[Value]) {
    let volumes = vm.pointer_mut("/spec/template/spec/volumes");
    for volume in volumes.and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(own) = originals.iter().find(|k| originals::stands_for(volume, k)) {
            *volume = own.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicated() -> Vec<ProtectedVolume> {
        ["root", "data"]
            .into_iter()
            .map(|name| ProtectedVolume {
                name: name.into(),
                pvc: format!("db01-{name}"),
                size_bytes: 1,
                port: 7000,
                sync_percent: None,
                out_of_sync_bytes: None,
                connection_state: None,
                disk_state: None,
            })
            .collect()
    }

    fn machine() -> Value {
        json!({
            "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
            "metadata": {"name": "db01", "namespace": "shop", "resourceVersion": "5", "labels": {"app": "db"},
                "annotations": {"kubevirt.io/latest-observed-api-version": "v1", "note": "keep"}},
            "spec": {
                "runStrategy": "Always",
                "dataVolumeTemplates": [{"metadata": {"name": "db01-root"}}, {"metadata": {"name": "other"}}],
                "template": {"spec": {"nodeSelector": {"zone": "a"}, "volumes": [
                    {"name": "root", "dataVolume": {"name": "db01-root"}},
                    {"name": "data", "persistentVolumeClaim": {"claimName": "db01-data"}},
                    {"name": "init", "cloudInitNoCloud": {}},
                ]}},
            },
        })
    }

    fn marks() -> BTreeMap<String, String> {
        BTreeMap::from([
            (labels::ZONE.into(), "m".into()),
            (labels::PROTECTION_REQUEST.into(), "db01".into()),
        ])
    }

    #[test]
    fn swap_and_restore_are_each_others_reverse() {
        let before = machine();
        let mut vm = before.clone();
        mark(&mut vm, "m/db01", &marks());
        swap(&mut vm, &replicated(), "n1");
        assert!(is_swapped(&vm, &replicated()));
        assert_eq!(
            vm["spec"]["template"]["spec"]["nodeSelector"],
            json!({"zone": "a", HOSTNAME: "n1"})
        );
        assert_eq!(
            vm["spec"]["dataVolumeTemplates"],
            json!([{"metadata": {"name": "other"}}])
        );
        assert_eq!(unprotected_volumes(&vm), vm::volumes(&before));
        let once = vm.clone();
        swap(&mut vm, &replicated(), "n1");
        assert_eq!(vm, once, "a second swap changes nothing");
        restore(&mut vm);
        assert_eq!(vm, before);
    }

    #[test]
    fn every_kind_of_disk_that_nothing_copies_is_named_once() {
        let mut vm = machine();
        swap(&mut vm, &replicated(), "n1");
        assert_eq!(unreplicated(&vm, None, &replicated()), [""; 0]);
        let volumes = vm
            .pointer_mut("/spec/template/spec/volumes")
            .and_then(Value::as_array_mut)
            .unwrap();
        volumes.push(json!({"name": "new", "dataVolume": {"name": "fresh"}}));
        volumes.push(json!({"name": "scratch", "emptyDisk": {"capacity": "1Gi"}}));
        volumes.push(
            json!({"name": "other", "persistentVolumeClaim": {"claimName": "db01-root-drbd"}}),
        );
        let mut running = volumes.clone();
        running.push(json!({"name": "hot", "persistentVolumeClaim": {"claimName": "h", "hotpluggable": true}}));
        let instance = json!({"spec": {"volumes": running}});
        assert_eq!(
            unreplicated(&vm, Some(&instance), &replicated()),
            [
                "volume hot (PersistentVolumeClaim h, hotplugged)",
                "volume new (PersistentVolumeClaim fresh)",
                "volume other (PersistentVolumeClaim db01-root-drbd)",
            ]
        );
        restore(&mut vm);
        assert_eq!(
            unreplicated(&vm, None, &replicated()).len(),
            4,
            "its own disks are not the replicated ones"
        );
    }

    #[test]
    fn a_host_name_that_the_user_pinned_comes_back() {
        for own in ["n1", "n7"] {
            let mut vm = machine();
            vm["spec"]["template"]["spec"]["nodeSelector"] = json!({HOSTNAME: own});
            let before = vm.clone();
            swap(&mut vm, &replicated(), "n1");
            swap(&mut vm, &replicated(), "n1");
            restore(&mut vm);
            assert_eq!(vm, before);
        }
    }

    #[test]
    fn a_volume_stays_read_only_and_hotpluggable() {
        let mut vm = machine();
        let volumes = &mut vm["spec"]["template"]["spec"]["volumes"];
        volumes[0]["dataVolume"]["hotpluggable"] = json!(true);
        volumes[1]["persistentVolumeClaim"]["readOnly"] = json!(true);
        swap(&mut vm, &replicated(), "n1");
        let volumes = &vm["spec"]["template"]["spec"]["volumes"];
        assert_eq!(
            [0, 1].map(|n| volumes[n]["persistentVolumeClaim"].clone()),
            [
                json!({"claimName": "db01-root-drbd", "hotpluggable": true}),
                json!({"claimName": "db01-data-drbd", "readOnly": true})
            ]
        );
    }

    #[test]
    fn templates_come_back_in_their_order() {
        let mut vm = machine();
        vm["spec"]["dataVolumeTemplates"]
            .as_array_mut()
            .unwrap()
            .reverse();
        let before = vm.clone();
        swap(&mut vm, &replicated(), "n1");
        restore(&mut vm);
        assert_eq!(vm, before);
    }

    #[test]
    fn a_malformed_volume_is_reported_and_not_taken_for_a_removed_disk() {
        let root =
            json!({"name": "root", "persistentVolumeClaim": {"claimName": "db01-root-drbd"}});
        let data = json!({"name": "data", "persistentVolumeClaim": {}});
        let vm = json!({"spec": {"template": {"spec": {"volumes": [root, data]}}}});
        assert!(removed(&vm, &replicated()).is_empty());
        assert_eq!(
            unreplicated(&vm, None, &replicated()),
            ["volume data (malformed)"]
        );
    }
}
