//! The restore-controller: carries out RestoreRequests.

mod observe;
pub mod orphans;

use std::time::Duration;

use farshore_common::converge::{Decided, Outcome, Reads, Write};
use farshore_common::{Cause, CauseKind, meta};
use farshore_runtime::converge;
use farshore_runtime::frame::{ClusterClient, Controller, Frame};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::RestoreRequest;
use farshore_site_recovery_api::restore_request::{FINALIZER, MANAGER, RestorePhase, RestoredVm};
use farshore_site_recovery_core::restore_request::hub::Repair;
use farshore_site_recovery_core::restore_request::{
    self as restore, Observed, leftovers, site, start,
};
use futures::future::join_all;

use crate::hub::{Clusters, Hub, named};

const POLL: Duration = Duration::from_secs(2);
/// VMs that are read or written at a time.
const AT_ONCE: usize = 16;

pub fn controller(hub: &Hub) -> Controller {
    // One at a time, so that two requests for one VM cannot both pass their checks.
    Controller::new(hub, |hub, request| Box::pin(reconcile(hub, request)))
        .named(MANAGER)
        .concurrency(1)
}

/// What a request would do. Nothing is written.
pub async fn preview(
    hub: &Hub,
    mut request: RestoreRequest,
) -> Result<Vec<String>, ReconcileError> {
    request.status = None;
    let clusters = hub.clusters(hub.read_zone().await?.as_ref()).await;
    Ok(restore::preview(
        &observe::observe(hub, &clusters, request).await?,
    ))
}

async fn reconcile(hub: &Hub, request: RestoreRequest) -> Result<Requeue, ReconcileError> {
    let is_over =
        restore::phase(&request).has_ended() || request.metadata.deletion_timestamp.is_some();
    if is_over && !meta::has_finalizer(&request.metadata, FINALIZER) {
        return Ok(Requeue::Change);
    }
    hub.confirm().await;
    let hub = &hub.with(Frame::unwatched);
    let clusters = hub.clusters(hub.read_zone().await?.as_ref()).await;
    if is_over {
        return finish(hub, &clusters, request).await;
    }
    let seen = Box::pin(observe::observe(hub, &clusters, request)).await?;
    let (requests, mut metadata) = (hub.beside(&seen.request), seen.request.metadata.clone());
    let status = match restore::gate(&seen, hub.now()) {
        Some(status) => status,
        None => {
            let mut refusals = Vec::new();
            // A write that keeps failing is reported, and times out like any other wait.
            let outcomes = Box::pin(work(hub, &clusters, &seen, &mut refusals)).await;
            let outcomes = outcomes.unwrap_or_else(|why| vec![Outcome::Waiting(why.to_string())]);
            restore::advance(&seen, outcomes, &refusals, hub.now())
        }
    };
    if status.phase == Some(RestorePhase::Cloning) {
        requests
            .set_finalizer(&mut metadata, FINALIZER, true)
            .await?;
    }
    requests
        .patch_status(&mut metadata, &seen.request.status, &status)
        .await?;
    hub.publish(
        &seen.request,
        restore::note(&seen.request, &status).as_slice(),
    )
    .await;
    if let Some(patch) = restore::origin(&seen.request).mark() {
        requests.patch(&mut metadata, patch).await?;
    }
    Ok(Requeue::After(POLL))
}

async fn run<T>(cluster: &ClusterClient, sequence: impl Fn(&Reads) -> Decided<T>) -> Outcome<T> {
    let outcome = converge::run(&|kind, namespace| cluster.json(kind, namespace), sequence).await;
    outcome.unwrap_or_else(|why| Outcome::Waiting(why.to_string()))
}

/// Whether repeating a write would not help.
fn is_refusal(cause: &Cause) -> bool {
    cause.kind == CauseKind::Forbidden || cause.is_invalid
}

async fn work(
    hub: &Hub,
    clusters: &Clusters,
    seen: &Observed,
    refusals: &mut Vec<Cause>,
) -> Result<Vec<Outcome<RestoredVm>>, ReconcileError> {
    let cluster = named(clusters, seen.site())?;
    if let Outcome::Waiting(why) =
        run(cluster, |reads| site::pin(reads, &seen.request, hub.now())).await
    {
        return Err(ReconcileError::new(why));
    }
    if restore::phase(&seen.request) == RestorePhase::Restoring
        && let Some(cause) = leftovers::awaited(seen)
    {
        let writes = leftovers::removal(seen, hub.now());
        converge::write(&|kind, namespace| cluster.json(kind, namespace), &writes).await?;
        return Ok(vec![Outcome::Waiting(cause)]);
    }
    let writes = Repair::due(seen).map(|it| it.writes()).unwrap_or_default();
    for write in writes.chunks(1) {
        match (
            write,
            converge::write(&|kind, namespace| hub.local(kind, namespace), write).await,
        ) {
            // The VM must run even if the zone accepts no new request or group.
            ([Write::Create(..)], Err(error)) if is_refusal(&error.0) => refusals.push(error.0),
            (_, result) => result?,
        }
    }
    let mut outcomes = Vec::new();
    for some in restore::due(&seen.request).chunks(AT_ONCE) {
        outcomes
            .extend(join_all(some.iter().map(|entry| work_on(hub, cluster, seen, entry))).await);
    }
    Ok(outcomes)
}

async fn work_on(
    hub: &Hub,
    cluster: &ClusterClient,
    seen: &Observed,
    entry: &RestoredVm,
) -> Outcome<RestoredVm> {
    match restore::phase(&seen.request) {
        RestorePhase::Cloning => run(cluster, |reads| site::clone_disks(reads, seen, entry)).await,
        RestorePhase::Restoring => match observe::dependencies(cluster, seen, &entry.vm).await {
            Ok(all) => run(cluster, |reads| site::create(reads, seen, entry, &all)).await,
            Err(why) => Outcome::Waiting(why.to_string()),
        },
        _ => run(cluster, |reads| start::run(reads, seen, entry, hub.now())).await,
    }
}

/// Cleans up after a request that has ended or was deleted.
async fn finish(
    hub: &Hub,
    clusters: &Clusters,
    mut request: RestoreRequest,
) -> Result<Requeue, ReconcileError> {
    if let Some(cluster) = clusters.get(&request.spec.target_cluster)
        && let Outcome::Waiting(cause) | Outcome::Failed(cause) = clean_up(cluster, &request).await
    {
        let Some(note) = restore::cleanup_timed_out(&request, &cause, hub.now()) else {
            return Ok(Requeue::After(POLL));
        };
        hub.publish(&request, &[note]).await;
    }
    hub.objects::<RestoreRequest>()
        .set_finalizer(&mut request.metadata, FINALIZER, false)
        .await?;
    Ok(Requeue::Change)
}

async fn clean_up(cluster: &ClusterClient, request: &RestoreRequest) -> Outcome<()> {
    let mut outcome = run(cluster, |reads| site::unpin(reads, request)).await;
    if let (Outcome::Done(()), Some(status)) = (&outcome, &request.status) {
        for entry in &status.vms {
            match run(cluster, |reads| site::clean_up(reads, request, entry)).await {
                Outcome::Done(()) => {}
                other => outcome = other,
            }
        }
    }
    outcome
}
