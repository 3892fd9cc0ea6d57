//! Strict mode on DRBD 9: writes wait unless they reach two UpToDate disks.

use anyhow::{Result, ensure};
use farshore_common::conditions;
use farshore_site_recovery_api::conditions::resource::{STRICT_MODE, SUSPENDED};

use crate::pair::{acknowledged, count, is_alone, numbers, settled, stop_counting};
use crate::site::Site;

/// Begins and ends without strict mode.
pub async fn run(east: &Site<'_>, west: &Site<'_>, kept: impl Fn(&str)) -> Result<()> {
    set_strict(east, west, true).await?;
    upgrade(east, west).await?;
    kept("strict: the configuration of an earlier release is replaced without a disconnect");
    standby_disk_fails(east, west).await?;
    kept("strict: writes wait while the standby's disk fails, and it then gets all of them");
    standby_reboots(east, west).await?;
    kept(
        "strict: no write is acknowledged after the standby has lost power, until one copy is allowed",
    );
    primary_disk_fails(east, west).await?;
    kept("strict: writes wait after the primary's disk has failed, until one copy is allowed");
    Ok(())
}

pub async fn set_strict(east: &Site<'_>, west: &Site<'_>, on: bool) -> Result<()> {
    for site in [east, west] {
        site.set_options(on.then_some(r#"{"strict":true}"#)).await?;
    }
    for site in [east, west].into_iter().filter(|_| on) {
        reports(site, "Enforced", "").await?;
    }
    Ok(())
}

async fn reports(site: &Site<'_>, reason: &str, words: &str) -> Result<()> {
    site.until(&format!("reports {reason}: {words}"), |status| {
        let mode = conditions::get(&status.conditions, STRICT_MODE);
        mode.is_some_and(|c| c.reason == reason && c.message.contains(words))
    })
    .await
}

/// Waits until the writer has made progress.
async fn goes_on(site: &Site<'_>) -> Result<()> {
    acknowledged(site, acknowledged(site, 0).await? + 3)
        .await
        .map(drop)
}

async fn upgrade(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    const OPTION: &str = "quorum-minimum-redundancy";
    let changes = async || {
        east.run("dmesg | grep -cE ' (conn|susp-io|repl)[(] '")
            .await
    };
    count(east).await?;
    let before = changes().await?;
    for site in [west, east] {
        site.run(&format!("cd /var/lib/drbd/farshore; sed -i 's/{OPTION} 2; //' *.res; for file in *.res; do drbdsetup resource-options ${{file%.res}} --{OPTION}=off; done")).await?;
        site.restart_agent().await?;
        reports(site, "Enforced", "").await?;
        let disks = site
            .run(&format!("drbdsetup show | grep -c {OPTION}"))
            .await?;
        ensure!(disks == "2", "{disks} disks on {} have {OPTION}", site.name);
    }
    ensure!(changes().await? == before, "replication was interrupted");
    stop_counting(east).await
}

async fn standby_disk_fails(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    const RESYNCS: &str = "dmesg | grep -c -e '-> WFBitMapS'";
    let resyncs = east.run(&format!("{RESYNCS} || true")).await?;
    count(east).await?;
    west.fail_disk(0, true).await?;
    reports(east, SUSPENDED, "a disk on west").await?;
    let last = acknowledged(east, 0).await?;
    // The agent attaches the disk again. The resync fails, or waits if a write is held.
    east.run(&format!(
        "until [ $({RESYNCS}) -gt {resyncs} ]; do sleep 0.5; done; sleep 3"
    ))
    .await?;
    reports(east, SUSPENDED, "a disk on west").await?;
    let (now, found) = (acknowledged(east, 0).await?, numbers(west)?[0]);
    // DRBD completes the write that meets the failure.
    ensure!(
        now == last && now <= found + 1,
        "write {now} was acknowledged, after {last}, and west has {found}"
    );
    west.fail_disk(0, false).await?;
    allow_resync(east, west).await
}

/// Lifts the mode until the disks are in sync, as `allow-single-site` does.
async fn allow_resync(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    set_strict(east, west, false).await?;
    goes_on(east).await?;
    stop_counting(east).await?;
    settled(east, west).await?;
    set_strict(east, west, true).await
}

async fn standby_reboots(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    count(east).await?;
    west.machine.lock().await.cut_power().await?;
    east.until("is alone", is_alone).await?;
    reports(east, SUSPENDED, "is not connected").await?;
    let (last, found) = (acknowledged(east, 0).await?, numbers(west)?);
    ensure!(
        found.iter().all(|n| *n >= last),
        "write {last} was acknowledged, and west has {found:?}"
    );
    west.restart().await?;
    // The held write blocks the resync, unless DRBD loses the connection again and has nothing left to send on the next one.
    east.until("reports a resync that waits, or its end", |status| {
        conditions::get(&status.conditions, STRICT_MODE).is_some_and(|c| {
            c.reason == "Enforced" || c.message.contains("a disk on west needs a resync")
        })
    })
    .await?;
    let now = acknowledged(east, 0).await?;
    let states = east.run("drbdsetup status").await?;
    ensure!(
        now == last || states.matches("peer-disk:UpToDate").count() == 2,
        "write {now} was acknowledged, after {last}, in this state:\n{states}"
    );
    allow_resync(east, west).await
}

async fn primary_disk_fails(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    count(east).await?;
    east.fail_disk(0, true).await?;
    reports(east, SUSPENDED, "a disk on east has failed").await?;
    // An agent's look takes as long as several writes.
    west.restart_agent().await?;
    reports(west, "Enforced", "").await?;
    let (last, found) = (acknowledged(east, 0).await?, numbers(east)?[0]);
    ensure!(
        last <= found + 1,
        "write {last} was acknowledged, and east has {found}"
    );
    set_strict(east, west, false).await?;
    goes_on(east).await?;
    stop_counting(east).await?;
    east.fail_disk(0, false).await?;
    east.restart_agent().await?;
    settled(east, west).await
}
