//! The later fields of each kind. See [`farshore_common::extension`] for why they are not in the released structs.

use std::collections::BTreeMap;

pub use farshore_common::extension::Extended;
use farshore_common::extension::Extensible;
use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

impl Extensible for crate::RecoveryRun {
    type SpecExtension = RunSpecExtension;
    type StatusExtension = RunStatusExtension;
}

/// The later fields of a RecoveryRun's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunSpecExtension {
    /// In a restore: no workload keeps its present data as an undo point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_undo_point: bool,
}

/// The later fields of a RecoveryRun's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunStatusExtension {
    /// The copies of data that the running actions wait for, in sum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// For each running action that has copied data: when it last made progress. A default timeout counts from then.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_progress_times: BTreeMap<String, Time>,
}
