//! The story of `--unattended`: the Linux guest has a witness and an automatic plan, and its client knows only a name.
//! Each fault has a step, and so has its end. No step starts a failover.

pub mod clients;
mod isolation;
mod runs;
pub mod setup;
mod witness;

use std::time::Duration;

use anyhow::ensure;

use super::linux::{active, without_restart_on};
use super::user::reported;
use super::{BOTH, checks, linux};
use crate::layout::Cluster::{self, East, Hub, West};
use crate::shell::{now, progress, until};
use crate::stories::database::ledger::{self, Ledger};
use crate::stories::database::{Database, SHOP};
use crate::{clusters, dns, nodes};

/// The sites that have served, in their turns.
const AT_FIRST: &[Cluster] = &[East];
const AFTER_ISOLATION: &[Cluster] = &[East, West];
const AFTER_POWER_CUT: &[Cluster] = &[East, West, East];

pub async fn lose_hub() -> anyhow::Result<()> {
    without_restart_on(East, async {
        cut_power(Hub, East).await?;
        // Twice the hold-down, so that a timer that wrongly pauses the guest would have ended.
        tokio::time::sleep(Duration::from_secs(60)).await;
        serves(AT_FIRST, BOTH).await
    })
    .await
}

pub async fn hub_returns() -> anyhow::Result<()> {
    without_restart_on(East, async {
        restore_power(Hub).await?;
        dns::start_external_dns().await?;
        recovered(AT_FIRST).await
    })
    .await
}

pub async fn lose_standby() -> anyhow::Result<()> {
    without_restart_on(East, async {
        cut_power(West, East).await?;
        reported(witness::GROUP, "WitnessArmed", Some(false), &[]).await?;
        serves(AT_FIRST, &[East]).await?;
        runs::only_automatic(AT_FIRST).await
    })
    .await
}

pub async fn standby_returns() -> anyhow::Result<()> {
    without_restart_on(East, async {
        restore_power(West).await?;
        recovered(AT_FIRST).await
    })
    .await
}

pub async fn isolate_primary() -> anyhow::Result<()> {
    if witness::is_released().await? {
        isolation::end().await?;
    }
    if !isolation::has_begun(East).await? {
        witness::before_fault(East).await?;
    }
    progress("  East is cut off from the hub and from west. Clients still reach it");
    isolation::begin(East).await?;
    taken_over(AFTER_ISOLATION).await
}

pub async fn end_isolation() -> anyhow::Result<()> {
    without_restart_on(West, async {
        progress("  East is connected again");
        isolation::end().await?;
        has_no_guest(East).await?;
        recovered(AFTER_ISOLATION).await
    })
    .await
}

pub async fn lose_primary() -> anyhow::Result<()> {
    if witness::is_released().await? {
        restore_power(West).await?;
    }
    cut_power(West, West).await?;
    taken_over(AFTER_POWER_CUT).await
}

pub async fn primary_returns() -> anyhow::Result<()> {
    without_restart_on(East, async {
        restore_power(West).await?;
        recovered(AFTER_POWER_CUT).await
    })
    .await
}

/// Cuts a cluster's power while the witness is armed for `primary`. A step that is repeated may find it off.
async fn cut_power(cluster: Cluster, primary: Cluster) -> anyhow::Result<()> {
    if !clusters::has_power(cluster) {
        return Ok(());
    }
    witness::before_fault(primary).await?;
    progress(&format!(
        "  Cluster {} loses power: its node and its control plane",
        cluster.name()
    ));
    clusters::power_off(cluster).await
}

async fn restore_power(cluster: Cluster) -> anyhow::Result<()> {
    if clusters::has_power(cluster) {
        return Ok(());
    }
    progress(&format!("  Cluster {} has power again", cluster.name()));
    clusters::power_on(cluster).await
}

/// Waits until the last site serves the client after an automatic run, and prints how long that took.
async fn taken_over(turns: &[Cluster]) -> anyhow::Result<()> {
    let site = active(turns)?;
    let run = runs::completed(site).await?;
    serves(turns, &[site]).await?;
    runs::only_automatic(turns).await?;

    let (ledger, lost) = (Ledger::read()?, site.peer());
    let (last_commit, first_commit) = ledger.last_takeover()?;
    for (what, time) in [
        ("the old guest's last answer", ledger.last_answer(lost)?),
        ("the run's start", run.start),
        ("the run's end, with the name changed", run.end),
        ("the first commit on the other site", first_commit),
    ] {
        let seconds = time.duration_since(last_commit).as_secs();
        progress(&format!(
            "  time  from the last commit on {} to {what}: {seconds} s",
            lost.name()
        ));
    }
    Ok(())
}

/// Waits until the witness is armed again after a fault, and checks both sites.
async fn recovered(turns: &[Cluster]) -> anyhow::Result<()> {
    witness::armed_again(active(turns)?).await?;
    serves(turns, BOTH).await?;
    runs::only_automatic(turns).await
}

/// Checks that the guests have answered in these turns, and that the last has every acknowledged row and the only
/// instance among the `connected` sites.
async fn serves(turns: &[Cluster], connected: &[Cluster]) -> anyhow::Result<()> {
    let site = active(turns)?;
    ledger::writes(site).await?;
    ledger::answers(site).await?;
    let alone = async || checks::only_instance(linux::VM, site, connected).await;
    until("the VM to have one instance", alone).await?;
    let ledger = Ledger::read()?;
    ledger.served_in_turn(turns)?;
    ledger.answered_in_turn(turns)?;
    let rows = ledger.committed_before(now());
    let database = Database::answering(site, SHOP).await?;
    database.holds(&rows, "every acknowledged row").await
}

/// Asks the node, because a paused QEMU could outlive its instance.
async fn has_no_guest(site: Cluster) -> anyhow::Result<()> {
    let name = site.name();
    until(
        &format!("the old guest on {name} to be killed"),
        async || {
            let list = "cat /proc/[0-9]*/comm 2>/dev/null | grep '^qemu' || true";
            let found = nodes::run(site.first_node(), list).await?;
            ensure!(found.is_empty(), "its node still has the process {found}");
            Ok(())
        },
    )
    .await?;
    progress(&format!("  ok  the old guest on {name} is gone"));
    Ok(())
}
