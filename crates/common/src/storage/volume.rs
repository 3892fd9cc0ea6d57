//! PersistentVolumes, and whose they are.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::VolumeNodeAffinity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use crate::object::{Metadata, Object, annotation, is_deleted, name, namespace, uid};
use crate::projection::{Claim, Quantities};
use crate::quantity;
use crate::snapshot::{PROVISIONED_BY, is_clone};

/// A PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Volume {
    pub metadata: ObjectMeta,
    pub spec: VolumeSpec,
    pub status: VolumeStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeSpec {
    pub access_modes: Vec<String>,
    pub capacity: Quantities,
    pub claim_ref: Reference,
    pub csi: Csi,
    pub node_affinity: VolumeNodeAffinity,
    pub persistent_volume_reclaim_policy: String,
    pub storage_class_name: String,
    pub volume_mode: String,
    /// The remaining fields, among them the source of a volume that is not CSI's, such as `nfs`.
    #[serde(flatten)]
    pub other: BTreeMap<String, Value>,
}

/// How a CSI driver knows a volume.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Csi {
    pub driver: String,
    pub volume_handle: String,
    pub volume_attributes: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct VolumeStatus {
    pub phase: String,
}

/// The claim of a volume, or the snapshot of a content. Without a UID, it only reserves the name.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Reference {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

impl Reference {
    /// Whether it has this namespace and name, whatever its UID.
    pub fn names(&self, namespace: &str, name: &str) -> bool {
        self.namespace == namespace && self.name == name
    }
}

impl Volume {
    /// Its capacity.
    pub fn bytes(&self) -> i64 {
        let size = self.spec.capacity.get("storage");
        size.and_then(|size| quantity::bytes(&size.0)).unwrap_or(0)
    }

    /// Whether no provisioner has created it.
    pub fn is_static(&self) -> bool {
        annotation(self, PROVISIONED_BY).is_empty()
    }

    /// Whether Kubernetes may bind it to any claim that it fits.
    pub fn is_available(&self) -> bool {
        self.spec.claim_ref.name.is_empty() && !is_deleted(self)
    }

    /// Whether it waits for a claim of this name.
    pub fn is_reserved_for(&self, namespace: &str, claim: &str) -> bool {
        let holder = &self.spec.claim_ref;
        holder.names(namespace, claim) && holder.uid.is_empty() && !is_deleted(self)
    }

    /// Whether it names this very claim, and not another one of its name.
    pub fn is_held_by(&self, claim: &dyn Object) -> bool {
        let holder = &self.spec.claim_ref;
        holder.names(namespace(claim), name(claim)) && holder.uid == uid(claim)
    }

    /// Whether it and the claim name each other.
    pub fn is_bound_to(&self, claim: &Claim) -> bool {
        claim.spec.volume_name == name(self) && self.is_held_by(claim)
    }

    /// Whether a provisioner has created it for this claim. Kubernetes prefers any available volume to that.
    pub fn is_provisioned_for(&self, claim: &Claim) -> bool {
        is_clone(&self.metadata, &claim.metadata)
    }
}

impl Object for Volume {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        &self.status.phase
    }
}
