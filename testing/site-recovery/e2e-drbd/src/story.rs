//! What happens to the pair. Each chapter begins and ends with both sides in sync, east Primary unless it says otherwise.

use anyhow::{Result, ensure};
use farshore_runtime::node_report::NodeReport;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDResourceStatus;
use farshore_site_recovery_api::meta::annotations::{FORCE_PRIMARY, RESOLVE_SPLIT_BRAIN};
use serde_json::json;
use tokio::time::Instant;

use crate::pair::{
    acknowledged, ask, both_hold, checksum, count, cut_link, give, is_alone, numbers, read, says,
    set_link, stop_counting, write,
};
use crate::site::{DISK_BYTES, RESOURCE, SECRET, Site, device, volume};
use crate::{difference, one_moment, restore, strict, takeover, tls};

/// The steps that can run by themselves, after the first sync.
pub const STEPS: [&str; 6] = [
    "strict",
    "one-moment",
    "restore",
    "difference",
    "takeover",
    "tls",
];

/// Runs these [`STEPS`], or the whole story.
pub async fn run(east: &Site<'_>, west: &Site<'_>, only: &[String]) -> Result<()> {
    let begun = Instant::now();
    let kept = |what: &str| println!("{:>4} s  kept  {what}", begun.elapsed().as_secs());
    first_sync(east, west).await?;
    kept("the agents load the module, and two disks are copied");
    let runs = |step: &str| only.is_empty() || only.iter().any(|named| named == step);
    if runs("strict") && east.has_drbd_9() {
        strict::run(east, west, kept).await?;
    } else if runs("strict") {
        println!(
            "        SKIPPED  strict: it needs DRBD 9, in the folder that FARSHORE_PEERS names"
        );
    }
    if runs("one-moment") {
        one_moment::run(east, west, kept).await?;
    }
    if runs("restore") {
        restore::run(east, west, kept).await?;
    }
    if runs("difference") {
        difference::run(east, west, kept).await?;
    }
    let version = east.run("head -1 /proc/drbd").await?;
    if !only.is_empty() {
        if runs("takeover") {
            takeover::run(east, west, kept).await?;
        }
        if runs("tls") {
            tls::run(east, west, kept).await?;
        }
        println!("DRBD {version}");
        return Ok(());
    }
    planned_failover(east, west).await?;
    kept("a planned failover waits for the open device and loses nothing, there and back");
    standstill(east, west).await?;
    kept("the standby's disks stop at one moment of a writer that goes on");
    lost_link(east, west).await?;
    kept("without the link, the standby is not promoted unforced; with it, it catches up");
    split_brain(east, west).await?;
    kept("a split brain is told, outlives an agent, and ends with the chosen side's data");
    growth(east, west).await?;
    kept("a disk grows, and another joins");
    crash(east, west).await?;
    kept("the Primary loses power: nothing acknowledged is lost, and it returns as the standby");
    takeover::run(west, east, kept).await?;
    let memory = west
        .run("grep -E 'VmHWM|RssAnon' /proc/$(head -1 /agents)/status | xargs")
        .await?;
    leftovers(east, west).await?;
    kept("what an earlier DRBDResource left in kernel and metadata passes for no copy");
    silent_tools(east).await?;
    kept("a node whose state cannot be read stops saying Ready");
    farewell(east, west).await?;
    kept("nothing is left but the data, and no log or report has the shared secret");
    println!("DRBD {version}; memory of an agent: {memory}");
    Ok(())
}

async fn first_sync(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    let before = [checksum(&east.disk(0)?), checksum(&east.disk(1)?)];
    east.protect(true, 2).await?;
    west.protect(false, 2).await?;
    for (index, before) in (0..).zip(before) {
        both_hold(east, west, index, &before).await?;
    }
    let has = |s: &DRBDResourceStatus, type_| {
        s.conditions
            .iter()
            .any(|c| c.type_ == type_ && c.status == "True")
    };
    east.until("names its module and offers its devices", |s| {
        has(s, condition::LEGACY_MODULE) != east.has_drbd_9() && has(s, condition::FRONTEND_READY)
    })
    .await
}

async fn planned_failover(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    let written = write(east, 0, 1).await?;
    east.run(&format!("exec 4<>{}; sleep 9999 & echo $! >/vm", device(0)))
        .await?;
    ask(east, Role::Secondary, 2).await?;
    east.until("says that its device is open", |s| says(s, "held open"))
        .await?;
    east.run("kill $(cat /vm)").await?;
    give(east, Role::Secondary, 2).await?;
    give(west, Role::Primary, 2).await?;
    ensure!(read(west, 0).await? == written, "west reads other data");
    let written = write(west, 0, 2).await?;
    give(west, Role::Secondary, 3).await?;
    give(east, Role::Primary, 3).await?;
    ensure!(read(east, 0).await? == written, "east reads other data");
    both_hold(east, west, 0, &written).await
}

async fn standstill(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    count(east).await?;
    west.patch(json!({"spec": {"heldUntil": "2999-01-01T00:00:00Z"}}))
        .await?;
    west.until("stands still", |s| {
        s.held_until.is_some() && s.disk_state == Some(DiskState::Outdated)
    })
    .await?;
    let held = numbers(west)?;
    ensure!(
        (0..=1).contains(&(held[0] - held[1])),
        "the disks show two moments: {held:?}"
    );
    acknowledged(east, held[0] + 3).await?;
    ensure!(numbers(west)? == held, "a disk was written during the hold");
    ensure!(
        west.run("nft list tables").await?.is_empty(),
        "the barrier stays"
    );
    stop_counting(east).await?;
    west.patch(json!({"spec": {"heldUntil": null}})).await?;
    both_hold(east, west, 1, &read(east, 1).await?).await
}

async fn lost_link(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    cut_link(east, west).await?;
    let written = write(east, 0, 3).await?;
    give(east, Role::Secondary, 4).await?;
    east.until("counts what west lacks", |s| {
        s.out_of_sync_bytes == Some(256 << 10)
    })
    .await?;
    // DRBD itself would promote it.
    ask(west, Role::Primary, 4).await?;
    west.until("refuses the role", |s| {
        says(s, "is Consistent") && s.role == Some(Role::Secondary)
    })
    .await?;
    give(west, Role::Secondary, 5).await?;
    give(east, Role::Primary, 5).await?;
    set_link(east, true).await?;
    both_hold(east, west, 0, &written).await
}

async fn split_brain(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    cut_link(east, west).await?;
    west.annotate(FORCE_PRIMARY, Some("6")).await?;
    give(west, Role::Primary, 6).await?;
    let (given_up, chosen) = (write(east, 0, 4).await?, write(west, 0, 5).await?);
    give(east, Role::Secondary, 6).await?;
    set_link(east, true).await?;
    // With 8.4, the side that finds it first may hang up before the other has.
    let tells = async |site: &Site<'_>| {
        site.until("tells a split brain", |s| s.split_brain == Some(true))
            .await
    };
    let witness = tokio::select! {
        told = tells(east) => told.map(|()| east)?,
        told = tells(west) => told.map(|()| west)?,
    };
    witness.start_agent().await?;
    witness
        .run("until grep -q 'another agent' /agent.log; do sleep 0.2; done")
        .await?;
    witness.kill_agent().await?;
    // A new generation, which the second agent alone can speak of.
    witness.forget_status().await?;
    tells(witness).await?;
    ensure!(
        checksum(&east.disk(0)?) == given_up,
        "data was given up before anybody chose"
    );
    for site in [east, west] {
        site.annotate(RESOLVE_SPLIT_BRAIN, Some("west")).await?;
    }
    both_hold(east, west, 0, &chosen).await?;
    for site in [east, west] {
        site.annotate(RESOLVE_SPLIT_BRAIN, None).await?;
    }
    give(west, Role::Secondary, 7).await?;
    give(east, Role::Primary, 7).await
}

async fn growth(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    let (bytes, third) = (2 * DISK_BYTES, checksum(&east.disk(2)?));
    for site in [west, east] {
        let disk = json!({"node-name": format!("{}-data0", site.name), "size": bytes});
        site.machine
            .lock()
            .await
            .control("block_resize", disk)
            .await?;
        site.patch(json!({"spec": {"volumes": [volume(0, bytes), volume(1, DISK_BYTES)], "joining": volume(2, DISK_BYTES)}})).await?;
    }
    for site in [east, west] {
        site.until("has grown", |s| {
            s.volumes[0].size_bytes == Some(bytes as i64)
        })
        .await?;
        let joined = |s: &DRBDResourceStatus| {
            s.joining
                .as_ref()
                .is_some_and(|v| [v.disk_state, v.peer_disk_state] == [DiskState::UpToDate; 2])
        };
        site.until("has a third disk", joined).await?;
    }
    both_hold(east, west, 2, &third).await?;
    both_hold(east, west, 0, &write(east, 0, 15).await?).await?;
    for site in [east, west] {
        site.patch(json!({"spec": {"volumes": [volume(0, bytes), volume(1, DISK_BYTES), volume(2, DISK_BYTES)], "joining": null}})).await?;
    }
    give(east, Role::Primary, 7).await
}

/// Ends with west Primary.
async fn crash(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    count(east).await?;
    let last = acknowledged(east, 10).await?;
    east.machine.lock().await.cut_power().await?;
    west.until("is alone", is_alone).await?;
    west.annotate(FORCE_PRIMARY, Some("8")).await?;
    give(west, Role::Primary, 8).await?;
    let found = numbers(west)?;
    ensure!(
        found.iter().all(|n| *n >= last),
        "write {last} was acknowledged, and west has {found:?}"
    );
    let written = write(west, 0, 6).await?;
    // Its DRBDResource still says Primary.
    east.restart().await?;
    east.until("leaves the role to west", |s| {
        says(s, "its peer on west is still Primary")
    })
    .await?;
    give(east, Role::Secondary, 8).await?;
    both_hold(east, west, 0, &written).await?;
    both_hold(east, west, 1, &read(west, 1).await?).await
}

/// Begins and ends with west Primary.
async fn leftovers(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    east.kill_agent().await?;
    east.patch(json!({"metadata": {"finalizers": null}}))
        .await?;
    east.unprotect().await?;
    west.unprotect().await?;
    // The VM runs on without protection, so DRBD has no note of what it writes.
    west.run("dd if=/dev/urandom of=/published/west-data0 bs=256k count=1 seek=7 conv=fsync")
        .await?;
    let written = checksum(&west.disk(0)?);
    west.protect(true, 1).await?;
    east.protect(false, 1).await?;
    east.start_agent().await?;
    both_hold(east, west, 0, &written).await
}

async fn silent_tools(site: &Site<'_>) -> Result<()> {
    site.run("mv /sbin/drbdsetup /").await?;
    site.until("does not know its role", |s| s.role == Some(Role::Unknown))
        .await?;
    site.run("mv /drbdsetup /sbin").await.map(drop)
}

async fn farewell(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    let data = read(west, 0).await?;
    // East's DRBDResource lost its finalizer in `leftovers`, so two volumes were never released.
    let orphans = format!("{RESOURCE}-v1.volumes\n{RESOURCE}-v2.volumes\n");
    for (site, orphans) in [(east, orphans.as_str()), (west, "")] {
        site.unprotect().await?;
        let left = site
            .run("drbdsetup events2 --now all; ls /var/lib/drbd/farshore")
            .await?;
        ensure!(
            left == format!("exists -\n{orphans}lock"),
            "left on {}: {left}",
            site.name
        );
        ensure!(
            checksum(&site.disk(0)?) == data,
            "the data on {} has changed",
            site.name
        );
        let mut log = site.run("cat /agent.log").await?;
        let reports = log.lines().filter_map(NodeReport::from_line);
        log += &reports
            .flat_map(|r| r.files.into_values())
            .collect::<String>();
        // Of the file, of `drbdsetup show` and of the kernel's log.
        for part in [
            "shared-secret \"***\"",
            "_this_host",
            "successful: Agreed network protocol",
        ] {
            ensure!(log.contains(part), "no report of {} has {part}", site.name);
        }
        // Its beginning, which no quoting changes.
        ensure!(
            log.contains("drbdadm adjust") && !log.contains(&SECRET[..8]),
            "the log on {}:\n{log}",
            site.name
        );
    }
    Ok(())
}
