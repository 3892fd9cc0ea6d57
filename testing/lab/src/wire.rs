//! How clients reach the lab's API servers: over TLS on loopback ports, or within the process so
//! that virtual time is not misled by sockets.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use farshore_apiserver::{ApiBody, ApiServer};
use farshore_runtime::kubeconfig::Stored;
use farshore_runtime::{Connector, TimeoutLayer};
use http::{Request, Response};
use http_body_util::BodyExt;
use kube::Client;
use kube::client::{Body, ClientBuilder};
use serde_json::json;
use tower::{BoxError, Layer, Service};

use crate::faults::{FaultLayer, Faults, Route};
use crate::fence::Fence;
use crate::topology::STORE;

/// One cluster's API server as clients see it.
#[derive(Clone)]
pub struct Endpoint {
    /// The server, if it is one inside this process.
    pub inside: Option<ApiServer>,
    /// Its URL in kubeconfigs.
    pub url: String,
    /// PEM of the CA that signed its certificate; `None` within the process.
    pub authority: Option<String>,
}

/// All API servers of the lab, the faults on the way to them, and its object stores by URL.
#[derive(Clone, Default)]
pub struct Wire(
    Arc<Mutex<BTreeMap<String, Endpoint>>>,
    Faults,
    Arc<Mutex<BTreeMap<String, Client>>>,
);

impl Wire {
    /// The faults that the lab's processes suffer.
    pub fn faults(&self) -> &Faults {
        &self.1
    }

    /// Adds a cluster.
    pub fn add(&self, cluster: &str, endpoint: Endpoint) {
        self.0
            .lock()
            .expect("no panic while held")
            .insert(cluster.into(), endpoint);
    }

    /// Adds an object store.
    pub(crate) fn add_store(&self, url: &str, store: Client) {
        let mut stores = self.2.lock().expect("no panic while held");
        stores.insert(url.into(), store);
    }

    /// A client of the object store at this URL, without network faults.
    pub fn store_at(&self, url: &str) -> Option<Client> {
        let stores = self.2.lock().expect("no panic while held");
        stores.get(url.trim_end_matches('/')).cloned()
    }

    /// A cluster's endpoint.
    pub fn endpoint(&self, cluster: &str) -> Option<Endpoint> {
        self.0
            .lock()
            .expect("no panic while held")
            .get(cluster)
            .cloned()
    }

    /// A client of a cluster for the process of `fence`; it authenticates with `token`.
    pub async fn client(
        &self,
        cluster: &str,
        token: &str,
        fence: &Fence,
    ) -> anyhow::Result<Client> {
        let endpoint = self.known(cluster)?;
        if let (None, Some(server)) = (&endpoint.authority, &endpoint.inside) {
            return Ok(self.faulty_client(server.service(Some(token)), cluster, fence));
        }
        let mut config = self.config(cluster, token)?;
        // As in the product. A retry here would hide every 429 and 503 from the process.
        config.default_retry = false;
        let client = ClientBuilder::try_from(config)?.build();
        Ok(self.faulty_client(as_server(client), cluster, fence))
    }

    /// A client for the lab's own parts, which suffer no faults: within the process where the server
    /// is inside it.
    pub async fn own_client(&self, cluster: &str, token: &str) -> anyhow::Result<Client> {
        match self.known(cluster)?.inside {
            Some(server) => {
                let server = server.service(Some(token));
                Ok(Client::new(TimeoutLayer.layer(server), "default"))
            }
            None => Ok(ClientBuilder::try_from(self.config(cluster, token)?)?.build()),
        }
    }

    fn known(&self, cluster: &str) -> anyhow::Result<Endpoint> {
        self.endpoint(cluster)
            .ok_or_else(|| anyhow::anyhow!("the lab has no cluster {cluster:?}"))
    }

    /// The configuration of a client over TLS.
    fn config(&self, cluster: &str, token: &str) -> anyhow::Result<kube::Config> {
        Ok(Stored::parse(self.kubeconfig(&[(cluster, token)])?.as_bytes())?.config()?)
    }

    /// The connector of a process: the network where there is one.
    pub fn connector(&self, fence: &Fence) -> Connector {
        let endpoints = self.0.lock().expect("no panic while held").clone();
        let (wire, fence) = (self.clone(), fence.clone());
        if endpoints.values().any(|e| e.authority.is_some()) {
            return Connector::network_through(Arc::new(move |url, client| {
                if wire.store_at(url).is_some() {
                    return wire.faulty_client(as_server(client), STORE, &fence);
                }
                // A server that is none of the lab's goes by its address.
                let cluster = wire
                    .at(url)
                    .map_or_else(|| url.to_owned(), |(cluster, _)| cluster);
                wire.faulty_client(as_server(client), &cluster, &fence)
            }));
        }
        Connector::in_process(Arc::new(move |url, token| {
            if let Some(store) = wire.store_at(url) {
                return Some(wire.faulty_client(as_server(store), STORE, &fence));
            }
            let (cluster, endpoint) = wire.at(url)?;
            let server = endpoint.inside?.service(token);
            Some(wire.faulty_client(server, &cluster, &fence))
        }))
    }

    /// The cluster whose API server has this URL.
    fn at(&self, url: &str) -> Option<(String, Endpoint)> {
        let endpoints = self.0.lock().expect("no panic while held");
        endpoints
            .iter()
            .find(|(_, endpoint)| endpoint.url == url)
            .map(|(cluster, endpoint)| (cluster.clone(), endpoint.clone()))
    }

    /// A client of a process: its requests meet the faults on the way to the server, and end with it.
    fn faulty_client<S>(&self, server: S, cluster: &str, fence: &Fence) -> Client
    where
        S: Service<Request<Body>, Response = Response<ApiBody>, Error = BoxError>,
        S: Clone + Send + 'static,
        S::Future: Send + 'static,
    {
        let (process, on) = fence.who();
        let faulty = FaultLayer {
            faults: self.1.clone(),
            route: Route {
                process: process.into(),
                on: on.into(),
                to: cluster.into(),
            },
        };
        let wire = fence.layer(faulty.layer(server));
        Client::new(TimeoutLayer.layer(wire), "default")
    }

    /// A kubeconfig with one context for each `(cluster, token)`; the first is the current one.
    pub fn kubeconfig(&self, access: &[(&str, &str)]) -> anyhow::Result<String> {
        let mut clusters = Vec::new();
        let mut users = Vec::new();
        let mut contexts = Vec::new();
        for (name, token) in access {
            let endpoint = self
                .endpoint(name)
                .ok_or_else(|| anyhow::anyhow!("the lab has no cluster {name:?}"))?;
            let mut cluster = json!({ "server": endpoint.url });
            if let Some(pem) = &endpoint.authority {
                cluster["certificate-authority-data"] = json!(BASE64_STANDARD.encode(pem));
            }
            clusters.push(json!({ "name": name, "cluster": cluster }));
            users.push(json!({ "name": name, "user": { "token": token } }));
            contexts.push(json!({ "name": name, "context": { "cluster": name, "user": name } }));
        }
        let current = access.first().map(|(name, _)| *name).unwrap_or_default();
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": current,
            "clusters": clusters, "users": users, "contexts": contexts,
        });
        Ok(serde_saphyr::to_string(&config)?)
    }
}

/// What a client reaches, as a service that something can be put before.
fn as_server(
    client: Client,
) -> impl Service<Request<Body>, Response = Response<ApiBody>, Error = BoxError, Future: Send + 'static>
+ Clone
+ Send
+ 'static {
    tower::service_fn(move |request| {
        let client = client.clone();
        async move {
            let answer = client.send(request).await?;
            Ok(answer.map(|body| body.map_err(Into::into).boxed_unsync()))
        }
    })
}
