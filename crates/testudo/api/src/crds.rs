//! The CustomResourceDefinitions of Testudo. They are installed on the hub alone.
//!
//! A new field in a released struct would break the programs that construct it. So the fields that a spec gains are in a
//! struct of their own, such as [`OperationSettingsSpec`], and join the kind's schema here.

use farshore_common::crds::{finished, with_fields};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

use crate::cluster_settings::ClusterSettingsSpec;
use crate::hold_settings::HoldSettingsSpec;
use crate::instance_settings::InstanceSettingsSpec;
use crate::operation_settings::OperationSettingsSpec;
use crate::snapshots::SnapshotSettingsSpec;
use crate::upstream_fields::{
    BackupTemplateFields, RestoreTemplateFields, RuntimeSectionNames, WithTemplate,
};

/// Every CRD of Testudo.
pub fn all() -> Vec<CustomResourceDefinition> {
    finished(vec![
        with_fields::<ClusterSettingsSpec>(super::Cluster::crd()),
        super::StorageRepository::crd(),
        super::DisasterConfig::crd(),
        super::DisasterPolicy::crd(),
        with_fields::<HoldSettingsSpec>(with_fields::<InstanceSettingsSpec>(with_fields::<
            SnapshotSettingsSpec,
        >(
            super::DisasterInstance::crd(),
        ))),
        super::DataSync::crd(),
        super::ResourceSync::crd(),
        with_fields::<WithTemplate<BackupTemplateFields>>(super::AppBackup::crd()),
        with_fields::<WithTemplate<RestoreTemplateFields>>(super::AppRestore::crd()),
        with_fields::<OperationSettingsSpec>(super::DisasterOperation::crd()),
        super::DisasterDrill::crd(),
        super::DisasterGroup::crd(),
        super::BackupRestoreStatistics::crd(),
        with_fields::<RuntimeSectionNames>(super::OperatorRuntimeConfig::crd()),
        super::legacy::BackupPolicy::crd(),
        super::legacy::DisasterBackup::crd(),
        super::legacy::DisasterJob::crd(),
    ])
}
