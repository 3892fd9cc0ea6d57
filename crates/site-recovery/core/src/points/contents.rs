//! A point as a test or a restore reads it.

use std::collections::BTreeMap;

use farshore_common::{object, quantity};
use farshore_site_recovery_api::VmRef;
use serde_json::Value;

use super::record::{Disk, VmRecord};

/// A point that is ready.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The ConfigMap of its record.
    pub config_map: Value,
    /// Its VMs.
    pub vms: BTreeMap<VmRef, VmRecord>,
    /// Its VolumeSnapshots, by `namespace/name`.
    pub snapshots: BTreeMap<String, Value>,
}

impl Contents {
    /// A disk, by its name in the VM. Indexes are reused.
    pub(crate) fn disk(&self, vm: &VmRef, name: &str) -> Option<&Disk> {
        self.vms
            .get(vm)?
            .disks
            .iter()
            .find(|it| it.volume.name == name)
    }

    /// Its snapshot, or why there is none.
    pub(crate) fn snapshot(&self, vm: &VmRef, disk: &Disk) -> Result<&Value, String> {
        let path = format!("{}/{}", vm.namespace, disk.snapshot);
        let found = self
            .snapshots
            .get(&path)
            .filter(|it| !object::is_deleted(*it));
        found.ok_or_else(|| format!("VolumeSnapshot {path} is gone"))
    }
}

/// The size of a claim from a snapshot. A class may have rounded the replica up, and restores nothing smaller.
pub(crate) fn clone_bytes(snapshot: &Value, disk_bytes: i64, claim_bytes: Option<i64>) -> i64 {
    let least = quantity::bytes(object::text(&snapshot["status"]["restoreSize"]));
    least.max(claim_bytes).unwrap_or(0).max(disk_bytes)
}
