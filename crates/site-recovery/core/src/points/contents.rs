//! A point as a test or a restore reads it.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::{object, quantity};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use k8s_openapi::api::storage::v1::StorageClass;
use serde_json::{Value, json};

use super::moment;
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

    /// The names of its disks that a VM no longer has.
    pub(crate) fn removed(&self, resource: &DRBDResource) -> Vec<&str> {
        let (then, now) = (self.vms.get(&resource.vm()), &resource.spec.volumes);
        let all = then.into_iter().flat_map(|it| &it.disks);
        all.map(|it| it.volume.name.as_str())
            .filter(|name| now.iter().all(|it| it.name != *name))
            .collect()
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

/// For each namespace, a VolumeSnapshot like those of an undo point, to create in a dry run.
///
/// # Errors
/// A disk has no VolumeSnapshotClass.
pub fn undo_probes(
    resources: &BTreeMap<VmRef, Arc<DRBDResource>>,
    storage: &[StorageClass],
    classes: &[Value],
) -> Result<BTreeMap<String, Value>, String> {
    let mut all = BTreeMap::new();
    for (vm, resource) in resources {
        for volume in &resource.spec.volumes {
            let of = &volume.storage_class;
            let class = moment::class(storage, classes, of)
                .ok_or_else(|| format!("StorageClass {of} has no VolumeSnapshotClass"))?;
            let metadata = json!({"name": "undo-point", "namespace": vm.namespace});
            let probe = moment::manifest(metadata, Some(class), volume);
            all.insert(vm.namespace.clone(), probe);
        }
    }
    Ok(all)
}

/// The size of a claim from a snapshot. A class may have rounded the replica up, and restores nothing smaller.
pub(crate) fn clone_bytes(snapshot: &Value, disk_bytes: i64, claim_bytes: Option<i64>) -> i64 {
    let least = quantity::bytes(object::text(&snapshot["status"]["restoreSize"]));
    least.max(claim_bytes).unwrap_or(0).max(disk_bytes)
}
