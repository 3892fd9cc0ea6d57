//! An archive of the CLIs for each platform, and the manifest with which krew installs the plugin from them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::tools::{archive, copy, names, require_files, sha256};
use super::{VERSION, crates, programs};
use crate::platform::Platform;
use crate::repo::root;

fn executables(platform: Platform) -> Result<Vec<String>> {
    let names = programs::names(&["farshore-cli"])?;
    Ok(names.iter().map(|name| platform.executable(name)).collect())
}

/// The subfolders of `--clis`. Each must have all CLIs of another platform than the release's own.
pub fn find(folder: &Path, own: Platform) -> Result<Vec<(Platform, PathBuf)>> {
    let mut found = Vec::new();
    for name in names(folder)? {
        let platform = Platform::named(&name).context("--clis has an unknown platform")?;
        ensure!(
            platform != own,
            "--clis has {name}, which is this machine's platform. Use --programs for it"
        );
        let built = folder.join(name);
        require_files(&built, &executables(platform)?)?;
        found.push((platform, built));
    }
    ensure!(!found.is_empty(), "--clis: {} is empty", folder.display());
    Ok(found)
}

pub fn write(url: &str, clis: &[(Platform, PathBuf)], work: &Path, files: &Path) -> Result<()> {
    let mut manifest = format!(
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
"#
    );
    for (platform, built) in clis {
        let file = files.join(archive_name(*platform));
        pack(*platform, built, &work.join(platform.name()), &file)?;
        manifest += &entry(url, *platform, &sha256(&file)?);
    }
    Ok(fs::write(files.join("dr.yaml"), manifest)?)
}

fn archive_name(platform: Platform) -> String {
    format!("kubectl-dr-{VERSION}-{}.tar.gz", platform.name())
}

fn pack(platform: Platform, built: &Path, work: &Path, file: &Path) -> Result<()> {
    for name in executables(platform)? {
        copy(&built.join(&name), &work.join(&name))?;
        // A workflow's artifacts lose their modes.
        fs::set_permissions(work.join(&name), Permissions::from_mode(0o755))?;
    }
    copy(&root().join("LICENSE"), &work.join("LICENSE"))?;
    let notices = crates::notices(&crates::linked(platform)?)?;
    fs::write(work.join(crates::NOTICES), notices)?;
    archive(work, &names(work)?, file)
}

fn entry(url: &str, platform: Platform, checksum: &str) -> String {
    let (os, architecture) = (platform.os, platform.architecture);
    let (name, plugin) = (archive_name(platform), platform.executable("kubectl-dr"));
    format!(
        r#"    - selector:
        matchLabels:
          os: {os}
          arch: {architecture}
      uri: "{url}/releases/download/v{VERSION}/{name}"
      sha256: "{checksum}"
      bin: {plugin}
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::{LINUX_AMD64, WINDOWS};

    #[test]
    fn the_entry_for_windows_names_its_own_archive_and_program() {
        let entry = entry("https://git.example", WINDOWS, "0");
        for part in [
            "os: windows",
            "-windows-amd64.tar.gz",
            "bin: kubectl-dr.exe",
        ] {
            assert!(entry.contains(part), "{entry}");
        }
    }

    #[test]
    fn clis_that_would_be_left_out_are_refused() {
        for (subfolder, expected) in [
            ("", "is empty"),
            ("macos", "darwin-arm64"),
            ("linux-amd64", "--programs"),
            ("windows-amd64", "pgctl.exe"),
        ] {
            let folder = tempfile::tempdir().unwrap();
            fs::create_dir_all(folder.path().join(subfolder)).unwrap();
            let why = format!("{:#}", find(folder.path(), LINUX_AMD64).unwrap_err());
            assert!(why.contains(expected), "{why}");
        }
    }
}
