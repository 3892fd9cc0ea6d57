//! The later fields of each kind. See [`farshore_common::extension`] for why they are not in the released structs.

pub use farshore_common::extension::Extended;
use farshore_common::extension::{Extensible, NoFields};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

impl Extensible for crate::RecoveryRun {
    type SpecExtension = NoFields;
    type StatusExtension = RunStatusExtension;
}

/// The later fields of a RecoveryRun's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunStatusExtension {}
