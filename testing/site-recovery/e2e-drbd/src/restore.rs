//! A restore gives DRBD another disk below its metadata. The peer must get every block of it, however and whenever they meet.

use anyhow::{Result, ensure};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_core::drbd::restore::{Disk, Order, Phase, Restore};

use crate::pair::{both_hold, checksum, cut_link, read, set_link, write};
use crate::site::{DISK_BYTES, RESOURCE, Site};
use crate::strict::set_strict;

/// The bytes in which the clone differs from the disk that it replaces.
const DIFFERENCE: u64 = 256 << 10;
/// DRBD compares and sends a whole request of its sync, which is at most this large.
const REQUEST_BYTES: u64 = 1 << 20;
const _: () = assert!(REQUEST_BYTES < DISK_BYTES);

/// Begins and ends in sync, with east Primary and without strict mode.
pub async fn run(east: &Site<'_>, west: &Site<'_>, kept: impl Fn(&str)) -> Result<()> {
    let other = read(east, 1).await?;
    let restore = detach(east).await?;
    let point = replace_disk(east, 1).await?;
    finish(east, west, restore, &point).await?;
    both_hold(east, west, 1, &other).await?;
    let sent = sent_bytes(east).await?;
    ensure!(
        (DIFFERENCE..=REQUEST_BYTES).contains(&sent),
        "{sent} bytes were sent for {DIFFERENCE} that differ"
    );
    kept("restore: the peer gets a replaced disk, and only the blocks that differ are sent");

    cut_link(east, west).await?;
    write(east, 0, 2).await?;
    let restore = detach(east).await?;
    let point = replace_disk(east, 3).await?;
    east.machine.lock().await.cut_power().await?;
    east.restart().await?;
    finish(east, west, restore, &point).await?;
    kept("restore: the same for a peer that was behind, and after a power cut during the swap");

    if east.has_drbd_9() {
        set_strict(east, west, true).await?;
        let restore = detach(east).await?;
        let point = replace_disk(east, 4).await?;
        finish(east, west, restore, &point).await?;
        for site in [east, west] {
            site.set_options(None).await?;
        }
        both_hold(east, west, 0, &write(east, 0, 4).await?).await?;
        kept("restore: the same in strict mode");
    }
    forget(east).await
}

/// The agent writes the status at any time, so the patch has no resourceVersion.
async fn store(site: &Site<'_>, restore: &Restore) -> Result<()> {
    let mut patch = restore.patch(&site.resource().await?);
    if let Some(metadata) = patch["metadata"].as_object_mut() {
        metadata.remove("resourceVersion");
    }
    site.patch(patch).await
}

async fn forget(site: &Site<'_>) -> Result<()> {
    site.patch(serde_json::json!({"spec": {"restore": null}}))
        .await
}

/// Orders the restore of the first disk, as the hub does, and waits until DRBD has released it.
async fn detach(site: &Site<'_>) -> Result<Restore> {
    forget(site).await?;
    let resource = site.resource().await?;
    let volume = &resource.spec.volumes[0];
    let disk = Disk::new(&resource, volume, volume);
    let mut restore = Restore {
        order: Some(Order {
            epoch: resource.spec.role_epoch,
            ..Order::default()
        }),
        ..Restore::new("request", "shop", "noon", vec![disk], Default::default())
    };
    restore
        .clones_mut()
        .for_each(|(_, it)| it.bytes = volume.size_bytes);
    restore.reach(Phase::Readable);
    restore.reach(Phase::Cloned);
    store(site, &restore).await?;
    site.until_restore_is(Phase::Detached).await?;
    restore.reach(Phase::Detached);
    Ok(restore)
}

/// To DRBD, a clone is a disk whose content has changed while it was down. Returns the checksum of that content.
async fn replace_disk(site: &Site<'_>, at: u64) -> Result<String> {
    let disk = format!("/published/{}-data0", site.name);
    site.run(&format!(
        "dd if=/dev/urandom of={disk} bs={DIFFERENCE} count=1 seek={at} conv=fsync"
    ))
    .await?;
    Ok(checksum(&site.disk(0)?))
}

/// Reports the swap, as placement does, and checks both replicas.
async fn finish(east: &Site<'_>, west: &Site<'_>, mut restore: Restore, point: &str) -> Result<()> {
    for phase in [Phase::Swapped, Phase::Resyncing] {
        restore.reach(phase);
        store(east, &restore).await?;
    }
    set_link(east, true).await?;
    east.until_restore_is(Phase::Done).await?;
    east.until("is Primary", |s| s.role == Some(Role::Primary))
        .await?;
    ensure!(
        read(east, 0).await? == point,
        "the VM would read other data"
    );
    both_hold(east, west, 0, point).await
}

/// The data that the first disk has sent since it came up.
async fn sent_bytes(site: &Site<'_>) -> Result<u64> {
    let command = format!(
        "drbdsetup status {RESOURCE} --verbose --statistics | sed -n 's/.* sent:\\([0-9]*\\).*/\\1/p'"
    );
    Ok(site.run(&command).await?.parse::<u64>()? << 10)
}
