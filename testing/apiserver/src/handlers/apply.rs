//! Server-side apply requests: what may be applied, and what comes of it.

use serde_json::{Value, json};

use super::modify::{Write, check_kind, may_create, nameless, reply, run, unknown};
use super::write::{Managed, Unknown, in_namespace};
use super::{Call, Reply, write};
use crate::body::Strict;
use crate::error::{ApiError, ApiResult};
use crate::registry::{ResourceInfo, VersionInfo};
use crate::request::Endpoint;
use crate::store::Key;
use crate::{body, conversion, go_json, meta, openapi, ssa};

pub(super) async fn apply(call: &mut Call, endpoint: Endpoint) -> ApiResult<Reply> {
    let manager = call
        .query
        .get("fieldManager")
        .unwrap_or_default()
        .to_owned();
    let mut applied = body::yaml(&call.body)?;
    if !applied.is_object() && !applied.is_null() {
        let why = go_json::wrong_type(&applied, "value", "map[string]interface {}");
        return Err(ApiError::bad_request(format!(
            "error decoding YAML: error unmarshaling JSON: while decoding JSON: {why}"
        )));
    }
    let validation = unknown(call, true);
    let strict = match validation {
        Unknown::Ignore => Strict::default(),
        _ => Strict::of_yaml(&call.body),
    };
    match (validation, strict.yaml_error()) {
        (Unknown::Refuse { .. }, Some(error)) => {
            return Err(ApiError::bad_request(format!(
                "error strict decoding YAML: error converting YAML to JSON: {error}"
            )));
        }
        _ => call.warnings.extend(strict.yaml),
    }
    let wanted = call.resource.api_version(&call.version().name);
    let text = |field: &str| applied.get(field).and_then(Value::as_str);
    let version = text("apiVersion").unwrap_or_default();
    let (version, kind) = match version.matches('/').count() {
        0 | 1 => (version, text("kind").unwrap_or_default()),
        _ => ("", ""),
    };
    if !call.resource.is_custom() && (version, kind) != (&wanted, &call.resource.kind) {
        let slash = if version.contains('/') { "" } else { "/" };
        return Err(ApiError::bad_request(format!(
            "invalid object type: {slash}{version}, Kind={kind}"
        )));
    }
    if version != wanted {
        return Err(ApiError::bad_request(format!(
            "Incorrect version specified in apply patch. Specified patch version: {version}, expected: {wanted}"
        )));
    }
    if kind.is_empty() {
        return Err(ApiError::bad_request("kind must be set in an apply patch"));
    }
    check_kind(call, &mut applied)?;
    if meta::get(&applied, "managedFields").is_some_and(|m| !m.is_null()) {
        return Err(ApiError::bad_request("metadata.managedFields must be nil"));
    }
    let metadata = applied.get("metadata").filter(|m| !m.is_null());
    if let Some(why) = metadata.and_then(|m| ssa::expected("object", m)) {
        return Err(untyped(&applied, &format!(".metadata: {why}")));
    }
    let key = Key::new(&call.target.namespace, &call.target.name);
    let sent = meta::name(&applied).to_owned();
    if !sent.is_empty() && sent != key.name {
        return Err(ApiError::bad_request(format!(
            "the name of the object ({sent}) does not match the name on the URL ({})",
            key.name
        )));
    }
    meta::set(&mut applied, "name", json!(key.name));
    if call.resource.namespaced {
        in_namespace(&applied, &key.namespace)?;
    }
    if let Some(problem) = type_problem(call, &applied) {
        return Err(untyped(&applied, &problem));
    }
    if !call.resource.is_custom()
        && let Some(why) = openapi::type_problem(
            &call.resource.group,
            &call.version().name,
            &call.resource.kind,
            &applied,
        )
    {
        let kind = &call.resource.kind;
        return Err(ApiError::new(
            500,
            "",
            format!(
                "failed to convert new object ({}) to proper version: unable to convert unstructured object to {wanted}, Kind={kind}: {why}",
                as_sent(&applied)
            ),
        ));
    }
    keep_owned(call, endpoint, &mut applied);

    let force = call.query.flag("force");
    let subresource = endpoint.subresource();
    let api_version = call.resource.api_version(&call.version().name);
    let resource = call.resource.clone();
    let version = &resource.versions[call.version];
    let custom = resource.is_custom();
    let now = meta::rfc3339(call.server.now());
    let sent_version = meta::get(&applied, "resourceVersion")
        .filter(|v| v.is_string())
        .cloned();
    let uid = meta::uid(&applied).to_owned();
    meta::unset(&mut applied, "resourceVersion");
    let next = |live: Option<&Value>, versions: &_, needed: &mut _| -> ApiResult<Value> {
        if let Some(live) = live {
            may_merge(&resource, version, live, &applied)?;
        }
        let made = ssa::apply(
            live,
            &applied,
            versions,
            &manager,
            subresource,
            &api_version,
            force,
            &now,
        );
        let mut new = made.map_err(|refused| match refused {
            ssa::ApplyError::Invalid(message) => untyped(&applied, &message),
            refused => apply_error(refused, needed),
        })?;
        if custom {
            // Whatever was applied as the time of creation: it is the live object's.
            meta::carry(live.unwrap_or(&Value::Null), &mut new, "creationTimestamp");
        }
        if live.is_none() && !key.namespace.is_empty() {
            meta::set(&mut new, "namespace", json!(key.namespace));
        }
        if let (Some(_), Some(version)) = (live, &sent_version) {
            meta::set(&mut new, "resourceVersion", version.clone());
        }
        if live.is_some() && !uid.is_empty() {
            meta::set(&mut new, "uid", json!(uid));
        }
        Ok(new)
    };
    let mut versions = call.resource.merging();
    // Between looking and writing the object may come or go: then it is the other case.
    loop {
        let mut needed = None;
        if call.server.store.get(&call.resource.table, &key).is_some() {
            let write = Write::Update {
                key: &key,
                endpoint,
                managed: Managed::Done,
                next: &mut |live| next(Some(live), &versions, &mut needed),
            };
            let strict = call.strict.clone();
            let written = run(call, true, write).await;
            if let Some(needed) = needed {
                conversion::learn(&call.server, &call.resource, &mut versions, needed).await?;
                call.strict = strict;
                continue;
            }
            match written {
                Err(error) if error.is_not_found_of(&call.resource) => continue,
                written => return reply(call, 200, &written?).await,
            }
        }
        if endpoint != Endpoint::Main {
            return Err(ApiError::not_found(&call.resource, &key.name));
        }
        if sent.is_empty() {
            return Err(nameless(&key.name));
        }
        if !uid.is_empty() {
            let why = format!(
                "uid mismatch: the provided object specified uid {uid}, and no existing object was found"
            );
            return Err(ApiError::conflict(&call.resource, &key.name, &why));
        }
        may_create(call)?;
        let mut object = next(None, &versions, &mut needed)?;
        // Nobody owns it and it is not stored, but mutating webhooks see it.
        meta::carry(&applied, &mut object, "deletionTimestamp");
        let write = Write::Create {
            object,
            namespace: &key.namespace,
            managed: Managed::Done,
        };
        match run(call, true, write).await {
            Err(error) if error.is_already_exists() => {}
            written => return reply(call, 201, &written?).await,
        }
    }
}

/// What of an applied configuration the schema cannot make sense of. Unlike other writes, an apply must be understood
/// in full: who does not know a field cannot own it.
fn type_problem(call: &Call, applied: &Value) -> Option<String> {
    let (resource, version) = (&call.resource, call.version());
    match &version.structural {
        Some(schema) => {
            let own = version.schema.as_deref().unwrap_or(&Value::Null);
            ssa::type_problem(own, applied).or_else(|| {
                let path = schema.undeclared(applied)?;
                Some(format!(".{path}: field not declared in schema"))
            })
        }
        None => {
            let (group, kind) = (&resource.group, &resource.kind);
            openapi::applied_problem(group, &version.name, kind, applied)
        }
    }
}

/// A custom resource takes part in a merge only if its schema, and those of its other writers, make sense of all of it.
fn may_merge(
    resource: &ResourceInfo,
    version: &VersionInfo,
    live: &Value,
    applied: &Value,
) -> ApiResult<()> {
    let refused = |why: String| Err(ApiError::new(500, "", why));
    if let Some(why) = write::mistyped(version, live) {
        let live = as_sent(live);
        return refused(format!(
            "failed to create typed live object ({live}): {why}"
        ));
    }
    let api_version = resource.api_version(&version.name);
    for (which, object) in [("old", live), ("new", applied)] {
        if let Some(field) = write::undeclared(resource, &api_version, live, object) {
            return refused(format!(
                "failed to convert {which} object: .{field}: field not declared in schema"
            ));
        }
    }
    Ok(())
}

fn untyped(applied: &Value, why: &str) -> ApiError {
    let sent = as_sent(applied);
    let message = format!("failed to create typed patch object ({sent}): {why}");
    ApiError::new(500, "", message)
}

/// What an applied object says of itself: who applies need not say where.
fn as_sent(applied: &Value) -> String {
    let text = |field: &str| {
        applied
            .get(field)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let version = match text("apiVersion") {
        core if !core.contains('/') => format!("/{core}"),
        version => version.to_owned(),
    };
    let (namespace, name) = (meta::namespace(applied), meta::name(applied));
    format!("{namespace}/{name}; {version}, Kind={}", text("kind"))
}

/// Drops what this endpoint resets anyway, so that the manager does not come to own it.
fn keep_owned(call: &Call, endpoint: Endpoint, applied: &mut Value) {
    let Some(map) = applied.as_object_mut() else {
        return;
    };
    match endpoint {
        Endpoint::Main if call.version().has_status() => {
            map.remove("status");
        }
        Endpoint::Main | Endpoint::Finalize => {}
        Endpoint::Status if call.resource.is_custom() => {
            map.remove("spec");
        }
        Endpoint::Status | Endpoint::Approval => {
            map.retain(|field, _| {
                matches!(
                    field.as_str(),
                    "apiVersion" | "kind" | "metadata" | "status"
                )
            });
            if let Some(metadata) = map.get_mut("metadata").and_then(Value::as_object_mut) {
                metadata.retain(|field, _| {
                    matches!(
                        field.as_str(),
                        "name" | "namespace" | "uid" | "resourceVersion"
                    )
                });
            }
        }
    }
}

/// The answer to an apply that is refused, or that waits for what is left in `needed`.
pub(crate) fn apply_error(
    refused: ssa::ApplyError,
    needed: &mut Option<ssa::Unconverted>,
) -> ApiError {
    let text = refused.to_string();
    match refused {
        ssa::ApplyError::Invalid(_) => ApiError::bad_request(text),
        ssa::ApplyError::Gone(_) => ApiError::new(500, "", text),
        ssa::ApplyError::Unconverted(what) => {
            *needed = Some(what);
            ApiError::internal(text)
        }
        ssa::ApplyError::Conflicts(conflicts) => {
            let causes = conflicts.iter().map(|c| json!({"reason": "FieldManagerConflict", "message": c.message(), "field": c.field}));
            ApiError::new(409, "Conflict", text).causes(causes.collect())
        }
    }
}
