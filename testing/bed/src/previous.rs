//! The release from which the story of an upgrade starts.

use std::path::PathBuf;

use anyhow::Context;
use clap::ValueEnum;

use crate::shell::{progress, quote, run};
use crate::{layout, programs};

pub const REGISTRY: &str = "registry.example:5000/previous";
const IMAGES: &str = "protectionzone tsr-manager workload-manager drbd-node-agent anchor";

#[derive(Clone, Copy, ValueEnum)]
pub enum Release {
    #[value(name = "0.1.0")]
    First,
    #[value(name = "0.2.0")]
    Second,
    #[value(name = "0.3.0")]
    Latest,
}

impl Release {
    /// The one that the running bed has.
    pub fn current() -> Option<Self> {
        let source = folder().canonicalize().ok()?;
        let mut all = Self::value_variants().iter().copied();
        all.find(|release| source.ends_with(release.folder_name()))
    }

    pub fn version(self) -> &'static str {
        match self {
            Self::First => "0.1.0",
            Self::Second => "0.2.0",
            Self::Latest => "0.3.0",
        }
    }

    /// Its guide to installing Site Recovery.
    pub fn install_page(self) -> &'static str {
        match self {
            Self::First => "docs/install.md",
            Self::Second | Self::Latest => "docs/install/site-recovery.md",
        }
    }

    fn commit(self) -> &'static str {
        match self {
            Self::First => "9d6f2be",
            Self::Second => "0d9bdee0",
            Self::Latest => "0d82885d",
        }
    }

    fn folder_name(self) -> String {
        format!("release-{}", self.commit())
    }
}

/// The running bed's link to the release's source, which has the programs in `bin`.
pub fn folder() -> PathBuf {
    layout::state().join("previous")
}

/// Builds the release once, from the repository's history, and adds it to a new bed.
pub async fn select(release: Release) -> anyhow::Result<()> {
    let (version, commit) = (release.version(), release.commit());
    let source = layout::packages().join(release.folder_name());
    let quoted = quote(&source);
    if !source.join("bin").exists() {
        progress(&format!("Taking release {version} from commit {commit}"));
        let unpack = format!(
            "rm -rf {quoted} && mkdir {quoted} && git archive {commit} | tar -x -C {quoted}"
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
    let (Some(release), Ok(source)) = (Release::current(), folder().canonicalize()) else {
        return String::new();
    };
    let version = release.version();
    let source = quote(&source);
    format!(
        "for image in {IMAGES}; do
            build --target $image --tag previous-$image --build-arg BASE=localhost/base --build-context programs={source}/bin {source}
            buildah push --quiet previous-$image docker-archive:archives/previous-$image:{REGISTRY}/$image:{version}
        done"
    )
}
