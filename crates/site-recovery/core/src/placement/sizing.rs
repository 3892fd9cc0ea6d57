//! What placement asks for when it creates a PVC, and what it asks for next when that is refused.

use std::collections::BTreeMap;
use std::fmt;

use farshore_common::words;
use farshore_site_recovery_api::drbd_resource::{DRBDVolumeSpec, VolumeMode};
use farshore_site_recovery_api::names;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Claim, Fallback, NewClaim, Observed, resource_name};
use crate::drbd::model::metadata_bytes;
use crate::drbd::options::{Options, Origin};
use crate::message::STUCK_AFTER;

const MIB: i64 = 1 << 20;
const GIB: i64 = 1 << 30;
/// XFS makes no file system below 300 MB.
const SMALLEST_FILESYSTEM: i64 = 320 * MIB;
/// The least size of a metadata PVC, unless the zone sets another. It serves a disk of 500 GiB, so that few outgrow theirs.
pub const METADATA_MIN_BYTES: i64 = 16 * MIB;
/// What the claim of a DRBD device requests. It is bound by name, and KubeVirt gives a guest the whole block device.
/// With the disk's size, the disk would count twice against a quota.
pub(crate) const FRONTEND_BYTES: i64 = MIB;
/// The smallest volumes of drivers that do not round up.
const DRIVER_MINIMA: [i64; 2] = [GIB, 4 * GIB];
/// The event of a PVC whose provisioner has returned an error.
pub(super) const PROVISIONING_FAILED: &str = "ProvisioningFailed";
/// After this time a PVC for several nodes is given up without such an event: static volumes have no provisioner.
const SHARED_TIMEOUT: SignedDuration = SignedDuration::from_secs(120);

/// Annotation of a DRBDResource: JSON of the [`Fallback`] of each PVC that was recreated, by name.
pub const FALLBACKS: &str = "siterecovery.trilio.io/claim-fallbacks";

/// Annotation of a PVC: what placement has requested, which may be more than the disk needs. Only a larger request is a user's.
pub const REQUESTED_BYTES: &str = "siterecovery.trilio.io/requested-bytes";

/// Size of a file system with room for a file.
fn with_overhead(file_bytes: i64) -> i64 {
    file_bytes.saturating_add(file_bytes / 16 + 33 * MIB - 1) / MIB * MIB
}

/// The sizes to ask for in turn while the API server refuses a PVC. Only a LimitRange accepts a larger one, and the site's
/// processes may not read those.
pub fn sizes_to_try(bytes: i64) -> impl Iterator<Item = i64> {
    let larger = [1, 2, 4, 8, 16].map(|n| n * GIB).into_iter();
    std::iter::once(bytes).chain(larger.filter(move |size| *size > bytes))
}

/// The same for the claim of a DRBD device, which cannot request more than the device has.
pub fn frontend_requests(device_bytes: i64) -> impl Iterator<Item = i64> {
    let smaller = sizes_to_try(FRONTEND_BYTES).filter(move |size| *size < device_bytes);
    smaller.chain([device_bytes])
}

/// What DRBD's metadata needs of a PVC, and the least that can be provisioned for it.
fn metadata_sizes(disk_bytes: i64, mode: VolumeMode) -> (i64, i64) {
    let size = metadata_bytes(disk_bytes);
    match mode {
        VolumeMode::Block => (size, 0),
        VolumeMode::Filesystem => (with_overhead(size), SMALLEST_FILESYSTEM),
    }
}

/// The size of a disk's metadata PVC with the default settings.
pub(crate) fn least_metadata_claim(disk_bytes: i64, mode: VolumeMode) -> i64 {
    let (needs, least) = metadata_sizes(disk_bytes, mode);
    needs.max(least).max(METADATA_MIN_BYTES)
}

/// Whether what was created then has waited long enough for its cause to be looked up and reported.
pub fn is_stuck(created_at: Option<Timestamp>, now: Timestamp) -> bool {
    created_at.is_some_and(|at| now.duration_since(at) >= STUCK_AFTER)
}

/// Whether a PVC is smaller than placement would create it.
pub fn is_outgrown(seen: &Observed) -> bool {
    let small = |claim: &Option<Claim>, wanted: Wanted| {
        claim.as_ref().is_some_and(|c| c.bytes < wanted.needs)
    };
    seen.all_volumes().any(|(volume, claims)| {
        small(&claims.backing, data(seen, volume))
            || small(&claims.metadata, metadata(seen, volume))
    })
}

/// Name of the PVC that a volume holds a copy of.
pub fn origin_claim<'a>(options: &'a Options, volume: &DRBDVolumeSpec) -> Option<&'a str> {
    match options.origin(&volume.pvc_name)? {
        Origin::ReadOnly { claim } | Origin::State { claim, .. } => Some(claim),
    }
}

impl Fallback {
    /// Those that are recorded on a DRBDResource.
    pub fn all(resource: &ObjectMeta) -> BTreeMap<String, Self> {
        let text = resource.annotations.as_ref().and_then(|a| a.get(FALLBACKS));
        text.and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default()
    }

    pub(super) fn of(new: &NewClaim) -> Self {
        Self {
            bytes: new.bytes,
            read_write_once: new.access_modes.is_empty(),
        }
    }

    /// What to try in place of a PVC that gets no volume. Drivers give their cause only as prose, so the two usual ones
    /// are ruled out in turn: the access mode, then a minimum size.
    pub(super) fn after(seen: &Observed, claim: &Claim, now: Timestamp) -> Option<Self> {
        let warning = claim.warning.as_ref();
        let failed = warning.is_some_and(|w| w.reason == PROVISIONING_FAILED)
            && is_stuck(claim.created_at, now);
        let overdue =
            seen.anchor.is_some() && now.duration_since(claim.created_at?) >= SHARED_TIMEOUT;
        let bytes = match claim.access_modes.iter().any(|m| m != "ReadWriteOnce") {
            true => (failed || overdue).then_some(claim.asked),
            false => DRIVER_MINIMA
                .into_iter()
                .find(|size| failed && *size > claim.asked),
        };
        Some(Self {
            bytes: bytes?,
            read_write_once: true,
        })
    }
}

impl fmt::Display for Fallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "with {}", words::bytes(self.bytes))?;
        match self.read_write_once {
            true => f.write_str(", ReadWriteOnce"),
            false => Ok(()),
        }
    }
}

/// A PVC as placement wants it.
pub(super) struct Wanted {
    /// What is created if it is missing.
    pub new: NewClaim,
    /// An existing one is large enough with this size.
    pub needs: i64,
    /// Whether the manager has named that size.
    pub has_claim_bytes: bool,
    /// For a metadata or state claim, whose class the policy can change: what is asked of a new class first.
    pub first_try: Option<Fallback>,
}

pub(super) fn data(seen: &Observed, volume: &DRBDVolumeSpec) -> Wanted {
    let options = seen
        .options()
        .volumes
        .remove(&volume.pvc_name)
        .unwrap_or_default();
    let named = options
        .claim_bytes
        .filter(|bytes| *bytes >= volume.size_bytes);
    let needs = match volume.volume_mode {
        VolumeMode::Block => volume.size_bytes,
        VolumeMode::Filesystem => named.unwrap_or_else(|| with_overhead(volume.size_bytes)),
    };
    // DRBD writes to it, also where the VM only reads.
    let mut access_modes = options.access_modes;
    access_modes.retain(|mode| mode != "ReadOnlyMany");
    let new = NewClaim {
        access_modes,
        ..claim(volume, volume.pvc_name.clone(), needs)
    };
    Wanted {
        has_claim_bytes: named.is_some(),
        first_try: matches!(options.origin, Some(Origin::State { .. })).then(|| Fallback::of(&new)),
        ..wanted(seen, new, needs)
    }
}

pub(super) fn metadata(seen: &Observed, volume: &DRBDVolumeSpec) -> Wanted {
    let name = names::metadata_pvc(&resource_name(seen), volume.index);
    let (needs, least) = metadata_sizes(volume.size_bytes, volume.volume_mode);
    let new = NewClaim {
        owned: true,
        ..claim(volume, name, needs.max(least).max(seen.metadata_min_bytes))
    };
    in_metadata_class(seen, new, needs)
}

/// The plain PVC for a VM's persistent state.
pub(super) fn state(seen: &Observed, volume: &DRBDVolumeSpec, name: &str, class: &str) -> Wanted {
    let bytes = with_overhead(volume.size_bytes).max(SMALLEST_FILESYSTEM);
    let new = NewClaim {
        storage_class: class.into(),
        filesystem: true,
        ..claim(volume, name.into(), bytes)
    };
    in_metadata_class(seen, new, 0)
}

fn in_metadata_class(seen: &Observed, mut new: NewClaim, needs: i64) -> Wanted {
    if let Some(class) = seen.options().metadata_class {
        new.storage_class = class;
    }
    Wanted {
        first_try: Some(Fallback::of(&new)),
        ..wanted(seen, new, needs)
    }
}

fn claim(volume: &DRBDVolumeSpec, name: String, bytes: i64) -> NewClaim {
    NewClaim {
        name,
        storage_class: volume.storage_class.clone(),
        bytes,
        filesystem: volume.volume_mode == VolumeMode::Filesystem,
        access_modes: Vec::new(),
        owned: false,
        selected_node: None,
    }
}

fn wanted(seen: &Observed, mut new: NewClaim, needs: i64) -> Wanted {
    if let Some(fallback) = Fallback::all(&seen.resource.metadata).get(&new.name) {
        new.bytes = new.bytes.max(fallback.bytes);
        new.access_modes.retain(|_| !fallback.read_write_once);
    }
    Wanted {
        new,
        needs,
        has_claim_bytes: false,
        first_try: None,
    }
}
