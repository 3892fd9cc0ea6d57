//! The one factory of clients.

use std::sync::Arc;
use std::time::Duration;

use http::header::{HeaderValue, USER_AGENT};
use kube::client::ClientBuilder;
use kube::{Client, Config};

use crate::kubeconfig::Stored;
use crate::patience::{ANSWER_LIMIT, PatienceLayer};

/// Time to open a connection: a dead cluster fails fast.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Knows the API servers of this process by URL; gives a client that authenticates with the token.
pub type Factory = dyn Fn(&str, Option<&str>) -> Option<Client> + Send + Sync;

/// Puts something between a client and the server of this URL.
pub type Wrap = dyn Fn(&str, Client) -> Client + Send + Sync;

/// Makes clients of other clusters from kubeconfigs.
#[derive(Clone)]
pub struct Connector(Kind);

#[derive(Clone)]
enum Kind {
    Network(Option<Arc<Wrap>>),
    InProcess(Arc<Factory>),
}

/// Why no client could be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// The kubeconfig cannot be used; the sentence says what to change.
    #[error("{0}")]
    Invalid(String),
}

impl Connector {
    /// Connects over the network.
    pub fn network() -> Self {
        Self(Kind::Network(None))
    }

    /// As [`Self::network`], each client wrapped: the lab cuts off the clients of a killed process, and
    /// lets their requests suffer.
    pub fn network_through(wrap: Arc<Wrap>) -> Self {
        Self(Kind::Network(Some(wrap)))
    }

    /// Hands the server URL and token of the kubeconfig's current context to `factory`, which knows
    /// the API servers of this process; `None` means that there is no such server.
    pub fn in_process(factory: Arc<Factory>) -> Self {
        Self(Kind::InProcess(factory))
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

/// The client of a process for the cluster that it runs in; outside of one, for that of KUBECONFIG.
pub async fn own_cluster(user_agent: &str) -> Result<Client, ConnectError> {
    let config = Config::infer().await.map_err(|e| {
        ConnectError::Invalid(format!(
            "there is neither a ServiceAccount token nor a kubeconfig: {e}. Run it in a pod, or set KUBECONFIG"
        ))
    })?;
    client(config, user_agent)
}

/// A client from a configuration, with the product's timeouts and without random retries.
pub fn client(mut config: Config, user_agent: &str) -> Result<Client, ConnectError> {
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.write_timeout = Some(ANSWER_LIMIT);
    config.default_retry = false;
    let agent = HeaderValue::from_str(user_agent)
        .map_err(|_| ConnectError::Invalid(format!("{user_agent:?} is no User-Agent")))?;
    config.headers.push((USER_AGENT, agent));
    let builder = ClientBuilder::try_from(config).map_err(|e| {
        ConnectError::Invalid(format!(
            "kubeconfig cannot be used: {e}; check its certificate and key data"
        ))
    })?;
    Ok(builder.with_layer(&PatienceLayer).build())
}
