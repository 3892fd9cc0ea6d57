//! create and update requests, and what they share with patches.

use serde_json::{Value, json};

use super::crd_lifecycle;
use super::write::{Managed, Next, Requester, Unknown, Writer, Written, in_namespace};
use super::{Call, Reply, read, removed_versions, write_decoding};
use crate::admission::Admission;
use crate::body::Strict;
use crate::builtin::crd;
use crate::error::{ApiError, ApiResult};
use crate::field_error::FieldError;
use crate::registry::ResourceInfo;
use crate::request::Endpoint;
use crate::state::Server;
use crate::store::Key;
use crate::{access, body, meta, negotiate, openapi};

/// Decodes the body as one object of the call's kind, filling in kind and apiVersion where they are left out.
pub(crate) fn decode(call: &mut Call) -> ApiResult<Value> {
    let content = negotiate::content_type(&call.headers);
    let mut object = body::decode_as(&call.resource.kind, &content, &call.body)?;
    check_kind(call, &mut object)?;
    Ok(object)
}

/// Why an object of another kind than the call's cannot be read.
pub(super) fn not_this_kind(
    server: &Server,
    resource: &ResourceInfo,
    version: &str,
    kind: &str,
) -> String {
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
pub(super) fn fields_of(object: &Value, known: &[&str]) -> Vec<String> {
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
        registry.by_kind(group, short, &kind).is_some()
            || removed_versions::is_known(&version, &kind)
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
            call.warnings
                .extend(write_decoding::unknown_fields(&dropped));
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
pub(super) fn is_blank(object: &Value, field: &str) -> bool {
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
pub(super) fn kindless(sent: &str) -> String {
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
        requester: Some(Requester {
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
        crd_lifecycle::changed(&server, meta::name(&written.object.value));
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
