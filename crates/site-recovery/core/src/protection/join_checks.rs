//! Whether DRBD may take a disk that was added to a protected VM.

use super::context::RequestContext;
use super::{Side, disks};
use crate::vm::{self, Source};
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

/// Whether nothing is left of another disk, or of an earlier attempt, on either side: nothing of that may pass for this one.
pub(crate) fn is_free(ctx: &RequestContext, new: &ProtectedVolume) -> bool {
    let free = |side: &Side| {
        let resource = side.resource.present()?;
        let told = resource.status.as_ref().and_then(|s| s.joining.as_ref());
        Some(match &resource.spec.joining {
            Some(joins) => joins.pvc_name == new.pvc,
            None => told.is_none(),
        })
    };
    [ctx.s, ctx.t]
        .into_iter()
        .all(|side| free(side) == Some(true))
}

/// Whether DRBD may have the claim of this disk: the VM names the replicated one, and no instance has the claim itself.
/// None while that is not known.
pub(crate) fn is_clear(ctx: &RequestContext, new: &ProtectedVolume) -> Option<bool> {
    if ctx.s.vm.unknown().or(ctx.s.vmi.unknown()).is_some() {
        return None;
    }
    let named = ctx
        .s
        .vm
        .present()
        .is_some_and(|vm| names_replicated(vm, new));
    Some(named && !in_use(ctx, &new.pvc))
}

/// Whether a volume of the VM is on the replicated disk of this claim.
pub(super) fn names_replicated(vm: &Value, volume: &ProtectedVolume) -> bool {
    disks::is_swapped(vm, std::slice::from_ref(volume))
}

/// Whether the running VM has this claim itself. One that is not seen counts as having it.
pub(super) fn in_use(ctx: &RequestContext, pvc: &str) -> bool {
    let Some(instance) = ctx.s.vmi.present() else {
        return ctx.s.vmi.unknown().is_some();
    };
    vm::attached(instance)
        .iter()
        .any(|v| v.source == Source::Claim(pvc.into()))
}
