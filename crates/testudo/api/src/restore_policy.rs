//! What is restored on the other cluster and how it is changed on the way: `restorePolicy` of an instance or a drill,
//! and the resource modifier rules that it is compiled to.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::borrow::Cow;

/// What is restored, and how it is changed for the other cluster.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestorePolicy {
    /// Narrows the restore of resources. Volume data is always restored in full.
    pub resource_selection: Option<ResourceSelection>,
    /// Settings of the Velero Restore.
    pub execution: Option<Execution>,
    /// Storage classes of PersistentVolumeClaims.
    pub storage_class_mapping: Option<ClassMapping>,
    /// Classes of Ingresses.
    pub ingress_class_mapping: Option<ClassMapping>,
    /// Patches of restored objects. They need `useUnifiedDirectionResolver`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modifier_rules: Vec<ModifierRule>,
    /// Edits of many objects at once. The operator expands `rewriteImage`; the others need the `modifierRuleSnapshot` that
    /// was expanded from them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bulk_modifier_actions: Vec<BulkModifierAction>,
    /// Rules expanded from `bulkModifierActions` and `modifierRules`. If present, they replace both, except for `rewriteImage`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modifier_rule_snapshot: Vec<ModifierRule>,
    /// Identifies the snapshot for the tool that created it. It is not checked.
    pub modifier_rule_snapshot_hash: Option<String>,
    /// Enables modifier rules. Default false.
    pub use_unified_direction_resolver: Option<bool>,
}

/// Filters of a Velero Restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResourceSelection {
    /// Only these of the protected namespaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_namespaces: Vec<String>,
    /// Namespaces to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_namespaces: Vec<String>,
    /// Only these resources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_resources: Vec<String>,
    /// Resources to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_resources: Vec<String>,
    /// Added to `includedResources`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_namespace_scoped_resources: Vec<String>,
    /// Added to `excludedResources`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_namespace_scoped_resources: Vec<String>,
    /// Not supported. A policy that sets it is rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_cluster_scoped_resources: Vec<String>,
    /// Added to `excludedResources`; `*` turns `includeClusterResources` off.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_cluster_scoped_resources: Vec<String>,
    /// Only objects with these labels.
    pub label_selector: Option<LabelSelector>,
    /// Whether the backup's cluster-scoped objects are restored.
    pub include_cluster_resources: Option<bool>,
}

/// Settings of a Velero Restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Execution {
    /// What happens to objects that exist: `none` or `update`.
    #[schemars(regex(pattern = "^([Nn]one|[Uu]pdate)$"))]
    pub existing_resource_policy: Option<String>,
    /// Whether PersistentVolumes are restored from snapshots.
    #[serde(rename = "restorePVs")]
    pub restore_pvs: Option<bool>,
    /// Time for asynchronous plug-in operations, such as `4h`.
    pub item_operation_timeout: Option<String>,
}

/// Maps classes of the DisasterConfig's source cluster to those of its target cluster, and back after a failover.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClassMapping {
    /// The class pairs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mappings: Vec<ClassPair>,
    /// What happens to a class without a pair. Default Keep.
    pub unmatched_policy: Option<UnmatchedPolicy>,
    /// Fail before the restore if a target class does not exist. Default false.
    pub strict_target_validation: Option<bool>,
}

/// A class on both clusters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClassPair {
    /// Name of the class on the source cluster.
    pub source_class: String,
    /// Name of the class on the target cluster.
    pub target_class: String,
    /// Namespaces to which the pair applies. All protected namespaces if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
}

/// A user's patch of restored objects.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModifierRule {
    /// Names the rule in messages, and orders rules of equal priority.
    pub id: Option<String>,
    /// `veleroNative` uses `veleroRule`; `reversible` uses `pair`.
    pub mode: ModifierMode,
    /// Default true.
    pub enabled: Option<bool>,
    /// The restores to which the rule applies. All if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apply_to: Vec<ApplyTo>,
    /// The rule with the higher priority wins. Default 0.
    pub priority: Option<i32>,
    /// The objects to which the rule applies.
    pub conditions: ModifierConditions,
    /// JSON patches.
    pub velero_rule: Option<VeleroRule>,
    /// A field with one value for each cluster.
    pub pair: Option<ValuePair>,
    /// The directions in which the rule applies. Default Auto: both.
    pub direction_policy: Option<DirectionPolicy>,
    /// What happens if a rule of equal priority sets the same field to a different value. Default Fail.
    pub on_conflict: Option<OnConflict>,
}

/// Patches in Velero's format.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VeleroRule {
    /// Applied in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patches: Vec<JsonPatch>,
    /// Reserved. A rule that sets it is rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub merge_patches: Vec<PatchData>,
    /// Reserved. A rule that sets it is rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strategic_patches: Vec<PatchData>,
}

/// A merge patch.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PatchData {
    /// YAML or JSON.
    pub patch_data: String,
}

// Softcdata's CRDs have the text itself, and Velero's rules have an object. A schema can only allow both by allowing anything.
impl JsonSchema for PatchData {
    fn schema_name() -> Cow<'static, str> {
        "PatchData".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"description": "A patch as text, or an object with that text in patchData.", "x-kubernetes-preserve-unknown-fields": true})
    }
}

impl<'de> Deserialize<'de> for PatchData {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let patch = Value::deserialize(from)?;
        let text = patch.as_str().or(patch["patchData"].as_str());
        Ok(Self {
            patch_data: text.map_or_else(|| patch.to_string(), Into::into),
        })
    }
}

/// A field with one value for each cluster. Values may hold the placeholders SourceCluster, TargetCluster and Flow in Go template syntax.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ValuePair {
    /// JSON pointer.
    pub path: String,
    /// Set when restoring to the DisasterConfig's source cluster.
    pub source_value: String,
    /// Set when restoring to its target cluster.
    pub target_value: String,
}

/// An edit of every object that has a value, a key or an image.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BulkModifierAction {
    /// Name of the action.
    pub id: Option<String>,
    /// Type of the action.
    pub action: BulkAction,
    /// Default true.
    pub enabled: Option<bool>,
    /// The restores to which the action applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apply_to: Vec<ApplyTo>,
    /// The directions in which the action applies.
    pub direction_policy: Option<DirectionPolicy>,
    /// The key of `removeKey`.
    pub key: Option<String>,
    /// What `replaceExactValue` looks for.
    pub source_value: Option<String>,
    /// What `replaceExactValue` sets.
    pub target_value: Option<String>,
    /// The prefixes of `rewriteImage`.
    pub image_rewrite: Option<ImagePrefixes>,
}

/// Image name prefixes on both clusters.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ImagePrefixes {
    /// The prefix on the source cluster.
    pub source_prefix: String,
    /// The prefix on the target cluster.
    pub target_prefix: String,
    /// What happens to other images.
    pub unmatched_policy: Option<UnmatchedPolicy>,
    /// Only `Preserve`.
    pub digest_policy: Option<String>,
}

/// A Velero resource modifier rule, as an AppRestore shows it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResourceModifierRule {
    /// The objects to which the rule applies.
    pub conditions: ModifierConditions,
    /// Applied in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patches: Vec<JsonPatch>,
}

/// Selects objects as they are in the backup, before any rule or namespace mapping.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModifierConditions {
    /// `services`, `deployments.apps`, or a glob.
    pub group_resource: String,
    /// Namespaces in the backup; all of the restore if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
    /// Unanchored regular expression for the name.
    pub resource_name_regex: Option<String>,
    /// Labels of the object.
    pub label_selector: Option<LabelSelector>,
    /// Fields that must have these values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub matches: Vec<FieldMatch>,
}

/// A field with a value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FieldMatch {
    /// JSON pointer.
    pub path: String,
    /// Parsed like the value of a patch.
    pub value: String,
}

/// An operation of RFC 6902.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct JsonPatch {
    /// add, remove, replace, test, move or copy.
    pub operation: String,
    /// JSON pointer.
    pub path: String,
    /// JSON pointer, for move and copy.
    pub from: Option<String>,
    /// JSON, or else a string. Labels, annotations, data, arguments, images and names are always strings.
    pub value: Option<String>,
}

string_enum! {
    /// What happens to a value without a mapping.
    pub enum UnmatchedPolicy { Keep = "Keep", Fail = "Fail" }
}

string_enum! {
    /// How a rule is written.
    pub enum ModifierMode { VeleroNative = "veleroNative", Reversible = "reversible" }
}

string_enum! {
    /// A kind of restore.
    pub enum ApplyTo { DataSync = "dataSync", ResourceSync = "resourceSync", Drill = "drill" }
}

string_enum! {
    /// Forward is from the DisasterConfig's source cluster to its target cluster.
    pub enum DirectionPolicy { Auto = "Auto", ForwardOnly = "ForwardOnly", ReverseOnly = "ReverseOnly" }
}

string_enum! {
    /// What happens to a rule that conflicts with another.
    pub enum OnConflict { Fail = "Fail", Skip = "Skip" }
}

string_enum! {
    /// A kind of bulk edit.
    pub enum BulkAction { ReplaceExactValue = "replaceExactValue", RemoveKey = "removeKey", RewriteImage = "rewriteImage" }
}
