//! RamenConfig: YAML in a ConfigMap of the operator's namespace. Keys that have no effect here are passed over.

use serde::Deserialize;

use super::upstream_fields;

/// The hub's ConfigMap.
pub const HUB: &str = "ramen-hub-operator-config";
/// A workload cluster's ConfigMap.
pub const CLUSTER: &str = "ramen-dr-cluster-operator-config";
/// The key in either.
pub const KEY: &str = "ramen_manager_config.yaml";

/// Settings of one operator.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RamenConfig {
    /// The object stores.
    #[serde(deserialize_with = "upstream_fields::or_default")]
    pub s3_store_profiles: Vec<S3Profile>,
    /// Whether a PVC that is deleted or no longer selected leaves protection while its VRG stays.
    #[serde(deserialize_with = "upstream_fields::or_default")]
    pub volume_unprotection_enabled: bool,
    /// The only namespace whose DRPCs and VRGs may protect other namespaces. Empty: there is none.
    #[serde(deserialize_with = "upstream_fields::or_default")]
    pub ramen_ops_namespace: String,
}

/// One bucket.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct S3Profile {
    /// What DRClusters and VRGs call it.
    pub s3_profile_name: String,
    /// Name of the bucket.
    #[serde(deserialize_with = "upstream_fields::or_default")]
    pub s3_bucket: String,
    /// URL of the store.
    #[serde(deserialize_with = "upstream_fields::or_default")]
    pub s3_compatible_endpoint: String,
    /// Region that requests are signed for.
    #[serde(deserialize_with = "upstream_fields::or_default")]
    pub s3_region: String,
    /// Secret in the operator's namespace with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[serde(deserialize_with = "upstream_fields::reference")]
    pub s3_secret_ref: farshore_common::LocalRef,
    /// PEM of the store's certificate authority, in base64.
    pub ca_certificates: Option<String>,
}

impl RamenConfig {
    /// The S3 profile of this name.
    pub fn profile(&self, name: &str) -> Option<&S3Profile> {
        let mut all = self.s3_store_profiles.iter();
        all.find(|profile| profile.s3_profile_name == name)
    }
}
