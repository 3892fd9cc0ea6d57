//! The API server of one site.

use std::sync::Arc;

use anyhow::Context;
use base64::prelude::*;
use farshore_apiserver::{ApiServer, Options, Tls};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::machine::PATIENCE;

/// This machine's loopback address as a guest of QEMU reaches it.
const HOST: &str = "10.0.2.2";

pub struct Cluster {
    client: kube::Client,
    written: Arc<Notify>,
    /// For a node.
    pub kubeconfig: Value,
}

impl Cluster {
    /// Serves until the process ends.
    pub async fn start(name: &str) -> anyhow::Result<Self> {
        let server = ApiServer::new(Options {
            name: name.into(),
            ..Options::default()
        });
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (tls, authority) = Tls::self_signed(&[HOST])?;
        let kubeconfig = json!({
            "current-context": name,
            "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
            "users": [{"name": name, "user": {"token": server.admin_token()}}],
            "clusters": [{"name": name, "cluster": {
                "server": format!("https://{HOST}:{}", listener.local_addr()?.port()),
                "certificate-authority-data": BASE64_STANDARD.encode(authority),
            }}],
        });
        tokio::spawn(server.run_background());
        tokio::spawn(server.serve_tls(listener, tls, CancellationToken::new()));
        let written = Arc::new(Notify::new());
        let tell = Arc::clone(&written);
        server.observe(move |_| tell.notify_one());
        let client = kube::Client::new(server.service(Some(&server.admin_token())), "default");
        Ok(Self {
            client,
            written,
            kubeconfig,
        })
    }

    /// Sends a request; a PATCH is a merge patch. A GET of what is not there gives `null`.
    pub async fn ask(&self, method: &str, path: &str, body: Value) -> anyhow::Result<Value> {
        let format = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", format);
        match self
            .client
            .request(request.body(body.to_string().into())?)
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 404 && method == "GET" => {
                Ok(Value::Null)
            }
            answer => answer.with_context(|| format!("{method} {path}")),
        }
    }

    /// Waits until something holds of an object, and gives it.
    pub async fn until(&self, path: &str, holds: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        let waiting = async {
            loop {
                let object = self.ask("GET", path, json!({})).await?;
                if holds(&object) {
                    return Ok(object);
                }
                self.written.notified().await;
            }
        };
        tokio::time::timeout(PATIENCE, waiting).await?
    }
}
