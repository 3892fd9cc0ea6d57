//! Testudo's story: a PostgreSQL under writes is synced by real Velero, drilled, failed over, and recovered from a lost site.
//!
//! The hub is east, which is the standby when west is lost.

mod application;
pub mod applications;
mod benchmark;
mod manual;
mod point;
mod timing;
mod user;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use serde_json::{Value, json};

use self::application::Start;
use self::user::{INSTANCE, VELERO, command, object, operate, protected_on, time};
use super::Variant;
use crate::api::{Api, CORE, holds, is_ready, items, text};
use crate::clusters;
use crate::layout::Cluster::{self, East, West};
use crate::shell::{progress, until};
use crate::stories::database::ledger::{self, Ledger};
use crate::stories::database::{Database, SHOP, client};

#[derive(Clone, Copy, ValueEnum)]
pub enum Step {
    StartApp,
    Install,
    Sync,
    ByHand,
    Drill,
    Failover,
    Reprotect,
    LoseSite,
    ForcedFailover,
    SiteReturns,
    Undo,
    Schedule,
    FirstPoint,
    Point,
    PointReprotect,
    Small,
    Grow,
    Large,
}

pub(super) fn steps(variant: Variant) -> &'static [Step] {
    match variant {
        Variant::Benchmark => &[
            Step::StartApp,
            Step::Install,
            Step::Small,
            Step::Grow,
            Step::Large,
        ],
        Variant::Points => &[
            Step::StartApp,
            Step::FirstPoint,
            Step::Point,
            Step::PointReprotect,
        ],
        _ => &Step::value_variants()[..Step::FirstPoint as usize],
    }
}

pub(super) async fn take(step: Step) -> anyhow::Result<()> {
    match step {
        Step::StartApp => {
            command("kubectl --context east apply -f examples/testudo/postgresql.yaml").await?;
            client::start(&application::serving(East, SHOP).await?).await
        }
        Step::Install => {
            manual::install().await?;
            // From here on the story starts each sync, so that none runs beside a measurement.
            user::set_schedules("@yearly").await?;
            protected_on(East).await?;
            timing::print_last_runs().await
        }
        Step::Sync => {
            timing::sync(&operate("synconce").await?).await?;
            protected_on(East).await
        }
        Step::ByHand => timing::by_hand().await,
        Step::Drill => drill().await,
        Step::Failover => planned_failover().await,
        Step::Reprotect => reprotect().await,
        Step::LoseSite => {
            start_a_backup_on_west().await?;
            lose_west().await
        }
        Step::ForcedFailover => forced_failover(&[East, West, East], 2, Start::BaseBackup).await,
        Step::SiteReturns => {
            clusters::power_on(West).await?;
            ledger::writes(West).await?;
            let shop = application::serving(West, SHOP).await?;
            application::started_from(&shop, Start::BaseBackup).await?;
            shop.holds(
                &Ledger::read()?.history_of(West),
                "every row from before the power cut",
            )
            .await
        }
        Step::Undo => undo().await,
        Step::Schedule => timing::shortest_interval().await,
        Step::FirstPoint => point::take_first().await,
        Step::Point => point::restore().await,
        Step::PointReprotect => point::reprotected().await,
        Step::Small => benchmark::small().await,
        Step::Grow => benchmark::grow().await,
        Step::Large => benchmark::large().await,
    }
}

async fn drill() -> anyhow::Result<()> {
    let point = time(&object(INSTANCE).await?, "/status/rpo/recoveryPoint")?;
    command("kubectl apply -f examples/testudo/6-drill.yaml").await?;
    user::completed("disasterdrills/friday").await?;
    let copy = application::serving(West, "shop-drill").await?;
    application::started_from(&copy, Start::BaseBackup).await?;
    copy.holds(
        &Ledger::read()?.committed_before(point),
        "every row from before the recovery point",
    )
    .await?;
    command("kubectl delete -f examples/testudo/6-drill.yaml --timeout 15m").await?;
    let west = Api::new(West, "admin").await?;
    until("the drill's namespace to go", async || {
        let left = west
            .list(&format!(
                "{CORE}/namespaces?fieldSelector=metadata.name%3Dshop-drill"
            ))
            .await?;
        left.is_empty().then_some(()).context("it is still there")
    })
    .await?;
    protected_on(East).await
}

async fn planned_failover() -> anyhow::Result<()> {
    let instance = object(INSTANCE).await?;
    let mut conditions = items(&instance, "/status/conditions").iter();
    let expected = conditions.find(|condition| condition["type"] == "ExpectedDowntime");
    let expected = expected.context("the instance has no condition ExpectedDowntime")?;
    progress(&format!("  time  {}", text(expected, "/message")));
    let failover = user::apply_operation("4-failover.yaml", "shop-failover").await?;
    nothing_was_lost(&failover, West, &[East, West]).await?;
    let shop = application::serving(West, SHOP).await?;
    let ledger = Ledger::read()?;
    ledger.endpoints_before(West, user::step(&failover, "ScaleUpTarget")?.start, 0)?;
    application::started_from(&shop, Start::CleanShutdown).await?;
    timing::failover(&failover, ledger.outage(West)?).await
}

/// Checks a lossless failover. `turns` has each site that has served so far.
async fn nothing_was_lost(failover: &Value, to: Cluster, turns: &[Cluster]) -> anyhow::Result<()> {
    for condition in ["Lossless", "SourceFenced"] {
        ensure!(
            holds(failover, condition),
            "the failover does not report {condition}=True"
        );
    }
    ledger::writes(to).await?;
    let shop = Database::answering(to, SHOP).await?;
    let ledger = Ledger::read()?;
    ledger.served_in_turn(turns)?;
    let all = ledger.committed_before(ledger::now());
    shop.holds(&all, "every committed row").await?;
    application::stopped(to.peer()).await
}

async fn reprotect() -> anyhow::Result<()> {
    user::apply_operation("5-reprotect.yaml", "shop-reprotect").await?;
    protected_on(West).await?;
    ledger::writes(West).await
}

/// Returns at the worst moment for a power cut: the database is between its hooks, or its clone is mounted.
async fn start_a_backup_on_west() -> anyhow::Result<()> {
    let name = user::create_operation("syncdata").await?;
    let west = Api::new(West, "admin").await?;
    let status = until("Velero to copy the volume", async || {
        let status = object(&format!("disasteroperations/{name}")).await?["status"].take();
        let copies = west.list(&format!("{VELERO}/podvolumebackups")).await?;
        let mut phases = copies.iter().map(|copy| text(copy, "/status/phase"));
        let copying = phases.any(|phase| matches!(phase, "Accepted" | "Prepared" | "InProgress"));
        (copying || status["state"] == "Failed")
            .then_some(status)
            .context("no PodVolumeBackup is in progress")
    })
    .await?;
    ensure!(status["state"] != "Failed", "{name} has failed: {status}");
    Ok(())
}

async fn lose_west() -> anyhow::Result<()> {
    progress("  West loses power: its node and its control plane");
    clusters::power_off(West).await
}

/// `pods` is how many the application had on east earlier. No pod that held the volumes for a sync may add to them.
async fn forced_failover(turns: &[Cluster], pods: usize, start: Start) -> anyhow::Result<()> {
    let failover = user::apply_operation("7-source-lost.yaml", "shop-source-lost").await?;
    ensure!(
        !holds(&failover, "SourceFenced"),
        "the failover reports a lost site as fenced"
    );
    ledger::writes(East).await?;
    let shop = application::serving(East, SHOP).await?;
    let ledger = Ledger::read()?;
    ledger.served_in_turn(turns)?;
    ledger.endpoints_before(East, user::step(&failover, "ScaleUpTarget")?.start, pods)?;
    application::started_from(&shop, start).await?;
    let point = time(&failover, "/status/recoveryPoint")?;
    shop.holds(
        &ledger.committed_before(point),
        "every row from before the reported recovery point",
    )
    .await?;
    ledger.print_loss(West, &shop.rows().await?, point)
}

async fn undo() -> anyhow::Result<()> {
    let hub = Api::new(East, "admin").await?;
    until("the hub to offer an undo", async || {
        let west = hub.get(&format!("{}/clusters/west", user::TESTUDO)).await?;
        ensure!(is_ready(&west), "{}", text(&west, "/status/message"));
        let instance = object(INSTANCE).await?;
        let offered = items(&instance, "/status/availableOperations").contains(&json!("undo"));
        ensure!(offered, "{}", text(&instance, "/status/message"));
        Ok(())
    })
    .await?;
    operate("undo").await?;
    protected_on(West).await?;
    ledger::writes(West).await?;
    let shop = application::serving(West, SHOP).await?;
    shop.holds(
        &Ledger::read()?.history_of(West),
        "every row but those that east took meanwhile",
    )
    .await
}
