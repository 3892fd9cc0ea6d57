//! Process `testudo-operator`: pilot-light disaster recovery over Velero. It runs on the hub, serves the objects of
//! its own namespace, and calls the workload clusters and the object store.
//!
//! Each kind has a module with a function `reconcile`; `context` is what they share.

mod app_backup;
mod app_restore;
mod application;
mod claim_marks;
mod cluster;
mod config;
mod context;
mod copies;
mod drill;
mod field_managers;
mod group;
mod hub_access;
mod hub_copy;
mod in_use;
mod instance;
mod instance_syncs;
mod location;
mod operation;
mod orphans;
mod points;
mod policy;
mod probe;
mod recoverable;
mod restored_objects;
mod results;
mod runtime_config;
mod served;
mod sites;
mod statistics;
mod storage;
mod store;
mod sync;
mod velero_install;

use std::sync::LazyLock;

use context::{Context, Velero};
use farshore_runtime::definitions::Definitions;
use farshore_runtime::frame::{self, ClusterClient, Controller};
use farshore_runtime::metrics::{Figures, Metrics};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_runtime::{Process, ProcessError, beside, leader};
use farshore_testudo_api::{DataSync, ResourceSync, crds};
use futures::future::BoxFuture;

/// Lease of the process in its own namespace.
const LEASE: &str = farshore_testudo_api::meta::LEASE;

type Result<T, E = ReconcileError> = std::result::Result<T, E>;

fn controllers(cx: &Context) -> Vec<Controller> {
    vec![
        // What everything else stands on.
        Controller::new(cx, |cx, object| {
            Box::pin(runtime_config::reconcile(cx, object))
        }),
        Controller::new(cx, |cx, object| Box::pin(cluster::reconcile(cx, object))),
        Controller::new(cx, |cx, object| Box::pin(storage::reconcile(cx, object))),
        Controller::new(cx, |cx, object| Box::pin(config::reconcile(cx, object))),
        Controller::new(cx, |cx, object| Box::pin(policy::reconcile(cx, object))),
        // What copies resources and data.
        Controller::new(cx, |cx, object| Box::pin(app_backup::reconcile(cx, object))),
        Controller::new(cx, |cx, object| {
            Box::pin(app_restore::reconcile(cx, object))
        }),
        Controller::new(cx, |cx, object| {
            Box::pin(sync::reconcile::<DataSync>(cx, object))
        }),
        Controller::new(cx, |cx, object| {
            Box::pin(sync::reconcile::<ResourceSync>(cx, object))
        }),
        Controller::new(cx, |cx, object| Box::pin(statistics::reconcile(cx, object))),
        // What people protect and operate.
        Controller::new(cx, |cx, object| Box::pin(instance::reconcile(cx, object))),
        Controller::new(cx, |cx, object| Box::pin(operation::reconcile(cx, object))),
        Controller::new(cx, |cx, object| Box::pin(drill::reconcile(cx, object))),
        Controller::new(cx, |cx, object| Box::pin(group::reconcile(cx, object))),
    ]
}

/// Runs the process until it is shut down or loses its Lease.
///
/// The future is boxed so that the process is compiled here, once, and not in whatever starts it.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let cx = Context::new(&process);
        let mut asked = cx.clone();
        *asked.as_mut() = cx.cached();
        let told = farshore_runtime::serve::metrics(
            &cx,
            Metrics::new(move || read_metrics(asked.clone())),
        );
        let led = Box::pin(leader::lead(&process, LEASE, async {
            // A lab starts many operators in one process, and each would serialize all schemas again.
            static CRDS: LazyLock<Definitions> = LazyLock::new(|| Definitions::new(crds::all()));
            Box::pin(CRDS.share().bootstrap(&cx)).await?;
            runtime_config::load(&cx).await;
            tokio::select! {
                biased;
                () = frame::run(&cx, controllers(&cx)) => {}
                () = Box::pin(hub_copy::run(&cx)) => {}
                () = Box::pin(orphans::run(&cx)) => {}
            }
            Ok(())
        }));
        frame::with_watches(&cx, beside(told, led)).await
    })
}

async fn read_metrics(cx: Context) -> Result<Figures> {
    let mut figures = Figures::default();
    cluster::export_metrics(&cx.hub().list("").await?, &mut figures);
    storage::export_metrics(&cx.hub().list("").await?, &mut figures);
    statistics::export_metrics(&cx.hub().list("").await?, &mut figures);
    let (instances, drills) = (cx.hub().list("").await?, cx.hub().list("").await?);
    instance::export_metrics(&instances, &drills, cx.now(), &mut figures);
    results::export_metrics(&cx.hub().list("").await?, &drills, &mut figures);
    Ok(figures)
}
