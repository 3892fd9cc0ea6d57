//! DisasterConfig: a pair of clusters and the bucket between them.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pairs two Clusters through a StorageRepository. Each DisasterInstance records which of them is its primary.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterConfig",
    plural = "disasterconfigs",
    shortname = "dc",
    status = "DisasterConfigStatus",
    derive = "PartialEq",
    printcolumn(
        name = "SourceCluster",
        type_ = "string",
        json_path = ".spec.sourceCluster"
    ),
    printcolumn(
        name = "TargetCluster",
        type_ = "string",
        json_path = ".spec.targetCluster"
    ),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.status"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.sourceCluster != self.targetCluster", "sourceCluster and targetCluster must differ"))]
#[x_kube(validation = ("self.sourceCluster == oldSelf.sourceCluster && self.targetCluster == oldSelf.targetCluster", "the clusters cannot be changed: a failover swaps their roles, and another pair needs another DisasterConfig"))]
#[x_kube(validation = ("!has(self.dataSyncType) || self.dataSyncType in ['', 'fsb']", "only fsb, Velero's file-system backup, is implemented"))]
#[x_kube(validation = ("!has(self.imageRewrite) || !self.imageRewrite.enabled", "imageRewrite is not implemented: use the action rewriteImage in the instance's restorePolicy.bulkModifierActions"))]
pub struct DisasterConfigSpec {
    /// The initial primary Cluster.
    #[schemars(length(min = 1, max = 253))]
    pub source_cluster: String,
    /// The initial standby Cluster.
    #[schemars(length(min = 1, max = 253))]
    pub target_cluster: String,
    /// The StorageRepository. Default `default`.
    #[serde(default)]
    pub storage_repository: String,
    /// Default DisasterPolicy of type DataSync for the instances.
    pub data_sync_policy: Option<String>,
    /// Default DisasterPolicy of type ResourceSync for the instances.
    pub resource_sync_policy: Option<String>,
    /// How data is copied: `fsb`.
    pub data_sync_type: Option<String>,
    /// Cannot be enabled. To rewrite images, use the instance's restorePolicy.
    pub image_rewrite: Option<ImageRewrite>,
    /// Deprecated and has no effect. Use dataSyncPolicy.
    pub data_sync_interval: Option<i64>,
    /// Deprecated and has no effect. Use resourceSyncPolicy.
    pub resources_sync_interval: Option<i64>,
    /// Deprecated and has no effect. Use resourceSyncPolicy.
    pub resources_sync_policy: Option<i64>,
}

impl DisasterConfigSpec {
    /// Name of the StorageRepository.
    pub fn repository(&self) -> &str {
        match self.storage_repository.as_str() {
            "" => "default",
            name => name,
        }
    }
}

/// Legacy image rewriting.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct ImageRewrite {
    /// Must be false.
    #[serde(default)]
    pub enabled: bool,
}

/// Whether syncs can run between the two clusters.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DisasterConfigStatus {
    /// NotReady clears when the cluster or store recovers. Error requires a configuration change.
    pub status: Option<ConfigPhase>,
    /// Why the config is not Ready, in CamelCase.
    pub reason: Option<String>,
    /// Why the config is not Ready, and how to fix it.
    pub message: Option<String>,
    /// For each cluster that was replaced by another of the same name, the time of the replacement.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replaced_clusters: BTreeMap<String, Time>,
    /// `Ready`, and `ClusterReady.<name>` for each of the two Clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

string_enum! {
    /// State of a DisasterConfig.
    pub enum ConfigPhase { Pending = "Pending", Ready = "Ready", NotReady = "NotReady", Error = "Error" }
}

impl DisasterConfig {
    /// When one of its clusters was last replaced.
    pub fn replaced(&self, cluster: &str) -> Option<&Time> {
        self.status.as_ref()?.replaced_clusters.get(cluster)
    }

    /// Whether both clusters work and can read the bucket.
    pub fn is_ready(&self) -> bool {
        self.status.as_ref().and_then(|s| s.status) == Some(ConfigPhase::Ready)
    }
}
