//! Whether the hub's API server can call one of our webhooks.

use farshore_runtime::rejection::{Rejection, classify};
use kube::Client;
use serde_json::json;

use super::component::Component;
use crate::rest;

/// Creates, as a dry run, a kind whose webhook must be called: in a zone's namespace for Site Recovery, else for plans. Returns
/// the API server's error if the call failed. Whether the webhook allows the object does not matter.
pub async fn failure(
    hub: &Client,
    component: Component,
    namespace: &str,
) -> kube::Result<Option<String>> {
    let (kind, spec) = match component {
        Component::SiteRecovery => (
            "ProtectionGroup",
            json!({ "members": [{ "protectionRequestRef": "check" }] }),
        ),
        _ => (
            "RecoveryRun",
            json!({ "mode": "Test", "planRef": { "name": "check" } }),
        ),
    };
    let object = json!({
        "apiVersion": component.package().api, "kind": kind, "spec": spec,
        "metadata": { "generateName": "check-", "namespace": namespace },
    });
    let path = rest::collection_of(&object) + "?dryRun=All&timeout=5s";
    let Err(error) = rest::create(hub, &path, &object).await else {
        return Ok(None);
    };
    match (classify(&error, "").0, &error) {
        (Rejection::Denied | Rejection::Invalid(_), _) => Ok(None),
        (Rejection::Unavailable, kube::Error::Api(status)) => Ok(Some(status.message.clone())),
        _ => Err(error),
    }
}
