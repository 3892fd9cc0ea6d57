//! The fields that a DisasterOperation's spec has gained since release 0.1.0. See [`crate::extension`] for why they are apart.

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use serde::{Deserialize, Serialize};

use crate::DisasterOperation;

/// A DisasterOperation, read for these fields alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DisasterOperation)]
pub struct OperationSettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: OperationSettingsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OperationSettingsSpec {
    /// Makes a failover sync once more after the source has stopped, so that no write is lost. The application is down for
    /// that sync: see the instance's condition `ExpectedDowntime`. With `force`, the failover continues if that sync cannot
    /// be made.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lossless: bool,
}
