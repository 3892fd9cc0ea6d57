//! Release 0.1.0, from which the story of an upgrade starts.

use std::path::PathBuf;

use anyhow::Context;

use crate::shell::{progress, quote, run};
use crate::{layout, programs};

const COMMIT: &str = "9d6f2be";
pub const REGISTRY: &str = "registry.example:5000/previous";
const IMAGES: &str = "protectionzone tsr-manager workload-manager drbd-node-agent anchor";

/// The running bed's link to the release's source, which has the programs in `bin`.
pub fn folder() -> PathBuf {
    layout::state().join("previous")
}

/// Builds the release once, from the repository's history, and adds it to a new bed.
pub async fn select() -> anyhow::Result<()> {
    let source = layout::packages().join(format!("release-{COMMIT}"));
    let quoted = quote(&source);
    if !source.join("bin").exists() {
        progress(&format!("Taking release 0.1.0 from commit {COMMIT}"));
        let unpack = format!(
            "rm -rf {quoted} && mkdir {quoted} && git archive {COMMIT} | tar -x -C {quoted}"
        );
        let unpacked = run(layout::repository(), &unpack).await;
        unpacked.context("--upgrade needs a clone with the whole history")?;
        let programs = quote(&programs::build(&source).await?);
        let keep = format!(
            "mkdir partial && cp {programs}/{{farshore-operator,pgctl,tsrctl,gather}} partial
            rm -rf target && mv partial bin"
        );
        run(&source, &keep).await?;
    }
    Ok(std::os::unix::fs::symlink(source, folder())?)
}

/// The lines of the image script that build its images, if the bed has the release.
pub fn images() -> String {
    let Ok(source) = folder().canonicalize() else {
        return String::new();
    };
    let source = quote(&source);
    format!(
        "for image in {IMAGES}; do
            build --target $image --tag previous-$image --build-arg BASE=localhost/base --build-context programs={source}/bin {source}
            buildah push --quiet previous-$image docker-archive:archives/previous-$image:{REGISTRY}/$image:0.1.0
        done"
    )
}
