//! The CustomResourceDefinitions of Testudo. They are installed on the hub alone.

use std::sync::LazyLock;

use farshore_common::crds::finished;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

/// Every CRD of Testudo.
pub fn all() -> Vec<CustomResourceDefinition> {
    // A copy costs far less than deriving the schemas, and a lab starts many operators in one process.
    static ALL: LazyLock<Vec<CustomResourceDefinition>> = LazyLock::new(derive);
    ALL.clone()
}

fn derive() -> Vec<CustomResourceDefinition> {
    finished(
        "testudo",
        vec![
            super::Cluster::crd(),
            super::StorageRepository::crd(),
            super::DisasterConfig::crd(),
            super::DisasterPolicy::crd(),
            super::DisasterInstance::crd(),
            super::DataSync::crd(),
            super::ResourceSync::crd(),
            super::AppBackup::crd(),
            super::AppRestore::crd(),
            super::DisasterOperation::crd(),
            super::DisasterDrill::crd(),
            super::DisasterGroup::crd(),
            super::BackupRestoreStatistics::crd(),
            super::OperatorRuntimeConfig::crd(),
            super::legacy::BackupPolicy::crd(),
            super::legacy::DisasterBackup::crd(),
            super::legacy::DisasterJob::crd(),
        ],
    )
}
