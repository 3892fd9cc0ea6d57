//! Process `ramen-dr-cluster`, on each workload cluster. It calls its own API server and the object stores, never the hub.

mod config;
mod listing;
mod observe;
mod vrg;

use std::sync::Arc;

use farshore_ramen_api::config::{CLUSTER, RamenConfig};
use farshore_ramen_api::{GROUP, VolumeReplicationGroup};
use farshore_ramen_core::vrg::Sibling;
use farshore_runtime::frame::{self, Controller, Engine, Frame};
use farshore_runtime::{Process, ProcessError, leader};
use futures::future::BoxFuture;

use crate::Result;
use crate::roster::Roster;
use crate::shared::{self, Troubles};
use crate::store::{Buckets, Store};

/// Field manager of the process, and its Lease.
const NAME: &str = "ramen-dr-cluster";

/// The world, for one reconcile.
#[derive(Clone)]
struct Context {
    frame: Frame,
    kept: Arc<Kept>,
}

/// What outlasts a reconcile. Nothing in it is lost with the process.
struct Kept {
    siblings: Roster<VolumeReplicationGroup, Sibling>,
    /// Held from the last look at a group until its shared VGR is written.
    turn: tokio::sync::Mutex<()>,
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
        shared::config(&self.frame, CLUSTER).await
    }

    fn store<'a>(&'a self, config: &'a RamenConfig) -> Store<'a> {
        Store {
            frame: &self.frame,
            buckets: &self.kept.buckets,
            config,
        }
    }
}

/// Runs the process until it is shut down or loses its Lease.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let engine = Engine {
            manager: NAME,
            group: GROUP,
            all_namespaces: true,
            watch: shared::watch,
            kubeconfig: |_, _| {
                Box::pin(async { Err("this process calls no other cluster".into()) })
            },
        };
        let (frame, watches) = Frame::new(&process, engine);
        let (siblings, begun) = Roster::new(|vrg: &VolumeReplicationGroup| Sibling::from(vrg));
        let kept = Arc::new(Kept {
            siblings,
            turn: ().into(),
            buckets: Buckets::default(),
            troubles: Troubles::default(),
        });
        let cx = Context { frame, kept };
        let controllers = vec![
            Controller::new(&cx, |cx, object| Box::pin(config::reconcile(cx, object))),
            Controller::new(&cx, |cx, object| Box::pin(listing::reconcile(cx, object))),
            Controller::new(&cx, |cx, object| Box::pin(vrg::reconcile(cx, object))),
        ];
        Box::pin(leader::lead(&process, NAME, async {
            tokio::select! {
                biased;
                () = cx.kept.siblings.run(&cx.frame, begun, |_, _, _| Box::pin(async { Ok(()) })) => {}
                () = frame::run(&cx.frame, watches, controllers) => {}
            }
            Ok(())
        }))
        .await
    })
}
