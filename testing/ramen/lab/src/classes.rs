//! The StorageClasses of both sites and their replication classes: one for each way in which Ramen protects a volume.

use serde_json::{Value, json};

/// Offloaded and global, in the group `replication-group-01`; intervals `0m` and `5m`.
pub const GLOBAL: &str = "sc-global";
/// The same, in the group `replication-group-02`.
pub const GLOBAL_2: &str = "sc-global-2";
/// Offloaded and not global; intervals `0m` and `5m`.
pub const OFFLOADED: &str = "sc-offloaded";
/// A VolumeGroupReplication of csi-addons; interval `5m`.
pub const GROUP: &str = "sc-group";
/// A VolumeReplication for each volume; interval `5m`.
pub const VOLUME: &str = "sc-volume";
/// The same, and a failover needs a MaintenanceMode.
pub const MAINTENANCE: &str = "sc-maintenance";
/// One storage for both sites, with a NetworkFenceClass of the same name. Only a lab with `Options::metro` starts with it.
pub const METRO: &str = "sc-metro";
/// A VolumeReplication for each volume, with the states, delays and refusals of Ceph RBD; interval `5m`. No lab starts with it.
pub const CEPH: &str = "sc-ceph";
/// Snapshots and no replication, which leaves its volumes to VolSync. No lab starts with it.
pub const SNAPSHOTS: &str = "sc-snapshots";
/// The same, and a claim is provisioned only when a pod uses it.
pub const SNAPSHOTS_LOCAL: &str = "sc-snapshots-local";
/// Those that a regional lab starts with.
pub const REGIONAL: [&str; 6] = [GLOBAL, GLOBAL_2, OFFLOADED, GROUP, VOLUME, MAINTENANCE];

/// The array's CSI driver.
pub const PROVISIONER: &str = "array.lab.farshore.io";
/// Its name for [`CEPH`].
pub(super) const CEPH_PROVISIONER: &str = "lab.rbd.csi.ceph.com";
/// The Secret in `ramen-system` that the NetworkFenceClass names. Fencing fails until it is created.
pub const FENCE_SECRET: &str = "fence";
/// The parameter of a StorageClass whose volumes have one copy for both sites.
pub(super) const STRETCHED: &str = "stretched";

/// One of the StorageClasses above on a site, and its replication classes, which are named `<class>-<interval>`.
pub fn manifests(site: &str, class: &str) -> Vec<Value> {
    let key = |name: &str| format!("ramendr.openshift.io/{name}");
    let short = class.trim_start_matches("sc-");
    let storage = storage_id(site, class);
    let group = match class {
        GLOBAL => Some("replication-group-01"),
        GLOBAL_2 => Some("replication-group-02"),
        OFFLOADED => Some("offloaded-group"),
        GROUP => Some("plain-group"),
        _ => None,
    };
    let offloaded = matches!(class, GLOBAL | GLOBAL_2 | OFFLOADED);
    let provisioner = match class {
        CEPH => CEPH_PROVISIONER,
        _ => PROVISIONER,
    };
    let replication = |kind: &str, interval: &str, labels: &Value| {
        json!({
            "apiVersion": "replication.storage.openshift.io/v1alpha1", "kind": kind,
            "metadata": { "name": format!("{class}-{interval}"), "labels": labels },
            "spec": { "provisioner": provisioner, "parameters": { "schedulingInterval": interval } },
        })
    };
    let base = json!({ key("storageid"): storage });
    let (mut all, mut labels) = (Vec::new(), base.clone());
    if matches!(class, GROUP | VOLUME | MAINTENANCE | CEPH) {
        labels[key("replicationid")] = json!(format!("replication-{short}"));
        let mut own = labels.clone();
        if class == MAINTENANCE {
            own[key("maintenancemodes")] = json!("Failover");
        }
        all.push(replication("VolumeReplicationClass", "5m", &own));
    }
    if let Some(group) = group {
        let mut own = base;
        own[key("groupreplicationid")] = json!(group);
        labels[key("groupreplicationid")] = json!(group);
        if matches!(class, GLOBAL | GLOBAL_2) {
            own[key("global")] = json!("true");
        }
        all.push(replication("VolumeGroupReplicationClass", "5m", &own));
        if offloaded {
            labels[key("offloaded")] = json!("true");
            all.push(replication("VolumeGroupReplicationClass", "0m", &own));
        }
    }
    if class == METRO {
        let secret = |part: &str| format!("csiaddons.openshift.io/networkfence-secret-{part}");
        all.push(json!({
            "apiVersion": "csiaddons.openshift.io/v1alpha1", "kind": "NetworkFenceClass",
            "metadata": { "name": class, "annotations": { key("storageid"): storage } },
            "spec": { "provisioner": PROVISIONER, "parameters": { secret("name"): FENCE_SECRET, secret("namespace"): crate::NAMESPACE } },
        }));
    }
    if matches!(class, SNAPSHOTS | SNAPSHOTS_LOCAL) {
        all.push(snapshot_class(site, class));
    }
    let binding = match class {
        SNAPSHOTS_LOCAL => "WaitForFirstConsumer",
        _ => "Immediate",
    };
    all.push(json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": class, "labels": labels },
        "provisioner": provisioner, "parameters": { STRETCHED: (class == METRO).to_string() },
        "reclaimPolicy": "Delete", "volumeBindingMode": binding, "allowVolumeExpansion": true,
    }));
    all
}

/// A VolumeSnapshotClass for each of the array's drivers, with the driver's name. Without a storage ID, VolSync takes none.
pub(super) fn general_snapshot_classes() -> [Value; 2] {
    [PROVISIONER, CEPH_PROVISIONER].map(|driver| {
        json!({
            "apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshotClass", "metadata": { "name": driver },
            "driver": driver, "deletionPolicy": "Delete",
        })
    })
}

/// A VolumeSnapshotClass with the name of a StorageClass, for that class's volumes.
pub fn snapshot_class(site: &str, class: &str) -> Value {
    json!({
        "apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshotClass",
        "metadata": { "name": class, "labels": { "ramendr.openshift.io/storageid": storage_id(site, class) } },
        "driver": PROVISIONER, "deletionPolicy": "Delete",
    })
}

fn storage_id(site: &str, class: &str) -> String {
    let short = class.trim_start_matches("sc-");
    match class {
        METRO => short.into(),
        _ => format!("{site}-{short}"),
    }
}
