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
    /// Of a ProtectionRequest. It is written once, so a patch without it leaves it alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    copy_networking_default: Option<bool>,
}

impl<'a, S> WithProgress<'a, S> {
    pub fn new(status: &'a S, progress: Option<&'a Progress>) -> Self {
        Self {
            status,
            progress,
            copy_networking_default: None,
        }
    }

    /// Records that this release begins a protection, if it does.
    pub fn beginning(self, begins: bool) -> Self {
        Self {
            copy_networking_default: begins.then_some(true),
            ..self
        }
    }
}
