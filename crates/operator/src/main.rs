//! `farshore-operator`: the processes of Farshore as they run in containers. It is one file, and does what its name
//! says, as in `/tsr-manager` (S1), or its first argument.

mod logs;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use farshore_ramen_api as ramen;
use farshore_runtime::{
    CancellationToken, Clock, Connector, Process, ProcessError, beside, health,
};
use farshore_site_recovery_api::meta::images;
use farshore_testudo_api as testudo;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::util::SubscriberInitExt;

/// It gives back what it does not need any more: a manager reads much at once, and keeps little.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The images whose process is in here.
const IMAGES: [&str; 9] = [
    images::PROTECTIONZONE,
    images::TSR_MANAGER,
    images::WORKLOAD_MANAGER,
    images::DRBD_NODE_AGENT,
    testudo::meta::IMAGE,
    ramen::meta::HUB_IMAGE,
    ramen::meta::CLUSTER_IMAGE,
    farshore_plan::IMAGE,
    images::CONSOLE,
];

fn main() -> ExitCode {
    let levels = std::env::var("RUST_LOG").unwrap_or_else(|_| "error".into());
    logs::subscriber(&levels, std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().collect();
    let own = arguments.first().map(Path::new).and_then(Path::file_name);
    let own = own.and_then(|n| n.to_str()).unwrap_or_default();
    let name = |image: &'static str| match image {
        images::CONSOLE => farshore_console::NAME,
        _ => image.rsplit('/').next().unwrap_or(image),
    };
    let image_of = |called: &str| IMAGES.into_iter().find(|image| name(image) == called);
    let (image, rest) = match image_of(own) {
        Some(image) => (Some(image), 1),
        None => (arguments.get(1).and_then(|first| image_of(first)), 2),
    };
    let Some(image) = image else {
        eprintln!(
            "usage: farshore-operator <process>, where the process is one of {}",
            IMAGES.map(name).join(", ")
        );
        return ExitCode::from(2);
    };
    match serve(image, arguments.into_iter().skip(rest).collect()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn serve(image: &str, args: Vec<String>) -> Result<(), ProcessError> {
    let env: BTreeMap<String, String> = std::env::vars().collect();
    let unable = |e| {
        ProcessError::new(format!(
            "{image} cannot start: cannot listen for signals: {e}"
        ))
    };
    let mut terminate = signal(SignalKind::terminate()).map_err(unable)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(unable)?;
    let shutdown = CancellationToken::new();
    let end = shutdown.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        end.cancel();
    });
    // From the start: a process may wait long for its API server, its Lease or the node's previous agent.
    let probes = health::serve(image, &env, shutdown.clone(), None);
    beside(probes, run(image, args, env.clone(), shutdown)).await
}

async fn run(
    image: &str,
    args: Vec<String>,
    env: BTreeMap<String, String>,
    shutdown: CancellationToken,
) -> Result<(), ProcessError> {
    // It has no credential of its own.
    if image == images::CONSOLE {
        return farshore_console::run(env, Connector::network(), Clock::system(), shutdown).await;
    }
    let client = farshore_runtime::own_cluster(image)
        .await
        .map_err(|e| ProcessError::new(format!("{image} does not start: {e}")))?;
    let variable = |name: &str| env.get(name).cloned();
    let process = Process {
        name: image.into(),
        identity: variable("POD_NAME").unwrap_or_default(),
        namespace: variable("POD_NAMESPACE").unwrap_or_default(),
        node: variable("NODE_NAME"),
        args,
        client,
        connector: Connector::network(),
        webhooks: Default::default(),
        metrics: Default::default(),
        clock: Clock::system(),
        shutdown,
        env,
    };
    match image {
        images::PROTECTIONZONE => farshore_zone::run(process).await,
        images::TSR_MANAGER => farshore_manager::run(process).await,
        images::DRBD_NODE_AGENT => farshore_agent::run_on_host(process).await,
        testudo::meta::IMAGE => farshore_testudo::run(process).await,
        ramen::meta::HUB_IMAGE => farshore_ramen::hub(process).await,
        ramen::meta::CLUSTER_IMAGE => farshore_ramen::dr_cluster(process).await,
        farshore_plan::IMAGE => farshore_plan::run(process).await,
        _ => farshore_workload::run(process).await,
    }
}
