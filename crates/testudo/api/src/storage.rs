//! StorageRepository: the bucket that holds the backups.

use farshore_common::LocalRef;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Annotation with the `<endpoint>/<bucket>` that was last read. Set it to a new one to leave the restore points behind.
pub const ADDRESS: &str = "testudo.softcdata.com/bucket-address";

/// A bucket of an S3-compatible object store. Each cluster writes under a prefix with its name.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "StorageRepository",
    plural = "storagerepositories",
    namespaced,
    status = "StorageRepositoryStatus",
    derive = "PartialEq",
    printcolumn(name = "Status", type_ = "string", json_path = ".status.status"),
    printcolumn(name = "Bucket", type_ = "string", json_path = ".spec.bucket"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.credentialSecretRef) || (has(self.accessKey) && has(self.secretKey))", "set credentialSecretRef.name to a Secret with the keys accessKey and secretKey"))]
pub struct StorageRepositorySpec {
    /// The product, such as S3 or MinIO. Informational: the protocol is always S3.
    pub storage_type: String,
    /// URL of the object store, with http:// or https://.
    #[schemars(length(min = 1, max = 253))]
    pub endpoint: String,
    /// Region for request signatures. Use `us-east-1` if the store has none.
    #[schemars(length(min = 1, max = 253))]
    pub region: String,
    /// The bucket. It is created if it does not exist initially.
    #[schemars(length(min = 1, max = 253))]
    pub bucket: String,
    /// Secret in the same namespace with the keys `accessKey` and `secretKey`.
    pub credential_secret_ref: Option<LocalRef>,
    /// Anyone who can read this object can read the key. Prefer credentialSecretRef.
    pub access_key: Option<String>,
    /// Anyone who can read this object can read the key. Prefer credentialSecretRef.
    pub secret_key: Option<String>,
    /// Whether the bucket is part of the URL's path or host name. Default PathStyle.
    pub addressing_style: Option<AddressingStyle>,
    /// Secret in the same namespace with the store's CA, or its self-signed certificate, in the key `ca.crt`.
    #[serde(default, deserialize_with = "crate::reference::named")]
    #[schemars(schema_with = "crate::reference::schema")]
    pub ca_secret_ref: Option<LocalRef>,
    /// Checksum that Velero sends with uploads. Set it to "" if the store rejects Velero's default, CRC32.
    pub checksum_algorithm: Option<String>,
    /// Lets an instance begin its backups although an endpoint is http://. The network can then read the application's
    /// Secrets, and change what the standby restores.
    #[serde(
        rename = "allowPlainHTTP",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub allow_plain_http: bool,
    /// Lets an instance begin its backups although Velero has its publicly known repository password, or that cannot be
    /// checked. Whoever can read the bucket can then read the volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_public_password: bool,
    /// Size above which the condition QuotaExceeded is set. The quota is not enforced.
    pub quota_bytes: Option<i64>,
}

string_enum! {
    /// Whether the bucket is part of the URL's path or host name.
    pub enum AddressingStyle { PathStyle = "PathStyle", VirtualHostedStyle = "VirtualHostedStyle" }
}

/// Result of the last probe of the store.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageRepositoryStatus {
    /// Whether the bucket can be read.
    pub status: Option<StoragePhase>,
    /// Available, ValidationFailed or RestorePointsMissing.
    pub reason: Option<String>,
    /// What is wrong, and how to fix it.
    pub message: Option<String>,
    /// Size of the bucket, counted every ten minutes; absent above 100,000 objects.
    pub used_space_bytes: Option<i64>,
    /// Number of backups in the bucket, counted together with its size.
    pub total_backup_count: Option<i64>,
    /// When a probe last changed this status.
    pub last_check_time: Option<Time>,
    /// When the repository last became Available.
    pub ready_timestamp: Option<Time>,
    /// The generation that was probed.
    pub observed_generation: Option<i64>,
    /// Ready, and QuotaExceeded while the quota is exceeded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

string_enum! {
    /// State of a StorageRepository.
    pub enum StoragePhase { Available = "Available", Unavailable = "Unavailable", Deleting = "Deleting" }
}

impl StorageRepository {
    /// Whether the last probe could read the bucket.
    pub fn is_available(&self) -> bool {
        self.status.as_ref().and_then(|s| s.status) == Some(StoragePhase::Available)
    }
}
