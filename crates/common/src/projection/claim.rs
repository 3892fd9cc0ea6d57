use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

use super::{Quantities, Resources};
use crate::object::{Metadata, Object};

/// A PersistentVolumeClaim.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Claim {
    pub metadata: ObjectMeta,
    pub spec: ClaimSpec,
    pub status: ClaimStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClaimSpec {
    pub access_modes: Vec<String>,
    pub resources: Resources,
    /// Absent asks for the default class, and empty for none.
    pub storage_class_name: Option<String>,
    pub volume_mode: String,
    pub volume_name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClaimStatus {
    pub phase: String,
    pub capacity: Quantities,
}

impl Claim {
    /// The name of its StorageClass.
    pub fn class(&self) -> &str {
        self.spec.storage_class_name.as_deref().unwrap_or_default()
    }

    /// The size that it asks for.
    pub fn request(&self) -> &str {
        storage(&self.spec.resources.requests)
    }

    /// The size that it has.
    pub fn capacity(&self) -> &str {
        storage(&self.status.capacity)
    }
}

fn storage(all: &Quantities) -> &str {
    all.get("storage").map_or("", |size| &size.0)
}

impl Object for Claim {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        &self.status.phase
    }
}
