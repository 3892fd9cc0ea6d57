//! What the steps of the story do to the pair, and how they check its disks.

use anyhow::{Result, ensure};
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourcePhase, DRBDResourceStatus};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::site::{Site, device};

pub async fn ask(site: &Site<'_>, role: Role, epoch: i64) -> Result<()> {
    site.patch(json!({"spec": {"role": role, "roleEpoch": epoch}}))
        .await
}

/// Asks for a role, and waits until it is carried out.
pub async fn give(site: &Site<'_>, role: Role, epoch: i64) -> Result<()> {
    ask(site, role, epoch).await?;
    site.until(&format!("is {role} in epoch {epoch}"), |s| {
        s.role == Some(role) && s.role_epoch == Some(epoch)
    })
    .await
}

pub fn says(status: &DRBDResourceStatus, words: &str) -> bool {
    status.message.as_ref().is_some_and(|m| m.contains(words))
}

pub fn is_alone(status: &DRBDResourceStatus) -> bool {
    status
        .volumes
        .iter()
        .all(|v| v.connection_state != ConnectionState::Connected)
}

pub async fn set_link(site: &Site<'_>, up: bool) -> Result<()> {
    site.machine
        .lock()
        .await
        .control("set_link", json!({"name": "link", "up": up}))
        .await
}

pub async fn cut_link(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    set_link(east, false).await?;
    east.until("is alone", is_alone).await?;
    west.until("is alone", is_alone).await
}

/// As soon as both sides say Ready, this disk has this checksum on both.
pub async fn both_hold(east: &Site<'_>, west: &Site<'_>, index: i32, wanted: &str) -> Result<()> {
    for site in [east, west] {
        site.until("is Ready", |s| s.phase == Some(DRBDResourcePhase::Ready))
            .await?;
    }
    for site in [east, west] {
        ensure!(
            checksum(&site.disk(index)?) == wanted,
            "disk {index} on {} has other data",
            site.name
        );
    }
    Ok(())
}

pub fn checksum(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Checksum of a disk as a VM would read it.
pub async fn read(site: &Site<'_>, index: i32) -> Result<String> {
    site.run(&format!(
        "sha256sum <{} >/sum; cut -c-64 /sum",
        device(index)
    ))
    .await
}

/// Writes noise to a block of 256 KiB, by its number, and gives the disk's checksum.
pub async fn write(site: &Site<'_>, index: i32, at: u64) -> Result<String> {
    site.run(&format!(
        "dd if=/dev/urandom of={} bs=256k count=1 seek={at} conv=fsync",
        device(index)
    ))
    .await?;
    read(site, index).await
}

/// Starts a writer that puts each number at the beginning of the first disk, then of the second. It goes on from where an
/// earlier one stopped.
pub async fn count(site: &Site<'_>) -> Result<()> {
    let both = format!(
        "for d in {} {}; do echo $n | dd of=$d bs=4k conv=sync,fsync; done",
        device(0),
        device(1)
    );
    site.run(&format!("touch /counting /acknowledged; n=$(wc -l </acknowledged); (while [ -e /counting ]; do n=$((n + 1)); {both}; echo >>/acknowledged; done; touch /counted) >/dev/null 2>&1 &")).await?;
    acknowledged(site, acknowledged(site, 0).await? + 3)
        .await
        .map(drop)
}

pub async fn stop_counting(site: &Site<'_>) -> Result<()> {
    site.run("rm /counting; until [ -e /counted ]; do sleep 0.1; done; rm /counted")
        .await
        .map(drop)
}

/// Waits until both counted disks are equal on both sides, with east Primary.
pub async fn settled(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    east.until("is Primary", |s| s.role == Some(Role::Primary))
        .await?;
    for index in [0, 1] {
        both_hold(east, west, index, &read(east, index).await?).await?;
    }
    Ok(())
}

/// Waits until the writer has got so far, and gives the last number that both disks have acknowledged.
pub async fn acknowledged(site: &Site<'_>, least: i64) -> Result<i64> {
    let last = site
        .run(&format!(
            "until n=$(wc -l </acknowledged); [ $n -ge {least} ]; do sleep 0.1; done; echo $n"
        ))
        .await?;
    Ok(last.parse()?)
}

/// The writer's numbers on the two disks.
pub fn numbers(site: &Site<'_>) -> Result<[i64; 2]> {
    let number = |index| -> Result<i64> {
        Ok(str::from_utf8(&site.disk(index)?[..16])?
            .trim_end_matches(['\0', '\n'])
            .parse()?)
    };
    Ok([number(0)?, number(1)?])
}
