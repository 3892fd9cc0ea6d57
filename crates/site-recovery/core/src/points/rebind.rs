//! Gives a PersistentVolume to another claim.
//!
//! The volume is retained, loses its claim, and is reserved for the new name. It is never available to any other claim.
//! Kubernetes binds a reserved volume before it provisions one, so a GitOps tool may create the new claim first.

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::kind::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM};
use farshore_common::object::{
    finalizers, is_deleted, items, name, namespace, path, phase, text, uid,
};
use farshore_common::projection::Claim;
use farshore_common::storage::{Volume, mark};
use farshore_common::{meta, quantity};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::reclaim::{self, FOR_REBIND};
use crate::binding::{BOUND_BY_CONTROLLER, REBOUND_FOR};
use crate::vm;

/// Annotation of a recreated claim: when the first claim of its disk was created.
pub const DISK_SINCE: &str = "siterecovery.trilio.io/disk-since";
/// Prefixes of the annotations that describe a claim's binding.
const OF_BINDING: [&str; 3] = [
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/storage-provisioner",
];

/// Since when a claim of this name has held its disk. A restore recreates the claim, but it stays the same disk.
pub fn disk_since(claim: &ObjectMeta) -> Option<Timestamp> {
    let created = claim.creation_timestamp.as_ref().map(|at| at.0);
    meta::annotation(claim, DISK_SINCE).parse().ok().or(created)
}

/// The manifest that recreates a claim, for another volume.
pub fn manifest(claim: &Value) -> Value {
    let mut metadata = claim["metadata"].as_object().cloned().unwrap_or_default();
    metadata.retain(|key, _| {
        ["namespace", "name", "labels", "ownerReferences"].contains(&key.as_str())
    });
    let mut annotations = claim["metadata"]["annotations"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    annotations.retain(|key, _| !OF_BINDING.iter().any(|it| key.starts_with(it)));
    // A mark is proof for one claim only. Placement marks the new one, if that becomes a replica.
    annotations.retain(|key, _| !mark::ANNOTATIONS.contains(&key.as_str()));
    annotations
        .entry(DISK_SINCE)
        .or_insert_with(|| text(&claim["metadata"]["creationTimestamp"]).into());
    metadata.insert("annotations".into(), annotations.into());
    // OpenShift lets only those block an owner's deletion who may change that owner's finalizers.
    for owner in metadata
        .get_mut("ownerReferences")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        vm::remove(owner, &["blockOwnerDeletion"]);
    }
    let mut manifest = CLAIM.manifest(json!({"metadata": metadata, "spec": claim["spec"]}));
    vm::remove(&mut manifest, &["spec", "volumeName"]);
    manifest
}

/// One change of claims.
pub struct Rebind {
    /// The PersistentVolume.
    pub volume: String,
    /// The namespace and the name of its claim, which is deleted.
    pub from: (String, String),
    /// The manifest of its new claim.
    pub to: Value,
}

impl Rebind {
    /// Ends when the new claim is bound.
    pub fn carry_out(&self, reads: &Reads) -> Decided<()> {
        let volume = self.reserve(reads)?;
        self.bind(reads, &volume)
    }

    /// Ends when only a claim of the new name can get the volume. That name may still be in use.
    pub(super) fn reserve(&self, reads: &Reads) -> Decided<Volume> {
        let found = reads.get::<Volume>(PERSISTENT_VOLUME, "", &self.volume)?;
        let Some(volume) = found.filter(|it| !is_deleted(it)) else {
            return Err(Pending::Failed(format!(
                "PersistentVolume {} was deleted",
                self.volume
            )));
        };
        let holder = &volume.spec.claim_ref;
        if holder.names(namespace(&self.to), name(&self.to)) {
            return Ok(volume);
        }
        let (home, old) = &self.from;
        if !holder.names(home, old) {
            return Err(Pending::Failed(format!(
                "PersistentVolume {} no longer belongs to PVC {home}/{old}",
                self.volume
            )));
        }
        after(reclaim::retain(&volume, FOR_REBIND))?;
        Err(
            match reads
                .get::<Claim>(CLAIM, home, old)?
                .filter(|it| uid(it) == holder.uid)
            {
                Some(claim) if is_deleted(&claim) => terminating(&claim),
                Some(claim) => Write::delete(CLAIM, &claim).into(),
                None => self.reservation(&volume).into(),
            },
        )
    }

    fn reservation(&self, volume: &Volume) -> Write {
        let holder = json!({"namespace": namespace(&self.to), "name": name(&self.to), "uid": null, "resourceVersion": null});
        // Kubernetes may withdraw a reservation that it takes for its own.
        let patch = json!({"metadata": {"annotations": {BOUND_BY_CONTROLLER: null}}, "spec": {"claimRef": holder}});
        Write::patch(PERSISTENT_VOLUME, volume, patch)
    }

    /// Ends when the reserved volume has its claim, and its own policy.
    pub(super) fn bind(&self, reads: &Reads, volume: &Volume) -> Decided<()> {
        let claim = reads.get::<Claim>(CLAIM, namespace(&self.to), name(&self.to))?;
        let holder = &volume.spec.claim_ref.uid;
        if !holder.is_empty() && claim.as_ref().is_none_or(|it| uid(it) != holder) {
            after(reclaim::retain(volume, FOR_REBIND))?;
            return Err(self.reservation(volume).into());
        }
        let Some(claim) = claim else {
            return Err(Write::Create(CLAIM, self.claim_for(volume)).into());
        };
        if is_deleted(&claim) {
            return Err(terminating(&claim));
        }
        let (path, wanted, bound) = (path(&claim), &self.volume, &claim.spec.volume_name);
        if !bound.is_empty() && bound != wanted {
            return Err(Pending::Failed(format!(
                "PVC {path} has PersistentVolume {bound}, not {wanted}. If you do not need its data, delete that PVC"
            )));
        }
        if phase(&claim) != "Bound" || phase(volume) != "Bound" || holder.is_empty() {
            return Err(Pending::Waiting(format!(
                "PVC {path} is not bound to PersistentVolume {wanted} yet"
            )));
        }
        let Some(Write::Patch(kind, mut release)) = reclaim::release(volume, FOR_REBIND) else {
            return Ok(());
        };
        release["metadata"]["annotations"][REBOUND_FOR] = json!(holder);
        after(
            self.missing_metadata(&claim)
                .into_iter()
                .chain([Write::Patch(kind, release)]),
        )
    }

    fn claim_for(&self, volume: &Volume) -> Value {
        let (mut claim, has) = (self.to.clone(), &volume.spec);
        let spec = &mut claim["spec"];
        spec["volumeName"] = json!(self.volume);
        spec["storageClassName"] = json!(has.storage_class_name);
        spec["volumeMode"] = json!(has.volume_mode);
        let is_offered = |mode: &Value| has.access_modes.iter().any(|it| mode == it);
        if spec["accessModes"][0].is_null() || !items(&spec["accessModes"]).all(is_offered) {
            spec["accessModes"] = json!(has.access_modes);
        }
        let request = &mut spec["resources"]["requests"]["storage"];
        if quantity::bytes(text(request)).is_none_or(|bytes| bytes > volume.bytes()) {
            *request = json!(quantity::text(volume.bytes()));
        }
        claim
    }

    /// Completes a claim that another tool has created first.
    fn missing_metadata(&self, claim: &Claim) -> Option<Write> {
        let mut patch = Value::Null;
        for (field, has) in [
            ("labels", &claim.metadata.labels),
            ("annotations", &claim.metadata.annotations),
        ] {
            for (key, value) in self.to["metadata"][field].as_object().into_iter().flatten() {
                if value.is_string() && has.as_ref().is_none_or(|all| !all.contains_key(key)) {
                    patch["metadata"][field][key] = value.clone();
                }
            }
        }
        patch.is_object().then(|| Write::patch(CLAIM, claim, patch))
    }
}

pub(super) fn terminating(claim: &Claim) -> Pending {
    let cause = match finalizers(claim)[..] {
        [] | ["kubernetes.io/pvc-protection"] => "a pod may be using it".into(),
        ref all => format!("it has the finalizers {}", all.join(", ")),
    };
    Pending::Waiting(format!(
        "PVC {} is still being deleted; {cause}",
        path(claim)
    ))
}

/// Ends the rebinding of a clone early. Its volume is reclaimed, unless it has a claim.
pub fn abandon(reads: &Reads, volume: &str) -> Decided<()> {
    let found = reads.get::<Volume>(PERSISTENT_VOLUME, "", volume)?;
    let Some(volume) = found.filter(|it| reclaim::is_retained(it, FOR_REBIND)) else {
        return Ok(());
    };
    if volume.spec.claim_ref.uid.is_empty() {
        // Kubernetes releases only a volume whose claim, by its UID, does not exist.
        let patch = json!({"spec": {"claimRef": {"uid": uid(&volume)}}});
        return Err(Write::patch(PERSISTENT_VOLUME, &volume, patch).into());
    }
    after(reclaim::release(&volume, FOR_REBIND))
}
