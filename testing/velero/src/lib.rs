//! A simulated Velero 1.14 to 1.18 with file-system backup, and the S3 server that it writes to.
//!
//! It works through the Kubernetes API and the S3 protocol as the real one does, silent successes included, and shares no
//! code with the operator that it tests. The time, the files of volumes and the route to the object store come from
//! [`Options`]; what goes wrong is chosen with [`Switches`].

mod agent;
mod api;
mod archive;
mod backup;
mod deletion;
mod discovery;
pub mod files;
mod filter;
mod hooks;
pub mod ignore;
mod install;
mod location;
mod modifiers;
mod object;
mod process;
mod repository;
mod requests;
mod restore;
mod results;
mod s3;
mod schedule;
mod server;
mod store;
mod switches;
mod sync;

use std::sync::{Arc, Mutex};

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub use api::Error;
pub use files::{DONE_DIRECTORY, File, Flow, Nodes, PodVolume, Route, Tree, Volume};
pub use install::{crds, install, install_in};
pub use modifiers::Modifiers;
pub use restore::actions::prepare_pod;
pub use s3::{S3, S3Body};
pub use switches::{Switches, Timings, Version};

use process::{Process, Shared};

/// The namespace in which Velero runs, unless [`Switches::namespace`] names another.
pub const NAMESPACE: &str = "velero";

/// The wall clock.
pub type Now = Arc<dyn Fn() -> jiff::Timestamp + Send + Sync>;

/// A client for the `s3Url` of a location, or `None` if the cluster cannot reach it. Asked for each request.
pub type ObjectStore = Arc<dyn Fn(&str) -> Option<kube::Client> + Send + Sync>;

/// What the Velero of one cluster runs on.
pub struct Options {
    /// An administrator's client of the cluster.
    pub client: kube::Client,
    /// The wall clock.
    pub now: Now,
    /// The cluster's nodes.
    pub nodes: Arc<dyn Nodes>,
    /// The route to the object store.
    pub object_store: ObjectStore,
    /// The settings to begin with.
    pub switches: Switches,
    /// Stops it for good.
    pub shutdown: CancellationToken,
}

/// The server and the node agents of one cluster. Clones share them.
#[derive(Clone)]
pub struct Velero {
    shared: Arc<Shared>,
    shutdown: CancellationToken,
    server: Slot,
    agents: Slot,
}

/// Holds what kills a process, while it runs.
type Slot = Arc<Mutex<Option<CancellationToken>>>;

impl Velero {
    /// A Velero that does not run yet. The cluster needs [`install`] too.
    pub fn new(options: Options) -> Self {
        let shared = Shared {
            api: api::Api(options.client),
            now: options.now,
            nodes: options.nodes,
            object_store: options.object_store,
            switches: Mutex::new(Arc::new(options.switches)),
            uploads: Mutex::default(),
            changed: Notify::new(),
        };
        Self {
            shared: Arc::new(shared),
            shutdown: options.shutdown,
            server: Slot::default(),
            agents: Slot::default(),
        }
    }

    /// Starts the server and the node agents, unless they run. Must be called in a runtime.
    pub fn start(&self) {
        self.run(&self.server, server::start);
        self.run(&self.agents, agent::start);
    }

    /// Kills the server and the node agents. Their objects stay as they are, finalizers included.
    pub fn stop(&self) {
        kill(&self.server);
        kill(&self.agents);
    }

    /// Kills the server and starts it again: Backups and Restores in progress fail.
    pub fn restart_server(&self) {
        kill(&self.server);
        self.run(&self.server, server::start);
    }

    /// Kills the node agents and starts them again: they resume their copies.
    pub fn restart_node_agents(&self) {
        kill(&self.agents);
        self.run(&self.agents, agent::start);
    }

    /// Changes settings and faults, with immediate effect.
    pub fn switch(&self, change: impl FnOnce(&mut Switches)) {
        self.shared.switch(change);
    }

    fn run(&self, slot: &Slot, start: fn(&Arc<Process>)) {
        lock(slot).get_or_insert_with(|| {
            let killed = self.shutdown.child_token();
            start(&Process::new(self.shared.clone(), killed.clone()));
            killed
        });
    }
}

fn kill(slot: &Slot) {
    if let Some(killed) = lock(slot).take() {
        killed.cancel();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().expect("no panic while held")
}
