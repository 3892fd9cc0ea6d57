//! Kinds of Ramen's replication by VolSync. They are served so that manifests apply; nothing acts on them.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Opaque;

/// Has no effect: VolSync is not supported.
#[derive(CustomResource, JsonSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "ReplicationGroupSource",
    namespaced,
    shortname = "rgs",
    status = "Opaque",
    deprecated = "Farshore does not support VolSync: a ReplicationGroupSource has no effect"
)]
pub struct ReplicationGroupSourceSpec(Opaque);

/// Has no effect: VolSync is not supported.
#[derive(CustomResource, JsonSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "ReplicationGroupDestination",
    namespaced,
    shortname = "rgd",
    status = "Opaque",
    deprecated = "Farshore does not support VolSync: a ReplicationGroupDestination has no effect"
)]
pub struct ReplicationGroupDestinationSpec(Opaque);
