//! create, update and patch requests.

use serde_json::{Value, json};

use super::fitting::in_namespace;
use super::granting::Asker;
use super::write::{Managed, Next, Unknown, Writer, Written};
use super::{Call, Reply, apply, earlier, fitting, read};
use crate::admission::Admission;
use crate::body::Strict;
use crate::error::{ApiError, ApiResult};
use crate::field_error::FieldError;
use crate::registry::ResourceInfo;
use crate::state::Server;
use crate::store::Key;
use crate::strategy::Endpoint;
use crate::{access, body, crd, duplicates, go_json, meta, negotiate, openapi, patch, protobuf};

/// Decodes the body as one object of the call's kind, filling in kind and apiVersion where they are left out.
pub(crate) fn decode(call: &mut Call) -> ApiResult<Value> {
    let content = negotiate::content_type(&call.headers);
    let mut object = body::decode_as(&call.resource.kind, &content, &call.body)?;
    check_kind(call, &mut object)?;
    Ok(object)
}

/// Why an object of another kind than the call's cannot be read.
fn not_this_kind(server: &Server, resource: &ResourceInfo, version: &str, kind: &str) -> String {
    let short = version.rsplit('/').next().unwrap_or_default();
    let (group, _) = version.rsplit_once('/').unwrap_or_default();
    let package = |group: &str| match group.split('.').next() {
        None | Some("") => "core".to_owned(),
        Some(first) => first.to_owned(),
    };
    let registry = server.registry();
    // Lists and answers are kinds too, though no resources.
    let listed = kind.strip_suffix("List").filter(|of| !of.is_empty());
    let list = listed.is_some_and(|of| registry.by_kind(group, short, of).is_some());
    let other = list || version == "v1" && matches!(kind, "List" | "Status");
    match other || registry.by_kind(group, short, kind).is_some() {
        true => format!(
            "converting ({short}.{kind}) to ({}.{}): unknown conversion",
            package(&resource.group),
            resource.kind
        ),
        false => format!(
            "no kind {kind:?} is registered for version {version:?} in scheme \"pkg/api/legacyscheme/scheme.go:30\""
        ),
    }
}

/// The fields of an object but for some.
fn fields_of(object: &Value, known: &[&str]) -> Vec<String> {
    let fields = object.as_object().into_iter().flat_map(|o| o.keys());
    fields
        .filter(|f| !known.contains(&f.as_str()))
        .cloned()
        .collect()
}

pub(super) fn check_kind(call: &mut Call, object: &mut Value) -> ApiResult<()> {
    if object.is_null() {
        *object = json!({});
    }
    if !object.is_object() {
        return Err(ApiError::bad_request("the request body is not an object"));
    }
    if call.resource.is_custom() && is_blank(object, "kind") {
        let sent = String::from_utf8_lossy(&call.body);
        return Err(ApiError::bad_request(format!(
            "the object provided is unrecognized (must be of type {}): {} ({})",
            call.resource.kind,
            kindless(&sent),
            body::summary(&call.body)
        )));
    }
    let wanted = call.resource.api_version(&call.version().name);
    let kind = object
        .get("kind")
        .and_then(Value::as_str)
        .unwrap_or(&call.resource.kind)
        .to_owned();
    // The version of a custom resource does not go without saying.
    let unsaid = match call.resource.is_custom() {
        true => "",
        false => &wanted,
    };
    let version = object
        .get("apiVersion")
        .and_then(Value::as_str)
        .filter(|version| !version.is_empty())
        .unwrap_or(unsaid)
        .to_owned();
    if kind != call.resource.kind && call.resource.is_custom() {
        let why = format!("must be {}", call.resource.kind);
        let error = FieldError::invalid("kind", json!(kind), why);
        return Err(ApiError::invalid_kind(
            &call.resource,
            &kind,
            meta::name(object),
            &[error],
        ));
    }
    if kind != call.resource.kind {
        let why = not_this_kind(&call.server, &call.resource, &version, &kind);
        let short = version.rsplit('/').next().unwrap_or_default();
        let message = format!(
            "{kind} in version {short:?} cannot be handled as a {}: {why}",
            call.resource.kind
        );
        return Err(ApiError::bad_request(message));
    }
    if version.matches('/').count() > 1 {
        return Err(ApiError::bad_request(format!(
            "the object provided is unrecognized (must be of type {}): unexpected GroupVersion string: {version} ({})",
            call.resource.kind,
            body::summary(&call.body)
        )));
    }
    let (group, short) = version.rsplit_once('/').unwrap_or(("", &version));
    let known = || {
        let registry = call.server.registry();
        registry.by_kind(group, short, &kind).is_some() || earlier::is_known(&version, &kind)
    };
    if version != wanted && !call.resource.is_custom() && !known() {
        let why = not_this_kind(&call.server, &call.resource, &version, &kind);
        return Err(ApiError::bad_request(format!(
            "{kind} in version {short:?} cannot be handled as a {kind}: {why}"
        )));
    }
    if version != wanted {
        let other = version.rsplit_once('/').map(|(group, _)| group);
        if other == Some(&call.resource.group) && unknown(call, false) == Unknown::Warn {
            // It is read as what it says it is, of which there may be no schema.
            let dropped = match call.resource.schema_of(&json!(version)) {
                Some(schema) => schema.prune(&mut object.clone()),
                None if call.resource.is_custom() => {
                    fields_of(object, &["apiVersion", "kind", "metadata"])
                }
                None => {
                    openapi::prune(group, short, &kind, &mut object.clone()).unwrap_or_default()
                }
            };
            call.warnings.extend(fitting::unknown_fields(&dropped));
        }
        return Err(ApiError::bad_request(format!(
            "the API version in the data ({version}) does not match the expected API version ({wanted})"
        )));
    }
    object["kind"] = json!(kind);
    object["apiVersion"] = json!(version);
    Ok(())
}

/// Whether an object does not have a text in this field.
fn is_blank(object: &Value, field: &str) -> bool {
    let value = object.get(field);
    value.is_none_or(|v| v.is_null() || v == "")
}

/// An object does not say its name, which the URL alone does not settle.
pub(super) fn nameless(name: &str) -> ApiError {
    ApiError::bad_request(format!(
        "the name of the object ({name} based on URL) was undeterminable: name must be provided"
    ))
}

/// Why an object that does not say its kind cannot be read, where the resource does not tell.
fn kindless(sent: &str) -> String {
    format!("Object 'Kind' is missing in '{sent}'")
}

pub(super) fn unknown(call: &Call, patch: bool) -> Unknown {
    match call.query.get("fieldValidation") {
        Some("Strict") => Unknown::Refuse { patch },
        Some("Ignore") => Unknown::Ignore,
        _ => Unknown::Warn,
    }
}

/// What field validation finds in the body of an object.
fn strict(call: &Call) -> ApiResult<Strict> {
    if unknown(call, false) == Unknown::Ignore {
        return Ok(Strict::default());
    }
    let content = negotiate::content_type(&call.headers);
    Ok(Strict::of(&content, &call.body))
}

/// What to write.
pub(crate) enum Write<'w> {
    Create {
        object: Value,
        namespace: &'w str,
        managed: Managed,
    },
    Update {
        key: &'w Key,
        endpoint: Endpoint,
        managed: Managed,
        next: Next<'w>,
    },
}

/// Runs a write with the call's parameters, and what follows from a change.
pub(crate) async fn run(call: &mut Call, patch: bool, write: Write<'_>) -> ApiResult<Written> {
    let admission = call.admission();
    run_admitted(call, patch, Some(admission), write).await
}

/// The same for a write that is admitted like this, or was admitted already.
pub(crate) async fn run_admitted(
    call: &mut Call,
    patch: bool,
    admission: Option<Admission>,
    write: Write<'_>,
) -> ApiResult<Written> {
    let manager = call.manager();
    let (server, resource) = (call.server.clone(), call.resource.clone());
    let strict = std::mem::take(&mut call.strict);
    let (Write::Create { managed, .. } | Write::Update { managed, .. }) = &write;
    let unknown = match managed {
        // Of what is applied the fields were looked at before.
        Managed::Done => Unknown::Ignore,
        _ => unknown(call, patch),
    };
    let mut writer = Writer {
        server: &server,
        resource: &resource,
        version: call.version(),
        manager: &manager,
        dry_run: call.query.get("dryRun") == Some("All"),
        unknown,
        patch,
        strict,
        patch_text: call.patch_text.clone(),
        warnings: Vec::new(),
        admission,
        asker: Some(Asker {
            user: &call.user,
            name: &call.target.name,
        }),
    };
    let written = match write {
        Write::Create {
            object,
            namespace,
            managed,
        } => writer.create(object, namespace, managed).await,
        Write::Update {
            key,
            endpoint,
            managed,
            next,
        } => writer.update(key, endpoint, managed, next).await,
    };
    let warnings = std::mem::take(&mut writer.warnings);
    call.warnings.extend(warnings);
    let written = written?;
    call.changed |= written.changed;
    if written.changed && resource.table == crd::TABLE {
        crd::life::changed(&server, meta::name(&written.object.value));
    }
    Ok(written)
}

pub(super) async fn reply(call: &Call, code: u16, written: &Written) -> ApiResult<Reply> {
    read::is_one(call)?;
    Ok(Reply::bytes(
        code,
        read::shown(call, &written.object).await?,
    ))
}

pub(crate) async fn create(call: &mut Call) -> ApiResult<Reply> {
    let namespace = call.target.namespace.clone();
    let homeless = call.resource.namespaced && namespace.is_empty();
    if !call.target.name.is_empty() || homeless && !call.target.placeless {
        return Err(ApiError::method_not_allowed());
    }
    let object = decode(call)?;
    if homeless {
        let error = FieldError::required("metadata.namespace", "");
        return Err(ApiError::invalid(
            &call.resource,
            meta::name(&object),
            &[error],
        ));
    }
    call.strict = strict(call)?;
    let write = Write::Create {
        object,
        namespace: &namespace,
        managed: Managed::Track,
    };
    let written = run(call, false, write).await?;
    reply(call, 201, &written).await
}

/// Whether the user may create what an update or apply did not find.
pub(super) fn may_create(call: &Call) -> ApiResult<()> {
    access::authorize(&call.server, &call.user, "create", &call.target).map(drop)
}

pub(crate) async fn replace(call: &mut Call, endpoint: Endpoint) -> ApiResult<Reply> {
    let mut object = decode(call)?;
    call.strict = strict(call)?;
    let key = Key::new(&call.target.namespace, &call.target.name);
    if meta::name(&object).is_empty() {
        return Err(nameless(&key.name));
    }
    if meta::name(&object) != key.name {
        let message = format!(
            "the name of the object ({}) does not match the name on the URL ({})",
            meta::name(&object),
            key.name
        );
        return Err(ApiError::bad_request(message));
    }
    if call.resource.namespaced {
        in_namespace(&object, &key.namespace)?;
        meta::set(&mut object, "namespace", json!(key.namespace));
    }
    let exists = call.server.store.get(&call.resource.table, &key).is_some();
    if !exists && call.resource.traits.create_on_update && endpoint == Endpoint::Main {
        may_create(call)?;
        meta::set(&mut object, "name", json!(key.name));
        meta::unset(&mut object, "resourceVersion");
        let write = Write::Create {
            object,
            namespace: &key.namespace,
            managed: Managed::Track,
        };
        let written = run(call, false, write).await?;
        return reply(call, 201, &written).await;
    }
    let resource = call.resource.clone();
    let write = Write::Update {
        key: &key,
        endpoint,
        managed: Managed::Track,
        next: &mut |old| {
            let (sent, is) = (meta::uid(&object), meta::uid(old));
            if !sent.is_empty() && sent != is {
                let why = format!(
                    "Precondition failed: UID in precondition: {sent}, UID in object meta: {is}"
                );
                return Err(ApiError::conflict(&resource, &key.name, &why));
            }
            Ok(object.clone())
        },
    };
    let written = run(call, false, write).await?;
    reply(call, 200, &written).await
}

/// Custom resources have no Go types, by which a strategic merge patch goes.
pub(super) const NO_PATCH_OF_CUSTOM: &str = "the body of the request was in an unknown format - accepted media types include: application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml";

pub(crate) async fn patch(call: &mut Call, endpoint: Endpoint) -> ApiResult<Reply> {
    let kind = negotiate::content_type(&call.headers);
    if kind == "application/apply-patch+yaml" {
        return apply::apply(call, endpoint).await;
    }
    let known = [
        "application/json-patch+json",
        "application/merge-patch+json",
    ];
    if call.resource.is_custom() && !known.contains(&kind.as_str()) {
        return Err(ApiError::unsupported_media_type(NO_PATCH_OF_CUSTOM));
    }
    // Who patches nothing hears of that first.
    read::find(call)?;
    let checked = unknown(call, true) != Unknown::Ignore;
    let refused = matches!(unknown(call, true), Unknown::Refuse { .. });
    let body = match kind.as_str() {
        "application/json-patch+json" if checked => {
            patch::decode_operations(&call.body).map_err(|why| undecodable(&why))?
        }
        "application/json-patch+json" => body::json(&call.body)?,
        "application/merge-patch+json" if checked && call.body.trim_ascii() != b"null" => {
            patch::decode_object(&call.body).map_err(|why| undecodable(&why))?
        }
        "application/merge-patch+json" => {
            body::json(&call.body).map_err(|_| ApiError::bad_request("Invalid JSON Patch"))?
        }
        "application/strategic-merge-patch+json" => {
            patch::decode_object(&call.body).map_err(ApiError::bad_request)?
        }
        _ => {
            return Err(ApiError::unsupported_media_type("415: Unsupported Media Type").generic());
        }
    };
    if kind == "application/merge-patch+json" && body.is_null() {
        return Err(ApiError::bad_request("Invalid JSON Patch"));
    }
    if checked && kind == "application/json-patch+json" {
        call.strict.operations = patch::odd_operations(&body, &duplicates::in_json(&call.body));
    } else if checked {
        call.strict.json = duplicates::in_json(&call.body);
    }
    if kind == "application/strategic-merge-patch+json" {
        call.patch_text = Some(patch::go_text(&body));
    }
    let key = Key::new(&call.target.namespace, &call.target.name);
    let api_version = call.resource.api_version(&call.version().name);
    let of = protobuf::table::root_name(&api_version, &call.resource.kind).unwrap_or_default();
    let (server, resource) = (call.server.clone(), call.resource.clone());
    // What nobody could read of an object without a version.
    let mut unread = Vec::new();
    let mut next = |old: &Value| -> ApiResult<Value> {
        let mut new = old.clone();
        let done = match kind.as_str() {
            "application/json-patch+json" => patch::json_patch(&mut new, &body),
            "application/merge-patch+json" => {
                patch::merge(&mut new, &body);
                Ok(())
            }
            _ => {
                let done = patch::strategic(&mut new, &body, of);
                for field in ["kind", "apiVersion"] {
                    let found = match &body[field] {
                        Value::Number(_) => "int64",
                        Value::Bool(_) => "bool",
                        Value::Array(_) => "slice",
                        Value::Object(_) => "map",
                        _ => continue,
                    };
                    let why = format!("cannot convert {found} to string");
                    return Err(ApiError::invalid_patch_text(&patch::go_text(&body), &why));
                }
                // The server knows the type of the object and does not read it from the patch.
                for field in ["kind", "apiVersion"] {
                    if let Some(own) = old.get(field) {
                        new[field] = own.clone();
                    }
                }
                done
            }
        };
        done.map_err(patch_error)?;
        if !new.is_object() {
            let why = body::no_object(&new);
            let why = format!("couldn't get version/kind; json parse error: {why}");
            return Err(ApiError::invalid_patch(&new, &why));
        }
        if new
            .get("metadata")
            .is_some_and(|m| !m.is_object() && !m.is_null())
        {
            // Its type is refused first.
            return Ok(new);
        }
        for field in ["apiVersion", "kind"] {
            let value = new.get(field).filter(|v| !v.is_null() && !v.is_string());
            if let Some(value) = value {
                let whose = format!("struct field .{field}");
                let why = go_json::wrong_type(value, &whose, "string");
                let why = format!("couldn't get version/kind; json parse error: {why}");
                return Err(ApiError::invalid_patch(&new, &why));
            }
        }
        let version = new
            .get("apiVersion")
            .and_then(Value::as_str)
            .unwrap_or_default();
        if version.matches('/').count() > 1 {
            let why = format!("unexpected GroupVersion string: {version}");
            return Err(ApiError::invalid_patch(&new, &why));
        }
        if is_blank(&new, "kind") {
            if resource.is_custom() {
                return Err(ApiError::invalid_patch(&new, &kindless(&new.to_string())));
            }
            new["kind"] = json!(resource.kind);
        }
        in_namespace(&new, meta::namespace(old))?;
        meta::carry(old, &mut new, "namespace");
        let unversioned = is_blank(&new, "apiVersion");
        if unversioned && !resource.is_custom() && checked {
            unread = fitting::unknown_fields(&fields_of(&new, &["apiVersion", "kind"]));
            if refused {
                let why = format!("strict decoding error: {}", unread.join(", "));
                unread.clear();
                return Err(ApiError::invalid_patch(&new, &why));
            }
        }
        if meta::name(&new).is_empty() || unversioned && !resource.is_custom() {
            return Err(nameless(meta::name(old)));
        }
        let version = meta::field_text(&new, "apiVersion");
        if new.get("kind") == old.get("kind") && earlier::is_same(&version, &resource.kind) {
            new["apiVersion"] = old["apiVersion"].clone();
        }
        let fields = ["kind", "apiVersion"];
        // The writer refuses what does not say its version.
        let told = &fields[..if unversioned { 1 } else { 2 }];
        if told.iter().any(|f| new.get(f) != old.get(f)) {
            let text = |field: &str| new.get(field).and_then(Value::as_str).unwrap_or_default();
            let (version, kind) = (text("apiVersion"), text("kind"));
            let (group, short) = version.rsplit_once('/').unwrap_or(("", version));
            // It is read as what it says it is before anybody asks whether it may be that.
            let why = openapi::type_problem(group, short, kind, &new)
                .unwrap_or_else(|| not_this_kind(&server, &resource, version, kind));
            return Err(ApiError::invalid_patch(&new, &why));
        }
        if meta::name(&new) != meta::name(old) {
            return Err(ApiError::bad_request(format!(
                "the name of the object ({}) does not match the name on the URL ({})",
                meta::name(&new),
                meta::name(old)
            )));
        }
        Ok(new)
    };
    let write = Write::Update {
        key: &key,
        endpoint,
        managed: Managed::Track,
        next: &mut next,
    };
    let written = run(call, true, write).await;
    call.warnings.extend(unread);
    reply(call, 200, &written?).await
}

fn undecodable(why: &str) -> ApiError {
    ApiError::bad_request(format!("error decoding patch: {why}"))
}

fn patch_error(error: patch::PatchError) -> ApiError {
    match error.code() {
        400 => ApiError::bad_request(error.message),
        500 => ApiError::new(500, "", error.message),
        413 => ApiError::new(
            413,
            "RequestEntityTooLarge",
            format!("Request entity too large: {}", error.message),
        ),
        code => ApiError::new(
            code,
            "Invalid",
            "the server rejected our request due to an error in our request",
        )
        .generic(),
    }
}
