//! What an application has on its primary, and how the standby differs. See [`farshore_common::inventory`].

use std::collections::BTreeMap;

use farshore_common::inventory::{Entry, Id, Resource};
use farshore_common::needs::{Api, UsedFields};
use farshore_common::users::UserRanges;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The objects of an application on the cluster that runs it. It has names and checksums, and no content.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct InventoryStatus {
    /// The epoch in which it was taken.
    pub epoch: i64,
    /// When the capture began that it describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capture_time: Option<Time>,
    /// Checksum of that capture's workflows.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub plan: String,
    /// What the standby is compared with.
    pub objects: ObjectList,
    /// The captured objects that a failback deletes, if the other cluster has deleted its copy or their owners.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub removable: Vec<RemovableObject>,
    /// The captured workloads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<String>,
    /// The workloads of an application without PVCs. A relocation waits until they are gone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<Entry>,
    /// What would start them again after their deletion.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub starters: Vec<String>,
    /// A sentence for each workload that something else controls, deploys or scales.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub managed: Vec<String>,
    /// What controls or deploys a workload, and is not captured.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub uncaptured_managers: Vec<Entry>,
}

/// What the hub passes to the standby.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ObjectList {
    /// The captured objects, as `Kind namespace/name`. One has a checksum if a restore would not update an existing copy.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub captured: BTreeMap<String, String>,
    /// The objects that a restore has brought, and that you have deleted since.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<String>,
    /// The types that its cluster neither captures nor restores.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<String>,
    /// For each `plural.group/version` of a captured custom resource, the paths of the fields that its objects set.
    #[serde(skip_serializing_if = "UsedFields::is_empty")]
    pub fields: UsedFields,
    /// The objects that neither a restore nor GitOps creates.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub required: Vec<Entry>,
    /// The Secrets that a restore has brought, each with whether you have recreated it since.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, bool>,
    /// Whether there are more than fit here.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

impl ObjectList {
    /// Whether there is nothing to compare.
    pub fn is_empty(&self) -> bool {
        self.captured.is_empty() && self.required.is_empty()
    }

    /// What [`Comparison::checksum`] is for this list.
    pub fn checksum(&self) -> String {
        farshore_common::digest::of(&serde_json::json!(self))
    }
}

/// A captured object on this cluster.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RemovableObject {
    /// Its kind.
    pub kind: String,
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its UID. Another object of this name is never deleted.
    pub uid: String,
    /// The API version in which it was captured.
    pub api_version: String,
    /// The resource of its kind.
    pub plural: String,
    /// The UIDs of its owners. It is deleted once all of them are, unless the other cluster has it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub owners: Vec<String>,
    /// Whether its controller would recreate it. It is then deleted only with its owners.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub derived: bool,
}

impl RemovableObject {
    /// Its kind, namespace and name.
    pub fn id(&self) -> Id {
        Id::new(&self.kind, &self.namespace, &self.name)
    }

    /// How requests name its kind.
    pub fn resource(&self) -> Resource {
        Resource {
            api_version: self.api_version.clone(),
            kind: self.kind.clone(),
            plural: self.plural.clone(),
            is_namespaced: true,
        }
    }
}

/// How a standby differs from its primary, beyond what is accepted.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Comparison {
    /// Checksum of the primary's `status.inventory.objects` with which it was compared.
    pub checksum: String,
    /// The objects that it lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Entry>,
    /// Those whose CRD it lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unserved: Vec<Entry>,
    /// Those that it has with another content, which a restore would keep.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed: Vec<Entry>,
    /// Those that only it has, and that a restore would keep.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leftover: Vec<Entry>,
    /// Its workloads, and what would start them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub running: Vec<Entry>,
    /// The leftovers that a restore would delete if the operator had the permission.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undeletable: Vec<Entry>,
    /// The namespace of the operator that lacks it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub operator_namespace: String,
}

/// What a cluster must have before a capture is restored there.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Needs {
    /// The custom resources in the capture.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apis: Vec<Api>,
    /// The cluster-scoped objects that it names. The kind Image stands for an image of OpenShift's internal registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<NeededObject>,
    /// The user ranges that OpenShift has assigned to the application's namespaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub user_ranges: Vec<UserRanges>,
    /// Those of these namespaces that have a protected PVC.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces_with_volumes: Vec<String>,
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
