//! Process `ramen-hub`. It reaches the workload clusters through a `transport`.

mod cluster;
mod copy;
mod drpc;
mod fence;
mod group;
mod metrics;
mod observe;
mod policy;
mod test;
mod transport;
mod volsync_key;

use std::sync::Arc;
use std::time::Duration;

use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::config::HUB;
use farshore_ramen_core::drpc::Peer;
use farshore_runtime::frame::{self, Controller, Pace};
use farshore_runtime::metrics::Metrics;
use farshore_runtime::{Process, ProcessError, beside, leader};
use futures::future::BoxFuture;
use transport::{Claims, Polling, Roles, Transport};

use crate::crds::Chart;
use crate::members::GroupMembers;
use crate::shared;

/// Field manager of the process, and its Lease.
const NAME: &str = farshore_ramen_api::meta::HUB_LEASE;
/// Shortest time between two looks at a DRCluster, each of which reads all DRPCs.
const CLUSTER_PACE: Pace = Pace::every(Duration::from_secs(2));

type Context = shared::Context<Arc<SharedState>>;

/// What outlasts a reconcile. Nothing in it is lost with the process.
struct SharedState {
    claims: Claims,
    roles: Roles,
    polling: Polling,
    peers: GroupMembers<DRPlacementControl, Peer>,
    /// Held by a DRPC that is about to be the first member of a global group.
    first_member_lock: tokio::sync::Mutex<()>,
    transport: Transport,
}

impl Context {
    /// The way to a cluster.
    fn to<'a>(&'a self, cluster: &'a str) -> transport::ClusterLink<'a> {
        transport::ClusterLink {
            transport: self.state.transport,
            frame: &self.frame,
            claims: &self.state.claims,
            cluster,
        }
    }
}

/// Runs the process until it is shut down or loses its Lease.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let transport = Transport::of(&process)?;
        let frame = shared::frame(
            &process,
            NAME,
            Some(|frame, name| Box::pin(async move { transport::kubeconfig(&frame, &name).await })),
        );
        let (peers, new_groups) = GroupMembers::new(|drpc: &DRPlacementControl| Peer::from(drpc));
        let polling = Polling::new(&frame);
        let state = Arc::new(SharedState {
            peers,
            polling,
            claims: Claims::default(),
            roles: Roles::default(),
            first_member_lock: Default::default(),
            transport,
        });
        let cx = Context::new(frame, HUB, state);
        let controllers = vec![
            Controller::new(&cx, |cx, object| {
                cx.guarded(object, |cx, object| {
                    Box::pin(cluster::reconcile(cx, object))
                })
            })
            .paced(CLUSTER_PACE),
            Controller::new(&cx, |cx, object| {
                cx.guarded(object, |cx, object| Box::pin(policy::reconcile(cx, object)))
            }),
            Controller::new(&cx, |cx, object| {
                cx.guarded(object, |cx, object| Box::pin(drpc::reconcile(cx, object)))
            })
            .paced_by(drpc::pace),
            Controller::new(&cx, |cx, object| Box::pin(group::reconcile(cx, object)))
                .paced(CLUSTER_PACE),
            Controller::new(&cx, |cx, object| Box::pin(test::reconcile(cx, object))),
        ];
        let (chart, asked) = (Chart::hub(), cx.frame.cached());
        let result = farshore_runtime::serve::metrics(
            &cx.frame,
            Metrics::new(move || metrics::read(asked.clone())),
        );
        let led = Box::pin(leader::lead(&process, NAME, async {
            tokio::select! {
                biased;
                () = cx.state.peers.run(&cx.frame, new_groups, |frame, name, drpcs| Box::pin(group::show(frame, name, drpcs))) => Ok(()),
                ended = cx.crds.run(&cx.frame, &chart, controllers) => ended,
            }
        }));
        frame::with_watches(&cx.frame, beside(result, led)).await
    })
}
