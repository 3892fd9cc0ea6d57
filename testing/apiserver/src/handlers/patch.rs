//! patch requests.

use serde_json::{Value, json};

use super::modify::{
    Write, fields_of, is_blank, kindless, nameless, not_this_kind, reply, run, unknown,
};
use super::write::{Managed, Unknown, in_namespace};
use super::{Call, Reply, apply, read, removed_versions, write_decoding};
use crate::error::{ApiError, ApiResult};
use crate::request::Endpoint;
use crate::store::Key;
use crate::{body, duplicates, go_json, meta, negotiate, openapi, patch, protobuf};

/// Custom resources have no Go types, by which a strategic merge patch goes.
pub(super) const NO_PATCH_OF_CUSTOM: &str = "the body of the request was in an unknown format - accepted media types include: application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml";

pub(crate) async fn answer(call: &mut Call, endpoint: Endpoint) -> ApiResult<Reply> {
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
            unread = write_decoding::unknown_fields(&fields_of(&new, &["apiVersion", "kind"]));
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
        if new.get("kind") == old.get("kind") && removed_versions::is_same(&version, &resource.kind)
        {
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
