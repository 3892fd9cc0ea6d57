//! The kubectl plugin alone, and the manifest with which krew installs it.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::crates::NOTICES;
use super::tools::{archive, copy, names, sha256};
use super::{Release, VERSION};

pub fn write(release: &Release, tree: &Path, work: &Path, files: &Path) -> Result<()> {
    for file in ["bin/kubectl-dr", "LICENSE", NOTICES] {
        copy(
            &tree.join(file),
            &work.join(file.trim_start_matches("bin/")),
        )?;
    }
    let name = format!("{}.tar.gz", release.name("kubectl-dr"));
    archive(work, &names(work)?, &files.join(&name))?;
    let checksum = sha256(&files.join(&name))?;
    let Release {
        url, architecture, ..
    } = release;
    let manifest = format!(
        r#"apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: dr
spec:
  version: v{VERSION}
  homepage: "{url}"
  shortDescription: Protect workloads and fail them over to another cluster
  description: |
    Installs and operates Farshore, which is disaster recovery for Kubernetes:
    protect virtual machines and namespaces, test their recovery, fail over
    and fail back.
  platforms:
    - selector:
        matchLabels:
          os: linux
          arch: {architecture}
      uri: "{url}/releases/download/v{VERSION}/{name}"
      sha256: "{checksum}"
      bin: kubectl-dr
"#
    );
    Ok(fs::write(files.join("dr.yaml"), manifest)?)
}
