//! A point as a test or a restore reads it.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{Seen, meta, object};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::rebind;
use super::record::{Disk, VmRecord};
use super::restorable::{self, Obstacle, Site};
use crate::binding::HOSTNAME;
use crate::drbd::options::Origin;

/// Annotation of a PVC: the name of a point that may overwrite it with the disk whose place it has taken.
pub const RESTORE_FROM: &str = "siterecovery.trilio.io/restore-from";

/// What a point has for one of a VM's present disks.
pub enum Match<'a> {
    /// Its earlier state.
    Same(&'a Disk),
    /// Only another disk, whose name it has taken.
    Replaced,
    /// One of those two. The claim that would show which could not be read.
    Unknown,
    /// Nothing.
    Added,
}

/// A point that is ready.
#[derive(Clone, Debug)]
pub struct Contents {
    /// The ConfigMap of its record.
    pub config_map: Value,
    /// Its VMs.
    pub vms: BTreeMap<VmRef, VmRecord>,
    /// Those of them that have lost the data of a disk.
    pub damaged: BTreeSet<VmRef>,
    /// The nodes and classes of its site.
    pub site: Site,
    /// For a restore: the [`Self::identifying_claims`] of the sites that were asked, by `namespace/name`.
    pub claims: BTreeMap<String, Vec<Seen<ObjectMeta>>>,
}

impl Contents {
    /// A disk, by the name that it had in the VM.
    pub(crate) fn disk(&self, vm: &VmRef, name: &str) -> Option<&Disk> {
        self.vms
            .get(vm)?
            .disks
            .iter()
            .find(|it| it.volume.name == name)
    }

    fn on_claim(&self, vm: &VmRef, claim: &str) -> Option<&Disk> {
        let mut all = self.vms.get(vm)?.disks.iter();
        all.find(|it| it.volume.pvc_name == claim)
    }

    /// The claims that show which disk a volume is. Each protection recreates a copy, so its origin counts too.
    pub fn identifying_claims(&self, vm: &VmRef, volume: &DRBDVolumeSpec) -> Vec<String> {
        let mut all = vec![volume.pvc_name.clone()];
        if let Some(disk) = self.on_claim(vm, &volume.pvc_name)
            && let Some(Origin::ReadOnly { claim } | Origin::State { claim, .. }) =
                &disk.options.origin
        {
            all.push(claim.clone());
        }
        all
    }

    /// Finds a present disk in this point, whose name is `point`.
    ///
    /// Indexes and names are reused. But a name has one claim at a time, so a claim that is older than the snapshot is the
    /// very one that the disk had then. That of one site is enough, because a move to another node recreates a replica.
    pub fn find(&self, point: &str, vm: &VmRef, volume: &DRBDVolumeSpec) -> Match<'_> {
        let on_claim = self.on_claim(vm, &volume.pvc_name);
        let Some(disk) = on_claim.or_else(|| self.disk(vm, &volume.name)) else {
            return Match::Added;
        };
        let names = self.identifying_claims(vm, volume);
        let read = names
            .iter()
            .filter_map(|name| self.claims.get(&format!("{}/{name}", vm.namespace)));
        let read = Vec::from_iter(read.flatten());
        let present = || read.iter().filter_map(|it| it.present());
        if present().any(|it| meta::annotation(it, RESTORE_FROM) == point) {
            return Match::Same(disk);
        }
        if on_claim.is_none() {
            return Match::Replaced;
        }
        // A restore reports the lost snapshot instead.
        let Some(data) = &disk.data else {
            return Match::Same(disk);
        };
        if present().any(|it| rebind::disk_since(it) <= Some(data.taken_at)) {
            Match::Same(disk)
        } else if read.is_empty() || read.iter().any(|it| it.unknown().is_some()) {
            Match::Unknown
        } else {
            Match::Replaced
        }
    }

    /// The names of its disks that a VM no longer has, and whose place no other has taken.
    pub(crate) fn removed(&self, resource: &DRBDResource) -> Vec<&str> {
        let (then, now) = (self.vms.get(&resource.vm()), &resource.spec.volumes);
        let all = Vec::from_iter(
            then.into_iter()
                .flat_map(|it| &it.disks)
                .map(|it| &it.volume),
        );
        let is_new = |new: &DRBDVolumeSpec| all.iter().all(|old| old.pvc_name != new.pvc_name);
        let is_left = |old: &DRBDVolumeSpec| {
            now.iter()
                .any(|it| it.pvc_name == old.pvc_name || (it.name == old.name && is_new(it)))
        };
        let removed = all.iter().copied().filter(|old| !is_left(old));
        removed.map(|old| old.name.as_str()).collect()
    }

    /// Whether a restore without force would replace all present disks of a VM with those of this point.
    pub(crate) fn fits(&self, point: &str, resource: &DRBDResource) -> bool {
        let vm = resource.vm();
        let has = |now: &DRBDVolumeSpec| matches!(self.find(point, &vm, now), Match::Same(then) if then.volume.size_bytes <= now.size_bytes && then.volume.volume_mode == now.volume_mode);
        self.restorable(&vm, resource.spec.node_name.as_deref())
            .is_ok()
            && self.removed(resource).is_empty()
            && resource.spec.all_volumes().all(has)
    }

    /// The node on which a VM can be restored now: that of its `replica`, or else the best one.
    ///
    /// # Errors
    /// There is none.
    pub fn restorable(&self, vm: &VmRef, replica: Option<&str>) -> Result<String, Obstacle> {
        let of = self
            .vms
            .get(vm)
            .ok_or_else(|| Obstacle::NotInPoint(vm.clone()))?;
        let disks = Vec::from_iter(of.disks.iter().map(Disk::location));
        let nodes = restorable::check(
            &self.site,
            vm,
            !self.damaged.contains(vm),
            &Vec::from_iter(&disks),
            replica,
        )?;
        let ranked = nodes.into_iter().map(|it| {
            (
                it.spec.unschedulable,
                object::label(it, HOSTNAME) != of.hostname(),
                it.spec.taints.len(),
                object::name(it),
            )
        });
        Ok(replica
            .or(ranked.min().map(|(.., name)| name))
            .unwrap_or_default()
            .into())
    }
}
