//! The story `--volsync`: real VolSync replicates a PostgreSQL under writes from TopoLVM's snapshots. The application is
//! tested, relocated, and failed over after a power cut.

mod keys;

use std::time::Duration;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use k8s_openapi::jiff::Timestamp;

use super::shop::{self, manual};
use crate::api::{Api, RAMEN, text, time};
use crate::layout::Cluster::{East, West};
use crate::shell::{now, until_every, user};
use crate::stories::database::ledger::{self, Ledger};
use crate::stories::database::{Database, SHOP, client};
use crate::topolvm;

const INTERVAL: &str = "2m";

#[derive(Clone, Copy, ValueEnum)]
pub enum Step {
    StartApp,
    Install,
    Protect,
    Test,
    Relocate,
    LoseSite,
    Failover,
    SiteReturns,
    TestAgain,
    Unprotect,
}

pub async fn take(step: Step) -> anyhow::Result<()> {
    match step {
        Step::StartApp => shop::start(manual::VOLSYNC_CLASSES, "local", INTERVAL).await,
        Step::Install => shop::install(INTERVAL).await,
        Step::Protect => {
            shop::protect("volsync-drpc.yaml").await?;
            keys::are_hidden().await
        }
        Step::Test => {
            let (copy, point) = start_test().await?;
            let rows = Ledger::read()?.committed_before(point);
            copy.holds(&rows, "every row from before the test's sync time")
                .await?;
            end_test().await
        }
        Step::Relocate => shop::relocate().await,
        Step::LoseSite => lose_west().await,
        Step::Failover => shop::fail_over().await,
        Step::SiteReturns => {
            shop::west_returns().await?;
            keys::are_hidden().await
        }
        Step::TestAgain => {
            let rows = Database::answering(East, SHOP).await?.rows().await?;
            let (copy, _) = start_test().await?;
            copy.holds(&rows, "every row of east").await?;
            ensure!(
                copy.rows().await? == rows,
                "the copy has rows that the failover has discarded"
            );
            end_test().await
        }
        Step::Unprotect => {
            manual::run(manual::UNPROTECT).await?;
            topolvm::has_only(West, 0).await?;
            topolvm::has_only(East, 1).await?;
            client::resume()?;
            ledger::writes(East).await
        }
    }
}

/// Returns the copy on west, and the time before which it should have every row.
async fn start_test() -> anyhow::Result<(Database, Timestamp)> {
    manual::run(manual::TEST).await?;
    let hub = Api::new(East, "admin").await?;
    let tests = hub.list(&format!("{RAMEN}/drtests")).await?;
    let test = tests.iter().find(|test| test["spec"]["cleanup"] != true);
    let test = test.context("the hub has no DRTest")?;
    let copy = Database::answering(West, text(test, "/status/namespaces/shop")).await?;
    Ok((copy, time(test, "/status/lastGroupSyncTime")?))
}

async fn end_test() -> anyhow::Result<()> {
    keys::are_hidden().await?;
    manual::run(manual::CLEAN_UP).await
}

/// Cuts the power in the middle of a sync, when the replica has files that none of its snapshots has.
async fn lose_west() -> anyhow::Result<()> {
    shop::protected_on_west().await?;
    keys::are_hidden().await?;
    let log = format!(
        "kubectl --context east -n shop logs job/volsync-rsync-tls-dst-data-db-0 --since-time {:.0}",
        now()
    );
    until_every(Duration::from_millis(500), "the next sync", async || {
        ensure!(
            user(&log).await?.contains("] recv "),
            "east has received no file"
        );
        Ok(())
    })
    .await?;
    shop::lose_west().await
}
