//! The kinds that Ramen's operators handle as JSON.

pub use farshore_common::kind::*;
use farshore_common::kinds;

kinds! {
    DR_CLUSTER = "ramendr.openshift.io/v1alpha1" "DRCluster" "drclusters";
    DR_POLICY = "ramendr.openshift.io/v1alpha1" "DRPolicy" "drpolicies";
    DRPC = "ramendr.openshift.io/v1alpha1" "DRPlacementControl" "drplacementcontrols";
    VRG = "ramendr.openshift.io/v1alpha1" "VolumeReplicationGroup" "volumereplicationgroups";
    VRG_TEST = "ramendr.openshift.io/v1alpha1" "VolumeReplicationGroupTest" "volumereplicationgrouptests";
    DR_CLUSTER_CONFIG = "ramendr.openshift.io/v1alpha1" "DRClusterConfig" "drclusterconfigs";
    RECIPE = "ramendr.openshift.io/v1alpha1" "Recipe" "recipes";
    REPLICA_SET = "apps/v1" "ReplicaSet" "replicasets";
    MAINTENANCE_MODE = "ramendr.openshift.io/v1alpha1" "MaintenanceMode" "maintenancemodes";
    VR = "replication.storage.openshift.io/v1alpha1" "VolumeReplication" "volumereplications";
    VR_CLASS = "replication.storage.openshift.io/v1alpha1" "VolumeReplicationClass" "volumereplicationclasses";
    VGR = "replication.storage.openshift.io/v1alpha1" "VolumeGroupReplication" "volumegroupreplications";
    VGR_CLASS = "replication.storage.openshift.io/v1alpha1" "VolumeGroupReplicationClass" "volumegroupreplicationclasses";
    VGR_CONTENT = "replication.storage.openshift.io/v1alpha1" "VolumeGroupReplicationContent" "volumegroupreplicationcontents";
    NETWORK_FENCE = "csiaddons.openshift.io/v1alpha1" "NetworkFence" "networkfences";
    FENCE_CLASS = "csiaddons.openshift.io/v1alpha1" "NetworkFenceClass" "networkfenceclasses";
    CSI_ADDONS_NODE = "csiaddons.openshift.io/v1alpha1" "CSIAddonsNode" "csiaddonsnodes";
    SNAPSHOT_CLASS = "snapshot.storage.k8s.io/v1" "VolumeSnapshotClass" "volumesnapshotclasses";
    GROUP_SNAPSHOT_CLASS = "groupsnapshot.storage.k8s.io/v1beta1" "VolumeGroupSnapshotClass" "volumegroupsnapshotclasses";
    REPLICATION_SOURCE = "volsync.backube/v1alpha1" "ReplicationSource" "replicationsources";
    REPLICATION_DESTINATION = "volsync.backube/v1alpha1" "ReplicationDestination" "replicationdestinations";
    SERVICE_EXPORT = "multicluster.x-k8s.io/v1alpha1" "ServiceExport" "serviceexports";
    MANAGED_CLUSTER = "cluster.open-cluster-management.io/v1" "ManagedCluster" "managedclusters";
    MANIFEST_WORK = "work.open-cluster-management.io/v1" "ManifestWork" "manifestworks";
    VIEW = "view.open-cluster-management.io/v1beta1" "ManagedClusterView" "managedclusterviews";
    PLACEMENT = "cluster.open-cluster-management.io/v1beta1" "Placement" "placements";
    PLACEMENT_DECISION = "cluster.open-cluster-management.io/v1beta1" "PlacementDecision" "placementdecisions";
    PLACEMENT_RULE = "apps.open-cluster-management.io/v1" "PlacementRule" "placementrules";
    SELF_RULES_REVIEW = "authorization.k8s.io/v1" "SelfSubjectRulesReview" "selfsubjectrulesreviews";
    APPLICATION_SET = "argoproj.io/v1alpha1" "ApplicationSet" "applicationsets";
}
