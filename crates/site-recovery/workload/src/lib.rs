//! The workload control plane, process `workload-manager`: places DRBDResources on the nodes of its
//! cluster and carries the desired state of mirrored groups out on its VMs.

pub mod admission;
mod context;
mod demotions;
mod findings;
pub mod group;
mod indexes;
mod metrics;
pub mod placement;
mod points;

pub use context::{Config, Context};
pub use demotions::MARK_DELAY;
use farshore_runtime::{Process, ProcessError, beside, frame, leader};
use futures::future::BoxFuture;

/// Lease of the process in its own namespace.
const LEASE: &str = "workload-manager";

/// Runs the process until it is shut down or loses its Lease.
///
/// The future is boxed so that the process is compiled here, once, and not in whatever starts it.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(body(process))
}

async fn body(process: Process) -> Result<(), ProcessError> {
    let cx = Context::new(&process, Config::read(&process)?);
    // On the heap: it is large, and moved into what serves beside it.
    let led = Box::pin(leader::lead(&process, LEASE, async {
        let controllers = vec![placement::controller(&cx), group::controller(&cx)];
        tokio::select! {
            biased;
            () = frame::run(&cx, controllers) => {}
            () = placement::monitor(&cx) => {}
            () = points::follow(&cx) => {}
            () = points::keeper::follow(&cx) => {}
        }
        Ok(())
    }));
    let work = Box::pin(async {
        tokio::select! {
            biased;
            ended = led => ended,
            () = placement::evicted::follow(&cx) => Ok(()),
        }
    });
    let webhooks = admission::webhooks(&cx);
    let metrics = farshore_runtime::serve::metrics(&cx, metrics::metrics(&cx, &webhooks));
    frame::with_watches(
        &cx,
        beside(
            farshore_runtime::serve::webhooks(&process, webhooks),
            beside(metrics, work),
        ),
    )
    .await
}
