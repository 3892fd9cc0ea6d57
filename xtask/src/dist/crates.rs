//! The crates that the released programs are compiled from, and their licences.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use super::programs::PACKAGES;
use super::tools::names;
use crate::platform::Platform;
use crate::repo::{cargo_output, items, root, text};

/// The file with the licence texts that must accompany the programs.
pub const NOTICES: &str = "THIRD-PARTY-LICENSES.txt";

pub struct Crate {
    pub name: String,
    pub version: String,
    /// An SPDX expression.
    pub license: String,
    /// Of the registry's package. Our own crates have none.
    pub checksum: Option<String>,
    /// Names and versions.
    pub uses: BTreeSet<(String, String)>,
    folder: PathBuf,
}

/// Without what only tests, build scripts and other platforms use.
pub fn linked(platform: Platform) -> Result<Vec<Crate>> {
    let target = platform.target;
    // Unlike `cargo metadata`, this resolves features for the named packages alone.
    let tree = cargo_output(&format!(
        "tree --locked --target {target} --edges normal --prefix depth --format ,{{p}} -p {}",
        PACKAGES.join(" -p ")
    ))?;
    // Macros are compiled for this machine.
    let metadata = format!(
        "metadata --locked --format-version 1 --filter-platform {target} --filter-platform host-tuple"
    );
    let metadata: Value = serde_json::from_str(&cargo_output(&metadata)?)?;
    let lock = fs::read_to_string(root().join("Cargo.lock"))?;
    let described = graph(&tree)?.into_iter().map(|((name, version), uses)| {
        let package = items(&metadata["packages"])
            .iter()
            .find(|package| package["name"] == name && package["version"] == version)
            .with_context(|| format!("cargo does not describe {name} {version}"))?;
        Ok(Crate {
            // Older crates separate alternatives with a slash.
            license: text(&package["license"]).replace('/', " OR "),
            checksum: checksum(&lock, &name, &version),
            folder: Path::new(text(&package["manifest_path"])).with_file_name(""),
            name,
            version,
            uses,
        })
    });
    described.collect()
}

type Graph = BTreeMap<(String, String), BTreeSet<(String, String)>>;

/// Reads lines such as `2,serde v1.0.1 (*)`.
fn graph(tree: &str) -> Result<Graph> {
    let (mut graph, mut above) = (Graph::new(), Vec::new());
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let parse = || {
            let (depth, rest) = line.split_once(',')?;
            let (name, rest) = rest.split_once(" v")?;
            let version = rest.split(' ').next()?;
            Some((depth.parse().ok()?, (name.to_owned(), version.to_owned())))
        };
        let (depth, id) = parse().with_context(|| format!("cargo tree printed {line:?}"))?;
        above.truncate(depth);
        if let Some(user) = above.last().and_then(|user| graph.get_mut(user)) {
            user.insert(id.clone());
        }
        graph.entry(id.clone()).or_default();
        above.push(id);
    }
    Ok(graph)
}

fn checksum(lock: &str, name: &str, version: &str) -> Option<String> {
    let (_, rest) = lock.split_once(&format!("name = \"{name}\"\nversion = \"{version}\"\n"))?;
    let (_, rest) = rest.split("\n\n").next()?.split_once("checksum = \"")?;
    rest.split('"').next().map(Into::into)
}

/// Each third-party crate with its licence, and the texts that it ships. A text that several share is printed once.
pub fn notices(crates: &[Crate]) -> Result<String> {
    let mut list = String::from("The programs contain these crates.\n\n");
    let mut texts = BTreeMap::<String, BTreeSet<&str>>::new();
    for one in crates.iter().filter(|one| one.checksum.is_some()) {
        list += &format!("{} {}: {}\n", one.name, one.version, one.license);
        for file in license_files(&one.folder)? {
            let text = String::from_utf8_lossy(&fs::read(file)?).trim().to_owned();
            texts.entry(text).or_default().insert(&one.name);
        }
    }
    list += "\nThe console serves the licences of its pages at /assets/licenses.md.\n";
    for (text, users) in texts {
        list += &format!("\n===== {}\n\n{text}\n", Vec::from_iter(users).join(", "));
    }
    Ok(list)
}

/// At any depth, because a crate may bring a C library along.
fn license_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for name in names(folder)? {
        let (path, name) = (folder.join(&name), name.to_uppercase());
        let beginnings = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
        if path.is_dir() {
            found.extend(license_files(&path)?);
        } else if beginnings.iter().any(|word| name.starts_with(word)) && !name.ends_with(".RS") {
            found.push(path);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_uses_what_is_one_level_below_it() {
        let graph = graph("0,a v1 (/a)\n1,b v2\n2,c v3\n1,d v4\n\n0,e v5\n1,b v2 (*)\n").unwrap();
        let shown = graph.iter().map(|((name, _), uses)| {
            let uses = String::from_iter(uses.iter().map(|(name, _)| name.as_str()));
            format!("{name}:{uses}")
        });
        assert_eq!(Vec::from_iter(shown), ["a:bd", "b:c", "c:", "d:", "e:b"]);
    }
}
