//! A status as it is stored.

use farshore_common::progress::Progress;
use serde::Serialize;

/// A released status and its later field. Unlike a JSON tree, it costs nothing in a round that changes nothing.
#[derive(Serialize)]
pub(crate) struct WithProgress<'a, S> {
    #[serde(flatten)]
    status: &'a S,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<&'a Progress>,
}

impl<'a, S> WithProgress<'a, S> {
    pub fn new(status: &'a S, progress: Option<&'a Progress>) -> Self {
        Self { status, progress }
    }
}
