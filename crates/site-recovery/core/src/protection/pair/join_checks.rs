//! Whether DRBD may take a disk that was added to a protected VM.

use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use super::{backing, node_storage};
use crate::protection::Side;
use crate::protection::context::{RequestContext, Which};
use crate::protection::manifest::disks;
use crate::vm;

/// Whether a side's DRBDResource gets the disk now. The source gets it first, to check and measure it.
pub(crate) fn is_due(ctx: &RequestContext, new: &ProtectedVolume, which: Which) -> bool {
    let inspects = which == Which::Source && node_storage::is_reported(ctx.s);
    let has_name = ctx.unknown().is_none() && name_conflict(ctx, new).is_none();
    has_name && is_free(ctx, new) && (inspects || may_attach(ctx, new))
}

/// Whether a side that has the disk must not attach it yet.
pub(crate) fn is_staged(ctx: &RequestContext, new: &ProtectedVolume, which: Which) -> bool {
    match which {
        Which::Source => !may_attach(ctx, new),
        Which::Target => node_storage::delays_joining(ctx, &new.pvc),
    }
}

fn may_attach(ctx: &RequestContext, new: &ProtectedVolume) -> bool {
    is_attached(ctx) || is_clear(ctx, new) == Some(true) && has_passed(ctx, new)
}

/// Whether the source was told to attach the disk. That is never taken back.
pub(crate) fn is_attached(ctx: &RequestContext) -> bool {
    let resource = ctx.s.resource.present();
    resource.is_some_and(|r| r.spec.joining.is_some()) && !ctx.s.options().joining_staged
}

/// The disk with the size that the source's agent has measured.
pub(crate) fn measured(ctx: &RequestContext, new: &ProtectedVolume) -> Option<ProtectedVolume> {
    let mode = ctx.s.resource.present()?.spec.joining.as_ref()?.volume_mode;
    let bytes = node_storage::disk(ctx.s, &new.pvc)?.content_bytes;
    let bytes = bytes.filter(|bytes| *bytes > 0)?;
    Some(backing::with_size(ctx, new, mode, Some(bytes)))
}

/// Whether the source's agent has checked the disk as it is planned now, and found nothing.
pub(crate) fn has_passed(ctx: &RequestContext, new: &ProtectedVolume) -> bool {
    let Some((resource, status)) = ctx.s.resource.present().zip(ctx.s.status()) else {
        return false;
    };
    let checked = resource
        .spec
        .joining
        .as_ref()
        .map(|v| (v.size_bytes, v.port));
    let is_checked = status.observed_generation == resource.metadata.generation
        && checked == Some((new.size_bytes, new.port))
        && measured(ctx, new).as_ref() == Some(new);
    is_checked && obstacle(ctx, new).is_none()
}

/// The cluster on which a copy would overwrite a claim that is not ours, such as an earlier copy that its owner has kept.
fn name_conflict<'a>(ctx: &RequestContext<'a>, new: &ProtectedVolume) -> Option<&'a str> {
    // The name was free when the disk was planned, but the disk may have waited for a restart since.
    let is_pending = ctx
        .t
        .resource
        .present()
        .is_some_and(|r| r.spec.joining.is_none());
    if is_pending && backing::is_taken_on_standby(ctx, &new.pvc) {
        return Some(ctx.target);
    }
    backing::original(ctx, ctx.s.vm.present()?, new)?;
    [ctx.source, ctx.target].into_iter().find(|cluster| {
        let claim = ctx.side(cluster).claim(&new.pvc);
        claim.is_some_and(|claim| !backing::made(ctx, claim))
    })
}

/// Why DRBD cannot take the disk, as a clause.
pub(crate) fn obstacle(ctx: &RequestContext, new: &ProtectedVolume) -> Option<String> {
    if let Some(cluster) = name_conflict(ctx, new) {
        return Some(format!(
            "its copy would overwrite PersistentVolumeClaim {} on {cluster}. Use that claim, or delete it",
            new.pvc
        ));
    }
    let faults = node_storage::faults(ctx, Some(&new.pvc));
    if !faults.is_empty() {
        return Some(format!("it cannot be replicated: {}", faults.join(". ")));
    }
    [ctx.source, ctx.target].into_iter().find_map(|cluster| {
        let why = node_storage::disk(ctx.side(cluster), &new.pvc)?
            .not_ready
            .as_ref()?;
        let why = crate::message::without_command(why).trim_end_matches('.');
        Some(format!("cluster {cluster} reports: {why}"))
    })
}

/// Whether the VM's instance needs a claim that it cannot share with an anchor pod.
pub(crate) fn is_reserved(ctx: &RequestContext, claim: &str) -> bool {
    let found = ctx.s.claim(claim);
    found.is_some_and(|c| backing::has_access_mode(c, "ReadWriteOncePod")) && in_use(ctx, claim)
}

/// Whether nothing is left of another disk, or of an earlier attempt, on either side: nothing of that may pass for this one.
fn is_free(ctx: &RequestContext, new: &ProtectedVolume) -> bool {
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
pub(crate) fn names_replicated(vm: &Value, volume: &ProtectedVolume) -> bool {
    disks::is_swapped(vm, std::slice::from_ref(volume))
}

/// Whether the running VM has this claim itself. One that is not seen counts as having it.
pub(crate) fn in_use(ctx: &RequestContext, pvc: &str) -> bool {
    let Some(instance) = ctx.s.vmi.present() else {
        return ctx.s.vmi.unknown().is_some();
    };
    vm::attached(instance).iter().any(|v| v.may_use(pvc))
}
