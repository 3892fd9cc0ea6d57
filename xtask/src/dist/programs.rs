//! The programs of a release, and their completion scripts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::VERSION;
use super::tools::{copy, require, require_files};
use crate::command::{output, run};
use crate::repo::{self, cargo, items, root, text};

/// The packages whose programs are released.
pub const PACKAGES: [&str; 3] = ["farshore-cli", "farshore-lab", "farshore-operator"];
/// Those that print a completion script.
const COMPLETED: [&str; 4] = ["farshore", "kubectl-dr", "pgctl", "tsrctl"];

/// Builds the console's pages and the programs, and returns their folder.
pub fn build() -> Result<PathBuf> {
    require(&["npm"])?;
    for words in ["ci --no-audit --no-fund", "run build"] {
        let mut npm = Command::new("npm");
        run(npm.current_dir(root().join("ui")).args(words.split(' ')))?;
    }
    // Two builds: in one, the product would get the features that the lab turns on, such as tokio's test clock.
    for packages in ["farshore-cli -p farshore-operator", "farshore-lab"] {
        run(&mut cargo(&format!(
            "build --release --locked -p {packages}"
        )))?;
    }
    Ok(repo::target()?.join("release"))
}

/// The programs of these packages.
pub fn names(of: &[&str]) -> Result<Vec<String>> {
    let metadata = repo::metadata()?;
    let packages = items(&metadata["packages"]).iter();
    let released = packages.filter(|package| of.contains(&text(&package["name"])));
    let targets = released.flat_map(|package| items(&package["targets"]));
    let programs = targets.filter(|target| target["kind"][0] == "bin");
    Ok(programs.map(|bin| text(&bin["name"]).into()).collect())
}

/// Fills `bin` and `completions` of a folder.
pub fn install(built: &Path, tree: &Path) -> Result<()> {
    let (all, bin) = (names(&PACKAGES)?, tree.join("bin"));
    require_files(built, &all)?;
    for name in &all {
        copy(&built.join(name), &bin.join(name))?;
    }
    // kubectl asks a program of this name to complete `kubectl dr`.
    std::os::unix::fs::symlink("kubectl-dr", bin.join("kubectl_complete-dr"))?;
    for name in COMPLETED {
        let version = output(Command::new(bin.join(name)).arg("--version"))?;
        ensure!(
            version.ends_with(&format!(" {VERSION}")),
            "{} has {version:?}, and this is release {VERSION}",
            built.display()
        );
        for (shell, file) in [
            ("bash", name.into()),
            ("zsh", format!("_{name}")),
            ("fish", format!("{name}.fish")),
        ] {
            let script = output(Command::new(bin.join(name)).args(["completion", shell]))?;
            let folder = tree.join("completions").join(shell);
            fs::create_dir_all(&folder)?;
            fs::write(folder.join(file), script + "\n")?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_without_the_programs_is_refused_with_their_names() {
        let folder = tempfile::tempdir().unwrap();
        let why = install(folder.path(), folder.path()).unwrap_err();
        for name in ["pgctl", "gather", "farshore-operator"] {
            assert!(why.to_string().contains(name), "{why}");
        }
    }
}
