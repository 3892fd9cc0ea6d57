//! The owner's manifest knows nothing of protection. When it is applied again, it gets what protection has changed in the stored VM.

use farshore_common::kubevirt::Volume;
use farshore_common::object::{items, name};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;
use serde_json::Value;

use super::blueprint::{OUR_PREFIX, missing, pin_node};
use super::originals::Originals;
use super::{disk_io, disks, identity, volumes};
use crate::placement::HOSTNAME;
use crate::vm;

const DISKS: [&str; 6] = ["spec", "template", "spec", "domain", "devices", "disks"];

/// Carries protection over from `old`, whose DRBDResource has the name `resource`. Returns whether `new` was the owner's
/// manifest, which names the original claims, and not an edit of the stored VM.
pub fn keep_protection(old: &Value, new: &mut Value, resource: &str) -> bool {
    keep_marks(old, new);
    let Some(originals) = Originals::of(old) else {
        return false;
    };
    let claims = keep_frontends(old, new, resource);
    if let Some(Value::Array(templates)) = new.pointer_mut("/spec/dataVolumeTemplates") {
        templates.retain(|template| claims.iter().all(|claim| claim != name(template)));
        if templates.is_empty() {
            vm::remove(new, &["spec", "dataVolumeTemplates"]);
        }
    }
    let is_manifest = !claims.is_empty();
    // The host name in a manifest applies to the cluster where the owner created the VM.
    let is_elsewhere = is_manifest && disks::creator(old).is_some();
    let asked = hostname(new);
    let is_unchanged = asked.is_none() || asked == originals.hostname.as_deref() || is_elsewhere;
    if let Some(node) = hostname(old).filter(|_| is_unchanged) {
        pin_node(new, node);
    }
    keep_io(old, new);
    identity::keep(old, new);
    is_manifest
}

/// Warns of what [`keep_protection`] left out of the manifest `sent` to make `new`, unless the VM had it before protection.
pub fn warnings(old: &Value, sent: &Value, new: &Value) -> Vec<String> {
    let originals = Originals::of(old).unwrap_or_default();
    let mut warnings = Vec::new();
    for template in items(&sent["spec"]["dataVolumeTemplates"]) {
        let is_kept = items(&new["spec"]["dataVolumeTemplates"]).any(|kept| kept == template);
        // The record also has the API server's defaults.
        let own = originals.data_volume_templates.iter();
        let is_recorded = own.chain(&originals.peer_templates).any(|recorded| {
            let mut changed = Vec::new();
            missing(template, recorded, "", &mut changed);
            changed.is_empty()
        });
        if !is_kept && !is_recorded {
            warnings.push(format!(
                "spec.dataVolumeTemplates: entry {} has no effect on a replicated disk. To enlarge the disk, edit its claim",
                name(template)
            ));
        }
    }
    let recorded = originals.hostname.or(originals.peer_hostname);
    if ![hostname(new), recorded.as_deref()].contains(&hostname(sent)) {
        warnings.push(format!(
            "spec.template.spec.nodeSelector: {HOSTNAME} stays the node of the VM's replicas. To move them, use kubectl dr node evacuate --within-site"
        ));
    }
    warnings
}

fn hostname(machine: &Value) -> Option<&str> {
    machine["spec"]["template"]["spec"]["nodeSelector"][HOSTNAME].as_str()
}

/// `kubectl replace` drops the labels and annotations that the manifest lacks.
fn keep_marks(old: &Value, new: &mut Value) {
    for map in ["labels", "annotations"] {
        for (key, value) in old["metadata"][map].as_object().into_iter().flatten() {
            let is_ours = key.starts_with(OUR_PREFIX) && key != annotations::SITE_VALUES;
            if is_ours && new["metadata"][map][key].is_null() {
                vm::set(new, &["metadata", map, key.as_str()], value.clone());
            }
        }
    }
}

/// Replaces each original claim with the frontend that its volume has, and returns those claims.
fn keep_frontends(old: &Value, new: &mut Value, resource: &str) -> Vec<String> {
    let mut claims = Vec::new();
    let all = new.pointer_mut("/spec/template/spec/volumes");
    for volume in all.and_then(Value::as_array_mut).into_iter().flatten() {
        let stored = named(&old["spec"]["template"]["spec"]["volumes"], volume);
        let frontend = Volume(stored).direct_claim().unwrap_or_default();
        let Some(claim) = Volume(volume).claim() else {
            continue;
        };
        let mut copies = volumes::copy_names(resource, claim).into_iter();
        if frontend == names::frontend_pvc(claim)
            || copies.any(|copy| frontend == names::frontend_pvc(&copy))
        {
            claims.push(claim.to_owned());
            *volume = Volume(volume).on_claim(frontend);
        }
    }
    claims
}

/// Keeps what strict mode has added to the disks.
fn keep_io(old: &Value, new: &mut Value) {
    let mut plain = old.clone();
    disk_io::restore(&mut plain);
    let of = |machine: &Value| DISKS.iter().fold(machine, |at, key| &at[*key]).clone();
    let (stored, owners, mut asked) = (of(old), of(&plain), of(new));
    if stored == owners {
        return;
    }
    if asked == owners {
        return vm::set(new, &DISKS, stored);
    }
    let Some(all) = asked.as_array_mut() else {
        return;
    };
    for disk in all.iter_mut().filter(|disk| disk["io"].is_null()) {
        let io = &named(&stored, disk)["io"];
        if *io != named(&owners, disk)["io"] {
            vm::set(disk, &["io"], io.clone());
        }
    }
    vm::set(new, &DISKS, asked);
}

/// The entry of a list that has the name of this one, or null.
fn named<'a>(list: &'a Value, entry: &Value) -> &'a Value {
    items(list)
        .find(|other| other["name"] == entry["name"])
        .unwrap_or(&Value::Null)
}
