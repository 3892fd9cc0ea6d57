//! Checks that unprotecting and uninstalling leave nothing of Farshore's on the sites.

use anyhow::ensure;

use super::disks::{self, CLAIMS};
use crate::api::{Api, CORE, name, text};
use crate::kubevirt::STATE_LABEL;
use crate::layout::Cluster;
use crate::nodes;
use crate::shell::{progress, until};

/// Prints each DRBD device, each loop device but those with which the kubelet holds Block volumes, and each logical volume.
const DEVICES: &str = "ls /sys/block | grep drbd
    cat /sys/block/loop*/loop/backing_file 2>/dev/null | grep -v '^/var/lib/kubelet/plugins/.*/volumeDevices/pvc-'
    ls /dev/bed 2>/dev/null || true";

/// At the end web01 runs on east and db01 on west. East also keeps the db01 that its owner created, with its disks.
pub async fn none() -> anyhow::Result<()> {
    for site in Cluster::SITES {
        let api = Api::new(site, "admin").await?;
        let what = format!("Farshore's objects to leave {}", site.name());
        until(&what, async || {
            let left = on(site, &api).await?;
            ensure!(left.is_empty(), "left: {}", left.join(", "));
            Ok(())
        })
        .await?;
    }
    progress("  ok  no pod, claim, volume, loop device or DRBD device of Farshore's is left");
    Ok(())
}

/// Waits until east and west have no DRBD device, and only this many of TopoLVM's volumes.
pub async fn only_thin_volumes(owners: [usize; 2]) -> anyhow::Result<()> {
    let list = "ls /sys/block | grep drbd; lvs --noheadings -o lv_name --select pool_lv=pool";
    for (site, owners) in Cluster::SITES.into_iter().zip(owners) {
        until(
            &format!("Farshore's volumes to leave {}", site.name()),
            async || {
                let left = nodes::run(site.first_node(), list).await?;
                ensure!(left.lines().count() == owners, "it has {left}");
                Ok(())
            },
        )
        .await?;
    }
    progress("  ok  no volume or DRBD device of Farshore's is left");
    Ok(())
}

async fn on(site: Cluster, api: &Api) -> anyhow::Result<Vec<String>> {
    let mut left = Vec::new();
    for pod in api.list(&format!("{CORE}/pods")).await? {
        if !name(&pod).starts_with("virt-launcher-") {
            left.push(format!("pod {}", name(&pod)));
        }
    }
    let state = match site {
        Cluster::West => disks::TPM.claim(api, "shop").await?,
        _ => format!("{STATE_LABEL}-db01-"),
    };
    let owners: &[&str] = match site {
        Cluster::West => &["db01"],
        _ => &["db01", "web01-root", "web01-data", "installer"],
    };
    let mut volumes = Vec::new();
    for claim in api.list(CLAIMS).await? {
        let name = name(&claim);
        if owners.contains(&name) || name.starts_with(&state) && !name.contains("drbd") {
            volumes.push(text(&claim, "/spec/volumeName").to_owned());
        } else {
            left.push(format!("claim {name}"));
        }
    }
    let is_left = |name: &&str| !volumes.iter().any(|volume| volume == name);
    let all = api.list(&format!("{CORE}/persistentvolumes")).await?;
    left.extend(
        all.iter()
            .map(name)
            .filter(is_left)
            .map(|name| format!("volume {name}")),
    );
    for node in site.nodes() {
        let devices = nodes::run(node, DEVICES).await?;
        let devices = devices.lines().filter(is_left);
        left.extend(devices.map(|device| format!("{device} on {}", node.hostname())));
    }
    Ok(left)
}
