//! tsr-manager: the control plane of one zone, on the hub. It is scoped to its zone's namespace
//! and reaches the workload clusters only through the kubeconfig Secrets there.
//!
//! Each reconciler has a field manager of its own, which is also the source of its events. One Lease elects
//! the process: all of its reconcilers run in one place.

pub mod admission;
pub mod failover;
mod findings;
mod group;
mod heartbeats;
pub mod hub;
mod indexes;
mod liveness;
mod metrics;
mod migrate;
pub mod monitor;
mod needs;
mod point_reads;
mod policy;
mod protection;
mod reads;
mod resources;
mod restore_request;
mod rule;
mod services;
mod site_access;
mod site_groups;
mod site_locks;
mod surroundings;
mod test_failover;
mod witness;
mod zone;

use farshore_runtime::{Process, ProcessError, beside, frame, leader};
use farshore_site_recovery_api::meta::MANAGER_LEASE;
use futures::future::BoxFuture;
use hub::Hub;

/// Runs the process until it is shut down or loses its Lease. It needs ZONE_NAME, and runs in the
/// namespace of that zone.
///
/// The future is boxed so that the process is compiled here, once, and not in whatever starts it.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(body(process))
}

async fn body(process: Process) -> Result<(), ProcessError> {
    let hub = Hub::new(&process)?;
    // On the heap: it is large, and moved into what serves beside it.
    let led = Box::pin(leader::lead(&process, MANAGER_LEASE, async {
        process.shutdown.run_until_cancelled(hub.await_zone()).await;
        let all = [
            protection::controller,
            group::controller,
            policy::controller,
            failover::controller,
            test_failover::controller,
            monitor::controller,
            zone::controller,
            restore_request::controller,
        ];
        let all = Vec::from(all.map(|controller| controller(&hub)));
        tokio::select! {
            biased;
            () = frame::run(&hub, all) => {}
            () = Box::pin(witness::follow(&hub)) => {}
            () = liveness::follow(&hub) => {}
            () = Box::pin(site_access::follow(&hub)) => {}
            () = Box::pin(surroundings::follow(&hub)) => {}
            () = Box::pin(restore_request::orphans::follow(&hub)) => {}
            () = Box::pin(migrate::resources::follow(&hub)) => {}
        }
        Ok(())
    }));
    let webhooks = admission::webhooks(&hub);
    let metrics = farshore_runtime::serve::metrics(&hub, metrics::metrics(&hub, &webhooks));
    frame::with_watches(
        &hub,
        beside(
            farshore_runtime::serve::webhooks(&process, webhooks),
            beside(metrics, led),
        ),
    )
    .await
}
