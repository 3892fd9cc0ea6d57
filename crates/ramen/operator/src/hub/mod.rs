//! Process `ramen-hub`. It reaches the workload clusters through a `transport`.

mod cluster;
mod drpc;
mod figures;
mod group;
mod observe;
mod policy;
mod transport;

use std::sync::Arc;
use std::time::Duration;

use farshore_ramen_api::config::{HUB, RamenConfig};
use farshore_ramen_api::{DRPlacementControl, GROUP};
use farshore_ramen_core::drpc::Peer;
use farshore_runtime::frame::{self, Controller, Engine, Frame};
use farshore_runtime::metrics::{self, Metrics};
use farshore_runtime::{Process, ProcessError, beside, leader};
use futures::future::BoxFuture;
use transport::Transport;

use crate::Result;
use crate::roster::Roster;
use crate::shared::{self, Troubles};
use crate::store::{Buckets, Store};

/// Field manager of the process, and its Lease.
const NAME: &str = farshore_ramen_api::meta::HUB_LEASE;
/// Shortest time between two looks at a DRCluster, each of which reads all DRPCs.
const CLUSTER_PACE: Duration = Duration::from_secs(2);

/// The world, for one reconcile.
#[derive(Clone)]
struct Context {
    frame: Frame,
    transport: Transport,
    kept: Arc<Kept>,
}

/// What outlasts a reconcile. Nothing in it is lost with the process.
struct Kept {
    peers: Roster<DRPlacementControl, Peer>,
    buckets: Buckets,
    troubles: Troubles,
}

impl AsMut<Frame> for Context {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

impl Context {
    async fn config(&self) -> Result<RamenConfig> {
        shared::config(&self.frame, HUB).await
    }

    fn store<'a>(&'a self, config: &'a RamenConfig) -> Store<'a> {
        Store {
            frame: &self.frame,
            buckets: &self.kept.buckets,
            config,
        }
    }

    /// The way to a cluster.
    fn to<'a>(&'a self, cluster: &'a str) -> transport::Line<'a> {
        self.transport.to(&self.frame, cluster)
    }
}

/// Runs the process until it is shut down or loses its Lease.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let transport = Transport::of(&process)?;
        let engine = Engine {
            manager: NAME,
            group: GROUP,
            all_namespaces: true,
            watch: shared::watch,
            kubeconfig: transport::kubeconfig,
        };
        let (frame, watches) = Frame::new(&process, engine);
        let (peers, begun) = Roster::new(|drpc: &DRPlacementControl| Peer::from(drpc));
        let cx = Context {
            frame,
            transport,
            kept: Arc::new(Kept {
                peers,
                buckets: Buckets::default(),
                troubles: Troubles::default(),
            }),
        };
        let controllers = vec![
            Controller::new(&cx, |cx, object| Box::pin(cluster::reconcile(cx, object)))
                .paced(CLUSTER_PACE),
            Controller::new(&cx, |cx, object| Box::pin(policy::reconcile(cx, object))),
            Controller::new(&cx, |cx, object| Box::pin(drpc::reconcile(cx, object))),
            Controller::new(&cx, |cx, object| Box::pin(group::reconcile(cx, object)))
                .paced(CLUSTER_PACE),
        ];
        let asked = cx.frame.clone();
        let told = metrics::serve(&process, Metrics::new(move || figures::read(asked.clone())));
        let led = Box::pin(leader::lead(&process, NAME, async {
            tokio::select! {
                biased;
                () = cx.kept.peers.run(&cx.frame, begun, |frame, name, drpcs| Box::pin(group::show(frame, name, drpcs))) => {}
                () = frame::run(&cx.frame, watches, controllers) => {}
            }
            Ok(())
        }));
        beside(told, led).await
    })
}
