//! StorageRepository: the bucket through which backups travel.

use farshore_common::LocalRef;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A bucket of an S3-compatible object store. Each cluster writes below its own name.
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
    /// The product, for people: S3, MinIO. The protocol is always S3.
    pub storage_type: String,
    /// URL of the object store, with http:// or https://.
    #[schemars(length(min = 1, max = 253))]
    pub endpoint: String,
    /// Region for signatures; `us-east-1` where the store has none.
    #[schemars(length(min = 1, max = 253))]
    pub region: String,
    /// The bucket. It is created if it is missing at first.
    #[schemars(length(min = 1, max = 253))]
    pub bucket: String,
    /// Secret in the same namespace with the keys `accessKey` and `secretKey`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential_secret_ref: Option<LocalRef>,
    /// Readable by whoever may read this object. Prefer credentialSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    /// Readable by whoever may read this object. Prefer credentialSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<String>,
    /// Where the bucket stands in a URL; PathStyle when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addressing_style: Option<AddressingStyle>,
    /// Secret in the same namespace whose key `ca.crt` holds the store's certificate authority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<LocalRef>,
    /// Checksum that Velero sends with uploads. Set it to "" for a store that refuses Velero's default, CRC32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum_algorithm: Option<String>,
    /// Size above which the condition QuotaExceeded appears. Nothing is refused for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<i64>,
}

string_enum! {
    /// Where the bucket stands in a URL.
    pub enum AddressingStyle { PathStyle = "PathStyle", VirtualHostedStyle = "VirtualHostedStyle" }
}

/// What the operator found when it asked the store.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageRepositoryStatus {
    /// Whether the bucket can be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<StoragePhase>,
    /// Available or ValidationFailed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What is wrong, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Size of the bucket, counted every ten minutes; absent above 100,000 objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_space_bytes: Option<i64>,
    /// Backups in the bucket, counted likewise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_backup_count: Option<i64>,
    /// When a probe last found something new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_check_time: Option<Time>,
    /// When it last became Available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_timestamp: Option<Time>,
    /// The generation that was probed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, and QuotaExceeded while it is so.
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
