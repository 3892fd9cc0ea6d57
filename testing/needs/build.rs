//! Looks for the programs that tests need. Every rerun recompiles those tests, so it watches as little as it can.

use std::env;
use std::path::PathBuf;

const PROGRAMS: [&str; 9] = [
    "busybox",
    "curl",
    "drbdadm",
    "helm",
    "kubectl",
    "openssl",
    "prometheus",
    "promtool",
    "script",
];

/// The system itself, and programs whose namesakes elsewhere take other options.
const LINUX_ONLY: [&str; 2] = ["linux", "script"];

fn main() {
    // The suites skip nothing, so their build must not depend on PATH, which differs between their parts.
    let strict = watched("CI").is_some_and(|value| value == "true");
    let is_skipped = |name: &&str| !strict && !is_installed(name);
    let mut skipped = Vec::from_iter(PROGRAMS.into_iter().filter(is_skipped));
    if !cfg!(target_os = "linux") {
        skipped.extend(LINUX_ONLY);
    }
    println!("cargo::rustc-env=NEEDS_KNOWN=linux {}", PROGRAMS.join(" "));
    println!("cargo::rustc-env=NEEDS_SKIPPED={}", skipped.join(" "));
}

/// Looks where the tests do.
fn is_installed(name: &str) -> bool {
    let path = || Vec::from_iter(env::split_paths(&watched("PATH").unwrap_or_default()));
    match name {
        "drbdadm" => is_in(name, vec!["/sbin".into()]),
        "kubectl" => is_in(&watched("KUBECTL").unwrap_or(name.into()), path()),
        "helm" if !path().iter().any(|folder| folder.join(name).is_file()) => {
            let assets = watched("KUBEBUILDER_ASSETS").map(PathBuf::from);
            is_in(name, path().into_iter().chain(assets).collect())
        }
        _ => is_in(name, path()),
    }
}

fn is_in(name: &str, folders: Vec<PathBuf>) -> bool {
    let mut files = folders.iter().map(|folder| folder.join(name));
    if let Some(file) = files.find(|file| file.is_file()) {
        println!("cargo::rerun-if-changed={}", file.display());
        return true;
    }
    // Cargo takes a path that does not exist for one that has changed.
    for folder in folders.iter().filter(|f| f.is_absolute() && f.is_dir()) {
        println!("cargo::rerun-if-changed={}", folder.display());
    }
    false
}

fn watched(variable: &str) -> Option<String> {
    println!("cargo::rerun-if-env-changed={variable}");
    env::var(variable).ok()
}
