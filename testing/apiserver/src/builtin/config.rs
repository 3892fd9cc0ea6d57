//! ConfigMaps and Secrets.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use super::immutable;
use crate::field_error::FieldError;
use crate::go_base64;

/// `stringData` is written into `data` and never stored.
pub(super) fn secret_data(object: &mut Value) {
    let Some(map) = object.as_object_mut() else {
        return;
    };
    if let Some(Value::Object(plain)) = map.remove("stringData") {
        let data = map.entry("data").or_insert_with(|| json!({}));
        if !data.is_object() {
            *data = json!({});
        }
        for (key, value) in plain {
            data[key] = json!(STANDARD.encode(value.as_str().unwrap_or_default()));
        }
    }
}

/// Maps without entries are as good as none, and not stored.
pub(super) fn drop_empty(object: &mut Value, fields: &[&str]) {
    if let Some(map) = object.as_object_mut() {
        let empty = |v: &Value| v.as_object().is_some_and(Map::is_empty);
        map.retain(|name, value| !(fields.contains(&name.as_str()) && empty(value)));
    }
}

/// The keys that the type of a Secret asks for.
fn secret_keys(object: &Value, errors: &mut Vec<FieldError>) {
    let has = |key: &str| object.pointer(&format!("/data/{key}")).is_some();
    let kind = object
        .get("type")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let wanted: &[&str] = match kind {
        "kubernetes.io/tls" => &["tls.crt", "tls.key"],
        "kubernetes.io/dockerconfigjson" => &[".dockerconfigjson"],
        "kubernetes.io/dockercfg" => &[".dockercfg"],
        "kubernetes.io/ssh-auth" => &["ssh-privatekey"],
        "kubernetes.io/basic-auth" if !has("username") && !has("password") => {
            &["username", "password"]
        }
        _ => &[],
    };
    const ACCOUNT: &str = "kubernetes.io/service-account.name";
    let annotated = |key: &str| {
        let annotations = crate::meta::get(object, "annotations");
        let value = annotations.and_then(|a| a.get(key));
        value.and_then(Value::as_str).is_some_and(|v| !v.is_empty())
    };
    if kind == "kubernetes.io/service-account-token" && !annotated(ACCOUNT) {
        let path = format!("metadata.annotations[{ACCOUNT}]");
        errors.push(FieldError::required(path, ""));
    }
    if let Some(config) = object
        .pointer("/data/.dockerconfigjson")
        .filter(|_| kind == "kubernetes.io/dockerconfigjson")
    {
        let decoded = go_base64::decode(config.as_str().unwrap_or_default());
        if serde_json::from_slice::<Value>(&decoded).is_err() {
            let first = String::from_utf8_lossy(&decoded).chars().next();
            let why = match first {
                Some(first) => {
                    format!("invalid character '{first}' looking for beginning of value")
                }
                None => "unexpected end of JSON input".into(),
            };
            let hidden = json!("<secret contents redacted>");
            errors.push(FieldError::invalid("data[.dockerconfigjson]", hidden, why));
        }
    }
    for key in wanted.iter().filter(|key| !has(key)) {
        errors.push(FieldError::required(format!("data[{key}]"), ""));
    }
}

/// Bytes that the values of one object have at most.
const MOST: usize = 1024 * 1024;

/// Bytes that a key has at most.
const LONGEST: usize = 253;

/// The rules of a ConfigMap; `old` is what it replaces.
pub(super) fn config_map(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    sealed(new, old, &["data", "binaryData"], errors);
    let values = |field: &str| new.get(field).and_then(Value::as_object);
    let mut size = 0;
    for (key, value) in values("data").into_iter().flatten() {
        check_key("data", key, errors);
        if values("binaryData").is_some_and(|binary| binary.contains_key(key)) {
            let why = "duplicate of key present in binaryData";
            errors.push(FieldError::invalid(format!("data[{key}]"), json!(key), why));
        }
        size += value.as_str().map_or(0, str::len);
    }
    for (key, value) in values("binaryData").into_iter().flatten() {
        check_key("binaryData", key, errors);
        size += decoded(value);
    }
    if size > MOST {
        // It is about the whole object.
        errors.push(too_large("[]"));
    }
}

/// The rules of a Secret; `old` is what it replaces.
pub(super) fn secret(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    if old.is_some_and(|old| old.get("type") != new.get("type")) {
        errors.push(immutable("type", new.get("type")));
    }
    sealed(new, old, &["data"], errors);
    let data = new.get("data").and_then(Value::as_object);
    let mut size = 0;
    for (key, value) in data.into_iter().flatten() {
        check_key("data", key, errors);
        size += decoded(value);
    }
    if size > MOST {
        errors.push(too_large("data"));
    }
    secret_keys(new, errors);
}

/// What is once declared immutable stays so, with all its values.
fn sealed(new: &Value, old: Option<&Value>, fields: &[&str], errors: &mut Vec<FieldError>) {
    let is = |object: &Value| object.get("immutable") == Some(&Value::Bool(true));
    let Some(old) = old.filter(|old| is(old)) else {
        return;
    };
    let mut forbid = |field: &str| {
        let why = "field is immutable when `immutable` is set";
        errors.push(FieldError::forbidden(field, why));
    };
    if !is(new) {
        forbid("immutable");
    }
    for field in fields.iter().filter(|f| old.get(**f) != new.get(**f)) {
        forbid(field);
    }
}

/// The rules of a key of the map in `field`.
fn check_key(field: &str, key: &str, errors: &mut Vec<FieldError>) {
    for why in key_problems(key) {
        let path = format!("{field}[{key}]");
        errors.push(FieldError::invalid(path, json!(key), why));
    }
}

/// All that is wrong with the key of an entry.
pub(super) fn key_problems(key: &str) -> Vec<String> {
    let mut problems = Vec::new();
    if key.len() > LONGEST {
        problems.push(format!("must be no more than {LONGEST} characters"));
    }
    let fits = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
    if key.is_empty() || !key.bytes().all(fits) {
        let why = "a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')";
        problems.push(why.into());
    }
    match key {
        "." => problems.push("must not be '.'".into()),
        ".." => problems.push("must not be '..'".into()),
        key if key.starts_with("..") => problems.push("must not start with '..'".into()),
        _ => {}
    }
    problems
}

/// How many bytes a text in base64 stands for. That it can be read was checked with its type.
fn decoded(value: &Value) -> usize {
    let text = value.as_str().unwrap_or_default();
    let digits = text.bytes().filter(|b| !matches!(b, b'=' | b'\r' | b'\n'));
    digits.count() * 3 / 4
}

fn too_large(path: &str) -> FieldError {
    FieldError::too_long(path, MOST as u64)
}
