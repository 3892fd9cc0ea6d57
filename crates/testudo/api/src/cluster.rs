//! Cluster: a workload cluster that the operator may use.

use farshore_common::LocalRef;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Registers a workload cluster on which Velero is installed.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "Cluster",
    plural = "clusters",
    shortname = "cluster",
    status = "ClusterStatus",
    derive = "PartialEq",
    printcolumn(name = "Status", type_ = "string", json_path = ".status.status"),
    printcolumn(name = "Velero", type_ = "string", json_path = ".status.veleroVersion"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.k8sVersion"),
    printcolumn(name = "Endpoint", type_ = "string", json_path = ".status.endpoint"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.kubeConfigSecretRef) || has(self.kubeConfig) || (has(self.token) && has(self.endpoint))", "set kubeConfigSecretRef.name to a Secret in the operator's namespace that holds the cluster's kubeconfig"))]
pub struct ClusterSpec {
    /// Secret in the operator's namespace with a self-contained kubeconfig.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_config_secret_ref: Option<KubeConfigSecretRef>,
    /// The kubeconfig in base64, readable by whoever may read Clusters. Prefer kubeConfigSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_config: Option<String>,
    /// A bearer token, used with endpoint when there is no kubeconfig. Prefer kubeConfigSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// URL of the API server. The operator's system must trust its certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Without effect: images are rewritten by an instance's restorePolicy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_sources: Vec<ImageSource>,
    /// How this cluster reaches images and the object store. The operator does not install Velero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub velero_install: Option<VeleroInstall>,
}

/// Where a kubeconfig is kept.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeConfigSecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Its key; `kubeconfig` when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// A named registry.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImageSource {
    /// Its name.
    pub name: String,
    /// Its host and path.
    pub registry: String,
}

/// How a cluster reaches images and the object store.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VeleroInstall {
    /// Without effect: the image of trafficless pods is set in the DataSync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_registry: Option<String>,
    /// Without effect: trafficless pods keep the pull secrets of the application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_credential_secret_ref: Option<LocalRef>,
    /// URL of the object store as this cluster reaches it, in place of the StorageRepository's endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bsl_endpoint: Option<String>,
}

/// What the last probe found. What it could not ask stays as it was.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// Whether backups and restores can run there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<ClusterPhase>,
    /// Why not, in CamelCase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Why not, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// URL of the API server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Version of Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub k8s_version: Option<String>,
    /// Version of Velero's server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub velero_version: Option<String>,
    /// The image whose version that is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub velero_image: Option<String>,
    /// UID of the namespace kube-system, which tells clusters apart.
    #[serde(
        rename = "clusterUID",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub cluster_uid: Option<String>,
    /// When the kubeconfig was last found to open another cluster than before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_time: Option<Time>,
    /// Number of nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_count: Option<i64>,
    /// Number of namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace_count: Option<i64>,
    /// When the credential expires, if it is a JSON Web Token that says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_expiration: Option<Time>,
    /// When a probe last found something new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_check_time: Option<Time>,
    /// Since when it is Ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_timestamp: Option<Time>,
    /// The generation that was probed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, and warnings while they apply: VeleroVersionUntested, TokenExpiring, NodeAgentDegraded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

string_enum! {
    /// State of a Cluster.
    pub enum ClusterPhase { Pending = "Pending", Ready = "Ready", NotReady = "NotReady", Deleting = "Deleting" }
}

impl Cluster {
    /// Whether the last probe found it and its Velero working.
    pub fn is_ready(&self) -> bool {
        self.status.as_ref().and_then(|s| s.status) == Some(ClusterPhase::Ready)
    }
}
