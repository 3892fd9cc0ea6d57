//! Type-checks the Rust code for other platforms. No C is compiled for them, and nothing is linked or run.

use anyhow::{Context, Result};
use serde_json::Value;

use super::shell::Shell;
use crate::command::run_each;
use crate::platform::{self, Platform};
use crate::repo::{self, cargo_output, items};

pub(super) fn check(shell: &mut Shell) -> Result<()> {
    // The standard library is built from its source, which is one small package for all targets. That is an unstable feature of
    // cargo. Build scripts notice the variable that allows it, so a folder of its own keeps the tests' build valid.
    shell.set("RUSTC", "rustc-with-src");
    shell.set("RUSTC_BOOTSTRAP", "1");
    shell.set("CARGO_TARGET_DIR", repo::target()?.join("platforms"));
    // With the path that rustup sets, that compiler would load rustup's libraries and look for the source beside them.
    shell.set("LD_LIBRARY_PATH", "");
    shell.set("RUSTFLAGS", "-D warnings");
    // A type check reads no object files, so build scripts get a C compiler and an archiver that do nothing.
    shell.set("TARGET_CC", "true");
    shell.set("TARGET_AR", "true");
    let for_windows = repo::root().join("hack/empty-lib");
    shell.set("AR_x86_64_pc_windows_msvc", for_windows);
    let aws_lc = aws_lc_library()?;
    let is_other = |platform: &Platform| Some(*platform) != Platform::this_linux();
    run_each(platform::ALL.into_iter().filter(is_other).map(|platform| {
        let packages = match platform {
            platform::WINDOWS => "-p farshore-cli",
            _ => "--workspace --all-targets",
        };
        let target = platform.target;
        let mut check = shell.cargo(&format!(
            "check --locked --keep-going -Zbuild-std --target {target} {packages}"
        ));
        // This build script examines the compiler. It is replaced with what the Rust code needs of its output.
        for setting in ["rustc-cfg=['universal']", "include='unused'"] {
            check.arg(format!("--config=target.{target}.{aws_lc}.{setting}"));
        }
        check
    }))
}

/// The name under which cargo replaces the build script of `aws-lc-sys`. It changes with each version.
fn aws_lc_library() -> Result<String> {
    let metadata =
        cargo_output("metadata --locked --format-version 1 --filter-platform host-tuple")?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut packages = items(&metadata["packages"]).iter();
    let package = packages.find(|package| package["name"] == "aws-lc-sys");
    let name = package.and_then(|package| package["links"].as_str());
    Ok(name
        .context("cargo describes no library of aws-lc-sys")?
        .into())
}
