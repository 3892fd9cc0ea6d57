//! The storage below a volume: its sector size, and which of the node's programs would take it.

use std::path::Path;

use farshore_site_recovery_api::drbd_resource::{BackingDisk, Signature};
use farshore_site_recovery_core::drbd::model::Disk;

use super::devices::{attribute, entries, link_name};
use super::lvm::Lvm;
use super::{multipath, settings};

pub(super) fn describe(root: &Path, disk: &Disk, minor: i32) -> BackingDisk {
    let device = disk.device.as_deref().filter(|_| disk.folder.is_none());
    let name = device.map(|d| d.trim_start_matches("/dev/"));
    let mut found = BackingDisk {
        // The loop device over an image has this size on any storage.
        sector_bytes: name.map_or(Some(512), |name| sector_bytes(root, name)),
        ..BackingDisk::default()
    };
    if let Some(name) = name
        && let Some(uuid) = attribute(root, name, "dm/uuid")
        && let Some(wwid) = uuid.strip_prefix("mpath-")
    {
        match multipath::maps_partitions(root, name, wwid) {
            Ok(maps) => found
                .taken_with
                .extend(maps.then_some(Signature::PartitionTable)),
            Err(error) => found.settings_error = Some(error),
        }
    }
    match assembles_arrays(root) {
        Ok(true) => found.taken_with.push(Signature::RaidMember),
        Ok(false) => {}
        Err(error) => found.settings_error = Some(error),
    }
    match Lvm::read(root) {
        Ok(Some(lvm)) => add_lvm(root, &lvm, name, minor, &mut found),
        Ok(None) => {}
        Err(error) => found.settings_error = Some(error),
    }
    found
}

/// Whether mdadm would assemble a foreign array. It does so without a file too, and `/etc` does not show whether it is installed.
fn assembles_arrays(root: &Path) -> Result<bool, String> {
    let text = settings::read(root, "mdadm/mdadm.conf")?
        .or(settings::read(root, "mdadm.conf")?)
        .unwrap_or_default();
    let mut lines = text.lines().map(settings::tokens);
    let rules = lines.find(|line| line.first() == Some(&"AUTO"));
    let mut rules = rules.into_iter().flatten();
    let first = rules.find(|rule| matches!(rule.get(1..), Some("all" | "1.x")));
    Ok(first.is_none_or(|rule| rule.starts_with('+')))
}

/// A partition has the queue of its disk.
fn sector_bytes(root: &Path, name: &str) -> Option<i64> {
    let own = attribute(root, name, "queue/logical_block_size");
    own.or_else(|| attribute(root, name, "../queue/logical_block_size"))?
        .parse()
        .ok()
}

fn add_lvm(root: &Path, lvm: &Lvm, name: Option<&str>, minor: i32, found: &mut BackingDisk) {
    let mut check = |title: String, names: &[String], signature: Signature| {
        if lvm.scans(names) {
            found.lvm_scans.push(title);
            if lvm.activates && !found.taken_with.contains(&signature) {
                found.taken_with.push(signature);
            }
        }
    };
    // These may not exist yet. A loop device gets any number, so one stands for all that no filter would single out.
    for (driver, major, minor) in [("drbd", 147, minor), ("loop", 7, 999)] {
        let names = [
            format!("/dev/{driver}{minor}"),
            format!("/dev/block/{major}:{minor}"),
        ];
        check(format!("/dev/{driver}*"), &names, Signature::LvmLabel);
    }
    let Some(name) = name else { return };
    if !lvm.scans_lvs && attribute(root, name, "dm/uuid").is_some_and(|u| u.starts_with("LVM-")) {
        return;
    }
    let (device, links) = (format!("/dev/{name}"), links(root, name));
    let title = attribute(root, name, "dm/name")
        .map_or_else(|| device.clone(), |name| format!("/dev/mapper/{name}"));
    let names = Vec::from_iter(links.iter().chain([&device, &title]).cloned());
    check(title, &names, Signature::LvmLabel);
    // The kernel itself reads the partition table of a plain disk.
    if !name.starts_with("loop") && attribute(root, name, "ext_range").is_some_and(|n| n != "1") {
        let first = if name.ends_with(|c: char| c.is_ascii_digit()) {
            "p1"
        } else {
            "1"
        };
        let names = links.iter().map(|link| format!("{link}-part1"));
        let names = Vec::from_iter(names.chain([format!("{device}{first}")]));
        check(
            format!("the partitions of {device}"),
            &names,
            Signature::LvmPartition,
        );
    }
}

/// The links to a device in the folders of `/dev` and `/dev/disk`.
fn links(root: &Path, name: &str) -> Vec<String> {
    let below = |folder: &str| {
        let names = entries(&root.join(folder)).into_iter();
        Vec::from_iter(names.map(|entry| format!("{folder}/{entry}")))
    };
    let mut found = Vec::new();
    for folder in [below("dev"), below("dev/disk")].concat() {
        for link in below(&folder) {
            if link_name(&root.join(&link)).as_deref() == Some(name) {
                found.push(format!("/{link}"));
            }
        }
    }
    found
}
