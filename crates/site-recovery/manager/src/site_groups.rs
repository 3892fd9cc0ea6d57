//! Adopts the ProtectionGroups that users create on a site, if the zone allows it.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::{CauseKind, Seen};
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::zone_settings::annotations::ADOPTION;
use farshore_site_recovery_api::zone_settings::gates::ADOPT_SITE_GROUPS;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionZone};
use farshore_site_recovery_core::group::on_site::{self, ADOPTED, Adoption};
use kube::ResourceExt;
use serde_json::json;

use crate::hub::Hub;
use crate::reads;

/// Pause while the hub's webhook refuses a group.
const AFTER_REFUSAL: Duration = Duration::from_secs(30);

pub async fn reconcile(hub: &Hub, zone: &ProtectionZone) -> Result<Requeue, ReconcileError> {
    let mut requeue = Requeue::Change;
    if !zone.has_gate(ADOPT_SITE_GROUPS) {
        return Ok(requeue);
    }
    for cluster in hub.clusters(Some(zone)).await.values() {
        let may_be_hubs = hub.mirror_namespace(&cluster.name) != hub.namespace;
        let users = |group: ProtectionGroup| {
            let is_hubs = may_be_hubs && group.namespace().as_ref() == Some(&hub.namespace);
            (on_site::is_users(&group) && !is_hubs).then_some(group)
        };
        let groups = cluster.objects("").wake_on(&["/metadata/generation"]);
        let Seen::Present(groups) = groups.look_some("", users).await else {
            continue;
        };
        for group in groups {
            let outcome = match adopt(hub, cluster, &group).await {
                Ok(outcome) => outcome,
                Err(error) if matches!(error.0.kind, CauseKind::Forbidden | CauseKind::Other) => {
                    requeue = Requeue::After(AFTER_REFUSAL);
                    error.to_string()
                }
                Err(error) => return Err(error),
            };
            if group.annotations().get(ADOPTION) != Some(&outcome) {
                let patch = json!({"metadata": {"annotations": {ADOPTION: outcome}}});
                let groups =
                    cluster.objects::<ProtectionGroup>(&group.namespace().unwrap_or_default());
                groups.merge(&group.name_any(), &patch).await?;
            }
        }
    }
    Ok(requeue)
}

/// Returns the annotation `adoption`.
async fn adopt(
    hub: &Hub,
    cluster: &ClusterClient,
    group: &ProtectionGroup,
) -> Result<String, ReconcileError> {
    let groups = hub
        .objects::<ProtectionGroup>()
        .wake_on(&["/metadata/annotations"]);
    let on_hub = groups.get(&group.name_any()).await?;
    let requests = reads::requests(hub, group, &["/spec/sourceCluster"]).await?;
    let requests = Vec::from_iter(requests.into_iter().map(Arc::unwrap_or_clone));
    match on_site::adopt(
        group,
        &cluster.name,
        (&hub.namespace, on_hub.as_ref()),
        &requests,
    ) {
        Adoption::Refused(why) => return Ok(why),
        Adoption::Current => {}
        Adoption::Create(new) => drop(groups.create_new(&new).await?),
        Adoption::Patch(patch) => groups.merge(&group.name_any(), &patch).await?,
    }
    Ok(ADOPTED.into())
}
