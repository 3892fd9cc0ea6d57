//! The CustomResourceDefinitions of Testudo. They are installed on the hub alone.

use farshore_common::crds::{extended, finished, with_fields};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, ValidationRule,
};
use kube::CustomResourceExt;

use crate::points::RESTORE;
use crate::upstream_fields::RuntimeSectionNames;

/// Every CRD of Testudo.
pub fn all() -> Vec<CustomResourceDefinition> {
    finished(vec![
        extended::<super::Cluster>(),
        super::StorageRepository::crd(),
        super::DisasterConfig::crd(),
        super::DisasterPolicy::crd(),
        extended::<super::DisasterInstance>(),
        extended::<super::DataSync>(),
        extended::<super::ResourceSync>(),
        extended::<super::AppBackup>(),
        extended::<super::AppRestore>(),
        with_point_rules(extended::<super::DisasterOperation>()),
        with_point_rules(extended::<super::DisasterDrill>()),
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

/// Adds the rules of `spec.point`, and to an operation the type `restore`.
fn with_point_rules(mut crd: CustomResourceDefinition) -> CustomResourceDefinition {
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
