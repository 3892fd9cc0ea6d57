//! The claims of a VM: those of its data volume templates, of its volumes and of its persistent state.

use farshore_lab::objects::{is_deleting, items, label, name_of, text};
use farshore_lab::simulators::placement::volume_of;
use farshore_lab::simulators::{Sim, SimError, access_modes, present_is_fine};
use farshore_lab::storage::{BLOCK_BYTES, DISK_IMAGE, Volume};
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::drbd::Drbd;
use crate::guest::Disk;
use crate::persistent_state::{self, LABEL};

const PVC: &str = "PersistentVolumeClaim";
const MIB: u64 = 1 << 20;
/// The share of a Filesystem claim that its disk image gets.
const IMAGE_PERCENT: u64 = 94;

/// A claim that an instance uses.
pub(super) struct Use {
    /// The name of the volume.
    pub disk: String,
    pub claim: String,
    pub read_only: bool,
    /// The instance starts without it.
    pub hotpluggable: bool,
}

/// The claims that an instance's volumes name.
pub(super) fn named(spec: &Value) -> Vec<Use> {
    let of = |volume: &Value| {
        let (claim, data) = (&volume["persistentVolumeClaim"], &volume["dataVolume"]);
        let base = &volume["ephemeral"]["persistentVolumeClaim"]["claimName"];
        let name = [&claim["claimName"], &data["name"], base]
            .into_iter()
            .find_map(Value::as_str)?;
        let mut devices =
            items(&spec["domain"]["devices"]["disks"]).filter(|d| d["name"] == volume["name"]);
        let read_only = devices.any(|device| {
            let cdrom = device["cdrom"].is_object() && device["cdrom"]["readonly"] != false;
            cdrom || device["disk"]["readonly"] == true || device["lun"]["readonly"] == true
        });
        Some(Use {
            disk: text(&volume["name"]).into(),
            claim: name.into(),
            read_only: read_only || claim["readOnly"] == true || base.is_string(),
            hotpluggable: claim["hotpluggable"] == true || data["hotpluggable"] == true,
        })
    };
    items(&spec["volumes"]).filter_map(of).collect()
}

/// The claim in which KubeVirt looks for the state of a VM.
pub(crate) async fn state_claim(
    sim: &Sim,
    namespace: &str,
    vm: &str,
) -> Result<Option<String>, SimError> {
    let mut claims = sim.objects(PVC, namespace).list("").await?;
    claims.retain(|claim| !is_deleting(claim));
    let labelled = claims.iter().find(|claim| label(claim, LABEL) == vm);
    let legacy = || {
        claims
            .iter()
            .find(|claim| name_of(claim) == format!("{LABEL}-{vm}"))
    };
    Ok(labelled.or_else(legacy).map(|claim| name_of(claim).into()))
}

/// The state of an instance with a persistent TPM or EFI. Its claim is created, empty, if none is found.
pub(super) async fn state(sim: &Sim, vmi: &DynamicObject) -> Result<Option<Use>, SimError> {
    let (domain, name) = (&vmi.data["spec"]["domain"], vmi.name_any());
    let tpm = &domain["devices"]["tpm"];
    let persistent = tpm["persistent"] == true && tpm["enabled"] != false;
    if !persistent && domain["firmware"]["bootloader"]["efi"]["persistent"] != true {
        return Ok(None);
    }
    let claim = match state_claim(sim, &vmi.namespace().unwrap_or_default(), &name).await? {
        Some(claim) => claim,
        None => {
            let claim = json!({
                "metadata": {
                    "generateName": format!("{LABEL}-{name}-"), "labels": { LABEL: name }, "ownerReferences": vmi.owner_references(),
                },
                "spec": {
                    "accessModes": ["ReadWriteOnce"], "volumeMode": "Filesystem", "resources": { "requests": { "storage": "10Mi" } },
                },
            });
            name_of(&sim.beside(vmi, PVC).create(claim).await?).into()
        }
    };
    Ok(Some(Use {
        disk: persistent_state::DISK.into(),
        claim,
        read_only: false,
        hotpluggable: false,
    }))
}

/// Plays the importer: a data volume template becomes a claim. Returns whether an image is still to be written.
pub(super) async fn import(sim: &Sim, vm: &DynamicObject) -> Result<bool, SimError> {
    let mut pending = false;
    for template in items(&vm.data["spec"]["dataVolumeTemplates"]) {
        let (name, claims) = (name_of(template), sim.beside(vm, PVC));
        if name.is_empty() {
            continue;
        }
        let claim = claims.get(name).await?;
        if claim["spec"]["volumeMode"] == "Filesystem" {
            let volume = volume_of(sim, &claim).await?;
            let bytes =
                volume.and_then(|volume| sim.storage.volume(&sim.cluster, name_of(&volume)));
            pending |= bytes.map(|bytes| image(&bytes)).is_none();
        }
        if claim.is_object() {
            continue;
        }
        // `storage` takes its defaults from the storage profile; `pvc` has those of Kubernetes.
        let (mut spec, mode) = match template["spec"].get("storage") {
            Some(spec) => (spec.clone(), "Block"),
            None => (template["spec"]["pvc"].clone(), "Filesystem"),
        };
        if spec["accessModes"].is_null() {
            spec["accessModes"] = json!(["ReadWriteOnce"]);
        }
        if spec["volumeMode"].is_null() {
            spec["volumeMode"] = json!(mode);
        }
        // A clone needs no size: it has that of its source.
        if spec["resources"]["requests"].is_null() && template["spec"]["sourceRef"].is_object() {
            spec["resources"] = json!({ "requests": { "storage": "10Gi" } });
        }
        pending |= spec["volumeMode"] == "Filesystem";
        present_is_fine(
            claims
                .create(json!({ "metadata": { "name": name }, "spec": spec }))
                .await,
        )?;
    }
    Ok(pending)
}

/// The disk in a Filesystem volume, created if it is not there.
pub(crate) fn image(volume: &Volume) -> Volume {
    let room = volume.blocks() * BLOCK_BYTES as u64 * IMAGE_PERCENT / 100;
    volume.create_file(DISK_IMAGE, room / MIB * MIB)
}

/// Opens what a volume holds for a guest, or returns why that fails.
pub(super) fn open(
    sim: &Sim,
    drbd: &Drbd,
    using: &Use,
    volume: &Value,
    vm: &str,
    node: &str,
) -> Result<Disk, String> {
    let (name, is_state) = (name_of(volume), using.disk == persistent_state::DISK);
    let is_filesystem = volume["spec"]["volumeMode"] == "Filesystem";
    if is_state && !is_filesystem {
        return Err(format!(
            "volume {} has volumeMode Block, but is specified in volumeMounts",
            using.claim
        ));
    }
    let disk = match volume["spec"]["local"]["path"].as_str() {
        Some(path) => {
            let minor = path.strip_prefix("/dev/drbd").and_then(|n| n.parse().ok());
            let minor = minor.ok_or_else(|| {
                format!("PersistentVolume {name} names {path}, which is no DRBD device")
            })?;
            let device = drbd.open(&sim.cluster, node, minor, &format!("qemu of {vm}"));
            Disk::Replicated(device.map_err(|error| error.to_string())?)
        }
        None => {
            let bytes = sim.storage.volume(&sim.cluster, name);
            let bytes = bytes.ok_or_else(|| format!("PersistentVolume {name} has no data"))?;
            Disk::Direct(if is_filesystem && !is_state {
                image(&bytes)
            } else {
                bytes
            })
        }
    };
    Ok(if is_state {
        Disk::State(disk.into())
    } else if using.read_only || access_modes::is_read_only(volume) {
        Disk::ReadOnly(disk.into())
    } else {
        disk
    })
}
