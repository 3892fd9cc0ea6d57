//! The Linux guest of `files/linux`, as its node and KubeVirt see it.

use anyhow::{Context, ensure};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::disks::{Backing, Disk};
use super::user::command;
use crate::api::{Api, KUBEVIRT, holds, text};
use crate::layout::Cluster::{self, East};
use crate::nodes;
use crate::shell::{now, progress, until};
use crate::stories::database::{Database, SHOP};

pub const VM: &str = "db01";
/// Each volume, with the offset of its file system.
pub const VOLUMES: [(&str, u32); 2] = [("root", 32 << 20), ("log", 0)];

/// Writes the images to new volumes on east, as CDI would, and creates the VM.
pub async fn create() -> anyhow::Result<()> {
    command("kubectl --context east apply -f testing/bed/files/linux/claims.yaml").await?;
    let api = Api::new(East, "admin").await?;
    for (volume, _) in VOLUMES {
        let claim = format!("{VM}-{volume}");
        let bound = async || Backing::of_claim(&api, SHOP, &claim).await;
        let Backing { node, device, .. } = until(&format!("PVC {claim}"), bound).await?;
        // A new thin volume reads as zeros.
        let copy = format!(
            "dd if=/usr/share/{volume}.img of={device} bs=1M iflag=direct oflag=direct conv=sparse,fsync"
        );
        nodes::run(node, &copy).await?;
    }
    command("kubectl --context east apply -f testing/bed/files/linux/vm.yaml").await
}

pub fn instance_path(namespace: &str) -> String {
    format!("{KUBEVIRT}/namespaces/{namespace}/virtualmachineinstances/{VM}")
}

/// Waits until the guest agent has reported to KubeVirt, and returns the instance's address.
pub async fn address(site: Cluster, namespace: &str) -> anyhow::Result<String> {
    let api = Api::new(site, "admin").await?;
    let path = instance_path(namespace);
    until("the guest agent", async || {
        let instance = api.get(&path).await?;
        ensure!(holds(&instance, "AgentConnected"), "it is not connected");
        let address = text(&instance, "/status/interfaces/0/ipAddress");
        ensure!(!address.is_empty(), "the instance has no address");
        Ok(address.into())
    })
    .await
}

/// Checks a snapshot of each logical volume, below DRBD, after replaying its journal as a mount would.
pub async fn check_file_systems(site: Cluster, namespace: &str) -> anyhow::Result<()> {
    for (volume, offset) in VOLUMES {
        let Backing { node, device, .. } =
            Disk::new(VM, volume).backing_in(site, namespace).await?;
        let check = format!(
            "set -e
            lvcreate --snapshot --setactivationskip n --name check {device}
            copy=$(losetup --find --show --offset {offset} /dev/bed/check)
            trap 'udevadm settle && losetup --detach $copy && lvremove --yes bed/check' EXIT
            e2fsck -p -E journal_only $copy || [ $? = 1 ]
            e2fsck -f -n $copy"
        );
        nodes::run(node, &check).await?;
    }
    progress(&format!(
        "  ok  e2fsck finds no damage on the disks of {namespace}/{VM} on {}",
        site.name()
    ));
    Ok(())
}

/// When replication to the site last stopped, by its kernel's log. A test's snapshots hold the disks of that moment.
pub async fn last_disconnection(site: Cluster) -> anyhow::Result<Timestamp> {
    // The log has its own clock, so a new line gives the present. The result can only be too early, by the time of this call.
    let script = format!(
        r"echo bed: now >/dev/kmsg
        dmesg | grep -E 'conn\( Connected ->' | tail -n {} | head -n 1
        dmesg | grep 'bed: now' | tail -n 1",
        VOLUMES.len()
    );
    let asked = now();
    let log = nodes::run(site.first_node(), &script).await?;
    let age = seconds_between(&log).with_context(|| format!("DRBD has not disconnected: {log}"))?;
    Ok(asked - SignedDuration::try_from_secs_f64(age)?)
}

/// The time between two lines of the kernel's log.
fn seconds_between(log: &str) -> Option<f64> {
    let time = |line: &str| {
        line.strip_prefix('[')?
            .split_once(']')?
            .0
            .trim()
            .parse::<f64>()
            .ok()
    };
    let (first, second) = log.split_once('\n')?;
    Some(time(second)? - time(first)?)
}

/// Checks that the site's PostgreSQL has kept running through the action.
pub async fn without_restart_on(
    site: Cluster,
    action: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let database = Database::answering(site, SHOP).await?;
    let started = async || database.query("SELECT pg_postmaster_start_time()").await;
    let before = started().await?;
    action.await?;
    ensure!(started().await? == before, "PostgreSQL has restarted");
    progress("  ok  PostgreSQL has not restarted");
    Ok(())
}

/// The site that serves, of those that have served in turn.
pub fn active(turns: &[Cluster]) -> anyhow::Result<Cluster> {
    turns.last().copied().context("no site has served")
}
