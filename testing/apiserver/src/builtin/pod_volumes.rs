//! The volumes that a pod brings along (pkg/apis/core/validation).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{environment, list, storage, text, volume_sources};
use crate::field_error::FieldError;
use crate::names::{self, NameRule};
use crate::quantity;

type Errors = Vec<FieldError>;

/// In the order in which they are looked at: the second and later ones are refused.
const SOURCES: [&str; 29] = [
    "emptyDir",
    "hostPath",
    "gitRepo",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "secret",
    "nfs",
    "iscsi",
    "glusterfs",
    "persistentVolumeClaim",
    "rbd",
    "cinder",
    "cephfs",
    "flocker",
    "downwardAPI",
    "fc",
    "azureFile",
    "configMap",
    "vsphereVolume",
    "quobyte",
    "azureDisk",
    "storageos",
    "photonPersistentDisk",
    "portworxVolume",
    "scaleIO",
    "projected",
    "csi",
    "ephemeral",
    "image",
];

/// The fields of a pod that a file can tell, beside single labels and annotations.
const FIELDS: [&str; 5] = [
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
];

/// The names of the volumes that can be mounted: those with which nothing is wrong.
pub(super) fn validate<'v>(spec: &'v Value, path: &str, errors: &mut Errors) -> BTreeSet<&'v str> {
    let mut good = BTreeSet::new();
    for (i, volume) in list(spec, "volumes").iter().enumerate() {
        let before = errors.len();
        let at = format!("{path}.volumes[{i}]");
        let name = text(volume, "name");
        if name.is_empty() {
            errors.push(FieldError::required(format!("{at}.name"), ""));
        } else if let Some(why) = names::name_problem(NameRule::Label, name) {
            errors.push(FieldError::invalid(format!("{at}.name"), json!(name), why));
        } else if good.contains(name) {
            errors.push(FieldError::duplicate(format!("{at}.name"), json!(name)));
        }
        let given = SOURCES
            .iter()
            .filter(|s| volume.get(**s).is_some_and(|v| !v.is_null()));
        for source in given.skip(1) {
            let why = "may not specify more than 1 volume type";
            errors.push(FieldError::forbidden(format!("{at}.{source}"), why));
        }
        volume_sources::validate(volume, &at, errors);
        source(volume, &at, errors);
        if errors.len() == before {
            good.insert(name);
        }
    }
    good
}

/// What only pods can name.
fn source(volume: &Value, at: &str, errors: &mut Errors) {
    let given = |source: &str| volume.get(source).filter(|s| s.is_object());
    for (source, field) in [
        ("configMap", "name"),
        ("persistentVolumeClaim", "claimName"),
        ("secret", "secretName"),
    ] {
        if given(source).is_some_and(|s| text(s, field).is_empty()) {
            errors.push(FieldError::required(format!("{at}.{source}.{field}"), ""));
        }
    }
    for source in ["configMap", "secret", "downwardAPI", "projected"] {
        if let Some(files) = given(source) {
            rights(files, "defaultMode", &format!("{at}.{source}"), errors);
            self::files(source, files, &format!("{at}.{source}"), errors);
        }
    }
    let size = given("emptyDir").map_or("", |e| text(e, "sizeLimit"));
    if quantity::nanos(size).is_some_and(|n| n < 0) {
        let why = "SizeLimit field must be a valid resource quantity";
        let at = format!("{at}.emptyDir.sizeLimit");
        errors.push(FieldError::forbidden(at, why));
    }
    for (i, source) in given("projected")
        .map_or(&[][..], |p| list(p, "sources"))
        .iter()
        .enumerate()
    {
        let at = format!("{at}.projected.sources[{i}]");
        projected(source, &at, errors);
    }
    if let Some(ephemeral) = given("ephemeral") {
        let at = format!("{at}.ephemeral.volumeClaimTemplate");
        match ephemeral.get("volumeClaimTemplate") {
            Some(template) if template.is_object() => {
                storage::claim_template(template, &at, errors);
            }
            _ => errors.push(FieldError::required(at, "")),
        }
    }
}

fn projected(source: &Value, at: &str, errors: &mut Errors) {
    for kind in ["configMap", "secret", "downwardAPI"] {
        let Some(files) = source.get(kind).filter(|s| s.is_object()) else {
            continue;
        };
        let at = format!("{at}.{kind}");
        if kind != "downwardAPI" && text(files, "name").is_empty() {
            errors.push(FieldError::required(format!("{at}.name"), ""));
        }
        self::files(kind, files, &at, errors);
    }
    let token = source.get("serviceAccountToken").filter(|t| t.is_object());
    let Some(token) = token else { return };
    let at = format!("{at}.serviceAccountToken");
    if text(token, "path").is_empty() {
        errors.push(FieldError::required(format!("{at}.path"), ""));
    }
    let seconds = token.get("expirationSeconds").and_then(Value::as_i64);
    if let Some(seconds) = seconds.filter(|seconds| *seconds < 600) {
        let why = "may not specify a duration less than 10 minutes";
        let at = format!("{at}.expirationSeconds");
        errors.push(FieldError::invalid(at, json!(seconds), why));
    }
}

/// Which entries become files, and where.
fn files(kind: &str, source: &Value, at: &str, errors: &mut Errors) {
    for (i, item) in list(source, "items").iter().enumerate() {
        let here = format!("{at}.items[{i}]");
        rights(item, "mode", &here, errors);
        let (key, path) = (text(item, "key"), text(item, "path"));
        if kind == "downwardAPI" {
            told(item, at, errors);
        } else if key.is_empty() {
            errors.push(FieldError::required(format!("{here}.key"), ""));
        }
        let here = format!("{here}.path");
        if path.is_empty() {
            errors.push(FieldError::required(here.clone(), ""));
        }
        volume_sources::inside(path, &here, errors);
    }
}

/// What a file tells of the pod itself.
fn told(item: &Value, at: &str, errors: &mut Errors) {
    let given = |source: &str| item.get(source).filter(|s| s.is_object());
    match (given("fieldRef"), given("resourceFieldRef")) {
        (Some(field), None) => {
            environment::field(field, &format!("{at}.fieldRef"), &FIELDS, errors);
        }
        (None, Some(amount)) => {
            environment::amount(amount, &format!("{at}.resourceFieldRef"), errors);
        }
        (None, None) => {
            let why = "one of fieldRef and resourceFieldRef is required";
            errors.push(FieldError::required(at, why));
        }
        (Some(_), Some(_)) => {
            let why = "fieldRef and resourceFieldRef can not be specified simultaneously";
            errors.push(FieldError::invalid(at, json!("resource"), why));
        }
    }
}

fn rights(of: &Value, field: &str, at: &str, errors: &mut Errors) {
    let mode = of.get(field).and_then(Value::as_i64);
    if let Some(mode) = mode.filter(|mode| !(0..=0o777).contains(mode)) {
        let why = "must be a number between 0 and 0777 (octal), both inclusive";
        errors.push(FieldError::invalid(
            format!("{at}.{field}"),
            json!(mode),
            why,
        ));
    }
}
