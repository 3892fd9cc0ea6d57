//! Requests about one kind, in JSON. An error says what was done to which object on which cluster.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::apply;
use crate::controller::During;
use futures::future::BoxFuture;
use kube::api::{
    DeleteParams, GetParams, ListParams, ObjectMeta, Patch, PatchParams, PostParams, Preconditions,
};
use kube::core::{Request, request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Result;
use super::connections::Connection;
use super::context::Frame;
use super::readers::{Interest, Source};
use crate::controller::ReconcileError;

/// Objects in one answer of an API server.
const PAGE: u32 = 100;
/// Stands for the answer about a kind that is not served: a 404 that need not be a Status, and so has no reason.
pub(super) const UNSERVED: &str = "404";

type Built = Result<http::Request<Vec<u8>>, request::Error>;

/// The objects of one kind in one place.
pub struct Requests {
    pub(super) cx: Frame,
    pub(super) connection: Result<Arc<Connection>, String>,
    pub(super) source: Source,
}

pub(super) fn decode<T: DeserializeOwned>(object: Value) -> Result<T> {
    let name = name_of(&object).to_owned();
    serde_json::from_value(object).map_err(|why| {
        ReconcileError::new(format!(
            "object {name} cannot be decoded ({why}); correct or delete it"
        ))
    })
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Who wrote which field is half of an object, and nothing that a decision asks for.
fn slim(mut object: Value) -> Value {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.remove("managedFields");
    }
    object
}

impl Requests {
    fn manager(&self) -> &'static str {
        self.cx.shared.engine.manager
    }

    fn request(&self) -> Request {
        Request::new(self.source.collection.path())
    }

    /// `Backup velero/b (cluster east)`.
    pub(super) fn describe(&self, name: &str) -> String {
        let of = &self.source.collection;
        let namespace = of.namespace().map(|n| format!("{n}/")).unwrap_or_default();
        let cluster = self
            .source
            .cluster
            .as_ref()
            .map(|c| format!(" (cluster {c})"));
        format!(
            "{} {namespace}{name}{}",
            of.kind,
            cluster.unwrap_or_default()
        )
        .trim()
        .into()
    }

    fn failed(&self, doing: &str, name: &str, error: ReconcileError) -> ReconcileError {
        self.cx.missed.store(true, Ordering::Relaxed);
        error.during(format_args!("{doing} {}", self.describe(name)))
    }

    /// The answer; None if the API server refuses for one of the `expected` reasons. A proxy's 404 has no such reason.
    fn send<'a>(
        &'a self,
        doing: &'a str,
        name: &'a str,
        request: Built,
        expected: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<Value>>> {
        Box::pin(async move {
            let failed = |error| self.failed(doing, name, error);
            let connection = self
                .connection
                .as_ref()
                .map_err(|why| failed(ReconcileError::new(why.as_str())))?;
            let request = request.map_err(|why| failed(ReconcileError::new(why.to_string())))?;
            match connection
                .ask(Box::pin(connection.client.request::<Value>(request)))
                .await
            {
                Ok(answer) => Ok(Some(slim(answer))),
                Err(kube::Error::Api(status))
                    if expected.contains(&status.reason.as_str())
                        || (status.code == 404 && expected.contains(&UNSERVED)) =>
                {
                    Ok(None)
                }
                Err(error) => Err(failed(error.into())),
            }
        })
    }

    pub(super) async fn at(&self, path: &str) -> Result<Option<Value>> {
        let request = http::Request::get(path)
            .body(Vec::new())
            .map_err(request::Error::BuildRequest);
        self.send("reading", path, request, &["NotFound"]).await
    }

    pub(super) fn read<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Value>>> {
        self.cx.depend(&self.source, Interest::Name(name.into()));
        self.send(
            "reading",
            name,
            self.request().get(name, &GetParams::default()),
            &["NotFound"],
        )
    }

    /// Shows each selected object to `keep`, a page at a time.
    pub fn each<'a>(
        &'a self,
        selector: &'a str,
        keep: &'a mut (dyn FnMut(Value) -> Result<()> + Send),
    ) -> BoxFuture<'a, Result<()>> {
        self.pages(selector, &[], keep)
    }

    pub(super) fn pages<'a>(
        &'a self,
        selector: &'a str,
        expected: &'a [&str],
        keep: &'a mut (dyn FnMut(Value) -> Result<()> + Send),
    ) -> BoxFuture<'a, Result<()>> {
        self.cx.depend(&self.source, Interest::selected(selector));
        Box::pin(async move {
            let mut params = ListParams::default().labels(selector).limit(PAGE);
            loop {
                let page = self
                    .send("listing", "*", self.request().list(&params), expected)
                    .await?;
                let mut page = page.unwrap_or_default();
                for item in page["items"].as_array_mut().into_iter().flatten() {
                    // Lists of built-in kinds leave these out.
                    item["apiVersion"] = json!(self.source.collection.api_version);
                    item["kind"] = json!(self.source.collection.kind);
                    keep(slim(item.take()))?;
                }
                match page["metadata"]["continue"].as_str() {
                    None | Some("") => return Ok(()),
                    token => params.continue_token = token.map(Into::into),
                }
            }
        })
    }

    /// Creates an object. False if one of its name exists.
    pub fn create<'a>(&'a self, object: &impl Serialize) -> BoxFuture<'a, Result<bool>> {
        self.create_json(json!(object))
    }

    fn create_json(&self, object: Value) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            // Else a misspelled hook would be dropped, and the backup taken without it.
            let url = format!(
                "{}?fieldManager={}&fieldValidation=Strict",
                self.source.collection.path(),
                self.manager()
            );
            let request =
                http::Request::post(url).header(http::header::CONTENT_TYPE, "application/json");
            let request = request
                .body(object.to_string().into_bytes())
                .map_err(request::Error::BuildRequest);
            let created = self.send("creating", name_of(&object), request, &["AlreadyExists"]);
            Ok(created.await?.is_some())
        })
    }

    fn merging(&self, name: &str, patch: &Value) -> Built {
        self.request().patch(
            name,
            &PatchParams::apply(self.manager()),
            &Patch::Merge(patch),
        )
    }

    /// Sends a JSON merge patch. With `metadata.resourceVersion` in it, a conflict if somebody wrote since.
    pub async fn merge(&self, name: &str, patch: &Value) -> Result<()> {
        self.send("changing", name, self.merging(name, patch), &[])
            .await
            .map(drop)
    }

    /// Sends a JSON merge patch to the status.
    pub async fn merge_status(&self, name: &str, patch: &Value) -> Result<()> {
        let params = PatchParams::apply(self.manager());
        let request =
            self.request()
                .patch_subresource("status", name, &params, &Patch::Merge(patch));
        self.send("changing the status of", name, request, &[])
            .await
            .map(drop)
    }

    /// Applies a manifest, unless the object already is so.
    pub async fn ensure(&self, manifest: &Value) -> Result<()> {
        let failed = |error| self.failed("applying", name_of(manifest), error);
        let connection = self
            .connection
            .as_ref()
            .map_err(|why| failed(ReconcileError::new(why.as_str())))?;
        let of = &self.source.collection;
        let api = of.api(connection.client.clone(), &of.resource());
        let applied = connection
            .ask(apply::ensure_value(&api, self.manager(), manifest))
            .await;
        applied.map(drop).map_err(|error| failed(error.into()))
    }

    /// Deletes an object if it is there.
    pub async fn delete(&self, name: &str) -> Result<()> {
        let request = self.request().delete(name, &DeleteParams::background());
        self.send("deleting", name, request, &["NotFound"])
            .await
            .map(drop)
    }

    /// Deletes an object if it is there and still has this UID.
    pub async fn delete_uid(&self, name: &str, uid: &str) -> Result<()> {
        self.delete_within(name, uid, None).await
    }

    /// As [`Self::delete_uid`], with a grace period in seconds in place of the object's own.
    pub async fn delete_within(&self, name: &str, uid: &str, grace: Option<u32>) -> Result<()> {
        let same = Preconditions {
            uid: Some(uid.into()),
            resource_version: None,
        };
        let mut params = DeleteParams::background().preconditions(same);
        params.grace_period_seconds = grace;
        let request = self.request().delete(name, &params);
        self.send("deleting", name, request, &["NotFound", "Conflict"])
            .await
            .map(drop)
    }

    /// Returns the metadata after the write.
    pub(super) async fn replace_status(&self, name: &str, object: Value) -> Result<ObjectMeta> {
        let request = self.request().replace_subresource(
            "status",
            name,
            &PostParams {
                field_manager: Some(self.manager().into()),
                ..PostParams::default()
            },
            object.to_string().into_bytes(),
        );
        let written = self
            .send("writing the status of", name, request, &[])
            .await?;
        decode(written.unwrap_or_default()["metadata"].take()).during(self.describe(name))
    }

    /// Adds or removes a finalizer, and puts the new metadata into `of`. None is added to what is being deleted.
    pub async fn set_finalizer(
        &self,
        of: &mut ObjectMeta,
        finalizer: &str,
        wanted: bool,
    ) -> Result<()> {
        let mut all = of.finalizers.clone().unwrap_or_default();
        if all.iter().any(|f| f == finalizer) == wanted
            || (wanted && of.deletion_timestamp.is_some())
        {
            return Ok(());
        }
        all.retain(|f| f != finalizer);
        all.extend(wanted.then(|| finalizer.into()));
        let name = of.name.clone().unwrap_or_default();
        let patch =
            json!({"metadata": {"finalizers": all, "resourceVersion": of.resource_version}});
        let expected: &[&str] = if wanted { &[] } else { &["NotFound"] };
        if let Some(mut written) = self
            .send(
                "changing the finalizers of",
                &name,
                self.merging(&name, &patch),
                expected,
            )
            .await?
        {
            *of = decode(written["metadata"].take())?;
        }
        Ok(())
    }
}
