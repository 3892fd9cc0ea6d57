//! The connection to one cluster, and its errors with their exit codes.

pub mod host;

use std::path::PathBuf;
use std::time::Duration;

use farshore_client::rest;
use farshore_common::text::is_name;
use farshore_runtime::kubeconfig::local;
use farshore_runtime::rejection::{Rejection, classify};
use farshore_runtime::{ConnectError, failure};
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use kube::client::Body;
use kube::config::Kubeconfig;
use kube::{Client, Config};

use crate::exit::{Exit, certificate_error};

/// Where a cluster's address and credential are found. As flags, they name the hub.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Access {
    /// Kubeconfig of the hub [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection")]
    pub kubeconfig: Option<PathBuf>,
    /// Context of the hub in the kubeconfig [default: the current one]
    #[arg(long, global = true, value_name = "NAME", help_heading = "Connection")]
    pub context: Option<String>,
}

/// A client, with the name of its cluster for error messages.
#[derive(Clone)]
pub struct Cluster {
    /// Its name in messages: `the hub`, `cluster east`.
    pub name: String,
    pub client: Client,
    pub config: Config,
}

impl Access {
    /// A client of the cluster that sentences call `name`. Nothing is sent yet. In a pod without a kubeconfig it is the
    /// pod's own cluster. Fails with [`Exit::Usage`] if the kubeconfig cannot be used.
    pub async fn connect(&self, name: &str) -> anyhow::Result<Cluster> {
        let context = self.context.as_deref();
        let config = match self.file().and_then(|file| local::config(&file, context)) {
            Ok(config) => config,
            Err(error) => {
                let named = self.kubeconfig.is_some()
                    || self.context.is_some()
                    || std::env::var_os("KUBECONFIG").is_some();
                let own = Config::incluster().ok().filter(|_| !named);
                own.ok_or_else(|| unusable(name, &error))?
            }
        };
        Ok(Cluster {
            name: name.into(),
            client: host::client(&config, "farshore-cli")
                .map(retry_throttled)
                .map_err(|why| Exit::Usage.because(format!("{name}: {why}")))?,
            config,
        })
    }

    /// Another context of the same kubeconfig.
    pub fn with_context(&self, context: &str) -> Self {
        Self {
            kubeconfig: self.kubeconfig.clone(),
            context: Some(context.into()),
        }
    }

    /// The kubeconfig, with all its contexts.
    pub fn file(&self) -> Result<Kubeconfig, ConnectError> {
        let own = || local::read(&local::files(self.kubeconfig.as_deref()));
        host::kubeconfig().map_or_else(own, Ok)
    }
}

/// Asks again when the server says "too many requests", as it does while it fills the cache of a kind. Such a request
/// was not carried out, so a write is safe to repeat too.
fn retry_throttled(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let client = client.clone();
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await?.to_bytes();
            let mut pauses = [250, 750, 1000, 2000, 4000]
                .into_iter()
                .map(Duration::from_millis);
            loop {
                let answer = client
                    .send(Request::from_parts(head.clone(), body.clone().into()))
                    .await?;
                match pauses.next() {
                    Some(pause) if answer.status() == StatusCode::TOO_MANY_REQUESTS => {
                        tokio::time::sleep(pause).await
                    }
                    _ => return kube::Result::<_>::Ok(answer),
                }
            }
        }
    });
    Client::new(service, namespace)
}

fn unusable(name: &str, why: &ConnectError) -> anyhow::Error {
    Exit::Usage.because(format!(
        "no usable kubeconfig for {name}: {why}. Set KUBECONFIG or --kubeconfig (a lab's file is .farshore/kubeconfig)"
    ))
}

impl Cluster {
    /// The URL of its API server.
    pub fn server(&self) -> String {
        let url = self.config.cluster_url.to_string();
        url.trim_end_matches('/').into()
    }

    /// See [`rest::identity`]. An error names this cluster.
    pub async fn uid(&self) -> anyhow::Result<String> {
        let uid = rest::identity(&self.client).await;
        uid.map_err(|error| self.failed(error))
    }

    /// Adds the next step and the exit code to the error of a request to this cluster. Other errors stay as they are.
    pub fn failed(&self, error: impl Into<anyhow::Error>) -> anyhow::Error {
        let error = error.into();
        let Some(cause) = error.downcast_ref() else {
            return error;
        };
        let (rejection, message) = classify(cause, &format!("{} ({})", self.name, self.server()));
        match rejection {
            Rejection::Unauthorized | Rejection::Forbidden => Exit::Refused.because(format!("{message}, or use another context")),
            Rejection::Denied | Rejection::Invalid(_) => Exit::Refused.because(message),
            Rejection::InvalidCertificate => certificate_error(format!(
                "{message}. Check the CA, the server name and the client certificate in the kubeconfig"
            )),
            Rejection::Unavailable if matches!(cause, kube::Error::Api(_)) => Exit::Unreachable.because(format!("{message}. Try again later")),
            Rejection::Unavailable => Exit::Unreachable.because(format!(
                "{message}. Check the network and the address in your kubeconfig, then try again"
            )),
            Rejection::NotServed => Exit::Error.because(format!(
                "the Site Recovery hub is not installed on {}. Select its hub with --context; for Testudo and Ramen, use `kubectl dr`. Run: kubectl config get-contexts",
                self.server()
            )),
            Rejection::NotFound => Exit::Error.because(format!("{}: {message}", self.name)),
            Rejection::Other => Exit::Error.because(format!("{message}. Check that this tool has the version installed there")),
        }
    }
}

/// What went wrong, without the layers of the client.
pub fn reason(error: &kube::Error) -> String {
    if let kube::Error::Api(status) = error {
        return status.message.clone();
    }
    failure::cause(error)
}

/// Checks the name of an object on the command line: it becomes part of a URL.
pub fn name(text: &str) -> Result<String, String> {
    is_name(text).then(|| text.into()).ok_or_else(|| {
        "a name consists of lower-case letters and digits, with '-' or '.' between them".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_request_that_was_not_carried_out_is_repeated() {
        for (first, last) in [(429, 201), (504, 504)] {
            let mut codes = [first, 201].into_iter();
            let echo = tower::service_fn(move |request: Request<Body>| {
                std::future::ready(
                    http::Response::builder()
                        .status(codes.next().unwrap())
                        .body(request.into_body()),
                )
            });
            let write = Request::post("/").body(b"spec".to_vec().into()).unwrap();
            let answer = retry_throttled(Client::new(echo, "default"))
                .send(write)
                .await
                .unwrap();
            assert_eq!(answer.status(), last);
            assert_eq!(answer.collect().await.unwrap().to_bytes(), "spec");
        }
    }
}
