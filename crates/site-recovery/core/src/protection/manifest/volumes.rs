//! What protection does with each volume of a VM, as far as its manifest decides that.

use farshore_common::kubevirt::{Device, Vm, Vmi, Volume, VolumeSource};
use farshore_common::names::derived;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use super::originals;
use crate::vm;

/// Name of the replicated volume that holds KubeVirt's persistent TPM and EFI state. The VM does not list it.
pub const STATE: &str = "persistent-state";
const STATE_CLAIM_PREFIX: &str = "drbdstate-";

/// What becomes of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Its claim is replicated.
    Replicated,
    /// It is read-only. The VM gets a replicated copy, so that other VMs can go on using the claim.
    Copied,
    /// Each cluster makes it from the manifest, as a container disk or cloud-init data.
    Recreated,
    /// It holds data that does not reach the standby. The text follows the volume's name.
    LeftBehind(String),
    /// The VM cannot be protected with it. The text follows the volume's name.
    Refused(String),
}

/// One volume of a VM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// Its name in the VM.
    pub name: String,
    /// Its PersistentVolumeClaim, if it has one.
    pub claim: Option<String>,
    /// What becomes of it.
    pub fate: Fate,
}

/// The volumes of a VM, as they are without protection, in its order.
pub fn plan(vm: &Value) -> Vec<Planned> {
    let spec = Vm(vm).template();
    let planned = |volume: Volume| Planned {
        name: volume.name().into(),
        claim: volume.claim().map(Into::into),
        fate: fate_of(volume.source(), spec.device(volume)),
    };
    originals::volumes(vm)
        .iter()
        .map(Volume)
        .map(planned)
        .collect()
}

/// The volumes on claims that the guest may write to, as the manifest has them now.
pub(crate) fn writable(vm: &Value) -> Vec<vm::Volume> {
    let spec = Vm(vm).template();
    spec.volumes()
        .filter(|v| v.claim().is_some() && !spec.device(*v).is_read_only)
        .map(Into::into)
        .collect()
}

fn of_claim(claim: &str, device: Device) -> Fate {
    let refused = |what: &str| Fate::Refused(format!("(PersistentVolumeClaim {claim}) {what}"));
    if device.is_filesystem {
        refused("is a virtiofs file system, and only disks are replicated")
    } else if device.is_lun {
        refused("is a LUN, and a DRBD device passes no SCSI commands through")
    } else if device.is_read_only {
        Fate::Copied
    } else if device.is_shareable {
        refused("is shareable, and the writes of other VMs would bypass DRBD")
    } else {
        Fate::Replicated
    }
}

fn fate_of(source: VolumeSource, device: Device) -> Fate {
    match source {
        VolumeSource::Claim(claim) => of_claim(claim, device),
        VolumeSource::Recreated => Fate::Recreated,
        VolumeSource::HostDisk(path) => {
            Fate::LeftBehind(format!("is a hostDisk ({path}) and stays on its node"))
        }
        VolumeSource::Ephemeral(claim) => Fate::LeftBehind(format!(
            "is ephemeral, and its PersistentVolumeClaim {claim} is not replicated"
        )),
        VolumeSource::MemoryDump(claim) => Fate::LeftBehind(format!(
            "is a memory dump, and its PersistentVolumeClaim {claim} is not replicated"
        )),
        VolumeSource::Unknown(kind) => Fate::LeftBehind(format!(
            "has the unknown kind {kind}, and is not replicated"
        )),
        VolumeSource::Malformed => {
            Fate::Refused("is malformed: check spec.template.spec.volumes".into())
        }
    }
}

/// Whether the manifest asks for persistent TPM or EFI state. A preference can ask for it too.
pub fn has_persistent_state(vm: &Value) -> bool {
    let domain = &vm["spec"]["template"]["spec"]["domain"];
    let tpm = &domain["devices"]["tpm"];
    tpm["persistent"] == true && tpm["enabled"] != false
        || domain["firmware"]["bootloader"]["efi"]["persistent"] == true
}

/// Why a VM with [`has_declared_state`] cannot be protected, as a clause.
pub const DECLARED_STATE: &str =
    "the TPM and EFI state in spec.template.spec.virtualMachineState is not replicated";

/// Whether the manifest chooses the claim of that state. Protection swaps it by a label, which KubeVirt then ignores.
pub fn has_declared_state(vm: &Value) -> bool {
    !vm["spec"]["template"]["spec"]["virtualMachineState"].is_null()
}

/// The claim in which a running instance keeps that state.
pub(crate) fn state_claim_of(instance: &Value) -> Option<&str> {
    let mut all = instance["status"]["volumeStatus"].as_array()?.iter();
    // Its entry has the name of the claim, or in newer versions of KubeVirt one that begins like KubeVirt's own claims.
    let found = all.find(|v| {
        let name = v["name"].as_str().unwrap_or_default();
        let listed = Vmi(instance).volumes().any(|listed| listed.name() == name);
        let named = name.starts_with("persistent-state-for")
            || v["persistentVolumeClaimInfo"]["claimName"] == name;
        named && !listed && v["hotplugVolume"].is_null()
    })?;
    found["persistentVolumeClaimInfo"]["claimName"].as_str()
}

/// A replicated volume of which nothing is reported yet.
pub(crate) fn protected(name: &str, pvc: &str, size_bytes: i64, port: i32) -> ProtectedVolume {
    ProtectedVolume {
        name: name.into(),
        pvc: pvc.into(),
        size_bytes,
        port,
        sync_percent: None,
        out_of_sync_bytes: None,
        connection_state: None,
        disk_state: None,
    }
}

/// The backing claim of the replicated state.
pub fn state_backing(resource: &str) -> String {
    format!("{STATE_CLAIM_PREFIX}{}", names::hash_of_resource(resource))
}

/// Whether this is the volume of persistent state, and not a disk that happens to have its name.
pub fn is_state(volume: &ProtectedVolume) -> bool {
    volume.name == STATE && volume.pvc.starts_with(STATE_CLAIM_PREFIX)
}

/// The backing claim of a VM's copy of a read-only claim. A claim that already is that copy, as after a failover and
/// unprotection, is not copied again.
pub fn copy_backing(resource: &str, claim: &str) -> String {
    let suffix = format!("-{}", names::hash_of_resource(resource));
    let stem = claim.strip_suffix(&suffix).unwrap_or(claim);
    derived(stem, &suffix, names::BACKING_LIMIT)
}

/// The same for a disk that is added later. An anchor pod may still hold an earlier copy, so the name has the disk's index.
pub(crate) fn added_copy_backing(resource: &str, claim: &str, index: i32) -> String {
    match is_copy(resource, claim) {
        true => claim.into(),
        false => copy_backing(resource, &format!("{claim}-copy{index}")),
    }
}

/// Every name that a VM's copy of a claim can have.
pub(crate) fn copy_names(resource: &str, claim: &str) -> Vec<String> {
    let indexes = (0..).take(crate::MOST_DISKS);
    let added = indexes.map(|index| added_copy_backing(resource, claim, index));
    added.chain([copy_backing(resource, claim)]).collect()
}

/// Whether a backing claim has the name of a copy.
pub(crate) fn is_copy(resource: &str, pvc: &str) -> bool {
    copy_backing(resource, pvc) == pvc
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn fate(volume: &Value, device: &Value) -> Fate {
        let (mut volume, mut device) = (volume.clone(), device.clone());
        (volume["name"], device["name"]) = (json!("v"), json!("v"));
        let list = match device["virtiofs"].is_null() {
            true => "disks",
            false => "filesystems",
        };
        let spec = json!({"volumes": [volume], "domain": {"devices": {list: [device]}}});
        plan(&json!({"spec": {"template": {"spec": spec}}}))
            .remove(0)
            .fate
    }

    #[test]
    fn writable_claims_are_replicated_and_read_only_ones_copied() {
        let claim = json!({"persistentVolumeClaim": {"claimName": "c"}});
        let plugged = json!({"dataVolume": {"name": "c", "hotpluggable": true}});
        let read_only = json!({"persistentVolumeClaim": {"claimName": "c", "readOnly": true}});
        for (volume, device, expected) in [
            (&claim, json!({"disk": {}}), Fate::Replicated),
            (&plugged, json!({"disk": {}}), Fate::Replicated),
            (
                &claim,
                json!({"cdrom": {"readonly": false}}),
                Fate::Replicated,
            ),
            (&claim, json!({"cdrom": {}}), Fate::Copied),
            (&read_only, json!({"disk": {}}), Fate::Copied),
            (
                &claim,
                json!({"disk": {"readonly": true}, "shareable": true}),
                Fate::Copied,
            ),
        ] {
            assert_eq!(fate(volume, &device), expected, "{volume} {device}");
        }
    }

    #[test]
    fn what_drbd_cannot_serve_is_refused_with_its_claim() {
        let claim = json!({"persistentVolumeClaim": {"claimName": "common"}});
        for device in [
            json!({"lun": {}}),
            json!({"shareable": true}),
            json!({"virtiofs": {}}),
        ] {
            let found = fate(&claim, &device);
            assert!(
                matches!(&found, Fate::Refused(why) if why.contains("common")),
                "{found:?}"
            );
        }
    }

    #[test]
    fn data_outside_claims_is_named() {
        let disk = json!({"disk": {}});
        for (volume, name) in [
            (json!({"hostDisk": {"path": "/d.img"}}), "/d.img"),
            (json!({"nvme": {}}), "nvme"),
            (
                json!({"ephemeral": {"persistentVolumeClaim": {"claimName": "golden"}}}),
                "golden",
            ),
        ] {
            let found = fate(&volume, &disk);
            assert!(
                matches!(&found, Fate::LeftBehind(why) if why.contains(name)),
                "{found:?}"
            );
        }
        assert_eq!(fate(&json!({"containerDisk": {}}), &disk), Fate::Recreated);
        assert!(matches!(
            fate(&json!({"dataVolume": {}}), &disk),
            Fate::Refused(_)
        ));
    }

    #[test]
    fn a_copy_is_not_copied_again() {
        let copy = copy_backing("drbd-a-b-12ab", "iso");
        assert_eq!(copy, "iso-12ab");
        assert_eq!(copy_backing("drbd-a-b-12ab", &copy), copy);
    }
}
