//! The platforms that a release has programs for.

use anyhow::{Context, Result};

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Platform {
    /// Go's name for it, which images and krew use.
    pub os: &'static str,
    /// Go's name too.
    pub architecture: &'static str,
    /// Rust's name for both.
    pub target: &'static str,
}

pub const LINUX_AMD64: Platform = Platform::new("linux", "amd64", "x86_64-unknown-linux-gnu");
pub const LINUX_ARM64: Platform = Platform::new("linux", "arm64", "aarch64-unknown-linux-gnu");
pub const MACOS: Platform = Platform::new("darwin", "arm64", "aarch64-apple-darwin");
pub const WINDOWS: Platform = Platform::new("windows", "amd64", "x86_64-pc-windows-msvc");
pub const ALL: [Platform; 4] = [LINUX_AMD64, MACOS, WINDOWS, LINUX_ARM64];

impl Platform {
    const fn new(os: &'static str, architecture: &'static str, target: &'static str) -> Self {
        Self {
            os,
            architecture,
            target,
        }
    }

    /// This machine, if it is a Linux that Farshore's images run on.
    pub fn this_linux() -> Option<Self> {
        match (std::env::consts::OS, std::env::consts::ARCH) {
            ("linux", "x86_64") => Some(LINUX_AMD64),
            ("linux", "aarch64") => Some(LINUX_ARM64),
            _ => None,
        }
    }

    pub fn named(name: &str) -> Result<Self> {
        let found = ALL.into_iter().find(|platform| platform.name() == name);
        found.with_context(|| format!("{name} is not one of {}", ALL.map(Self::name).join(", ")))
    }

    /// Such as `darwin-arm64`.
    pub fn name(self) -> String {
        format!("{}-{}", self.os, self.architecture)
    }

    /// The name of a program's file.
    pub fn executable(self, program: &str) -> String {
        match self.os {
            "windows" => format!("{program}.exe"),
            _ => program.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_workflow_builds_the_clis_for_every_other_platform() {
        let workflow = crate::repo::root().join(".github/workflows/release.yml");
        let workflow = std::fs::read_to_string(workflow).unwrap();
        let lines = workflow.lines();
        let names = lines.filter_map(|line| line.trim().strip_prefix("- platform: "));
        let built = Vec::from_iter(names.map(|name| Platform::named(name).unwrap()));
        assert_eq!(built, ALL[1..]);
    }
}
