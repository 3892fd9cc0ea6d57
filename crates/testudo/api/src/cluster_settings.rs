//! The fields that a Cluster's spec has gained since release 0.1.0. See [`crate::extension`] for why they are apart.

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use serde::{Deserialize, Serialize};

use crate::{Cluster, velero};

/// A Cluster, read for these fields alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = Cluster)]
pub struct ClusterSettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: ClusterSettingsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterSettingsSpec {
    /// The namespace in which Velero runs, such as `openshift-adp` with OADP. Default `velero`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 63),
        regex(pattern = r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$")
    )]
    pub velero_namespace: Option<String>,
}

impl ClusterSettingsSpec {
    /// Velero's namespace, with its default.
    pub fn velero_namespace(&self) -> &str {
        let set = self.velero_namespace.as_deref();
        set.filter(|name| !name.is_empty())
            .unwrap_or(velero::NAMESPACE)
    }
}
