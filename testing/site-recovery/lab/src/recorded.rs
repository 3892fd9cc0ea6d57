//! Records and restores the disks of VMs, their snapshots, DRBD, and the running guests.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_lab::objects::{items, name_of, namespace_of, text};
use farshore_lab::recording::{Recording, parse};
use farshore_lab::simulators::Timings;
use farshore_lab::storage::{BLOCK_BYTES, Storage, Volume};
use farshore_lab::topology::CLUSTERS;
use serde_json::{Value, json};

use crate::drbd::{Drbd, Metadata};
use crate::guest::Disk;
use crate::guests::Guests;

/// A guest's block is its number and a checksum, and then the number again and again.
const NUMBER_BYTES: usize = 8;
const HEADER_BYTES: usize = 40;

pub(crate) fn record(recording: &mut Recording, storage: &Storage, drbd: &Drbd, guests: &Guests) {
    let mut entries = Vec::new();
    let ledger = guests.ledger();
    for cluster in CLUSTERS {
        for pv in recording.objects(cluster, "PersistentVolume") {
            if let Some(volume) = storage.volume(cluster, name_of(pv)) {
                entries.push((format!("{cluster}/volumes/{}", name_of(pv)), dump(&volume)));
            }
        }
        for content in recording.objects(cluster, "VolumeSnapshotContent") {
            let handle = text(&content["status"]["snapshotHandle"]);
            if let Some(snapshot) = storage.volume(cluster, handle) {
                // A copy lacks the snapshot driver's state, which `dump` would read as DRBD's metadata.
                entries.push((
                    format!("{cluster}/volumes/{handle}"),
                    dump(&snapshot.copy()),
                ));
            }
        }
        for vm in recording
            .objects(cluster, "VirtualMachine")
            .into_iter()
            .map(key)
        {
            let disks = ledger.disks(&vm).into_iter();
            let numbers = disks.map(|disk| (disk.clone(), ledger.last_acknowledged(&vm, &disk)));
            entries.push((format!("acknowledged/{vm}"), Value::from_iter(numbers)));
        }
        for instance in recording.objects(cluster, "VirtualMachineInstance") {
            let (vm, uid) = (key(instance), text(&instance["metadata"]["uid"]));
            if guests.runs(cluster, &vm, uid) {
                let node = &instance["status"]["nodeName"];
                let minors = minors(recording, cluster, instance);
                let guest = json!({ "uid": uid, "node": node, "minors": minors });
                entries.push((format!("{cluster}/guests/{vm}"), guest));
            }
        }
    }
    for (key, value) in entries {
        recording.insert(&key, value);
    }
    recording.insert("system", json!("SiteRecovery"));
    recording.add("drbd", drbd.dump());
}

/// The DRBD minor behind each disk of an instance; `None` for one that is not replicated.
fn minors<'a>(
    recording: &Recording,
    cluster: &str,
    instance: &'a Value,
) -> BTreeMap<&'a str, Option<i32>> {
    let minor = |volume: &'a Value| {
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str()?;
        let claims = format!("{cluster}/api/persistentvolumeclaims");
        let claim = recording.get(&format!("{claims}/{}/{claim}", namespace_of(instance)));
        let pv = text(&claim["spec"]["volumeName"]);
        let pv = recording.get(&format!("{cluster}/api/persistentvolumes/{pv}"));
        let minor = text(&pv["spec"]["local"]["path"]).strip_prefix("/dev/drbd");
        Some((text(&volume["name"]), minor.and_then(|n| n.parse().ok())))
    };
    items(&instance["spec"]["volumes"])
        .filter_map(minor)
        .collect()
}

/// Restores both sites in one step: a guest that wrote before its peer was there would start a resync.
pub(crate) fn restore(
    recording: &Recording,
    storage: &Storage,
    drbd: &Drbd,
    guests: &Guests,
    timings: &Timings,
) -> Result<()> {
    for cluster in CLUSTERS {
        for (pv, volume) in recording.below(&format!("{cluster}/volumes")) {
            load(volume)?.place(storage, cluster, pv);
        }
    }
    drbd.load(&recording.below("drbd"))?;
    for (vm, numbers) in recording.below("acknowledged") {
        for (disk, number) in parse::<BTreeMap<String, u64>>(numbers)? {
            guests.ledger().acknowledge(vm, &disk, number);
        }
    }
    for cluster in CLUSTERS {
        for (vm, guest) in recording.below(&format!("{cluster}/guests")) {
            let (node, uid) = (text(&guest["node"]), text(&guest["uid"]));
            let mut disks = Vec::new();
            for (name, minor) in parse::<BTreeMap<String, Option<i32>>>(&guest["minors"])? {
                let minor = minor.with_context(|| format!("{name} of {vm} is not replicated"))?;
                let device = drbd.open(cluster, node, minor, &format!("qemu of {vm}"))?;
                disks.push((name, Disk::Replicated(device)));
            }
            guests.start(cluster, node, vm, uid, disks, timings.guest_write);
        }
    }
    Ok(())
}

fn key(object: &Value) -> String {
    format!("{}/{}", namespace_of(object), name_of(object))
}

fn dump(volume: &Volume) -> Value {
    let header = |block: u64| {
        let bytes = volume.read(block)?;
        Some((block, BASE64_STANDARD.encode(bytes.get(..HEADER_BYTES)?)))
    };
    let written = volume.written(0, volume.blocks()).into_iter();
    let mut entry = json!({
        "blocks": volume.blocks(),
        "written": Vec::from_iter(written.filter_map(header)),
        "metadata": volume.driver_state(|slot: &mut Option<Metadata>| slot.as_ref().map(Metadata::dump)),
    });
    for (name, file) in volume.files() {
        entry["files"][name] = dump(&file);
    }
    entry
}

fn load(entry: &Value) -> Result<Volume> {
    let volume = Volume::new(size(entry)?);
    fill(&volume, entry)?;
    Ok(volume)
}

fn size(entry: &Value) -> Result<u64> {
    Ok(parse::<u64>(&entry["blocks"])? * BLOCK_BYTES as u64)
}

fn fill(volume: &Volume, entry: &Value) -> Result<()> {
    for (name, file) in entry["files"].as_object().into_iter().flatten() {
        fill(&volume.create_file(name, size(file)?), file)?;
    }
    for (block, header) in parse::<Vec<(u64, String)>>(&entry["written"])? {
        let header = BASE64_STANDARD.decode(header)?;
        let rest = header.iter().take(NUMBER_BYTES).cycle();
        let bytes = header.iter().chain(rest).take(BLOCK_BYTES);
        volume.write(block, bytes.copied().collect());
    }
    if !entry["metadata"].is_null() {
        let metadata = Metadata::load(&entry["metadata"])?;
        volume.driver_state(|slot: &mut Option<Metadata>| *slot = Some(metadata));
    }
    Ok(())
}
