//! VM-3: a replicated volume may be removed, or get another claim. It never bypasses DRBD, and one always stays.
//! The copy of a read-only claim stays read-only.

use farshore_common::Seen;
use farshore_common::object::path;
use farshore_site_recovery_api::{DRBDResource, names};
use serde_json::Value;

use super::{Denial, known};
use crate::activity::Activities;
use crate::drbd::options::{Origin, staged_disk};
use crate::placement::origin_claim;
use crate::protection::manifest::{disks, volumes};
use crate::vm::{self, Source, Volume};

/// Judges a change of a protected VM's volumes.
pub(super) fn check(old: &Value, new: &Value, resource: &Seen<DRBDResource>) -> Result<(), Denial> {
    let Some(why) = refusal(old, new, resource.present()) else {
        return Ok(());
    };
    let message = format!(
        "VirtualMachine {} is protected by Site Recovery: {why}",
        path(old)
    );
    Err(Denial::forbidden("spec.template.spec.volumes", message))
}

/// The volumes that the guest may write to after an edit, and not before.
pub(super) fn made_writable(old: &Value, new: &Value) -> Vec<Volume> {
    let (before, mut after) = (volumes::writable(old), volumes::writable(new));
    after.retain(|v| !before.contains(v));
    after
}

/// Refuses one of those if it is a copy, or about to become one: a copy is deleted with its volume or its protection.
pub(super) fn check_writable(
    old: &Value,
    volume: &Volume,
    resource: &Seen<DRBDResource>,
) -> Result<(), Denial> {
    let existed = vm::volumes(old).contains(volume);
    if existed {
        let what = format!("the DRBDResource of VirtualMachine {}", path(old));
        known(resource, &what)?;
    }
    let Some(resource) = resource.present() else {
        return Ok(());
    };
    let options = &resource.spec.options;
    for disk in resource.spec.all_volumes() {
        let Some(Origin::ReadOnly { claim }) = options.origin(&disk.pvc_name) else {
            continue;
        };
        // An added disk that is still staged is planned again.
        let is_planned = existed && volume.name == disk.name && staged_disk(resource) != Some(disk);
        if is_on(volume, &names::frontend_pvc(&disk.pvc_name)) || is_planned && is_on(volume, claim)
        {
            let message = format!(
                "VirtualMachine {} is protected by Site Recovery: volume {} must stay read-only, because it is a temporary copy of PersistentVolumeClaim {claim}; to write to that data, clone the claim and add the clone as another volume",
                path(old),
                volume.name
            );
            return Err(Denial::forbidden("spec.template.spec.volumes", message));
        }
    }
    Ok(())
}

fn is_on(volume: &Volume, claim: &str) -> bool {
    matches!(&volume.source, Source::Claim(c) if c == claim)
}

fn refusal(old: &Value, new: &Value, resource: Option<&DRBDResource>) -> Option<String> {
    const NOT_NOW: &str = "replicated volumes cannot be changed now; try again when its ProtectionRequest is Protected";
    let (before, after) = (vm::volumes(old), vm::volumes(new));
    let gone = Vec::from_iter(before.iter().filter(|v| !after.contains(v)));
    let uses_drbd = |all: &[Volume]| {
        let mut replicated = resource.iter().flat_map(|it| &it.spec.volumes);
        replicated.any(|disk| {
            all.iter()
                .any(|v| is_on(v, &names::frontend_pvc(&disk.pvc_name)))
        })
    };
    if Activities::disk_removal_blocker(uses_drbd(&before)).is_some() {
        let is_replicated = |v: &&Volume| match resource {
            Some(it) => it.spec.volumes.iter().any(|disk| disk.name == v.name),
            None => !disks::unprotected_volumes(old).contains(v),
        };
        return gone.iter().any(is_replicated).then(|| NOT_NOW.into());
    }
    let resource = resource?;
    let (spec, options) = (&resource.spec, &resource.spec.options);
    for disk in spec
        .all_volumes()
        .filter(|disk| staged_disk(resource) != Some(*disk))
    {
        let frontend = names::frontend_pvc(&disk.pvc_name);
        let is_replaced = gone.iter().any(|v| is_on(v, &frontend));
        let original = origin_claim(options, disk).filter(|_| is_replaced);
        let is_wrong = |v: &Volume| match v.name == disk.name {
            _ if is_on(v, &disk.pvc_name) => true,
            true => original.is_some_and(|claim| is_on(v, claim)),
            false => is_on(v, &frontend),
        };
        if after.iter().any(|v| !before.contains(v) && is_wrong(v)) {
            return Some(format!(
                "PersistentVolumeClaim {} is replicated; use it as volume {} with claimName {frontend}",
                disk.pvc_name, disk.name
            ));
        }
    }
    let last = "its last replicated volume cannot be removed or replaced; add the new disk and wait until it is in sync, or unprotect it first";
    (!uses_drbd(&after)).then(|| last.into())
}

/// Warns of the disks that come to a protected VM: nothing copies them yet.
pub(super) fn warnings(old: &Value, new: &Value) -> Vec<String> {
    let before = vm::volumes(old);
    let came = vm::volumes(new)
        .into_iter()
        .filter(|v| matches!(v.source, Source::Claim(_)) && !before.contains(v));
    came.map(|v| {
        format!(
            "volume {} is not replicated yet: the ProtectionRequest is Degraded and its group cannot fail over until the volume is in sync or detached",
            v.name
        )
    })
    .collect()
}
