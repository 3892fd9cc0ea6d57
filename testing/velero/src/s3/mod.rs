//! An S3 server in memory: a `tower` service inside the process, or plain HTTP on a port.

mod buckets;
mod error;
mod signature;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, request::Parts};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower::BoxError;

use crate::{Now, Tree, lock, repository};

use buckets::{Buckets, Stored};
use error::Error;

/// The body of an answer.
pub type S3Body = Full<Bytes>;

/// The server. Clones share it. Every user may do everything; a request without a signature is refused.
///
/// The age of a signature is judged by the clock that the server was given.
#[derive(Clone)]
pub struct S3 {
    now: Now,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    down: bool,
    read_only: bool,
    /// Secret keys by access key.
    users: BTreeMap<String, String>,
    buckets: Buckets,
    /// The buckets with a default retention of Object Lock.
    locked: BTreeSet<String>,
}

impl S3 {
    /// A server without users or buckets.
    pub fn new(now: Now) -> Self {
        Self {
            now,
            state: Arc::default(),
        }
    }

    /// Adds a user, or changes its secret key.
    pub fn add_user(&self, access_key: &str, secret_key: &str) {
        lock(&self.state)
            .users
            .insert(access_key.into(), secret_key.into());
    }

    /// Creates a bucket, unless it exists.
    pub fn create_bucket(&self, name: &str) {
        lock(&self.state).buckets.entry(name.into()).or_default();
    }

    /// Creates a bucket that refuses an upload without a checksum, as one with a default retention of Object Lock does.
    pub fn lock_bucket(&self, name: &str) {
        self.create_bucket(name);
        lock(&self.state).locked.insert(name.into());
    }

    /// While the server is down, requests fail without an answer.
    pub fn set_down(&self, down: bool) {
        lock(&self.state).down = down;
    }

    /// While the server is read-only, it denies every change.
    pub fn set_read_only(&self, read_only: bool) {
        lock(&self.state).read_only = read_only;
    }

    /// The keys that begin with a prefix, in order.
    pub fn keys(&self, bucket: &str, prefix: &str) -> Vec<String> {
        let state = lock(&self.state);
        let keys = state
            .buckets
            .get(bucket)
            .into_iter()
            .flat_map(BTreeMap::keys);
        keys.filter(|key| key.starts_with(prefix))
            .cloned()
            .collect()
    }

    /// The bytes of an object.
    pub fn object(&self, bucket: &str, key: &str) -> Option<Bytes> {
        Some(
            lock(&self.state)
                .buckets
                .get(bucket)?
                .get(key)?
                .bytes
                .clone(),
        )
    }

    /// Writes an object without a request, and creates its bucket if need be.
    pub fn put(&self, bucket: &str, key: &str, bytes: impl Into<Bytes>) {
        let stored = Stored {
            bytes: bytes.into(),
            modified: (self.now)(),
        };
        lock(&self.state)
            .buckets
            .entry(bucket.into())
            .or_default()
            .insert(key.into(), stored);
    }

    /// Removes an object without a request.
    pub fn remove(&self, bucket: &str, key: &str) {
        if let Some(objects) = lock(&self.state).buckets.get_mut(bucket) {
            objects.remove(key);
        }
    }

    /// The files of the snapshot that a PodVolumeBackup names, until its backup is deleted.
    pub fn snapshot(&self, id: &str) -> Option<Tree> {
        let (state, suffix) = (lock(&self.state), format!("/{id}"));
        let (_, stored) = state
            .buckets
            .values()
            .flatten()
            .find(|(key, _)| key.ends_with(&suffix))?;
        repository::decode(stored.bytes.clone())
    }

    /// A client whose `send` reaches the server inside the process. Must be called in a runtime.
    pub fn client(&self) -> kube::Client {
        kube::Client::new(self.clone(), "default")
    }

    /// Answers plain HTTP until `shutdown`.
    pub fn serve(
        &self,
        listener: TcpListener,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let service = TowerToHyperService::new(self.clone());
        Box::pin(async move {
            while let Some(accepted) = shutdown.run_until_cancelled(listener.accept()).await {
                let Ok((stream, _)) = accepted else {
                    tokio::time::sleep(crate::api::RETRY).await;
                    continue;
                };
                let connection = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service.clone());
                tokio::spawn(shutdown.clone().run_until_cancelled_owned(connection));
            }
        })
    }

    fn answer(&self, mut head: Parts, body: Bytes) -> Result<Response<S3Body>, BoxError> {
        // An HTTP client would have added it on the way.
        if let Some(authority) = head.uri.authority() {
            head.headers
                .entry("host")
                .or_insert(authority.as_str().parse()?);
        }
        let now = (self.now)();
        let mut state = lock(&self.state);
        if state.down {
            return Err(std::io::Error::from(std::io::ErrorKind::ConnectionRefused).into());
        }
        let response = signature::check(&head, &body, &state.users, now).and_then(|()| {
            if state.read_only && !head.method.is_safe() {
                return Err(Error(403, "AccessDenied"));
            }
            let body = match head.headers.contains_key("x-amz-decoded-content-length") {
                true => signature::unchunk(&body)
                    .ok_or(Error(400, "IncompleteBody"))?
                    .into(),
                false => body,
            };
            let State {
                buckets, locked, ..
            } = &mut *state;
            buckets::answer(buckets, locked, &head, body, now)
        });
        let response = response.or_else(Error::response)?;
        Ok(response.map(|body| match head.method {
            http::Method::HEAD => Full::default(),
            _ => Full::new(body),
        }))
    }
}

impl<B> tower::Service<Request<B>> for S3
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<S3Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (server, (head, body)) = (self.clone(), request.into_parts());
        Box::pin(async move {
            let body = body.collect().await.map_err(Into::into)?.to_bytes();
            server.answer(head, body)
        })
    }
}
