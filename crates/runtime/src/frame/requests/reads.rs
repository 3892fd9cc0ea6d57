//! Reads, from a cache or live.

use std::sync::Arc;

use farshore_common::Cause;
use farshore_common::object::text;
use futures::future::BoxFuture;
use kube::api::{GetParams, ListParams};
use kube::core::request;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Requests, UNSERVED};
use crate::connection::lock;
use crate::frame::cache::{self, Cache};
use crate::frame::readers::Interest;
use crate::frame::source::Source;
use crate::frame::{Result, compare};

/// Objects in one response of an API server.
const PAGE: u32 = 100;
/// Pages of one list, so that a server that always returns a continue token cannot keep it going.
const MAX_PAGES: u32 = 10_000;

type Keep<'a> = dyn FnMut(Value) -> Result<()> + Send + 'a;
type KeepFound<'a> = dyn FnMut(Found) -> Result<()> + Send + 'a;

/// An object that was read. A cache has it as text, which is decoded in a third of the time that parsing it first takes.
pub(in crate::frame) enum Found {
    Text(Arc<str>),
    Parsed(Value),
}

impl Found {
    pub fn parsed(self) -> Value {
        match self {
            Self::Text(json) => cache::parse(&json),
            Self::Parsed(object) => object,
        }
    }

    /// If it cannot be decoded as text, it is returned parsed, for a better error.
    pub fn decode_text<T: DeserializeOwned>(self) -> Result<T, Value> {
        match &self {
            Self::Text(json) => serde_json::from_str(json).map_err(|_| self.parsed()),
            Self::Parsed(_) => Err(self.parsed()),
        }
    }
}

impl Requests {
    /// Registers the reader for the objects with this value, and returns their source if it may serve the read.
    fn source(&self, pointer: &str, value: &str) -> Option<Arc<Source>> {
        let reader = self.scope.pass.as_ref().filter(|_| self.scope.watched);
        let cached = self.scope.may_use_cache();
        let name = self.cluster.as_ref().map(|cluster| cluster.name.as_str());
        let watch = (self.scope.shared.watch)(name, &self.collection)
            .filter(|watch| reader.is_some() || (cached && watch.serves_reads))?;
        let mut caches = lock(&self.scope.shared.caches);
        let source = caches.open(Source {
            cluster: self.cluster.clone(),
            watch,
        });
        if let Some(pass) = reader {
            let interest = Interest {
                filter: (pointer.into(), self.wake_on),
                place: (self.collection.namespace.clone(), value.into()),
            };
            caches.readers.add(&pass.reader, &source, interest);
        }
        // While requests fail, cached and live reads must not contradict each other.
        let reachable = self
            .connection
            .as_ref()
            .is_ok_and(|connection| !connection.is_failing());
        (cached && reachable).then_some(source)
    }

    fn cached<T>(
        &self,
        pointer: &str,
        value: &str,
        read: impl FnOnce(&mut Cache) -> Option<T>,
    ) -> Option<T> {
        let source = self.source(pointer, value)?;
        let found = read(lock(&self.scope.shared.caches).cache(&source)?)?;
        self.scope.used_cache();
        Some(found)
    }

    /// Wakes the reader when an object with this value at this JSON pointer changes. Reads nothing.
    pub fn subscribe(&self, pointer: &str, value: &str) {
        self.source(pointer, value);
    }

    /// Subscribes to an object, and returns a number that changes whenever that wakes the reader. It is for watches of
    /// metadata, which serve no reads. None if no watch has the object.
    pub fn watched_version(&self, name: &str) -> Option<u64> {
        self.subscribe("/metadata/name", name);
        let key = (self.collection.namespace.clone(), name.to_owned());
        lock(&self.scope.shared.caches).version_of(self.cluster.as_deref(), &self.collection, &key)
    }

    /// An object from a response, as readers and caches get it.
    pub(in crate::frame) fn normalized(&self, mut object: Value) -> Value {
        compare::drop_managed_fields(&mut object, self.scope.shared.manager);
        if let Value::Object(fields) = &mut object {
            // Lists of built-in kinds leave these out.
            fields.insert("apiVersion".into(), json!(self.collection.api_version));
            fields.insert("kind".into(), json!(self.collection.kind));
        }
        object
    }

    pub(super) fn learn(&self, object: Value) -> Value {
        let object = self.normalized(object);
        // A replaced kubeconfig may have led to another server, with versions of its own.
        if self
            .connection
            .as_ref()
            .is_ok_and(|c| c.replaced.is_cancelled())
        {
            return object;
        }
        lock(&self.scope.shared.caches).learn(self.cluster.as_deref(), &self.collection, &object);
        object
    }

    pub(super) fn outdate(&self, name: &str, may_exist: bool) {
        lock(&self.scope.shared.caches).outdate(
            self.cluster.as_deref(),
            &self.collection,
            name,
            may_exist,
        );
    }

    pub(in crate::frame) async fn at(&self, path: &str) -> Result<Option<Value>, Cause> {
        let request = http::Request::get(path).body(Vec::new());
        self.send(request.map_err(request::Error::BuildRequest), &["NotFound"])
            .await
    }

    pub(in crate::frame) fn read<'a>(
        &'a self,
        name: &'a str,
        expected: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<Found>, Cause>> {
        Box::pin(async move {
            let key = (self.collection.namespace.clone(), name.to_owned());
            if let Some(found) = self.cached("/metadata/name", name, |cache| cache.get(&key)) {
                return Ok(found.map(Found::Text));
            }
            let found = self
                .send(self.request().get(name, &GetParams::default()), expected)
                .await?;
            if found.is_none() {
                self.outdate(name, false);
            }
            Ok(found.map(|object| Found::Parsed(self.learn(object))))
        })
    }

    /// The metadata alone, live: the content of a Secret is not transferred. A kind that is not served has no objects.
    pub(in crate::frame) async fn read_metadata(&self, name: &str) -> Result<Option<Value>, Cause> {
        let found = self
            .send(
                self.request().get_metadata(name, &GetParams::default()),
                &[UNSERVED],
            )
            .await?;
        Ok(found.map(|object| self.normalized(object)["metadata"].take()))
    }

    /// Shows each selected object to `keep`, so that a long list need not be held in memory.
    pub async fn each(&self, selector: &str, keep: &mut Keep<'_>) -> Result<()> {
        let mut keep = |found: Found| keep(found.parsed());
        let listed = self.visit(selector, &[], &mut keep).await;
        listed
            .map(drop)
            .map_err(|cause| self.failed("listing", "*", cause))
    }

    /// Returns false if the server refuses for one of the `expected` reasons.
    pub(in crate::frame) fn visit<'a>(
        &'a self,
        selector: &'a str,
        expected: &'a [&str],
        keep: &'a mut KeepFound<'_>,
    ) -> BoxFuture<'a, Result<bool, Cause>> {
        Box::pin(async move {
            let terms = cache::terms(selector);
            // The last equality, which by habit is the narrowest.
            let narrowest = terms
                .iter()
                .flatten()
                .rev()
                .find_map(|(pointer, value)| Some((pointer.as_str(), (*value)?)));
            let (pointer, value) = narrowest.unwrap_or_default();
            let read = |cache: &mut Cache| {
                cache.candidates(&self.collection.namespace, terms.as_ref()?, self.fields)
            };
            if let Some(candidates) = self.cached(pointer, value, read) {
                let terms = terms.unwrap_or_default();
                // The cache has applied one equality, by its index or its watch.
                let is_exact = matches!(terms[..], [] | [(_, Some(_))]);
                let selected = |json: Arc<str>| match is_exact {
                    true => Some(Found::Text(json)),
                    false => Some(cache::parse(&json))
                        .filter(|object| cache::selects(&terms, object))
                        .map(Found::Parsed),
                };
                candidates
                    .into_iter()
                    .filter_map(selected)
                    .try_for_each(keep)?;
                return Ok(true);
            }
            let params = ListParams::default().labels(selector);
            let listed = self
                .pages(params, false, expected, &mut |object| {
                    keep(Found::Parsed(self.learn(object)))
                })
                .await?;
            Ok(listed.is_some())
        })
    }

    /// Lists live and returns the resourceVersion. The timeout is for each page: a slow cluster with many objects is not
    /// an unreachable one.
    pub(in crate::frame) async fn pages(
        &self,
        params: ListParams,
        metadata_only: bool,
        expected: &[&str],
        keep: &mut Keep<'_>,
    ) -> Result<Option<String>, Cause> {
        let mut params = params.limit(PAGE);
        for _ in 0..MAX_PAGES {
            let request = match metadata_only {
                true => self.request().list_metadata(&params),
                false => self.request().list(&params),
            };
            let Some(mut page) = self.send(request, expected).await? else {
                return Ok(None);
            };
            for item in page
                .get_mut("items")
                .and_then(Value::as_array_mut)
                .into_iter()
                .flatten()
            {
                keep(item.take())?;
            }
            match text(&page["metadata"]["continue"]) {
                "" => return Ok(Some(text(&page["metadata"]["resourceVersion"]).into())),
                token => params.continue_token = Some(token.into()),
            }
        }
        Err(format!("the list has more than {MAX_PAGES} pages").into())
    }
}
