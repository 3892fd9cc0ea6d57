//! An S3 server in memory: a `tower` service inside the process, or plain HTTP on a port.

mod buckets;
mod signature;

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, request::Parts};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use s3s::service::{S3Service, S3ServiceBuilder};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower::BoxError;

use crate::{Now, Tree, lock, repository};

use buckets::{Buckets, Stored};

/// The body of an answer.
pub type S3Body = Full<Bytes>;

/// The server. Clones share it. Every user may do everything; a request without a signature is refused.
///
/// `s3s` judges the age of a signature by the machine's clock. Presigned URLs are therefore checked here, against the
/// clock that the server was given; signatures in headers, which command-line tools send, are left to `s3s`.
#[derive(Clone)]
pub struct S3 {
    buckets: Buckets,
    checking: S3Service,
    trusting: S3Service,
}

impl S3 {
    /// A server without users or buckets.
    pub fn new(now: Now) -> Self {
        let buckets = Buckets {
            now,
            state: Arc::new(Mutex::default()),
        };
        let mut checking = S3ServiceBuilder::new(buckets.clone());
        checking.set_auth(buckets.clone());
        Self {
            checking: checking.build(),
            trusting: S3ServiceBuilder::new(buckets.clone()).build(),
            buckets,
        }
    }

    /// Adds a user, or changes its secret key.
    pub fn add_user(&self, access_key: &str, secret_key: &str) {
        lock(&self.buckets.state)
            .users
            .insert(access_key.into(), secret_key.into());
    }

    /// Creates a bucket, unless it exists.
    pub fn create_bucket(&self, name: &str) {
        lock(&self.buckets.state)
            .buckets
            .entry(name.into())
            .or_default();
    }

    /// While the server is down, requests fail without an answer.
    pub fn set_down(&self, down: bool) {
        lock(&self.buckets.state).down = down;
    }

    /// The keys that begin with a prefix, in order.
    pub fn keys(&self, bucket: &str, prefix: &str) -> Vec<String> {
        self.buckets
            .with(bucket, |objects| {
                objects
                    .keys()
                    .filter(|key| key.starts_with(prefix))
                    .cloned()
                    .collect()
            })
            .unwrap_or_default()
    }

    /// The bytes of an object.
    pub fn object(&self, bucket: &str, key: &str) -> Option<Bytes> {
        Some(self.buckets.find(bucket, key).ok()?.bytes)
    }

    /// Writes an object without a request, and creates its bucket if need be.
    pub fn put(&self, bucket: &str, key: &str, bytes: impl Into<Bytes>) {
        let stored = Stored {
            bytes: bytes.into(),
            modified: (self.buckets.now)(),
        };
        lock(&self.buckets.state)
            .buckets
            .entry(bucket.into())
            .or_default()
            .insert(key.into(), stored);
    }

    /// Removes an object without a request.
    pub fn remove(&self, bucket: &str, key: &str) {
        if let Some(objects) = lock(&self.buckets.state).buckets.get_mut(bucket) {
            objects.remove(key);
        }
    }

    /// The files of the snapshot that a PodVolumeBackup names, until its backup is deleted.
    pub fn snapshot(&self, id: &str) -> Option<Tree> {
        let (state, suffix) = (lock(&self.buckets.state), format!("/{id}"));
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

    fn answer(
        self,
        mut head: Parts,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Response<S3Body>, BoxError>> {
        Box::pin(async move {
            if lock(&self.buckets.state).down {
                return Err(std::io::Error::from(std::io::ErrorKind::ConnectionRefused).into());
            }
            // What an HTTP client would have added on the way.
            if let Some(authority) = head.uri.authority() {
                head.headers
                    .entry("host")
                    .or_insert(authority.as_str().parse()?);
            }
            head.headers
                .entry("content-length")
                .or_insert(body.len().into());
            let mut service = &self.checking;
            if head
                .uri
                .query()
                .is_some_and(|query| query.contains("X-Amz-Signature="))
            {
                let state = lock(&self.buckets.state);
                if let Err(code) = signature::check(&head, &state.users, (self.buckets.now)()) {
                    let error = format!(
                        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>{code}</Code></Error>"
                    );
                    let body = if head.method == http::Method::HEAD {
                        String::new()
                    } else {
                        error
                    };
                    return Ok(Response::builder().status(403).body(body.into())?);
                }
                let host = head
                    .headers
                    .get("host")
                    .and_then(|host| host.to_str().ok())
                    .unwrap_or_default();
                let hosted = state
                    .buckets
                    .keys()
                    .find(|bucket| host.starts_with(&format!("{bucket}.")));
                let query: Vec<_> = head
                    .uri
                    .query()
                    .unwrap_or_default()
                    .split('&')
                    .filter(|pair| !pair.starts_with("X-Amz-"))
                    .collect();
                head.uri = format!(
                    "{}{}?{}",
                    hosted
                        .map(|bucket| format!("/{bucket}"))
                        .unwrap_or_default(),
                    head.uri.path(),
                    query.join("&")
                )
                .parse()?;
                service = &self.trusting;
            }
            let response = service.call(Request::from_parts(head, body.into())).await;
            let (head, body) = response.map_err(|error| format!("{error:?}"))?.into_parts();
            Ok(Response::from_parts(
                head,
                Full::new(body.collect().await?.to_bytes()),
            ))
        })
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
            server.answer(head, body).await
        })
    }
}
