//! Invariants 17 and 20: no foreign volume is written, and the last copy stays.

use farshore_apiserver::Commit;
use farshore_lab::objects::{is_deleting, name_of, namespace_of};
use farshore_lab::storage::DISK_IMAGE;
use farshore_lab::topology::peer_of;
use farshore_simulation::model::{key, text};
use serde_json::Value;

use super::Inner;
use super::model::vm_of;
use crate::schedule::FOREIGN_LABEL;

impl Inner {
    /// The volume of another team's claim stays blank, as that team has left it.
    pub(super) fn foreign_volumes_stay(&mut self, cluster: &str) {
        let is_written = |claim: &&Value| {
            let volume = self
                .storage
                .volume(cluster, text(claim, "/spec/volumeName"));
            volume.is_some_and(|it| {
                it.file(DISK_IMAGE).is_some() || !it.written(0, it.blocks()).is_empty()
            })
        };
        let claims = self.model.all(cluster, "PersistentVolumeClaim");
        let mut foreign = claims.filter(|it| it["metadata"]["labels"][FOREIGN_LABEL].is_string());
        let found = foreign.find(is_written).map(key);
        drop(foreign);
        if let Some(claim) = found {
            let what = format!("another team's PVC {claim} on {cluster} is overwritten");
            self.broken("foreign-volume", &what);
        }
    }

    /// Notes whether a side has been Primary since it last followed its peer.
    pub(super) fn note_own_writes(&mut self, cluster: &str, resource: &Value) {
        let vm = format!(
            "{}/{}",
            namespace_of(resource),
            text(resource, "/spec/vmRef/name")
        );
        let side = (vm, cluster.to_owned());
        if text(resource, "/status/role") == "Primary" {
            self.has_own_writes.insert(side);
        } else if text(resource, "/status/connectionState") == "Connected" {
            self.has_own_writes.remove(&side);
        }
    }

    /// Unprotecting deletes a disk only if the other site has that disk, with all of its acknowledged writes.
    pub(super) fn last_copy_stays(&mut self, cluster: &str, commit: &Commit<'_>) {
        let claim = commit.object;
        let begins =
            (commit.deleted || is_deleting(claim)) && !commit.previous.is_some_and(is_deleting);
        if begins && let Some(why) = self.only_copy(cluster, namespace_of(claim), name_of(claim)) {
            let what = format!("PVC {} on {cluster} is deleted, but {why}", key(claim));
            self.broken("last-copy", &what);
        }
    }

    fn only_copy(&self, cluster: &str, namespace: &str, disk: &str) -> Option<String> {
        let (name, (_, vm)) = self.vms.iter().find(|(_, (_, vm))| {
            vm.namespace == namespace && vm.disks.iter().any(|(claim, _)| claim == disk)
        })?;
        let mut requests = self.model.all("hub", "ProtectionRequest");
        requests.find(|it| vm_of(it) == *name && is_deleting(it))?;
        let (volume, blocks) = self.replica(vm, disk, cluster)?;
        let peer = peer_of(cluster);
        if self.replica(vm, disk, peer).is_none() {
            return Some(format!("{peer} does not have that disk"));
        }
        let ledger = self.guests.ledger();
        let mut lost = ledger.lost().into_iter();
        let (.., numbers) = lost.find(|(of, on, _)| of == name && on == disk)?;
        let is_here =
            |number: &&u64| ledger.holds(name, disk, **number, |block| volume.read(block), blocks);
        let number = numbers.iter().find(is_here)?;
        let is_unmerged = self
            .has_own_writes
            .contains(&(name.clone(), cluster.to_owned()));
        is_unmerged.then(|| format!("its acknowledged write {number} never reached {peer}"))
    }
}
