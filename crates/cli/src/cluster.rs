//! A cluster as the person at the terminal reaches it, and its errors as sentences.

use std::path::PathBuf;
use std::time::Duration;

use farshore_runtime::kubeconfig::local;
use farshore_runtime::{ConnectError, failure};
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use kube::client::Body;
use kube::config::Kubeconfig;
use kube::{Client, Config};

use crate::exit::Exit;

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

/// A client, with what an error needs to say whose it is.
#[derive(Clone)]
pub struct Cluster {
    /// What sentences call it: `the hub`, `cluster east`.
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
            client: farshore_runtime::client(config.clone(), "farshore-cli")
                .map(obliging)
                .map_err(|why| Exit::Usage.because(format!("{name}: {why}")))?,
            config,
        })
    }

    /// The kubeconfig, with all its contexts.
    pub fn file(&self) -> Result<Kubeconfig, ConnectError> {
        local::read(&local::files(self.kubeconfig.as_deref()))
    }
}

/// Asks again when the server says "too many requests", as it does while it fills the cache of a kind. Such a request
/// was not carried out, so a write is safe to repeat too.
fn obliging(client: Client) -> Client {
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
        "there is no usable kubeconfig for {name}: {why}. KUBECONFIG names the files to use (that of a lab is .farshore/kubeconfig)"
    ))
}

impl Cluster {
    /// The URL of its API server.
    pub fn server(&self) -> String {
        let url = self.config.cluster_url.to_string();
        url.trim_end_matches('/').into()
    }

    /// Turns an error of a request to this cluster into a sentence that says what to do, with its exit code. Other
    /// errors stay as they are.
    pub fn failed(&self, error: impl Into<anyhow::Error>) -> anyhow::Error {
        let error = error.into();
        let Some(cause) = error.downcast_ref::<kube::Error>() else {
            return error;
        };
        let who = format!("{} ({})", self.name, self.server());
        let why = reason(cause);
        let why = why.trim_end_matches('.');
        match cause {
            kube::Error::Api(status) if status.code == 401 => Exit::Refused.because(format!(
                "{who} does not accept your credential: it has expired, was revoked, or is for another cluster. Log in again, or choose another context"
            )),
            kube::Error::Auth(_) => Exit::Refused.because(format!(
                "your credential for {who} cannot be obtained: {why}. Log in again"
            )),
            kube::Error::Api(_) if why.contains("failed calling webhook") => Exit::Unreachable.because(format!(
                "{who} cannot check the request: {why}. See whether the zone's manager runs, then try again"
            )),
            _ if failure::is_certificate(cause) => crate::exit::certificate_error(format!(
                "{who} responds, but the TLS certificate check failed: {why}. Check the CA, the server name and the client certificate in the kubeconfig"
            )),
            _ if is_silence(cause) => Exit::Unreachable.because(format!(
                "{who} cannot be reached: {why}. Check the network, and the address and certificate in your kubeconfig, then try again"
            )),
            kube::Error::Api(status) => match (status.code, why.split_once("denied the request: ")) {
                (_, Some((_, why))) => Exit::Refused.because(why),
                (403, _) => Exit::Refused.because(format!(
                    "{why}. Ask an administrator of {} for that right, or use a context that has it",
                    self.name
                )),
                (400 | 409 | 422, _) => Exit::Refused.because(why),
                // What is not found and has no name is a whole kind.
                (404, _) if status.details.as_ref().is_none_or(|d| d.name.is_empty()) => Exit::Error.because(format!(
                    "Site Recovery's hub is not installed on {}. Choose the hub's context with --context; list them with: kubectl config get-contexts",
                    self.server()
                )),
                _ => Exit::Error.because(format!("{who} answered: {why}")),
            },
            _ => Exit::Error.because(format!("the answer of {who} cannot be read: {cause}. Use the version of this tool that is installed there")),
        }
    }
}

/// Whether the server gave no answer to the question, so that it is worth asking again.
pub fn is_silence(error: &kube::Error) -> bool {
    match error {
        kube::Error::Api(status) => matches!(status.code, 429 | 500..),
        kube::Error::HyperError(_) | kube::Error::Service(_) | kube::Error::ReadEvents(_) => true,
        _ => false,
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
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let fits = text.starts_with(plain)
        && text.ends_with(plain)
        && text.chars().all(|c| plain(c) || "-.".contains(c));
    fits.then(|| text.into()).ok_or_else(|| {
        "a name has lower-case letters and digits, with '-' or '.' between them".into()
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
            let answer = obliging(Client::new(echo, "default"))
                .send(write)
                .await
                .unwrap();
            assert_eq!(answer.status(), last);
            assert_eq!(answer.collect().await.unwrap().to_bytes(), "spec");
        }
    }
}
