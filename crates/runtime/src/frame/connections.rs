//! Clients of the registered clusters, and how long their answers are waited for.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::{CancellationToken, failure};
use futures::future::BoxFuture;
use kube::Client;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::context::{Frame, lock};

/// How long a client is used before its credential is read again.
const TRUSTED_FOR: Duration = Duration::from_secs(10);
/// Time for one answer of an API server.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// How long a server that has gone silent is not asked. Without this, hundreds of reconciles would each wait out a lost
/// cluster, with the failover queued behind them.
const SPARED_FOR: Duration = Duration::from_secs(1);

/// The way to one server.
pub(crate) struct Connection {
    pub client: Client,
    /// Cancelled when the cluster has got another credential.
    pub replaced: CancellationToken,
    health: Mutex<Health>,
}

#[derive(Default)]
struct Health {
    answered: Option<Instant>,
    spared_until: Option<Instant>,
}

impl Connection {
    pub fn new(client: Client) -> Arc<Self> {
        Arc::new(Self {
            client,
            replaced: CancellationToken::new(),
            health: Mutex::default(),
        })
    }

    /// Awaits a request, unless the server is silent. Then one request at a time finds out whether it is back.
    pub async fn ask<T>(&self, request: BoxFuture<'_, kube::Result<T>>) -> kube::Result<T> {
        let silent = || {
            kube::Error::Service(format!("no answer within {} s", ANSWER_LIMIT.as_secs()).into())
        };
        let began = Instant::now();
        if let Some(until) = &mut lock(&self.health).spared_until {
            if began < *until {
                return Err(silent());
            }
            *until = began + ANSWER_LIMIT;
        }
        let answer = tokio::time::timeout(ANSWER_LIMIT, request).await;
        let mut health = lock(&self.health);
        let responded = match &answer {
            Ok(Ok(_) | Err(kube::Error::Api(_))) => true,
            Ok(Err(error)) => failure::is_certificate(error),
            Err(_) => false,
        };
        match responded {
            true => {
                *health = Health {
                    answered: Some(Instant::now()),
                    spared_until: None,
                }
            }
            // A refused connection costs no time; one that times out does.
            false if began.elapsed() < Duration::from_secs(1) => health.spared_until = None,
            false => {
                if health.answered <= Some(began) {
                    health.spared_until = Some(Instant::now() + SPARED_FOR);
                }
                return Err(silent());
            }
        }
        answer.unwrap_or_else(|_| Err(silent()))
    }
}

/// A connection and what it was made from.
pub(super) struct Cached {
    kubeconfig: Vec<u8>,
    connection: Arc<Connection>,
    read: Instant,
}

/// A kubeconfig of one server and one user.
pub fn kubeconfig(cluster: &Value, user: &Value) -> Vec<u8> {
    let file = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "it",
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        "clusters": [{"name": "it", "cluster": cluster}],
        "users": [{"name": "it", "user": user}],
    });
    file.to_string().into_bytes()
}

impl Frame {
    pub(super) async fn connection(&self, name: &str) -> Result<Arc<Connection>, String> {
        if let Some(cached) = lock(&self.shared.connections).get(name)
            && cached.read.elapsed() < TRUSTED_FOR
        {
            return Ok(cached.connection.clone());
        }
        let kubeconfig = (self.shared.engine.kubeconfig)(self.unwatched(), name.into()).await?;
        self.connect(name, kubeconfig).await
    }

    pub(super) async fn connect(
        &self,
        name: &str,
        kubeconfig: Vec<u8>,
    ) -> Result<Arc<Connection>, String> {
        let read = Instant::now();
        if let Some(cached) = lock(&self.shared.connections).get_mut(name)
            && cached.kubeconfig == kubeconfig
        {
            cached.read = read;
            return Ok(cached.connection.clone());
        }
        let connection = Connection::new(self.client(&kubeconfig).await?);
        let cached = Cached {
            kubeconfig,
            connection: connection.clone(),
            read,
        };
        if let Some(old) = lock(&self.shared.connections).insert(name.into(), cached) {
            old.connection.replaced.cancel();
        }
        Ok(connection)
    }

    /// Ends the watches of a cluster that is no longer registered, and forgets its credential.
    pub fn disconnect(&self, name: &str) {
        if let Some(old) = lock(&self.shared.connections).remove(name) {
            old.connection.replaced.cancel();
        }
    }

    /// A new client of the server in a kubeconfig.
    pub fn client<'a>(&'a self, kubeconfig: &'a [u8]) -> BoxFuture<'a, Result<Client, String>> {
        let process = self.process();
        Box::pin(async {
            process
                .connector
                .connect(kubeconfig, &process.name)
                .await
                .map_err(|e| e.to_string())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt;
    use kube::client::Body;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_request_at_a_time_waits_for_a_silent_server() {
        let connection = Connection::new(Client::new(
            tower::service_fn(|_: http::Request<Body>| {
                pending::<Result<http::Response<Body>, tower::BoxError>>()
            }),
            "default",
        ));
        let unanswered = || connection.ask::<()>(pending().boxed()).boxed();
        assert!(unanswered().await.is_err());
        tokio::time::sleep(SPARED_FOR).await;
        let mut scout = unanswered();
        assert!((&mut scout).now_or_never().is_none());
        assert!(matches!(unanswered().now_or_never(), Some(Err(_))));
        assert!(scout.await.is_err());

        tokio::time::sleep(SPARED_FOR).await;
        for _ in 0..2 {
            connection.ask(ready(Ok(())).boxed()).await.unwrap();
        }
    }
}
