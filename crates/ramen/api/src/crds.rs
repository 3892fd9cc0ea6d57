//! The CustomResourceDefinitions of Ramen.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

/// Those of the hub.
pub fn hub() -> Vec<CustomResourceDefinition> {
    finished(vec![
        super::DRPolicy::crd(),
        super::DRCluster::crd(),
        super::DRPlacementControl::crd(),
        super::DRGlobalGroup::crd(),
        super::DRTest::crd(),
    ])
}

/// Those of a workload cluster.
pub fn cluster() -> Vec<CustomResourceDefinition> {
    finished(vec![
        super::DRClusterConfig::crd(),
        super::VolumeReplicationGroup::crd(),
        super::ProtectedVolumeReplicationGroupList::crd(),
        super::test::VolumeReplicationGroupTest::crd(),
        super::MaintenanceMode::crd(),
        super::recipe::Recipe::crd(),
        super::volsync::ReplicationGroupSource::crd(),
        super::volsync::ReplicationGroupDestination::crd(),
    ])
}

/// As in RamenDR's CRDs, `spec` is optional. The operators report an object without one, and do not reconcile it.
fn finished(mut all: Vec<CustomResourceDefinition>) -> Vec<CustomResourceDefinition> {
    let versions = all.iter_mut().flat_map(|crd| &mut crd.spec.versions);
    for root in versions.filter_map(|version| version.schema.as_mut()?.open_api_v3_schema.as_mut())
    {
        root.required = None;
    }
    farshore_common::crds::finished("ramen", all)
}
