//! Writes the marks of an instance's PVCs. See [`farshore_testudo_core::claim_marks`].

use std::time::Duration;

use farshore_common::projection::Claim;
use farshore_common::storage::mark::{self, Mark, Role};
use farshore_common::{Cause, Problem};
use farshore_runtime::frame::Own;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::{Cluster, DisasterInstance, names};
use farshore_testudo_core::claim_marks::{ClaimPatch, clusters, removals};
use farshore_testudo_core::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use farshore_testudo_core::readiness::cluster_ref;
use farshore_testudo_core::sync::AnySync;
use futures::future::join_all;
use tokio::time::timeout;

use crate::{ClusterClient, Context, Result};

/// How long marks may delay a failover. An admission webhook that is down holds each patch until its own timeout.
const MARK_LIMIT: Duration = Duration::from_secs(3);

pub(crate) async fn patch(cluster: &ClusterClient, claim: &ClaimPatch) -> Result<()> {
    let claims = cluster.json(CLAIM, &claim.namespace);
    claims.merge(&claim.name, &claim.patch).await
}

/// Marks production's PVCs. A refusal stops neither a sync nor a failover, and the instance tries again.
pub(crate) async fn mark_primary<K: Own>(
    cx: &Context,
    about: &K,
    cluster: &str,
    claims: &[ClaimPatch],
) {
    if claims.is_empty() {
        return;
    }
    let remote = cx.cluster(cluster).await;
    let patches = Vec::from_iter(claims.iter().map(|claim| patch(&remote, claim)));
    let failure = match timeout(MARK_LIMIT, join_all(patches)).await {
        Ok(results) => results
            .into_iter()
            .find_map(|it| Some(it.err()?.to_string())),
        Err(_) => Some(format!("Marking the PVCs on cluster {cluster} timed out.")),
    };
    if let Some(message) = failure {
        cx.warn(about, "ClaimNotMarked", message).await;
    }
}

/// Removes the marks of a DataSync that is deleted with its instance. A lost cluster is not waited for, and is left to
/// [`remove_stale`]. Another error is returned, unless the deletion `is_overdue`.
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
            match remove_on(&cx.cluster(cluster).await, &sync.instance, |_| true).await {
                Ok(()) => continue,
                Err(error) if !is_overdue => return Err(error),
                Err(error) => error.into(),
            }
        } else {
            Cause::of(cluster_ref(cluster), "is not Ready")
        };
        if registered.is_some() {
            set_stale(cx, &sync.instance, cluster, true).await?;
        }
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

/// Runs before each restore of an instance's data. A deleted instance of its name may have left PVCs on the target marked as
/// a standby, although the application has run on them since.
pub(crate) async fn remove_stale(cx: &Context, instance: &str, cluster: &str) -> Result<()> {
    let cx = &cx.unwatched();
    let registered = cx.hub::<Cluster>().get(cluster).await?;
    let status = registered.and_then(|it| it.status);
    if status.is_none_or(|it| !it.stale_marks.contains(&names::label(instance))) {
        return Ok(());
    }
    let remote = cx.cluster(cluster).await;
    remove_on(&remote, instance, |role| role == Role::Standby).await?;
    set_stale(cx, instance, cluster, false).await
}

/// The only writer of a Cluster's `status.staleMarks`.
async fn set_stale(cx: &Context, instance: &str, cluster: &str, is_stale: bool) -> Result<()> {
    let clusters = cx.hub::<Cluster>();
    clusters.migrate(cluster).await?;
    let mut cluster = clusters.require(cluster).await?;
    let (before, instance) = (cluster.status.unwrap_or_default(), names::label(instance));
    let mut status = before.clone();
    status.stale_marks.retain(|it| *it != instance);
    if is_stale {
        status.stale_marks.push(instance);
    }
    status.stale_marks.sort();
    clusters
        .patch_status(&mut cluster.metadata, &before, &status)
        .await
}

/// In all namespaces: those of the instance may have changed.
async fn remove_on(
    cluster: &ClusterClient,
    instance: &str,
    is_removed: fn(Role) -> bool,
) -> Result<()> {
    let marked = |claim: Claim| is_removed(Mark::read(&claim)?.role).then_some(claim);
    let claims = cluster
        .view::<Claim>(CLAIM, "")
        .filter_map("", marked)
        .await?;
    for claim in removals(&claims, instance) {
        patch(cluster, &claim).await?;
    }
    Ok(())
}
