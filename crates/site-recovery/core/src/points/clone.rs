//! A new volume with the data of a point's disk. Its claim is in the points' namespace, where no user can attach it.

use std::collections::BTreeMap;

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::kind::{Kind, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM, kind};
use farshore_common::object::{annotation, is_deleted, label, name, path, phase, text, uid};
use farshore_common::projection::Claim;
use farshore_common::quantity;
use farshore_common::snapshot::{self, SNAPSHOT, SNAPSHOT_CLASS, SNAPSHOT_CONTENT};
use farshore_common::storage::{self, Content, Volume};
use farshore_site_recovery_api::drbd_resource::VolumeMode;
use farshore_site_recovery_api::names;
use serde_json::{Value, json};

use super::record::{Data, Disk, NAMESPACE, Snapshot, Source};
use super::restorable::{self, Obstacle};
use super::{rebind, reclaim};
use crate::binding::SELECTED_NODE;

/// Label of the objects of a clone: a hash of its name. The zone's credential may list VolumeSnapshots, but not get them.
const CLONE: &str = "siterecovery.trilio.io/clone";
const LONGHORN: &str = "driver.longhorn.io";
/// A driver's answers that waiting does not change. While it copies, it answers with DeadlineExceeded or Aborted.
const REFUSALS: [&str; 3] = [
    "code = ResourceExhausted",
    "code = InvalidArgument",
    "code = OutOfRange",
];
const EVENT: Kind = kind("v1", "Event", "events");

/// A clone that is wanted.
pub struct DiskClone<'a> {
    /// The name of its claim. It is unique on the cluster, and does not begin with `point-`.
    pub name: String,
    /// The labels of its objects.
    pub labels: BTreeMap<String, String>,
    /// What it holds.
    pub disk: &'a Disk,
    /// A node that must be able to attach it.
    pub node: String,
    /// Its size, if that is more than the disk had.
    pub least_bytes: i64,
    /// ReadWriteOnce if empty.
    pub access_modes: Vec<String>,
    /// Whether the file system on a Block volume is to be mounted, as for TPM and EFI state without DRBD.
    pub as_filesystem: bool,
}

impl DiskClone<'_> {
    /// Ends with the name of a PersistentVolume that was provisioned from the point.
    pub fn provide(&self, reads: &Reads) -> Decided<String> {
        let Some(claim) = reads.get::<Claim>(CLAIM, NAMESPACE, &self.name)? else {
            return Err(Write::Create(CLAIM, self.claim(reads)?).into());
        };
        if is_deleted(&claim) {
            return Err(rebind::terminating(&claim));
        }
        let volume = reads.get::<Volume>(PERSISTENT_VOLUME, "", &claim.spec.volume_name)?;
        match volume {
            Some(volume) if !volume.is_provisioned_for(&claim) => Err(Pending::Failed(format!(
                "PVC {} is bound to PersistentVolume {}, which was not provisioned from the point. Reserve the unused volumes of its StorageClass with a claimRef, and try again",
                path(&claim),
                name(&volume)
            ))),
            Some(_) if phase(&claim) == "Bound" => Ok(claim.spec.volume_name),
            _ => Err(self.unbound(&claim, &reads.list(EVENT, NAMESPACE, "")?)),
        }
    }

    fn unbound(&self, claim: &Claim, events: &[Value]) -> Pending {
        let own = events
            .iter()
            .filter(|it| it["involvedObject"]["uid"] == uid(claim) && it["type"] == "Warning");
        let last = own
            .max_by_key(|it| text(&it["lastTimestamp"]))
            .unwrap_or(&Value::Null);
        let error = text(&last["message"]);
        // The pool may still be freeing the clones of an earlier attempt.
        let is_early = last["count"].as_i64().is_some_and(|it| it <= 2);
        if !is_early && REFUSALS.iter().any(|it| error.contains(it)) {
            return Pending::Failed(format!("PVC {} gets no volume: {error}", path(claim)));
        }
        // A provisioner removes the node when its pool is full, and no scheduler would choose another.
        if claim.spec.volume_name.is_empty() && annotation(claim, SELECTED_NODE) != self.node {
            let patch = json!({"metadata": {"annotations": {SELECTED_NODE: self.node}}});
            return Write::patch(CLAIM, claim, patch).into();
        }
        waiting(format!("PVC {} is not bound", path(claim)), error)
    }

    fn metadata(&self, name: &str) -> Value {
        let mut metadata = json!({"namespace": NAMESPACE, "name": name, "labels": self.labels});
        metadata["labels"][CLONE] = json!(names::test_mark(&self.name));
        metadata
    }

    /// The manifest of its claim, once that claim's source is ready.
    fn claim(&self, reads: &Reads) -> Decided<Value> {
        let data = match &self.disk.data {
            Some(data) if restorable::exists(reads, data)? => data,
            _ => {
                return Err(Pending::Failed(
                    Obstacle::DataGone(format!("the disk {}", self.disk.volume.name)).to_string(),
                ));
            }
        };
        let taken_as = self.disk.volume.volume_mode;
        let mode = if self.as_filesystem {
            VolumeMode::Filesystem
        } else {
            taken_as
        };
        let source = match &data.source {
            Source::Snapshot(snapshot) => self.import(reads, snapshot, mode)?,
            Source::Volume { claim } if mode == taken_as => {
                json!({"kind": CLAIM.kind, "name": claim})
            }
            // Only a snapshot can change the volume mode.
            Source::Volume { claim } => {
                self.import(reads, &self.snapshot_of(reads, data, claim)?, mode)?
            }
        };
        let mut metadata = self.metadata(&self.name);
        // With a node, the claim is provisioned without a pod.
        metadata["annotations"][SELECTED_NODE] = json!(self.node);
        let modes = if self.access_modes.is_empty() {
            json!(["ReadWriteOnce"])
        } else {
            json!(self.access_modes)
        };
        let size = quantity::text(bytes(reads, data)?.max(self.least_bytes));
        Ok(CLAIM.manifest(json!({"metadata": metadata, "spec": {
            "accessModes": modes, "volumeMode": mode, "storageClassName": data.location.storage_class,
            "resources": {"requests": {"storage": size}}, "dataSource": source,
        }})))
    }

    /// Ends with a `dataSource`.
    fn import(&self, reads: &Reads, snapshot: &Snapshot, mode: VolumeMode) -> Decided<Value> {
        let classes = reads.list(SNAPSHOT_CLASS, "", "")?;
        let [content, imported] = import(
            snapshot,
            &self.metadata(&self.name),
            &classes,
            self.disk.volume.volume_mode,
            mode,
        );
        if reads
            .get::<Content>(SNAPSHOT_CONTENT, "", &self.name)?
            .is_none()
        {
            return Err(Write::Create(SNAPSHOT_CONTENT, content).into());
        }
        self.ready(reads, imported)?;
        Ok(snapshot::data_source(&self.name))
    }

    fn snapshot_of(&self, reads: &Reads, data: &Data, claim: &str) -> Decided<Snapshot> {
        let volume = reads
            .get::<Volume>(PERSISTENT_VOLUME, "", &data.volume)?
            .unwrap_or_default();
        let classes = reads.list::<Value>(SNAPSHOT_CLASS, "", "")?;
        let class = snapshot::class(&classes, &volume.spec.csi.driver);
        let wanted = SNAPSHOT.manifest(json!({
            "metadata": self.metadata(&format!("{}-source", self.name)),
            "spec": {"volumeSnapshotClassName": class, "source": {"persistentVolumeClaimName": claim}},
        }));
        let bound = self.ready(reads, wanted)?;
        let content = reads.get::<Content>(SNAPSHOT_CONTENT, "", &bound)?;
        content
            .map(|it| Snapshot::in_content(&it))
            .ok_or_else(|| Pending::Failed(format!("VolumeSnapshotContent {bound} was deleted")))
    }

    /// Creates a VolumeSnapshot, and ends with the name of its content.
    fn ready(&self, reads: &Reads, wanted: Value) -> Decided<String> {
        let all = snapshots(reads, &self.name)?;
        let Some(found) = all.iter().find(|it| name(*it) == name(&wanted)) else {
            return Err(Write::Create(SNAPSHOT, wanted).into());
        };
        if !found.is_ready() {
            return Err(waiting(
                format!("VolumeSnapshot {} is not ready", path(found)),
                found.error().unwrap_or_default(),
            ));
        }
        Ok(found.content_name().into())
    }
}

fn waiting(fact: String, error: &str) -> Pending {
    Pending::Waiting(if error.is_empty() {
        fact
    } else {
        format!("{fact}: {error}")
    })
}

fn snapshots(reads: &Reads, clone: &str) -> Decided<Vec<storage::Snapshot>> {
    let mut all = reads.list::<storage::Snapshot>(
        SNAPSHOT,
        NAMESPACE,
        &format!("{CLONE}={}", names::test_mark(clone)),
    )?;
    all.retain(|it| name(it).starts_with(clone));
    Ok(all)
}

/// The least size of a clone. Longhorn demands the present size of the snapshot's volume, which may have grown since.
pub fn bytes(reads: &Reads, data: &Data) -> Decided<i64> {
    if !matches!(&data.source, Source::Snapshot(it) if it.driver == LONGHORN) {
        return Ok(data.bytes);
    }
    let volume = reads.get::<Volume>(PERSISTENT_VOLUME, "", &data.volume)?;
    Ok(volume.map_or(0, |it| it.bytes()).max(data.bytes))
}

/// The VolumeSnapshotContent and the VolumeSnapshot from which a claim with this metadata can be cloned.
pub(crate) fn import(
    of: &Snapshot,
    metadata: &Value,
    classes: &[Value],
    taken_as: VolumeMode,
    mode: VolumeMode,
) -> [Value; 2] {
    let import = snapshot::Import {
        driver: &of.driver,
        handle: &of.handle,
        class: of.class.as_deref(),
        managed_by: of.managed_by.as_deref(),
        volume_mode: taken_as.as_str(),
    };
    import.manifests(metadata, classes, mode.as_str())
}

/// Deletes what is left of a clone. A volume that has another claim by now stays.
pub fn discard(reads: &Reads, clone: &str) -> Decided<()> {
    let mark = names::test_mark(clone);
    // The claim goes first: the snapshot controller keeps a snapshot that a Pending claim names.
    if let Some(claim) = reads
        .get::<Claim>(CLAIM, NAMESPACE, clone)?
        .filter(|it| label(it, CLONE) == mark)
    {
        if is_deleted(&claim) {
            return Err(rebind::terminating(&claim));
        }
        if let Some(volume) = reads.get::<Volume>(PERSISTENT_VOLUME, "", &claim.spec.volume_name)? {
            // An unused clone must not fill the pool, and a volume that was bound by mistake must keep its data.
            let policy = if volume.is_provisioned_for(&claim) {
                "Delete"
            } else {
                "Retain"
            };
            after(reclaim::set_own_policy(&volume, policy))?;
        }
        return Err(Write::delete(CLAIM, &claim).into());
    }
    let all = snapshots(reads, clone)?;
    after(
        all.iter()
            .filter(|it| !is_deleted(*it))
            .map(|it| Write::delete(SNAPSHOT, it)),
    )?;
    let content = reads.get::<Content>(SNAPSHOT_CONTENT, "", clone)?;
    let content = content.filter(|it| label(it, CLONE) == mark && !is_deleted(it));
    after(content.map(|it| Write::delete(SNAPSHOT_CONTENT, &it)))
}
