//! Reads of one kind, decoded.

use std::marker::PhantomData;
use std::ops::Deref;

use farshore_common::{Cause, CauseKind, Seen};
use kube::api::ObjectMeta;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Result;
use super::requests::{Found, Requests, UNSERVED, decode};

/// The objects of one kind in one place, read as `T`. The writes are those of [`Requests`].
pub struct Objects<T>(Requests, PhantomData<fn() -> T>);

impl<T> From<Requests> for Objects<T> {
    fn from(requests: Requests) -> Self {
        Self(requests, PhantomData)
    }
}

impl<T> Deref for Objects<T> {
    type Target = Requests;

    fn deref(&self) -> &Requests {
        &self.0
    }
}

impl<T> Objects<T> {
    /// What is read wakes the reader only when it is created, deleted, or changes at one of these JSON pointers.
    #[must_use]
    pub fn wake_on(mut self, fields: &'static [&'static str]) -> Self {
        self.0.wake_on = fields;
        self
    }

    /// For lists that need only names, namespaces and the fields at these JSON pointers, which must include the labels that
    /// they select by. A cache keeps that part of each object, so a long list costs a fraction.
    pub fn fields(mut self, fields: &'static [&'static str]) -> Objects<Value> {
        self.0.fields = fields;
        self.0.into()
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
        let found = self.0.read_metadata(name).await;
        self.seen(
            "reading",
            name,
            found.and_then(|found| found.map(decode).transpose()),
        )
    }
}

impl<T: DeserializeOwned + Send> Objects<T> {
    async fn one(&self, name: &str, expected: &[&str]) -> Result<Option<T>, Cause> {
        let found = self.0.read(name, expected).await?;
        found
            .map(|found| found.decode_text().or_else(decode))
            .transpose()
    }

    async fn some<U: Send>(
        &self,
        selector: &str,
        expected: &[&str],
        mut keep: impl FnMut(T) -> Option<U> + Send,
    ) -> Result<Option<Vec<U>>, Cause> {
        let mut all = Vec::new();
        let mut visit = |found: Found| {
            let object = match found.decode_text() {
                Ok(object) => {
                    all.extend(keep(object));
                    return Ok(());
                }
                Err(object) => object,
            };
            // One without a spec asks for nothing, and its own reconcile reports it. Any other may matter to the reader.
            let has_spec = object.get("spec").is_some();
            match decode(object) {
                Ok(object) => all.extend(keep(object)),
                Err(cause) if has_spec => return Err(cause.into()),
                Err(_) => {}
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
