//! Real peers that no package provides. Whatever is absent is replaced, and the summary says by what.

use std::path::{Path, PathBuf};

use anyhow::ensure;

const KUBEVIRT: [&str; 2] = ["virt-api", "virt-controller"];

pub struct Peers {
    /// The folder with virt-api and virt-controller.
    pub kubevirt: Option<PathBuf>,
    /// The folder with the kernel modules of DRBD 9.
    pub drbd: Option<PathBuf>,
    /// The folder with the peers' CRDs, a subfolder for each project.
    pub crds: Option<PathBuf>,
}

impl Peers {
    pub fn from_environment() -> anyhow::Result<Self> {
        Self::find(
            folder("FARSHORE_PEERS")?.as_deref(),
            folder("FARSHORE_UPSTREAM_CRDS")?,
        )
    }

    fn find(peers: Option<&Path>, crds: Option<PathBuf>) -> anyhow::Result<Self> {
        let complete = |folder: PathBuf, files: [&str; 2]| {
            let [first, second] = files.map(|file| folder.join(file).is_file());
            ensure!(
                first == second,
                "FARSHORE_PEERS: {} needs both {} and {}",
                folder.display(),
                files[0],
                files[1]
            );
            Ok(first.then_some(folder))
        };
        let Some(peers) = peers else {
            return Ok(Self {
                kubevirt: None,
                drbd: None,
                crds,
            });
        };
        Ok(Self {
            kubevirt: complete(peers.into(), KUBEVIRT)?,
            drbd: complete(peers.join("drbd"), ["drbd.ko", "drbd_transport_tcp.ko"])?,
            crds,
        })
    }

    pub fn summary(&self) -> String {
        let pick =
            |found: &Option<PathBuf>, real, other| if found.is_some() { real } else { other };
        [
            pick(&self.drbd, "DRBD 9", "Debian's DRBD 8.4"),
            pick(
                &self.kubevirt,
                "real virt-api and virt-controller",
                "a stand-in for KubeVirt's controllers",
            ),
            pick(&self.crds, "the peers' CRDs", "CRDs without schemas"),
        ]
        .join("; ")
    }
}

fn folder(variable: &str) -> anyhow::Result<Option<PathBuf>> {
    let Some(value) = std::env::var_os(variable).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let folder = std::path::absolute(value)?;
    ensure!(
        folder.is_dir(),
        "{variable}: {} is not a folder",
        folder.display()
    );
    Ok(Some(folder))
}
