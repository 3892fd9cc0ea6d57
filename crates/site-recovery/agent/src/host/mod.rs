//! The DRBD of the machine that this process runs on, driven through drbd-utils.
//!
//! What the tools leave to their caller is done here, so that a [`Host`] behaves as [`Kernel`] says, with DRBD 9 and 8.4.

mod backing;
mod barrier;
mod command;
mod devices;
pub mod events;
mod holders;
mod images;
mod ledger;
mod lvm;
mod metadata;
mod module;
mod multipath;
mod network;
mod operations;
mod report;
mod settings;
mod state;
pub mod status;
mod store;
mod tls;
mod transfer;
mod verify;
mod volumes;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use command::Runner;
use farshore_site_recovery_api::drbd::ReplicationState;
use farshore_site_recovery_core::drbd::model::{ResourceConfig, ResourceState, Series, VerifyStep};
use farshore_site_recovery_core::drbd::tls::Obstacle;
use futures::FutureExt;
use futures::future::BoxFuture;
use ledger::Ledgers;
use module::Module;
use store::Store;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::kernel::{Done, Kernel, KernelError};

/// Events come in bursts, and each look starts a process.
const BURST: Duration = Duration::from_millis(100);
/// Between two looks at a sync: 8.4 has no events for its progress.
const WHILE_SYNCING: Duration = Duration::from_secs(1);
/// Between two looks without any event: netlink drops events when their reader is slow.
const WHILE_QUIET: Duration = Duration::from_secs(15);

/// The file that the pod's readiness probe looks for. It exists while the module is ready.
const READY_FILE: &str = "run/drbd-node-agent/ready";

/// Where things are on the machine.
#[derive(Clone, Debug)]
pub struct Options {
    /// The folder that has `dev`, `proc`, `run`, `sys`, `var`, and the node's `/etc` as `host/etc`.
    pub root: PathBuf,
    /// Where programs are looked for, as in `PATH`.
    pub path: OsString,
    /// Whether the module is loaded where it is not. Else it is waited for.
    pub load_module: bool,
    /// Time for one command.
    pub deadline: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            root: "/".into(),
            path: "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin".into(),
            load_module: true,
            deadline: Duration::from_secs(45),
        }
    }
}

/// The DRBD of this machine. There is one at a time, whatever process has it.
pub struct Host {
    drbd: Arc<Drbd>,
    /// Ends with the host.
    _listener: JoinSet<()>,
}

/// What the parts of a [`Host`] share.
struct Drbd {
    options: Options,
    runner: Runner,
    store: Store,
    ledgers: Ledgers,
    /// The folders in which an image was created since they were last looked at.
    created: std::sync::Mutex<BTreeSet<String>>,
    /// The last step of online verification, by resource.
    verify_steps: std::sync::Mutex<BTreeMap<String, VerifyStep>>,
    module: Module,
    last_tls_check: tls::LastCheck,
    changed: Notify,
    syncing: AtomicBool,
    /// Held while the state is read and learned from, so that an older state never follows a newer one. It has the last
    /// state, with the number of its read.
    reading: tokio::sync::Mutex<(u64, Vec<ResourceState>)>,
    /// How many reads of the state have begun.
    reads: AtomicU64,
}

impl Host {
    /// Waits until no other agent drives this machine's DRBD. The module need not be loaded.
    ///
    /// # Errors
    /// When the agent's folder cannot be made, locked or read.
    pub async fn open(options: Options) -> Result<Self, KernelError> {
        let folder = options.root.join("var/lib/drbd/farshore");
        let drbd = Arc::new(Drbd {
            store: Store::open(folder.clone()).await?,
            ledgers: Ledgers::new(folder),
            created: std::sync::Mutex::default(),
            verify_steps: std::sync::Mutex::default(),
            runner: Runner::new(options.path.clone(), options.deadline),
            module: Module::new(options.root.clone(), options.load_module),
            last_tls_check: tls::LastCheck::default(),
            changed: Notify::new(),
            syncing: AtomicBool::new(false),
            reading: tokio::sync::Mutex::default(),
            reads: AtomicU64::new(0),
            options,
        });
        drbd.changed.notify_one();
        let mut listener = JoinSet::new();
        listener.spawn(events::listen(Arc::clone(&drbd)));
        Ok(Self {
            drbd,
            _listener: listener,
        })
    }
}

impl Drbd {
    /// Which DRBD is loaded; loads it where none is.
    async fn series(&self) -> Result<Series, KernelError> {
        let series = self.module.ready(&self.runner).await;
        if let Err(error) = self.set_ready(series.is_ok()) {
            tracing::warn!(%error, "cannot write /{READY_FILE}, so the pod's readiness is wrong");
        }
        series
    }

    fn set_ready(&self, ready: bool) -> std::io::Result<()> {
        let file = self.options.root.join(READY_FILE);
        match (ready, file.exists()) {
            (true, false) => {
                file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
                std::fs::write(file, "")
            }
            (false, true) => std::fs::remove_file(file),
            _ => Ok(()),
        }
    }

    async fn status(&self) -> Result<Vec<ResourceState>, KernelError> {
        let series = self.series().await?;
        let begun = self.reads.load(Ordering::SeqCst);
        let mut last = self.reading.lock().await;
        // A read serves all who asked before it began. Otherwise the role changes of a node would wait in line here.
        if last.0 > begun {
            return Ok(last.1.clone());
        }
        let number = self.reads.fetch_add(1, Ordering::SeqCst) + 1;
        let text = self.runner.run("status", status::command(series)).await?;
        let states = status::parse(&text, series).map_err(|why| {
            KernelError::Other(format!("what drbdsetup prints is not understood ({why}); use the drbd-utils of the agent's image"))
        })?;
        let rests = |s: &ResourceState| {
            matches!(
                s.replication_state,
                ReplicationState::Off | ReplicationState::Established
            )
        };
        self.syncing
            .store(!states.iter().all(rests), Ordering::Relaxed);
        let mut states = Vec::from_iter(states.into_iter().map(|s| self.interpret(s)));
        let stack = holders::Stack::read(&self.options.root);
        for state in &mut states {
            state.holders = stack.holders(&format!("drbd{}", state.minor));
        }
        *last = (number, states.clone());
        Ok(states)
    }

    /// Adds what the kernel does not know, or no longer tells.
    fn interpret(&self, state: ResourceState) -> ResourceState {
        let mut state = self
            .store
            .history(&state.name.clone(), |h| h.interpret(state));
        state.verify_step = self.verify_step(&state);
        if let Some(record) = self.store.record(&state.name) {
            state.backing_bytes = devices::size(&self.options.root, &record.disk);
            state.owner = Some(record.owner);
            state.term = record.term;
        }
        state
    }
}

impl Kernel for Host {
    fn changed(&self) -> BoxFuture<'_, ()> {
        let syncing = self.drbd.syncing.load(Ordering::Relaxed);
        let most = if syncing { WHILE_SYNCING } else { WHILE_QUIET };
        tokio::time::timeout(most, self.drbd.changed.notified())
            .then(|_| tokio::time::sleep(BURST))
            .boxed()
    }

    fn status(&self) -> BoxFuture<'_, Result<Vec<ResourceState>, KernelError>> {
        self.drbd.status().boxed()
    }

    fn series(&self) -> Series {
        self.drbd.module.series()
    }

    fn version(&self) -> Option<String> {
        self.drbd.module.version()
    }

    fn module(&self) -> BoxFuture<'_, Result<Series, KernelError>> {
        self.drbd.series().boxed()
    }

    fn tls_obstacle(&self) -> BoxFuture<'_, Option<Obstacle>> {
        self.drbd.tls_obstacle().boxed()
    }

    fn has_metadata(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<bool, KernelError>> {
        self.drbd.has_metadata(config.clone()).boxed()
    }

    fn create_metadata(&self, config: &ResourceConfig, first: bool) -> Done<'_> {
        self.drbd.create_metadata(config.clone(), first).boxed()
    }

    fn invalidate_peer(&self, config: &ResourceConfig) -> Done<'_> {
        self.drbd.invalidate_peer(config.clone()).boxed()
    }

    fn adjust(&self, config: &ResourceConfig) -> Done<'_> {
        self.drbd.adjust(config.clone()).boxed()
    }

    fn adjust_network(&self, config: &ResourceConfig) -> Done<'_> {
        self.drbd.adjust_network(config.clone()).boxed()
    }

    fn primary(&self, resource: &str, force: bool) -> Done<'_> {
        self.drbd.primary(resource.into(), force).boxed()
    }

    fn secondary(&self, resource: &str) -> Done<'_> {
        self.drbd.secondary(resource.into()).boxed()
    }

    fn force_secondary(&self, resource: &str) -> Done<'_> {
        self.drbd.force_secondary(resource.into()).boxed()
    }

    fn lift_quorum(&self, resource: &str) -> Done<'_> {
        self.drbd.lift_quorum(resource.into()).boxed()
    }

    fn suspend_io(&self, resource: &str) -> Done<'_> {
        self.drbd.on_device(resource.into(), "suspend-io").boxed()
    }

    fn resume_io(&self, resource: &str) -> Done<'_> {
        self.drbd.on_device(resource.into(), "resume-io").boxed()
    }

    fn new_generation(&self, resource: &str) -> Done<'_> {
        let verb = "new-current-uuid";
        self.drbd.on_device(resource.into(), verb).boxed()
    }

    fn detach(&self, resource: &str) -> Done<'_> {
        self.drbd.force_detach(resource.into()).boxed()
    }

    fn outdate(&self, resource: &str) -> Done<'_> {
        self.drbd.on_device(resource.into(), "outdate").boxed()
    }

    fn delete_connection(&self, resource: &str) -> Done<'_> {
        self.drbd.on_connection(resource.into(), "del-peer").boxed()
    }

    fn kill_writers(&self, minors: &[i32]) -> Done<'_> {
        writers::kill(&self.drbd.options.root, minors.to_vec()).boxed()
    }

    fn pause_writers(&self, paused: &[i32], resumed: &[i32]) -> Done<'_> {
        writers::pause(&self.drbd.options.root, paused.to_vec(), resumed.to_vec()).boxed()
    }

    fn verify(&self, resource: &str, step: VerifyStep) -> Done<'_> {
        self.drbd.verify(resource.into(), step).boxed()
    }

    fn disconnect(&self, resource: &str) -> Done<'_> {
        self.drbd.disconnect(resource.into()).boxed()
    }

    fn stand_alone(&self, resource: &str) -> Done<'_> {
        self.drbd.stand_alone(resource.into()).boxed()
    }

    fn drop_connections(&self, resources: &[String]) -> Done<'_> {
        self.drbd.drop_connections(resources.to_vec()).boxed()
    }

    fn disconnect_together(&self, resources: &[String]) -> Done<'_> {
        self.drbd.disconnect_together(resources.to_vec()).boxed()
    }

    fn connect(&self, resource: &str, discard_my_data: bool) -> Done<'_> {
        self.drbd.connect(resource.into(), discard_my_data).boxed()
    }

    fn down(&self, resource: &str) -> Done<'_> {
        self.drbd.down(resource.into()).boxed()
    }

    fn report(&self) -> BoxFuture<'_, BTreeMap<String, String>> {
        self.drbd.report().boxed()
    }
}
