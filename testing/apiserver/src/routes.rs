//! Routes to webhooks, kubelets and pods that override the addresses in the cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use http_body_util::{BodyExt, Full, Limited};
use tower::util::BoxCloneService;
use tower::{BoxError, Service, ServiceExt};

/// Longest answer read from a webhook.
const LIMIT: usize = 16 * 1024 * 1024;

pub(crate) type InProcess = BoxCloneService<Request<Full<Bytes>>, Response<Bytes>, BoxError>;

#[derive(Clone)]
pub(crate) enum Route {
    InProcess(InProcess),
    Address(String),
}

/// Where webhooks answer, by the host a call goes to: `<service>.<namespace>.svc` for a Service, the host of the URL
/// otherwise; with `:<port>` for one port only. Clones share one registry, so hosts can be added while servers run.
///
/// A Service that is not here is looked up in the server: its EndpointSlices, else its Endpoints. Any other host must be
/// an IP address or `localhost`.
#[derive(Clone, Default)]
pub struct Hooks(Arc<Mutex<BTreeMap<String, Route>>>);

impl Hooks {
    fn routes(&self) -> MutexGuard<'_, BTreeMap<String, Route>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls to this host go to a `tower::Service` in this process, without TLS.
    pub fn serve<S, B>(&self, host: &str, service: S)
    where
        S: Service<Request<Full<Bytes>>, Response = Response<B>> + Clone + Send + 'static,
        S::Future: Send,
        S::Error: Into<BoxError>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError>,
    {
        let service =
            service
                .map_err(Into::<BoxError>::into)
                .and_then(|response: Response<B>| async move {
                    let (parts, body) = response.into_parts();
                    let bytes = collect(body).await?;
                    Ok(Response::from_parts(parts, bytes))
                });
        self.routes()
            .insert(host.to_owned(), Route::InProcess(service.boxed_clone()));
    }

    /// Calls to this host go to this `ip:port`, by TLS with the host as server name.
    pub fn address(&self, host: &str, address: &str) {
        self.routes()
            .insert(host.to_owned(), Route::Address(address.to_owned()));
    }

    /// Forgets a host.
    pub fn remove(&self, host: &str) {
        self.routes().remove(host);
    }

    pub(crate) fn find(&self, host: &str, port: u16) -> Option<Route> {
        let routes = self.routes();
        let exact = routes.get(&format!("{host}:{port}"));
        exact.or_else(|| routes.get(host)).cloned()
    }
}

impl std::fmt::Debug for Hooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.routes().keys()).finish()
    }
}

/// The whole of an answer, up to a limit.
pub(crate) async fn collect<B>(body: B) -> Result<Bytes, BoxError>
where
    B: Body,
    B::Error: Into<BoxError>,
{
    Ok(Limited::new(body, LIMIT).collect().await?.to_bytes())
}
