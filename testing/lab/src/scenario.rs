//! What the scenario tests of all engines share. `FARSHORE_ENGINE` selects their API servers, `FARSHORE_PLATFORM` what
//! those imitate, and `FARSHORE_LOG` their logs.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use farshore_runtime::Clock;
use tracing_subscriber::EnvFilter;

use crate::lab::{Lab, LabOptions};
use crate::objects::{name_of, uid_of};
use crate::platform::Platform;
use crate::servers::ServerKind;
use crate::topology::CLUSTERS;

/// The API servers that the scenarios run on.
pub fn engine() -> ServerKind {
    match std::env::var("FARSHORE_ENGINE").as_deref() {
        Err(_) | Ok("" | "embedded") => ServerKind::Embedded,
        Ok("kube") => ServerKind::Kube,
        Ok(other) => panic!("FARSHORE_ENGINE is {other:?}; it can be embedded or kube"),
    }
}

/// The platform of the scenarios that choose none.
fn platform() -> Platform {
    match std::env::var("FARSHORE_PLATFORM").as_deref() {
        Err(_) | Ok("" | "kubernetes") => Platform::Kubernetes,
        Ok("openshift") => Platform::OpenShift,
        Ok(other) => panic!("FARSHORE_PLATFORM is {other:?}; it can be kubernetes or openshift"),
    }
}

/// OpenShift for a scenario that holds on any platform. Real API servers are OpenShift's only on request, because they are peers.
pub fn openshift() -> Platform {
    match engine() {
        ServerKind::Embedded => Platform::OpenShift,
        ServerKind::Kube => platform(),
    }
}

/// Options of a lab on the chosen engine. For real servers, time goes on from here.
pub fn options() -> LabOptions {
    if let Ok(filter) = EnvFilter::try_from_env("FARSHORE_LOG") {
        let _ = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_test_writer()
            .try_init();
    }
    let mut options = LabOptions::virtual_time(1);
    (options.engine, options.platform) = (engine(), platform());
    if !options.engine.is_virtual() {
        if is_paused() {
            tokio::time::resume();
        }
        options.clock = Clock::system();
    }
    options
}

/// Whether time stands still; it goes on by nanoseconds otherwise.
fn is_paused() -> bool {
    let now = tokio::time::Instant::now();
    (0..1000).all(|_| tokio::time::Instant::now() == now)
}

/// Lets time pass, also on real servers. A scenario that waits ten minutes or more has a name that ends in `in_virtual_time`.
pub async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// The root of the repository.
pub fn repository() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Delays every API server by 3 s.
pub async fn slow_down(lab: &Lab) -> Result<()> {
    for cluster in CLUSTERS {
        lab.fault(&format!("slow {cluster} 3000")).await?;
    }
    Ok(())
}

/// Fails if a process on one of these clusters has restarted.
pub async fn assert_no_restarts(lab: &Lab, clusters: &[&str]) -> Result<()> {
    for cluster in clusters {
        for pod in lab.objects(cluster, "Pod", "").list("").await? {
            let restarts = lab.processes.restarts(uid_of(&pod));
            ensure!(
                restarts == 0,
                "{} on {cluster} restarted {restarts} times",
                name_of(&pod)
            );
        }
    }
    Ok(())
}

/// Waits in a lab that was slowed down. Its simulators are as slow as the operators, so the usual timeouts are too short.
pub async fn until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    for _ in 0..360 {
        if holds().await? {
            return Ok(());
        }
        pass(7).await;
    }
    bail!("timed out waiting for {what}")
}
