//! A VM that was made from a protected VM's manifest, as by an export or a backup. The marks that it inherits describe the original.

use farshore_common::words;
use farshore_site_recovery_api::meta::annotations;
use serde_json::Value;

use super::originals::Originals;
use super::{disks, identity};
use crate::protection::context::RequestContext;
use crate::vm;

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
