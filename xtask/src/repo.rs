//! The repository's folders, and cargo in them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::Value;

/// The root of the repository.
pub fn root() -> &'static Path {
    let xtask = Path::new(env!("CARGO_MANIFEST_DIR"));
    xtask.parent().unwrap_or(xtask)
}

/// A cargo command in the root; `words` are split at spaces.
pub fn cargo(words: &str) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
    cargo.current_dir(root()).args(words.split(' '));
    cargo
}

/// What a cargo command prints.
pub(crate) fn cargo_output(words: &str) -> anyhow::Result<String> {
    let output = cargo(words).output().context("running cargo")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cargo {words} failed: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Cargo's description of the workspace's own packages.
pub(crate) fn metadata() -> anyhow::Result<Value> {
    let text = cargo_output("metadata --no-deps --format-version 1 --offline")?;
    Ok(serde_json::from_str(&text)?)
}

/// Cargo's target folder.
pub fn target() -> anyhow::Result<PathBuf> {
    let folder = metadata()?["target_directory"].as_str().map(PathBuf::from);
    folder.context("cargo reports no target folder")
}

/// The elements of a JSON array, or none.
pub(crate) fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// A JSON string, or an empty one.
pub(crate) fn text(string: &Value) -> &str {
    string.as_str().unwrap_or_default()
}
