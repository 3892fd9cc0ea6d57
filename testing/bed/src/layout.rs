//! The bed's clusters, nodes, addresses and folders.

use std::path::{Path, PathBuf};

/// The network namespace that holds the whole bed. It has no route out.
pub const NAMESPACE: &str = "farshore-bed";
/// The address of the bridge, and the nodes' default route.
pub const GATEWAY: &str = "10.77.0.1";
/// Where guests report their writes.
pub const LEDGER: &str = "10.77.0.1:9100";
/// The object store of Testudo's bed and of a VM's backups, and the keys of every bed's stores, which are valid only there.
pub const STORE: &str = "10.77.0.1:9000";
pub const STORE_KEYS: [&str; 2] = ["bed-access", "bed-secret"];

/// The engine that a bed is built for. It decides which clusters, nodes and images there are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Engine {
    SiteRecovery,
    Testudo,
    Ramen,
}

impl Engine {
    /// That of the running bed.
    pub fn current() -> Self {
        [Self::Testudo, Self::Ramen]
            .into_iter()
            .find(|engine| engine.marker().exists())
            .unwrap_or(Self::SiteRecovery)
    }

    /// Records it for all processes of a new bed.
    pub fn select(self) -> std::io::Result<()> {
        std::fs::write(self.marker(), "")
    }

    fn marker(self) -> PathBuf {
        state().join(format!("{self:?}").to_lowercase())
    }

    /// Where there are only the sites, east is the hub. That saves a control plane.
    pub fn clusters(self) -> &'static [Cluster] {
        match self {
            Self::Ramen if ramen_has_nodes() => &Cluster::SITES,
            Self::SiteRecovery | Self::Ramen => &Cluster::ALL,
            Self::Testudo => &Cluster::SITES,
        }
    }
}

/// A property of a bed, which all of its processes can read.
pub struct Setting(&'static str);

/// Each cluster has one node, named like its hostname label, as release 0.1.0 needs. Only a drain needs a second one.
pub const SINGLE_NODES: Setting = Setting("single-nodes");
/// The sites have TopoLVM, and nothing else differs.
pub const TOPOLVM: Setting = Setting("topolvm");
/// The sites have TopoLVM and more disks, and guests run in QEMU.
pub const STORAGE: Setting = Setting("storage");
/// The sites have KVM, TopoLVM, and KubeVirt's own virt-handler and virt-launcher.
pub const LIBVIRT: Setting = Setting("libvirt");
/// Testudo's sites have TopoLVM, and the image of CloudNativePG if the peers have it.
pub const APPLICATIONS: Setting = Setting("applications");
/// Ramen's sites each have a node, TopoLVM and VolSync. There is no Open Cluster Management.
pub const VOLSYNC: Setting = Setting("volsync");
/// The same, with Ceph, ceph-csi and csi-addons in place of TopoLVM and VolSync.
pub const CEPH: Setting = Setting("ceph");
/// The nodes have none of Farshore's images, and pull them from a registry.
pub const REGISTRY: Setting = Setting("registry");
/// The database's client commits without a pause, so that a power cut meets a write.
pub const FULL_LOAD: Setting = Setting("full-load");

/// Whether this is a bed of Ramen's with real data: each site has a node, and east is also the hub.
pub fn ramen_has_nodes() -> bool {
    VOLSYNC.is_set() || CEPH.is_set()
}

impl Setting {
    pub fn set(&self) -> std::io::Result<()> {
        std::fs::write(state().join(self.0), "")
    }

    pub fn unset(&self) -> std::io::Result<()> {
        std::fs::remove_file(state().join(self.0))
    }

    pub fn is_set(&self) -> bool {
        state().join(self.0).exists()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Cluster {
    Hub = 1,
    East = 2,
    West = 3,
}

impl Cluster {
    pub const ALL: [Self; 3] = [Self::Hub, Self::East, Self::West];
    pub const SITES: [Self; 2] = [Self::East, Self::West];

    pub fn name(self) -> &'static str {
        match self {
            Self::Hub => "hub",
            Self::East => "east",
            Self::West => "west",
        }
    }

    /// The other site.
    pub fn peer(self) -> Self {
        match self {
            Self::East => Self::West,
            _ => Self::East,
        }
    }

    pub fn nodes(self) -> impl Iterator<Item = Node> {
        let count = match (Engine::current(), self) {
            (Engine::SiteRecovery, Self::East) if !SINGLE_NODES.is_set() => 2,
            (Engine::Ramen, Self::West) if ramen_has_nodes() => 1,
            (Engine::Testudo, Self::Hub) | (Engine::Ramen, Self::Hub | Self::West) => 0,
            _ => 1,
        };
        (1..=count).map(move |number| Node {
            cluster: self,
            number,
        })
    }

    pub fn first_node(self) -> Node {
        Node {
            cluster: self,
            number: 1,
        }
    }

    /// Where nodes, pods and users reach the API server, through a relay that can delay its answers.
    pub fn address(self) -> String {
        format!("10.77.{}.1", self as u8)
    }

    /// Where the control plane itself listens.
    pub fn loopback(self) -> String {
        format!("127.0.{}.1", self as u8)
    }

    /// The first three bytes of the Services' addresses.
    pub fn service_prefix(self) -> String {
        format!("10.{}.0", 110 + self as u8)
    }

    /// The addresses of its API server and nodes, of its pods, and of its Services.
    pub fn ranges(self) -> [String; 3] {
        [
            format!("10.77.{}.0/24", self as u8),
            format!("10.{}.0.0/16", 100 + self as u8),
            format!("{}.0/24", self.service_prefix()),
        ]
    }

    pub fn folder(self) -> PathBuf {
        state().join(self.name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    pub cluster: Cluster,
    pub number: u8,
}

impl Node {
    pub fn all() -> impl Iterator<Item = Self> {
        Cluster::ALL.into_iter().flat_map(Cluster::nodes)
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|node| node.name() == name || node.hostname() == name)
    }

    /// The label `kubernetes.io/hostname`.
    pub fn hostname(self) -> String {
        format!("{}-{}", self.cluster.name(), self.number)
    }

    /// The name of the Node. It usually differs from the hostname label, as it does with most cloud providers.
    pub fn name(self) -> String {
        if SINGLE_NODES.is_set() {
            return self.hostname();
        }
        format!("{}.bed.example", self.hostname())
    }

    pub fn address(self) -> String {
        format!("10.77.{}.{}", self.cluster as u8, 10 + self.number)
    }

    pub fn pod_range(self) -> String {
        format!("10.{}.{}.0/24", 100 + self.cluster as u8, self.number)
    }
}

pub fn repository() -> &'static Path {
    let bed = Path::new(env!("CARGO_MANIFEST_DIR"));
    bed.ancestors().nth(2).unwrap_or(bed)
}

fn cache() -> PathBuf {
    let home = || std::env::home_dir().unwrap_or_default().join(".cache");
    let cache = std::env::var_os("XDG_CACHE_HOME").map_or_else(home, PathBuf::from);
    cache.join("farshore")
}

/// What was fetched from package archives. It outlives a bed.
pub fn packages() -> PathBuf {
    cache().join("bed-packages")
}

/// Everything of the running bed. `down` removes it.
pub fn state() -> PathBuf {
    cache().join("bed")
}

/// Where `--release` is unpacked.
pub fn release() -> PathBuf {
    state().join("release")
}

/// Where a user types the manual's commands: the unpacked release, or else the repository.
pub fn user_folder() -> PathBuf {
    let release = Some(release()).filter(|folder| folder.exists());
    release.unwrap_or_else(|| repository().into())
}

/// Logs and objects of the last test that failed.
pub fn evidence() -> PathBuf {
    cache().join("bed-failure")
}

/// Whether the running bed is Ramen's. The stories `--volsync` and `--ceph` only borrow parts of that.
pub fn is_ramen_bed() -> bool {
    Engine::current() == Engine::Ramen && !ramen_has_nodes()
}
