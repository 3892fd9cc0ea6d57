//! The listeners of a process's webhooks and metrics.

use crate::frame::Frame;
use crate::listening;
use crate::metrics::Metrics;
use crate::webhook::{CERT_DIR, Webhooks};
use crate::{Endpoint, Process, ProcessError};

/// Address to listen on.
const ADDRESS: &str = "WEBHOOK_ADDRESS";
const DEFAULT_ADDRESS: &str = "0.0.0.0:9443";
/// Address of the metrics, over plain HTTP. Unset: they are not served.
const METRICS_ADDRESS: &str = "METRICS_ADDRESS";

/// Serves the webhooks of a process until it is shut down. Every replica does, not only the leader.
pub async fn webhooks(process: &Process, webhooks: Webhooks) -> Result<(), ProcessError> {
    let shutdown = process.shutdown.clone();
    let on_bind = match &process.webhooks {
        Endpoint::InProcess(give) => {
            give(webhooks);
            shutdown.cancelled().await;
            return Ok(());
        }
        Endpoint::Network(on_bind) => on_bind.as_deref(),
    };
    let Some(dir) = process.optional(CERT_DIR) else {
        tracing::info!("{CERT_DIR} is unset: no admission webhook is served");
        shutdown.cancelled().await;
        return Ok(());
    };
    let address = process.optional(ADDRESS).unwrap_or(DEFAULT_ADDRESS);
    let listener = listening::bind(
        &process.name,
        "admission webhooks",
        (ADDRESS, address),
        on_bind,
    )
    .await?;
    let answer = move |request| {
        let webhooks = webhooks.clone();
        async move { webhooks.answer(request).await }
    };
    listening::serve(listener, Some(dir.into()), shutdown, answer).await;
    Ok(())
}

/// Serves these metrics, and those that every process has, until it is shut down. Every replica does.
pub async fn metrics(frame: &Frame, metrics: Metrics) -> Result<(), ProcessError> {
    let (process, own) = (frame.process(), frame.clone());
    let metrics = metrics.and(move |figures| own.export_metrics(figures));
    let shutdown = process.shutdown.clone();
    let on_bind = match &process.metrics {
        Endpoint::InProcess(give) => {
            give(metrics);
            shutdown.cancelled().await;
            return Ok(());
        }
        Endpoint::Network(on_bind) => on_bind.as_deref(),
    };
    let Some(address) = process.optional(METRICS_ADDRESS) else {
        shutdown.cancelled().await;
        return Ok(());
    };
    let listener = listening::bind(
        &process.name,
        "metrics",
        (METRICS_ADDRESS, address),
        on_bind,
    )
    .await?;
    let answer = move |request| {
        let metrics = metrics.clone();
        async move { metrics.answer(request).await }
    };
    listening::serve(listener, None, shutdown, answer).await;
    Ok(())
}
