//! The attack, and the bytes by which the story is judged.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use farshore_lab::objects::{items, text};
use farshore_lab::simulators::probes::{SCRAMBLED, has_scrambled_block, has_scrambled_file};
use farshore_lab::storage::{BLOCK_BYTES, Volume};
use farshore_site_recovery_core::points::record;
use farshore_site_recovery_lab::user::Vm;

use crate::CombinedLab;
use crate::workloads::{GROUP, SHOP};

/// So many blocks at the start of each disk are scrambled.
const SCRAMBLED_BLOCKS: u64 = 64;

/// The bytes of each disk of the VM, by its name.
pub type Disks = BTreeMap<String, Volume>;

/// The database. With two disks, a point of it can be torn.
pub fn vm() -> Vm {
    Vm::new(GROUP, "db01", 2, 16)
}

/// Scrambles the VM's disks through DRBD, and the application's files, on east.
pub async fn scramble(lab: &CombinedLab) -> Result<()> {
    let drbd = &lab.site_recovery_user()?.lab.drbd;
    let instance = lab
        .lab
        .objects("east", "VirtualMachineInstance", GROUP)
        .get(&vm().name)
        .await?;
    let claims = lab.lab.objects("east", "PersistentVolumeClaim", GROUP);
    let volumes = lab.lab.objects("east", "PersistentVolume", "");
    for disk in items(&instance["spec"]["volumes"]) {
        let claim = claims
            .get(text(&disk["persistentVolumeClaim"]["claimName"]))
            .await?;
        let volume = volumes.get(text(&claim["spec"]["volumeName"])).await?;
        let minor = text(&volume["spec"]["local"]["path"]).strip_prefix("/dev/drbd");
        let minor: i32 = minor.context("the VM's disk is no DRBD device")?.parse()?;
        let device = drbd.open(
            "east",
            text(&instance["status"]["nodeName"]),
            minor,
            "ransomware",
        )?;
        // The guest overwrites the first blocks in time, but never the last.
        for block in (0..SCRAMBLED_BLOCKS).chain([device.size_blocks() - 1]) {
            let bytes = SCRAMBLED.repeat(BLOCK_BYTES / SCRAMBLED.len());
            device.write(block, bytes.into()).await?;
        }
    }
    for volume in lab.testudo_user()?.apps("east").claims(SHOP).values() {
        for path in volume.tree().into_keys().chain(["pay-here".to_owned()]) {
            volume.write(&path, SCRAMBLED, lab.lab.clock.now());
        }
    }
    Ok(())
}

/// The replicas on a site. Their bytes follow later writes.
pub async fn replicas(lab: &CombinedLab, site: &str) -> Result<Disks> {
    let (user, mut disks) = (lab.site_recovery_user()?, Disks::new());
    for (name, _) in vm().disks {
        let disk = user.disk(site, GROUP, &name).await?;
        disks.insert(name, disk);
    }
    Ok(disks)
}

/// For each disk and each volume on a site, whether it holds any of the damage.
pub async fn damage(lab: &CombinedLab, site: &str) -> Result<Vec<bool>> {
    let disks = replicas(lab, site).await?;
    let volumes = lab.testudo_user()?.apps(site).claims(SHOP);
    let files = volumes
        .values()
        .map(|volume| has_scrambled_file(&volume.tree()));
    Ok(disks
        .values()
        .map(has_scrambled_block)
        .chain(files)
        .collect())
}

/// The snapshots of a point on west, and the number of the last write on each. The guest's checksums show whose each is.
pub async fn snapshots(lab: &CombinedLab, point: &str) -> Result<(Disks, Vec<(String, u64)>)> {
    let (ledger, vm) = (lab.site_recovery_user()?.lab.guests.ledger(), vm());
    let all = lab.lab.objects("west", "VolumeSnapshot", GROUP);
    let contents = lab.lab.objects("west", "VolumeSnapshotContent", "");
    let (mut disks, mut last_writes) = (Disks::new(), Vec::new());
    for snapshot in all.list(&record::selector(GROUP, point)).await? {
        let content = contents
            .get(text(&snapshot["status"]["boundVolumeSnapshotContentName"]))
            .await?;
        let bytes = lab
            .lab
            .storage
            .volume("west", text(&content["status"]["snapshotHandle"]));
        let bytes = bytes.with_context(|| format!("a snapshot of point {point} has no data"))?;
        for (disk, _) in &vm.disks {
            let found = ledger.verify(&vm.key(), disk, |block| bytes.read(block), bytes.blocks());
            if found.highest > 0 {
                disks.insert(disk.clone(), bytes.copy());
                last_writes.push((disk.clone(), found.highest));
            }
        }
    }
    Ok((disks, last_writes))
}

/// Whether both have the same disks, byte for byte.
pub fn are_equal(one: &Disks, other: &Disks) -> bool {
    let mut pairs = one.values().zip(other.values());
    one.keys().eq(other.keys())
        && pairs.all(|(a, b)| (0..a.blocks()).all(|block| a.read(block) == b.read(block)))
}
