//! Where containers have the volumes of their pod (pkg/apis/core/validation).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{list, one_of, security, text, volume_sources};
use crate::field_error::FieldError;

type Errors = Vec<FieldError>;

/// The rules of what a container mounts of these volumes.
pub(super) fn validate(container: &Value, at: &str, volumes: &BTreeSet<&str>, errors: &mut Errors) {
    for (list_name, place) in [
        ("volumeMounts", "mountPath"),
        ("volumeDevices", "devicePath"),
    ] {
        let mounts = list(container, list_name);
        for (n, mount) in mounts.iter().enumerate() {
            let at = format!("{at}.{list_name}[{n}]");
            named(mount, &at, volumes, errors);
            let twice = |m: &Value| text(m, "name") == text(mount, "name");
            if place == "devicePath" && mounts[..n].iter().any(twice) {
                let (at, name) = (format!("{at}.name"), json!(text(mount, "name")));
                errors.push(FieldError::invalid(at, name, "must be unique"));
            }
            let path = text(mount, place);
            let at = format!("{at}.{place}");
            if path.is_empty() {
                errors.push(FieldError::required(at, ""));
            } else if mounts[..n].iter().any(|m| text(m, place) == path) {
                errors.push(FieldError::invalid(at, json!(path), "must be unique"));
            }
        }
    }
    for (n, mount) in list(container, "volumeMounts").iter().enumerate() {
        let (part, computed) = (text(mount, "subPath"), text(mount, "subPathExpr"));
        if !part.is_empty() && !computed.is_empty() {
            let why = "subPathExpr and subPath are mutually exclusive";
            let at = format!("{at}.volumeMounts[{n}].subPathExpr");
            errors.push(FieldError::invalid(at, json!(computed), why));
        }
        // Kubernetes does not say which of the mounts it is.
        let at = format!("{at}.volumeMounts");
        volume_sources::inside(part, &format!("{at}.subPath"), errors);
        volume_sources::inside(computed, &format!("{at}.subPathExpr"), errors);
        propagation(mount, container, &at, errors);
    }
}

fn named(mount: &Value, at: &str, volumes: &BTreeSet<&str>, errors: &mut Errors) {
    let name = text(mount, "name");
    let at = format!("{at}.name");
    if name.is_empty() {
        errors.push(FieldError::required(at, ""));
    } else if !volumes.contains(name) {
        errors.push(FieldError::not_found(at, json!(name)));
    }
}

/// Whether others see what is mounted inside.
fn propagation(mount: &Value, container: &Value, at: &str, errors: &mut Errors) {
    let ways = ["Bidirectional", "HostToContainer", "None"];
    let way = text(mount, "mountPropagation");
    let at = format!("{at}.mountPropagation");
    if way == "Bidirectional" && !security::is_privileged(container) {
        let why = "Bidirectional mount propagation is available only to privileged containers";
        errors.push(FieldError::forbidden(at, why));
    } else if !way.is_empty() {
        one_of(&at, way, &ways, errors);
    }
}
