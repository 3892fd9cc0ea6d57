//! tsr-manager: the control plane of one zone, on the hub (S1). It is scoped to its zone's namespace
//! and reaches the workload clusters only through the kubeconfig Secrets there.
//!
//! Each reconciler keeps the name of the controller that it was in the older generation (S2) as field
//! manager and in events. One Lease elects the process: all of its reconcilers run in one place.

pub mod admission;
pub mod failover;
pub mod group;
pub mod hub;
mod kinds;
mod kubevirt;
mod metrics;
pub mod monitor;
mod needs;
mod nodes;
pub mod policy;
pub mod protection;
mod test_failover;

use farshore_runtime::{Process, ProcessError, beside, leader, webhook};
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
        // The clusters of a zone never change, so that the first sight of it is enough.
        let Some(zone) = hub.first_zone().await else {
            return Ok(());
        };
        hub.clusters.know(&zone);
        tokio::join!(
            protection::run(&hub, &zone),
            group::run(&hub, &zone),
            policy::run(&hub, &zone),
            failover::run(&process, &zone, &hub.clusters),
            test_failover::run(&hub),
            monitor::run(&process, &zone, &hub.clusters),
        );
        Ok(())
    }));
    let webhooks = admission::webhooks(&hub);
    let metrics = metrics::metrics(&hub, &webhooks);
    let told = farshore_runtime::metrics::serve(&process, metrics);
    beside(webhook::serve(&process, webhooks), beside(told, led)).await
}
