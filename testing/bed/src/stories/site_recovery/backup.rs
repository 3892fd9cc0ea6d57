//! The story of `--backup`: Velero backs up the protected Linux VM by its label, and restores it into another namespace.

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use super::disks::Disk;
use super::linux::{self, VM};
use super::user::command;
use crate::api::{Api, name, text};
use crate::layout::Cluster::East;
use crate::shell::{now, progress, user};
use crate::stories::database::ledger::{self, Ledger};
use crate::stories::database::{Database, SHOP, client};

const VELERO: &str = "velero --kubecontext east";
const OBJECTS: &str = "/apis/velero.io/v1/namespaces/velero";
const LABEL: &str = "backup=nightly";
const RESTORED: &str = "shop-restored";

pub async fn take() -> anyhow::Result<()> {
    command(&format!(
        "kubectl --context east -n {SHOP} label vm {VM} --overwrite {LABEL}"
    ))
    .await?;
    for (volume, _) in linux::VOLUMES {
        command(&format!(
            "kubectl --context east -n {SHOP} wait pvc/{VM}-{volume} --for jsonpath=.metadata.labels.{LABEL} --timeout 10m"
        ))
        .await?;
    }
    client::resume()?;
    ledger::writes(East).await?;
    // Velero freezes no guest here, and snapshots the disk with PostgreSQL's log before that with its data. Under load, the
    // data would be newer than the log, which no database survives.
    client::pause().await?;
    let database = Database::answering(East, SHOP).await?;
    database.query("CHECKPOINT").await?;
    let options = format!("--include-namespaces {SHOP} --selector {LABEL}");
    let backup = complete("backup", &options).await?;
    let snapshots = &backup["status"]["csiVolumeSnapshotsCompleted"];
    ensure!(
        *snapshots == linux::VOLUMES.len(),
        "the backup lacks a disk: its number of snapshots is {snapshots}"
    );
    progress("  ok  the backup has a CSI snapshot of each disk");
    client::resume()?;
    ledger::writes(East).await
}

pub async fn restore() -> anyhow::Result<()> {
    let backups = Api::new(East, "admin").await?;
    let backups = backups.list(&format!("{OBJECTS}/backups")).await?;
    let backup = backups.last().context("Velero has no backup")?;
    command(&format!(
        "kubectl --context east delete namespace {RESTORED} --ignore-not-found --timeout 15m"
    ))
    .await?;
    // One emulated processor runs production and boots the second guest.
    client::pause().await?;
    let options = format!(
        "--from-backup {} --namespace-mappings {SHOP}:{RESTORED}",
        name(backup)
    );
    complete("restore", &options).await?;

    let address = linux::address(East, RESTORED).await?;
    let copy = Database::answering_at(East, RESTORED, &address).await?;
    let ledger = Ledger::read()?;
    let before = ledger.committed_before(text(backup, "/status/startTimestamp").parse()?);
    copy.holds(&before, "every row from before the backup")
        .await?;
    ensure!(
        !ledger
            .committed_before(now())
            .is_subset(&copy.rows().await?),
        "the restored VM has rows from after the backup"
    );
    for (volume, _) in linux::VOLUMES {
        let disk = Disk::new(VM, volume);
        ensure!(
            disk.backing_in(East, RESTORED).await?.device != disk.backing(East).await?.device,
            "the restored VM uses production's volume {volume}"
        );
    }
    progress("  ok  the restored VM has volumes of its own, and no later row");
    command(&format!(
        "kubectl --context east delete namespace {RESTORED} --timeout 15m"
    ))
    .await?;
    client::resume()
}

/// Creates a backup or a restore, and returns it when it has completed. The names sort by time.
async fn complete(kind: &str, options: &str) -> anyhow::Result<Value> {
    let name = format!("{VM}-{}", now().as_second());
    command(&format!("{VELERO} {kind} create {name} {options} --wait")).await?;
    let api = Api::new(East, "admin").await?;
    let object = api.get(&format!("{OBJECTS}/{kind}s/{name}")).await?;
    if object["status"]["phase"] != "Completed" {
        let details = user(&format!("{VELERO} {kind} describe {name} --details")).await?;
        bail!("the {kind} has not completed: {details}");
    }
    Ok(object)
}
