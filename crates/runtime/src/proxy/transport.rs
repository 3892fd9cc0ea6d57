//! Requests, direct or through a proxy: CONNECT for https servers, absolute URLs for http servers, or SOCKS5 for both.

use std::io;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures::FutureExt;
use http::header::{HOST, HeaderValue, PROXY_AUTHORIZATION};
use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper::rt::{Read, Write};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::rt::TokioExecutor;
use kube::Config;
use kube::client::{Body, ConfigExt};
use percent_encoding::percent_decode_str;
use tower::util::{BoxCloneService, BoxService};
use tower::{BoxError, Service, ServiceBuilder, ServiceExt, service_fn};

use super::port;
use crate::tls;

/// Size of a connection's read buffer, and so of a response's headers. By default each connection that has carried a
/// list keeps 400 KiB.
const BUFFER_LIMIT: usize = 32 << 10;
/// Idle connections to one server, as in client-go. Each takes 70 KiB, and by default all of the largest burst stay.
const IDLE_CONNECTIONS: usize = 25;

type Requests = BoxService<Request<Body>, Response<Incoming>, BoxError>;
type Transport = BoxCloneService<Request<Body>, Response<Incoming>, BoxError>;

/// No connection could be made through a proxy.
#[derive(Debug, thiserror::Error)]
#[error("proxy {address}")]
pub(crate) struct ProxyError {
    /// Host and port, without the credential.
    address: String,
    source: BoxError,
}

#[derive(Clone)]
struct Proxy {
    /// Where its connection goes, without the credential.
    url: Uri,
    is_socks: bool,
    /// User and password.
    login: Option<(String, String)>,
    timeout: Duration,
}

impl Proxy {
    fn new(url: &Uri, timeout: Duration) -> Result<Self, http::Error> {
        let is_tls = url.scheme_str() == Some("https");
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let userinfo = url.authority().and_then(|a| a.as_str().rsplit_once('@'));
        Ok(Self {
            url: origin(if is_tls { "https" } else { "http" }, url)?,
            is_socks: !is_tls && url.scheme_str() != Some("http"),
            login: userinfo.map(|(userinfo, _)| {
                let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
                (decoded(user), decoded(password))
            }),
            timeout,
        })
    }

    fn authorization(&self) -> Option<HeaderValue> {
        let (user, password) = self.login.as_ref()?;
        let encoded = BASE64_STANDARD.encode(format!("{user}:{password}"));
        let mut value = HeaderValue::try_from(format!("Basic {encoded}")).ok()?;
        value.set_sensitive(true);
        Some(value)
    }

    /// A connection to the proxy; with `server`, a tunnel through it.
    async fn connect<C>(self, connector: C, server: Option<Uri>) -> Result<C::Response, ProxyError>
    where
        C: Service<Uri, Error = BoxError>,
        C::Response: Read + Write + Unpin + Send + 'static,
    {
        let connecting = async {
            let stream = connector.oneshot(self.url.clone()).await?;
            let Some(server) = server else {
                return Ok(stream);
            };
            // Connected beforehand, because SOCKS errors do not keep their cause.
            let mut stream = Some(stream);
            let connected = service_fn(move |_: Uri| {
                std::future::ready(
                    stream
                        .take()
                        .ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)),
                )
            });
            let server = origin("http", &server)?;
            if self.is_socks {
                let mut socks = SocksV5::new(self.url.clone(), connected);
                if let Some((user, password)) = self.login.clone() {
                    socks = socks.with_auth(user, password);
                }
                let tunnel = socks.call(server);
                return Ok::<_, BoxError>(tunnel.await?);
            }
            let mut http = Tunnel::new(self.url.clone(), connected);
            if let Some(authorization) = self.authorization() {
                http = http.with_auth(authorization);
            }
            let tunnel = http.call(server);
            Ok(tunnel.await?)
        };
        let connected = tokio::time::timeout(self.timeout, connecting).await;
        let connected = connected.unwrap_or_else(|_| Err("timed out".into()));
        connected.map_err(|source| ProxyError {
            address: self
                .url
                .authority()
                .map(ToString::to_string)
                .unwrap_or_default(),
            source,
        })
    }
}

/// Host and port of `url`, under this scheme.
fn origin(scheme: &str, url: &Uri) -> Result<Uri, http::Error> {
    let host = url.host().unwrap_or_default();
    Ok(format!("{scheme}://{host}:{}", port(url)).parse()?)
}

/// The requests of a client with this configuration, sent through the proxy at `url`.
pub(crate) fn service(
    config: &Config,
    url: &Uri,
    connect_timeout: Duration,
) -> kube::Result<Requests> {
    // kube installs it only in its own builder. An error means that it is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let proxy = Proxy::new(url, connect_timeout).map_err(kube::Error::HttpError)?;
    // As for kubectl, an https proxy is verified with the cluster's CAs. It gets none of the cluster's credentials.
    let mut of_proxy = Config::new(proxy.url.clone());
    of_proxy.root_cert.clone_from(&config.root_cert);
    of_proxy.accept_invalid_certs = config.accept_invalid_certs;
    let connector = of_proxy.rustls_https_connector()?;
    let transport = if proxy.is_socks || config.cluster_url.scheme_str() == Some("https") {
        let tunnels = service_fn(move |server| {
            proxy
                .clone()
                .connect(connector.clone(), Some(server))
                .boxed()
        });
        pooled(tls::connector(config, tunnels)?)
    } else {
        // Proxies commonly allow CONNECT to port 443 only.
        BoxCloneService::new(service_fn(move |request| {
            let connecting = proxy.clone().connect(connector.clone(), None).boxed();
            let authorization = proxy.authorization();
            async move { forward(connecting.await?, authorization, request).await }.boxed()
        }))
    };
    configured(config, transport)
}

/// The same without a proxy. kube's own client has no [`BUFFER_LIMIT`], and rejects some servers: see [`tls`].
pub(crate) fn direct(config: &Config, connect_timeout: Duration) -> kube::Result<Requests> {
    let mut connections = HttpConnector::new();
    connections.enforce_http(false);
    connections.set_nodelay(true);
    // The timeout includes the TLS handshake.
    let mut connector = TimeoutConnector::new(tls::connector(config, connections)?);
    connector.set_connect_timeout(Some(connect_timeout));
    configured(config, pooled(connector))
}

fn configured(config: &Config, transport: Transport) -> kube::Result<Requests> {
    Ok(ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .service(transport)
        .boxed())
}

fn pooled<C>(connector: C) -> Transport
where
    C: Service<Uri, Error = BoxError> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Unpin + Send + 'static,
    C::Future: Unpin + Send,
{
    let client: Client<C, Body> = Client::builder(TokioExecutor::new())
        .http1_max_buf_size(BUFFER_LIMIT)
        .pool_max_idle_per_host(IDLE_CONNECTIONS)
        .build(connector);
    BoxCloneService::new(client.map_err(BoxError::from))
}

/// Sends one request with its absolute URL over a connection to the proxy.
async fn forward(
    stream: impl Read + Write + Unpin + Send + 'static,
    authorization: Option<HeaderValue>,
    mut request: Request<Body>,
) -> Result<Response<Incoming>, BoxError> {
    let authority = request.uri().authority().map_or("", |a| a.as_str());
    let host = HeaderValue::from_str(authority.rsplit('@').next().unwrap_or_default())?;
    request.headers_mut().entry(HOST).or_insert(host);
    if let Some(authorization) = authorization {
        request
            .headers_mut()
            .insert(PROXY_AUTHORIZATION, authorization);
    }
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}
