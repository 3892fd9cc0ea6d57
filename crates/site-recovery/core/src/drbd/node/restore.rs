//! The node's part of a [restore](crate::drbd::restore): DRBD is down while the disks are replaced.
//!
//! DRBD cannot notice that its disk is another. So before placement may touch a claim, the metadata gets a new generation in
//! which every block is out of sync. Whenever the peer then connects, it is the target of a full resync. A peer that has
//! written on its own meanwhile is in split brain, so its data never overwrites the restored disks unless you choose that.

use farshore_common::words;
use farshore_site_recovery_api::drbd::{DiskState, ReplicationState};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use jiff::Timestamp;

use super::{Observed, Plan, Step, config, holders, images, kernel_name, volume};
use crate::drbd::model::{Disk, Holder, ResourceConfig};
use crate::drbd::restore::{Phase, RESTORING, Restore};

/// Takes DRBD down and keeps it down. Returns whether it does.
pub(super) fn keep_down(seen: &Observed, now: Timestamp, plan: &mut Plan) -> bool {
    let resource = &seen.resource;
    let active = Restore::active(resource, now);
    let Some(restore) = active.filter(|it| it.phase() == Phase::Detached || it.is_due(resource))
    else {
        return false;
    };
    if seen.kernel.values().all(|it| !it.open) {
        // All are demoted first, because a peer that a Primary leaves is Outdated.
        let names = || seen.kernel.keys().cloned();
        plan.steps.extend(names().map(Step::Secondary));
        plan.steps.extend(names().map(Step::Down));
    }
    if seen.kernel.is_empty() && restore.phase() == Phase::Cloned {
        // Metadata in an image has lost its loop device with DRBD.
        for volume in restore.disks.iter().filter_map(|it| it.present(resource)) {
            images::attach(seen, volume, plan);
        }
    }
    let message = format!("The disks are being replaced by point {}.", restore.point);
    plan.hold(RESTORING, message);
    true
}

/// Whether this process was Primary until it took DRBD down for a restore. Its role is then as certain as if DRBD had
/// stayed up, so the VM waits for neither the peer nor the hub.
pub(super) fn keeps_role(seen: &Observed) -> bool {
    Restore::of(&seen.resource).is_some_and(|it| {
        it.phase() < Phase::Done
            && it.agent.since == Some(seen.found.at)
            && it.order().map(|order| order.epoch) == Some(seen.resource.spec.role_epoch)
    })
}

/// Why DRBD could not use a clone in place of a volume, as a predicate.
pub fn clone_fault(
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    clone: &Disk,
    held_by: &[Holder],
) -> Option<String> {
    let Some(bytes) = clone.bytes.filter(|bytes| *bytes > 0) else {
        return Some("holds no disk".into());
    };
    // Unlike a new replica, a clone arrives with the guest's signatures, which the node's LVM or mdadm may act on.
    if let Some(holder) = held_by.first() {
        return Some(format!("is held by {}", holders::describe(&[holder])));
    }
    if clone.read_only {
        return Some("is read-only".into());
    }
    // The device is larger than the spec says if both sites have rounded its volume up.
    let device = seen.kernel.get(&kernel_name(&seen.resource, volume));
    let needed = volume.size_bytes.max(device.map_or(0, |it| it.size_bytes));
    let room = bytes.max(clone.room);
    (room < needed).then(|| {
        let [room, needed] = [room, needed].map(words::bytes);
        format!("has room for {room}, but the disk now has {needed}")
    })
}

/// The resources whose metadata has to call for a full resync.
///
/// # Errors
/// Why their metadata cannot be written yet.
pub fn to_invalidate(seen: &Observed, restore: &Restore) -> Result<Vec<ResourceConfig>, String> {
    if let Some(error) = &seen.kernel_error {
        return Err(error.clone());
    }
    if let Some(name) = seen.kernel.keys().next() {
        return Err(format!("DRBD resource {name} is still in use"));
    }
    let with_metadata = |volume: &DRBDVolumeSpec| {
        let known = config::known(seen, volume);
        if let Some(error) = known.and_then(|it| it.error.clone()) {
            return Err(error);
        }
        let config = config(seen, volume).ok_or_else(|| volume::waits_for(seen, volume))?;
        if known.and_then(|it| it.has_metadata) != Some(true) {
            return Err(format!("volume {} has no DRBD metadata", volume.index));
        }
        Ok(config)
    };
    let disks = restore.disks.iter();
    let volumes = disks.filter_map(|it| it.present(&seen.resource));
    volumes.map(with_metadata).collect()
}

/// Whether the peer has all of every disk.
pub fn is_resynced(seen: &Observed) -> bool {
    seen.resource.spec.volumes.iter().all(|volume| {
        let state = seen.kernel.get(&kernel_name(&seen.resource, volume));
        state.is_some_and(|it| {
            it.replication_state == ReplicationState::Established
                && [it.disk_state, it.peer_disk_state] == [DiskState::UpToDate; 2]
                && it.out_of_sync_bytes == 0
        })
    })
}
