//! What a site keeps of its hub, in ConfigMaps of Velero's namespace. The operator writes the copies, and
//! `pgctl recover` reads them. Only `pgctl recover` writes the claim.

use farshore_common::object::{annotation, text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::names;

/// Annotation of a Cluster and of the [`CLAIM`]: a number that rises each time the hub is rebuilt. Absent is 0.
pub const EPOCH: &str = "testudo.softcdata.com/hub-epoch";
/// Annotation of what `pgctl recover` has not finished. An instance or a sync with it is not reconciled, and no copy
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

const KEY: &str = "copy";

/// What the instances of one site share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Index {
    /// Name of the site's Cluster.
    pub cluster: String,
    /// The operator's namespace.
    pub namespace: String,
    /// The value `image` of the operator's chart.
    pub image: Value,
    /// Manifests of Clusters, StorageRepositories, configs, policies and groups.
    pub objects: Vec<Value>,
    /// The instances that have an [`InstanceCopy`].
    pub instances: Vec<String>,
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

/// The ConfigMap that holds a copy.
pub fn config_map(name: &str, copy: &impl Serialize, epoch: i64) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name, "labels": {LABEL: "true"}, "annotations": {EPOCH: epoch.to_string()}},
        "data": {KEY: json!(copy).to_string()},
    })
}

/// The copy in a ConfigMap, unless it is damaged.
pub fn read<T: DeserializeOwned>(config_map: &Value) -> Option<T> {
    serde_json::from_str(text(&config_map["data"][KEY])).ok()
}

/// The [`EPOCH`] of an object.
pub fn epoch(object: &Value) -> i64 {
    annotation(object, EPOCH).parse().unwrap_or(0)
}

/// Orders two copies of the same thing: the later is the greater.
pub fn revision(config_map: &Value) -> (i64, i64) {
    let saved = annotation(config_map, SAVED_AT).parse().unwrap_or(0);
    (epoch(config_map), saved)
}
