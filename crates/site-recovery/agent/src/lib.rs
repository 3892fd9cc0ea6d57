//! drbd-node-agent: the only code that runs privileged commands on a node. It carries out the
//! DRBDResources that are bound to its node, and keeps VMs off the node until DRBD has converged
//! there.

mod act;
mod claims;
mod context;
mod disks;
mod frontend;
mod guard;
// The only part of the product that needs Linux. The lab gives the rest of the agent a simulated kernel.
#[cfg(target_os = "linux")]
pub mod host;
pub mod kernel;
mod lease;
mod link_state;
mod link_test;
mod memory;
mod observe;
mod recent;
mod reconcile;
mod report;
mod restore;
mod signatures;
mod startup;
mod watch;
mod witness;

use std::sync::Arc;
use std::time::Duration;

use farshore_runtime::frame::{self, Collection, Engine, Frame, Watch};
use farshore_runtime::metrics::Metrics;
use farshore_runtime::{Process, ProcessError, beside, serve};
use farshore_site_recovery_api::GROUP;
use farshore_site_recovery_api::meta::{components, labels, managers};
use farshore_site_recovery_core::placement::{NODE_LABEL, node_label};
use farshore_site_recovery_core::zone::READ_TIMEOUT;
use futures::future::BoxFuture;
use kernel::SharedKernel;

/// How long the startup taint stays at most.
const STARTUP_DEADLINE_SECONDS: u64 = 300;

/// What the process is told by its environment.
#[derive(Clone, Debug)]
struct Config {
    /// Node that it runs on (`NODE_NAME`).
    node: String,
    /// How long the startup taint stays at most (`STARTUP_DEADLINE_SECONDS`).
    startup_deadline: Duration,
}

impl Config {
    fn read(process: &Process) -> Result<Self, ProcessError> {
        let node = match &process.node {
            Some(node) => node.clone(),
            None => process.required("NODE_NAME")?.to_string(),
        };
        let as_duration = |text| farshore_common::time::duration(text).map(|it| it.as_secs());
        let seconds = match process.env.get("STARTUP_DEADLINE_SECONDS").map(|v| v.trim()) {
            None | Some("") => STARTUP_DEADLINE_SECONDS,
            Some(text) => text.parse().or_else(|_| as_duration(text)).map_err(|why| {
                ProcessError::new(format!(
                    "{} cannot start: STARTUP_DEADLINE_SECONDS is {text:?}: {why}, or a number of seconds",
                    process.name
                ))
            })?,
        };
        Ok(Self {
            node,
            startup_deadline: Duration::from_secs(seconds),
        })
    }
}

/// Runs the agent of one node until the process shuts down.
///
/// # Errors
/// A sentence, when the environment is not complete.
///
/// The future is boxed so that the process is compiled here, once, and not in whatever starts it.
pub fn run(process: Process, kernel: SharedKernel) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(body(process, kernel))
}

/// Runs the agent with the DRBD of this machine, as soon as no other agent does.
///
/// # Errors
/// A sentence, when the environment is not complete or the agent's folder cannot be used.
#[cfg(target_os = "linux")]
pub fn run_on_host(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let opening = host::Host::open(host::Options {
            load_module: process.optional("LOAD_MODULE") != Some("false"),
            ..host::Options::default()
        });
        match process.shutdown.run_until_cancelled(opening).await {
            None => Ok(()),
            Some(Ok(host)) => run(process, Arc::new(host)).await,
            Some(Err(error)) => Err(ProcessError::new(format!(
                "{} cannot start: {error}",
                process.name
            ))),
        }
    })
}

/// Refuses to run: this machine can have no DRBD.
///
/// # Errors
/// Always.
#[cfg(not(target_os = "linux"))]
pub fn run_on_host(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    let why = format!("{} cannot start: DRBD needs Linux", process.name);
    Box::pin(std::future::ready(Err(ProcessError::new(why))))
}

async fn body(process: Process, kernel: SharedKernel) -> Result<(), ProcessError> {
    let config = Config::read(&process)?;
    let node = config.node.clone();
    let engine = Engine {
        manager: managers::NODE_AGENT,
        group: GROUP,
        all_namespaces: true,
        watch: Box::new(move |_, read| watch(&node, read)),
        kubeconfig: None,
        remote_read_timeout: READ_TIMEOUT,
        strict: false,
        migrations: farshore_site_recovery_core::migrate::STEPS,
    };
    let agent = context::Agent {
        frame: Frame::new(&process, engine),
        node: config.node,
        kernel,
        memory: Arc::default(),
        recent: Arc::default(),
        link: Arc::default(),
    };
    let kernel_changes = process
        .shutdown
        .run_until_cancelled(watch::follow_kernel(&agent));
    let startup = process
        .shutdown
        .run_until_cancelled(startup::guard(&agent, config.startup_deadline));
    let controller = frame::run(&agent, vec![reconcile::controller(&agent)]);
    let lease = futures::future::join(lease::renew(&agent), link_test::serve(&agent));
    let lease = process.shutdown.run_until_cancelled(lease);
    let work = futures::future::join5(
        lease,
        kernel_changes,
        controller,
        startup,
        report::run(&process, &agent.kernel),
    );
    let metrics = serve::metrics(&agent, Metrics::default());
    frame::with_watches(&agent, beside(metrics, work)).await;
    Ok(())
}

const UNUSED_OF_POD: &[&str] = &["/spec/containers", "/spec/tolerations", "/spec/volumes"];
const UNUSED_OF_CLAIM: &[&str] = &["/metadata/annotations", "/spec/resources"];

/// Only what is on this node is watched. Kubernetes 1.30 cannot select custom resources by a field, and sends all.
fn watch(node: &str, read: &Collection) -> Option<Watch> {
    let watch = match &*read.kind {
        "DRBDResource" => Watch::cache(read.everywhere()),
        "Pod" => Watch::cache(read.everywhere())
            .without(UNUSED_OF_POD)
            .labels(format!("{}={}", labels::COMPONENT, components::DRBD_ANCHOR)),
        // Frontends, and the claims that we create. Their PVs cannot be selected by node, and are not watched.
        "PersistentVolumeClaim" => {
            let claims = Watch::cache(read.everywhere())
                .labels(format!("{NODE_LABEL}={}", node_label(node)));
            return Some(claims.without(UNUSED_OF_CLAIM).text_only());
        }
        _ => return None,
    };
    Some(watch.fields(format!("spec.nodeName={node}")))
}
