//! What a site keeps of its hub, in ConfigMaps of Velero's namespace. The operator writes the copies, and
//! `kubectl dr recover` reads them. Only `kubectl dr recover` writes the claim.

use farshore_common::hub::{Body, Slot, only};
use farshore_common::object::annotation;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::names;

/// Annotation of a Cluster: the epoch at which the hub was handed Testudo's sites. On the [`CLAIM`] and on a copy: the
/// epoch of the hub that wrote it. Absent is 0.
pub const EPOCH: &str = "testudo.softcdata.com/hub-epoch";
/// Annotation of what `kubectl dr recover` has not finished. An instance or a sync with it is not reconciled, and no copy
/// is written while a Cluster has it.
pub const RECOVERING: &str = "testudo.softcdata.com/recovering";
/// Annotation of a copy: when it last changed, in seconds since 1970.
pub const SAVED_AT: &str = "testudo.softcdata.com/saved-at";
/// Label of the copies and the claim.
pub const LABEL: &str = "testudo.softcdata.com/hub-copy";
/// ConfigMap with the [`EPOCH`] of the newest hub that the site has seen.
pub const CLAIM: &str = "testudo-hub-claim";
/// ConfigMap with the [`Index`].
pub const INDEX: &str = "testudo-hub-index";
/// Reason of a Cluster that a newer hub has claimed.
pub const SUPERSEDED: &str = "HubSuperseded";

/// Where a ConfigMap has its copy.
pub const SLOT: Slot = Slot {
    body: Body::Data("copy"),
    saved_at: Some(SAVED_AT),
    epoch: Some(EPOCH),
};

/// What the instances of one site share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Index {
    /// Name of the site's Cluster.
    pub cluster: String,
    /// The operator's namespace.
    pub namespace: String,
    /// The value `image` of the operator's chart.
    pub image: Value,
    /// Its value `imagePullSecrets`.
    pub image_pull_secrets: Value,
    /// Manifests of Clusters, StorageRepositories, configs, policies and groups.
    pub objects: Vec<Value>,
    /// The instances that have an [`InstanceCopy`].
    pub instances: Vec<String>,
}

impl Index {
    /// The values with which the chart installs the same image again.
    pub fn values(&self) -> Value {
        let all = json!({ "image": self.image, "imagePullSecrets": self.image_pull_secrets });
        only(&all, |_| true)
    }
}

/// One DisasterInstance, with what a failover reads.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceCopy {
    /// Its manifest, with its roles in the status.
    pub instance: Value,
    /// Its DataSync and ResourceSync, with their last results.
    pub syncs: Vec<Value>,
    /// The replica counts that its ResourceSync has recorded.
    pub replicas: Option<String>,
}

/// Name of the ConfigMap with an instance's copy.
pub fn name_of(instance: &str) -> String {
    names::label(&format!("testudo-hub-instance-{instance}"))
}

/// Where a bucket has the ConfigMaps of a cluster. No cluster's name, and so no prefix of Velero, begins with `_`.
pub fn prefix(cluster: &str) -> String {
    format!("_hub/{cluster}/")
}

/// The [`EPOCH`] of an object.
pub fn epoch(object: &Value) -> i64 {
    annotation(object, EPOCH).parse().unwrap_or(0)
}
