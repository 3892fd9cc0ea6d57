//! Steps that the installations of Testudo and Ramen share.

use anyhow::{Context, Result};
use farshore_velero_sim::S3;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::lab::Lab;
use crate::objects::{Objects, condition};
use crate::story::eventually;

/// Puts a store where the API servers are, on a loopback port or inside the process, and returns its URL.
pub(crate) async fn expose(
    lab: &Lab,
    name: &str,
    store: &S3,
    shutdown: &CancellationToken,
) -> Result<String> {
    if let Some(recording) = &lab.recording {
        recording.fill_store(name, store)?;
    }
    let mut url = format!("http://{name}.lab");
    if lab
        .wire
        .endpoint("hub")
        .is_some_and(|hub| hub.authority.is_some())
    {
        let listener = TcpListener::bind("127.0.0.1:0")
            .await
            .context("opening a loopback port")?;
        url = format!("http://{}", listener.local_addr()?);
        let (store, shutdown) = (store.clone(), shutdown.clone());
        tokio::spawn(async move { store.serve(listener, shutdown).await });
    }
    lab.wire.add_store(&url, store.client());
    Ok(url)
}

/// Waits until a condition is true of every object of a kind.
pub(crate) async fn all_have(lab: &Lab, cluster: &str, kind: &str, wanted: &str) -> Result<()> {
    let objects = Objects::new(&lab.cluster(cluster).admin, kind, "");
    eventually(&format!("every {kind} on {cluster} {wanted}"), || async {
        let all = objects.list("").await?;
        Ok(all
            .iter()
            .all(|o| condition(o, wanted)["status"] == "True")
            .then_some(()))
    })
    .await
}
