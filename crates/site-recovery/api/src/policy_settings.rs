//! The fields that a DRBDReplicationPolicy's spec has gained since release 0.1.0. See [`crate::crds`] for why they are apart.

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use serde::{Deserialize, Serialize};

use crate::DRBDReplicationPolicy;

/// A DRBDReplicationPolicy, read for these fields alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DRBDReplicationPolicy)]
pub struct PolicySettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: PolicySettingsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicySettingsSpec {
    /// Acknowledges no write on one site alone: without its peer, a VM's writes wait until a cut link is back or you set
    /// the annotation `siterecovery.trilio.io/allow-single-site` on its ProtectionRequest. Needs DRBD 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
}
