//! The point that undoes a restore. Its disks are the volumes that the restore has replaced, so it needs no room in the pool.
//!
//! Each VM adds itself. Its record comes first, because that holds the manifests of the claims that are deleted.

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::kind::{CONFIG_MAP, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM};
use farshore_common::meta;
use farshore_common::object::{is_deleted, text};
use farshore_common::points::{Point, PointReason};
use farshore_common::projection::Claim;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, names};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::rebind::{self, Rebind};
use super::record::{self, Data, Disk, NAMESPACE, Record, Source, State, VmRecord};
use super::storage::Volume;
use super::{keeping, vm_record, work};
use crate::drbd::options::Options;

/// How long a VM whose exchange never ends keeps the point from expiring.
const PIN: SignedDuration = SignedDuration::from_hours(30 * 24);

/// The undo point of one restore.
pub struct Undo {
    /// The name of the group.
    pub group: String,
    /// The name of the undo point.
    pub point: String,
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
        new.manifest = vm_record::manifest(reads, &new.vm)?;
        let object =
            json!({"metadata": vm_record::metadata(&point, &id), "data": record::data(&new)});
        Err(Write::Create(CONFIG_MAP, CONFIG_MAP.manifest(object)).into())
    }

    /// Ends with the point's ConfigMap, once that cannot expire.
    fn pinned(&self, reads: &Reads, resource: &DRBDResource) -> Decided<Value> {
        let mut pin = self.pin(resource, Some(self.now + PIN));
        let Some(stored) = reads.get::<Value>(CONFIG_MAP, NAMESPACE, &self.id())? else {
            let point = Point {
                one_moment: true,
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
        let options = Options::of(resource)
            .volumes
            .remove(name)
            .unwrap_or_default();
        Ok(Disk {
            data: Some(Data {
                source: Source::Volume {
                    claim: format!("{id}-{}", spec.index),
                },
                volume: bound.into(),
                bytes: volume.bytes(),
                location: volume.location(&spec.storage_class),
                taken_at: self.now,
            }),
            claim: rebind::manifest(&claim),
            ..Disk::new(spec.clone(), options, String::new())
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
        let Some(Disk {
            claim: manifest,
            data:
                Some(Data {
                    source: Source::Volume { claim: kept },
                    volume,
                    ..
                }),
            ..
        }) = of.disks.iter().find(|it| it.volume.pvc_name == claim)
        else {
            return Err(Pending::Failed(format!(
                "point {} has no record of PVC {home}/{claim}",
                self.point
            )));
        };
        let mut metadata = keeping::marks(&self.id(), &of.vm, volume);
        (metadata["namespace"], metadata["name"]) = (json!(NAMESPACE), json!(kept));
        let incoming = Rebind {
            volume: clone_volume.into(),
            from: (NAMESPACE.into(), clone.into()),
            to: manifest.clone(),
        };
        let outgoing = Rebind {
            volume: volume.clone(),
            from: (home.clone(), claim.into()),
            to: CLAIM.manifest(json!({"metadata": metadata})),
        };
        // In this order, a claim that a GitOps tool recreates at once gets the clone, and not an empty volume.
        let new = incoming.reserve(reads)?;
        let old = outgoing.reserve(reads)?;
        // One that was recreated with the old volume's name can never be bound.
        let stale = reads
            .get::<Claim>(CLAIM, home, claim)?
            .filter(|it| it.spec.volume_name == *volume && !is_deleted(it));
        after(stale.map(|it| Write::delete(CLAIM, &it)))?;
        match incoming.bind(reads, &new) {
            // The VM is down, so both claims wait for Kubernetes together.
            result @ (Ok(()) | Err(Pending::Waiting(_))) => outgoing.bind(reads, &old).and(result),
            result => result,
        }
    }

    /// Lets the point expire, as far as this VM is concerned.
    pub fn finish(&self, reads: &Reads, resource: &DRBDResource) -> Decided<()> {
        let stored = reads.get::<Value>(CONFIG_MAP, NAMESPACE, &self.id())?;
        let pinned = stored.and_then(|it| record::pinned_by(&it, holder(resource)));
        after(pinned.map(|_| Write::Patch(CONFIG_MAP, self.pin(resource, None))))
    }
}
