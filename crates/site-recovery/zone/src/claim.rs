//! The exclusivity claim: two annotations on the product's namespace of a workload cluster, written
//! with optimistic concurrency and never taken from anybody.

use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_core::zone::{self, Claim};
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;
use serde_json::json;

use crate::{Result, crds};

/// Tries against others who write the namespace at the same time.
const TRIES: usize = 5;

/// Who claims.
pub struct Owner<'a> {
    /// Name of the zone.
    pub zone: &'a str,
    /// UID of its namespace.
    pub namespace_uid: &'a str,
}

/// Claims a cluster if it is free; creates the namespace if there is none. Returns whose the claim
/// is then, and whether this call wrote it.
pub async fn take(client: &ClusterClient, owner: &Owner<'_>) -> Result<(Claim, bool)> {
    let namespaces = client.objects::<Namespace>("");
    let metadata = json!({
        "name": WORKLOAD_NAMESPACE,
        // Its pods are privileged.
        "labels": {crds::LABEL.0: crds::LABEL.1, "pod-security.kubernetes.io/enforce": "privileged"},
        "annotations": {annotations::OWNER_ZONE_NAMESPACE_UID: owner.namespace_uid, annotations::OWNER_ZONE: owner.zone},
    });
    retry_on_conflict(|| async {
        match namespaces.get(WORKLOAD_NAMESPACE).await? {
            None => drop(
                namespaces
                    .create_new(
                        &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}),
                    )
                    .await?,
            ),
            Some(mut live) => match zone::claim(
                live.annotations(),
                live.metadata.deletion_timestamp.is_some(),
                owner.namespace_uid,
            ) {
                Claim::Free => {
                    namespaces
                        .patch(&mut live.metadata, json!({"metadata": metadata}))
                        .await?
                }
                other => return Ok((other, false)),
            },
        }
        Ok((Claim::Held, true))
    })
    .await
}

/// Removes the claim, if it is ours.
pub async fn give_back(client: &ClusterClient, owner: &Owner<'_>) -> Result<()> {
    let namespaces = client.objects::<Namespace>("");
    let is_ours = |live: &Namespace| {
        live.annotations()
            .get(annotations::OWNER_ZONE_NAMESPACE_UID)
            .is_some_and(|uid| uid == owner.namespace_uid)
    };
    retry_on_conflict(|| async {
        let Some(mut live) = namespaces.get(WORKLOAD_NAMESPACE).await?.filter(is_ours) else {
            return Ok(());
        };
        let none =
            json!({annotations::OWNER_ZONE_NAMESPACE_UID: null, annotations::OWNER_ZONE: null});
        namespaces
            .patch(
                &mut live.metadata,
                json!({"metadata": {"annotations": none}}),
            )
            .await
    })
    .await
}

async fn retry_on_conflict<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    for _ in 1..TRIES {
        match attempt().await {
            Err(error) if error.is_conflict() => {}
            result => return result,
        }
    }
    attempt().await
}
