//! The later fields of each kind. See [`farshore_common::extension`] for why they are not in the released structs.

pub use farshore_common::extension::Extended;
use farshore_common::extension::{Extensible, NoFields};
use farshore_common::progress::Progress;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::policy_settings::PolicyAdditionsSpec;
use crate::recovery_points::{GroupAdditionsSpec, GroupStatusExtension};
use crate::zone_settings::{ZoneLimitsSpec, ZoneSettingsSpec};

impl Extensible for crate::ProtectionZone {
    type SpecExtension = ZoneSpecExtension;
    type StatusExtension = ZoneStatusExtension;
}

/// The later fields of a ProtectionZone's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ZoneStatusExtension {
    /// The recovery points that no ProtectionGroup lists. A RestoreRequest restores them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orphaned_points: Vec<crate::restore_request::OrphanedPoints>,
}

/// The later fields of a ProtectionZone's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ZoneSpecExtension {
    /// The settings of its components.
    #[serde(flatten)]
    pub settings: ZoneSettingsSpec,
    /// Its limits.
    #[serde(flatten)]
    pub limits: ZoneLimitsSpec,
}

impl Extensible for crate::DRBDReplicationPolicy {
    type SpecExtension = PolicyAdditionsSpec;
    type StatusExtension = NoFields;
}

impl Extensible for crate::ProtectionGroup {
    type SpecExtension = GroupAdditionsSpec;
    type StatusExtension = GroupStatusExtension;
}

impl Extensible for crate::ProtectionRequest {
    type SpecExtension = ProtectionSpecExtension;
    type StatusExtension = ProtectionStatusExtension;
}

/// The later fields of a ProtectionRequest's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ProtectionSpecExtension {
    /// Whether copyDependencies also copies network policies, Ingresses, Routes and LoadBalancers. By default it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_networking: Option<bool>,
}

/// The later fields of a ProtectionRequest's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ProtectionStatusExtension {
    /// Whether the spec has the defaults of this release. Earlier releases stored their own in it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub migrated: bool,
    /// The copies of Services, policies and routes that were seen where the VM runs. If you delete one, its original is deleted too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub primary_copies: Vec<PrimaryCopy>,
    /// The sync of the disks, while one runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
}

/// A copy in the VM's namespace.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct PrimaryCopy {
    /// The cluster that has it.
    pub cluster: String,
    /// Its resource, such as `services`.
    pub resource: String,
    /// Its name.
    pub name: String,
    /// The UID of its original, and a hash of that object's settings.
    pub origin: String,
}

impl Extensible for crate::FailoverRequest {
    type SpecExtension = NoFields;
    type StatusExtension = FailoverStatusExtension;
}

/// The later fields of a FailoverRequest's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FailoverStatusExtension {
    /// The resync that the failover waits for before it stops anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
}

impl Extensible for crate::TestFailover {
    type SpecExtension = NoFields;
    type StatusExtension = TestFailoverStatusExtension;
}

/// The later fields of a TestFailover's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TestFailoverStatusExtension {
    /// The bytes of the disks that have passed the current step: their resync, their snapshots, or the start of their test VMs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
}

impl Extensible for crate::DRBDResource {
    type SpecExtension = ResourceSpecExtension;
    type StatusExtension = ResourceStatusExtension;
}

/// The later fields of a DRBDResource's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ResourceSpecExtension {
    /// Set by the restore of a deleted VM: when this DRBDResource is deleted, its disks make way for those of the point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retirement: Option<crate::restore_request::Retirement>,
    /// The last order of its group's witness.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<crate::witness::WitnessOrder>,
}

/// The later fields of a DRBDResource's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ResourceStatusExtension {
    /// The agent's answer to spec.witness.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<crate::witness::WitnessReport>,
}
