//! The registry that the nodes pull Farshore's images from, in the tutorial's story.
//!
//! The bed has no route to a registry outside, so it serves the files of the one that the images were pushed to.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::json;

use crate::daemons;
use crate::layout::{self, GATEWAY};
use crate::shell::run;

/// As in `docs/tutorial.md`.
pub const HOST: &str = "registry.example";
/// The repositories below the tutorial's path, in the storage of docker-registry.
const REPOSITORIES: &str = "docker/registry/v2/repositories/dr";

/// Checks that this folder can be served.
pub async fn check(folder: &Path) -> anyhow::Result<()> {
    ensure!(
        folder.join(REPOSITORIES).is_dir(),
        "--registry: {} has no {REPOSITORIES}. Name the storage of a docker-registry with images below the path dr",
        folder.display()
    );
    let found = run(folder, "command -v docker-registry").await;
    found
        .map(drop)
        .context("docker-registry is missing. Run: PATH=$(hack/tools docker-registry):$PATH")
}

/// Records the folder for all processes of a new bed.
pub fn select(folder: &Path) -> std::io::Result<()> {
    symlink(fs::canonicalize(folder)?, storage())?;
    layout::REGISTRY.set()
}

fn storage() -> PathBuf {
    layout::state().join("registry-storage")
}

/// The lines of the image script that make the nodes resolve and trust the registry.
pub fn node_settings() -> String {
    format!(
        r"mkdir -p node/etc/ssl/certs && cp ../pki/ca.crt node/etc/ssl/certs/bed.pem
        printf '%s\n' '127.0.0.1 localhost' '{GATEWAY} {HOST}' >node/etc/hosts"
    )
}

pub fn start() -> anyhow::Result<()> {
    let config = json!({
        "version": "0.1",
        "http": {
            "addr": format!("{GATEWAY}:443"),
            "tls": {"certificate": "../pki/registry.crt", "key": "../pki/registry.key"},
        },
        "storage": {"filesystem": {"rootdirectory": storage()}},
    });
    fs::write(layout::state().join("registry.yaml"), config.to_string())?;
    daemons::start_independent("registry", "docker-registry serve ../registry.yaml")
}

/// The image that was pushed with this name and tag, by its digest.
pub fn pushed(name: &str, tag: &str) -> anyhow::Result<String> {
    let link = format!("{REPOSITORIES}/{name}/_manifests/tags/{tag}/current/link");
    let digest = fs::read_to_string(storage().join(link))
        .with_context(|| format!("the registry has no {name}:{tag}"))?;
    Ok(format!("{HOST}/dr/{name}@{digest}"))
}
