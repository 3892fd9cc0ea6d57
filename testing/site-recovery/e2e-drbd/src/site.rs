//! One site: its API server and its node, with what manager, placement and kubelet would do there.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;

use anyhow::Context;
use farshore_site_recovery_api::drbd_resource::DRBDResourceStatus;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::restore::{Phase, Restore};
use kube::CustomResourceExt;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::cluster::Cluster;
use crate::image::Image;
use crate::machine::Machine;

const SITES: [&str; 2] = ["east", "west"];
const ADDRESSES: [&str; 2] = ["192.0.2.1", "192.0.2.2"];
/// The same on both sites, as installers name them, and not the host name.
const NODE: &str = "worker-0";
const CORE: &str = "/api/v1/namespaces/shop";
const RESOURCES: &str = "/apis/siterecovery.trilio.io/v1alpha1/namespaces/shop/drbdresources";
pub const RESOURCE: &str = "drbd-shop-db01-1a2b3c4d";
/// Disks of a node, each with a second one for metadata.
pub const DISKS: i32 = 3;
pub const DISK_BYTES: u64 = 2 << 20;
pub const SECRET: &str = "only for \"the two\" of us";

pub struct Site<'a> {
    pub name: &'static str,
    side: usize,
    /// Whether the node has booted with its disks in reverse order.
    is_reversed: Cell<bool>,
    image: &'a Image,
    cluster: Cluster,
    pub machine: Mutex<Machine>,
}

/// A disk in the spec of the DRBDResource.
pub fn volume(index: i32, bytes: u64) -> Value {
    json!({"index": index, "name": format!("disk{index}"), "pvcName": format!("data{index}"), "storageClass": "virtio", "sizeBytes": bytes, "port": 7000 + index})
}

/// The device that a VM would use.
pub fn device(index: i32) -> String {
    format!("/dev/drbd{}", names::minor(7000 + index))
}

/// PVC, PV and size of each disk of a site. The PV's name is also that of its file.
fn claims(site: &str) -> Vec<(String, String, u64)> {
    let of = |index| {
        [
            (
                format!("data{index}"),
                format!("{site}-data{index}"),
                DISK_BYTES,
            ),
            (
                names::metadata_pvc(RESOURCE, index),
                format!("{site}-meta{index}"),
                1 << 20,
            ),
        ]
    };
    (0..DISKS).flat_map(of).collect()
}

fn path() -> String {
    format!("{RESOURCES}/{RESOURCE}")
}

async fn boot(image: &Image, side: usize, reversed: bool) -> anyhow::Result<Machine> {
    let mut disks: Vec<String> = claims(SITES[side]).into_iter().map(|c| c.1).collect();
    if reversed {
        disks.reverse();
    }
    Machine::boot(
        image,
        [SITES[side], SITES[1 - side]],
        ADDRESSES[side],
        &disks,
    )
    .await
}

impl<'a> Site<'a> {
    /// A site whose agent runs and has nothing to do. Its disks are full of noise.
    pub async fn start(image: &'a Image, side: usize) -> anyhow::Result<Self> {
        let name = SITES[side];
        let cluster = Cluster::start(name).await?;
        let create = async |path: &str, object| cluster.ask("POST", path, object).await;
        create(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
            json!(DRBDResource::crd()),
        )
        .await?;
        create("/api/v1/namespaces", json!({"metadata": {"name": "shop"}})).await?;
        create("/api/v1/nodes", json!({"metadata": {"name": NODE}})).await?;
        let secret = json!({"metadata": {"name": names::shared_secret(RESOURCE)}, "stringData": {"secret": SECRET}});
        create(&format!("{CORE}/secrets"), secret).await?;
        let mark = json!({"farshore.io/owner": format!("site-recovery/{RESOURCE}"), "farshore.io/role": "standby"});
        for (pvc, pv, bytes) in claims(name) {
            let mut file = File::create(image.folder.join(&pv))?;
            file.set_len(bytes)?;
            if bytes == DISK_BYTES {
                std::io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut file)?;
            }
            let spec = json!({"accessModes": ["ReadWriteOnce"], "volumeMode": "Block", "volumeName": pv, "resources": {"requests": {"storage": bytes.to_string()}}});
            create(
                &format!("{CORE}/persistentvolumeclaims"),
                json!({"metadata": {"name": pvc, "annotations": mark}, "spec": spec}),
            )
            .await?;
        }
        let machine = Mutex::new(boot(image, side, false).await?);
        let anchor = json!({"metadata": {"name": names::anchor_pod(RESOURCE)}, "spec": {"nodeName": NODE, "containers": [{"name": "anchor", "image": "anchor"}]}});
        create(&format!("{CORE}/pods"), anchor).await?;
        let site = Self {
            name,
            side,
            is_reversed: Cell::new(false),
            image,
            cluster,
            machine,
        };
        site.start_pods().await?;
        Ok(site)
    }

    /// Gives the node its power back. Its disks have other names than before.
    pub async fn restart(&self) -> anyhow::Result<()> {
        self.is_reversed.set(!self.is_reversed.get());
        *self.machine.lock().await = boot(self.image, self.side, self.is_reversed.get()).await?;
        self.forget_status().await?;
        // A real node keeps the agent's folder. This one has lost it, as one does that was installed anew.
        self.start_pods().await
    }

    async fn start_pods(&self) -> anyhow::Result<()> {
        let anchor = format!("{CORE}/pods/{}/status", names::anchor_pod(RESOURCE));
        let anchor = self
            .cluster
            .ask("PATCH", &anchor, json!({"status": {"phase": "Running"}}))
            .await?;
        let uid = anchor["metadata"]["uid"].as_str().unwrap_or_default();
        let devices = format!("/var/lib/kubelet/pods/{uid}/volumeDevices/kubernetes.io~csi");
        // As a CSI driver publishes them: nodes of their own, which do not tell the kernel's name.
        self.run(&format!("mkdir -p {devices} /published; cd /sys/block; for d in vd*; do pv=$(cat $d/serial); cp -a /dev/$d /published/$pv; ln -s /published/$pv {devices}; done")).await?;
        // The kubelet binds each to a file of its own.
        self.run(&format!("cd /published; for pv in *; do d=/var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/$pv/dev; mkdir -p $d; touch $d/{uid}; mount -o bind /published/$pv $d/{uid}; done")).await?;
        self.run(&format!("echo '{}' >/kubeconfig", self.cluster.kubeconfig))
            .await?;
        self.start_agent().await
    }

    /// Starts an agent; [`Self::kill_agent`] kills the oldest.
    pub async fn start_agent(&self) -> anyhow::Result<()> {
        let env = format!(
            "KUBECONFIG=/kubeconfig NODE_NAME={NODE} POD_NAMESPACE=shop POD_NAME=agent RUST_LOG=info"
        );
        self.run(&format!(
            "{env} /drbd-node-agent >>/agent.log 2>&1 & echo $! >>/agents"
        ))
        .await
        .map(drop)
    }

    pub async fn kill_agent(&self) -> anyhow::Result<()> {
        self.run("kill -9 $(head -1 /agents); sed -i 1d /agents")
            .await
            .map(drop)
    }

    /// Runs a line of shell on the node.
    pub async fn run(&self, command: &str) -> anyhow::Result<String> {
        self.machine
            .lock()
            .await
            .run(command)
            .await
            .context(self.name)
    }

    /// Creates the DRBDResource, with so many disks.
    pub async fn protect(&self, source: bool, disks: i32) -> anyhow::Result<()> {
        let end = |side: usize| json!({"nodeName": NODE, "address": ADDRESSES[side]});
        let resource = json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "DRBDResource", "metadata": {"name": RESOURCE},
            "spec": {
                "nodeName": NODE, "vmRef": {"name": "db01"}, "zone": "metro", "cluster": self.name, "peerCluster": SITES[1 - self.side],
                "role": if source { "Primary" } else { "Secondary" }, "roleEpoch": 1, "initialSource": source,
                "volumes": (0..disks).map(|index| volume(index, DISK_BYTES)).collect::<Vec<_>>(),
                "local": end(self.side), "peer": end(1 - self.side),
                // Emulated nodes on a busy machine answer late.
                "net": {"pingIntervalSeconds": 3, "pingTimeoutTenths": 50, "connectIntervalSeconds": 3, "timeoutTenths": 100},
            },
        });
        self.cluster
            .ask("POST", RESOURCES, resource)
            .await
            .map(drop)
    }

    pub async fn patch(&self, patch: Value) -> anyhow::Result<()> {
        self.cluster.ask("PATCH", &path(), patch).await.map(drop)
    }

    pub async fn annotate(&self, key: &str, value: Option<&str>) -> anyhow::Result<()> {
        self.patch(json!({"metadata": {"annotations": {key: value}}}))
            .await
    }

    /// Replaces `spec.options` with this JSON.
    pub async fn set_options(&self, text: Option<&str>) -> anyhow::Result<()> {
        let old = json!(self.resource().await?.spec.options);
        let new = serde_json::from_str(text.unwrap_or("{}"))?;
        let change = farshore_common::merge_patch::difference(&old, &new);
        self.patch(json!({"spec": {"options": change.unwrap_or(json!({}))}}))
            .await
    }

    pub async fn resource(&self) -> anyhow::Result<DRBDResource> {
        let stored = self.cluster.ask("GET", &path(), json!({})).await?;
        Ok(serde_json::from_value(stored)?)
    }

    /// Begins a new generation of the spec, so that [`Self::until`] takes no status of an earlier agent.
    pub async fn forget_status(&self) -> anyhow::Result<()> {
        let generation = self.resource().await?.metadata.generation;
        let hint = format!("any-{}", generation.unwrap_or_default());
        self.patch(json!({"spec": {"nodeHint": hint}})).await
    }

    /// Replaces the agent with a new process.
    pub async fn restart_agent(&self) -> anyhow::Result<()> {
        self.kill_agent().await?;
        self.forget_status().await?;
        self.start_agent().await
    }

    pub fn has_drbd_9(&self) -> bool {
        self.image.has_drbd_9
    }

    /// The frames that pass this node's end of the link during `work`.
    pub async fn capture(
        &self,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Vec<u8>> {
        let file = self.image.folder.join("link.pcap");
        let filter =
            json!({"qom-type": "filter-dump", "id": "capture", "netdev": "link", "file": file});
        self.machine
            .lock()
            .await
            .control("object-add", filter)
            .await?;
        work.await?;
        let filter = json!({"id": "capture"});
        self.machine
            .lock()
            .await
            .control("object-del", filter)
            .await?;
        Ok(fs::read(file)?)
    }

    /// Has every write to a disk fail from now on, or repairs it.
    pub async fn fail_disk(&self, index: i32, fails: bool) -> anyhow::Result<()> {
        let disk = format!("{}-data{index}", self.name);
        self.machine.lock().await.fail_disk(&disk, fails).await
    }

    /// Deletes the DRBDResource and waits until it is gone.
    pub async fn unprotect(&self) -> anyhow::Result<()> {
        self.cluster.ask("DELETE", &path(), json!({})).await?;
        self.cluster
            .until(&path(), Value::is_null)
            .await
            .map(drop)
            .context("waiting for the DRBDResource to go")
    }

    /// Waits until the agent says something of the present spec.
    pub async fn until(
        &self,
        what: &str,
        holds: impl Fn(&DRBDResourceStatus) -> bool,
    ) -> anyhow::Result<()> {
        let says = |object: &Value| {
            let is_fresh =
                object["status"]["observedGeneration"] == object["metadata"]["generation"];
            is_fresh && serde_json::from_value(object["status"].clone()).is_ok_and(|s| holds(&s))
        };
        let said = self.cluster.until(&path(), says).await;
        said.map(drop)
            .with_context(|| format!("waiting until {} {what}", self.name))
    }

    /// Waits until the agent has advanced the record of a restore.
    pub async fn until_restore_is(&self, phase: Phase) -> anyhow::Result<()> {
        let has_reached = |object: &Value| {
            let resource = serde_json::from_value(object.clone()).ok();
            resource
                .as_ref()
                .and_then(Restore::of)
                .is_some_and(|it| it.phase() == phase)
        };
        let reached = self.cluster.until(&path(), has_reached).await;
        reached
            .map(drop)
            .with_context(|| format!("waiting until the restore on {} is {phase:?}", self.name))
    }

    /// What is on a disk, below DRBD.
    pub fn disk(&self, index: i32) -> anyhow::Result<Vec<u8>> {
        Ok(fs::read(
            self.image.folder.join(format!("{}-data{index}", self.name)),
        )?)
    }

    /// Damages the last block of a disk, below DRBD.
    pub fn corrupt(&self, index: i32) -> anyhow::Result<()> {
        let disk = self.image.folder.join(format!("{}-data{index}", self.name));
        let file = fs::OpenOptions::new().write(true).open(disk)?;
        Ok(file.write_all_at(&[0xa5; 4096], DISK_BYTES - 4096)?)
    }

    /// What helps to see why something did not happen.
    pub async fn evidence(&self) -> String {
        let resource = self
            .cluster
            .ask("GET", &path(), json!({}))
            .await
            .unwrap_or_default();
        let node = self
            .run("sed 's/reconciling object{[^}]*}//' /agent.log | tail -15 | cut -c-300; dmesg | tail -50; cat /proc/drbd; drbdsetup status --verbose --statistics")
            .await;
        format!(
            "--- {}\n{}\n{}\n{}",
            self.name,
            resource["metadata"]["annotations"],
            resource["status"],
            node.unwrap_or_else(|e| format!("{e:#}"))
        )
    }
}
