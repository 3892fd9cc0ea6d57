//! The point that undoes a restore. Its disks are the volumes that the restore has replaced, so it needs no room in the pool.
//!
//! Each VM adds itself. Its record comes first, because that holds the manifests of the claims that are deleted.

use farshore_common::converge::{Decided, Pending, Reads, Write, after, together};
use farshore_common::kind::{CONFIG_MAP, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM};
use farshore_common::meta;
use farshore_common::object::{is_deleted, text};
use farshore_common::points::{Point, PointReason};
use farshore_common::projection::Claim;
use farshore_common::storage::Volume;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, names};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::rebind::{self, Rebind};
use super::reclaim::{self, FOR_REBIND};
use super::record::{self, Data, Disk, Location, NAMESPACE, Record, Source, State, VmRecord};
use super::settings::Settings;
use super::{keeping, vm_record, work};

/// How long a VM whose exchange never ends keeps the point from expiring.
const PIN: SignedDuration = SignedDuration::from_hours(30 * 24);
/// How long an undo point is kept if its group has no schedule.
const RETENTION: SignedDuration = SignedDuration::from_hours(24);

/// The undo point of one restore.
pub struct Undo {
    /// The name of the group.
    pub group: String,
    /// The name of the undo point.
    pub point: String,
    /// The name of the point that is restored.
    pub restored: String,
    /// This cluster's name in the zone.
    pub cluster: String,
    /// How many disks the restore replaces, in all VMs.
    pub disks: usize,
    /// Whether some members or disks keep their data.
    pub partial: bool,
    /// How long the point is kept.
    pub retention: SignedDuration,
    /// Whether the volumes are freed as soon as they are replaced.
    pub waived: bool,
    /// The time.
    pub now: Timestamp,
}

/// How long the undo points of the group with this mirror are kept.
pub fn retention(mirror: Option<&ProtectionGroup>) -> SignedDuration {
    let settings = mirror.and_then(Settings::of_mirror);
    settings.map_or(RETENTION, |it| it.retention.length())
}

/// The holder of a VM's pin.
fn holder(resource: &DRBDResource) -> &str {
    names::hash_of_resource(meta::name(&resource.metadata))
}

impl Undo {
    fn id(&self) -> String {
        record::id(&self.group, &self.point)
    }

    /// It has no resourceVersion, because all VMs of a group write at once. The state is read again afterwards.
    fn pin(&self, resource: &DRBDResource, until: Option<Timestamp>) -> Value {
        let mut object = work::config_map(&self.id(), labels::PROTECTION_GROUP, &self.group);
        object["metadata"]["annotations"][record::pin_key(holder(resource))] = json!(until);
        object
    }

    /// Ends with the record of a stopped VM, whose disks on these claims are about to be replaced.
    pub fn begin(
        &self,
        reads: &Reads,
        resource: &DRBDResource,
        claims: &[String],
    ) -> Decided<VmRecord> {
        let point = self.pinned(reads, resource)?;
        let id = vm_record::id(&self.id(), resource);
        if let Some(stored) = reads.get::<Value>(CONFIG_MAP, NAMESPACE, &id)? {
            return record::read(&stored)
                .ok_or_else(|| Pending::Failed(format!("ConfigMap {NAMESPACE}/{id} is damaged")));
        }
        let replaced = resource
            .spec
            .all_volumes()
            .filter(|it| claims.contains(&it.pvc_name));
        let disks = replaced.map(|it| self.disk(reads, resource, it, &id));
        let mut new = VmRecord::new(resource, disks.collect::<Decided<_>>()?, false);
        new.manifest = self.manifest(reads, resource)?;
        let object =
            json!({"metadata": vm_record::metadata(&point, &id), "data": record::data(&new)});
        let mut writes = vec![Write::Create(CONFIG_MAP, CONFIG_MAP.manifest(object))];
        for data in new.disks.iter().flat_map(|it| &it.data) {
            let volume = reads.get::<Volume>(PERSISTENT_VOLUME, "", &data.volume)?;
            writes.extend(volume.and_then(|it| reclaim::retain(&it, FOR_REBIND)));
        }
        Err(Pending::Write(writes))
    }

    /// The VM's manifest, or else that of the restored point. A VM that was deleted must not stop the restore.
    fn manifest(&self, reads: &Reads, resource: &DRBDResource) -> Decided<Value> {
        let found = match vm_record::manifest(reads, &resource.vm()) {
            Err(Pending::Failed(_)) => {
                vm_record::find(reads, &self.group, &self.restored, resource).map(|it| it.manifest)
            }
            found => found,
        };
        match found {
            Err(Pending::Failed(_)) => Ok(Value::Null),
            found => found,
        }
    }

    /// Ends with the point's ConfigMap, once that cannot expire.
    fn pinned(&self, reads: &Reads, resource: &DRBDResource) -> Decided<Value> {
        let mut pin = self.pin(resource, Some(self.now + PIN));
        let Some(stored) = reads.get::<Value>(CONFIG_MAP, NAMESPACE, &self.id())? else {
            let point = Point {
                one_moment: !self.partial,
                partial: self.partial,
                ..Point::new(
                    &self.point,
                    self.now,
                    PointReason::BeforeRestore,
                    &self.cluster,
                )
            };
            let expires_at = if self.waived {
                self.now
            } else {
                self.now + self.retention
            };
            pin["data"] = record::data(&Record {
                snapshots: self.disks,
                replaced: true,
                waived: self.waived,
                ..Record::new(point, State::Ready, expires_at)
            });
            return Err(Write::Create(CONFIG_MAP, pin).into());
        };
        match record::read::<Record>(&stored) {
            Some(it) if it.state == State::Deleting => Err(Pending::Waiting(format!(
                "point {} is being deleted",
                self.point
            ))),
            Some(it) if it.replaced => match record::pinned_by(&stored, holder(resource)) {
                Some(_) => Ok(stored),
                None => Err(Write::Patch(CONFIG_MAP, pin).into()),
            },
            _ => Err(Pending::Failed(format!(
                "another point has the name {}",
                self.point
            ))),
        }
    }

    fn disk(
        &self,
        reads: &Reads,
        resource: &DRBDResource,
        spec: &DRBDVolumeSpec,
        id: &str,
    ) -> Decided<Disk> {
        let (home, name) = (meta::namespace(&resource.metadata), &spec.pvc_name);
        let claim = reads.get::<Value>(CLAIM, home, name)?.unwrap_or_default();
        let bound = text(&claim["spec"]["volumeName"]);
        let Some(volume) = reads.get::<Volume>(PERSISTENT_VOLUME, "", bound)? else {
            return Err(Pending::Failed(format!("PVC {home}/{name} has no volume")));
        };
        let options = resource
            .spec
            .options
            .volumes
            .get(name)
            .cloned()
            .unwrap_or_default();
        Ok(Disk {
            data: Some(Data {
                source: Source::Volume {
                    claim: format!("{id}-{}", spec.index),
                },
                volume: bound.into(),
                bytes: volume.bytes(),
                location: Location::of_clones(&volume, &spec.storage_class),
                taken_at: self.now,
            }),
            claim: rebind::manifest(&claim),
            ..Disk::new(spec.clone(), options, String::new())
        })
    }

    /// How the volume of a disk gets its claim in this point.
    fn outgoing(&self, of: &VmRecord, disk: &Disk) -> Option<Rebind> {
        let Data {
            source: Source::Volume { claim },
            volume,
            ..
        } = disk.data.as_ref()?
        else {
            return None;
        };
        let mut metadata = keeping::marks(&self.id(), &of.vm, volume);
        (metadata["namespace"], metadata["name"]) = (json!(NAMESPACE), json!(claim));
        Some(Rebind {
            volume: volume.clone(),
            from: (of.vm.namespace.clone(), disk.volume.pvc_name.clone()),
            to: CLAIM.manifest(json!({"metadata": metadata})),
        })
    }

    /// Gives the volume of a clone to one of the VM's claims, and that claim's volume to this point.
    pub fn exchange(
        &self,
        reads: &Reads,
        of: &VmRecord,
        claim: &str,
        clone: &str,
        clone_volume: &str,
    ) -> Decided<()> {
        let home = &of.vm.namespace;
        let disk = of.disks.iter().find(|it| it.volume.pvc_name == claim);
        let Some((disk, outgoing)) = disk.and_then(|it| Some((it, self.outgoing(of, it)?))) else {
            return Err(Pending::Failed(format!(
                "point {} has no record of PVC {home}/{claim}",
                self.point
            )));
        };
        let incoming = Rebind {
            volume: clone_volume.into(),
            from: (NAMESPACE.into(), clone.into()),
            to: disk.claim.clone(),
        };
        // In this order, a claim that a GitOps tool recreates at once gets the clone, and not an empty volume.
        let new = incoming.reserve(reads)?;
        let old = outgoing.reserve(reads)?;
        // An owner who has protected the disk from a deletion of its claim expects that of the restored disk too.
        if reclaim::policy_of(&old) == "Retain" {
            after(reclaim::set_own_policy(&new, "Retain"))?;
        }
        // One that was recreated with the old volume's name can never be bound.
        let stale = reads
            .get::<Claim>(CLAIM, home, claim)?
            .filter(|it| it.spec.volume_name == outgoing.volume && !is_deleted(it));
        after(stale.map(|it| Write::delete(CLAIM, &it)))?;
        match incoming.bind(reads, &new) {
            // The VM is down, so both claims wait for Kubernetes together.
            result @ (Ok(()) | Err(Pending::Waiting(_))) => outgoing.bind(reads, &old).and(result),
            result => result,
        }
    }

    /// Gives all volumes of a VM's record to this point, and leaves the VM without their claims.
    pub fn take(&self, reads: &Reads, of: &VmRecord) -> Decided<()> {
        let all = of.disks.iter().filter_map(|it| self.outgoing(of, it));
        together(all.map(|it| it.carry_out(reads))).map(drop)
    }

    /// After an exchange that has ended early, an old volume stays with its claim, or else joins this point.
    pub(super) fn settle(&self, reads: &Reads, of: &VmRecord) -> Decided<()> {
        for outgoing in of.disks.iter().filter_map(|it| self.outgoing(of, it)) {
            let found = reads.get::<Volume>(PERSISTENT_VOLUME, "", &outgoing.volume)?;
            let Some(volume) =
                found.filter(|it| reclaim::is_retained(it, FOR_REBIND) && !is_deleted(it))
            else {
                continue;
            };
            let claim = reads.get::<Claim>(CLAIM, &outgoing.from.0, &outgoing.from.1)?;
            if claim.is_some_and(|it| volume.is_held_by(&it) && !is_deleted(&it)) {
                after(reclaim::release(&volume, FOR_REBIND))?;
            } else {
                outgoing.carry_out(reads)?;
            }
        }
        Ok(())
    }

    /// Lets the point expire, as far as this VM is concerned.
    pub fn finish(&self, reads: &Reads, resource: &DRBDResource) -> Decided<()> {
        let own =
            reads.get::<Value>(CONFIG_MAP, NAMESPACE, &vm_record::id(&self.id(), resource))?;
        if let Some(of) = own.and_then(|it| record::read::<VmRecord>(&it)) {
            self.settle(reads, &of)?;
        }
        let stored = reads.get::<Value>(CONFIG_MAP, NAMESPACE, &self.id())?;
        let pinned = stored.and_then(|it| record::pinned_by(&it, holder(resource)));
        after(pinned.map(|_| self.unpin(resource)))
    }

    /// The last write of a VM. [`Self::begin`] would undo it.
    pub fn unpin(&self, resource: &DRBDResource) -> Write {
        Write::Patch(CONFIG_MAP, self.pin(resource, None))
    }
}
