//! Reboots both nodes of east while they hold only standby disks: one after a drain, the other without warning.

use std::ops::Range;

use anyhow::ensure;

use super::user::{command, reported};
use super::{BOTH, VMS, checks};
use crate::api::{Api, CORE, name};
use crate::layout::Cluster::{East, West};
use crate::layout::Node;
use crate::shell::{progress, until};
use crate::{clusters, nodes};

/// The node of web01, whose Filesystem claim the kubelet can unmount only once the agent has let go of it.
const DRAINED: Node = Node {
    cluster: East,
    number: 1,
};
/// Less than the smallest disk of web01, and more than its guest writes in a quarter of an hour.
const INCREMENTAL_KIB: u64 = 15 * 1024;

/// Drains a node of east, and checks that it could be powered off.
pub async fn drain(node: Node) -> anyhow::Result<()> {
    let drained = node.name();
    command(&format!(
        "kubectl --context east drain {drained} --ignore-daemonsets --delete-emptydir-data --timeout 10m"
    ))
    .await?;
    no_pods(node).await?;
    emptied(node).await
}

async fn no_pods(node: Node) -> anyhow::Result<()> {
    let path = format!(
        "{CORE}/namespaces/shop/pods?fieldSelector=spec.nodeName%3D{}",
        node.name()
    );
    let pods = Api::new(East, "admin").await?.list(&path).await?;
    let pods: Vec<_> = pods.iter().map(name).collect();
    ensure!(pods.is_empty(), "the drained node has the pods {pods:?}");
    Ok(())
}

/// Waits until nothing of a VM is left on a node of east.
pub async fn emptied(node: Node) -> anyhow::Result<()> {
    until("the drained node to release its volumes", async || {
        no_pods(node).await?;
        let held = "ls /sys/block | grep drbd; cat /sys/block/loop*/loop/backing_file 2>/dev/null; grep /pvc- /proc/mounts; true";
        let held = nodes::run(node, held).await?;
        ensure!(held.is_empty(), "it has {held}");
        Ok(())
    })
    .await?;
    progress("  ok  the drained node has no anchor, device or mount of a VM");
    Ok(())
}

pub async fn uncordon(node: Node) -> anyhow::Result<()> {
    command(&format!("kubectl --context east uncordon {}", node.name())).await
}

pub async fn drain_and_reboot() -> anyhow::Result<()> {
    let api = Api::new(East, "admin").await?;
    drain(DRAINED).await?;
    reported("protectionrequests/web01", "Protected", Some(false), &[]).await?;
    checks::vms(&["web01"], West, BOTH, &[West]).await?;

    progress("  The drained node reboots, and the other node of east loses power");
    nodes::run(DRAINED, "sync").await?;
    for node in East.nodes() {
        nodes::power_off(node).await?;
    }
    checks::vms(VMS, West, BOTH, &[West]).await?;
    East.nodes().try_for_each(nodes::power_on)?;
    for node in East.nodes() {
        clusters::wait_for_node(&api, node).await?;
    }
    uncordon(DRAINED).await
}

/// Checks in the kernel's log, which began with the reboot, that the drained node got only what it had missed.
pub async fn resynced_incrementally() -> anyhow::Result<()> {
    resynced(DRAINED, 1..INCREMENTAL_KIB).await
}

/// Checks the size of all resyncs in a node's kernel log.
pub async fn resynced(node: Node, expected_kib: Range<u64>) -> anyhow::Result<()> {
    let log = nodes::run(node, "dmesg | grep 'Began resync' || true").await?;
    let kib = resynced_kib(&log);
    ensure!(
        expected_kib.contains(&kib),
        "{} has resynced {kib} KiB:\n{log}",
        node.hostname()
    );
    progress(&format!("  ok  {} has resynced {kib} KiB", node.hostname()));
    Ok(())
}

fn resynced_kib(log: &str) -> u64 {
    let amounts = log.split("(will sync ").skip(1);
    amounts
        .filter_map(|rest| rest.split(' ').next()?.parse::<u64>().ok())
        .sum()
}
