//! What the bundle has of Secrets: their outlines. Their values are only looked for, to be masked wherever they turn up.

use farshore_common::object::{name, text};
use farshore_runtime::Connector;
use farshore_runtime::kubeconfig::Stored;
use serde_json::{Value, json};

use super::bundle::Bundle;
use super::reader::{CORE, Connection, Reader, why};
use super::redact;
use crate::install::credentials::Source;
use crate::zone_state::secret_value;

/// Keeps the outlines of a namespace's Secrets.
pub async fn outline(cluster: &Reader<'_>, namespace: &str) {
    let Some(secrets) = cluster
        .list(&format!("{CORE}/namespaces/{namespace}/secrets"))
        .await
    else {
        return;
    };
    for secret in &secrets {
        for key in secret["data"]
            .as_object()
            .into_iter()
            .flat_map(|data| data.keys())
        {
            let value = secret_value(secret, key).unwrap_or_default();
            if redact::is_credential(key) {
                cluster.bundle.hide(&String::from_utf8_lossy(&value));
            }
        }
    }
    let outlines = secrets.iter().map(of_one).collect();
    cluster.keep("secrets-metadata.yaml", outlines);
}

/// Hides the credentials that a Testudo Cluster or StorageRepository has in its own spec.
pub fn hide_inline(bundle: &Bundle, object: &Value) {
    for field in ["token", "accessKey", "secretKey"] {
        bundle.hide(text(&object["spec"][field]));
    }
}

/// The client of a stored credential, whose token it hides.
pub async fn connect(hub: &Reader<'_>, source: &Source, connector: &Connector) -> Connection {
    let secret = match source.path() {
        Some(path) => hub.get(&path).await.map_err(|error| why(&error))?,
        None => Value::Null,
    };
    let kubeconfig = source.kubeconfig(&secret)?;
    if let Ok(stored) = Stored::parse(&kubeconfig) {
        hub.bundle.hide(stored.token().unwrap_or_default());
    }
    let client = connector.connect(&kubeconfig, "gather").await;
    client.map_err(|error| error.to_string())
}

/// Annotations are left out: `kubectl apply` copies the values there.
fn of_one(secret: &Value) -> Value {
    let data = secret["data"].as_object().into_iter().flatten();
    let sizes = data
        .map(|(key, _)| json!({"key": key, "bytes": secret_value(secret, key).map(|v| v.len())}));
    json!({
        "name": name(secret),
        "type": secret["type"],
        "creationTimestamp": secret["metadata"]["creationTimestamp"],
        "resourceVersion": secret["metadata"]["resourceVersion"],
        "keys": Value::from_iter(sizes),
    })
}
