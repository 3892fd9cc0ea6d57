//! Finds and reads a VM's data on a node, below DRBD.

use anyhow::{Context, bail};
use serde_json::Value;

use crate::api::{Api, CORE, KUBEVIRT, items, name, text};
use crate::kubevirt::{STATE_LABEL, claim_name};
use crate::layout::{Cluster, LEDGER, Node};
use crate::shell::until;
use crate::{ledger, nodes};

pub const CLAIMS: &str = "/api/v1/namespaces/shop/persistentvolumeclaims";

/// A volume of a VM of `files/vms.yaml`, or the state of its TPM.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Disk {
    pub vm: &'static str,
    volume: &'static str,
}

pub const ROOT_DISK: Disk = Disk::new("db01", "rootdisk");
pub const TPM: Disk = Disk::new("db01", "tpm");
pub const CD_ROM: Disk = Disk::new("web01", "cdrom");
pub const IMAGE: Disk = Disk::new("web01", "data");
pub const ALL: [Disk; 5] = [ROOT_DISK, TPM, Disk::new("web01", "root"), IMAGE, CD_ROM];
/// The disks of `files/storage-vm.yaml`, in the order in which its guest writes.
pub const APP: [Disk; 4] = [
    Disk::new("app01", "root"),
    Disk::new("app01", "data"),
    Disk::new("app01", "lvm"),
    Disk::new("app01", "san"),
];

/// The logical volume that holds a disk's data on one site.
pub struct Backing {
    pub node: Node,
    pub device: String,
    /// Whether the data is the file `disk.img` in a file system that the kubelet has mounted.
    is_image: bool,
}

impl Backing {
    pub async fn of_claim(api: &Api, namespace: &str, claim: &str) -> anyhow::Result<Self> {
        let path = format!("{CORE}/namespaces/{namespace}/persistentvolumeclaims/{claim}");
        let claim = api.get(&path).await?;
        let node = "/spec/nodeAffinity/required/nodeSelectorTerms/0/matchExpressions/0/values/0";
        let volume = text(&claim, "/spec/volumeName");
        let volume = api
            .get(&format!("{CORE}/persistentvolumes/{volume}"))
            .await?;
        Ok(Self {
            node: Node::named(text(&volume, node)).context("its volume has no node")?,
            device: match text(&volume, "/spec/csi/volumeHandle") {
                "" => text(&volume, "/spec/local/path").into(),
                handle => format!("/dev/bed/{handle}"),
            },
            is_image: claim["spec"]["volumeMode"] == "Filesystem",
        })
    }
}

impl Disk {
    pub const fn new(vm: &'static str, volume: &'static str) -> Self {
        Self { vm, volume }
    }

    /// Its name in the ledger.
    pub fn name(self) -> String {
        format!("{}/{}", self.vm, self.volume)
    }

    /// The claim that virt-controller would give the VM on this site.
    pub async fn claim(self, api: &Api, namespace: &str) -> anyhow::Result<String> {
        let vm = self.vm;
        if self == TPM {
            let path = format!(
                "{CORE}/namespaces/{namespace}/persistentvolumeclaims?labelSelector={STATE_LABEL}%3D{vm}"
            );
            let claims = api.list(&path).await?;
            return match claims.iter().map(name).collect::<Vec<_>>()[..] {
                [claim] => Ok(claim.into()),
                ref all => bail!("one claim must have the label {STATE_LABEL}={vm}, not {all:?}"),
            };
        }
        let object = virtual_machine(api, namespace, vm).await?;
        let mut volumes = items(&object, "/spec/template/spec/volumes").iter();
        let claim = volumes
            .find(|volume| volume["name"] == self.volume)
            .and_then(claim_name);
        Ok(claim.context("the VM has no claim for it")?.into())
    }

    pub async fn backing(self, site: Cluster) -> anyhow::Result<Backing> {
        self.backing_in(site, "shop").await
    }

    pub async fn backing_in(self, site: Cluster, namespace: &str) -> anyhow::Result<Backing> {
        let find = async {
            let api = Api::new(site, "admin").await?;
            let used = self.claim(&api, namespace).await?;
            let below = used.strip_suffix("-drbd");
            let mut backing = Backing::of_claim(&api, namespace, below.unwrap_or(&used)).await?;
            if self == TPM && below.is_none() {
                backing.is_image = false;
            }
            anyhow::Ok(backing)
        };
        find.await
            .with_context(|| format!("finding {} on {}", self.name(), site.name()))
    }

    /// How many of its blocks the logical volume holds.
    pub async fn count(self, backing: &Backing) -> anyhow::Result<u64> {
        let (disk, device) = (self.name(), &backing.device);
        let locate = if backing.is_image {
            format!(
                "data=$(findmnt --noheadings --first-only --output TARGET --source $(mountpoint --devno {device}))/disk.img"
            )
        } else {
            format!("data={device}")
        };
        // The file system is in use. A copy of it is recovered, as a mount after a power cut would do.
        let extract = if self == TPM {
            "dd if=$data of=/run/state bs=1M iflag=direct status=none && data=/run/records && rm -f $data &&
             { log=$(e2fsck -y -E journal_only /run/state 2>&1; debugfs -R \"dump /swtpm/records $data\" /run/state 2>&1)
               [ -e $data ] || ! echo \"$log\"; } &&"
        } else {
            ""
        };
        let script = format!("{locate} && {extract} guest count $data {disk}");
        let output = nodes::run(backing.node, &script).await?;
        output
            .parse()
            .with_context(|| format!("counting {disk}: {output}"))
    }
}

pub async fn virtual_machine(api: &Api, namespace: &str, vm: &str) -> anyhow::Result<Value> {
    api.get(&format!(
        "{KUBEVIRT}/namespaces/{namespace}/virtualmachines/{vm}"
    ))
    .await
}

/// Gives the CD-ROM its content. Its volume exists only once its VM has started.
pub async fn burn(site: Cluster) -> anyhow::Result<()> {
    let disk = CD_ROM.name();
    let instance = until("web01 to open its CD-ROM", async || {
        let found = ledger::read()?.remove(&disk);
        Ok(found.context("the ledger has no report")?.instance)
    })
    .await?;
    let Backing { node, device, .. } = CD_ROM.backing(site).await?;
    let script = format!("guest burn {LEDGER} {device} {disk} {instance}");
    nodes::run(node, &script).await.map(drop)
}
