//! The product's programs, from a source tree.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::process::Command;

use crate::shell::{progress, run};

/// Builds them in release mode and returns their folder.
pub async fn build(source: &Path) -> anyhow::Result<PathBuf> {
    progress("Building the programs");
    let built = Command::new("cargo")
        .args("build --release --locked -p farshore-operator -p farshore-cli".split(' '))
        .current_dir(source)
        .kill_on_drop(true)
        .status()
        .await?;
    ensure!(built.success(), "the programs do not build");
    let metadata = run(source, "cargo metadata --no-deps --format-version 1").await?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let target = metadata["target_directory"]
        .as_str()
        .context("cargo names no target folder")?;
    Ok(Path::new(target).join("release"))
}
