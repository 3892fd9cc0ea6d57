//! The server as its owner sees it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::auth::{Grant, User};
use crate::handlers::write::{Managed, at_once};
use crate::log::RequestLog;
use crate::options::Options;
use crate::service::ApiService;
use crate::state::Server;
use crate::store::EventKind;
use crate::tls::{self, Tls};
use crate::{builtin, gc, priority, rbac};

/// Namespaces that always exist.
const NAMESPACES: [&str; 4] = ["default", "kube-system", "kube-public", "kube-node-lease"];

/// An embedded Kubernetes API server. Clones are handles on the same server.
#[derive(Clone)]
pub struct ApiServer {
    pub(crate) server: Arc<Server>,
}

impl ApiServer {
    /// A server with the built-in kinds and the four standard namespaces. It spawns nothing: run
    /// [`Self::run_background`] for namespace deletion, garbage collection and default ServiceAccounts.
    pub fn new(options: Options) -> Self {
        let server = Arc::new(Server::new(options));
        let namespaces = server.namespaces();
        for name in NAMESPACES {
            let object =
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
            let mut writer = server.writer(&namespaces);
            let made = at_once(writer.create(object, "", Managed::Done));
            assert!(made.is_ok(), "an empty store takes the standard namespaces");
        }
        for object in rbac::default_objects() {
            let plural = format!(
                "{}s",
                object["kind"].as_str().unwrap_or_default().to_lowercase()
            );
            let resource = server.builtin("rbac.authorization.k8s.io", &plural);
            let mut writer = server.writer(&resource);
            let made = at_once(writer.create(object.clone(), "", Managed::Done));
            assert!(made.is_ok(), "an empty store takes the default roles");
        }
        let classes = server.builtin("scheduling.k8s.io", "priorityclasses");
        for object in priority::default_objects() {
            let mut writer = server.writer(&classes);
            let made = at_once(writer.create(object, "", Managed::Done));
            assert!(made.is_ok(), "an empty store takes the system's classes");
        }
        let services = server.builtin("", "services");
        let mut writer = server.writer(&services);
        let made = at_once(writer.create(builtin::service::own(), "default", Managed::Done));
        assert!(
            made.is_ok(),
            "an empty store takes the server's own Service"
        );
        Self { server }
    }

    /// A `tower::Service` that answers requests in-process, as `token` where a request brings no Authorization header.
    pub fn service(&self, token: Option<&str>) -> ApiService {
        ApiService::new(self.server.clone(), token.map(str::to_owned))
    }

    /// The token of the user `kubernetes-admin` in `system:masters`.
    pub fn admin_token(&self) -> String {
        self.server.admin.clone()
    }

    /// A new token for a user in these groups (and in `system:authenticated`). It does not expire.
    pub fn issue_token(&self, user: &str, groups: &[&str]) -> String {
        let token = self.server.ident.token();
        self.server.tokens.insert(
            token.clone(),
            Grant {
                user: User::new(user, groups),
                expires: None,
                account: None,
                bound: None,
                audiences: Vec::new(),
            },
        );
        token
    }

    /// The server's own controllers, until dropped: namespace deletion, owner garbage collection, CRD cleanup, default
    /// ServiceAccounts. Driven by the store's events.
    pub fn run_background(&self) -> BoxFuture<'static, ()> {
        Box::pin(gc::run(self.server.clone()))
    }

    /// Spawns [`Self::run_background`] until `shutdown`.
    pub fn spawn(&self, shutdown: CancellationToken) -> tokio::task::JoinHandle<()> {
        let work = self.run_background();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => {}
                () = work => {}
            }
        })
    }

    /// Serves TLS (HTTP/1.1 and HTTP/2) on a listener until `shutdown`, then closes the connections.
    pub fn serve_tls(
        &self,
        listener: tokio::net::TcpListener,
        tls: Tls,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(tls::serve(self.server.clone(), listener, tls, shutdown))
    }

    /// The log of all requests answered.
    pub fn request_log(&self) -> RequestLog {
        self.server.log.clone()
    }

    /// Takes the server down (requests fail as connection errors, open watches and connections break) or up again.
    /// What is stored stays.
    pub fn set_down(&self, down: bool) {
        self.server.fault.set_down(down);
    }

    /// Delays every answer by this much.
    pub fn set_latency(&self, latency: Duration) {
        self.server.fault.set_latency(latency);
    }

    /// Shortens the tokens that are requested from now on, as `--service-account-max-token-expiration` does.
    pub fn limit_tokens(&self, seconds: u32) {
        let limit = &self.server.token_limit;
        limit.store(seconds, std::sync::atomic::Ordering::Relaxed);
    }

    /// Forgets the watch history: every older resourceVersion is expired from here on (410).
    pub fn compact(&self) {
        self.server.store.compact();
    }

    /// Calls `observer` at every change, at the moment of its commit. It must not call this server.
    pub fn observe(&self, observer: impl Fn(&Commit<'_>) + Send + Sync + 'static) {
        self.server.store.observe(Box::new(move |event| {
            observer(&Commit {
                revision: event.revision,
                object: &event.object.value,
                previous: event.previous.as_ref().map(|p| &p.value),
                deleted: event.kind == EventKind::Deleted,
            });
        }));
    }

    /// The newest revision of the store.
    pub fn revision(&self) -> u64 {
        self.server.store.revision()
    }

    /// Name of the server.
    pub fn name(&self) -> &str {
        &self.server.name
    }
}

/// One committed change, as an observer sees it.
pub struct Commit<'a> {
    /// Revision of the change.
    pub revision: u64,
    /// The object after it; of a deletion, its last state.
    pub object: &'a Value,
    /// The object before it.
    pub previous: Option<&'a Value>,
    /// Whether the object is gone now.
    pub deleted: bool,
}

impl std::fmt::Debug for ApiServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiServer")
            .field("name", &self.server.name)
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}
