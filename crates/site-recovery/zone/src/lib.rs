//! The process `protectionzone`: provisions ProtectionZones on the hub and on their two workload
//! clusters. What is to be done is decided in `farshore_site_recovery_core::zone`; here it is looked at and
//! carried out.

mod admission;
mod agents;
mod certificate;
mod claim;
mod context;
mod counts;
mod credential;
mod cycles;
mod hand_over;
mod manifests;
mod metrics;
mod migrate;
mod observe;
mod policy;
mod probe;
mod reconcile;
mod release;
mod removal;
pub mod replication_tls;
mod values;
mod wanted;

use context::Zones;
pub use context::required_permissions;
use farshore_runtime::frame::{self, Controller};
use farshore_runtime::reconcile::ReconcileError;
use farshore_runtime::{Process, ProcessError, beside, leader};
use farshore_site_recovery_api::meta::CONTROLLER_LEASE;
use futures::future::BoxFuture;

type Result<T, E = ReconcileError> = std::result::Result<T, E>;

/// Zones that are reconciled at the same time: one with a dead cluster must not hold up the others.
const CONCURRENCY: usize = 8;

/// Runs the process until its shutdown.
///
/// The future is boxed so that the process is compiled here, once, and not in whatever starts it.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(body(process))
}

async fn body(process: Process) -> Result<(), ProcessError> {
    let zones = Zones::new(&process)?;
    // Before the election, which can take a while: OLM grants its roles as soon as the pod is ready.
    Box::pin(admission::apply_if_asked(&process, &zones.home())).await?;
    let metrics = farshore_runtime::serve::metrics(&zones, metrics::metrics(&zones));
    // On the heap: it is large, and moved.
    let led = Box::pin(leader::lead(&process, CONTROLLER_LEASE, async {
        zones.state.definitions.bootstrap(&zones).await?;
        let controller = Controller::new(&zones, |zones, zone| {
            Box::pin(reconcile::reconcile(zones, zone))
        });
        let controller = (controller.paced_by(reconcile::pace)).wake_on(reconcile::WAKE_ON);
        tokio::select! {
            biased;
            () = frame::run(&zones, vec![controller.concurrency(CONCURRENCY)]) => {}
            () = counts::follow(&zones) => {}
        }
        Ok(())
    }));
    frame::with_watches(&zones, beside(metrics, led)).await
}
