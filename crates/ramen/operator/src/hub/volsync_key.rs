//! The key from which the sites derive those of VolSync. It is in the hub's own namespace, so the hub needs no access to
//! the Secrets of applications.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_ramen_api::volsync::{KEY_ENTRY, KEY_SECRET};
use farshore_ramen_core::kinds;
use farshore_runtime::frame::Frame;
use farshore_runtime::secret;
use serde_json::{Value, json};

use super::Context;
use super::transport::RemoteObject;
use crate::{ReconcileError, Result};

pub(super) async fn send(cx: &Context, cluster: &str, namespace: &str) -> Result<()> {
    let manifest = json!({"type": "Opaque", "data": data(&cx.frame).await?});
    let secret = RemoteObject::secret(namespace, KEY_SECRET);
    cx.to(cluster).send(&secret, manifest).await
}

/// Deletes the ManifestWork, which has a copy of the key. The cluster keeps its own, as another hub may manage it now.
pub(super) async fn abandon(cx: &Context, cluster: &str) -> Result<()> {
    // The work's name does not depend on the namespace.
    let secret = RemoteObject::secret("", KEY_SECRET);
    cx.to(cluster).abandon(&secret).await
}

/// The content of the hub's Secret, which is created on first use.
async fn data(frame: &Frame) -> Result<Value> {
    let secrets = frame.local::<Value>(kinds::SECRET, &frame.process().namespace);
    if let Some(found) = secrets.get(KEY_SECRET).await? {
        return Ok(found["data"].clone());
    }
    let key = secret::generate(&frame.process().clock, KEY_SECRET)
        .map_err(|why| ReconcileError::new(format!("generating the key for VolSync: {why}")))?;
    let fields =
        json!({"metadata": {"name": KEY_SECRET}, "data": {KEY_ENTRY: BASE64_STANDARD.encode(key)}});
    secrets.create(&kinds::SECRET.manifest(fields)).await?;
    // Another reconcile may have been first.
    Ok(secrets.require(KEY_SECRET).await?["data"].clone())
}
