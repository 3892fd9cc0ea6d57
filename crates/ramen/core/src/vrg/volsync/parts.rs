//! Which PVCs VolSync replicates, and the objects that each has on this cluster.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::names::{NAME_LIMIT, derived};
use farshore_common::object::{
    self, annotation, creation_time, find, has_finalizer, label, name, namespace, text,
};
use farshore_common::storage::Snapshot;
use farshore_common::{digest, meta, snapshot};
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use farshore_ramen_api::volsync::{Endpoint, FOR_ALL_PVCS, Source, VolSyncPvc};
use farshore_ramen_api::vrg::VolumeReplicationGroupStatus;
use serde_json::{Value, json};

use super::objects::Mover;
use crate::kinds::PERSISTENT_VOLUME_CLAIM;
use crate::peer_classes::same_storage;
use crate::stored::{self, Pvc};
use crate::vrg::{Observed, Pass, pvc};

/// Annotations of a PVC that tell how one cluster has bound or marked it.
const LOCAL_PREFIXES: [&str; 4] = [
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/",
    "volumereplicationgroups.ramendr.openshift.io/",
];

/// Why VolSync cannot work yet.
pub(in crate::vrg) struct Obstacle {
    pub(super) cause: String,
    /// Whether every healthy set-up waits for this.
    pub(super) is_passing: bool,
}

impl Pass<'_> {
    pub(super) fn volsync_waits(&mut self, cause: String) {
        let is_passing = true;
        self.volsync_problems.push(Obstacle { cause, is_passing });
    }

    pub(super) fn volsync_fails(&mut self, cause: String) {
        let is_passing = false;
        self.volsync_problems.push(Obstacle { cause, is_passing });
    }
}

pub(super) fn sources(status: &VolumeReplicationGroupStatus) -> &[Source] {
    status.vol_sync.as_ref().map_or(&[], |it| &it.sources)
}

impl Observed {
    pub(in crate::vrg) fn may_use_volsync(&self) -> bool {
        self.volsync.spec.is_some()
    }

    /// Whether VolSync replicates a PVC, or would. A protected PVC keeps its way: a change would discard its replica.
    pub(in crate::vrg) fn uses_volsync_for(&self, claim: &Pvc) -> bool {
        let Some(spec) = &self.volsync.spec else {
            return false;
        };
        if pvc::is_protected(claim) {
            return !has_finalizer(claim, finalizers::PVC);
        }
        let for_all = meta::annotation(&self.vrg.metadata, FOR_ALL_PVCS) == "true";
        let mut peers = self.vrg.spec.async_.iter().flat_map(|it| &it.peer_classes);
        let peer = peers.find(|peer| peer.storage_class_name == claim.class());
        !spec.disabled
            && peer.is_some_and(|it| !it.offloaded && (for_all || it.replication_id.is_empty()))
    }

    /// Whether VolSync's objects must be read, once the PVCs are.
    pub fn reads_volsync(&self) -> bool {
        !self.volsync_namespaces().is_empty()
    }

    /// Where to read them.
    pub fn volsync_namespaces(&self) -> BTreeSet<String> {
        let claims = self.members().filter(|claim| self.uses_volsync_for(claim));
        let recorded = self.recorded_volsync_pvcs().map(|it| it.namespace.as_str());
        (claims.map(namespace).chain(recorded).map(Into::into)).collect()
    }

    /// Whether a namespace has a replica of this VRG. On a primary, its pods must then be read.
    pub fn has_replica_in(&self, within: &str) -> bool {
        self.replicas().any(|claim| namespace(claim) == within)
    }

    /// The PVs of its replicas, and of the PVCs that it has sent.
    pub(in crate::vrg) fn volsync_volumes(&self) -> impl Iterator<Item = &str> {
        let sent = sources(self.recorded()).iter();
        (self.replicas().map(pvc::volume_name)).chain(sent.map(|it| it.pvc.volume_name.as_str()))
    }

    fn replicas(&self) -> impl Iterator<Item = &Pvc> {
        self.claims.iter().filter(|claim| {
            self.may_use_volsync()
                && pvc::is_for_replication(claim)
                && self.owns(claim)
                && label(*claim, labels::UNREPLICATED_DATA).is_empty()
        })
    }

    /// The PVCs that the hub wants received. None if it has not said.
    pub(super) fn wanted_replicas(&self) -> Option<Vec<&VolSyncPvc>> {
        let all = self.volsync.spec.as_ref()?.rd_spec.as_ref()?;
        let allowed = self.namespaces();
        let pvcs = all.iter().map(|it| &it.pvc);
        Some(
            pvcs.filter(|it| allowed.contains(&&*it.namespace))
                .collect(),
        )
    }

    /// Whether the hub has taken a PVC off that list. It does so only once the primary has released it, or by consent.
    pub(super) fn is_replica_released(&self, pvc: &VolSyncPvc) -> bool {
        let listed = self
            .volsync
            .spec
            .as_ref()
            .and_then(|it| it.rd_spec.as_ref());
        listed.is_some_and(|all| !all.iter().any(|it| it.pvc.is(&pvc.namespace, &pvc.name)))
    }

    /// The PVCs in its spec and status. Of two entries for one PVC, the later is the newer.
    fn recorded_volsync_pvcs(&self) -> impl Iterator<Item = &VolSyncPvc> {
        let sent = sources(self.recorded()).iter().map(|it| &it.pvc);
        let received = self.recorded().rd_info.iter().map(|it| &it.pvc);
        let wanted = self.wanted_replicas().unwrap_or_default();
        (sent.chain(received).chain(wanted)).filter(|_| self.may_use_volsync())
    }

    /// Every PVC that VolSync has anything of on this cluster.
    pub(super) fn volsync_pvcs(&self) -> Vec<Parts<'_>> {
        let held = self.held().filter(|claim| self.uses_volsync_for(claim));
        let all = (self.recorded_volsync_pvcs().cloned()).chain(held.map(describe));
        let all = BTreeMap::from_iter(all.map(|it| (it.path(), it)));
        all.into_values().map(|it| Parts::new(self, it)).collect()
    }
}

/// What the other cluster must know of a PVC.
pub(super) fn describe(claim: &Pvc) -> VolSyncPvc {
    let portable = stored::portable(PERSISTENT_VOLUME_CLAIM, &claim.json());
    let mut fields = portable["metadata"].clone();
    for key in ["storageClassName", "accessModes", "resources", "volumeMode"] {
        if let Some(value) = portable["spec"].get(key) {
            fields[key] = value.clone();
        }
    }
    let mut pvc: VolSyncPvc = serde_json::from_value(fields).unwrap_or_default();
    pvc.protected_by_vol_sync = true;
    pvc.volume_name = pvc::volume_name(claim).into();
    (pvc.labels).retain(|key, _| ![labels::OWNER_NAMESPACE, labels::OWNER_NAME].contains(&&**key));
    (pvc.annotations).retain(|key, _| !LOCAL_PREFIXES.iter().any(|it| key.starts_with(it)));
    pvc
}

/// One PVC, and the objects of its replication that belong to this VRG.
pub(super) struct Parts<'a> {
    pub o: &'a Observed,
    pub pvc: VolSyncPvc,
    /// The application's PVC, if the VRG holds it.
    pub claim: Option<&'a Pvc>,
    pub replica: Option<&'a Pvc>,
    pub source: Option<&'a Mover>,
    pub destination: Option<&'a Mover>,
    /// The snapshots that are kept of the replica, oldest first.
    pub snapshots: Vec<&'a Snapshot>,
}

impl<'a> Parts<'a> {
    pub fn new(o: &'a Observed, pvc: VolSyncPvc) -> Self {
        let (within, own, replica) = (&pvc.namespace, &pvc.name, replica_name(&pvc));
        let mover =
            |all: &'a [Mover]| find(all, within, &mover_name(&pvc)).filter(|it| o.owns(*it));
        let is_kept =
            |it: &&Snapshot| namespace(*it) == within && it.claim_name() == replica && o.owns(*it);
        let mut snapshots = Vec::from_iter(o.volsync.snapshots.iter().filter(is_kept));
        snapshots.sort_by_key(|it| (creation_time(*it), annotation(*it, annotations::RECEIVED)));
        Self {
            o,
            claim: find(&o.claims, within, own).filter(|it| o.holds(it) && o.uses_volsync_for(it)),
            replica: find(&o.claims, within, &replica)
                .filter(|it| o.owns(it) && pvc::is_for_replication(it)),
            source: mover(&o.volsync.sources),
            destination: mover(&o.volsync.destinations),
            snapshots,
            pvc,
        }
    }

    /// The replica, if nothing has been received into it since the application used its volume.
    pub fn original(&self) -> Option<&'a Pvc> {
        self.replica.filter(|it| {
            annotation(*it, annotations::ORIGINAL_VOLUME) == "true" && !object::is_deleted(*it)
        })
    }

    /// Its entry in `status.volSync.sources`.
    pub fn sent(&self) -> Option<&'a Source> {
        let mut all = sources(self.o.recorded()).iter();
        all.find(|it| it.pvc.is(&self.pvc.namespace, &self.pvc.name))
    }

    /// Whether it was deleted before any relocation began. Kubernetes takes no snapshot of it, so it has no source until
    /// the final sync, which reads its volume through the replica.
    pub fn was_deleted(&self) -> bool {
        self.sent().is_some_and(|it| it.pvc.removed)
    }

    /// Its entry in `spec.volSync.rsSpec`.
    pub fn peer(&self) -> Option<&'a Endpoint> {
        let mut all = self.o.volsync.spec.iter().flat_map(|it| &it.rs_spec);
        all.find(|it| it.pvc.is(&self.pvc.namespace, &self.pvc.name))
    }

    /// Its entry in `status.rdInfo`, without an address.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint {
            pvc: self.pvc.clone(),
            ..Default::default()
        }
    }

    /// The metadata of an object that is created for it.
    pub fn metadata(&self, name: &str) -> Value {
        let mut labels = pvc::owner_labels(self.o);
        labels[labels::CREATED_BY_RAMEN] = json!("true");
        json!({"namespace": self.pvc.namespace, "name": name, "labels": labels})
    }

    pub fn storage_class(&self) -> Option<&'a Value> {
        find(&self.o.classes.storage, "", &self.pvc.storage_class_name)
    }

    /// Its VolumeSnapshotClass. An error is a clause that says why VolSync cannot replicate it on this cluster.
    pub fn snapshot_class(&self) -> Result<&'a str, String> {
        let (o, class) = (self.o, &self.pvc.storage_class_name);
        if o.volsync.is_missing {
            return Err("VolSync is not installed".into());
        }
        let replica = replica_name(&self.pvc);
        if self.replica.is_none() && find(&o.claims, &self.pvc.namespace, &replica).is_some() {
            return Err(format!("PVC {replica} has the name that its replica needs"));
        }
        let storage =
            (self.storage_class()).ok_or_else(|| format!("StorageClass {class} does not exist"))?;
        let spec = o.vrg.spec.async_.as_ref();
        let selector = spec.and_then(|it| it.volume_snapshot_class_selector.as_ref());
        let fits = |it: &&Value| {
            same_storage(it, storage) && selector.is_none_or(|by| object::matches(by, *it))
        };
        let driver = text(&storage["provisioner"]);
        snapshot::class(o.classes.snapshot.iter().filter(fits), driver).ok_or_else(|| {
            format!(
                "StorageClass {class} has no VolumeSnapshotClass with the driver {driver} and the label {}={}{}",
                labels::STORAGE_ID,
                label(storage, labels::STORAGE_ID),
                selector.map_or("", |_| " that matches volumeSnapshotClassSelector")
            )
        })
    }

    /// A pod that has the replica mounted.
    pub fn replica_user(&self) -> Option<String> {
        let replica = self.replica?;
        let mut pods = self.o.pods.iter();
        let pod = pods.find(|it| namespace(*it) == namespace(replica) && it.uses(name(replica)))?;
        Some(object::path(pod))
    }
}

pub(super) fn replica_name(pvc: &VolSyncPvc) -> String {
    derived(&pvc.name, "-vs-replica", NAME_LIMIT)
}

/// The name of a PVC's source and destination. VolSync names a Service after it, which may have no dot.
pub(super) fn mover_name(pvc: &VolSyncPvc) -> String {
    // VolSync names a snapshot after it too, and does not shorten that name.
    const LIMIT: usize = NAME_LIMIT - "volsync--src".len();
    if !pvc.name.contains('.') {
        return derived(&pvc.name, "", LIMIT);
    }
    let checksum: String = digest::of(&json!(pvc.name)).chars().take(6).collect();
    derived(&pvc.name.replace('.', "-"), &format!("-{checksum}"), LIMIT)
}
