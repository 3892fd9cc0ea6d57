//! Process `ramen-dr-cluster`, on each workload cluster. It calls its own API server and the object stores, never the hub.

mod config;
mod hub_copy;
mod kube_objects;
mod listing;
mod needs;
mod observe;
mod relocation;
mod test;
mod volsync;
mod vrg;

use std::sync::Arc;

use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::config::CLUSTER;
use farshore_ramen_core::vrg::Sibling;
use farshore_runtime::frame::{self, Controller};
use farshore_runtime::metrics::Metrics;
use farshore_runtime::{Process, ProcessError, beside, leader, serve};
use futures::future::BoxFuture;

use crate::crds::Chart;
use crate::members::GroupMembers;
use crate::shared;

/// Field manager of the process, and its Lease.
const NAME: &str = "ramen-dr-cluster";

type Context = shared::Context<Arc<SharedState>>;

/// What outlasts a reconcile. Nothing in it is lost with the process.
struct SharedState {
    siblings: GroupMembers<VolumeReplicationGroup, Sibling>,
    /// Held from the last look at a group until its shared VGR is written.
    vgr_lock: tokio::sync::Mutex<()>,
    tasks: kube_objects::Tasks,
    captures: needs::Captures,
    readings: needs::Readings,
}

/// Runs the process until it is shut down or loses its Lease.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let frame = shared::frame(&process, NAME, None);
        let (siblings, new_groups) =
            GroupMembers::new(|vrg: &VolumeReplicationGroup| Sibling::from(vrg));
        let state = Arc::new(SharedState {
            siblings,
            vgr_lock: ().into(),
            tasks: kube_objects::Tasks::new(&frame),
            captures: Default::default(),
            readings: needs::Readings::new(&frame),
        });
        let cx = Context::new(frame, CLUSTER, state);
        let controllers = vec![
            Controller::new(&cx, |cx, object| {
                cx.guarded(object, |cx, object| Box::pin(config::reconcile(cx, object)))
            }),
            Controller::new(&cx, |cx, object| Box::pin(listing::reconcile(cx, object))),
            Controller::new(&cx, |cx, object| Box::pin(test::reconcile(cx, object))),
            Controller::new(&cx, |cx, object| {
                cx.guarded(object, |cx, object| Box::pin(vrg::reconcile(cx, object)))
            }),
        ];
        let chart = Chart::cluster();
        let led = Box::pin(leader::lead(&process, NAME, async {
            tokio::select! {
                biased;
                () = cx.state.siblings.run(&cx.frame, new_groups, |_, _, _| Box::pin(async { Ok(()) })) => Ok(()),
                ended = cx.crds.run(&cx.frame, &chart, controllers) => ended,
            }
        }));
        let metrics = serve::metrics(&cx.frame, Metrics::default());
        frame::with_watches(&cx.frame, beside(metrics, led)).await
    })
}
