//! The exclusivity claim: two annotations on the product's namespace of a workload cluster, written
//! with optimistic concurrency and taken from another holder only by a confirmed hand-over.

use farshore_common::crds::LABEL;
use farshore_common::meta;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_core::zone::hand_over::Record;
use farshore_site_recovery_core::zone::{self, Claim};
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::Result;
use crate::context::PRODUCT;

/// Tries against others who write the namespace at the same time.
const TRIES: usize = 5;

/// Who claims.
pub struct Owner<'a> {
    /// Name of the zone.
    zone: &'a str,
    /// UID of its namespace.
    namespace_uid: &'a str,
}

impl<'a> Owner<'a> {
    pub fn new(zone: &'a ProtectionZone, namespace_uid: &'a str) -> Self {
        Self {
            zone: meta::name(&zone.metadata),
            namespace_uid,
        }
    }

    /// The annotations of its claim, for a merge patch.
    fn annotations(&self, record: &Record) -> Value {
        let mut all = record.annotations();
        all[annotations::OWNER_ZONE_NAMESPACE_UID] = json!(self.namespace_uid);
        all[annotations::OWNER_ZONE] = json!(self.zone);
        all
    }
}

/// The claim on a cluster and its record, as the zone in the namespace with this UID sees them.
pub fn read(live: &Namespace, namespace_uid: &str) -> (Claim, Record) {
    let terminating = live.metadata.deletion_timestamp.is_some();
    let claim = zone::claim(live.annotations(), terminating, namespace_uid);
    (claim, Record::of(live.annotations()))
}

/// Claims a cluster if it is free; creates the namespace if there is none. Returns whose the claim
/// is then, and whether this call wrote it.
pub async fn take(
    client: &ClusterClient,
    owner: &Owner<'_>,
    record: &Record,
) -> Result<(Claim, bool)> {
    let namespaces = client.objects::<Namespace>("");
    let metadata = json!({
        "name": WORKLOAD_NAMESPACE,
        // Its pods are privileged.
        "labels": {LABEL: PRODUCT, "pod-security.kubernetes.io/enforce": "privileged"},
        "annotations": owner.annotations(record),
    });
    // In a new object, null would be an empty annotation.
    let mut created = metadata.clone();
    if let Some(all) = created["annotations"].as_object_mut() {
        all.retain(|_, value| !value.is_null());
    }
    retry_on_conflict(|| async {
        match namespaces.get(WORKLOAD_NAMESPACE).await? {
            None => drop(
                namespaces
                    .create_new(
                        &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": created}),
                    )
                    .await?,
            ),
            Some(mut live) => match read(&live, owner.namespace_uid).0 {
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

/// Writes a holder with its record, if the claim and its record are still as `owner` has seen them.
pub async fn replace(
    client: &ClusterClient,
    owner: &Owner<'_>,
    seen: (&Claim, &Record),
    (holder, record): (&Owner<'_>, &Record),
) -> Result<()> {
    let namespaces = client.objects::<Namespace>("");
    retry_on_conflict(|| async {
        let mut live = namespaces.require(WORKLOAD_NAMESPACE).await?;
        let (claim, stored) = read(&live, owner.namespace_uid);
        if (&claim, &stored) != seen {
            return Err(ReconcileError::new(format!(
                "the claim on cluster {} has just changed",
                client.name
            )));
        }
        let patch = json!({"metadata": {"annotations": holder.annotations(record)}});
        namespaces.patch(&mut live.metadata, patch).await
    })
    .await
}

/// Removes the claim, if it is ours. Its record stays unless `forget` is set: replicas may need the identity in it.
pub async fn give_back(client: &ClusterClient, owner: &Owner<'_>, forget: bool) -> Result<()> {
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
        let mut none = if forget {
            Record::default().annotations()
        } else {
            json!({})
        };
        none[annotations::OWNER_ZONE_NAMESPACE_UID] = Value::Null;
        none[annotations::OWNER_ZONE] = Value::Null;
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
