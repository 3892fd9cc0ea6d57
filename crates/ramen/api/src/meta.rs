//! Labels, annotations, finalizers and names.

/// Namespace of both operators, by convention.
pub const NAMESPACE: &str = "ramen-system";
/// Image of the hub's operator.
pub const HUB_IMAGE: &str = "farshore/ramen-hub";
/// Lease of the hub's operator, in its namespace.
pub const HUB_LEASE: &str = "ramen-hub";
/// Image of a workload cluster's operator.
pub const CLUSTER_IMAGE: &str = "farshore/ramen-dr-cluster";
/// The S3 profile that stands for no store.
pub const NO_S3: &str = "NoS3";
/// The scheduling interval that leaves the timing to the storage system.
pub const UNSCHEDULED: &str = "0m";

/// Labels.
pub mod labels {
    /// On classes: the storage system. Equal on both clusters means that they share it.
    pub const STORAGE_ID: &str = "ramendr.openshift.io/storageid";
    /// On a StorageClass, with any value: the vendor's controller replicates it, not csi-addons.
    pub const OFFLOADED: &str = "ramendr.openshift.io/offloaded";
    /// On classes: the pair of storage systems that replicate single volumes.
    pub const REPLICATION_ID: &str = "ramendr.openshift.io/replicationid";
    /// On classes: the replication group.
    pub const GROUP_REPLICATION_ID: &str = "ramendr.openshift.io/groupreplicationid";
    /// "true" on the VolumeGroupReplicationClass of both clusters: all applications share one group.
    pub const GLOBAL: &str = "ramendr.openshift.io/global";
    /// On a replication class: the maintenance modes that its storage needs, with commas between them.
    pub const MAINTENANCE_MODES: &str = "ramendr.openshift.io/maintenancemodes";
    /// On a PVC: its replication group.
    pub const CONSISTENCY_GROUP: &str = "ramendr.openshift.io/consistency-group";
    /// On a VRG and a DRPC: the name of the shared VolumeGroupReplication.
    pub const GLOBAL_VGR: &str = "ramendr.openshift.io/global-vgr";
    /// Namespace of the VRG that protects or made the object.
    pub const OWNER_NAMESPACE: &str = "ramendr.openshift.io/owner-namespace-name";
    /// Name of that VRG.
    pub const OWNER_NAME: &str = "ramendr.openshift.io/owner-name";
    /// "true" on what Ramen made.
    pub const CREATED_BY_RAMEN: &str = "ramendr.openshift.io/created-by-ramen";
    /// On a VolumeSnapshot of a former primary's volume, and on the PVC and PV that it is taken through: the VRG's name.
    pub const UNREPLICATED_DATA: &str = "ramendr.openshift.io/unreplicated-data";
    /// On a PVC: its VolumeGroupReplication.
    pub const VGR_OWNER: &str = "volumegroupreplication-owner";
    /// "true" on a Secret of the hub that holds the kubeconfig of the cluster that it is named after.
    pub const CLUSTER_ACCESS: &str = "ramendr.openshift.io/cluster-access";
    /// "ramen" on what a backup of the hub must hold.
    pub const BACKUP: &str = "cluster.open-cluster-management.io/backup";
    /// On a PlacementDecision: its Placement.
    pub const PLACEMENT: &str = "cluster.open-cluster-management.io/placement";
}

/// Annotations.
pub mod annotations {
    /// Name of the DRPC that an object belongs to.
    pub const DRPC_NAME: &str = "drplacementcontrol.ramendr.openshift.io/drpc-name";
    /// Its namespace.
    pub const DRPC_NAMESPACE: &str = "drplacementcontrol.ramendr.openshift.io/drpc-namespace";
    /// On a VRG: UID of the DRPC that manages it.
    pub const DRPC_UID: &str = "drplacementcontrol.ramendr.openshift.io/drpc-uid";
    /// On a VRG: the cluster that it was made for.
    pub const DESTINATION: &str = "drplacementcontrol.ramendr.openshift.io/destination-cluster";
    /// On a DRPC: where the application was placed last.
    pub const LAST_CLUSTER: &str =
        "drplacementcontrol.ramendr.openshift.io/last-app-deployment-cluster";
    /// On a DRPC: the action that placed it there.
    pub const LAST_ACTION: &str = "drplacementcontrol.ramendr.openshift.io/last-action";
    /// On a DRPC: the namespace of its VRGs.
    pub const APP_NAMESPACE: &str = "drplacementcontrol.ramendr.openshift.io/app-namespace";
    /// On a DRPC: asks for something that the storage classes now decide.
    pub const IS_CG_ENABLED: &str = "drplacementcontrol.ramendr.openshift.io/is-cg-enabled";
    /// On a DRPC, naming a cluster: fail over to it although its copy is old or lacks PVCs. Removed once it has been used.
    /// The hub repeats it on the VRG that it promotes.
    pub const ACCEPT_DATA_LOSS: &str = "ramendr.openshift.io/accept-data-loss";
    /// On a DRPC that is being deleted, naming a cluster: discard its copy although the other cluster cannot be read.
    pub const DISCARD_LAST_COPY: &str = "ramendr.openshift.io/discard-last-copy";
    /// On a DRPC and its VRGs: the PVs, with commas between them, whose data may be discarded once their PVC has left.
    pub const DISCARD_VOLUMES: &str = "ramendr.openshift.io/discard-volumes";
    /// "true" on a VolumeSnapshot of a former primary's volume: a pod has used the volume since.
    pub const OUTDATED: &str = "ramendr.openshift.io/outdated";
    /// On a secondary VRG: the PVs in `status.leftOutPVCs` of the primary, with commas between them.
    pub const LEFT_OUT_VOLUMES: &str = "ramendr.openshift.io/left-out-volumes";
    /// On a DRPC, a duration such as `45m`: how long a relocation may keep the application stopped before it rolls back.
    pub const RELOCATION_TIMEOUT: &str = "ramendr.openshift.io/relocation-timeout";
    /// On a DRPC, `<generation>/<seconds>`: the timeout of a recovery plan's step, for the relocation that this generation
    /// asks for. [`RELOCATION_TIMEOUT`] takes precedence.
    pub const STEP_TIMEOUT: &str = "farshore.io/step-timeout";
    /// On a VRG: a number that rises with each promotion of one of the application's VRGs.
    pub const EPOCH: &str = "ramendr.openshift.io/epoch";
    /// On a DRPC and its VRGs: what the application needs and Ramen need not provide, such as `Secret shop/tls`, with commas.
    pub const IGNORE_NEEDS: &str = "ramendr.openshift.io/ignore-needs";
    /// On a secondary VRG: the epoch and the DRPC's generation for which a relocation has checked that the cluster responds.
    pub const RELOCATION_CHECK: &str = "ramendr.openshift.io/relocation-check";
    /// On a VRG: the global group to which the hub has admitted its DRPC.
    pub const ADMITTED_GROUP: &str = "ramendr.openshift.io/admitted-group";
    /// On a VRG: the cluster that was promoted in that epoch.
    pub const PRIMARY_CLUSTER: &str = "ramendr.openshift.io/primary-cluster";
    /// "true" on a VRG that a move is promoting, until the application is placed there. It may yet prove to lack PVCs.
    pub const AWAITS_APPLICATION: &str = "ramendr.openshift.io/awaits-application";
    /// "true" on a VRG or DRPC: when deleted, it does not wait for the rest of its global group.
    pub const LEAVE_GLOBAL_GROUP: &str = "ramendr.openshift.io/leave-global-group";
    /// On the stored copy of a VRG: checksum of everything that is stored with it.
    pub const DIGEST: &str = "ramendr.openshift.io/digest";
    /// On the stored copy of a PV: its volume's handle on the other cluster.
    pub const DESTINATION_HANDLE: &str = "ramendr.openshift.io/destination-volume-handle";
    /// On a VolumeGroupReplicationContent that RamenDR has uploaded: its group's handle on the other cluster.
    pub const DESTINATION_GROUP_HANDLE: &str =
        "ramendr.openshift.io/destination-volume-group-handle";
    /// On the stored copy of a VolumeGroupReplicationContent, whose spec is for the other cluster: its own group handle.
    pub const SOURCE_GROUP_HANDLE: &str = "ramendr.openshift.io/source-volume-group-handle";
    /// On a PVC or PV that RamenDR has uploaded.
    pub const ARCHIVED: &str = "volumereplicationgroups.ramendr.openshift.io/vr-archived";
    /// On a PVC: its StatefulSet. A relocation deletes the PVC from the source once that is gone.
    pub const STATEFUL_SET: &str = "ramendr.openshift.io/stateful-set";
    /// "true" on a PVC that is to receive from VolSync: its volume still is as the application has left it on this cluster.
    pub const ORIGINAL_VOLUME: &str = "ramendr.openshift.io/original-volume";
    /// On a VolumeSnapshot: when VolSync published it.
    pub const RECEIVED: &str = "ramendr.openshift.io/received-time";
    /// On a ReplicationSource or ReplicationDestination: a checksum of the objects that were created for it.
    pub const DEPENDENTS: &str = "ramendr.openshift.io/dependents";
    /// "protected" on a PVC.
    pub const PROTECTED: &str = "volumereplicationgroups.ramendr.openshift.io/vr-protected";
    /// "retained" on a PV whose reclaim policy was Delete.
    pub const RETAINED: &str = "volumereplicationgroups.ramendr.openshift.io/vr-retained";
    /// "True" on a PV or PVC that came from the store or, without one, is known as a replica.
    pub const RESTORED: &str = "volumereplicationgroups.ramendr.openshift.io/ramen-restore";
    /// On a DRCluster: the peer that has its NetworkFences.
    pub const FENCED_FROM: &str = "ramendr.openshift.io/fenced-from";
    /// On a DRCluster: the networks from which the storage last saw its nodes, with commas between them.
    pub const DETECTED_CIDRS: &str = "ramendr.openshift.io/detected-cidrs";
    /// On a DRCluster, followed by `driver`, `secret-name`, `secret-namespace` and `clusterid`: storage without a NetworkFenceClass.
    pub const STORAGE_PREFIX: &str = "drcluster.ramendr.openshift.io/storage-";
    /// On a NetworkFence and its ManifestWork: the cluster that it fences.
    pub const DR_CLUSTER: &str = "drcluster.ramendr.openshift.io/drcluster-name";
    /// On a NetworkFence: a number that rises with each change of its state.
    pub const FENCE_REQUEST: &str = "ramendr.openshift.io/fence-request";
    /// On a NetworkFence: the message that its status had before that change.
    pub const PREVIOUS_RESULT: &str = "ramendr.openshift.io/previous-result";
    /// "true" on the replication class to take where several fit.
    pub const DEFAULT_CLASS: &str = "replication.storage.openshift.io/is-default-class";
    /// "true" on a Placement that leaves its decision to Ramen.
    pub const SCHEDULING_DISABLED: &str =
        "cluster.open-cluster-management.io/experimental-scheduling-disable";
}

/// Finalizers.
pub mod finalizers {
    pub const POLICY: &str = "drpolicies.ramendr.openshift.io/ramen";
    pub const CLUSTER: &str = "drclusters.ramendr.openshift.io/ramen";
    /// RamenDR puts it on a DRClusterConfig. It is only ever removed.
    pub const CLUSTER_CONFIG: &str = "drclusterconfigs.ramendr.openshift.io/finalizer";
    /// On a DRPC and its placement.
    pub const DRPC: &str = "drpc.ramendr.openshift.io/finalizer";
    pub const VRG: &str = "volumereplicationgroups.ramendr.openshift.io/vrg-protection";
    pub const PVC: &str = "volumereplicationgroups.ramendr.openshift.io/pvc-vr-protection";
    /// On a PVC that VolSync replicates.
    pub const VOLSYNC_PVC: &str =
        "volumereplicationgroups.ramendr.openshift.io/pvc-volsync-protection";
}

/// Name of the VolumeGroupReplication that all applications of a replication group share.
pub fn global_vgr(group_replication_id: &str) -> String {
    fitted(&format!("global-{group_replication_id}"))
}

/// Name of a VRG's own VolumeGroupReplication.
pub fn own_vgr(group_replication_id: &str, vrg: &str) -> String {
    fitted(&format!("vgr-{group_replication_id}-{vrg}"))
}

/// Ramen's rule, since two clusters must arrive at the same name. An ID may have a `_`, which no name may.
fn fitted(name: &str) -> String {
    let cut: String = name
        .to_lowercase()
        .replace('_', "-")
        .chars()
        .take(63)
        .collect();
    cut.trim_end_matches(['-', '.']).into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_name_of_a_group_is_lower_case_and_fits_a_label() {
        assert_eq!(super::global_vgr("RG_01"), "global-rg-01");
        let long = format!("{}.-x", "a".repeat(54));
        assert_eq!(
            super::global_vgr(&long),
            format!("global-{}", "a".repeat(54))
        );
    }
}
