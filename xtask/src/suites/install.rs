//! Installs the programs as a user does, from the packaged crates and from the Git repository, and runs them.

use std::fs;
use std::path::Path;

use anyhow::Result;
use tempfile::TempDir;

use super::shell::Shell;
use crate::command::{run, run_each};
use crate::repo::root;

const PACKAGES: [&str; 2] = ["farshore-cli", "farshore-lab"];
const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) fn from_git(shell: &mut Shell) -> Result<()> {
    let place = build_outside(shell)?;
    let mut install = shell.cargo("install --debug --locked --root");
    install.arg(place.path()).arg("--git");
    run(install
        .arg(format!("file://{}", root().display()))
        .args(PACKAGES))?;
    run_installed(shell, place.path())
}

pub(super) fn from_packages(shell: &mut Shell) -> Result<()> {
    let place = build_outside(shell)?;
    let place = place.path();
    // Cargo counts the console's built pages as uncommitted changes.
    run(&mut shell.cargo("package --workspace --locked --no-verify --allow-dirty"))?;
    // The packages are in no registry, so each is patched in.
    let mut patches = String::from("[patch.crates-io]\n");
    for entry in fs::read_dir(place.join("target/package"))? {
        let entry = entry?;
        let file = entry.file_name().to_string_lossy().into_owned();
        if let Some(name) = file.strip_suffix(&format!("-{VERSION}.crate")) {
            let mut tar = shell.command("tar");
            run(tar.arg("-xf").arg(entry.path()).current_dir(place))?;
            patches += &format!("{name}.path = \"{name}-{VERSION}\"\n");
        }
    }
    fs::create_dir(place.join(".cargo"))?;
    fs::write(place.join(".cargo/config.toml"), patches)?;
    for package in PACKAGES {
        let folder = place.join(format!("{package}-{VERSION}"));
        // Enters the patches into the package's lock file, and keeps every other version.
        run(shell
            .cargo("update --quiet --workspace")
            .current_dir(&folder))?;
        let mut install = shell.cargo("install --debug --locked --path . --root");
        run(install.arg(place).current_dir(&folder))?;
    }
    run_installed(shell, place)
}

/// A folder outside the repository, so that nothing finds the repository's files by accident.
fn build_outside(shell: &mut Shell) -> Result<TempDir> {
    let place = tempfile::tempdir()?;
    // Debug builds: optimizing would take half an hour, and check no more.
    shell.set("CARGO_PROFILE_DEV_DEBUG", "false");
    shell.set("CARGO_INCREMENTAL", "0");
    shell.set("CARGO_TARGET_DIR", place.path().join("target"));
    Ok(place)
}

fn run_installed(shell: &Shell, root: &Path) -> Result<()> {
    let empty = tempfile::tempdir()?;
    let runs = [
        ("kubectl-dr", "--help"),
        ("pgctl", "--help"),
        ("tsrctl", "--help"),
        ("gather", "--help"),
        ("farshore", "demo"),
    ];
    run_each(runs.map(|(program, argument)| {
        let mut command = shell.command(root.join("bin").join(program));
        command.arg(argument).current_dir(&empty);
        command
    }))
}
