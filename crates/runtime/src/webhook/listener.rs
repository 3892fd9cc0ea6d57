//! The TLS listener of a process's webhooks.

use super::Webhooks;
use crate::listening;
use crate::{Door, Process, ProcessError};

/// Directory with `tls.crt` and `tls.key`: the mounted Secret. Unset: no webhook is served.
pub const CERT_DIR: &str = "WEBHOOK_CERT_DIR";
/// Address to listen on.
const ADDRESS: &str = "WEBHOOK_ADDRESS";
const DEFAULT_ADDRESS: &str = "0.0.0.0:9443";

/// Serves the webhooks of a process until it is shut down. It need not lead: whoever is asked answers.
pub async fn serve(process: &Process, webhooks: Webhooks) -> Result<(), ProcessError> {
    let shutdown = process.shutdown.clone();
    let told = match &process.webhooks {
        Door::InProcess(give) => {
            give(webhooks);
            shutdown.cancelled().await;
            return Ok(());
        }
        Door::Network(told) => told.as_deref(),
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
        told,
    )
    .await?;
    let answer = move |request| {
        let webhooks = webhooks.clone();
        async move { webhooks.answer(request).await }
    };
    listening::serve(listener, Some(dir.into()), shutdown, answer).await;
    Ok(())
}
