//! The description of the console's API, from which the front end takes its types.

use std::path::PathBuf;

/// Where it is kept.
pub fn path() -> PathBuf {
    crate::repo::root().join("docs/reference/openapi.json")
}

/// Its text.
pub fn render() -> anyhow::Result<String> {
    Ok(serde_json::to_string_pretty(&farshore_console::openapi())? + "\n")
}
