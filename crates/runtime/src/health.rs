//! Answers the kubelet's probes.
//!
//! A process is live while its one thread makes progress. No API server, peer or Lease has a say: a restart fixes none of
//! them, and would discard the caches during the outage in which they are needed.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{pending, ready};
use std::path::Path;
use std::time::Duration;

use http::{Request, StatusCode};
use tokio::net::TcpListener;

use crate::listening::{self, text};
use crate::{CancellationToken, OnBind, ProcessError};

/// Address of `/healthz` and `/readyz`. It is apart from the metrics, which can be off or on loopback.
pub const ADDRESS: &str = "HEALTH_ADDRESS";
/// For a process on the host's network, where a listener would take a port of the node: a file that the process keeps
/// creating and the probe deletes. Unlike a file's age, that does not depend on the node's clock.
pub const FILE: &str = "HEALTH_FILE";
const FILE_INTERVAL: Duration = Duration::from_secs(5);

/// Answers the probes that the environment asks for. It goes on after `shutdown`, while the process finishes its work, and
/// returns only if it cannot listen.
pub async fn serve(
    name: &str,
    env: &BTreeMap<String, String>,
    shutdown: CancellationToken,
    on_bind: Option<&OnBind>,
) -> Result<(), ProcessError> {
    let variable = |name: &str| env.get(name).filter(|value| !value.is_empty());
    if let Some(address) = variable(ADDRESS) {
        let listener = bind(name, address, on_bind).await?;
        let answer = move |request: Request<_>| {
            ready(match request.uri().path() {
                "/readyz" if shutdown.is_cancelled() => {
                    text(StatusCode::SERVICE_UNAVAILABLE, "shutting down")
                }
                "/healthz" | "/readyz" => text(StatusCode::OK, "ok"),
                _ => text(StatusCode::NOT_FOUND, "the probes are /healthz and /readyz"),
            })
        };
        listening::serve(listener, None, CancellationToken::new(), answer).await;
    } else if let Some(file) = variable(FILE) {
        match keep_creating(Path::new(file)).await {}
    }
    pending().await
}

/// `[::]` takes both IP families, whichever the kubelet uses. A kernel without IPv6 refuses it.
async fn bind(
    name: &str,
    address: &str,
    on_bind: Option<&OnBind>,
) -> Result<TcpListener, ProcessError> {
    let bound = listening::bind(name, "probes", (ADDRESS, address), on_bind).await;
    match (bound, address.strip_prefix("[::]:")) {
        (Err(_), Some(port)) => {
            let address = format!("0.0.0.0:{port}");
            listening::bind(name, "probes", (ADDRESS, &address), on_bind).await
        }
        (bound, _) => bound,
    }
}

async fn keep_creating(file: &Path) -> Infallible {
    let mut has_failed = false;
    loop {
        let created = std::fs::write(file, "");
        if let (Err(error), false) = (&created, has_failed) {
            tracing::error!(%error, file = %file.display(), "cannot create the file of the liveness probe");
        }
        has_failed = created.is_err();
        tokio::time::sleep(FILE_INTERVAL).await;
    }
}
