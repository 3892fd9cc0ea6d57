//! Writes the marks of an instance's PVCs. See [`farshore_testudo_core::claim_marks`].

use farshore_common::projection::Claim;
use farshore_common::storage::mark::{self, Mark};
use farshore_common::{Cause, Problem};
use farshore_runtime::frame::Own;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::{Cluster, DisasterInstance};
use farshore_testudo_core::claim_marks::{ClaimPatch, clusters, removals};
use farshore_testudo_core::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use farshore_testudo_core::readiness::cluster_ref;
use farshore_testudo_core::sync::AnySync;

use crate::{ClusterClient, Context, Result};

pub(crate) async fn patch(cluster: &ClusterClient, claim: &ClaimPatch) -> Result<()> {
    let claims = cluster.json(CLAIM, &claim.namespace);
    claims.merge(&claim.name, &claim.patch).await
}

/// Marks production's PVCs. A refusal stops neither a sync nor a failover, and the next sync from there tries again.
pub(crate) async fn mark_primary<K: Own>(
    cx: &Context,
    about: &K,
    cluster: &str,
    claims: &[ClaimPatch],
) {
    for claim in claims {
        if let Err(error) = patch(&cx.cluster(cluster).await, claim).await {
            cx.warn(about, "ClaimNotMarked", error.to_string()).await;
        }
    }
}

/// Removes the marks of a DataSync that is deleted with its instance. A lost cluster keeps them, and is not waited for.
/// Another error is returned, unless the deletion `is_overdue`.
pub(crate) async fn remove<K: Own>(
    cx: &Context,
    about: &K,
    sync: &AnySync,
    is_overdue: bool,
) -> Result<()> {
    if sync.part != Part::Data {
        return Ok(());
    }
    let cx = &cx.unwatched();
    let instance = cx.hub::<DisasterInstance>().get(&sync.instance).await?;
    let is_owner = |instance: &DisasterInstance| {
        let mut owners = sync.metadata.owner_references.iter().flatten();
        instance.metadata.deletion_timestamp.is_none()
            && owners.all(|owner| Some(&owner.uid) == instance.metadata.uid.as_ref())
    };
    // It recreates the sync.
    if instance.as_ref().is_some_and(is_owner) {
        return Ok(());
    }
    for cluster in clusters(&sync.status) {
        let registered = cx.hub::<Cluster>().get(cluster).await?;
        let why = if registered.as_ref().is_some_and(Cluster::is_ready) {
            match remove_on(&cx.cluster(cluster).await, &sync.instance).await {
                Ok(()) => continue,
                Err(error) if !is_overdue => return Err(error),
                Err(error) => error.into(),
            }
        } else {
            Cause::of(cluster_ref(cluster), "is not Ready")
        };
        let fact = format!("PVCs on cluster {cluster} may still be marked as protected");
        let advice = format!(
            "Remove their annotation {} before another engine protects them",
            mark::OWNER
        );
        let problem = Problem::new(fact, why).advise(advice);
        cx.warn(about, "CleanupIncomplete", problem.into()).await;
    }
    Ok(())
}

/// In all namespaces: those of the instance may have changed.
async fn remove_on(cluster: &ClusterClient, instance: &str) -> Result<()> {
    let marked = |claim: Claim| Mark::read(&claim).is_some().then_some(claim);
    let claims = cluster
        .view::<Claim>(CLAIM, "")
        .filter_map("", marked)
        .await?;
    for claim in removals(&claims, instance) {
        patch(cluster, &claim).await?;
    }
    Ok(())
}
