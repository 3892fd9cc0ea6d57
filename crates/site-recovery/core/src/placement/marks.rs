//! Which claims a site takes as replicas, and the marks that record it.
//!
//! `status.backingUIDs` lists only claims that have passed [`refusal`], and the agent writes to no other without a mark. A
//! primary's claim keeps its role until DRBD has shown that the other site has all its writes. That outlasts the
//! DRBDResource and its metadata, without which nothing else would tell a stale replica from the only copy.

use std::collections::BTreeMap;

use farshore_common::storage::mark::{self, Refusal, Role as LastRole};
use farshore_common::{conditions, meta};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::resource::BACKING_READY;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::labels::PROTECTION_REQUEST;
use serde_json::{Value, json};

use super::{Claim, Observed, VolumeClaims, reasons};
use crate::binding;
use crate::drbd::node::was_up_to_date;
use crate::drbd::options::Origin;
use crate::drbd::restore;

/// Why DRBD must not get the data claim of a volume.
pub(super) fn refusal(
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    claims: &VolumeClaims,
) -> Option<Refusal> {
    let (resource, claim) = (&seen.resource, claims.backing.as_ref()?);
    let owner = binding::owner(meta::name(&resource.metadata));
    let refusal = mark::may_use(owner, &claim.metadata).err()?;
    let is_recorded = recorded(resource, &volume.pvc_name) == Some(&claim.uid);
    let is_allowed = match refusal {
        Refusal::WasPrimary if resource.spec.role == Role::Primary => true,
        // DRBD finds a split brain only with its metadata.
        Refusal::WasPrimary => is_recorded && claims.metadata.is_some(),
        // A claim that holds our data stays ours if its mark is missing.
        Refusal::Unmarked => is_recorded || claim.created,
        _ => is_recorded,
    };
    let is_proven =
        is_allowed || has_vms_data(seen, volume) || restore::replaces(resource, &volume.pvc_name);
    (!is_proven).then_some(refusal)
}

/// Whether a resource has refused the claim of this name, which therefore is its user's to use or to delete.
pub(crate) fn has_refused(resource: &DRBDResource, claim: &str) -> bool {
    let status = resource.status.as_ref();
    let backing = status.and_then(|it| conditions::get(&it.conditions, BACKING_READY));
    backing.is_some_and(|it| it.reason == reasons::VOLUME_NOT_OURS)
        && recorded(resource, claim).is_none()
}

fn recorded<'a>(resource: &'a DRBDResource, claim: &str) -> Option<&'a String> {
    resource.status.as_ref()?.backing_uids.get(claim)
}

fn is_joining(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> bool {
    resource.spec.joining.as_ref() == Some(volume)
}

/// Whether DRBD has taken a volume up on this side.
fn is_in_use(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> bool {
    if is_joining(resource, volume) {
        let mut reported = resource.status.iter().flat_map(|it| &it.joining);
        return reported.any(|it| it.index == volume.index);
    }
    was_up_to_date(resource)
}

/// Whether the first sync of a volume only reads its claim.
fn has_vms_data(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    let (resource, options) = (&seen.resource, seen.options());
    let is_source = if is_joining(resource, volume) {
        resource.spec.role == Role::Primary
    } else {
        resource.spec.initial_source && !was_up_to_date(resource)
    };
    is_source
        && match options.origin(&volume.pvc_name) {
            None => true,
            Some(Origin::State { .. }) => options.state_restored,
            Some(Origin::ReadOnly { .. }) => false,
        }
}

/// Whether the agent has seen, in the present role, that the peer has all of a volume's data.
fn follows_peer(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> bool {
    resource.status.as_ref().is_some_and(|status| {
        let mut reported = status.volumes.iter().chain(&status.joining);
        status.role_epoch == Some(resource.spec.role_epoch)
            && reported.any(|it| {
                it.index == volume.index
                    && it.role == Role::Secondary
                    && it.connection_state == ConnectionState::Connected
                    && it.peer_disk_state == DiskState::UpToDate
            })
    })
}

/// The role that the mark of a recorded claim gets now. None leaves the claim as it is.
fn role(seen: &Observed, volume: &DRBDVolumeSpec, claim: &Claim) -> Option<LastRole> {
    let (resource, spec) = (&seen.resource, &seen.resource.spec);
    let is_in_use = is_in_use(resource, volume);
    if spec.role == Role::Primary && is_in_use {
        return Some(LastRole::Primary);
    }
    if spec.role == Role::Secondary && follows_peer(resource, volume) {
        return Some(LastRole::Standby);
    }
    // The agent must still find a consent at its first write.
    let is_marked = binding::last_role(meta::name(&resource.metadata), &claim.metadata).is_some();
    if is_marked || mark::has_consent(&claim.metadata) || has_vms_data(seen, volume) {
        return None;
    }
    if is_in_use && (spec.initial_source || spec.role_epoch > 1) {
        Some(LastRole::Primary)
    } else {
        Some(LastRole::Standby)
    }
}

/// The merge patches of the claims in `recorded` whose mark is missing or outdated, by name.
pub(super) fn due(seen: &Observed, recorded: &BTreeMap<String, String>) -> BTreeMap<String, Value> {
    let resource = meta::name(&seen.resource.metadata);
    let request = meta::entry(&seen.resource.metadata.labels, PROTECTION_REQUEST);
    let patches = seen.all_volumes().filter_map(|(volume, claims)| {
        let claim = claims.backing.as_ref()?;
        if claim.deleting || recorded.get(&volume.pvc_name) != Some(&claim.uid) {
            return None;
        }
        let mut patch =
            binding::mark(resource, role(seen, volume, claim)?).patch(&claim.metadata)?;
        // By this label, the webhook finds the claims that Velero restores, and takes the mark off them.
        patch["metadata"]["labels"][PROTECTION_REQUEST] = json!(request);
        Some((volume.pvc_name.clone(), patch))
    });
    patches.collect()
}
