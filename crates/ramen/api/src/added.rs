//! The fields that a status gained up to release 0.2.0. [`With`] and the `…Added` structs stay for their callers; new fields
//! go into [`crate::extension`].

use std::borrow::Cow;
use std::ops::Deref;

use farshore_common::needs::Api;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;
use kube::core::ObjectMeta;
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

/// An object, and the added fields of its status. In JSON they are one object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct With<K, A> {
    /// The object as released.
    pub object: K,
    /// The rest of its status.
    pub added: A,
}

impl<K, A> Deref for With<K, A> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.object
    }
}

impl<K: Serialize, A: Serialize> Serialize for With<K, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut whole = json!(self.object);
        if let Value::Object(added) = json!(self.added) {
            for (name, value) in added {
                whole["status"][name] = value;
            }
        }
        whole.serialize(serializer)
    }
}

impl<'de, K: DeserializeOwned, A: DeserializeOwned + Default> Deserialize<'de> for With<K, A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let whole = Value::deserialize(deserializer)?;
        let added = Option::<A>::deserialize(&whole["status"]).map_err(D::Error::custom)?;
        Ok(Self {
            object: serde_json::from_value(whole).map_err(D::Error::custom)?,
            added: added.unwrap_or_default(),
        })
    }
}

impl<K: Resource<DynamicType = ()>, A> Resource for With<K, A> {
    type DynamicType = ();
    type Scope = K::Scope;

    fn kind(of: &()) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &()) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &()) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &()) -> Cow<'_, str> {
        K::plural(of)
    }

    fn meta(&self) -> &ObjectMeta {
        self.object.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.object.meta_mut()
    }
}

/// Of a DRPlacementControl.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DrpcAdded {
    /// When the capture ended from which a failover would restore the application's resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_kube_object_protection_time: Option<Time>,
}

/// Of a VolumeReplicationGroup.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VrgAdded {
    /// The captures of the application's resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_object_protection: Option<KubeObjectProtectionStatus>,
    /// Every S3 profile that the VRG has named, so that its deletion also empties those that were removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub s3_profiles: Vec<String>,
    /// On a primary: what its last capture needs of a cluster. On a secondary: what it has checked its cluster for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs: Option<Needs>,
}

/// What a cluster must have before a capture is restored there.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Needs {
    /// The custom resources in the capture.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apis: Vec<Api>,
    /// The cluster-scoped objects that it names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<NeededObject>,
}

/// A cluster-scoped object.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NeededObject {
    /// Its kind.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// The first objects that name it.
    pub needed_by: String,
    /// Whether a pod cannot start without it.
    pub essential: bool,
}

/// The captures of an application's resources.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeObjectProtectionStatus {
    /// The last complete capture.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capture_to_recover_from: Option<Capture>,
    /// What the operator must remember of captures and restores.
    #[serde(default)]
    pub progress: crate::kube_objects::Progress,
}

/// One capture.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Capture {
    /// Its folder in the bucket, below `kube-objects/`.
    pub number: i64,
    /// When it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// When it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<Time>,
    /// The VRG's generation when it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_generation: Option<i64>,
}

/// Of a DRClusterConfig.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterConfigAdded {
    /// The NetworkFenceClasses for disaster recovery, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network_fence_classes: Vec<String>,
    /// The addresses from which the cluster's nodes reach each storage system.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub storage_access_details: Vec<StorageAccessDetail>,
}

/// The clients of one CSI driver.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageAccessDetail {
    /// The CSI driver.
    pub storage_provisioner: String,
    /// The clients' networks.
    pub cidrs: Vec<String>,
}
