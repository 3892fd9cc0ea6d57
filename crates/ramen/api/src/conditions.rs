//! Types of conditions.

/// DRPolicy, DRCluster: it can be used.
pub const VALIDATED: &str = "Validated";
/// Any kind, present only while it is False: the CRDs that RamenDR or OLM has installed have every field that the operator uses.
pub const CRD_CURRENT: &str = "CRDCurrent";
/// Reason of [`CRD_CURRENT`] while the object is not reconciled. With another reason it is.
pub const CRD_MISMATCH: &str = "CRDMismatch";
/// DRCluster, present only while it is False: the hub's credential has every permission that the chart grants.
pub const PERMISSIONS_COMPLETE: &str = "PermissionsComplete";
/// DRCluster: the cluster is cut off from the shared storage.
pub const FENCED: &str = "Fenced";
/// DRCluster: nothing of a fence is left.
pub const CLEAN: &str = "Clean";
/// DRCluster: `spec.cidrs` are well formed.
pub const CIDRS_VALIDATED: &str = "CIDRsValidated";
/// DRClusterConfig: its status names the cluster's classes.
pub const PROCESSED: &str = "Processed";
/// MaintenanceMode: the storage is prepared for a failover.
pub const FAILOVER_ACTIVATED: &str = "FailoverActivated";

/// DRPC: the application is placed on a cluster whose volumes are primary.
pub const AVAILABLE: &str = "Available";
/// DRPC: the other cluster is a secondary.
pub const PEER_READY: &str = "PeerReady";
/// DRPC: volumes are replicated, and what restores them is stored.
pub const PROTECTED: &str = "Protected";
/// DRPC: all DRPCs of the global group ask for the same.
pub const GLOBAL_ACTION: &str = "GlobalAction";
/// DRPC of a global group: nothing of its own keeps it from the action that it asks for.
pub const READY_TO_MOVE: &str = "ReadyToMove";
/// DRPC: an action is past its deadline. It goes on.
pub const STALLED: &str = "Stalled";
/// DRPC: True while the storage copies data that protection or an action waits for. That counts as progress.
pub const SYNCING: &str = "Syncing";
/// DRPC: its relocation has failed, and the application returns to the source. Absent after an edit of the spec.
pub const ROLLED_BACK: &str = "RolledBack";
/// DRPC: True if its last action was called off before it placed the application on the other cluster, else absent.
pub const CANCELLED: &str = "Cancelled";
/// DRPC: True if its last action placed the application with the annotation `accept-data-loss`, else absent.
pub const DATA_LOSS_ACCEPTED: &str = "DataLossAccepted";
/// DRPC: True if the last failover went without PVCs that had no replica, else absent.
pub const PVCS_LEFT_OUT: &str = "PVCsLeftOut";
/// DRPC, primary VRG: True while the data of PVCs that were deleted or deselected is kept, else absent.
pub const REMOVED_PVCS_KEPT: &str = "RemovedPVCsKept";
/// DRPC, VRG: False while the resync of a former primary waits for a snapshot, True while such a snapshot exists, else absent.
pub const UNREPLICATED_DATA_SAVED: &str = "UnreplicatedDataSaved";
/// DRPC: True while its failover waits for the annotation `accept-data-loss`, else absent. Also the reason of
/// [`UNREPLICATED_DATA_SAVED`] when there is no snapshot, and the user can consent to a resync without one.
pub const CONSENT_NEEDED: &str = "ConsentNeeded";
/// DRPC: True while the application also runs on the cluster that it has failed over from, and Unknown if a
/// cluster has become unreachable since. Else absent.
pub const RUNS_ON_BOTH_SITES: &str = "RunsOnBothSites";
/// DRPC: True if its VRGs or its Recipe are outside its own and its protected namespaces, else absent.
pub const REACHES_OTHER_NAMESPACE: &str = "ReachesOtherNamespace";
/// DRPC, VRG: fields are set that have no effect.
pub const UNSUPPORTED: &str = "Unsupported";

/// VRG and its PVCs: the volumes are in the desired state.
pub const DATA_READY: &str = "DataReady";
/// VRG and its PVCs: the other side has all data.
pub const DATA_PROTECTED: &str = "DataProtected";
/// VRG: PVs and PVCs are restored.
pub const CLUSTER_DATA_READY: &str = "ClusterDataReady";
/// VRG: PVs and PVCs are in every store.
pub const CLUSTER_DATA_PROTECTED: &str = "ClusterDataProtected";
/// VRG: the resources of kubeObjectProtection are restored.
pub const KUBE_OBJECTS_READY: &str = "KubeObjectsReady";
/// VRG: no PVC is left on a secondary.
pub const NO_CLUSTER_DATA_CONFLICT: &str = "NoClusterDataConflict";
/// Primary VRG: False while a relocation must not stop its application, else absent.
pub const FINAL_SYNC_PREPARED: &str = "FinalSyncPrepared";
/// Secondary VRG: True while a relocation has removed its application and the storage sends the last writes, else absent.
pub const FINAL_SYNC_RUNNING: &str = "FinalSyncRunning";
/// Secondary VRG: True while pods run on the PVCs that a failover has left behind, else absent.
pub const STILL_RUNNING: &str = "StillRunning";
/// VRG: workloads are removed by Ramen. Always Unused.
pub const AUTO_CLEANUP: &str = "AutoCleanup";
/// VRG: a field of its Recipe has no effect. Present only while False.
pub const RECIPE_SUPPORTED: &str = "RecipeSupported";
/// VRG: the hooks of the last workflow succeeded.
pub const HOOKS_READY: &str = "HooksReady";
/// VRG: all VRGs of the global group on this cluster want the same state.
pub const GLOBAL_STATE: &str = "GlobalState";
/// VRG: its PVCs let the shared VolumeGroupReplication become secondary.
pub const GLOBAL_SECONDARY: &str = "GlobalSecondary";
/// VRG that is being deleted: all VRGs of the global group on this cluster are.
pub const GLOBAL_DELETION: &str = "GlobalDeletion";
/// VRG: PVCs match its selector that never belonged to it. They are left alone. Absent while there are none.
pub const FOREIGN_PVCS: &str = "ForeignPVCs";
/// Primary VRG: True while a failover waits only for PVCs that have no replica, else absent.
pub const REPLICAS_MISSING: &str = "ReplicasMissing";
/// Primary VRG: True if it has retained what VolSync had received of the PVCs that its failover left out, else absent.
pub const REPLICAS_RETAINED: &str = "ReplicasRetained";
/// VRG: the volumes' handles on the other cluster are known. Absent if the storage reports none.
pub const DESTINATION_INFO_AVAILABLE: &str = "DestinationInfoAvailable";
/// VRG: False while a read or a write of its operator fails, else absent.
pub const RECONCILED: &str = "Reconciled";
/// Reason of both conditions of a VRG's PVC that no storage replicates.
pub const NOT_REPLICATED: &str = "NotReplicated";
/// DRPC, VRG: False if the application would lack something on the standby, Unknown if it may, else absent.
pub const RECOVERABLE: &str = "Recoverable";
/// Reason of a DRPC's `Recoverable=False`: a PVC on Ceph RBD needs a second sync. `Protected` does not repeat it.
pub const SYNCED_ONCE: &str = "SyncedOnce";
/// Secondary VRG: False while it can read none of its S3 stores, else absent.
pub const STANDBY_READY: &str = "StandbyReady";
/// VRG: as primary it has a recent capture of kubeObjectProtection; as secondary it could restore one.
pub const KUBE_OBJECTS_PROTECTED: &str = "KubeObjectsProtected";
/// VRG: False while VolSync cannot send or receive a PVC on this cluster, else absent.
pub const VOLSYNC_READY: &str = "VolSyncReady";
