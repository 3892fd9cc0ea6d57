//! The one request that an API server sends to the lab's kubelets: `/containerLogs/<namespace>/<pod>/<container>`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};

use anyhow::Context;
use bytes::Bytes;
use farshore_apiserver::Tls;
use http::{Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use jiff::{SignedDuration, Timestamp};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::Sim;
use crate::logs::Lines;
use crate::pod_network::Routing;

/// Lets the API server find the kubelet of a node.
pub async fn serve(sim: &Arc<Sim>, node: String) -> anyhow::Result<()> {
    let host = format!("{node}:10250");
    let kubelet = Kubelet {
        sim: Arc::downgrade(sim),
        node,
    };
    match sim.network.routing() {
        Routing::InProcess(hooks) => {
            hooks.serve(&host, tower::service_fn(move |r| kubelet.clone().answer(r)))
        }
        Routing::Proxied(proxy) => {
            let listener = TcpListener::bind("127.0.0.1:0")
                .await
                .context("opening a loopback port")?;
            proxy.places().insert(host, listener.local_addr()?);
            let (tls, _) = Tls::self_signed(&[&kubelet.node])?;
            let listening = kubelet.listen(listener, acceptor(tls)?);
            tokio::spawn(sim.shutdown.clone().run_until_cancelled_owned(listening));
        }
    }
    Ok(())
}

pub(super) fn acceptor(tls: Tls) -> anyhow::Result<TlsAcceptor> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(tls.cert, tls.key)?;
    Ok(Arc::new(config).into())
}

#[derive(Clone)]
struct Kubelet {
    /// Weak, as the API server holds this and the simulators hold the API server.
    sim: Weak<Sim>,
    node: String,
}

impl Kubelet {
    async fn listen(self, listener: TcpListener, tls: TlsAcceptor) {
        while let Ok((stream, _)) = listener.accept().await {
            let (kubelet, handshake) = (self.clone(), tls.accept(stream));
            tokio::spawn(async move {
                let stream = TokioIo::new(handshake.await.ok()?);
                let service = hyper::service::service_fn(move |r| kubelet.clone().answer(r));
                // A real API server outlives its lab, and must not ask the next one's questions here.
                let mut http = hyper::server::conn::http1::Builder::new();
                http.keep_alive(false)
                    .serve_connection(stream, service)
                    .await
                    .ok()
            });
        }
    }

    async fn answer<B>(self, request: Request<B>) -> Result<Response<Full<Bytes>>, Infallible> {
        let (status, body) = self.log(request.uri());
        let mut response = Response::new(Full::new(body));
        *response.status_mut() = status;
        Ok(response)
    }

    fn log(&self, uri: &Uri) -> (StatusCode, Bytes) {
        let Some(sim) = self.sim.upgrade().filter(|sim| sim.is_up(&self.node)) else {
            let why = format!("node {} is unreachable", self.node);
            return (StatusCode::INTERNAL_SERVER_ERROR, why.into());
        };
        let ["", "containerLogs", namespace, pod, container] =
            Vec::from_iter(uri.path().split('/'))[..]
        else {
            return (
                StatusCode::NOT_FOUND,
                "the lab's kubelets serve logs only".into(),
            );
        };
        let query = options(uri.query().unwrap_or_default());
        let previous = query.get("previous").is_some_and(|p| p == "true");
        let log = sim.processes.log(&sim.cluster, namespace, pod);
        let lines = log.and_then(|log| log.read(previous));
        if previous && lines.is_none() {
            let why =
                format!("previous terminated container {container:?} in pod {pod:?} not found");
            return (StatusCode::BAD_REQUEST, why.into());
        }
        let lines = lines.or_else(|| sim.apps.as_ref()?.log_of(namespace, pod));
        match select(lines.unwrap_or_default(), &query, sim.clock.now()) {
            Ok(text) => (StatusCode::OK, text),
            Err(error) => (StatusCode::BAD_REQUEST, error.to_string().into()),
        }
    }
}

fn options(query: &str) -> BTreeMap<String, String> {
    form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .collect()
}

/// What the options of a request leave of a log.
fn select(
    mut lines: Lines,
    query: &BTreeMap<String, String>,
    now: Timestamp,
) -> anyhow::Result<Bytes> {
    if let Some(tail) = query.get("tailLines") {
        lines.drain(..lines.len().saturating_sub(tail.parse()?));
    }
    let since = match (query.get("sinceTime"), query.get("sinceSeconds")) {
        (Some(time), _) => time.parse()?,
        (_, Some(seconds)) => now.checked_sub(SignedDuration::from_secs(seconds.parse()?))?,
        _ => Timestamp::MIN,
    };
    let stamped = query.get("timestamps").is_some_and(|t| t == "true");
    let lines = lines.iter().filter(|(at, _)| *at >= since);
    let mut text = Bytes::from(String::from_iter(lines.map(|(at, line)| match stamped {
        true => format!("{at:.9} {line}\n"),
        false => format!("{line}\n"),
    })));
    if let Some(limit) = query.get("limitBytes") {
        text.truncate(limit.parse()?);
    }
    Ok(text)
}
