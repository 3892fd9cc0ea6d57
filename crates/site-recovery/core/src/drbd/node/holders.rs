//! The devices that the node has stacked on a VM's disks, each with the setting that prevents it.

use farshore_common::conditions::Truth;
use farshore_common::meta;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;

use super::super::model::{Holder, HolderKind};
use super::{Finding, Observed, config, kernel_name, node};

/// What holds a volume's DRBD device, and what holds the storage below it.
pub(super) fn of<'a>(seen: &'a Observed, volume: &DRBDVolumeSpec) -> [&'a [Holder]; 2] {
    let state = seen.kernel.get(&kernel_name(&seen.resource, volume));
    [
        state.map_or(&[][..], |s| &s.holders),
        config::known(seen, volume).map_or(&[][..], |v| &v.holders),
    ]
}

/// The condition `DiskHeld`.
pub(super) fn finding(seen: &Observed) -> Option<Finding> {
    let resource = &seen.resource;
    let (mut reason, mut sentences) = (condition::BACKING_HELD, Vec::new());
    for volume in resource.spec.all_volumes() {
        let [of_device, of_backing] = of(seen, volume);
        if !of_device.is_empty() {
            reason = condition::DEVICE_HELD;
        }
        let mut holders = Vec::from_iter(of_device.iter().chain(of_backing));
        holders.sort();
        holders.dedup();
        for same in holders.chunk_by(|a, b| a.kind == b.kind) {
            sentences.push(format!(
                "PVC {}/{} is held on node {} by {}.",
                meta::namespace(&resource.metadata),
                volume.pvc_name,
                node(seen),
                describe(same)
            ));
        }
    }
    (!sentences.is_empty()).then(|| (Truth::True, reason, sentences.join(" ")))
}

/// Holders of one kind. A guest decides how many there are, so only the first are named.
pub(super) fn describe(holders: &[&Holder]) -> String {
    let names = Vec::from_iter(holders.iter().take(4).map(|h| h.name.as_str())).join(", ");
    match holders[0].kind {
        HolderKind::LogicalVolume => format!(
            "logical volume {names}. Reject the disk in global_filter of /etc/lvm/lvm.conf, then release it with dmsetup remove"
        ),
        HolderKind::Array => format!(
            "RAID array {names}. Set AUTO -all in mdadm.conf, then release it with mdadm --stop"
        ),
        HolderKind::PartitionMap => format!(
            "partition map {names}. Set skip_kpartx yes in /etc/multipath.conf, then release it with dmsetup remove"
        ),
        HolderKind::Multipath => format!(
            "multipath device {names}. Add the disk to the blacklist of /etc/multipath.conf, then release it with multipath -f"
        ),
        HolderKind::Other => format!("device {names}. Remove that device"),
    }
}
