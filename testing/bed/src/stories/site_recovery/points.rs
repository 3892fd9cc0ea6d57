//! The story of `--points`: a guest with two disks on TopoLVM goes back to a point that was taken while it wrote.

use anyhow::{Context, ensure};

use super::disks::{APP, Disk};
use super::user::{ZONE, command, output, recoverable, show};
use super::{BOTH, checks, manual};
use crate::layout::Cluster::{self, East, West};
use crate::ledger;
use crate::shell::{progress, until};

pub const DISKS: [Disk; 2] = [APP[0], APP[1]];
const GROUP: &str = "protectiongroups/shop";
const REQUEST: &str = "protectionrequests/app01";
const KUBECTL: &str = "kubectl -n dr-metro";

pub async fn protect() -> anyhow::Result<()> {
    manual::configure_nodes().await?;
    for site in Cluster::SITES {
        let site = site.name();
        command(&format!(
            "kubectl --context {site} apply -f charts/zone-points-access.yaml"
        ))
        .await?;
    }
    // Emulated nodes take minutes to clone a snapshot and attach it.
    patch(ZONE, r#"{"failover":{"budgetSeconds":1200}}"#).await?;
    command("kubectl --context east apply -f testing/bed/files/points-vm.yaml").await?;
    checks::disks(&DISKS, East, BOTH, &[East]).await?;
    command("pgctl protect shop/app01 --zone metro --source east --wait --timeout 30m").await?;
    command("pgctl group create shop --vm app01").await?;
    recoverable(REQUEST).await?;
    protected_on(East).await
}

pub async fn restore() -> anyhow::Result<()> {
    let (least, instances) = (counts(|disk| disk.acknowledged)?, checks::instances()?);
    show("kubectl dr points pg/shop --now").await?;
    // One more write may be on the disk, and not yet in the ledger.
    let most = counts(|disk| disk.acknowledged + 1)?;
    // A hold that has failed may have left a point with the reason BeforeResync.
    let requested = r#"jsonpath='{.status.recoveryPoints[?(@.reason=="Requested")].name}'"#;
    let points = output(&format!("{KUBECTL} get {GROUP} -o {requested}")).await?;
    let point = points.split_whitespace().next();
    let point = point.context("the group lists no requested point")?;
    let restore = format!("kubectl dr restore pg/shop --point {point} --stay");
    until("later writes on west, and the resync's end", async || {
        for disk in DISKS {
            checks::holds(West, disk, most[0] + 5).await?;
        }
        command(&format!("{restore} --dry-run")).await
    })
    .await?;
    checks::same_instances(&instances)?;

    let mut replaced = Vec::new();
    for (disk, blocks) in DISKS.into_iter().zip(least) {
        replaced.push(disk.backing(West).await?);
        ledger::expect_restore(&disk.name(), blocks)?;
    }
    show(&format!("{restore} --yes --wait --timeout 30m")).await?;
    until("the guest to read its disks", async || {
        // The next read reports a violation, which no waiting undoes.
        let now = checks::instances().unwrap_or_default();
        ensure!(!now.contains(&instances[0]), "it has not reported");
        Ok(())
    })
    .await?;
    let found = counts(|disk| disk.found)?;
    ensure!(
        found.iter().zip(&most).all(|(found, most)| found <= most),
        "the VM found {found:?} blocks, and the point has at most {most:?}"
    );
    ensure!(
        ledger::is_one_moment(&found),
        "the disks are from different moments: {found:?}"
    );
    progress(&format!(
        "  ok  the disks have every block from before the point and none from after it, and are from one moment: {found:?}"
    ));
    for (disk, old) in DISKS.into_iter().zip(&replaced) {
        ensure!(
            disk.backing(West).await?.device != old.device,
            "{} is still on its old volume",
            disk.name()
        );
    }
    // No pod mounts the file system of the other disk.
    let kept = DISKS[0].count(&replaced[0]).await?;
    ensure!(kept > most[0], "the undo point has only {kept} blocks");
    progress(&format!(
        "  ok  the VM runs on clones, and its replaced volume keeps {kept} blocks"
    ));
    resynced().await
}

/// East gets the point in the background.
async fn resynced() -> anyhow::Result<()> {
    command("kubectl dr wait pg/shop --for protected --timeout 30m").await?;
    for (at, disk) in DISKS.into_iter().enumerate() {
        let replica = disk.count(&disk.backing(East).await?).await?;
        // The guest may still be booting, and have written nothing.
        let written = counts(|disk| disk.acknowledged.max(disk.found) + 1)?[at];
        ensure!(
            replica <= written,
            "east was not restored: it has {replica} blocks, and the guest at most {written}"
        );
    }
    recoverable(REQUEST).await?;
    protected_on(West).await
}

async fn patch(object: &str, spec: &str) -> anyhow::Result<()> {
    let patch = format!(r#"'{{"spec":{spec}}}'"#);
    command(&format!("{KUBECTL} patch {object} --type merge -p {patch}")).await
}

pub fn counts(of: fn(&ledger::Disk) -> u64) -> anyhow::Result<Vec<u64>> {
    let all = ledger::read()?;
    let count = |disk: Disk| {
        all.get(&disk.name())
            .map(of)
            .context("the ledger lacks a disk")
    };
    DISKS.into_iter().map(count).collect()
}

async fn protected_on(site: Cluster) -> anyhow::Result<()> {
    command("pgctl status shop --wait").await?;
    checks::disks(&DISKS, site, BOTH, BOTH).await
}
