//! The process `protectionzone`: provisions ProtectionZones on the hub and on their two workload
//! clusters (S1). What is to be done is decided in `farshore_site_recovery_core::zone`; here it is looked at and
//! carried out.

mod certificate;
mod claim;
mod crds;
mod credential;
mod manifests;
mod metrics;
mod policy;
mod probe;
mod reconcile;
mod release;
mod removal;
mod stack;
mod values;
mod wanted;
mod watches;

use std::collections::BTreeSet;

use farshore_chart::ChartError;
use farshore_runtime::{Process, ProcessError, beside, controller, leader};
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_core::zone::permissions::{self, Permission};
use futures::future::BoxFuture;
use kube::Api;
use kube::runtime::watcher;

/// Reporting component of this process's events, and its Lease.
const CONTROLLER: &str = farshore_site_recovery_api::meta::CONTROLLER_LEASE;
/// Field manager of all that this process writes (S1).
const MANAGER: &str = managers::ZONE;
/// Zones that are reconciled at the same time: one with a dead cluster must not hold up the others.
const CONCURRENCY: u16 = 8;

/// Runs the process until its shutdown.
///
/// The future is boxed so that the process is compiled here, once, and not in whatever starts it.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(body(process))
}

async fn body(process: Process) -> Result<(), ProcessError> {
    let told = farshore_runtime::metrics::serve(&process, metrics::metrics(&process));
    // On the heap: it is large, and moved.
    let led = Box::pin(leader::lead(&process, CONTROLLER, lead(&process)));
    beside(told, led).await
}

async fn lead(process: &Process) -> Result<(), ProcessError> {
    let definitions = crds::Definitions::default();
    if !crds::bootstrap(process, &definitions).await {
        return Ok(());
    }
    let (watches, triggers) = watches::Watches::new(process);
    let zones = Api::all(process.client.clone());
    let reconciler = reconcile::Zones::new(process, watches, definitions)?;
    controller::run(
        process,
        zones,
        watcher::Config::default(),
        reconciler,
        triggers,
        CONCURRENCY,
    )
    .await;
    Ok(())
}

/// What the credential of a workload cluster must be allowed to do there, as its administrator grants it:
/// asked of every cluster by SelfSubjectAccessReview.
pub fn required_permissions() -> Result<BTreeSet<Permission>, ChartError> {
    let mut required = permissions::of_roles(&farshore_chart::zone_access()?);
    // A credential of release 0.1.0 lacks this one, and its zone must stay Ready. The step that needs it reports the refusal.
    required.retain(|p| p.resource != "virtualmachines" || p.subresource != "status");
    Ok(required)
}
