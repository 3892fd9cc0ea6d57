//! The claims behind a replicated volume: their class, their mode, and what placement needs to create them.

use farshore_common::quantity;
use farshore_common::storage::mark;
use farshore_site_recovery_api::drbd_resource::VolumeMode;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use farshore_site_recovery_api::replication_policy::StorageClassMapping;
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

use super::shared_storage;
use crate::drbd::options::{Origin, VolumeOptions};
use crate::placement::REQUESTED_BYTES;
use crate::protection::context::{RequestContext, Which};
use crate::protection::manifest::volumes;
use crate::protection::{Side, Step};

const MIB: i64 = 1024 * 1024;
/// DRBD counts in blocks of this size.
const BLOCK: i64 = 4096;
/// Size of the file system for TPM and EFI state. KubeVirt asks for 10 MiB.
pub(crate) const STATE_BYTES: i64 = 32 * MIB;
/// Size of a Filesystem claim that holds it as an image.
const STATE_CLAIM_BYTES: i64 = 128 * MIB;
/// The label by which KubeVirt finds a VM's persistent state.
pub const STATE_LABEL: &str = "persistent-state-for";

pub(crate) fn label<'a>(claim: &'a PersistentVolumeClaim, key: &str) -> Option<&'a str> {
    Some(claim.metadata.labels.as_ref()?.get(key)?.as_str())
}

/// Whether this very request had the PVC made. Its name alone says nothing: what an earlier request of
/// the name made as a standby disk may have become the disk of the VM since.
pub(crate) fn made(ctx: &RequestContext, claim: &PersistentVolumeClaim) -> bool {
    let uid = label(claim, labels::PROTECTION_REQUEST_UID);
    uid.is_some() && uid == ctx.seen.request.metadata.uid.as_deref()
}

/// The source's backing claim of the TPM and EFI state, if a restore has filled it for this protection.
pub(crate) fn restored_state(ctx: &RequestContext) -> Option<String> {
    let name = volumes::state_backing(&ctx.resource);
    let restore = farshore_common::meta::annotation(&ctx.seen.request.metadata, RESTORED_BY);
    (label(ctx.s.claim(&name)?, RESTORED_BY)? == restore).then_some(name)
}

/// Whether a claim is neither [`made`] by this request, nor offered to it by a consent.
pub(crate) fn is_foreign(ctx: &RequestContext, claim: &PersistentVolumeClaim) -> bool {
    !made(ctx, claim) && !mark::has_consent(&claim.metadata)
}

/// Whether a new replica of this name would overwrite a claim that [`is_foreign`].
pub(crate) fn is_taken_on_standby(ctx: &RequestContext, name: &str) -> bool {
    let claim = ctx.t.claim(name);
    claim.is_some_and(|it| is_foreign(ctx, it) && it.metadata.deletion_timestamp.is_none())
}

/// The next step that deletes a PVC, if it is one that this request has [`made`] and is not being deleted yet.
pub(crate) fn delete(ctx: &RequestContext, cluster: &str, name: &str) -> Option<Step> {
    let claim = ctx.side(cluster).claim(name).filter(|c| made(ctx, c))?;
    if claim.metadata.deletion_timestamp.is_some() {
        return None;
    }
    shared_storage::retain(ctx, cluster, name).or(Some(Step::DeletePvc {
        cluster: cluster.into(),
        name: name.into(),
    }))
}

/// The step that makes the source's claim of a disk its owner's, so that it is never deleted. It may have begun as a replica.
pub(crate) fn disown(ctx: &RequestContext, pvc: &str) -> Option<Step> {
    let is_ours = ctx.s.claim(pvc).is_some_and(|claim| made(ctx, claim));
    is_ours.then(|| Step::LabelPvc {
        cluster: ctx.source.into(),
        name: pvc.into(),
        labels: serde_json::json!({labels::PROTECTION_REQUEST_UID: null}),
    })
}

pub(crate) fn class(claim: &PersistentVolumeClaim) -> Option<&str> {
    let class = claim.spec.as_ref()?.storage_class_name.as_deref();
    class.filter(|class| !class.is_empty())
}

/// The class on the other side: as the policy maps it; without any mapping, the class of that name.
pub(crate) fn mapped_class(ctx: &RequestContext, class: &str) -> Option<String> {
    let mappings = &ctx.policy?.spec.storage_class_mappings;
    let first = ctx.zone.spec.clusters.first();
    let is_way_back = first.is_some_and(|first| first.name == ctx.target);
    counterpart(mappings, class, is_way_back).map(Into::into)
}

/// On the way back, a class without an entry of its own has the one class that maps to it.
fn counterpart<'a>(
    mappings: &'a [StorageClassMapping],
    class: &'a str,
    is_way_back: bool,
) -> Option<&'a str> {
    if mappings.is_empty() {
        return Some(class);
    }
    if let Some(mapping) = mappings.iter().find(|m| m.source == class) {
        return Some(&mapping.target);
    }
    let mut reversed = mappings.iter().filter(|m| m.target == class);
    match (reversed.next(), reversed.next()) {
        (Some(only), None) if is_way_back => Some(&only.source),
        _ => None,
    }
}

/// The class that a claim of the source has on one side.
pub(crate) fn class_on(
    ctx: &RequestContext,
    claim: &PersistentVolumeClaim,
    which: Which,
) -> Option<String> {
    match which {
        Which::Source => class(claim).map(Into::into),
        Which::Target => mapped_class(ctx, class(claim)?),
    }
}

/// The class that the policy names for a side's metadata and state claims.
pub(crate) fn metadata_class(ctx: &RequestContext, which: Which) -> Option<String> {
    let [(cluster, _), _] = ctx.sides_from(which);
    let class = ctx.policy?.spec.metadata_storage_classes.get(cluster);
    class.filter(|class| !class.is_empty()).cloned()
}

/// The class of a volume's backing claim on one side.
pub(crate) fn class_of(
    ctx: &RequestContext,
    volume: &ProtectedVolume,
    which: Which,
) -> Option<String> {
    if !volumes::is_state(volume) {
        return class_on(ctx, model(ctx, volume)?, which);
    }
    let [(_, side), _] = ctx.sides_from(which);
    let bound = side.claim(&volume.pvc).filter(|c| capacity(c).is_some());
    // Not that of the source's state, which may be a metadata class without a counterpart here.
    let of_first_disk = || class_on(ctx, model(ctx, ctx.seen.request.volumes().first()?)?, which);
    bound
        .and_then(class)
        .map(String::from)
        .or_else(|| metadata_class(ctx, which))
        .or_else(of_first_disk)
}

pub(crate) fn mode(claim: &PersistentVolumeClaim) -> VolumeMode {
    match claim.spec.as_ref().and_then(|s| s.volume_mode.as_deref()) {
        Some("Block") => VolumeMode::Block,
        _ => VolumeMode::Filesystem,
    }
}

pub(crate) fn has_access_mode(claim: &PersistentVolumeClaim, mode: &str) -> bool {
    let all = claim.spec.as_ref().and_then(|s| s.access_modes.as_ref());
    all.is_some_and(|all| all.iter().any(|m| m == mode))
}

pub(crate) fn requested(claim: &PersistentVolumeClaim) -> Option<i64> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    quantity::bytes(&requests.get("storage")?.0)
}

pub(crate) fn capacity(claim: &PersistentVolumeClaim) -> Option<i64> {
    quantity::bytes(&claim.status.as_ref()?.capacity.as_ref()?.get("storage")?.0)
}

/// The claim of the source whose class and mode a volume's backing claims have: the backing claim itself once it exists;
/// before that the original of a copy, and for the persistent state the first disk.
pub(crate) fn model<'a>(
    ctx: &RequestContext<'a>,
    volume: &ProtectedVolume,
) -> Option<&'a PersistentVolumeClaim> {
    ctx.s.claim(&volume.pvc).or_else(|| {
        let planned = volumes::plan(ctx.s.vm.present()?).into_iter();
        let mut fitting = planned.filter(|p| volumes::is_state(volume) || p.name == volume.name);
        ctx.s.claim(&fitting.find_map(|p| p.claim)?)
    })
}

/// The read-only claim of which this volume is the copy.
pub(crate) fn original(
    ctx: &RequestContext,
    vm: &serde_json::Value,
    volume: &ProtectedVolume,
) -> Option<String> {
    let planned = volumes::plan(vm)
        .into_iter()
        .find(|p| p.name == volume.name);
    let is_original = |claim: &String| {
        *claim != volume.pvc && volumes::copy_names(&ctx.resource, claim).contains(&volume.pvc)
    };
    planned?.claim.filter(is_original)
}

/// The claims of a side in which KubeVirt would look for the VM's persistent state.
pub(crate) fn state_claims<'a>(side: &'a Side, vm: &'a str) -> impl Iterator<Item = &'a String> {
    side.pvcs.keys().filter(move |name| {
        let live = side
            .claim(name)
            .filter(|c| c.metadata.deletion_timestamp.is_none());
        live.is_some_and(|claim| label(claim, STATE_LABEL) == Some(vm))
    })
}

/// The claim that holds the persistent state without protection, on both sides.
pub(crate) fn plain_state_claim(ctx: &RequestContext) -> String {
    let recorded = [ctx.s, ctx.t].into_iter().find_map(Side::plain_state_claim);
    let frontend =
        farshore_site_recovery_api::names::frontend_pvc(&volumes::state_backing(&ctx.resource));
    let found = || {
        state_claims(ctx.s, &ctx.vm.name)
            .find(|name| **name != frontend)
            .cloned()
    };
    let hash = farshore_site_recovery_api::names::hash_of_resource(&ctx.resource);
    recorded
        .or_else(found)
        .unwrap_or_else(|| format!("{STATE_LABEL}-{hash}"))
}

/// The options of a volume for a new DRBDResource, or for a disk that joins one.
pub(crate) fn options(
    ctx: &RequestContext,
    volume: &ProtectedVolume,
    which: Which,
) -> Option<VolumeOptions> {
    let model = model(ctx, volume)?;
    let filesystem = mode(model) == VolumeMode::Filesystem;
    if volumes::is_state(volume) {
        let claim = plain_state_claim(ctx);
        let own = ctx
            .s
            .claim(&claim)
            .and_then(|plain| class_on(ctx, plain, which));
        // KubeVirt chose that class by itself, so the other side need not have it.
        let exists = |class: &String| {
            which == Which::Source
                || ctx
                    .t
                    .storage_classes
                    .present()
                    .is_some_and(|all| all.contains(class))
        };
        let storage_class = own
            .filter(exists)
            .or_else(|| class_of(ctx, volume, which))?;
        return Some(VolumeOptions {
            access_modes: Vec::new(),
            claim_bytes: filesystem.then_some(STATE_CLAIM_BYTES),
            origin: Some(Origin::State {
                claim,
                storage_class,
            }),
        });
    }
    let recorded = ctx.s.options().origin(&volume.pvc).cloned();
    let found = || {
        Some(Origin::ReadOnly {
            claim: original(ctx, ctx.s.vm.present()?, volume)?,
        })
    };
    let origin = recorded.or_else(found);
    let shared = has_access_mode(model, "ReadWriteMany") && origin.is_none();
    // An image can be larger than its claim asks for, where the storage does not enforce sizes.
    let fitting = volume.size_bytes + volume.size_bytes / 20;
    let claim_bytes = match requested(model) {
        Some(asked) if asked >= fitting || which == Which::Source => asked,
        _ => (fitting / MIB + 1) * MIB,
    };
    Some(VolumeOptions {
        access_modes: Vec::from_iter(shared.then(|| "ReadWriteMany".into())),
        claim_bytes: filesystem.then_some(claim_bytes),
        origin,
    })
}

/// A volume with the size that the source's agent has found.
pub(crate) fn with_size(
    ctx: &RequestContext,
    volume: &ProtectedVolume,
    mode: VolumeMode,
    found: Option<i64>,
) -> ProtectedVolume {
    let size_bytes = match (found, mode) {
        (None, _) => volume.size_bytes,
        (Some(bytes), VolumeMode::Block) if ctx.s.options().origin(&volume.pvc).is_none() => {
            volume.size_bytes.max(bytes / BLOCK * BLOCK)
        }
        (Some(bytes), _) => bytes,
    };
    ProtectedVolume {
        size_bytes,
        ..volume.clone()
    }
}

/// What a side's claim of a disk requests, unless placement chose that size or the disk cannot be enlarged.
pub(crate) fn owners_request(side: &Side, pvc: &str) -> Option<i64> {
    let (claim, options) = (side.claim(pvc)?, side.options());
    let annotations = claim.metadata.annotations.as_ref();
    let ours = annotations.and_then(|all| all.get(REQUESTED_BYTES)?.parse::<i64>().ok());
    let ours = match options.origin(pvc) {
        None => ours.unwrap_or(0),
        Some(Origin::ReadOnly { .. }) => ours?,
        Some(Origin::State { .. }) => return None,
    };
    requested(claim).filter(|asked| *asked > ours)
}

/// The size that the owner asks for by expanding a side's claim, if that is more than the volume has.
pub(crate) fn expanded(side: &Side, volume: &ProtectedVolume) -> Option<i64> {
    let claim = side.claim(&volume.pvc)?;
    let options = side
        .options()
        .volumes
        .remove(&volume.pvc)
        .unwrap_or_default();
    // Storage may give more than was asked for: only who asks for more wants more.
    let asked = owners_request(side, &volume.pvc)
        .filter(|asked| *asked > options.claim_bytes.unwrap_or(volume.size_bytes))?;
    let capacity = capacity(claim)?;
    let bytes = match mode(claim) {
        VolumeMode::Block => capacity,
        VolumeMode::Filesystem => image_bytes(asked.min(capacity)),
    };
    Some(bytes).filter(|bytes| *bytes > volume.size_bytes)
}

/// Whether a side's claim is its owner's, which placement does not enlarge on a primary, and is smaller than the volume.
pub(crate) fn lacks_room(side: &Side, volume: &ProtectedVolume) -> bool {
    let bytes = side.claim(&volume.pvc).and_then(capacity);
    side.options().origin(&volume.pvc).is_none() && bytes.is_some_and(|it| it < volume.size_bytes)
}

/// Whether the owner of a side's Block claim has asked for more than these bytes.
pub(crate) fn block_asks_for_more(side: &Side, pvc: &str, bytes: i64) -> bool {
    let is_block = (side.claim(pvc)).is_some_and(|it| matches!(mode(it), VolumeMode::Block));
    is_block && owners_request(side, pvc).is_some_and(|asked| asked > bytes)
}

/// The size of the image that fits into a Filesystem claim.
pub(crate) fn image_bytes(claim_bytes: i64) -> i64 {
    // A small file system keeps more than a sixteenth: ext4 has 957 MiB of 1 GiB free, and XFS's log takes 64 MiB.
    let overhead = (claim_bytes / 4).min(192 * MIB).max(claim_bytes / 16);
    (claim_bytes - overhead) / MIB * MIB
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_is_reversed_on_the_way_back_unless_that_is_ambiguous() {
        let mappings =
            [("gold", "ssd"), ("silver", "hdd"), ("bronze", "hdd")].map(|(source, target)| {
                StorageClassMapping {
                    source: source.into(),
                    target: target.into(),
                }
            });
        assert_eq!(counterpart(&mappings, "gold", false), Some("ssd"));
        assert_eq!(counterpart(&mappings, "ssd", true), Some("gold"));
        assert_eq!(counterpart(&mappings, "ssd", false), None);
        assert_eq!(counterpart(&mappings, "hdd", true), None);
    }
}
