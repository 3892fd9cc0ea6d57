//! kubeObjectProtection: the resources of an application that is not deployed from Git.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Captures the resources of an application with Velero, and restores them after a failover or relocation.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeObjectProtection {
    /// Time between two captures, such as `10m`. 5 minutes by default.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub capture_interval: String,
    /// A Recipe on the primary cluster.
    pub recipe_ref: Option<RecipeRef>,
    /// Values for `$NAME` and `${NAME}` in the Recipe.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub recipe_parameters: BTreeMap<String, Vec<String>>,
    /// Selects the resources, unless a Recipe has groups for them. All by default.
    pub kube_object_selector: Option<LabelSelector>,
}

/// Names a Recipe.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecipeRef {
    /// Its namespace. By default, that of the VRG.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

/// The captures of an application's resources.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeObjectProtectionStatus {
    /// The last complete capture.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capture_to_recover_from: Option<Capture>,
    /// What the operator must remember of captures and restores.
    #[serde(default)]
    pub progress: Progress,
}

/// One capture.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Capture {
    /// Its folder in the bucket, below `kube-objects/`.
    pub number: i64,
    /// When it began.
    pub start_time: Option<Time>,
    /// When it ended.
    pub end_time: Option<Time>,
    /// The VRG's generation when it began.
    pub start_generation: Option<i64>,
}

/// The progress of Velero's backups of resources, which count objects instead of bytes.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CaptureProgress {
    /// The most objects that were backed up so far, summed over the S3 stores.
    pub items_done: i64,
    /// When that number last grew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_progress_time: Option<Time>,
}

/// What the operator must remember of captures and restores.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    /// Whether anything has been created for kubeObjectProtection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub started: bool,
    /// Checksum of the workflows with which this cluster made the last capture.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub captured_plan: String,
    /// Errors that the last complete workflow tolerated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Hooks that may have left pods quiesced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_reverted: Vec<String>,
    /// The workflow that is running.
    pub run: Option<Run>,
    /// The last workflow, if it failed.
    pub failure: Option<Failure>,
}

/// One run of a workflow. A step is recorded before it starts, so that no command runs twice.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// Whether it is a restore, not a capture.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restores: bool,
    /// Number of the capture.
    #[serde(default)]
    pub number: i64,
    /// When it started.
    pub start_time: Option<Time>,
    /// The VRG's generation at that time.
    #[serde(default)]
    pub start_generation: i64,
    /// spec.kubeObjectProtection at that time.
    #[serde(default)]
    pub spec: KubeObjectProtection,
    /// Checksum of the workflows at that time.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub plan: String,
    /// Position in the workflow, from 1. At 0, what earlier runs have left is deleted.
    #[serde(default)]
    pub step: i64,
    /// When the current step or inverse operation started.
    pub step_start_time: Option<Time>,
    /// Positions of the steps whose failure was tolerated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_steps: Vec<i64>,
    /// The inverse operations to run if the workflow fails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inverse_ops: Vec<String>,
    /// The inverse operations to run now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reverting: Vec<String>,
    /// Hooks that may have left pods quiesced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_reverted: Vec<String>,
    /// Errors that were tolerated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The last error of a hook.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hook_error: String,
    /// Why the workflow fails.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// A workflow that failed.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failure {
    /// Why it failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// When it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    /// Number of consecutive failures.
    #[serde(default)]
    pub count: i64,
    /// Checksum of the workflows. Changed ones are tried at once.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub plan: String,
}

/// The keys of RamenConfig that concern kubeObjectProtection.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Config {
    /// The operator's settings.
    pub kube_object_protection: Settings,
    /// The object stores.
    pub s3_store_profiles: Vec<Profile>,
}

/// `kubeObjectProtection` of RamenConfig.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Settings {
    /// Whether nothing is captured or restored on this cluster.
    pub disabled: bool,
    /// Velero's namespace; `velero` when empty.
    pub velero_namespace_name: String,
}

/// How Velero reaches one bucket.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Profile {
    /// Name of the S3 profile.
    pub s3_profile_name: String,
    /// An AWS credentials file in Velero's namespace. Without it, the operator writes one.
    pub velero_namespace_secret_key_ref: Option<SecretKey>,
}

/// One key of a Secret.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct SecretKey {
    /// Name of the Secret.
    pub name: String,
    /// The key.
    pub key: String,
}
