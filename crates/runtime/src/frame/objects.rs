//! Reads of one kind, decoded.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{Cause, CauseKind, Seen};
use kube::api::ObjectMeta;

use super::Result;
use super::object::{Key, Object, Readable};
use super::raw::Outline;
use super::requests::{Requests, UNSERVED};
use super::scope::Evidence;
use super::selection::{Index, Selection};

/// The objects of one kind in one place, read as `T`. The writes are those of [`Requests`].
pub struct Objects<T>(Requests, fn(&Object) -> Result<T, Cause>);

impl<T: Readable> From<Requests> for Objects<T> {
    fn from(requests: Requests) -> Self {
        Self(requests, Object::owned)
    }
}

impl<T> Deref for Objects<T> {
    type Target = Requests;

    fn deref(&self) -> &Requests {
        &self.0
    }
}

impl<T: Readable> Objects<T> {
    /// Reads the cache's own objects, without copying them.
    pub fn shared(self) -> Objects<Arc<T>> {
        Objects(self.0, Object::shared)
    }

    /// Decodes an object for each read. That spares the cache's memory for a type that is read seldom.
    #[must_use]
    pub fn unkept(self) -> Self {
        Self(self.0, Object::unkept)
    }
}

impl<T> Objects<T> {
    /// What is read wakes the reader only when it is created, deleted, or changes at one of these JSON pointers.
    #[must_use]
    pub fn wake_on(mut self, fields: &'static [&'static str]) -> Self {
        self.0.wake_on = fields;
        self
    }

    /// Limits lists, and what wakes their reader, to the objects with one of these values in an index.
    #[must_use]
    pub fn by(self, index: Index, values: impl IntoIterator<Item = impl ToString>) -> Self {
        let namespace = self.0.collection.namespace.clone();
        let place = |value| (namespace.clone(), ToString::to_string(&value));
        self.by_each(index, values.into_iter().map(place))
    }

    /// As [`Self::by`], with a namespace before each value.
    #[must_use]
    pub fn by_each(mut self, index: Index, places: impl IntoIterator<Item = Key>) -> Self {
        let places = places.into_iter().collect();
        self.0.selection = Some(Arc::new(Selection::new(index, places)));
        self
    }

    /// For objects that no cache has: a response that is younger than this serves the reads that a cache would, unless the
    /// process has written the object since. Absence is read live, unless a watch would report the object with its label.
    #[must_use]
    pub fn max_age(mut self, age: Duration) -> Self {
        self.0.max_age = Some(age);
        self
    }

    /// A status that differs only in fields of these names is progress, which [`Requests::patch_status`] writes at a pace.
    #[must_use]
    pub fn progress(mut self, fields: &'static [&'static str]) -> Self {
        self.0.progress = fields;
        self
    }

    /// Names these reads for [`super::Frame::rests_on`].
    #[must_use]
    pub fn evidence(mut self, evidence: Evidence) -> Self {
        self.0.scope.name_reads(evidence);
        self
    }

    /// What is read does not wake the reader.
    #[must_use]
    pub fn unwatched(mut self) -> Self {
        self.0.scope.watched = false;
        self
    }

    /// A cause that concerns the whole cluster does not name the object, so that it is reported once.
    fn seen<U>(&self, doing: &str, name: &str, result: Result<Option<U>, Cause>) -> Seen<U> {
        match result {
            Ok(found) => found.map_or(Seen::Absent, Seen::Present),
            Err(cause) if cause.kind == CauseKind::Other => {
                Seen::Unknown(self.failed(doing, name, cause).0)
            }
            Err(cause) => Seen::Unknown(cause),
        }
    }

    /// The metadata of an object, live. A kind that is not served has no objects.
    pub async fn look_metadata(&self, name: &str) -> Seen<ObjectMeta> {
        self.seen("reading", name, self.0.read_metadata(name).await)
    }
}

impl<T: Send> Objects<T> {
    async fn one(&self, name: &str, expected: &[&str]) -> Result<Option<T>, Cause> {
        let found = self.0.read(name, expected).await?;
        found.map(|found| self.1(&found)).transpose()
    }

    async fn some<U: Send>(
        &self,
        selector: &str,
        expected: &[&str],
        mut keep: impl FnMut(T) -> Option<U> + Send,
    ) -> Result<Option<Vec<U>>, Cause> {
        let mut all = Vec::new();
        let mut visit = |object: Arc<Object>| {
            match self.1(&object) {
                Ok(decoded) => all.extend(keep(decoded)),
                // One without a spec asks for nothing, and its own reconcile reports it. Any other may matter to the reader.
                Err(_) if Outline::new(&object.json()).at("/spec").is_none() => {}
                Err(cause) => return Err(cause.into()),
            }
            Ok(())
        };
        let served = self.0.visit(selector, expected, &mut visit).await?;
        Ok(served.then_some(all))
    }

    /// One object; None if there is none.
    pub async fn get(&self, name: &str) -> Result<Option<T>> {
        self.one(name, &["NotFound"])
            .await
            .map_err(|cause| self.failed("reading", name, cause))
    }

    /// As [`Self::get`], of a kind that is optional: a server that does not serve it has none.
    pub async fn get_if_served(&self, name: &str) -> Result<Option<T>> {
        self.one(name, &[UNSERVED])
            .await
            .map_err(|cause| self.failed("reading", name, cause))
    }

    /// One object; an error names it if there is none.
    pub async fn require(&self, name: &str) -> Result<T> {
        let missing = || Cause::of(self.reference(name), "does not exist; create it").into();
        self.get(name).await?.ok_or_else(missing)
    }

    /// All that a label selector selects; "" selects all.
    pub async fn list(&self, selector: &str) -> Result<Vec<T>> {
        self.filter_map(selector, Some).await
    }

    /// What `keep` makes of each selected object.
    pub async fn filter_map<U: Send>(
        &self,
        selector: &str,
        keep: impl FnMut(T) -> Option<U> + Send,
    ) -> Result<Vec<U>> {
        let all = self.some(selector, &[], keep).await;
        Ok(all
            .map_err(|cause| self.failed("listing", "*", cause))?
            .unwrap_or_default())
    }

    /// As [`Self::list`], of a kind that is optional: a server that does not serve it has none.
    pub async fn list_if_served(&self, selector: &str) -> Result<Vec<T>> {
        self.filter_map_if_served(selector, Some).await
    }

    /// As [`Self::filter_map`], of a kind that is optional.
    pub async fn filter_map_if_served<U: Send>(
        &self,
        selector: &str,
        keep: impl FnMut(T) -> Option<U> + Send,
    ) -> Result<Vec<U>> {
        let all = self.some(selector, &[UNSERVED], keep).await;
        Ok(all
            .map_err(|cause| self.failed("listing", "*", cause))?
            .unwrap_or_default())
    }

    /// As [`Self::get`], with an error as Unknown.
    pub async fn look(&self, name: &str) -> Seen<T> {
        self.seen("reading", name, self.one(name, &["NotFound"]).await)
    }

    /// As [`Self::list`], with an error as Unknown. Never Absent.
    pub async fn look_all(&self, selector: &str) -> Seen<Vec<T>> {
        self.look_some(selector, Some).await
    }

    /// As [`Self::filter_map`], with an error as Unknown. Never Absent.
    pub async fn look_some<U: Send>(
        &self,
        selector: &str,
        keep: impl FnMut(T) -> Option<U> + Send,
    ) -> Seen<Vec<U>> {
        self.seen("listing", "*", self.some(selector, &[], keep).await)
    }

    /// As [`Self::look_all`], and Absent if the server does not serve the kind.
    pub async fn look_if_served(&self, selector: &str) -> Seen<Vec<T>> {
        self.seen("listing", "*", self.some(selector, &[UNSERVED], Some).await)
    }
}
