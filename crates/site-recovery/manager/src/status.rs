//! A status as it is stored.

use farshore_common::progress::Progress;
use serde::Serialize;

/// A released status and its later fields. Unlike a JSON tree, it costs nothing in a round that changes nothing.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WithProgress<'a, S> {
    #[serde(flatten)]
    status: &'a S,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<&'a Progress>,
    /// Of a ProtectionRequest.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    migrated: bool,
}

impl<'a, S> WithProgress<'a, S> {
    pub fn new(status: &'a S, progress: Option<&'a Progress>) -> Self {
        Self {
            status,
            progress,
            migrated: false,
        }
    }

    /// With a request's `status.migrated`.
    pub fn migrated(self, migrated: bool) -> Self {
        Self { migrated, ..self }
    }
}
