//! The one factory of clients.

use std::sync::Arc;
use std::time::Duration;

use http::header::{HeaderValue, USER_AGENT};
use kube::client::{AuthError, ClientBuilder};
use kube::config::ExecConfig;
use kube::{Client, Config};

use crate::dns::Dns;
use crate::error::ConnectError;
use crate::kubeconfig::{Stored, local};
use crate::proxy;
use crate::timeouts::TimeoutLayer;

/// Time to open a connection: a dead cluster fails fast.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Knows the API servers of this process by URL; gives a client that authenticates with the token.
pub type Factory = dyn Fn(&str, Option<&str>) -> Option<Client> + Send + Sync;

/// Puts something between a client and the server of this URL.
pub type Wrap = dyn Fn(&str, Client) -> Client + Send + Sync;

/// Makes clients of other clusters from kubeconfigs, and reaches DNS servers.
#[derive(Clone)]
pub struct Connector(Kind, Dns);

#[derive(Clone)]
enum Kind {
    Network(Option<Arc<Wrap>>),
    InProcess(Arc<Factory>),
}

impl Connector {
    /// Connects over the network.
    pub fn network() -> Self {
        Self(Kind::Network(None), Dns::network())
    }

    /// As [`Self::network`], each client wrapped: the lab cuts off the clients of a killed process, and
    /// lets their requests suffer.
    pub fn network_through(wrap: Arc<Wrap>) -> Self {
        Self(Kind::Network(Some(wrap)), Dns::network())
    }

    /// Hands the server URL and token of the kubeconfig's current context to `factory`, which knows
    /// the API servers of this process; `None` means that there is no such server.
    pub fn in_process(factory: Arc<Factory>) -> Self {
        let unreachable = std::io::ErrorKind::NetworkUnreachable;
        let dns = Dns::in_process(Arc::new(move |_, _| {
            Box::pin(async move { Err(unreachable.into()) })
        }));
        Self(Kind::InProcess(factory), dns)
    }

    /// The same, with other DNS servers.
    #[must_use]
    pub fn with_dns(self, dns: Dns) -> Self {
        Self(self.0, dns)
    }

    /// Its way to DNS servers.
    pub fn dns(&self) -> &Dns {
        &self.1
    }

    /// The same, with a further layer around each client.
    #[must_use]
    pub fn wrapped(self, outer: Arc<Wrap>) -> Self {
        let kind = match self.0 {
            Kind::Network(None) => Kind::Network(Some(outer)),
            Kind::Network(Some(inner)) => Kind::Network(Some(Arc::new(move |url, client| {
                outer(url, inner(url, client))
            }))),
            Kind::InProcess(factory) => Kind::InProcess(Arc::new(move |url, token| {
                Some(outer(url, factory(url, token)?))
            })),
        };
        Self(kind, self.1)
    }

    /// A client for the current context of a kubeconfig that a cluster holds: see [`Stored`]. Nothing is sent yet.
    pub async fn connect(
        &self,
        kubeconfig: &[u8],
        user_agent: &str,
    ) -> Result<Client, ConnectError> {
        let stored = Stored::parse(kubeconfig)?;
        let server = stored.server()?;
        match &self.0 {
            Kind::InProcess(factory) => {
                stored.check()?;
                factory(&server, stored.token()).ok_or_else(|| {
                    ConnectError::Invalid(format!(
                        "kubeconfig names the server {server}, which does not exist"
                    ))
                })
            }
            Kind::Network(wrap) => {
                let client = client(stored.config()?, user_agent)?;
                Ok(match wrap {
                    Some(wrap) => wrap(&server, client),
                    None => client,
                })
            }
        }
    }
}

/// The client of a process for the cluster that it runs in; outside of one, for that of KUBECONFIG. A pod reaches its
/// own API server without a proxy: the variables are set there for other hosts, and NO_PROXY rarely lists the Service's IP.
pub async fn own_cluster(user_agent: &str) -> Result<Client, ConnectError> {
    let config = local::read(&local::files(None))
        .and_then(|file| local::config(&file, None))
        .or_else(|why| {
            Config::incluster().map_err(|pod| {
                ConnectError::Invalid(format!(
                    "there is neither a ServiceAccount token ({pod}) nor a usable kubeconfig ({why}). Run it in a pod, or set KUBECONFIG"
                ))
            })
        })?;
    client(config, user_agent)
}

/// A client from a configuration, with the product's timeouts and without random retries.
pub fn client(mut config: Config, user_agent: &str) -> Result<Client, ConnectError> {
    let agent = HeaderValue::from_str(user_agent)
        .map_err(|_| ConnectError::Invalid(format!("{user_agent:?} is no User-Agent")))?;
    config.headers.push((USER_AGENT, agent));
    let plugin = config.auth_info.exec.clone();
    let service = match &config.proxy_url {
        Some(url) => proxy::service(&config, url, CONNECT_TIMEOUT),
        None => proxy::direct(&config, CONNECT_TIMEOUT),
    };
    let client = service.map(|service| {
        ClientBuilder::new(service, &config.default_namespace)
            .with_layer(&TimeoutLayer)
            .build()
    });
    client.map_err(|error| {
        ConnectError::Invalid(match (error, plugin) {
            (kube::Error::Auth(error), Some(plugin)) => plugin_failure(&plugin, &error),
            (kube::Error::Auth(error), None) => {
                format!("the credential of the kubeconfig cannot be used: {error}")
            }
            (error, _) => {
                format!("kubeconfig cannot be used: {error}; check its certificate and key data")
            }
        })
    })
}

/// kube's own messages do not name the plugin, or quote its environment and output, which may hold a credential.
fn plugin_failure(plugin: &ExecConfig, error: &AuthError) -> String {
    let what = match error {
        AuthError::AuthExecStart(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let hint = plugin
                .install_hint
                .as_deref()
                .unwrap_or("Install it, or add its folder to PATH");
            format!("is not installed. {}", hint.trim())
        }
        AuthError::AuthExecStart(error) => format!("cannot be started: {error}"),
        AuthError::AuthExecRun { out, .. } => {
            format!(
                "failed ({}). {}",
                out.status,
                String::from_utf8_lossy(&out.stderr).trim()
            )
        }
        AuthError::AuthExecParse(_) => "printed no valid ExecCredential".into(),
        error => format!("failed: {error}"),
    };
    let command = plugin.command.as_deref().unwrap_or_default();
    format!(
        "the kubeconfig's login plugin {command} {}",
        what.trim_end()
    )
}
