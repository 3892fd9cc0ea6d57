//! Where volumes are, those of pods and those for claims (pkg/apis/core/validation).

use serde_json::{Value, json};

use super::{one_of, text};
use crate::field_error::FieldError;
use crate::names::{self, NameRule};

type Errors = Vec<FieldError>;

/// The rules of the places that pods and PersistentVolumes can name alike.
pub(super) fn validate(volume: &Value, at: &str, errors: &mut Errors) {
    let given = |source: &str| volume.get(source).filter(|s| s.is_object());
    if let Some(host) = given("hostPath") {
        let at = format!("{at}.hostPath");
        let path = text(host, "path");
        if path.is_empty() {
            errors.push(FieldError::required(format!("{at}.path"), ""));
        }
        no_way_up(path, &format!("{at}.path"), errors);
        let kinds = [
            "",
            "BlockDevice",
            "CharDevice",
            "Directory",
            "DirectoryOrCreate",
            "File",
            "FileOrCreate",
            "Socket",
        ];
        let kind = text(host, "type");
        if !kind.is_empty() {
            one_of(&format!("{at}.type"), kind, &kinds, errors);
        }
    }
    if let Some(nfs) = given("nfs") {
        let path = text(nfs, "path");
        for field in ["server", "path"] {
            if text(nfs, field).is_empty() {
                errors.push(FieldError::required(format!("{at}.nfs.{field}"), ""));
            }
        }
        if !path.starts_with('/') {
            let why = "must be an absolute path";
            errors.push(FieldError::invalid(
                format!("{at}.nfs.path"),
                json!(path),
                why,
            ));
        }
    }
    if let Some(csi) = given("csi") {
        driver(text(csi, "driver"), &format!("{at}.csi.driver"), errors);
    }
}

fn driver(name: &str, at: &str, errors: &mut Errors) {
    if name.is_empty() {
        errors.push(FieldError::required(at, ""));
    }
    if name.len() > 63 {
        errors.push(FieldError::too_long(at, 63));
    }
    if let Some(why) = names::name_problem(NameRule::Subdomain, &name.to_lowercase()) {
        errors.push(FieldError::invalid(at, json!(name), why));
    }
}

/// Only a volume that is there before its pods has a handle, and secrets in any namespace.
pub(super) fn persistent_csi(csi: &Value, at: &str, errors: &mut Errors) {
    if text(csi, "volumeHandle").is_empty() {
        errors.push(FieldError::required(format!("{at}.volumeHandle"), ""));
    }
    for secret in [
        "controllerPublishSecretRef",
        "controllerExpandSecretRef",
        "nodePublishSecretRef",
        "nodeExpandSecretRef",
    ] {
        let Some(reference) = csi.get(secret).filter(|s| s.is_object()) else {
            continue;
        };
        for field in ["name", "namespace"] {
            if text(reference, field).is_empty() {
                errors.push(FieldError::required(format!("{at}.{secret}.{field}"), ""));
            }
        }
    }
}

pub(super) fn no_way_up(path: &str, at: &str, errors: &mut Errors) {
    if path.split('/').any(|part| part == "..") {
        errors.push(FieldError::invalid(
            at,
            json!(path),
            "must not contain '..'",
        ));
    }
}

/// A path inside of a volume.
pub(super) fn inside(path: &str, at: &str, errors: &mut Errors) {
    if path.starts_with('/') {
        let why = "must be a relative path";
        errors.push(FieldError::invalid(at, json!(path), why));
    }
    no_way_up(path, at, errors);
}
