//! The CustomResourceDefinitions of Testudo. They are installed on the hub alone.
//!
//! A new field in a released struct would break the programs that construct it. So the fields that a spec gains are in a
//! struct of their own, such as [`OperationSettingsSpec`], and join the kind's schema here.

use farshore_common::crds::{finished, with_fields, with_status_fields};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, ValidationRule,
};
use kube::CustomResourceExt;

use crate::cluster_settings::ClusterSettingsSpec;
use crate::hold_settings::HoldSettingsSpec;
use crate::instance_settings::InstanceSettingsSpec;
use crate::operation_settings::OperationSettingsSpec;
use crate::points::{PointRequestSpec, PointsSpec, PointsStatus, RESTORE};
use crate::snapshots::SnapshotSettingsSpec;
use crate::upstream_fields::{
    BackupTemplateFields, RestoreTemplateFields, RuntimeSectionNames, WithTemplate,
};

/// Every CRD of Testudo.
pub fn all() -> Vec<CustomResourceDefinition> {
    let instance = with_fields::<SnapshotSettingsSpec>(super::DisasterInstance::crd());
    let instance = with_status_fields::<PointsStatus>(with_fields::<PointsSpec>(instance));
    finished(vec![
        with_fields::<ClusterSettingsSpec>(super::Cluster::crd()),
        super::StorageRepository::crd(),
        super::DisasterConfig::crd(),
        super::DisasterPolicy::crd(),
        with_fields::<HoldSettingsSpec>(with_fields::<InstanceSettingsSpec>(instance)),
        super::DataSync::crd(),
        super::ResourceSync::crd(),
        with_fields::<WithTemplate<BackupTemplateFields>>(super::AppBackup::crd()),
        with_fields::<WithTemplate<RestoreTemplateFields>>(super::AppRestore::crd()),
        with_point(with_fields::<OperationSettingsSpec>(
            super::DisasterOperation::crd(),
        )),
        with_point(super::DisasterDrill::crd()),
        super::DisasterGroup::crd(),
        super::BackupRestoreStatistics::crd(),
        with_fields::<RuntimeSectionNames>(super::OperatorRuntimeConfig::crd()),
        super::legacy::BackupPolicy::crd(),
        super::legacy::DisasterBackup::crd(),
        super::legacy::DisasterJob::crd(),
    ])
}

const POINT_RULES: [(&str, &str); 2] = [
    (
        "!has(self.point) || has(self.instanceName)",
        "spec.point needs spec.instanceName: a group has no recovery points",
    ),
    (
        "has(self.point) ? has(oldSelf.point) && self.point == oldSelf.point : !has(oldSelf.point)",
        "spec.point is immutable: create another object",
    ),
];
const RESTORE_RULES: [(&str, &str); 2] = [
    (
        "self.operationType == 'drill' || (self.operationType == 'restore') == has(self.point)",
        "spec.point is required for operationType restore, and otherwise allowed only for drill",
    ),
    (
        "!has(self.point) || !has(self.lossless) || !self.lossless",
        "spec.lossless cannot be combined with spec.point",
    ),
];

/// Adds `spec.point` with its rules, and to an operation the type `restore`.
fn with_point(crd: CustomResourceDefinition) -> CustomResourceDefinition {
    let mut crd = with_fields::<PointRequestSpec>(crd);
    let specs = crd.spec.versions.iter_mut().filter_map(|version| {
        let root = version.schema.as_mut()?.open_api_v3_schema.as_mut()?;
        root.properties.as_mut()?.get_mut("spec")
    });
    for spec in specs {
        let mut rules = POINT_RULES.to_vec();
        if let Some(field) = spec
            .properties
            .as_mut()
            .and_then(|all| all.get_mut("operationType"))
        {
            field
                .enum_
                .get_or_insert_default()
                .push(JSON(RESTORE.into()));
            rules.extend(RESTORE_RULES);
        }
        let rules = rules.into_iter().map(|(rule, message)| ValidationRule {
            rule: rule.into(),
            message: Some(message.into()),
            ..ValidationRule::default()
        });
        spec.x_kubernetes_validations
            .get_or_insert_default()
            .extend(rules);
    }
    crd
}
