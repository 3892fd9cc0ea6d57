//! Site Recovery: a VM that was damaged after its recovery point, in the middle of its restore, and then in strict mode.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{condition, items, text};
use farshore_lab::recording::{Recording, parse};
use farshore_lab::storage::BLOCK_BYTES;
use farshore_lab::topology::SITES;
use farshore_lab::upgrade::{OBSERVATION, Recorder, created, ensure_survived, recorded, states};
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::restore::POINT;
use farshore_site_recovery_core::drbd::restore::{Phase, Restore};
use farshore_site_recovery_lab::user::{User, Vm};
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::site_recovery::{ensure_no_full_resync, upgrade_chart};

const STORY: &str = "site-recovery-points";
pub(super) const GROUP: &str = "hub/api/protectiongroups.siterecovery.trilio.io/dr-metro/shop";
const POLL: (Duration, Duration) = (Duration::from_millis(200), TIMEOUT);
/// Blocks that the guest leaves alone.
const FILE: Range<u64> = 2000..2100;
pub(super) const GOOD: u8 = 1;
pub(super) const DAMAGED: u8 = 2;

pub(super) fn vm() -> Vm {
    Vm::new("shop", "db01", 2, 32)
}

pub(super) fn points_of(group: &Value) -> Vec<&str> {
    let all = items(&group["status"]["recoveryPoints"]);
    all.map(|point| text(&point["name"])).collect()
}

async fn record(release: &Path) -> Result<()> {
    let mut options = LabOptions::virtual_time(1);
    // Keeps the recorded disks small.
    options.timings.guest_write = Duration::from_secs(3);
    let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    user.protect("east", &[vm()], "Online").await?;
    user.create_group("shop", &[vm()]).await?;
    user.vm_runs("east", &vm()).await?;
    points::allow(&lab).await?;
    write_file(&lab, GOOD).await?;
    let groups = user.hub("ProtectionGroup");
    let spec = json!({ "recoveryPoints": { "schedule": "@every 24h", "retention": "48h" } });
    groups.patch("shop", json!({ "spec": spec })).await?;
    let has_point = |group: &Value| !points_of(group).is_empty();
    let group = groups.until("shop", POLL, &has_point).await?;
    write_file(&lab, DAMAGED).await?;
    let mut recorder = Recorder::new(&lab, release.join(STORY));
    recorder.at_rest("damaged").await?;

    begin_restore(&user, "back", points_of(&group)[0]).await?;
    let resources = lab.objects("west", "DRBDResource", "shop").list("").await?;
    let name = text(&resources[0]["metadata"]["name"]);
    let key = format!("west/api/drbdresources.siterecovery.trilio.io/shop/{name}");
    let is_swapping = |state: &Recording| {
        let resource = parse(state.get(&key)).ok();
        resource
            .as_ref()
            .and_then(Restore::of)
            .is_some_and(|it| it.phase() == Phase::Detached)
    };
    recorder.when("swapping", &is_swapping).await?;
    ensure_restored(&user, "back", GOOD).await?;

    let policies = user.hub("DRBDReplicationPolicy");
    let strict = json!({ "spec": { "strict": true } });
    policies.patch("metro-default", strict).await?;
    until_true(&user, "Strict").await?;
    sleep(OBSERVATION).await;
    // The VM gets its I/O threads only when it starts.
    user.fail_over("home", "shop", "east").await?;
    recorder.at_rest("strict").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn points_stay_restorable_a_restore_ends_and_a_strict_vm_stays_strict() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    for release in recorded::releases_with(STORY) {
        let states = states(&release, STORY)?;
        let [damaged, writing, strict] = [0, 1, 2].map(|number: usize| &states[number]);
        Box::pin(point_is_restored(&damaged.1))
            .await
            .context(damaged.0.clone())?;
        Box::pin(restore_ends_and_is_undone(&writing.1))
            .await
            .context(writing.0.clone())?;
        Box::pin(stays_strict(&strict.1))
            .await
            .context(strict.0.clone())?;
    }
    Ok(())
}

async fn point_is_restored(before: &Recording) -> Result<()> {
    let lab = upgraded(before).await?;
    let user = User::new(&lab, "metro");
    ensure_undisturbed(&lab, before)?;
    ensure_file(&user, DAMAGED).await?;
    begin_restore(&user, "back", points_of(before.get(GROUP))[0]).await?;
    ensure_restored(&user, "back", GOOD).await
}

async fn restore_ends_and_is_undone(before: &Recording) -> Result<()> {
    let lab = upgraded(before).await?;
    let user = User::new(&lab, "metro");
    ensure_restored(&user, "back", GOOD).await?;
    let request = user.hub("FailoverRequest").get("back").await?;
    begin_restore(&user, "undo", text(&request["status"]["undoPoint"])).await?;
    ensure_restored(&user, "undo", DAMAGED).await
}

async fn stays_strict(before: &Recording) -> Result<()> {
    let lab = upgraded(before).await?;
    ensure_undisturbed(&lab, before)?;
    until_true(&User::new(&lab, "metro"), "Strict").await?;
    let ledger = lab.guests.ledger();
    let gaps = ledger.gaps("shop/db01");
    ensure!(gaps.is_empty(), "the upgrade suspended the VM: {gaps:?}");
    let acknowledged = || ledger.last_acknowledged("shop/db01", "db01-0");
    let earlier = acknowledged();
    sleep(Duration::from_secs(1)).await;
    ensure!(acknowledged() > earlier, "the VM does not write");

    lab.drbd.link(false);
    sleep(Duration::from_secs(1)).await;
    let at_the_cut = acknowledged();
    sleep(OBSERVATION).await;
    ensure!(acknowledged() == at_the_cut, "the VM writes on one site");
    Ok(())
}

/// Resumes a state and upgrades it. Fails if that loses a point.
async fn upgraded(before: &Recording) -> Result<SiteRecoveryLab> {
    let lab =
        SiteRecoveryLab::bare(LabOptions::resuming(before)?, CancellationToken::new()).await?;
    points::allow(&lab).await?;
    upgrade_chart(&User::new(&lab, "metro"), before).await?;
    sleep(OBSERVATION).await;
    let after = lab.record()?;
    let (was, is) = (points_of(before.get(GROUP)), points_of(after.get(GROUP)));
    let are_kept = !was.is_empty() && was.iter().all(|point| is.contains(point));
    ensure!(are_kept, "the points were {was:?}, and are {is:?}");
    // Those in other namespaces are a restore's imports, which go when it ends.
    let snapshots = "west/api/volumesnapshots.snapshot.storage.k8s.io/shop";
    ensure!(
        !before.below(snapshots).is_empty(),
        "no snapshot is recorded"
    );
    ensure_survived(snapshots, before, &after)?;
    Ok(lab)
}

fn ensure_undisturbed(lab: &SiteRecoveryLab, before: &Recording) -> Result<()> {
    let after = lab.record()?;
    ensure_survived(
        "east/api/virtualmachineinstances.kubevirt.io",
        before,
        &after,
    )?;
    let starts = SITES.map(|site| created(lab, site, "virtualmachineinstances"));
    ensure!(starts == [0, 0], "VM starts: {starts:?}");
    ensure_no_full_resync(lab, before, &after)
}

pub(super) async fn until_true(user: &User<'_>, name: &str) -> Result<()> {
    let holds = |request: &Value| condition(request, name)["status"] == "True";
    let requests = user.hub("ProtectionRequest");
    requests.until("db01", POLL, &holds).await.map(drop)
}

async fn begin_restore(user: &User<'_>, name: &str, point: &str) -> Result<()> {
    let mut request = user.failover_manifest(name, "shop", "west");
    request["metadata"]["annotations"][POINT] = json!(point);
    user.apply("hub", &request).await.map(drop)
}

async fn ensure_restored(user: &User<'_>, name: &str, byte: u8) -> Result<()> {
    let status = json!(user.failover_ended(name).await?.status);
    ensure!(status["state"] == "Completed", "the restore: {status}");
    user.vm_runs("west", &vm()).await?;
    user.protected(&vm()).await?;
    until_true(user, "Recoverable").await?;
    let violations = user.lab.guests.violations();
    ensure!(violations.is_empty(), "{violations:?}");
    ensure_file(user, byte).await
}

/// Fills [`FILE`] on both disks, through DRBD on east.
pub(super) async fn write_file(lab: &SiteRecoveryLab, byte: u8) -> Result<()> {
    let resources = lab.objects("east", "DRBDResource", "shop").list("").await?;
    let spec = &resources[0]["spec"];
    for volume in items(&spec["volumes"]) {
        let minor = names::minor(parse::<i32>(&volume["port"])?);
        let device = lab
            .drbd
            .open("east", text(&spec["nodeName"]), minor, "test")?;
        for block in FILE {
            device
                .write(block, Bytes::from(vec![byte; BLOCK_BYTES]))
                .await?;
        }
    }
    Ok(())
}

pub(super) async fn ensure_file(user: &User<'_>, byte: u8) -> Result<()> {
    let expected = Some(Bytes::from(vec![byte; BLOCK_BYTES]));
    for site in SITES {
        for (claim, _) in vm().disks {
            let disk = user.disk(site, "shop", &claim).await?;
            for block in FILE {
                ensure!(
                    disk.read(block) == expected,
                    "block {block} of {claim} on {site} does not hold {byte}"
                );
            }
        }
    }
    Ok(())
}
