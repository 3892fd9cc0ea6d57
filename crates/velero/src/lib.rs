//! What Testudo and Ramen both know of Velero: its kinds and phases, storage locations, the files in a bucket, and its
//! error messages. Velero's objects are handled as JSON, and nothing here sends a request.

pub mod errors;
pub mod kinds;
pub mod location;
pub mod stored;

/// `apiVersion` of Velero's kinds.
pub const API_VERSION: &str = "velero.io/v1";
/// Velero's default namespace.
pub const NAMESPACE: &str = "velero";
/// The phase of a Backup, a Restore or one of their volumes that ended well.
pub const COMPLETED: &str = "Completed";

/// Whether a Backup, a Restore or one of their volumes stays in this phase. One that a later Velero adds counts as running.
pub fn has_ended(phase: &str) -> bool {
    matches!(
        phase,
        COMPLETED | "PartiallyFailed" | "Failed" | "FailedValidation" | "Canceled"
    )
}
