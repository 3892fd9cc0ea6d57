//! Server-side apply and the ownership of fields.
//!
//! Rules: the Kubernetes documentation "Server-Side Apply" and the behaviour of its reference
//! implementation, structured-merge-diff. All of it is pure: the time is a parameter.
//!
//! Each entry of `managedFields` names fields as its own version does. Where a webhook converts, it
//! is compared in that version; elsewhere versions differ in nothing but their name.

mod fieldset;
mod managers;
mod shape;
mod versions;
mod walk;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use crate::{merge_rules, meta, patch};
use serde_json::{Map, Value, json};

use fieldset::{PathElement, Set, path_text};
use managers::{Entry, ManagerId, Managers};
use shape::Shape;
use versions::View;
pub use versions::{Unconverted, Versions};

/// The manager that owns what an object held before it was applied for the first time.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";
/// Where client-side apply keeps the configuration that it sent last.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The only manager whose client-side history is taken into account.
const KUBECTL: &str = "kubectl";

/// One field that the applier wants to change and somebody else owns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The owner, such as `"kube-controller-manager" using apps/v1`.
    pub manager: String,
    /// The field, such as `.spec.replicas`.
    pub field: String,
}

impl Conflict {
    /// The message of this conflict's cause in the answer.
    pub fn message(&self) -> String {
        format!("conflict with {}", self.manager)
    }
}

/// Why an apply was refused.
#[derive(Debug, Clone, PartialEq)]
pub enum ApplyError {
    /// Others own fields with other values: 409. Never empty; ordered by manager, then by field.
    Conflicts(Vec<Conflict>),
    /// The applied object cannot be understood: 400.
    Invalid(String),
    /// An entry names fields of this version, which the kind no longer has.
    Gone(String),
    /// The answer depends on what an object is in another version.
    Unconverted(Unconverted),
}

impl From<String> for ApplyError {
    fn from(message: String) -> Self {
        ApplyError::Invalid(message)
    }
}

impl fmt::Display for ApplyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ApplyError::Invalid(message) => f.write_str(message),
            ApplyError::Conflicts(conflicts) => f.write_str(&conflict_message(conflicts)),
            ApplyError::Gone(version) => write!(
                f,
                "request to convert CR to an invalid group/version: {version}"
            ),
            ApplyError::Unconverted(needed) => {
                write!(f, "not converted to {}", needed.api_version)
            }
        }
    }
}

/// The message of the whole answer to conflicts, as clients print it.
pub fn conflict_message(conflicts: &[Conflict]) -> String {
    if let [only] = conflicts {
        return format!(
            "Apply failed with 1 conflict: {}: {}",
            only.message(),
            only.field
        );
    }
    let mut text = format!("Apply failed with {} conflicts: ", conflicts.len());
    let mut last = None;
    for conflict in conflicts {
        if last != Some(&conflict.manager) {
            let gap = if last.is_some() { "\n" } else { "" };
            text += &format!("{gap}conflicts with {}:", conflict.manager);
            last = Some(&conflict.manager);
        }
        text += &format!("\n- {}", conflict.field);
    }
    text
}

impl std::error::Error for ApplyError {}

/// Applies a configuration and returns the whole new object with `metadata.managedFields`.
///
/// `live` is the stored object in the version of the request, `None` to create it. `now` is an RFC
/// 3339 time in whole seconds.
///
/// Through a subresource only the field of that name is applied (`status` through `/status`). On
/// the main resource the caller takes `status` out of `applied` where the kind has that
/// subresource. System-owned metadata in `applied` (uid, resourceVersion, generation,
/// creationTimestamp and the like) is not applied; preconditions are the caller's business.
///
/// An apply that changes nothing returns the live object as it is.
#[allow(clippy::too_many_arguments)] // The facts of one request; a struct would only rename them.
pub fn apply(
    live: Option<&Value>,
    applied: &Value,
    versions: &Versions,
    manager: &str,
    subresource: Option<&str>,
    api_version: &str,
    force: bool,
    now: &str,
) -> Result<Value, ApplyError> {
    let stated = applied
        .get("apiVersion")
        .and_then(Value::as_str)
        .unwrap_or_default();
    if stated != api_version {
        return Err(ApplyError::Invalid(format!(
            "incorrect version specified in apply patch. Specified patch version: {stated}, expected: {api_version}"
        )));
    }
    let has_entries = |v: &Value| v.as_array().is_some_and(|list| !list.is_empty());
    if applied
        .pointer("/metadata/managedFields")
        .is_some_and(has_entries)
    {
        return Err(ApplyError::Invalid(
            "metadata.managedFields must be nil".into(),
        ));
    }
    let kind = applied
        .get("kind")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let request = Request {
        versions,
        view: versions.view(api_version, kind)?,
        kind,
        api_version,
        now,
        ignored: ignored(subresource, api_version, kind, versions),
    };
    let (base, before) = match live {
        None => (skeleton(applied), Managers::default()),
        Some(live) => (without_managed_fields(live), decode_live(live)),
    };
    let before = request.reconcile(&before, &base)?;
    let mut managers = before.clone();
    // A scale has one field, and its caller knows whose that is.
    if live.is_some() && managers.entries.is_empty() && subresource != Some("scale") {
        let id = ManagerId::updater(BEFORE_FIRST_APPLY, subresource, api_version);
        request.record_update(&mut managers, id, &skeleton(applied), &base)?;
    }
    let id = ManagerId::applier(manager, subresource);
    let config = configuration(applied, subresource, api_version);
    let (mut object, mut conflicts) = request.apply(&mut managers, &id, &base, &config)?;
    if !force && manager == KUBECTL && !conflicts.is_empty() {
        // What client-side apply wrote last is kubectl's own, whatever the entry is called.
        let own = client_side_fields(&base, request.view.shape, kind, api_version);
        for (_, set) in &mut conflicts {
            *set = set.difference(&own);
        }
        conflicts.retain(|(_, set)| !set.is_empty());
    }
    if !force && !conflicts.is_empty() {
        return Err(ApplyError::Conflicts(report(&conflicts)));
    }
    if manager == KUBECTL
        && object
            .pointer("/metadata/annotations")
            .is_some_and(|a| a.get(LAST_APPLIED).is_some())
    {
        object["metadata"]["annotations"][LAST_APPLIED] = Value::from(last_applied_text(applied));
    }
    if let Some(live) = live
        && walk::same(&object, &base)
        && managers == before
    {
        return Ok(live.clone());
    }
    set_managed_fields(&mut object, &managers);
    Ok(object)
}

/// Records the ownership that a POST, PUT or PATCH of another type brings: fields that are new or
/// changed become the manager's, fields that are gone become nobody's. Sets
/// `new.metadata.managedFields`.
///
/// `old` is the stored object, `None` for a creation. A request may rewrite the entries: what
/// `new.metadata.managedFields` says is taken where it can be read, and `[{}]` clears it, after
/// which ownership is not recorded until the next apply. An object that the schema cannot make
/// sense of keeps its entries as they are; one with an entry of a version that is gone loses all.
///
/// With an error `new` is as it was.
#[allow(clippy::too_many_arguments)] // As for `apply`.
pub fn track_update(
    old: Option<&Value>,
    new: &mut Value,
    versions: &Versions,
    manager: &str,
    subresource: Option<&str>,
    api_version: &str,
    now: &str,
) -> Result<(), Unconverted> {
    let sent = new.pointer("/metadata/managedFields");
    let managers = match sent {
        Some(fields) if subresource.is_none() && is_reset(fields) => Managers::default(),
        Some(fields) if subresource.is_none() => match Managers::decode(Some(fields)) {
            Ok(managers) if !managers.entries.is_empty() => managers,
            _ => old.map(decode_live).unwrap_or_default(),
        },
        _ => old.map(decode_live).unwrap_or_default(),
    };
    let sent = meta::take(new, "managedFields");
    let tracked = if old.is_some() && managers.entries.is_empty() {
        managers
    } else {
        let base = old.map_or_else(|| skeleton(new), without_managed_fields);
        let kind = new.get("kind").and_then(Value::as_str).unwrap_or_default();
        let update = || {
            let request = Request {
                versions,
                view: versions.view(api_version, kind)?,
                kind,
                api_version,
                now,
                ignored: ignored(subresource, api_version, kind, versions),
            };
            let mut tracked = request.reconcile(&managers, &base)?;
            let id = ManagerId::updater(manager, subresource, api_version);
            request.record_update(&mut tracked, id, &base, new)?;
            tracked.cap_updates();
            Ok(tracked)
        };
        match update() {
            Ok(tracked) => tracked,
            Err(ApplyError::Unconverted(needed)) => {
                if let Some(sent) = sent {
                    new["metadata"]["managedFields"] = sent;
                }
                return Err(needed);
            }
            Err(ApplyError::Gone(_)) => Managers::default(),
            Err(_) => managers,
        }
    };
    set_managed_fields(new, &tracked);
    Ok(())
}

/// A field by its path, such as `.spec.replicas`.
fn path_of(path: &str) -> Vec<PathElement> {
    path.trim_start_matches('.').split('.').map(field).collect()
}

/// Whether anybody owns a field, of which `path` tells where each version has it, such as `.spec.replicas`.
pub fn is_owned<'p>(object: &Value, path: impl Fn(&str) -> Option<&'p str>) -> bool {
    decode_live(object).entries.values().any(|entry| {
        let field = path(&entry.api_version).map(|path| Set::of([path_of(path)]));
        field.is_some_and(|field| !entry.set.intersection(&field).is_empty())
    })
}

/// An object in which a field that nobody owns belongs to whoever wrote it before the first apply.
pub fn owned_before(
    live: &Value,
    path: &str,
    subresource: &str,
    api_version: &str,
    now: &str,
) -> Value {
    let mut managers = decode_live(live);
    let id = ManagerId::updater(BEFORE_FIRST_APPLY, Some(subresource), api_version);
    let entry = Entry {
        set: Set::of([path_of(path)]),
        api_version: api_version.to_owned(),
        time: Some(now.to_owned()),
    };
    managers.entries.insert(id, entry);
    let mut object = live.clone();
    set_managed_fields(&mut object, &managers);
    object
}

/// What a write does to fields that can have owners.
struct Change {
    /// Those that are new or have another value.
    written: Set,
    removed: Set,
}

/// Everything about a write but the objects.
struct Request<'a> {
    versions: &'a Versions,
    /// The version of the request.
    view: View<'a>,
    kind: &'a str,
    api_version: &'a str,
    now: &'a str,
    ignored: Set,
}

impl Request<'_> {
    /// The version in which an entry is compared: its own where a webhook converts, else any will do.
    fn version_of<'e>(&'e self, entry: &'e Entry) -> &'e str {
        match self.versions.by_webhook() {
            true => &entry.api_version,
            false => self.api_version,
        }
    }

    /// Fits the entries to schemas that have changed since they were written.
    fn reconcile(&self, managers: &Managers, base: &Value) -> Result<Managers, ApplyError> {
        let mut fitted = Managers::default();
        for (id, entry) in &managers.entries {
            self.versions.view(&entry.api_version, self.kind)?;
            let view = self.versions.view(self.version_of(entry), self.kind)?;
            let entry = Entry {
                set: walk::reconcile(&entry.set, &*view.of(base)?, view.shape),
                api_version: entry.api_version.clone(),
                time: entry.time.clone(),
            };
            fitted.entries.insert(id.clone(), entry);
        }
        Ok(fitted)
    }

    /// How the write changes the object, as one version shows it.
    fn change(&self, old: &Value, new: &Value, view: View<'_>) -> Result<Change, ApplyError> {
        let change = walk::compare(&*view.of(old)?, &*view.of(new)?, view.shape)?;
        Ok(Change {
            written: (change.modified.union(&change.added)).recursive_difference(&self.ignored),
            removed: change.removed.recursive_difference(&self.ignored),
        })
    }

    /// Merges the configuration into the object and gives its fields to the applier. Returns the
    /// new object and what others owned with other values.
    fn apply(
        &self,
        managers: &mut Managers,
        id: &ManagerId,
        base: &Value,
        config: &Value,
    ) -> Result<(Value, Vec<(ManagerId, Set)>), ApplyError> {
        let merged = walk::merge(base, config, self.view.shape)?;
        let set = walk::field_set(config, self.view.shape, true)?
            .recursive_difference(&self.ignored)
            .difference(&NEVER_OWNED);
        let mut entry = Entry {
            set,
            api_version: self.api_version.to_owned(),
            time: None,
        };
        let last = managers.entries.insert(id.clone(), entry.clone());
        // Who still sends all that was sent before takes nothing out; a webhook may do so on the way through its versions.
        let dropped = last.as_ref().filter(|last| {
            self.versions.by_webhook()
                || last.api_version != entry.api_version
                || !last.set.difference(&entry.set).is_empty()
        });
        let object = match dropped {
            Some(last) => self.prune(merged, managers, last)?,
            None => merged,
        };
        let (_, conflicts) = self.take_over(managers, id, base, &object)?;
        // A new order of items is a change, too, though nobody owns it.
        let unchanged = last.filter(|last| {
            (&last.set, &last.api_version) == (&entry.set, &entry.api_version)
                && walk::same(&object, base)
        });
        entry.time = match unchanged {
            Some(last) => last.time,
            None => Some(self.now.to_owned()),
        };
        managers.entries.insert(id.clone(), entry);
        managers.drop_empty();
        Ok((object, conflicts))
    }

    /// Takes out what the applier owned, no longer sends and nobody else owns.
    fn prune(&self, merged: Value, managers: &Managers, last: &Entry) -> Result<Value, ApplyError> {
        // First all that was applied goes, with all that is inside; the object stays what it is.
        let own_version = self.version_of(last);
        let own = self.versions.view(own_version, self.kind)?;
        let merged = own.of(&merged)?;
        let last_set = own.named(&last.set).difference(&NEVER_OWNED);
        let mut pruned = walk::remove(&merged, &last_set, own.shape)?;
        // Then what has an owner comes back; what the applier's own version names first, because
        // the others may not be able to do without it.
        let mut owned: BTreeMap<(bool, &str), Set> = BTreeMap::new();
        for entry in managers.entries.values() {
            let version = self.version_of(entry);
            let place = (version != own_version, version);
            owned.entry(place).or_default().extend(&entry.set);
        }
        for ((_, version), owned) in owned {
            let view = self.versions.view(version, self.kind)?;
            let all = view.of(&merged)?;
            let left = view.everything(&*view.of(&pruned)?)?;
            let gone = view
                .everything(&all)?
                .difference(&left.union(&view.named(&owned)));
            pruned = walk::remove(&all, &gone, view.shape)?;
        }
        // Then what the applier never owned.
        let left = own.everything(&*own.of(&pruned)?)?;
        let gone = own
            .everything(&merged)?
            .difference(&left)
            .intersection(&last_set);
        let pruned = walk::remove(&merged, &gone, own.shape)?;
        Ok(self.view.of(&pruned)?.into_owned())
    }

    /// Takes changed and removed fields from every other manager. Returns the change, and what was
    /// taken because it changed.
    fn take_over(
        &self,
        managers: &mut Managers,
        id: &ManagerId,
        old: &Value,
        new: &Value,
    ) -> Result<(Change, Vec<(ManagerId, Set)>), ApplyError> {
        let own = self.change(old, new, self.view)?;
        let mut others: BTreeMap<String, Change> = BTreeMap::new();
        let mut taken = Vec::new();
        for (other, entry) in &mut managers.entries {
            if other == id {
                continue;
            }
            let version = self.version_of(entry);
            if version != self.api_version && !others.contains_key(version) {
                let view = self.versions.view(version, self.kind)?;
                others.insert(version.to_owned(), self.change(old, new, view)?);
            }
            let change = others.get(version).unwrap_or(&own);
            let conflict = entry.set.intersection(&change.written);
            if !conflict.is_empty() {
                entry.set.subtract(&conflict);
                taken.push((other.clone(), conflict));
            }
            entry.set.subtract(&change.removed);
        }
        Ok((own, taken))
    }

    /// Gives an updater what it changed.
    fn record_update(
        &self,
        managers: &mut Managers,
        id: ManagerId,
        old: &Value,
        new: &Value,
    ) -> Result<(), ApplyError> {
        // The updater's own older fields stay its own when it changes them again.
        let (change, _) = self.take_over(managers, &id, old, new)?;
        if let Some(entry) = managers.entries.get_mut(&id) {
            entry.set.subtract(&change.removed);
        }
        let own = change.written.difference(&NEVER_OWNED);
        if !own.is_empty() {
            let entry = managers.entries.entry(id).or_insert_with(|| Entry {
                set: Set::default(),
                api_version: self.api_version.to_owned(),
                time: None,
            });
            entry.set.extend(&own);
            entry.time = Some(self.now.to_owned());
        }
        managers.drop_empty();
        Ok(())
    }
}

fn report(conflicts: &[(ManagerId, Set)]) -> Vec<Conflict> {
    let mut list: Vec<Conflict> = Vec::new();
    let mut conflicts: Vec<_> = conflicts.iter().collect();
    // What a manager applied is told before what it wrote otherwise.
    conflicts.sort_by_key(|(id, _)| (&id.name, !id.applies));
    for (id, set) in conflicts {
        let manager = id.describe();
        list.extend(set.paths().iter().map(|p| Conflict {
            manager: manager.clone(),
            field: path_text(p),
        }));
    }
    list
}

fn field(name: &str) -> PathElement {
    PathElement::Field(name.to_owned())
}

/// Fields that the API server fills in and that therefore have no owner.
static NEVER_OWNED: LazyLock<Set> = LazyLock::new(|| {
    let metadata = [
        "name",
        "namespace",
        "creationTimestamp",
        "selfLink",
        "uid",
        "clusterName",
        "generation",
        "managedFields",
        "resourceVersion",
    ];
    let top = ["apiVersion", "kind", "metadata"].map(|name| vec![field(name)]);
    Set::of(
        top.into_iter()
            .chain(metadata.map(|name| vec![field("metadata"), field(name)])),
    )
});

/// Fields that a request to this endpoint can neither change nor own.
fn ignored(subresource: Option<&str>, api_version: &str, kind: &str, versions: &Versions) -> Set {
    let metadata = |name| vec![field("metadata"), field(name)];
    let status = |name| vec![field("status"), field(name)];
    match (subresource, kind) {
        (part, "CertificateSigningRequest") if merge_rules::is_builtin(api_version) => {
            let reset = match part {
                Some("status") => status("conditions"),
                Some("approval") => status("certificate"),
                _ => vec![field("status")],
            };
            Set::of([vec![field("spec")], reset])
        }
        // Reviews are all that is sent, and nothing of them is kept.
        (None, kind) if merge_rules::is_builtin(api_version) && !kind.ends_with("Review") => {
            Set::of([vec![field("status")]])
        }
        (None, _) if versions.status_apart => Set::of([vec![field("status")]]),
        (Some("status"), "CustomResourceDefinition") => {
            Set::of([vec![field("spec")], vec![field("metadata")]])
        }
        (Some("status"), "Deployment") if merge_rules::is_builtin(api_version) => {
            Set::of([vec![field("spec")], metadata("labels")])
        }
        (Some("status"), "Pod") if merge_rules::is_builtin(api_version) => {
            Set::of([vec![field("spec")], metadata("ownerReferences")])
        }
        (Some("status"), _) => Set::of([vec![field("spec")]]),
        _ => Set::default(),
    }
}

/// What of the applied object takes effect.
fn configuration(applied: &Value, subresource: Option<&str>, api_version: &str) -> Value {
    let builtin = merge_rules::is_builtin(api_version);
    let mut config = Map::new();
    for (name, value) in applied.as_object().into_iter().flatten() {
        let identity = matches!(name.as_str(), "apiVersion" | "kind");
        match subresource {
            Some("status") if !builtin && name != "spec" => {
                config.insert(name.clone(), value.clone())
            }
            Some("status" | "approval") if !identity && name != "status" => continue,
            _ => config.insert(name.clone(), value.clone()),
        };
    }
    if let Some(metadata) = config.get_mut("metadata").and_then(Value::as_object_mut) {
        for name in [
            "creationTimestamp",
            "deletionGracePeriodSeconds",
            "deletionTimestamp",
            "generation",
            "managedFields",
            "resourceVersion",
            "selfLink",
            "uid",
        ] {
            metadata.remove(name);
        }
    }
    Value::Object(config)
}

/// An object with an identity and nothing else.
fn skeleton(of: &Value) -> Value {
    let mut metadata = Map::new();
    for name in ["name", "namespace"] {
        if let Some(value) = of.pointer("/metadata").and_then(|m| m.get(name)) {
            metadata.insert(name.into(), value.clone());
        }
    }
    let mut object = Map::new();
    for name in ["apiVersion", "kind"] {
        if let Some(value) = of.get(name) {
            object.insert(name.into(), value.clone());
        }
    }
    object.insert("metadata".into(), Value::Object(metadata));
    Value::Object(object)
}

/// What makes the managedFields of an object unreadable, if anything.
pub fn managed_fields_problem(object: &Value) -> Option<String> {
    Managers::decode(object.pointer("/metadata/managedFields")).err()
}

fn decode_live(live: &Value) -> Managers {
    // Stored entries were checked when they were written; unreadable ones are as good as none.
    Managers::decode(live.pointer("/metadata/managedFields")).unwrap_or_default()
}

fn is_reset(fields: &Value) -> bool {
    fields
        .as_array()
        .is_some_and(|list| list.len() == 1 && list[0].as_object().is_some_and(Map::is_empty))
}

fn without_managed_fields(object: &Value) -> Value {
    meta::copy_without_managers(object, &[])
}

fn set_managed_fields(object: &mut Value, managers: &Managers) {
    if managers.entries.is_empty() {
        return;
    }
    if let Some(object) = object.as_object_mut() {
        let metadata = object.entry("metadata").or_insert_with(|| json!({}));
        if let Some(metadata) = metadata.as_object_mut() {
            metadata.insert("managedFields".into(), managers.encode());
        }
    }
}

/// The fields that client-side apply wrote last and that still have the value it wrote.
fn client_side_fields(base: &Value, shape: Shape<'_>, kind: &str, api_version: &str) -> Set {
    let text = base
        .pointer("/metadata/annotations")
        .and_then(|a| a.get(LAST_APPLIED))
        .and_then(Value::as_str);
    let Some(config) = text.and_then(|t| serde_json::from_str::<Value>(t).ok()) else {
        return Set::default();
    };
    let stated = |name: &str| config.get(name).and_then(Value::as_str).unwrap_or_default();
    if stated("apiVersion") != api_version || stated("kind") != kind {
        return Set::default();
    }
    let Ok(set) = walk::field_set(&config, shape, false) else {
        return Set::default();
    };
    let Ok(change) = walk::compare(base, &config, shape) else {
        return Set::default();
    };
    set.difference(&change.modified)
        .difference(&change.added)
        .difference(&change.removed)
}

/// The first place of a custom resource whose value has another type than its schema says.
pub fn type_problem(schema: &Value, object: &Value) -> Option<String> {
    let properties = schema.get("properties")?.as_object()?;
    properties
        .iter()
        .filter(|(name, _)| !matches!(name.as_str(), "apiVersion" | "kind" | "metadata"))
        .find_map(|(name, schema)| {
            let rest = wrong_type(schema, object.get(name)?)?;
            Some(format!(".{name}{rest}"))
        })
}

/// The first place below a value, seen from there, and why it is wrong.
fn wrong_type(schema: &Value, value: &Value) -> Option<String> {
    let kind = schema.get("type").and_then(Value::as_str)?;
    if value.is_null() {
        return None;
    }
    match (kind, value) {
        ("array", Value::Array(items)) => {
            let schema = schema.get("items")?;
            items.iter().enumerate().find_map(|(i, item)| {
                let rest = wrong_type(schema, item)?;
                Some(format!("[{i}]{rest}"))
            })
        }
        ("object", Value::Object(map)) => map.iter().find_map(|(name, value)| {
            let known = schema.get("properties").and_then(|p| p.get(name));
            let schema = known.or_else(|| schema.get("additionalProperties"))?;
            let rest = wrong_type(schema, value)?;
            Some(format!(".{name}{rest}"))
        }),
        _ => expected(kind, value).map(|why| format!(": {why}")),
    }
}

/// Why a value cannot be of a type of OpenAPI; values are printed as Go prints them.
pub(crate) fn expected(kind: &str, value: &Value) -> Option<String> {
    let shown = || patch::go_text(value);
    Some(match kind {
        "integer" | "number" if !value.is_number() => {
            format!("expected numeric (int or float), got {}", go_type(value))
        }
        "string" if !value.is_string() => {
            format!(
                "expected string, got &value.valueUnstructured{{Value:{}}}",
                go_code(value)
            )
        }
        "boolean" if !value.is_boolean() => format!("expected boolean, got &{{{}}}", shown()),
        "array" if !value.is_array() => format!("expected list, got &{{{}}}", shown()),
        "object" if !value.is_object() => format!("expected map, got &{{{}}}", shown()),
        _ => return None,
    })
}

/// What Go calls the type of a value.
fn go_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Number(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// A value as Go code.
fn go_code(value: &Value) -> String {
    match value {
        Value::Null => "interface {}(nil)".into(),
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(go_code).collect();
            format!("[]interface {{}}{{{}}}", items.join(", "))
        }
        Value::Object(map) => {
            let entries = map.iter().map(|(k, v)| format!("{k:?}:{}", go_code(v)));
            let entries: Vec<String> = entries.collect();
            format!("map[string]interface {{}}{{{}}}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

/// The text that client-side apply would keep for this configuration.
fn last_applied_text(applied: &Value) -> String {
    let mut config = without_managed_fields(applied);
    if let Some(annotations) = config
        .pointer_mut("/metadata/annotations")
        .and_then(Value::as_object_mut)
    {
        annotations.remove(LAST_APPLIED);
    }
    format!("{config}\n")
}
