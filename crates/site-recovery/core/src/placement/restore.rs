//! Placement's part of a [restore](crate::drbd::restore), as sequences of [`farshore_common::converge`].

use farshore_common::converge::{Decided, Pending, Reads, Write, after, together};
use farshore_common::kind::{
    CONFIG_MAP, Kind, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM, POD, kind,
};
use farshore_common::object::{annotation, finalizers, is_deleted, name, owners, path, text, uid};
use farshore_common::{meta, quantity};
use farshore_site_recovery_api::drbd_resource::VolumeMode;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{Claim, Mount, NewAnchor, Observed};
use crate::drbd::restore::{CLONE_FOR, Disk, Phase, Restore, undo_point};
use crate::migrate;
use crate::points::clone::{self, DiskClone};
use crate::points::record::{self, NAMESPACE};
use crate::points::undo::{self, Undo};
use crate::points::{rebind, vm_record};

const DATA_VOLUME: Kind = kind("cdi.kubevirt.io/v1beta1", "DataVolume", "datavolumes");
/// On a DataVolume: CDI does not create its claim.
const PRE_POPULATED: &str = "cdi.kubevirt.io/storage.prePopulated";
/// On a claim: CDI imports nothing into it.
const POPULATED_FOR: &str = "cdi.kubevirt.io/storage.populatedFor";
/// The finalizers that keep a claim for as long as a snapshot or a clone of it is unfinished. In a full pool, that is for ever.
const SOURCE_PROTECTION: [&str; 2] = [
    "snapshot.storage.kubernetes.io/pvc-as-source-protection",
    "provisioner.storage.kubernetes.io/cloning-protection",
];
/// How long the point of an ordered restore is kept from expiring.
const PIN: SignedDuration = SignedDuration::from_hours(1);

/// A restore, and the world around its DRBDResource.
pub struct Swap<'a> {
    /// The DRBDResource, with its status as it is now.
    pub resource: &'a DRBDResource,
    /// Its record.
    pub restore: &'a Restore,
    /// Its claims.
    pub seen: &'a Observed,
    /// The mirror of its group.
    pub mirror: Option<&'a ProtectionGroup>,
    /// The time.
    pub now: Timestamp,
}

fn existing(reads: &Reads, kind: Kind, namespace: &str, name: &str) -> Decided<Value> {
    let found = reads
        .get::<Value>(kind, namespace, name)?
        .filter(|it| !is_deleted(it));
    found.ok_or_else(|| Pending::Failed(format!("{} {name} was deleted", kind.kind)))
}

fn backing<'a>(seen: &'a Observed, disk: &Disk) -> Option<&'a Claim> {
    let (_, claims) = seen.all_volumes().find(|(it, _)| it.index == disk.index)?;
    claims.backing.as_ref()
}

/// The size of a clone that undoes no enlargement. DRBD may use all of a Block volume.
fn needed_bytes(seen: &Observed, disk: &Disk) -> i64 {
    let size = disk.present(&seen.resource).map_or(0, |it| it.size_bytes);
    match backing(seen, disk) {
        Some(claim) if claim.block => size.max(claim.asked).max(claim.bytes),
        Some(claim) => size.max(claim.asked),
        None => size,
    }
}

/// Whether a disk needs a larger clone than it has asked for.
pub fn needs_larger_clone(seen: &Observed, restore: &Restore) -> bool {
    restore
        .clones()
        .any(|(disk, clone)| clone.bytes < needed_bytes(seen, disk))
}

impl Swap<'_> {
    fn home(&self) -> &str {
        meta::namespace(&self.resource.metadata)
    }

    fn clone_name(&self, disk: &Disk) -> String {
        self.restore.claim(self.resource, disk)
    }

    /// The record in another phase.
    pub fn in_phase(&self, phase: Phase) -> Restore {
        let mut next = self.restore.clone();
        next.reach(phase);
        next.placement.delay = None;
        next
    }

    /// Ends with the record that has the next of these: its group, the clones' sizes, their volumes.
    pub fn clone_disks(&self, reads: &Reads) -> Decided<Restore> {
        let mut next = self.in_phase(Phase::Cloning);
        if migrate::restore::name_group(&mut next, self.mirror)? {
            return Ok(next);
        }
        if next.order().is_some() {
            self.pin(reads)?;
        }
        let is_resized = needs_larger_clone(self.seen, &next);
        if is_resized && let Some(without) = next.without_clones() {
            return Ok(without);
        }
        if next.has_clones() {
            return Ok(next);
        }
        let point = vm_record::find(reads, &next.group, &next.point, self.resource)?;
        if is_resized {
            self.discard_clones(reads)?;
            for (disk, clone) in next.clones_mut() {
                clone.bytes = needed_bytes(self.seen, disk);
            }
            return Ok(next);
        }
        let volumes = together(next.clones().map(|(disk, clone)| {
            let then = point.disks.iter().find(|it| it.volume == disk.volume);
            let lacks = || Pending::Failed(format!("it lacks the disk {}", disk.volume.name));
            let modes = backing(self.seen, disk).map(|it| it.access_modes.clone());
            let wanted = DiskClone {
                name: self.clone_name(disk),
                labels: [(CLONE_FOR.into(), meta::uid(&self.resource.metadata).into())].into(),
                disk: then.ok_or_else(lacks)?,
                node: self.resource.spec.node_name.clone().unwrap_or_default(),
                least_bytes: clone.bytes,
                access_modes: modes.unwrap_or_default(),
                as_filesystem: false,
            };
            wanted.provide(reads)
        }))?;
        for ((_, clone), volume) in next.clones_mut().zip(volumes) {
            clone.volume = Some(volume);
        }
        Ok(next)
    }

    /// After its order, the hub no longer pins the point.
    fn pin(&self, reads: &Reads) -> Decided<()> {
        let Restore {
            group,
            point,
            request,
            ..
        } = self.restore;
        let stored = reads.get::<Value>(CONFIG_MAP, NAMESPACE, &record::id(group, point))?;
        let due = stored.filter(|it| record::pinned_by(it, request) < Some(self.now + PIN / 2));
        after(due.map(|it| {
            Write::patch(
                CONFIG_MAP,
                &it,
                record::pin(&it, request, Some(self.now + PIN)),
            )
        }))
    }

    /// The pod through which the agent reads the clones.
    pub fn reader(&self) -> NewAnchor {
        self.pod_with(|disk| self.clone_name(disk))
    }

    /// A pod like the anchor that is recreated after the swap.
    pub fn trial_anchor(&self) -> NewAnchor {
        self.pod_with(|disk| disk.claim.clone())
    }

    fn pod_with(&self, claim: impl Fn(&Disk) -> String) -> NewAnchor {
        let disks = || self.restore.disks.iter();
        // They are writable, because a file system has to replay its journal.
        let mounted = disks().filter(|it| it.volume.volume_mode == VolumeMode::Filesystem);
        NewAnchor {
            name: self.restore.pod(self.resource),
            node: self.resource.spec.node_name.clone().unwrap_or_default(),
            claims: disks().map(&claim).collect(),
            mounts: mounted.map(|it| (claim(it), Mount::Filesystem)).collect(),
        }
    }

    fn delete_reader(&self, reads: &Reads) -> Decided<()> {
        match reads.get::<Value>(POD, NAMESPACE, &self.restore.pod(self.resource))? {
            None => Ok(()),
            Some(pod) if is_deleted(&pod) => Err(Pending::Waiting(format!(
                "Pod {} is still being deleted",
                path(&pod)
            ))),
            Some(pod) => Err(Write::delete(POD, &pod).into()),
        }
    }

    /// Does what need not wait for the stop, and ends with the backing claims.
    pub fn prepare(&self, reads: &Reads) -> Decided<Vec<Value>> {
        self.delete_reader(reads)?;
        together(self.restore.disks.iter().map(|disk| {
            existing(reads, CLAIM, NAMESPACE, &self.clone_name(disk))?;
            let claim = existing(reads, CLAIM, self.home(), &disk.claim)?;
            let held = finalizers(&claim);
            if let Some(finalizer) = held.iter().find(|it| SOURCE_PROTECTION.contains(it)) {
                return Err(Pending::Waiting(format!(
                    "PVC {} has the finalizer {finalizer}. Delete its unfinished VolumeSnapshots and clones",
                    path(&claim)
                )));
            }
            prevent_import(reads, self.home(), &claim)?;
            Ok(claim)
        }))
    }

    fn undo(&self) -> Undo {
        let order = self.restore.order().cloned().unwrap_or_default();
        Undo {
            group: self.restore.group.clone(),
            point: undo_point(&self.restore.request),
            restored: self.restore.point.clone(),
            cluster: self.resource.spec.cluster.clone(),
            disks: order.all_disks,
            partial: order.is_partial,
            retention: undo::retention(self.mirror),
            waived: !order.keeps_disks,
            now: self.now,
        }
    }

    /// Gives the clones to the backing claims, and the replaced volumes to the undo point.
    pub fn exchange(&self, reads: &Reads) -> Decided<Restore> {
        let (undo, disks) = (self.undo(), &self.restore.disks);
        let claims = Vec::from_iter(disks.iter().map(|it| it.claim.clone()));
        // A lost clone must show before the first disk is replaced.
        for volume in &self.restore.clone_volumes() {
            existing(reads, PERSISTENT_VOLUME, "", volume)?;
        }
        let record = undo.begin(reads, self.resource, &claims)?;
        let mut noted = self.restore.clone();
        for (disk, clone) in noted.clones_mut() {
            let asked = backing(self.seen, disk).map(|it| it.asked);
            if asked > clone.enlarged_to.or(Some(clone.bytes)) {
                clone.enlarged_to = asked;
            }
        }
        if noted != *self.restore {
            return Ok(noted);
        }
        together(self.restore.clones().map(|(disk, clone)| {
            let volume = clone.volume.as_deref().unwrap_or_default();
            undo.exchange(reads, &record, &disk.claim, &self.clone_name(disk), volume)
        }))?;
        // From the next phase on, a claim with another UID than the status has counts as a lost disk.
        for name in &claims {
            let claim = reads
                .get::<Value>(CLAIM, self.home(), name)?
                .unwrap_or_default();
            if self
                .resource
                .backing_uid(name)
                .is_none_or(|it| it != uid(&claim))
            {
                return Err(Pending::Waiting(format!(
                    "the new PVC {name} is not recorded yet"
                )));
            }
        }
        Ok(self.in_phase(Phase::Swapped))
    }

    /// Whether the VM still has all the claims that it had before the restore.
    pub fn has_replaced_nothing(&self, reads: &Reads) -> Decided<bool> {
        for disk in &self.restore.disks {
            let claim = reads.get::<Value>(CLAIM, self.home(), &disk.claim)?;
            if claim.is_none_or(|it| is_deleted(&it) || disk.claim_uid.as_deref() != Some(uid(&it)))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Removes all that the restore has created and that no claim of the VM uses.
    pub fn clean_up(&self, reads: &Reads) -> Decided<()> {
        migrate::restore::delete_clones(reads, self.resource)?;
        self.discard_clones(reads)?;
        if self.restore.phase() == Phase::Detached {
            for volume in &self.restore.clone_volumes() {
                rebind::abandon(reads, volume)?;
            }
        }
        if self.restore.phase() >= Phase::Detached {
            self.undo().finish(reads, self.resource)?;
        }
        self.enlarge(reads)
    }

    fn enlarge(&self, reads: &Reads) -> Decided<()> {
        for (disk, clone) in self.restore.clones() {
            if let Some(bytes) = clone.enlarged_to
                && self.resource.metadata.deletion_timestamp.is_none()
                && let Some(claim) = reads.get::<Value>(CLAIM, self.home(), &disk.claim)?
                && quantity::bytes(text(&claim["spec"]["resources"]["requests"]["storage"]))
                    < Some(bytes)
            {
                let patch = json!({"spec": {"resources": {"requests": {"storage": quantity::text(bytes)}}}});
                return Err(Write::patch(CLAIM, &claim, patch).into());
            }
        }
        Ok(())
    }

    fn discard_clones(&self, reads: &Reads) -> Decided<()> {
        let clones = self
            .restore
            .disks
            .iter()
            .map(|it| clone::discard(reads, &self.clone_name(it)));
        together([self.delete_reader(reads)].into_iter().chain(clones)).map(drop)
    }
}

/// CDI recreates the deleted claim of a DataVolume at once, and would import the DataVolume's source over the clone.
pub(super) fn prevent_import(reads: &Reads, namespace: &str, claim: &Value) -> Decided<()> {
    let all = owners(claim);
    let Some(owner) = all.iter().find(|it| it.kind == DATA_VOLUME.kind) else {
        return Ok(());
    };
    let Some(data_volume) = reads.get::<Value>(DATA_VOLUME, namespace, owner.name)? else {
        return Ok(());
    };
    let marks = [
        (DATA_VOLUME, &data_volume, PRE_POPULATED, name(claim)),
        (CLAIM, claim, POPULATED_FOR, owner.name),
    ];
    after(marks.into_iter().filter_map(|(kind, object, key, value)| {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        (annotation(object, key) != value).then(|| Write::patch(kind, object, patch))
    }))
}

/// Whether a quota has refused the dry run of a replacement only because the object that it replaces still counts. The API
/// server's message ends with `used: pods=2, limited: pods=2`, and quotas are the last step of admission.
pub fn fits_once_replaced(refusal: &str) -> bool {
    let amounts = |label: &str| -> Option<Vec<f64>> {
        let list = refusal.split_once(label)?.1.split_whitespace().next()?;
        let entries = list.trim_end_matches([',', '.', ')', ';']).split(',');
        let amount = |entry: &str| {
            let text = entry.split_once('=')?.1;
            match text.strip_suffix('m') {
                Some(milli) => Some(quantity::bytes(milli)? as f64 / 1000.0),
                None => Some(quantity::bytes(text)? as f64),
            }
        };
        entries.map(amount).collect()
    };
    let both = amounts("used: ").zip(amounts("limited: "));
    refusal.contains("exceeded quota")
        && both.is_some_and(|(used, limits)| {
            used.iter()
                .zip(&limits)
                .all(|(used, limit)| *used > 0.0 && used <= limit)
        })
}

#[cfg(test)]
mod tests {
    use farshore_common::converge::Query;

    use super::*;

    #[test]
    fn a_full_quota_admits_a_replacement_and_an_overdrawn_one_does_not() {
        for (used, limited, fits) in [
            ("pods=2", "pods=2", true),
            ("pods=3", "pods=2", false),
            (
                "cpu=995m,requests.storage=1Ti",
                "cpu=1,requests.storage=1500Gi",
                true,
            ),
            ("cpu=1010m,pods=1", "cpu=1,pods=1", false),
        ] {
            let refusal = format!(
                "is forbidden: exceeded quota: small, requested: pods=1, used: {used}, limited: {limited}"
            );
            assert_eq!(fits_once_replaced(&refusal), fits, "{refusal}");
        }
        assert!(!fits_once_replaced("denied by a policy"));
    }

    #[test]
    fn a_data_volume_and_its_claim_are_marked_as_populated_once() {
        let owner = json!({"apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume", "name": "root", "uid": "u"});
        let mut claim = json!({"metadata": {"name": "root", "ownerReferences": [owner]}});
        let (mut reads, query) = (
            Reads::default(),
            Query::Get(DATA_VOLUME, "shop".into(), "root".into()),
        );
        reads.answer(query.clone(), json!({"metadata": {"name": "root"}}));
        let Err(Pending::Write(due)) = prevent_import(&reads, "shop", &claim) else {
            panic!("nothing is marked");
        };
        let [Write::Patch(_, data_volume), Write::Patch(_, marked)] = &due[..] else {
            panic!("{due:?}");
        };
        reads.answer(query, data_volume.clone());
        claim["metadata"]["annotations"] = marked["metadata"]["annotations"].clone();
        assert_eq!(prevent_import(&reads, "shop", &claim), Ok(()));
        assert_eq!(annotation(&rebind::manifest(&claim), POPULATED_FOR), "root");
    }
}
