//! The default replication policy of a zone: created once; afterwards its users own it.

use std::collections::BTreeMap;

use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::replication_policy::{
    DRBDReplicationPolicy, DRBDReplicationPolicySpec,
};
use farshore_site_recovery_api::{ProtectionZone, names};
use kube::{Resource, ResourceExt};

use crate::Result;

/// Creates the policy, if there is none. Returns whether it is the default.
pub async fn ensure(client: &ClusterClient, zone: &ProtectionZone) -> Result<bool> {
    let api = client.objects::<DRBDReplicationPolicy>(&zone.namespace().unwrap_or_default());
    let name = names::default_policy(&zone.name_any());
    if let Some(live) = api.get(&name).await? {
        return Ok(live.spec.is_default);
    }
    let seed = zone.spec.default_policy.clone().unwrap_or_default();
    let mut policy = DRBDReplicationPolicy::new(
        &name,
        DRBDReplicationPolicySpec {
            is_default: true,
            ..seed
        },
    );
    policy.metadata.labels = Some(BTreeMap::from([(labels::ZONE.into(), zone.name_any())]));
    policy.metadata.owner_references = zone.controller_owner_ref(&()).map(|owner| vec![owner]);
    Ok(api.create_new(&policy).await?["spec"]["isDefault"] == true)
}
