//! The story `--ceph`: real Ceph mirrors a PostgreSQL under writes. The application is relocated, failed over after a power cut,
//! and failed back. A second power cut meets a transfer.

use std::time::Duration;

use anyhow::ensure;
use clap::ValueEnum;

use super::shop::{self, manual};
use crate::api::{condition, text};
use crate::layout::Cluster::{East, West};
use crate::shell::{now, progress, until, until_every};
use crate::stories::database::{Database, SHOP, client, ledger};
use crate::{ceph, nodes};

const INTERVAL: &str = "1m";
/// What the manual says that the DRPC reports about a promotion that hangs.
const ADVICE: &str = "Stop rbd-mirror on this site";

#[derive(Clone, Copy, ValueEnum)]
pub enum Step {
    StartApp,
    Install,
    Protect,
    Relocate,
    LoseSite,
    Failover,
    SiteReturns,
    Failback,
    LoseSiteInTransfer,
    FailoverInTransfer,
    SiteReturnsAgain,
}

pub async fn take(step: Step) -> anyhow::Result<()> {
    match step {
        Step::StartApp => shop::start(manual::CEPH_CLASSES, "rbd", INTERVAL).await,
        Step::Install => shop::install(INTERVAL).await,
        Step::Protect => shop::protect("ceph-drpc.yaml").await,
        Step::Relocate => shop::relocate().await,
        Step::LoseSite => lose_west_between_transfers().await,
        Step::Failover => shop::fail_over().await,
        Step::SiteReturns | Step::SiteReturnsAgain => shop::west_returns().await,
        Step::Failback => fail_back().await,
        Step::LoseSiteInTransfer => lose_west_in_transfer().await,
        Step::FailoverInTransfer => tokio::try_join!(shop::fail_over(), free_promotion()).map(drop),
    }
}

async fn lose_west_between_transfers() -> anyhow::Result<()> {
    shop::protected_on_west().await?;
    // Ceph takes its snapshots on the minute. That is also when csi-addons reports the previous one.
    until("a pause between two transfers", async || {
        let second = now().as_second() % 60;
        ensure!((25..45).contains(&second), "a snapshot is recent or due");
        ensure!(!ceph::is_receiving(East).await?, "east still receives one");
        Ok(())
    })
    .await?;
    shop::lose_west().await
}

/// Relocates to west, whose image must have lost the rows that the failover has discarded.
async fn fail_back() -> anyhow::Result<()> {
    let earlier = Database::answering(East, SHOP).await?.rows().await?;
    // The ledger has the discarded rows too.
    ledger::clear()?;
    client::resume()?;
    ledger::writes(East).await?;
    shop::relocate().await?;
    let west = Database::answering(West, SHOP).await?;
    west.holds(&earlier, "every row that east had after the failover")
        .await?;
    // An ID is the time of its order.
    let rows = west.rows().await?;
    let mut old = rows.iter().filter(|id| Some(*id) <= earlier.last());
    ensure!(
        old.all(|id| earlier.contains(id)),
        "west has rows that the failover has discarded"
    );
    Ok(())
}

async fn lose_west_in_transfer() -> anyhow::Result<()> {
    shop::protected_on_west().await?;
    // The database alone writes so little that a transfer ends before it is seen.
    let ballast =
        "volume=$(awk '/^.dev.rbd/ { print $2; exit }' /proc/mounts) && [ -d \"$volume\" ] &&
        yes | dd of=$volume/ballast bs=1M count=200 iflag=fullblock conv=fsync";
    let transfer = until_every(Duration::from_millis(200), "a transfer", async || {
        ensure!(ceph::is_receiving(East).await?, "east receives nothing");
        Ok(())
    });
    nodes::run(West.first_node(), ballast).await?;
    transfer.await?;
    shop::lose_west().await?;
    ensure!(
        ceph::is_receiving(East).await?,
        "the transfer ended before the power cut"
    );
    progress("  ok  east has an incomplete snapshot");
    Ok(())
}

/// Follows the manual's section "A promotion hangs", if the DRPC gives that advice.
async fn free_promotion() -> anyhow::Result<()> {
    let advice = until("the promotion, or the advice", async || {
        let drpc = shop::drpc().await?;
        let message = text(condition(&drpc, "Available"), "/message");
        if message.contains(ADVICE) {
            return Ok(Some(message.to_owned()));
        }
        ensure!(drpc["status"]["phase"] == "FailedOver", "{message}");
        Ok(None)
    })
    .await?;
    let Some(advice) = advice else {
        progress("  The promotion did not hang, so the manual's remedy was not tested");
        return Ok(());
    };
    progress(&format!("  ok  the DRPC reports: {advice}"));
    progress("  Killing east's rbd-mirror");
    ceph::kill_mirror(East).await?;
    until("the promotion", async || {
        let phase = &shop::drpc().await?["status"]["phase"];
        ensure!(phase == "FailedOver", "the phase is {phase}");
        Ok(())
    })
    .await?;
    ceph::start_mirror(East)
}
