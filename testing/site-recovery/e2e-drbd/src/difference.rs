//! Blocks that a verification has found to differ are overwritten only with a consent.

use anyhow::{Result, ensure};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::drbd_resource::DRBDResourceStatus;
use serde_json::json;

use crate::pair::{cut_link, read, set_link, settled, write};
use crate::site::Site;

/// When the two runs were asked for.
const RUNS: [&str; 2] = ["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"];

pub async fn run(east: &Site<'_>, west: &Site<'_>, kept: impl Fn(&str)) -> Result<()> {
    west.corrupt(1)?;
    let damaged = west.disk(1)?;
    east.run("dmesg -c >/dev/null").await?;
    let verify = json!({"verify": {"at": RUNS[0]}});
    east.set_options(Some(&verify.to_string())).await?;
    east.until("has found the difference", |it| differs(it) == Some(true))
        .await?;
    ensure!(
        east.run("dmesg | grep -c -e '-> Connecting' -e '-> WFConnection' || true")
            .await?
            == "0",
        "the new secret has disconnected the pair"
    );
    kept("difference: a verification finds a damaged block, and replication goes on");

    east.fail_disk(0, true).await?;
    write(east, 0, 1).await?;
    east.until("has lost a disk", |it| {
        it.disk_state == Some(DiskState::Diskless)
    })
    .await?;
    let written = write(east, 0, 2).await?;
    cut_link(east, west).await?;
    set_link(east, true).await?;
    east.run("until dmesg | grep -q 'Authentication of peer failed'; do sleep 0.5; done")
        .await?;
    east.until("has reconnected only the failed disk", |it| {
        connected(it) == [true, false]
    })
    .await?;
    ensure!(read(east, 0).await? == written, "east reads other data");
    ensure!(west.disk(1)? == damaged, "the block was overwritten");
    kept(
        "difference: after a lost link the block stays, and a Primary without its disk reconnects",
    );

    east.fail_disk(0, false).await?;
    let consent = json!({
        "verify": {"at": RUNS[1], "resync": true},
        "difference": {"run": RUNS[1], "blocks": "Released"},
    });
    east.set_options(Some(&consent.to_string())).await?;
    east.restart_agent().await?;
    east.until("has found no difference", |it| differs(it) == Some(false))
        .await?;
    east.set_options(None).await?;
    settled(east, west).await?;
    kept("difference: with the consent, the pair reconnects and is equal");
    Ok(())
}

/// The result of the last complete verification.
fn differs(status: &DRBDResourceStatus) -> Option<bool> {
    let last = status.verification.as_ref()?;
    last.completed_at
        .is_some()
        .then_some(last.differing_bytes > 0)
}

fn connected(status: &DRBDResourceStatus) -> Vec<bool> {
    let volumes = status.volumes.iter();
    Vec::from_iter(volumes.map(|it| it.connection_state == ConnectionState::Connected))
}
