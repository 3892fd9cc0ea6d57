//! What the bundle has of Secrets: their outlines. Their values are only looked for, to be masked wherever they turn up.

use farshore_common::object::{name, text};
use farshore_runtime::kubeconfig::Stored;
use serde_json::{Value, json};

use super::bundle::Bundle;
use super::reader::{CORE, Reader};
use super::redact;
use crate::zone_state::secret_value;

/// Keeps the outlines of a namespace's Secrets.
pub async fn outline(cluster: &Reader<'_>, namespace: &str, file: &str) {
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
    cluster.keep(file, secrets.iter().map(of_one).collect());
}

/// Hides the credentials that a Testudo Cluster or StorageRepository has in its own spec.
pub fn hide_inline(bundle: &Bundle, object: &Value) {
    for field in ["token", "accessKey", "secretKey"] {
        bundle.hide(text(&object["spec"][field]));
    }
}

/// Hides the token of a kubeconfig.
pub fn hide_token(bundle: &Bundle, kubeconfig: &[u8]) {
    if let Ok(stored) = Stored::parse(kubeconfig) {
        bundle.hide(stored.token().unwrap_or_default());
    }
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
