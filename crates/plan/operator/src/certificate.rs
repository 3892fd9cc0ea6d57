//! The webhooks' certificate. It is self-signed, trusted by their configuration alone, and does not expire.
//!
//! Each replica copies it from the Secret to its own folder: a mounted Secret would arrive up to a minute later, and a
//! rebuilt hub needs its first run at once.

use std::path::Path;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::kind::{Kind, SECRET, kind};
use farshore_common::object::{items, text};
use farshore_plan_api::{OPERATOR, WEBHOOK_SECRET};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_runtime::webhook::CERT_DIR;
use farshore_runtime::{Endpoint, ProcessError};
use serde_json::{Value, json};

use crate::Result;

const CONFIGURATION: Kind = kind(
    "admissionregistration.k8s.io/v1",
    "MutatingWebhookConfiguration",
    "mutatingwebhookconfigurations",
);
const INTERVAL: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);

/// Keeps the Secret, the folder and the configuration's `caBundle` in step, until the process ends.
pub async fn keep(frame: &Frame) -> Result<(), ProcessError> {
    let process = frame.process();
    let has_tls = matches!(process.webhooks, Endpoint::Network(_));
    let work = async {
        let Some(dir) = process.optional(CERT_DIR).filter(|_| has_tls) else {
            return std::future::pending::<()>().await;
        };
        loop {
            let result = ensure(&frame.live(), Path::new(dir)).await;
            if let Err(error) = &result {
                tracing::warn!(%error, "cannot set up the webhooks' certificate");
            }
            tokio::time::sleep(if result.is_ok() { INTERVAL } else { RETRY }).await;
        }
    };
    process.shutdown.run_until_cancelled(work).await;
    Ok(())
}

fn failed(error: impl std::fmt::Display) -> ReconcileError {
    ReconcileError::new(error.to_string())
}

async fn ensure(frame: &Frame, dir: &Path) -> Result<()> {
    let namespace = &frame.process().namespace;
    let secrets = frame.local::<Value>(SECRET, namespace);
    let secret = match secrets.get(WEBHOOK_SECRET).await? {
        Some(secret) => secret,
        None => {
            let pair = rcgen::generate_simple_self_signed([format!("{OPERATOR}.{namespace}.svc")])
                .map_err(failed)?;
            let secret = json!({
                "apiVersion": "v1", "kind": "Secret", "metadata": { "name": WEBHOOK_SECRET }, "type": "kubernetes.io/tls",
                "stringData": { "tls.crt": pair.cert.pem(), "tls.key": pair.signing_key.serialize_pem() },
            });
            secrets.create_new(&secret).await?
        }
    };
    let configurations = frame.local::<Value>(CONFIGURATION, "");
    let mut configuration = configurations.require(OPERATOR).await?;
    let bundle = &secret["data"]["tls.crt"];
    if items(&configuration["webhooks"]).any(|hook| hook["clientConfig"]["caBundle"] != *bundle) {
        for hook in configuration["webhooks"]
            .as_array_mut()
            .into_iter()
            .flatten()
        {
            hook["clientConfig"]["caBundle"] = bundle.clone();
        }
        configurations.replace(&configuration, None).await?;
    }
    // Last: the pod is ready as soon as it serves the certificate.
    std::fs::create_dir_all(dir).map_err(failed)?;
    for name in ["tls.key", "tls.crt"] {
        let content = BASE64_STANDARD
            .decode(text(&secret["data"][name]))
            .map_err(failed)?;
        if std::fs::read(dir.join(name)).ok().as_ref() != Some(&content) {
            std::fs::write(dir.join(name), content).map_err(failed)?;
        }
    }
    Ok(())
}
