//! Requests about one kind, in JSON. An error names the action, the object and the cluster.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::{Cause, ObjectRef};
use futures::future::BoxFuture;
use kube::core::{Request, request};
use serde_json::Value;

use super::Result;
use super::remembered::Place;
use super::scope::Scope;
use super::selection::Selection;
use super::source::{ClusterRef, Collection};
use crate::connection::{Connection, lock};
use crate::failure;
use crate::reconcile::ReconcileError;

mod migrate;
mod reads;
mod writes;

/// Timeout of a write, which may pass a webhook, and of a read on the process's own cluster.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Stands for the response about a kind that is not served: a 404 that need not be a Status, and so has no reason.
pub(super) const UNSERVED: &str = "404";

type Built = Result<http::Request<Vec<u8>>, request::Error>;

/// The objects of one kind in one place.
#[derive(Clone)]
pub struct Requests {
    pub(super) scope: Scope,
    pub(super) connection: Result<Arc<Connection>, Cause>,
    pub(super) cluster: Option<Arc<ClusterRef>>,
    pub(super) collection: Collection,
    /// The fields whose changes wake the reader. If there are none, all do.
    pub(super) wake_on: &'static [&'static str],
    /// The objects that lists are limited to.
    pub(super) selection: Option<Arc<Selection>>,
    /// For how long a response stands in for a cache.
    pub(super) max_age: Option<Duration>,
    /// The fields of a status that only report progress.
    pub(super) progress: &'static [&'static str],
}

impl Requests {
    fn request(&self) -> Request {
        Request::new(self.collection.path())
    }

    fn place(&self) -> Place {
        (self.cluster.clone(), self.collection.clone())
    }

    pub(super) fn reference(&self, name: &str) -> ObjectRef {
        ObjectRef {
            cluster: self.cluster.as_ref().map(|cluster| cluster.name.clone()),
            ..ObjectRef::new(&self.collection.kind, &self.collection.namespace, name)
        }
    }

    pub(super) fn failed(&self, doing: &str, name: &str, cause: Cause) -> ReconcileError {
        cause
            .during(format_args!(
                "{doing} {}",
                self.reference(name).to_string().trim()
            ))
            .into()
    }

    async fn send_for_value(
        &self,
        request: Built,
        expected: &[&str],
    ) -> Result<Option<Value>, Cause> {
        let parse = |json: String| serde_json::from_str(&json).map_err(|why| why.to_string());
        Ok(self.send(request, expected).await?.map(parse).transpose()?)
    }

    /// The response; None if the API server refuses for one of the `expected` reasons. A proxy's 404 has no such reason.
    fn send<'a>(
        &'a self,
        request: Built,
        expected: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<String>, Cause>> {
        Box::pin(async move {
            let sent = async {
                let connection = self.connection.as_ref()?;
                let request = request.map_err(|why| why.to_string())?;
                let remote = self
                    .cluster
                    .as_ref()
                    .map(|_| self.scope.shared.remote_read_timeout);
                let timeout = self
                    .scope
                    .read_timeout
                    .or(remote)
                    .filter(|_| request.method() == http::Method::GET);
                let response = Box::pin(connection.client.request_text(request));
                let limit = timeout.unwrap_or(TIMEOUT);
                let fails_fast = (self.cluster.as_ref().zip(self.scope.needed.as_deref()))
                    .is_some_and(|(cluster, needed)| cluster.name != needed);
                match connection.send(limit, fails_fast, response).await {
                    Ok(response) => Ok(Some(response)),
                    Err(kube::Error::Api(status))
                        if expected.contains(&status.reason.as_str())
                            || (status.code == 404 && expected.contains(&UNSERVED)) =>
                    {
                        Ok(None)
                    }
                    Err(error) => {
                        // Its watches only hang, so its other readers would learn of the loss much later.
                        if let Some(cluster) = self
                            .cluster
                            .as_ref()
                            .filter(|_| connection.take_newly_open())
                        {
                            lock(&self.scope.shared.caches).wake_cluster(cluster);
                        }
                        Err(failure::cause_of(&error))
                    }
                }
            };
            let result: Result<_, Cause> = sent.await;
            self.scope
                .update(|state| state.request_failed |= result.is_err());
            result
        })
    }
}
