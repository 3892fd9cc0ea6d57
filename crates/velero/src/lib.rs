//! What Testudo and Ramen both know of Velero: its kinds and phases, storage locations, the files in a bucket, and its
//! error messages. Velero's objects are handled as JSON, and nothing here sends a request.

pub mod agent_log;
pub mod errors;
pub mod kinds;
pub mod location;
pub mod stored;

use farshore_common::LABEL_LIMIT;
use sha2::{Digest, Sha256};

/// `apiVersion` of Velero's kinds.
pub const API_VERSION: &str = "velero.io/v1";
/// Velero's default namespace.
pub const NAMESPACE: &str = "velero";
/// The phase of a Backup, a Restore or one of their volumes that ended well.
pub const COMPLETED: &str = "Completed";

/// A name as the value of a label: itself if it fits, else its first 57 characters and 6 hex digits of its SHA-256.
/// Velero does the same, so this also gives the values of `velero.io/backup-name` and `velero.io/restore-name`.
pub fn label_value(name: &str) -> String {
    if name.len() <= LABEL_LIMIT {
        return name.into();
    }
    let digest = hex::encode(Sha256::digest(name));
    format!("{name:.57}{digest:.6}")
}

/// Whether a Backup, a Restore or one of their volumes stays in this phase. One that a later Velero adds counts as running.
pub fn has_ended(phase: &str) -> bool {
    matches!(
        phase,
        COMPLETED | "PartiallyFailed" | "Failed" | "FailedValidation" | "Canceled"
    )
}
