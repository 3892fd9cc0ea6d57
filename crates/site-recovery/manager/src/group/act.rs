//! Carries out a step of a group; each may be repeated.

use farshore_common::Seen;
use farshore_common::kind::NAMESPACE;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::{ReplicationGroupStatus, names};
use farshore_site_recovery_core::group::hub::{Observed, Step};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use serde_json::json;

use crate::hub::{Clusters, Hub, named};

/// `group` is the group's metadata as last written.
pub async fn run(
    hub: &Hub,
    clusters: &Clusters,
    seen: &Observed,
    group: &mut ObjectMeta,
    step: &Step,
) -> Result<(), ReconcileError> {
    let name = seen.group.name_any();
    let mirrors = |cluster: &str| named(clusters, cluster).map(|c| hub.mirrors(c));
    let statuses = hub.objects::<ReplicationGroupStatus>();
    match step {
        Step::AddFinalizer | Step::RemoveFinalizer => {
            let wanted = matches!(step, Step::AddFinalizer);
            hub.beside(&seen.group)
                .set_finalizer(group, finalizers::GROUP_CLEANUP, wanted)
                .await
        }
        Step::ClearInterrupted | Step::ClearAbandon => {
            let key = match step {
                Step::ClearAbandon => annotations::ABANDON_STANDBY,
                _ => annotations::INTERRUPTED,
            };
            let patch = json!({"metadata": {"annotations": {key: null}}});
            hub.beside(&seen.group).patch(group, patch).await
        }
        Step::CreateMirror { cluster, mirror } => {
            let namespace = hub.mirror_namespace(cluster);
            let namespaces = named(clusters, cluster)?.json(NAMESPACE, "");
            if namespaces.get(&namespace).await?.is_none() {
                let metadata = json!({"name": namespace, "labels": {labels::ZONE: hub.zone}});
                namespaces
                    .create(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}))
                    .await?;
            }
            let mut mirror = mirror.clone();
            mirror.metadata.namespace = Some(namespace);
            mirrors(cluster)?.create_new(&mirror).await.map(drop)
        }
        Step::PatchMirror { cluster, patch } => mirrors(cluster)?.merge(&name, patch).await,
        Step::DeleteMirror { cluster } => {
            let live = seen.mirrors.get(cluster).and_then(Seen::present);
            let (uid, version) = (
                live.and_then(|m| m.uid()),
                live.and_then(|m| m.resource_version()),
            );
            mirrors(cluster)?.delete_exactly(&name, uid, version).await
        }
        Step::CreateReplicationStatus { status } => statuses.create_new(status).await.map(drop),
        Step::PatchReplicationStatus { patch } => {
            statuses
                .merge(&names::replication_status(&name), patch)
                .await
        }
    }
}
