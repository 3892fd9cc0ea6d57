//! Real peers that no package provides. Whatever is absent is replaced, and the summary says by what.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use crate::layout::{self, Engine};
use crate::shell::run;

const KUBEVIRT: [&str; 2] = ["virt-api", "virt-controller"];
pub const VELERO: [&str; 3] = ["velero", "velero-restore-helper", "velero-plugin-for-aws"];
pub const VELERO_PLUGINS: [&str; 2] = ["velero-plugin-for-aws", "kubevirt-velero-plugin"];
const TOPOLVM: [&str; 6] = [
    "hypertopolvm",
    "csi-provisioner",
    "csi-resizer",
    "csi-snapshotter",
    "snapshot-controller",
    "csi-node-driver-registrar",
];
pub const RAMEN: [&str; 8] = [
    "registration",
    "work",
    "placement",
    "view-agent",
    "csi-addons-manager",
    "ramen",
    "velero",
    "velero-plugin-for-aws",
];

/// What runs outside the nodes on the bed with VolSync, besides TopoLVM.
pub const BESIDE_VOLSYNC: [&str; 3] = ["volsync-manager", "velero", "velero-plugin-for-aws"];

/// The programs of the pods outside the nodes on the bed with Ceph.
pub const BESIDE_CEPH: [&str; 4] = [
    "csi-addons-manager",
    "csi-addons-sidecar",
    "velero",
    "velero-plugin-for-aws",
];

/// The folder with drbd-utils that can use TLS, if DRBD 9 is there too.
pub fn drbd_utils() -> Option<PathBuf> {
    let utils = Peers::from_environment()
        .ok()?
        .drbd?
        .with_file_name("drbd-utils");
    utils.join("drbdadm").is_file().then_some(utils)
}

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

    pub async fn summary(&self, engine: Engine) -> anyhow::Result<String> {
        if engine == Engine::SiteRecovery {
            let more = if layout::STORAGE.is_set() {
                "; TopoLVM; QEMU"
            } else if layout::LIBVIRT.is_set() {
                "; real virt-handler and virt-launcher; TopoLVM; Linux and PostgreSQL under KVM"
            } else if layout::TOPOLVM.is_set() {
                "; TopoLVM"
            } else {
                ""
            };
            return Ok(self.of_site_recovery() + more);
        }
        if layout::VOLSYNC.is_set() {
            return Ok("real VolSync, TopoLVM, Velero and MinIO; PostgreSQL; a stand-in for load balancers".into());
        }
        if layout::CEPH.is_set() {
            return Ok("real Ceph, ceph-csi, csi-addons, Velero and MinIO; PostgreSQL".into());
        }
        if engine == Engine::Ramen {
            ramen()?;
            self.upstream_crds()?;
            return Ok("real OCM, view agent, csi-addons, Velero and MinIO; the original Ramen; a stand-in for the storage".into());
        }
        let version = "./velero version --client-only | awk '/Version:/ { print $2 }'";
        let version = run(&velero()?, version).await?;
        let more = match (layout::APPLICATIONS.is_set(), cloudnativepg().is_ok()) {
            (true, true) => "; TopoLVM; CloudNativePG",
            (true, false) => "; TopoLVM",
            (false, _) => "",
        };
        Ok(format!(
            "real Velero {version}, its node agent and its AWS plugin; MinIO; PostgreSQL{more}"
        ))
    }

    pub fn upstream_crds(&self) -> anyhow::Result<&Path> {
        let folder = self.crds.as_deref();
        folder.context(
            "this bed needs the peers' CRDs in the folder that FARSHORE_UPSTREAM_CRDS names",
        )
    }

    fn of_site_recovery(&self) -> String {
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

/// The folder with Velero's programs. Nothing stands in for them: the lab does that.
pub fn velero() -> anyhow::Result<PathBuf> {
    required("Testudo", &VELERO)
}

/// The folder with Velero and the plugins that it needs for a VM.
pub fn velero_for_vms() -> anyhow::Result<PathBuf> {
    required("this story", &[&["velero"], &VELERO_PLUGINS[..]].concat())
}

/// The folder with the programs of Ramen's peers, and the original operator.
pub fn ramen() -> anyhow::Result<PathBuf> {
    required("Ramen", &RAMEN)
}

/// The folder with TopoLVM and the CSI sidecars.
pub fn topolvm() -> anyhow::Result<PathBuf> {
    Peers::from_environment()?.upstream_crds()?;
    required("this story", &TOPOLVM)
}

/// The folder with VolSync, TopoLVM and Velero.
pub fn volsync() -> anyhow::Result<PathBuf> {
    topolvm()?;
    let files = [
        "volsync/client.sh",
        "volsync/server.sh",
        "volsync/crds.yaml",
    ];
    required("this story", &[BESIDE_VOLSYNC, files].concat())
}

/// The folder with ceph-csi, csi-addons and Velero.
pub fn ceph() -> anyhow::Result<PathBuf> {
    Peers::from_environment()?.upstream_crds()?;
    let files = [
        "cephcsi",
        "csi-provisioner",
        "csi-node-driver-registrar",
        "csi-addons/crds.yaml",
    ];
    required("this story", &[BESIDE_CEPH, files].concat())
}

/// The folder with TopoLVM, KubeVirt's controllers and DRBD 9.
pub fn storage() -> anyhow::Result<PathBuf> {
    topolvm()?;
    required("this story", &["virt-controller", "drbd/drbd.ko"])
}

/// The folder with CloudNativePG's program and the manifest of its release.
pub fn cloudnativepg() -> anyhow::Result<PathBuf> {
    required("this story", &["cloudnative-pg", "cloudnative-pg.yaml"])
}

/// The folder with external-dns and its CRD DNSEndpoint.
pub fn external_dns() -> anyhow::Result<PathBuf> {
    required("this story", &["external-dns", "external-dns-crd.yaml"])
}

/// The folder with the programs that KubeVirt runs on a node.
pub fn libvirt() -> anyhow::Result<PathBuf> {
    storage()?;
    required(
        "the libvirt story",
        &[
            "virt-handler",
            "virt-chroot",
            "virt-launcher",
            "virt-launcher-monitor",
            "libvirt-hook-client",
        ],
    )
}

fn required(engine: &str, programs: &[&str]) -> anyhow::Result<PathBuf> {
    let complete = |folder: &PathBuf| programs.iter().all(|name| folder.join(name).is_file());
    folder("FARSHORE_PEERS")?.filter(complete).with_context(|| {
        format!(
            "{engine}'s bed needs these programs in the folder that FARSHORE_PEERS names: {}",
            programs.join(", ")
        )
    })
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
