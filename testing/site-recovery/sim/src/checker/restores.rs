//! Judges a restore by the bytes of the volumes.
//!
//! Each disk gets a [`Mark`] before the point, and another after it. The guest's own writes could not tell the two states
//! apart, because it repeats them after a restore. The ledger checks those: a disk has all of them, or exactly the point's.

use std::collections::BTreeSet;

use farshore_lab::objects::{is_deleting, name_of, namespace_of};
use farshore_lab::storage::{BLOCK_BYTES, DISK_IMAGE, Volume};
use farshore_lab::topology::{SITES, peer_of};
use farshore_site_recovery_lab::guest::RING_BLOCKS;
use farshore_site_recovery_lab::user::Vm;
use serde_json::Value;

use super::{Checker, Inner};

/// Which state a disk holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    /// Written before the point.
    Good,
    /// Written over that after the point.
    Damaged,
}

impl Mark {
    /// Where it is: in the first block that the guest leaves alone.
    pub const BLOCK: u64 = RING_BLOCKS;

    /// That block of a disk.
    pub fn bytes(self, disk: &str) -> Vec<u8> {
        let mut block = format!("{self:?} {disk}").into_bytes();
        block.resize(BLOCK_BYTES, 0);
        block
    }

    fn read(volume: &Volume, disk: &str) -> Option<Self> {
        let block = volume.read(Self::BLOCK)?;
        [Self::Good, Self::Damaged]
            .into_iter()
            .find(|mark| block == mark.bytes(disk))
    }
}

/// A restore that a user has asked for.
#[derive(Clone, Default)]
pub struct Restoring {
    /// The group, whose disks are all damaged.
    pub group: String,
    /// The site of the point.
    pub site: String,
    /// The VMs to restore, as `namespace/name`.
    pub vms: BTreeSet<String>,
    /// Whether the damaged disks must be kept.
    pub keeps_undo_point: bool,
    /// Whether the user deletes its namespace on both sites, which leaves only the point.
    pub namespace_deleted: bool,
}

impl Checker {
    /// Sets the restore that is under way, until its group is protected again.
    pub fn restoring(&self, restore: Option<Restoring>) {
        let mut inner = self.lock();
        inner.restoring = restore;
        inner.restored.clear();
    }
}

impl Inner {
    fn marks(&self, vm: &Vm, cluster: &str) -> BTreeSet<Option<Mark>> {
        let mark = |disk: &str| Mark::read(&self.replica(vm, disk, cluster)?.0, disk);
        vm.disks.iter().map(|(disk, _)| mark(disk)).collect()
    }

    /// Whether one site has a PersistentVolume with this state for each disk, whichever claim it has at the moment.
    fn has_copy(&self, vm: &Vm, mark: Mark) -> bool {
        let has_disk = |site: &str, disk: &str| {
            let all = self
                .model
                .all(site, "PersistentVolume")
                .filter(|it| !is_deleting(it));
            let mut volumes = all.filter_map(|it| self.storage.volume(site, name_of(it)));
            volumes.any(|it| Mark::read(&it.file(DISK_IMAGE).unwrap_or(it), disk) == Some(mark))
        };
        SITES
            .iter()
            .any(|site| vm.disks.iter().all(|(disk, _)| has_disk(site, disk)))
    }

    /// The rules that hold at every moment of a restore.
    pub(super) fn restore_is_safe(&mut self) {
        let Some(restore) = self.restoring.clone() else {
            return;
        };
        for key in self.members(&restore.group) {
            let vm = self.vms[&key].1.clone();
            let may_lose_damage = restore.vms.contains(&key) && !restore.keeps_undo_point;
            if !(restore.namespace_deleted
                || self.has_copy(&vm, Mark::Damaged)
                || (may_lose_damage && self.has_copy(&vm, Mark::Good)))
            {
                self.broken(
                    "one-complete-copy",
                    &format!("no site has all disks of {key} as they were before the restore"),
                );
            }
            for place in self.guests.places(&key) {
                self.runs_on_one_state(&vm, &place);
            }
        }
    }

    fn runs_on_one_state(&mut self, vm: &Vm, place: &str) {
        let (key, marks, peer) = (vm.key(), self.marks(vm, place), peer_of(place));
        // A guest keeps its open disks while its namespace is deleted.
        if self
            .model
            .get(place, "Namespace", &format!("/{}", vm.namespace))
            .is_some_and(is_deleting)
        {
            return;
        }
        if marks.len() != 1 || marks.contains(&None) {
            self.broken(
                "no-mix",
                &format!("{key} runs on {place} with the disks {marks:?}"),
            );
        } else if marks.contains(&Some(Mark::Good)) {
            if self.reports_in_sync(vm, place) && self.marks(vm, peer) != marks {
                self.broken(
                    "in-sync-is-equal",
                    &format!("{place} reports {key} in sync, but {peer} lacks the restored data"),
                );
            }
            self.restored.insert(key);
        } else if self.restored.contains(&key) {
            self.broken(
                "restored-data",
                &format!("{key} has run on its point, and now runs on the damage on {place}"),
            );
        }
    }

    /// A restore that is Completed has replaced the disks of the chosen VMs, and of no others.
    pub(super) fn completes_with_the_point(&mut self, before: &Value, request: &Value) {
        let is_complete = |it: &Value| {
            it["status"]["phase"] == "Completed"
                || (it["status"]["state"] == "Completed" && it["status"]["point"].is_string())
        };
        if !is_complete(request) || is_complete(before) {
            return;
        }
        let Some(restore) = self.restoring.clone() else {
            return;
        };
        let stopped = request["status"]["vmStatuses"]
            .as_array()
            .map_or(0, Vec::len);
        if request["spec"]["failBack"] == true && stopped > restore.vms.len() {
            let what = format!(
                "the restore of {:?} has restarted {stopped} VMs",
                restore.vms
            );
            self.broken("restored-data", &what);
        }
        for key in self.members(&restore.group) {
            let wanted = if restore.vms.contains(&key) {
                Mark::Good
            } else {
                Mark::Damaged
            };
            let marks = self.marks(&self.vms[&key].1, &restore.site);
            if marks != BTreeSet::from([Some(wanted)]) {
                self.broken("restored-data", &format!("the restore is Completed, but the disks of {key} are {marks:?} and not {wanted:?}"));
            }
        }
    }

    /// Whether this is a clone, a claim that gets another volume, or gone with its namespace. [`Self::restore_is_safe`]
    /// watches the volumes.
    pub(super) fn is_deleted_in_restore(&self, cluster: &str, object: &Value) -> bool {
        let (namespace, is_claim) = (
            namespace_of(object),
            object["kind"] == "PersistentVolumeClaim",
        );
        match &self.restoring {
            _ if namespace == "site-recovery-points" => true,
            // The group's mirrors have its name, and go with their last member.
            Some(it) if it.namespace_deleted => {
                it.group == namespace || it.group == name_of(object)
            }
            Some(it) => is_claim && it.site == cluster && it.group == namespace,
            None => false,
        }
    }
}
