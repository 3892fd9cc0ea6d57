//! Recipe: how the resources of one application are captured and restored.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Opaque;

/// The groups and hooks of an application, and their order. `kubeObjectProtection.recipeRef` names it.
#[derive(CustomResource, JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "Recipe",
    namespaced,
    status = "Opaque",
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct RecipeSpec {
    /// Free text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub app_type: String,
    /// Sets of resources. Each becomes one Velero Backup in each store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Group>,
    /// The PVCs to replicate. Its labelSelector replaces pvcSelector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Group>,
    /// Operations that workflows can run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<Hook>,
    /// Manifests of Jobs in YAML, by the name that a job hook uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<BTreeMap<String, String>>,
    /// The workflows `backup` and `restore`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workflows: Vec<Workflow>,
}

/// A set of resources or of PVCs.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Group {
    /// The name that workflows use.
    pub name: String,
    /// `resource`, or `volume` in spec.volumes.
    #[schemars(extend("enum" = ["volume", "resource"]))]
    #[serde(rename = "type")]
    pub type_: String,
    /// Has no effect.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub parent: String,
    /// In the workflow `restore`: the captured group to restore from. By default, this one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub backup_ref: String,
    /// Resource types to include; all when empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_resource_types: Vec<String>,
    /// Resource types to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_resource_types: Vec<String>,
    /// Selects objects by their labels.
    pub label_selector: Option<LabelSelector>,
    /// Has no effect.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name_selector: String,
    /// Only `pvc` is supported.
    #[schemars(extend("enum" = ["pvc", "pod", "deployment", "statefulset"]))]
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub select_resource: String,
    /// Whether cluster-scoped objects are included. False by default.
    pub include_cluster_resources: Option<bool>,
    /// Has no effect.
    pub included_namespaces_by_label: Option<LabelSelector>,
    /// Namespaces to include. By default, those that the VRG protects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_namespaces: Vec<String>,
    /// Namespaces to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_namespaces: Vec<String>,
    /// Resource types whose status is restored too.
    pub restore_status: Option<RestoreStatus>,
    /// Whether its failure counts under failOn `essential-error` and `full-error`. True by default.
    pub essential: Option<bool>,
    /// Whether a restore updates objects that exist.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_overwrite_resources: bool,
}

/// Resource types whose status is restored.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreStatus {
    /// Resource types to include; `*` for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_resources: Vec<String>,
    /// Resource types to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_resources: Vec<String>,
}

/// Operations on the objects that it selects.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hook {
    /// Workflows name an operation as `hook/operation`.
    pub name: String,
    /// Namespace of the objects. The VRG must protect it.
    pub namespace: String,
    /// A scale hook has the operations `down`, `up` and `sync`.
    #[schemars(extend("enum" = ["exec", "scale", "check", "job"]))]
    #[serde(rename = "type")]
    pub type_: String,
    /// pod (the default), deployment, statefulset or daemonset. A check also takes a core resource, or `group/version/resource`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub select_resource: String,
    /// Selects objects by their labels.
    pub label_selector: Option<LabelSelector>,
    /// Also selects the object of this name, or those that match this regular expression.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name_selector: String,
    /// Runs a command in one pod only, or in one pod of each workload.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub single_pod_only: bool,
    /// The default for its operations.
    #[schemars(extend("enum" = ["fail", "continue"]))]
    #[serde(default = "fail")]
    pub on_error: String,
    /// The default for its operations, in seconds. 300 if absent.
    pub timeout: Option<i64>,
    /// The operations of an exec hook.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ops: Vec<Command>,
    /// The operations of a check hook.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chks: Vec<Check>,
    /// The operations of a job hook.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<Job>,
    /// Whether its failure counts under failOn `essential-error` and `full-error`. True by default.
    pub essential: Option<bool>,
    /// Whether a check succeeds if it selects no object within its timeout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_hook_if_not_present: bool,
}

/// A command to run in pods.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Command {
    /// Name of the operation.
    pub name: String,
    /// A JSON array, or words with shell quoting. No shell runs it.
    #[schemars(length(min = 1))]
    pub command: String,
    /// The container; by default, the first.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub container: String,
    /// `fail` or `continue`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub on_error: String,
    /// Seconds for each pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<i64>,
    /// The operation that reverts this one, as `operation` or `hook/operation`. It runs if the workflow fails.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub inverse_op: String,
}

/// A condition to wait for.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Check {
    /// Name of the operation.
    pub name: String,
    /// Must hold for each selected object, such as `{$.spec.replicas} == {$.status.readyReplicas}`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub condition: String,
    /// `fail` or `continue`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub on_error: String,
    /// Seconds to wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<i64>,
}

/// A Job to run.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Job {
    /// Name of the operation, of the Job, and of its manifest in spec.jobs.
    pub name: String,
    /// Whether the Job is recreated each time. Otherwise the result of an existing Job counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_create: bool,
    /// `fail` or `continue`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub on_error: String,
    /// Seconds to wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<i64>,
    /// The operation that reverts this one. It runs if the workflow fails.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub inverse_op: String,
}

/// Groups and hooks in order.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Workflow {
    /// `backup` or `restore`. Others are never run.
    pub name: String,
    /// Each step is `group: name` or `hook: hook/operation`.
    pub sequence: Vec<BTreeMap<String, String>>,
    /// Whether the workflow fails with any step, with an essential step, or only with all essential steps.
    #[schemars(extend("enum" = ["any-error", "essential-error", "full-error"]))]
    #[serde(default = "any_error")]
    pub fail_on: String,
}

fn fail() -> String {
    "fail".into()
}

fn any_error() -> String {
    "any-error".into()
}
