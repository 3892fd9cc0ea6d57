//! What the node has stacked on its block devices, from sysfs. No device is opened.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use farshore_site_recovery_core::drbd::model::{Holder, HolderKind};

use super::devices::{BLOCK, attribute, below_loop, entries};

/// The holders of each device, with those of its partitions and of the loop devices over it. The kubelet puts a loop device
/// on each block volume, and sysfs does not list that as a holder.
pub(super) struct Stack<'a> {
    root: &'a Path,
    above: BTreeMap<String, Vec<String>>,
}

impl<'a> Stack<'a> {
    pub(super) fn read(root: &'a Path) -> Self {
        let mut above = BTreeMap::<String, Vec<String>>::new();
        for name in entries(&root.join(BLOCK)) {
            let mut holders = entries(&root.join(BLOCK).join(&name).join("holders"));
            holders.retain(|holder| !holder.starts_with("drbd"));
            if holders.is_empty() {
                continue;
            }
            let whole = whole_disk(root, &name);
            let looped = below_loop(root, whole.as_ref().unwrap_or(&name));
            for device in [Some(name), whole, looped].into_iter().flatten() {
                above.entry(device).or_default().extend_from_slice(&holders);
            }
        }
        Self { root, above }
    }

    /// The holders of a device, and theirs: a partition map cannot be removed before the logical volumes on it.
    pub(super) fn holders(&self, device: &str) -> Vec<Holder> {
        let (mut found, mut next) = (BTreeSet::new(), vec![device]);
        while let Some(below) = next.pop() {
            for name in self.above.get(below).into_iter().flatten() {
                if found.insert(holder(self.root, name)) {
                    next.push(name.as_str());
                }
            }
        }
        found.into_iter().collect()
    }
}

fn whole_disk(root: &Path, partition: &str) -> Option<String> {
    attribute(root, partition, "partition")?;
    let folder = root.join(BLOCK).join(partition).canonicalize().ok()?;
    Some(folder.parent()?.file_name()?.to_str()?.into())
}

fn holder(root: &Path, name: &str) -> Holder {
    let kind = match attribute(root, name, "dm/uuid") {
        Some(uuid) if uuid.starts_with("LVM-") => HolderKind::LogicalVolume,
        Some(uuid) if uuid.starts_with("part") => HolderKind::PartitionMap,
        Some(uuid) if uuid.starts_with("mpath-") => HolderKind::Multipath,
        None if name.starts_with("md") => HolderKind::Array,
        _ => HolderKind::Other,
    };
    let name = attribute(root, name, "dm/name").unwrap_or_else(|| format!("/dev/{name}"));
    Holder { kind, name }
}
