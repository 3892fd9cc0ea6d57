//! Writes. Each first confirms that the reconcile has not decided on cached reads.

use std::sync::Arc;

use farshore_common::merge_patch::difference;
use farshore_common::object::name as name_of;
use farshore_common::{Cause, migrate, same_but_for, status_change};
use futures::future::BoxFuture;
use kube::api::{
    DeleteParams, GetParams, ObjectMeta, Patch, PatchParams, PostParams, Preconditions,
};
use kube::core::request;
use serde::Serialize;
use serde_json::{Value, json};

use super::{Built, Requests};
use crate::connection::lock;
use crate::frame::object::Object;
use crate::frame::{Result, compare};

const DRY_RUN: &str = "&dryRun=All";
const STRICT: &str = "&fieldValidation=Strict";

fn value(written: Option<Arc<Object>>) -> Value {
    written.map(|object| object.value()).unwrap_or_default()
}

impl Requests {
    /// The object as written; None if the API server refuses for one of the `expected` reasons.
    fn write<'a>(
        &'a self,
        doing: &'a str,
        name: &'a str,
        request: Built,
        expected: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<Arc<Object>>>> {
        Box::pin(async move {
            self.scope.confirm().await;
            let built = request.as_ref().ok();
            let deletes = built.is_some_and(|request| request.method() == http::Method::DELETE);
            let of_status = built.is_some_and(|request| request.uri().path().ends_with("/status"));
            let written = match self.send(request, expected).await {
                Ok(Some(json)) if !deletes => self.learn(&json).map(Some),
                result => result.map(|_| None),
            };
            lock(&self.scope.shared.remembered).forget(&self.place(), name);
            match &written {
                Ok(Some(_)) if of_status => self.scope.wrote_status(),
                Ok(Some(_)) => {}
                _ => self.outdate(name, !deletes || written.is_err()),
            }
            written.map_err(|cause| self.failed(doing, name, cause))
        })
    }

    fn patching(&self, name: &str, subresource: &str, patch: &Patch<&Value>) -> Built {
        let mut params = PatchParams::apply(self.scope.manager);
        params.force = matches!(patch, Patch::Apply(_));
        self.patching_with(&params, name, subresource, patch)
    }

    fn patching_with(
        &self,
        params: &PatchParams,
        name: &str,
        subresource: &str,
        patch: &Patch<&Value>,
    ) -> Built {
        match subresource {
            "" => self.request().patch(name, params, patch),
            subresource => self
                .request()
                .patch_subresource(subresource, name, params, patch),
        }
    }

    fn post<'a>(
        &'a self,
        object: Value,
        expected: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<Arc<Object>>>> {
        self.post_validated(object, expected, self.scope.shared.strict)
    }

    fn post_validated<'a>(
        &'a self,
        object: Value,
        expected: &'a [&str],
        strict: bool,
    ) -> BoxFuture<'a, Result<Option<Arc<Object>>>> {
        Box::pin(async move {
            let request = self.posting(&object, if strict { STRICT } else { "" });
            self.write("creating", name_of(&object), request, expected)
                .await
        })
    }

    /// `options` are further parameters of the query.
    fn posting(&self, object: &impl Serialize, options: &str) -> Built {
        let (path, manager) = (self.collection.path(), self.scope.manager);
        http::Request::post(format!("{path}?fieldManager={manager}{options}"))
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(serde_json::to_vec(object).map_err(request::Error::SerializeBody)?)
            .map_err(request::Error::BuildRequest)
    }

    /// Creates an object, of which the API server drops the fields that it does not know. None if one of its name exists.
    pub async fn create_pruned(&self, object: &Value) -> Result<Option<Value>> {
        let created = self.post_validated(object.clone(), &["AlreadyExists"], false);
        Ok(created.await?.map(|created| created.value()))
    }

    /// Creates an object. False if one of its name exists.
    pub async fn create(&self, object: &(impl Serialize + Sync)) -> Result<bool> {
        Ok(self
            .post(json!(object), &["AlreadyExists"])
            .await?
            .is_some())
    }

    /// Creates an object and returns it. A conflict if one of its name exists.
    pub async fn create_new(&self, object: &(impl Serialize + Sync)) -> Result<Value> {
        Ok(value(self.post(json!(object), &[]).await?))
    }

    /// Whether the API server, with its admission and quotas, would create this object. Stores nothing.
    pub async fn dry_run_create(&self, object: &(impl Serialize + Sync)) -> Result<(), Cause> {
        let request = self.posting(object, DRY_RUN);
        self.send(request, &["AlreadyExists"]).await.map(drop)
    }

    /// As [`Self::dry_run_create`], and returns the object as it would be stored. None if one of its name exists.
    pub async fn dry_run_admitted(&self, object: &Value) -> Result<Option<Value>, Cause> {
        let request = self.posting(object, DRY_RUN);
        self.send_for_value(request, &["AlreadyExists"]).await
    }

    /// As [`Self::dry_run_admitted`], and an unknown field is refused.
    pub async fn dry_run_strict(&self, object: &Value) -> Result<Option<Value>, Cause> {
        let request = self.posting(object, &format!("{DRY_RUN}{STRICT}"));
        self.send_for_value(request, &["AlreadyExists"]).await
    }

    /// Whether the API server would accept this JSON merge patch. Stores nothing.
    pub async fn dry_run_merge(&self, name: &str, patch: &Value) -> Result<(), Cause> {
        let params = PatchParams::apply(self.scope.manager).dry_run();
        let request = self.request().patch(name, &params, &Patch::Merge(patch));
        self.send(request, &[]).await.map(drop)
    }

    /// Replaces an object, or with `subresource` its status. A conflict if it has changed since its resourceVersion.
    pub async fn replace(&self, object: &Value, subresource: Option<&str>) -> Result<ObjectMeta> {
        let (name, body) = (name_of(object), object.to_string().into_bytes());
        let params = PostParams {
            field_manager: Some(self.scope.manager.into()),
            ..PostParams::default()
        };
        let (doing, request) = match subresource {
            Some(subresource) => (
                "writing the status of",
                self.request()
                    .replace_subresource(subresource, name, &params, body),
            ),
            None => ("writing", self.request().replace(name, &params, body)),
        };
        let written = self.write(doing, name, request, &[]).await?;
        Ok(written.map_or_else(|| Ok(ObjectMeta::default()), |it| it.metadata())?)
    }

    /// Sends a JSON merge patch. With `metadata.resourceVersion` in it, a conflict if the object has changed since.
    pub async fn merge(&self, name: &str, patch: &Value) -> Result<()> {
        let request = self.patching(name, "", &Patch::Merge(patch));
        self.write("changing", name, request, &[]).await.map(drop)
    }

    /// Sends a JSON merge patch to the status.
    pub async fn merge_status(&self, name: &str, patch: &Value) -> Result<()> {
        let request = self.patching(name, "status", &Patch::Merge(patch));
        self.write("changing the status of", name, request, &[])
            .await
            .map(drop)
    }

    /// Sends a merge patch of a migration. A CRD that lacks one of its fields refuses it, so that no value is lost.
    pub(super) async fn merge_migration(
        &self,
        name: &str,
        subresource: &str,
        patch: &Value,
    ) -> Result<()> {
        let params = PatchParams::apply(migrate::MANAGER).validation_strict();
        let request = self.patching_with(&params, name, subresource, &Patch::Merge(patch));
        self.write("migrating", name, request, &[]).await.map(drop)
    }

    fn guarded<'a>(
        &'a self,
        doing: &'a str,
        of: &'a mut ObjectMeta,
        subresource: &'a str,
        mut patch: Value,
        expected: &'a [&str],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let Some(version) = &of.resource_version {
                patch["metadata"]["resourceVersion"] = json!(version);
            }
            let name = of.name.clone().unwrap_or_default();
            let request = self.patching(&name, subresource, &Patch::Merge(&patch));
            if let Some(written) = self.write(doing, &name, request, expected).await? {
                *of = written.metadata()?;
            }
            Ok(())
        })
    }

    /// Sends a JSON merge patch, which is a conflict if the object has changed since `of`, and updates `of`.
    pub async fn patch(&self, of: &mut ObjectMeta, patch: Value) -> Result<()> {
        self.guarded("changing", of, "", patch, &[]).await
    }

    /// As [`Self::patch`], with what differs between two statuses. Sends nothing if only times do.
    pub async fn patch_status(
        &self,
        of: &mut ObjectMeta,
        old: &(impl Serialize + Sync),
        new: &(impl Serialize + Sync),
    ) -> Result<()> {
        match status_change(old, new).and_then(|change| self.status_patch(change)) {
            Some(patch) => {
                self.guarded("writing the status of", of, "status", patch, &[])
                    .await
            }
            None => Ok(()),
        }
    }

    fn status_patch(&self, [old, new]: [Value; 2]) -> Option<Value> {
        let is_progress = !self.progress.is_empty() && same_but_for(self.progress, &old, &new);
        let is_due = !(is_progress && self.scope.defers_progress());
        if !is_due {
            return None;
        }
        Some(Value::from_iter([("status", difference(&old, &new)?)]))
    }

    /// Adds or removes a finalizer, as [`Self::patch`] does. None is added to what is being deleted.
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
        let expected: &[&str] = if wanted { &[] } else { &["NotFound"] };
        self.guarded(
            "changing the finalizers of",
            of,
            "",
            json!({"metadata": {"finalizers": all}}),
            expected,
        )
        .await
    }

    /// Applies a manifest with force, and returns the object.
    pub async fn apply(&self, manifest: &Value) -> Result<Value> {
        let request = self.patching(name_of(manifest), "", &Patch::Apply(manifest));
        let applied = self.write("applying", name_of(manifest), request, &[]);
        Ok(value(applied.await?))
    }

    /// Applies a manifest, unless the live object already is so. Fields that were applied before and that it no longer
    /// has are removed. Quantities must be written as the server stores them (`1Gi`, not `1024Mi`).
    pub fn ensure<'a>(&'a self, manifest: &'a Value) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (name, wanted) = (name_of(manifest), compare::wanted(manifest));
            let live = self
                .send_for_value(
                    self.request().get(name, &GetParams::default()),
                    &["NotFound"],
                )
                .await;
            let unchanged = live
                .map_err(|cause| self.failed("applying", name, cause))?
                .is_some_and(|live| {
                    compare::contains(&live, &wanted)
                        && !compare::owns_more(
                            &live["metadata"]["managedFields"],
                            self.scope.manager,
                            "",
                            &wanted,
                        )
                });
            if !unchanged {
                self.apply(&wanted).await?;
            }
            Ok(())
        })
    }

    /// Applies this field manager's part of a status that has several writers, unless it already is so in `live`, times
    /// aside. Returns whether it wrote. The manager must be [`crate::frame::Engine::manager`].
    pub async fn ensure_status(&self, live: &Value, status: Value) -> Result<bool> {
        let mut wanted = json!({"status": status});
        compare::prune_nulls(&mut wanted);
        if compare::contains_timeless(&live["status"], &wanted["status"])
            && !compare::owns_more(
                &live["metadata"]["managedFields"],
                self.scope.manager,
                "status",
                &wanted,
            )
        {
            return Ok(false);
        }
        let name = name_of(live);
        wanted["apiVersion"] = json!(self.collection.api_version);
        wanted["kind"] = json!(self.collection.kind);
        // The UID keeps a late write from recreating the object, or from reaching another of its name.
        wanted["metadata"] = json!({"name": name, "uid": live["metadata"]["uid"]});
        let request = self.patching(name, "status", &Patch::Apply(&wanted));
        self.write("writing the status of", name, request, &[])
            .await
            .map(|_| true)
    }

    async fn delete_as(
        &self,
        name: &str,
        preconditions: Option<Preconditions>,
        grace: Option<u32>,
        expected: &[&str],
    ) -> Result<()> {
        let params = DeleteParams {
            preconditions,
            grace_period_seconds: grace,
            ..DeleteParams::background()
        };
        self.write(
            "deleting",
            name,
            self.request().delete(name, &params),
            expected,
        )
        .await
        .map(drop)
    }

    /// Deletes an object if it is there.
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.delete_as(name, None, None, &["NotFound"]).await
    }

    /// Deletes an object if it is there. It stays until what it owns has gone.
    pub async fn delete_foreground(&self, name: &str) -> Result<()> {
        let request = self.request().delete(name, &DeleteParams::foreground());
        self.write("deleting", name, request, &["NotFound"])
            .await
            .map(drop)
    }

    /// Deletes an object if it is there, without a grace period.
    pub async fn delete_now(&self, name: &str) -> Result<()> {
        self.delete_as(name, None, Some(0), &["NotFound"]).await
    }

    /// Deletes an object if it is there and still has this UID.
    pub async fn delete_uid(&self, name: &str, uid: &str) -> Result<()> {
        self.delete_within(name, uid, None).await
    }

    /// As [`Self::delete_uid`], and what it owns stays.
    pub async fn delete_orphaning(&self, name: &str, uid: &str) -> Result<()> {
        let params = DeleteParams::orphan().preconditions(Preconditions {
            uid: Some(uid.into()),
            resource_version: None,
        });
        let request = self.request().delete(name, &params);
        self.write("deleting", name, request, &["NotFound", "Conflict"])
            .await
            .map(drop)
    }

    /// As [`Self::delete_uid`], with a grace period in seconds in place of the object's own.
    pub async fn delete_within(&self, name: &str, uid: &str, grace: Option<u32>) -> Result<()> {
        let same = Preconditions {
            uid: Some(uid.into()),
            resource_version: None,
        };
        self.delete_as(name, Some(same), grace, &["NotFound", "Conflict"])
            .await
    }

    /// Deletes an object if it is there. A conflict if it has this UID no more, or has changed since `version`.
    pub async fn delete_exactly(
        &self,
        name: &str,
        uid: Option<String>,
        version: Option<String>,
    ) -> Result<()> {
        self.delete_as(
            name,
            Some(Preconditions {
                uid,
                resource_version: version,
            }),
            None,
            &["NotFound"],
        )
        .await
    }
}
