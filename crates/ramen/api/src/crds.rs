//! The CustomResourceDefinitions of Ramen.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

/// Those of the hub.
pub fn hub() -> Vec<CustomResourceDefinition> {
    farshore_common::crds::finished(vec![
        super::DRPolicy::crd(),
        super::DRCluster::crd(),
        super::DRPlacementControl::crd(),
        super::DRGlobalGroup::crd(),
    ])
}

/// Those of a workload cluster.
pub fn cluster() -> Vec<CustomResourceDefinition> {
    farshore_common::crds::finished(vec![
        super::DRClusterConfig::crd(),
        super::VolumeReplicationGroup::crd(),
        super::ProtectedVolumeReplicationGroupList::crd(),
        super::MaintenanceMode::crd(),
        super::volsync::ReplicationGroupSource::crd(),
        super::volsync::ReplicationGroupDestination::crd(),
    ])
}
