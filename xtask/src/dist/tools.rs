//! Files, archives and the programs that make them.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use crate::command::output;
use crate::repo::root;

pub fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// Names every program that is not on the `PATH`, before any work is done.
pub fn require(programs: &[&str]) -> Result<()> {
    let missing = Vec::from_iter(programs.iter().copied().filter(|name| !is_installed(name)));
    ensure!(
        missing.is_empty(),
        "these programs are needed, and not on the PATH: {}",
        missing.join(", ")
    );
    Ok(())
}

/// What git prints in the repository; `words` are split at spaces.
pub fn git(words: &str) -> Result<String> {
    output(
        Command::new("git")
            .current_dir(root())
            .args(words.split(' ')),
    )
}

/// Names every file that a folder lacks.
pub fn require_files(folder: &Path, files: &[impl AsRef<str>]) -> Result<()> {
    let files = files.iter().map(AsRef::as_ref);
    let missing = Vec::from_iter(files.filter(|file| !folder.join(file).is_file())).join(", ");
    ensure!(missing.is_empty(), "{} has no {missing}", folder.display());
    Ok(())
}

/// The names in a folder, sorted.
pub fn names(folder: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Copies a file with its mode, and creates the folders above it.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    fs::copy(from, to).with_context(|| format!("copying {}", from.display()))?;
    Ok(())
}

/// Packs entries of a folder, compressed if the name ends in `.gz`. Owners, modes and times are not this machine's.
pub fn archive(folder: &Path, entries: &[impl AsRef<str>], to: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--auto-compress", "--sort=name"]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg("--mode=u=rwX,go=rX");
    tar.arg(format!("--mtime=@{}", git("log -1 --format=%ct")?));
    tar.arg("--file").arg(to).arg("--directory").arg(folder);
    output(tar.args(entries.iter().map(AsRef::as_ref))).map(drop)
}

pub fn sha256(file: &Path) -> Result<String> {
    Ok(hex::encode(Sha256::digest(fs::read(file)?)))
}
