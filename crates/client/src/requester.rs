//! Records who asks an engine for an operation, so that a report can name the user. Only a plan's webhook does that itself.

use farshore_workloads::board::operations::{takes_requester, with_requester};
use kube::Client;
use serde_json::Value;

use crate::rest;

/// The name of the client's user. None if the hub does not tell, as before Kubernetes 1.28.
pub async fn name(hub: &Client) -> Option<String> {
    let user = rest::user_info(hub).await.ok()?;
    user["username"].as_str().map(String::from)
}

/// Adds the user to a request that begins an operation. Others cost no further request.
pub async fn record(hub: &Client, request: &mut Value) {
    if takes_requester(request) {
        *request = with_requester(request, name(hub).await.as_deref());
    }
}
