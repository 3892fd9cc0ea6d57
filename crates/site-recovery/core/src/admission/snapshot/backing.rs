//! Whether the backing claims of a VM's replicated disks can be snapshotted in their place.

use std::fmt;

use farshore_common::object::{annotation, name, namespace, phase, text};
use farshore_common::snapshot::DEFAULT_CLASS;
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, Seen};
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::meta::annotations::SNAPSHOT_WITHOUT_STATE;
use farshore_site_recovery_api::{DRBDResource, names};
use serde_json::Value;

use crate::drbd::options::Origin;
use crate::drbd::{is_promoted, volume_lost};
use crate::protection::manifest::disks::unprotected_volumes;
use crate::vm::{self, Source};

/// What the answers depend on.
pub struct Facts {
    /// The VM.
    pub vm: Seen<Value>,
    /// Its DRBDResource.
    pub resource: Seen<DRBDResource>,
    /// Needed only if there is one.
    pub storage: Result<Storage, Cause>,
}

/// The storage below a VM.
#[derive(Default)]
pub struct Storage {
    /// Its backing claims.
    pub claims: Vec<Value>,
    /// The StorageClasses.
    pub classes: Vec<Value>,
    /// CDI's StorageProfiles.
    pub profiles: Vec<Value>,
    /// The VolumeSnapshotClasses.
    pub snapshot_classes: Vec<Value>,
}

pub(super) struct Disk<'a> {
    pub frontend: String,
    pub claim: &'a Value,
}

pub(super) enum Obstacle {
    Unknown(Cause),
    NotPermitted,
    Standby { primary: String },
    NotCurrent,
    NoSnapshotClass { class: String },
    State { vm: String },
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(why) => write!(f, "a read failed ({why}). Try again"),
            Self::NotPermitted => f.write_str("the zone lacks permissions. Apply charts/zone-access.yaml on this cluster"),
            Self::Standby { primary } => write!(f, "this is the standby. Use the VM on cluster {primary}"),
            Self::NotCurrent => f.write_str("the disks on this cluster are not Primary and UpToDate. Check the ProtectionRequest"),
            Self::NoSnapshotClass { class } => write!(f, "the driver of StorageClass {class} has no default VolumeSnapshotClass. Create one"),
            Self::State { vm } => write!(f, "the snapshot would lack the TPM and EFI state, which a recovery point has. The command accepts that, so keep BitLocker's recovery key. Run: kubectl annotate {vm} {SNAPSHOT_WITHOUT_STATE}=true"),
        }
    }
}

impl Facts {
    /// The disks that the VM has on frontends: all or none.
    pub(super) fn disks(&self) -> Result<Vec<Disk<'_>>, Obstacle> {
        if let Some(why) = self.vm.unknown().or(self.resource.unknown()) {
            return Err(Obstacle::Unknown(why.clone()));
        }
        let machine = self.vm.present().unwrap_or(&Value::Null);
        let volumes = vm::volumes(machine);
        if unprotected_volumes(machine) == volumes {
            return Ok(Vec::new());
        }
        let resource = self.resource.present().ok_or(Obstacle::NotCurrent)?;
        if resource.spec.role == Role::Secondary {
            let primary = resource.spec.peer_cluster.clone();
            return Err(Obstacle::Standby { primary });
        }
        // A Primary whose own disk has failed, or is being resynced, runs on its peer's data.
        let is_current = resource.status.as_ref().is_some_and(|status| {
            status.role == Some(Role::Primary) && status.disk_state == Some(DiskState::UpToDate)
        });
        if !is_current || !is_promoted(resource) || volume_lost(resource).is_some() {
            return Err(Obstacle::NotCurrent);
        }
        if has_state(resource) && annotation(machine, SNAPSHOT_WITHOUT_STATE) != "true" {
            let vm = format!(
                "-n {} vm {}",
                shell(namespace(machine)),
                shell(name(machine))
            );
            return Err(Obstacle::State { vm });
        }
        let storage = self.storage.as_ref().map_err(|why| match why.kind {
            CauseKind::Forbidden => Obstacle::NotPermitted,
            _ => Obstacle::Unknown(why.clone()),
        })?;
        let mut disks = Vec::new();
        for volume in resource.spec.all_volumes() {
            let frontend = names::frontend_pvc(&volume.pvc_name);
            if volumes
                .iter()
                .any(|v| matches!(&v.source, Source::Claim(claim) if *claim == frontend))
            {
                let claim = storage.claim(&volume.pvc_name)?;
                disks.push(Disk { frontend, claim });
            }
        }
        Ok(disks)
    }
}

impl Storage {
    fn claim(&self, pvc: &str) -> Result<&Value, Obstacle> {
        let claim = named(&self.claims, pvc).filter(|claim| phase(*claim) == "Bound");
        let claim = claim.ok_or(Obstacle::NotCurrent)?;
        let class = text(&claim["spec"]["storageClassName"]);
        match self.has_snapshot_class(class) {
            true => Ok(claim),
            false => Err(Obstacle::NoSnapshotClass {
                class: class.into(),
            }),
        }
    }

    /// Must agree with KubeVirt: version 1.6 freezes the guest and then panics over a listed claim for which it finds no class.
    fn has_snapshot_class(&self, class: &str) -> bool {
        let Some(driver) = named(&self.classes, class).map(|class| &class["provisioner"]) else {
            return false;
        };
        let chosen =
            named(&self.profiles, class).map_or("", |it| text(&it["status"]["snapshotClass"]));
        if !chosen.is_empty() {
            return named(&self.snapshot_classes, chosen).is_some();
        }
        let all = Vec::from_iter(
            self.snapshot_classes
                .iter()
                .filter(|it| it["driver"] == *driver),
        );
        all.len() == 1
            || all
                .iter()
                .any(|it| it["metadata"]["annotations"][DEFAULT_CLASS].is_string())
    }
}

fn has_state(resource: &DRBDResource) -> bool {
    let options = &resource.spec.options;
    let mut all = options.volumes.values();
    all.any(|volume| matches!(volume.origin, Some(Origin::State { .. })))
}

fn named<'a>(all: &'a [Value], wanted: &str) -> Option<&'a Value> {
    all.iter().find(|object| name(*object) == wanted)
}
