//! Cluster: a workload cluster that the operator may use.

use std::collections::BTreeMap;

use farshore_common::LocalRef;
use farshore_common::text::given;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// Condition of a Cluster with `veleroInstall`: whether the operator installs and upgrades its Velero.
pub const VELERO_MANAGED: &str = "VeleroManaged";
/// Condition of a Cluster, only while its credential lacks or may lack something that `charts/testudo-access.yaml` grants.
pub const PERMISSIONS_COMPLETE: &str = "PermissionsComplete";
/// Condition of a Cluster, only while it lacks a class that its `spec.site` names.
pub const CLASSES_MISSING: &str = "ClassesMissing";

/// Registers a workload cluster.
#[serde_with::skip_serializing_none]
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
    pub kube_config_secret_ref: Option<KubeConfigSecretRef>,
    /// The kubeconfig in base64. Anyone who can read Clusters can read it. Prefer kubeConfigSecretRef.
    pub kube_config: Option<String>,
    /// A bearer token, used with endpoint when there is no kubeconfig. Prefer kubeConfigSecretRef.
    pub token: Option<String>,
    /// URL of the API server. The operator's system trust store must include its CA.
    pub endpoint: Option<String>,
    /// The classes and registries of this cluster, where they differ from the others'.
    pub site: Option<Site>,
    /// Has no effect. To rewrite images, use site.registries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_sources: Vec<ImageSource>,
    /// Has the operator install and upgrade Velero, unless the cluster has one of its own. May be empty.
    pub velero_install: Option<VeleroInstall>,
    /// The namespace in which Velero runs, such as `openshift-adp` with OADP. Default `velero`.
    #[schemars(
        length(max = 63),
        regex(pattern = r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$")
    )]
    pub velero_namespace: Option<String>,
}

impl ClusterSpec {
    /// Velero's namespace, with its default.
    pub fn velero_namespace(&self) -> &str {
        given(&self.velero_namespace).unwrap_or(crate::velero::NAMESPACE)
    }
}

/// What a cluster calls the things that differ between sites. You choose the keys. Values with the same key on two Clusters
/// replace each other, in both directions.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Site {
    /// Its StorageClasses, such as `{fast: gp3}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "classes_schema")]
    pub storage_classes: BTreeMap<String, String>,
    /// Its IngressClasses, such as `{public: nginx}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "classes_schema")]
    pub ingress_classes: BTreeMap<String, String>,
    /// The prefixes of its images, such as `{apps: registry.east.example/shop}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "registries_schema")]
    pub registries: BTreeMap<String, String>,
    /// An image with the BusyBox tools, for Testudo's own pods on this cluster. Default `docker.io/library/busybox:1.36`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub helper_image: Option<String>,
}

fn classes_schema(_: &mut SchemaGenerator) -> Schema {
    distinct_values(r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$")
}

fn registries_schema(_: &mut SchemaGenerator) -> Schema {
    distinct_values(r"^[a-zA-Z0-9][-a-zA-Z0-9._:]*(/[-a-z0-9._]+)*$")
}

fn distinct_values(pattern: &str) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {"type": "string", "maxLength": 253, "pattern": pattern},
        "x-kubernetes-validations": [{
            "rule": "self.all(a, self.exists_one(b, self[a] == self[b]))",
            "message": "each value may have only one key, or a restore from this cluster could not choose between them",
        }],
    })
}

/// Reference to a kubeconfig in a Secret.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeConfigSecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret. Default `kubeconfig`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// A named registry.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImageSource {
    /// Name of the registry.
    pub name: String,
    /// Host and path of the registry.
    pub registry: String,
}

/// How a cluster reaches Velero's images and the object store.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VeleroInstall {
    /// Replaces `docker.io/velero` in the images of Velero and its AWS plugin. Testudo's own pods use site.helperImage.
    pub image_registry: Option<String>,
    /// Secret of the type kubernetes.io/dockerconfigjson in the operator's namespace, with which Velero's pods pull those images.
    #[serde(default, deserialize_with = "crate::reference::named")]
    #[schemars(schema_with = "crate::reference::schema")]
    pub registry_credential_secret_ref: Option<LocalRef>,
    /// URL of the object store as seen from this cluster. Overrides the StorageRepository's endpoint.
    pub bsl_endpoint: Option<String>,
}

impl VeleroInstall {
    /// Name of the Secret with the registry's credential, if there is one.
    pub fn pull_secret(&self) -> Option<&str> {
        let name = self.registry_credential_secret_ref.as_ref()?.name.trim();
        (!name.is_empty()).then_some(name)
    }
}

/// Result of the last probe. Fields that it could not read keep their previous values.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// Whether backups and restores can run on the cluster.
    pub status: Option<ClusterPhase>,
    /// Why the cluster is not Ready, in CamelCase.
    pub reason: Option<String>,
    /// Why the cluster is not Ready, and how to fix it.
    pub message: Option<String>,
    /// URL of the API server.
    pub endpoint: Option<String>,
    /// Version of Kubernetes.
    pub k8s_version: Option<String>,
    /// Version of Velero's server.
    pub velero_version: Option<String>,
    /// The Velero image that reported this version.
    pub velero_image: Option<String>,
    /// UID of the namespace kube-system, which identifies the cluster.
    #[serde(rename = "clusterUID")]
    pub cluster_uid: Option<String>,
    /// When the kubeconfig was last found to point to a different cluster.
    pub replaced_time: Option<Time>,
    /// Number of nodes.
    pub node_count: Option<i64>,
    /// Number of namespaces.
    pub namespace_count: Option<i64>,
    /// When the credential expires, if it is a JSON Web Token with an expiry or a client certificate.
    pub token_expiration: Option<Time>,
    /// When a probe last changed this status.
    pub last_check_time: Option<Time>,
    /// When the cluster last became Ready.
    pub ready_timestamp: Option<Time>,
    /// The generation that was probed.
    pub observed_generation: Option<i64>,
    /// Ready, Copied, VeleroManaged, and warnings while they apply: VeleroVersionLimited, VeleroVersionUntested, TokenExpiring, NodeAgentDegraded, ClassesMissing, PermissionsComplete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Whether spec.veleroInstall was set without effect. Nothing is installed until you remove that field and set it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub velero_install_ignored: bool,
    /// The instances that were deleted while the cluster was unreachable, so that its PVCs still have their marks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stale_marks: Vec<String>,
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
