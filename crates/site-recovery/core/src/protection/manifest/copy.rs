//! A VM that was made from a protected VM's manifest, as by an export or a backup. The marks that it inherits describe the original.

use farshore_common::kubevirt::Volume;
use farshore_common::{object, words};
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::names;
use serde_json::Value;

use super::originals::{Originals, stands_for};
use super::{disks, identity};
use crate::protection::context::RequestContext;
use crate::vm;

/// Moves a VM that Velero restores from its frontends to their backing claims, which the backup has with their data.
/// A DataVolume that it once named may not be in the backup, and its template would import the disk again.
pub fn use_restored_disks(copy: &mut Value) {
    if object::label(copy, labels::RESTORED_BY_VELERO).is_empty() {
        return;
    }
    let (kept, suffix) = (
        Originals::of(copy).unwrap_or_default().volumes,
        names::frontend_pvc(""),
    );
    let volumes = copy.pointer_mut("/spec/template/spec/volumes");
    for volume in volumes.and_then(Value::as_array_mut).into_iter().flatten() {
        let Some(original) = kept.iter().find(|original| stands_for(volume, original)) else {
            continue;
        };
        let frontend = Volume(volume).direct_claim().unwrap_or_default();
        // The frontend of a claim with a very long name has only the start of that name.
        let backing = match Volume(original).claim() {
            Some(own) if names::frontend_pvc(own) == frontend => own,
            _ => frontend.strip_suffix(&suffix).unwrap_or(frontend),
        };
        *volume = Volume(volume).on_claim(backing);
    }
}

/// Removes all that protection has added. The copy keeps its volumes: the recorded ones are the original's.
pub fn release(copy: &mut Value) {
    if let Some(mut kept) = Originals::of(copy) {
        kept.volumes.clear();
        kept.data_volume_templates.clear();
        kept.write_to(copy);
    }
    identity::unpin(copy);
    disks::restore(copy);
    for key in [annotations::RUN_STRATEGY, annotations::RESTART] {
        vm::annotate(copy, key, None);
    }
}

/// Why a VM that has the mark of another request of this zone, but no replica, cannot be protected as it is. It may also be an
/// original that has lost its request, and needs the record of its volumes. So the user decides.
pub(crate) fn refusal(ctx: &RequestContext, owner: &str) -> Option<String> {
    let request = owner.strip_prefix(&format!("{}/", ctx.zone_name))?;
    let keys = [
        annotations::PROTECTED_BY,
        annotations::ORIGINAL_VOLUMES,
        annotations::CREATED_BY,
        annotations::RUN_STRATEGY,
    ];
    let remove = format!("annotate vm {} {}-", ctx.vm.name, keys.join("- "));
    ctx.s.resource.is_absent().then(|| {
        format!(
            "VirtualMachine {} has the annotations of ProtectionRequest {request}, which does not protect it. If it is a copy of a protected VM, remove them. Run: {}",
            ctx.vm,
            words::kubectl(ctx.source, &ctx.vm.namespace, &remove)
        )
    })
}
