//! The layer rules of ARCHITECTURE.md, applied to the workspace.

mod crates;
mod modules;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;
use serde_json::Value;

use crate::repo::{cargo_output, metadata, root};
use crates::Crate;

/// The dependencies between crates that break a rule, one line each.
pub fn crate_violations() -> anyhow::Result<Vec<String>> {
    let mut all = Vec::new();
    for package in list(&metadata()?["packages"]) {
        let manifest =
            relative(&package["manifest_path"]).context("a member is outside the repository")?;
        let folder = manifest.trim_end_matches("/Cargo.toml").into();
        let mut read = Crate {
            folder,
            ..Crate::default()
        };
        for dependency in list(&package["dependencies"]) {
            match dependency["kind"] == "dev" {
                true => read.tests_use.extend(relative(&dependency["path"])),
                false => read.uses.extend(relative(&dependency["path"])),
            }
        }
        if crates::is_pure(&read.folder) {
            read.links = linked(package["name"].as_str().unwrap_or_default())?;
        }
        all.push(read);
    }
    Ok(crates::violations(&all))
}

/// The import cycles in every library and program, each with its imports.
pub fn module_cycles() -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for package in list(&metadata()?["packages"]) {
        for target in list(&package["targets"]).filter(|target| target["kind"][0] != "test") {
            let file =
                relative(&target["src_path"]).context("a target is outside the repository")?;
            let read = |path: &Path| std::fs::read_to_string(root().join(path)).ok();
            found.extend(modules::cycles(Path::new(&file), &read)?);
        }
    }
    Ok(found)
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn relative(path: &Value) -> Option<String> {
    let path = Path::new(path.as_str()?).strip_prefix(root()).ok()?;
    path.to_str().map(str::to_owned)
}

/// The names of all crates that a package links when it is built alone.
fn linked(package: &str) -> anyhow::Result<BTreeSet<String>> {
    let tree = cargo_output(&format!(
        "tree --offline -e normal --prefix none -p {package}"
    ))?;
    Ok(tree
        .lines()
        .filter_map(|line| line.split(' ').next())
        .map(str::to_owned)
        .collect())
}
