//! The write pipeline: everything between a decoded object and a committed one.
//!
//! Each write reads the stored object, computes the next one purely, and commits it on the condition that the stored
//! one is still the same; if it is not, it computes again.

use std::sync::Arc;

use futures::FutureExt;
use serde_json::{Map, Value, json};

use crate::admission::{Admission, Attributes, Operation};
use crate::auth::User;
use crate::body::Strict;
use crate::builtin::crd;
use crate::builtin::{certificates, service, storage, warnings};
use crate::conversion;
use crate::convert;
use crate::error::{ApiError, ApiResult};
use crate::field_error::FieldError;
use crate::go_json;
use crate::meta;
use crate::names;
use crate::registry::{ResourceInfo, VersionInfo};
use crate::request::Endpoint;
use crate::ssa;
use crate::state::Server;
use crate::store::{Change, CommitError, Key, NAMESPACES, Stored};
use crate::strategy;

/// What to do about fields that the schema does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unknown {
    Ignore,
    Warn,
    /// 400 for whole objects, 422 for patches.
    Refuse {
        patch: bool,
    },
}

/// Computes the next state of an object from the current one.
pub(crate) type Next<'n> = &'n mut (dyn FnMut(&Value) -> ApiResult<Value> + Send);

/// The result of a write of the server itself, which waits for nothing.
pub(crate) fn at_once<T>(write: impl Future<Output = T>) -> T {
    write
        .now_or_never()
        .expect("a write waits only for webhooks, and this one is not admitted")
}

impl Server {
    /// A writer for the server's own controllers.
    pub fn writer<'a>(&'a self, resource: &'a ResourceInfo) -> Writer<'a> {
        let version = resource
            .any_version(&resource.storage_version)
            .expect("every kind is stored in one of its versions");
        Writer {
            server: self,
            resource,
            version,
            manager: "kube-controller-manager",
            dry_run: false,
            unknown: Unknown::Ignore,
            patch: false,
            strict: Default::default(),
            patch_text: None,
            warnings: Vec::new(),
            admission: None,
            requester: None,
        }
    }
}

/// What etcd takes at once. Custom resources are stored as they are read; built-in kinds are smaller there.
const MOST_STORED: usize = 3 << 19;

/// One write request, apart from its object.
pub(crate) struct Writer<'a> {
    pub server: &'a Server,
    pub resource: &'a ResourceInfo,
    pub version: &'a VersionInfo,
    pub manager: &'a str,
    pub dry_run: bool,
    pub unknown: Unknown,
    /// Whether the next state comes from a patch.
    pub patch: bool,
    /// What stands twice in the body; reported with the first object that is decoded.
    pub strict: Strict,
    /// How a refused patch is shown, where that is not the patched object.
    pub patch_text: Option<String>,
    /// Texts for Warning headers.
    pub warnings: Vec<String>,
    /// Who has the write admitted; `None` for what the server does by itself.
    pub admission: Option<Admission>,
    /// Who has to have the rights that the write gives; `None` for what the server does by itself.
    pub requester: Option<Requester<'a>>,
}

/// What a write came to.
pub(crate) struct Written {
    pub object: Arc<Stored>,
    /// False when nothing was stored: a no-op or a dry run.
    pub changed: bool,
}

/// Who keeps `managedFields`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Managed {
    /// This write is an Update of the writer's manager.
    Track,
    /// The same, through the scale of the object.
    TrackScale,
    /// The object comes from server-side apply, with managedFields done.
    Done,
}

impl Writer<'_> {
    fn api_version(&self) -> String {
        self.resource.api_version(&self.version.name)
    }

    /// Creates an object in `namespace` (empty for cluster-scoped kinds).
    pub async fn create(
        &mut self,
        mut object: Value,
        namespace: &str,
        managed: Managed,
    ) -> ApiResult<Written> {
        self.fit_type(&mut object)?;
        self.says_version(&object)?;
        // Where it is stored a version is refused, which a dry run never comes to.
        if !self.dry_run && !matches!(meta::resource_version(&object), "" | "0") {
            return Err(ApiError::new(
                500,
                "",
                "resourceVersion should not be set on objects to be created",
            ));
        }
        if self.resource.is_custom() && crd::is_terminating(self.server, &self.resource.table) {
            let why = "create not allowed while custom resource definition is terminating";
            return Err(ApiError::forbidden(self.resource, meta::name(&object), why));
        }
        if self.resource.namespaced {
            in_namespace(&object, namespace)?;
            meta::set(&mut object, "namespace", json!(namespace));
        } else {
            meta::unset(&mut object, "namespace");
        }
        let generated = meta::name(&object).is_empty()
            && meta::get(&object, "generateName")
                .and_then(Value::as_str)
                .is_some_and(|g| !g.is_empty());
        if self.resource.table == "pods" && self.admission.is_some() {
            self.account_exists(&object, namespace)?;
        }
        let now = meta::rfc3339(self.server.now());
        let mut attempt = 0;
        loop {
            let mut new = object.clone();
            if generated {
                let prefix: String = meta::get(&object, "generateName")
                    .and_then(Value::as_str)
                    .unwrap_or_default()
                    .chars()
                    .take(58)
                    .collect();
                meta::set(
                    &mut new,
                    "name",
                    json!(format!("{prefix}{}", self.server.ident.suffix())),
                );
            }
            strategy::prepare_create(
                self.resource,
                self.version,
                &mut new,
                &self.server.ident.uid(),
                &now,
            );
            self.fill_in(&mut new, managed);
            self.sign(&mut new);
            if managed == Managed::Track {
                self.track(None, &mut new, None, &now).await;
            }
            if self.resource.table == "pods" {
                // Before the pod's QoS class is derived.
                self.server.default_resources(&mut new);
            }
            strategy::at_creation(self.resource, &mut new);
            self.server.settle(self.resource, &mut new, None)?;
            let admission = self.admission.clone();
            let name = meta::name(&object).to_owned();
            let attributes =
                self.attributes(admission.as_ref(), namespace, &name, Operation::Create);
            if attributes.is_some() || self.grants() {
                self.namespace_takes(namespace, &new)?;
            }
            if let Some(attributes) = attributes.as_ref().filter(|it| it.may_mutate()) {
                new = self
                    .mutate_new(attributes, &object, managed, new, &now)
                    .await?;
            }
            if self.server.security_constraints && self.resource.table == "pods" {
                self.constrain(&mut new, namespace).await?;
            }
            if self.grants() {
                self.may_grant(&new, None, namespace, &name)?;
            }
            self.check(&new, None, Endpoint::Main)?;
            self.drop_nulls(&mut new, managed);
            self.warn(&new, None);
            self.may_set_owners(&new, None, Endpoint::Main)?;
            if let Some(attributes) = attributes {
                // By now a name that was only made up is known.
                let attributes = Attributes {
                    name: meta::name(&new),
                    ..attributes
                };
                attributes
                    .validate(Some(&new), None, &mut self.warnings)
                    .await?;
            }
            self.server.within_allowance(self.resource, &new, None)?;
            let new = self.to_storage(new).await?;
            let key = Key::of(&new);
            match self.commit(&key, Change::Create { value: new }) {
                Err(CommitError::Exists) if generated && attempt < 8 => attempt += 1,
                // What it was given is another's by now.
                Err(CommitError::Stale) => {}
                // A name that was only made up is not told.
                Err(CommitError::NamespaceTerminating) if generated => {
                    let prefix = meta::get(&object, "generateName").and_then(Value::as_str);
                    let key = Key::new(namespace, prefix.unwrap_or_default());
                    return Err(self.refusal(CommitError::NamespaceTerminating, &key, namespace));
                }
                Err(error) => {
                    let prefix = meta::get(&object, "generateName").and_then(Value::as_str);
                    let named =
                        error == CommitError::Exists && prefix.is_some_and(|p| !p.is_empty());
                    let refusal = self.refusal(error, &key, namespace);
                    return Err(if named {
                        refusal.while_generating()
                    } else {
                        refusal
                    });
                }
                Ok(object) => {
                    let object = if self.dry_run {
                        Stored::unversioned(&object)
                    } else {
                        object
                    };
                    return Ok(Written {
                        object,
                        changed: !self.dry_run,
                    });
                }
            }
        }
    }

    /// A pod's account must exist; the one that every namespace has is not waited for.
    fn account_exists(&self, pod: &Value, namespace: &str) -> ApiResult<()> {
        let account = meta::field_text(pod, "spec.serviceAccountName");
        let key = Key::new(namespace, &account);
        let there = || self.server.store.get("serviceaccounts", &key).is_some();
        if matches!(account.as_str(), "" | "default") || there() {
            return Ok(());
        }
        let home = Key::new("", namespace);
        if self.server.store.get(NAMESPACES, &home).is_none() {
            return Err(ApiError::not_found(&self.server.namespaces(), namespace));
        }
        let why = format!(
            "error looking up service account {namespace}/{account}: serviceaccount {account:?} not found"
        );
        Err(ApiError::forbidden(self.resource, meta::name(pod), &why))
    }

    /// Computes the next state with `next` from the current one (in the writer's version) and stores it.
    pub async fn update(
        &mut self,
        key: &Key,
        endpoint: Endpoint,
        managed: Managed,
        next: Next<'_>,
    ) -> ApiResult<Written> {
        loop {
            let stored = self
                .server
                .store
                .get(&self.resource.table, key)
                .ok_or_else(|| ApiError::not_found(self.resource, &key.name))?;
            match self
                .update_once(key, endpoint, managed, &stored, next)
                .await
            {
                Ok(Some(written)) => return Ok(written),
                Ok(None) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// One attempt; `None` when the object changed meanwhile.
    async fn update_once(
        &mut self,
        key: &Key,
        endpoint: Endpoint,
        managed: Managed,
        stored: &Arc<Stored>,
        next: Next<'_>,
    ) -> ApiResult<Option<Written>> {
        let shown = conversion::fetch(self.server, self.resource, self.version, stored).await?;
        let old = convert::view(self.resource, self.version, &shown);
        let mut new = next(&old)?;
        let restated = managed != Managed::Done
            && self.resource.is_custom()
            && strategy::restates(&new, self.version, endpoint);
        self.fit_type(&mut new)?;
        // What admission and the rights of the user have to say comes first.
        let mut conditions = self.preconditions(&new, &old, key, endpoint);
        let unversioned = self.says_version(&new);
        let now = meta::rfc3339(self.server.now());
        let admission = self.admission.clone();
        let attributes = self.attributes(
            admission.as_ref(),
            &key.namespace,
            &key.name,
            Operation::Update,
        );
        let may_mutate = attributes.as_ref().is_some_and(Attributes::may_mutate);
        let sent = (may_mutate || self.grants()).then(|| new.clone());
        // Who sends metadata along with the status of a custom resource counts as their writer, though they stay as they are.
        let status = self.resource.is_custom() && endpoint == Endpoint::Status;
        let said = new
            .get("metadata")
            .filter(|said| {
                status && managed == Managed::Track && Some(*said) != old.get("metadata")
            })
            .cloned();
        self.fit_endpoint(&mut new, &old, endpoint, managed);
        let subresource = match managed {
            Managed::TrackScale => Some("scale"),
            _ => endpoint.subresource(),
        };
        match said {
            _ if managed == Managed::Done => {}
            Some(metadata) => {
                // Tracking changes only managedFields, so the object need not be copied for it.
                let kept = std::mem::replace(&mut new["metadata"], metadata);
                meta::tidy(&mut new);
                self.track(Some(&old), &mut new, subresource, &now).await;
                let managers = meta::take(&mut new, "managedFields");
                new["metadata"] = kept;
                match managers {
                    Some(managers) => meta::set(&mut new, "managedFields", managers),
                    None => meta::unset(&mut new, "managedFields"),
                }
            }
            None => self.track(Some(&old), &mut new, subresource, &now).await,
        }
        // What outlived its namespace stays as it is.
        let home = Key::new("", &key.namespace);
        let homeless =
            !key.namespace.is_empty() && self.server.store.get(NAMESPACES, &home).is_none();
        if homeless && self.requester.is_some() {
            let namespaces = self.server.namespaces();
            return Err(ApiError::not_found(&namespaces, &key.namespace));
        }
        if let Some(mut seen) = sent {
            // Webhooks see what was sent, with what decoding fills in; the endpoint's rules come after them.
            strategy::defaults(self.resource, self.version, &mut seen);
            meta::carry(&new, &mut seen, "managedFields");
            let changed = match &attributes {
                Some(attributes) => {
                    attributes
                        .mutate(Some(&seen), Some(&old), &mut self.warnings)
                        .await?
                }
                None => None,
            };
            if let Some(changed) = changed {
                seen = self.refit(changed, &seen)?;
                // What is asked for is what they have made of it, whosever it is now.
                in_namespace(&seen, &key.namespace)?;
                conditions = self.preconditions(&seen, &old, key, endpoint);
                new = seen.clone();
                self.fit_endpoint(&mut new, &old, endpoint, managed);
            }
            if self.grants() {
                self.may_grant(&seen, Some(&old), &key.namespace, &key.name)?;
            }
        }
        conditions?;
        unversioned?;
        strategy::keep_given(self.resource, endpoint, &mut new, &old);
        if endpoint == Endpoint::Main {
            self.server.settle(self.resource, &mut new, Some(&old))?;
        } else if self.resource.table == certificates::TABLE {
            certificates::date_conditions(&mut new, &old, &now);
        } else if self.resource.table == storage::VOLUMES {
            storage::date_phase(&mut new, &old, &now);
        }
        let (resource, version) = (self.resource, self.version);
        strategy::bump_generation(resource, version, endpoint, &mut new, &old, restated);
        let unchanged = !restated && same(&new, &old);
        // The definition may have become stricter since a custom resource was stored.
        if !unchanged || self.resource.is_custom() {
            self.check(&new, Some(&old), endpoint)?;
            self.drop_nulls(&mut new, managed);
            self.warn(&new, Some(&old));
        }
        self.may_set_owners(&new, Some(&old), endpoint)?;
        if let Some(attributes) = &attributes {
            attributes
                .validate(Some(&new), Some(&old), &mut self.warnings)
                .await?;
        }
        self.server.within_allowance(resource, &new, Some(&old))?;
        let released = meta::is_deleting(&new) && releases(&new);
        // A custom resource that is stored in another version, or without a default, is written anew by any write.
        let value = match unchanged {
            true if self.resource.is_custom() => self.to_storage(old.into_owned()).await?,
            true => {
                return Ok(Some(Written {
                    object: stored.clone(),
                    changed: false,
                }));
            }
            false => self.to_storage(new).await?,
        };
        // What was told apart until it is stored, such as an empty list from null, may come to the same.
        if value == stored.value || !restated && same(&value, &stored.value) {
            return Ok(Some(Written {
                object: stored.clone(),
                changed: false,
            }));
        }
        let last = released.then(|| Stored::new(value.clone(), stored.revision, stored.schema));
        let change = if released {
            // Watchers see what was stored; who let it go sees what it would have become.
            Change::Delete {
                expected: stored.revision,
                value: stored.value.clone(),
            }
        } else {
            Change::Update {
                expected: stored.revision,
                value,
            }
        };
        match self.commit(key, change) {
            Ok(object) => Ok(Some(Written {
                // What is gone, or was not stored, is told as it stands.
                object: if released || self.dry_run {
                    Stored::at_revision(last.as_ref().unwrap_or(&object), stored.revision)
                } else {
                    object
                },
                changed: !self.dry_run,
            })),
            Err(CommitError::Stale) => Ok(None),
            Err(error) => Err(self.refusal(error, key, &key.namespace)),
        }
    }

    /// Makes of what was sent what this endpoint may make of the object.
    fn fit_endpoint(&self, new: &mut Value, old: &Value, endpoint: Endpoint, managed: Managed) {
        // Only what was sent gets the defaults of this version. What is kept has those of the version it is stored in.
        self.fill_in(new, managed);
        strategy::prepare_update(self.resource, self.version, endpoint, new, old);
    }

    /// Notes who wrote what. A write does not fail for that: where a webhook cannot say what the object is to its other
    /// writers, nobody is noted.
    async fn track(
        &self,
        old: Option<&Value>,
        new: &mut Value,
        subresource: Option<&str>,
        now: &str,
    ) {
        let (server, resource, api_version) = (self.server, self.resource, self.api_version());
        let unfit = |old| {
            mistyped(self.version, old).is_some()
                || undeclared(resource, &api_version, old, new).is_some()
        };
        if old.is_some_and(unfit) {
            return meta::unset(new, "managedFields");
        }
        let mut versions = resource.merging();
        while let Err(needed) = ssa::track_update(
            old,
            new,
            &versions,
            self.manager,
            subresource,
            &api_version,
            now,
        ) {
            if conversion::learn(server, resource, &mut versions, needed)
                .await
                .is_err()
            {
                return meta::unset(new, "managedFields");
            }
        }
    }

    async fn to_storage(&self, object: Value) -> ApiResult<Value> {
        let (server, resource) = (self.server, self.resource);
        let object =
            conversion::object(server, resource, &resource.storage_version, object).await?;
        let mut object = convert::to_storage(resource, self.version, object);
        go_json::write_numbers(&mut object);
        Ok(object)
    }

    /// resourceVersion and uid in the new object are conditions on the old one.
    fn preconditions(
        &self,
        new: &Value,
        old: &Value,
        key: &Key,
        endpoint: Endpoint,
    ) -> ApiResult<()> {
        let version = match meta::resource_version(new) {
            "" => 0,
            version => version.parse::<u64>().map_err(|_| {
                let why = format!("strconv.ParseUint: parsing {version:?}: invalid syntax");
                ApiError::new(500, "", why)
            })?,
        };
        let unconditional = self.resource.traits.unconditional_update && !self.resource.is_custom();
        if version == 0 && !unconditional {
            return Err(self.versionless(key));
        }
        if version != 0 && version.to_string() != meta::resource_version(old) {
            return Err(ApiError::modified(self.resource, &key.name));
        }
        if self.resource.is_custom() && endpoint == Endpoint::Status {
            // All other metadata stay as they are, whatever was sent.
            return Ok(());
        }
        let mut errors = Vec::new();
        for field in [
            "name",
            "uid",
            "deletionTimestamp",
            "deletionGracePeriodSeconds",
        ] {
            let sent = meta::get(new, field).filter(|v| !v.is_null() && **v != "");
            if let Some(sent) = sent
                && Some(sent) != meta::get(old, field)
                && (matches!(field, "name" | "uid") || !meta::is_deleting(old))
            {
                let path = format!("metadata.{field}");
                // Every update is checked in general and by its kind, and both say this.
                let error = FieldError::invalid(path, sent.clone(), "field is immutable");
                errors.extend([error.clone(), error]);
            }
        }
        if !errors.is_empty() {
            return Err(ApiError::invalid(self.resource, &key.name, &errors));
        }
        Ok(())
    }

    /// The version of a custom resource does not go without saying.
    fn says_version(&self, object: &Value) -> ApiResult<()> {
        let version = object.get("apiVersion").and_then(Value::as_str);
        if self.resource.is_custom() && version.is_none_or(str::is_empty) {
            return Err(ApiError::internal(
                "Object 'apiVersion' is missing in 'object has no apiVersion field'",
            ));
        }
        Ok(())
    }

    /// An update that does not say of which version, of a kind that has to be told.
    fn versionless(&self, key: &Key) -> ApiError {
        let why = "must be specified for an update";
        let error = FieldError::invalid("metadata.resourceVersion", json!(0), why);
        // The kind of this error is the resource.
        let kind = &self.resource.plural;
        ApiError::invalid_kind(self.resource, kind, &key.name, &[error])
    }

    /// Says in a new object who asked for it, where its kind has a place for that.
    pub(super) fn sign(&self, object: &mut Value) {
        if let Some(requester) = &self.requester {
            certificates::asked_by(self.resource, requester.user, object);
        }
    }

    /// Defaults of a custom resource. What was applied keeps its nulls, which its type may refuse.
    pub(super) fn fill_in(&self, object: &mut Value, managed: Managed) {
        match &self.version.structural {
            Some(schema) if managed == Managed::Done => schema.fill(object),
            Some(schema) => schema.default(object),
            None => {}
        }
    }

    /// Drops the nulls of what was applied that no type has refused and no schema allows, as reading it again does.
    fn drop_nulls(&self, object: &mut Value, managed: Managed) {
        if let (Managed::Done, Some(schema)) = (managed, &self.version.structural) {
            schema.default(object);
        }
    }

    /// Tells the writer what is odd and no error.
    fn warn(&mut self, new: &Value, old: Option<&Value>) {
        if !self.resource.is_custom() {
            return self.warnings.extend(warnings::of(self.resource, new, old));
        }
        let before = old.map(meta::finalizers).unwrap_or_default();
        let mut plain = meta::finalizers(new);
        plain.retain(|f| !before.contains(f) && !names::is_finalizer(f));
        plain.sort();
        self.warnings.extend(plain.iter().map(|f| format!(
            "metadata.finalizers: {f:?}: prefer a domain-qualified finalizer name to avoid accidental conflicts with other finalizer writers"
        )));
        if let (Some(old), Some(schema)) = (old, &self.version.structural) {
            let kept = schema.kept(new, old);
            self.warnings.extend(kept.iter().map(FieldError::message));
        }
    }

    fn check(&self, new: &Value, old: Option<&Value>, endpoint: Endpoint) -> ApiResult<()> {
        let mut errors = strategy::validate(self.resource, self.version, endpoint, new, old);
        if self.resource.table == certificates::TABLE && endpoint == Endpoint::Status {
            errors.extend(old.map_or_else(Vec::new, |old| certificates::status_problems(new, old)));
        }
        if self.resource.is_custom() && endpoint == Endpoint::Status {
            // The status is looked at alone: its fields are named as seen from there.
            for error in &mut errors {
                let inside = error.detail.strip_prefix("status");
                if let Some(inside) = inside.filter(|rest| rest.starts_with(['.', ' '])) {
                    error.detail = inside.trim_start_matches('.').to_owned();
                }
            }
        }
        if self.resource.table == "services" && endpoint == Endpoint::Status {
            errors.extend(service::status_problem(new));
        }
        if errors.is_empty() {
            Ok(())
        } else {
            let mut told = self.resource.clone();
            if told.group == "events.k8s.io" {
                // The rules of events are those of the core group.
                told.group.clear();
            }
            Err(ApiError::invalid(&told, meta::name(new), &errors))
        }
    }

    /// Commits, or for a dry run only says what the commit would have said.
    fn commit(&self, key: &Key, change: Change) -> Result<Arc<Stored>, CommitError> {
        let (store, table) = (&self.server.store, &self.resource.table);
        if self.dry_run {
            return store.rehearse(table, key, change);
        }
        if let Change::Create { value } | Change::Update { value, .. } = &change
            && self.resource.is_custom()
            && go_json::size(value) > MOST_STORED
        {
            return Err(CommitError::TooLarge);
        }
        let _order = match &change {
            Change::Create { value } | Change::Update { value, .. } if *table == "services" => {
                Some(self.server.claim(key, value)?)
            }
            _ => None,
        };
        store.commit(table, key, self.resource.schema_generation(), change)
    }

    pub(super) fn refusal(&self, error: CommitError, key: &Key, namespace: &str) -> ApiError {
        match error {
            CommitError::Exists => {
                let error = ApiError::already_exists(self.resource, &key.name);
                let stored = self.server.store.get(&self.resource.table, key);
                if stored.is_some_and(|o| meta::is_deleting(&o.value)) {
                    return error.while_deleting();
                }
                error
            }
            CommitError::Stale => ApiError::modified(self.resource, &key.name),
            CommitError::TooLarge => ApiError::new(500, "", "etcdserver: request is too large"),
            CommitError::NamespaceMissing => {
                let namespaces = self.server.namespaces();
                ApiError::not_found(&namespaces, namespace)
            }
            CommitError::NamespaceTerminating => {
                let why = format!(
                    "unable to create new content in namespace {namespace} because it is being terminated"
                );
                let cause = json!({"reason": "NamespaceTerminating", "message": format!("namespace {namespace} is being terminated"), "field": "metadata.namespace"});
                ApiError::forbidden(self.resource, &key.name, &why).causes(vec![cause])
            }
        }
    }
}

/// A place of a stored custom resource that got another type since.
pub(super) fn mistyped(version: &VersionInfo, stored: &Value) -> Option<String> {
    version.structural.as_ref()?;
    ssa::type_problem(version.schema.as_deref()?, stored)
}

/// A field of a custom resource that the version of another writer of `old` does not know. Without a webhook the object has
/// it in every version, and nobody can say any more who owns what.
pub(super) fn undeclared(
    resource: &ResourceInfo,
    own_version: &str,
    old: &Value,
    new: &Value,
) -> Option<String> {
    if !resource.is_custom() || resource.conversion.is_some() {
        return None;
    }
    let entries = meta::get(old, "managedFields").and_then(Value::as_array);
    let mut versions: Vec<&Value> = entries
        .into_iter()
        .flatten()
        .map(|e| &e["apiVersion"])
        .collect();
    versions.retain(|v| **v != own_version);
    versions.dedup();
    let mut schemas = versions.into_iter().filter_map(|v| resource.schema_of(v));
    schemas.find_map(|schema| schema.undeclared(new))
}

/// Whether nothing holds a deleting object any more.
pub(crate) fn releases(object: &Value) -> bool {
    let grace = meta::get(object, "deletionGracePeriodSeconds")
        .and_then(Value::as_i64)
        .unwrap_or(0);
    let namespace = object.get("kind").and_then(Value::as_str) == Some("Namespace")
        && object.get("apiVersion").and_then(Value::as_str) == Some("v1");
    let content = namespace
        && meta::field(object, "spec.finalizers")
            .and_then(Value::as_array)
            .is_some_and(|l| !l.is_empty());
    meta::finalizers(object).is_empty() && grace == 0 && !content
}

/// Equality apart from the times in managedFields: a write that changes nothing else is no write.
pub(crate) fn same(new: &Value, old: &Value) -> bool {
    if new == old {
        return true;
    }
    let (Value::Object(new), Value::Object(old)) = (new, old) else {
        return false;
    };
    alike(new, old, |field, new, old| match (new, old) {
        (Value::Object(new), Value::Object(old)) if field == "metadata" => {
            alike(new, old, |field, new, old| match (new, old) {
                (Value::Array(new), Value::Array(old)) if field == "managedFields" => {
                    new.len() == old.len() && new.iter().zip(old).all(|(n, o)| timeless(n, o))
                }
                _ => new == old,
            })
        }
        _ => new == old,
    })
}

/// Whether two maps have the same fields, and `same` says so of the values of each.
fn alike(
    new: &Map<String, Value>,
    old: &Map<String, Value>,
    same: impl Fn(&str, &Value, &Value) -> bool,
) -> bool {
    new.len() == old.len()
        && new
            .iter()
            .all(|(field, new)| old.get(field).is_some_and(|old| same(field, new, old)))
}

/// Equality of two entries of managedFields apart from their time.
fn timeless(new: &Value, old: &Value) -> bool {
    let (Value::Object(new), Value::Object(old)) = (new, old) else {
        return new == old;
    };
    let rest = |of: &Map<String, Value>| of.keys().filter(|k| *k != "time").count();
    let mut fields = new.iter().filter(|(field, _)| *field != "time");
    rest(new) == rest(old) && fields.all(|(field, value)| old.get(field) == Some(value))
}

/// Refuses an object that says it is in another namespace than its request.
pub(super) fn in_namespace(object: &Value, namespace: &str) -> ApiResult<()> {
    let sent = meta::namespace(object);
    if sent.is_empty() || sent == namespace {
        return Ok(());
    }
    Err(ApiError::bad_request(
        "the namespace of the provided object does not match the namespace sent on the request",
    ))
}

/// Who asks for a write.
#[derive(Clone, Copy)]
pub(crate) struct Requester<'a> {
    pub user: &'a User,
    /// The name in the path of the request, "" where it names none.
    pub name: &'a str,
}
