//! Everyday work on east's two nodes while the guests write: GitOps, a cluster upgrade, and retiring a node.

use std::ops::Range;

use anyhow::ensure;

use super::user::{command, output, reported, show};
use super::{BOTH, checks, disks, protected_on, standby};
use crate::layout::Cluster::{East, West};
use crate::layout::Node;
use crate::nodes;
use crate::shell::{progress, until};

/// Less than any disk, the TPM's included.
const INCREMENTAL_KIB: Range<u64> = 0..4 * 1024;
/// The claims of web01 have 128 MiB, part of which a file system takes. A second copy of any disk is more.
const WEB01_KIB: Range<u64> = 100 * 1024..130 * 1024;

pub async fn reapply() -> anyhow::Result<()> {
    let before = checks::instances()?;
    for _ in 0..2 {
        command("kubectl --context east apply -f testing/bed/files/vms.yaml").await?;
    }
    protected_on(East).await?;
    checks::same_instances(&before)
}

/// As in an unattended upgrade, the next drain does not wait for the VMs of the last.
pub async fn drain_site() -> anyhow::Result<()> {
    forget_resyncs().await?;
    for node in East.nodes() {
        drain(node).await?;
        standby::uncordon(node).await?;
    }
    protected_on(East).await?;
    resynced(INCREMENTAL_KIB).await
}

pub async fn drained_failover() -> anyhow::Result<()> {
    forget_resyncs().await?;
    drain(East.first_node()).await?;
    // Emulated nodes are slow to attach volumes.
    command("pgctl failover shop --to west --budget 15m --timeout 20m --yes --wait").await?;
    standby::emptied(East.first_node()).await?;
    reported(
        "protectionrequests/web01",
        "StandbyNodeDrained",
        Some(true),
        &[],
    )
    .await?;
    standby::uncordon(East.first_node()).await?;
    protected_on(West).await?;
    resynced(INCREMENTAL_KIB).await
}

/// Moves the standby of web01, whose volumes are local to east's first node.
pub async fn move_standby() -> anyhow::Result<()> {
    let (before, old) = (checks::instances()?, East.first_node());
    let mut devices = Vec::new();
    for disk in disks::ALL.iter().filter(|disk| disk.vm == "web01") {
        devices.push(disk.backing(East).await?.device);
    }
    forget_resyncs().await?;

    // These are the owner's claims, which are recreated only with this consent.
    let uid = output("kubectl -n dr-metro get protectionrequest web01 -o jsonpath={.metadata.uid}")
        .await?;
    command(&format!(
        "kubectl --context east -n shop label --overwrite pvc web01-root web01-data \
         siterecovery.trilio.io/protection-request-uid={uid}"
    ))
    .await?;
    let evacuate = format!(
        "kubectl dr node evacuate {} --cluster east --within-site",
        old.name()
    );
    show(&format!("{evacuate} --dry-run 2>&1")).await?;
    command(&format!("{evacuate} --yes --timeout 30m")).await?;

    protected_on(West).await?;
    resynced(WEB01_KIB).await?;
    until("the old volumes to be deleted", async || {
        let left = format!(
            "ls /sys/block | grep drbd; ls {} 2>/dev/null; true",
            devices.join(" ")
        );
        let left = nodes::run(old, &left).await?;
        ensure!(left.is_empty(), "{} has {left}", old.hostname());
        Ok(())
    })
    .await?;
    progress("  ok  the old node has no device or volume of the replica");
    checks::same_instances(&before)?;
    checks::no_restarts(BOTH).await
}

/// The workload manager may have been evicted too, and checks no eviction until it is back. In an upgrade, the node's
/// reboot gives it that time.
async fn drain(node: Node) -> anyhow::Result<()> {
    standby::drain(node).await?;
    command(
        "kubectl --context east -n trilio-site-recovery-system rollout status deployment/workload-control-plane --timeout 10m",
    )
    .await
}

/// West's only node takes part in every resync, so its kernel's log has them all.
async fn forget_resyncs() -> anyhow::Result<()> {
    nodes::run(West.first_node(), "dmesg -c").await.map(drop)
}

async fn resynced(kib: Range<u64>) -> anyhow::Result<()> {
    standby::resynced(West.first_node(), kib).await
}
