//! Small kinds of which most is said once, when they are created.

use serde_json::{Value, json};

use super::go::{self, Field};
use super::{compared, immutable, not_negative};
use crate::field_error::FieldError;
use crate::meta;
use crate::names::{self, NameRule};

type Errors = Vec<FieldError>;

/// Group, kind and field, and the name that messages have for the field.
const FIXED: [(&str, &str, &str, &str); 6] = [
    ("apps", "ControllerRevision", "data", "data"),
    (
        "discovery.k8s.io",
        "EndpointSlice",
        "addressType",
        "addressType",
    ),
    (
        "networking.k8s.io",
        "IngressClass",
        "spec.controller",
        "spec.controller",
    ),
    (
        "storage.k8s.io",
        "CSIDriver",
        "spec.attachRequired",
        "spec.attachedRequired",
    ),
    (
        "storage.k8s.io",
        "CSIDriver",
        "spec.volumeLifecycleModes",
        "spec.volumeLifecycleModes",
    ),
    ("", "ResourceQuota", "spec.scopes", "spec.scopes"),
];

/// What may not change of `new`; `old` is what it replaces.
pub(super) fn fields((group, kind): (&str, &str), new: &Value, old: &Value, errors: &mut Errors) {
    for (_, _, field, path) in FIXED.iter().filter(|f| (f.0, f.1) == (group, kind)) {
        let value = meta::field(new, field);
        if compared(value) != compared(meta::field(old, field)) {
            errors.push(immutable(path, value));
        }
    }
}

pub(super) fn revision(new: &Value, errors: &mut Errors) {
    if new.get("data").is_none_or(Value::is_null) {
        errors.push(FieldError::required("data", "data is mandatory"));
    }
    not_negative(new, "revision", errors);
}

pub(super) fn ingress_class(new: &Value, errors: &mut Errors) {
    let path = "spec.controller";
    domain_path(path, &meta::field_text(new, path), errors);
}

/// A name after a domain, as controllers have it.
pub(super) fn domain_path(at: &str, path: &str, errors: &mut Errors) {
    let mut wrong = |value: &str, why: &str| {
        errors.push(FieldError::invalid(at, json!(value), why));
    };
    match path.split_once('/') {
        _ if path.is_empty() => errors.push(FieldError::required(at, "")),
        Some((domain, name)) if !domain.is_empty() && !name.is_empty() => {
            if let Some(why) = names::name_problem(NameRule::Subdomain, domain) {
                wrong(domain, &why);
            }
        }
        _ => {
            let why = "must be a domain-prefixed path (such as \"acme.io/foo\")";
            wrong(path, why);
        }
    }
}

/// What is attached, and to which node.
pub(super) fn attachment(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    const SHAPE: [Field; 3] = [
        Field("Attacher", &[]),
        Field(
            "Source",
            &[
                Field("PersistentVolumeName", &[]),
                Field("InlineVolumeSpec", &[]),
            ],
        ),
        Field("NodeName", &[]),
    ];
    let spec = new.get("spec").cloned().unwrap_or_default();
    let given = |field: &&str| meta::field(&spec, field).is_some_and(|v| !v.is_null());
    let sources = ["source.inlineVolumeSpec", "source.persistentVolumeName"];
    if sources.iter().filter(|s| given(s)).count() != 1 {
        let why = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
        errors.push(FieldError::required("spec.source", why));
    }
    if old.is_some_and(|old| compared(old.get("spec")) != compared(Some(&spec))) {
        errors.push(go::invalid("spec", &spec, &SHAPE, "field is immutable"));
    }
}
