//! The built-in rules that keep the application from running on a standby.

use std::collections::BTreeMap;

use farshore_testudo_api::restore_policy::{
    FieldMatch, JsonPatch, ModifierConditions, ResourceModifierRule,
};
use serde_json::json;

/// The image of a trafficless pod, unless the DataSync names another.
pub(crate) const DEFAULT_IMAGE: &str = "docker.io/library/busybox:1.36";

pub(super) const LABELS: &str = "/metadata/labels";
pub(super) const IMAGE: &str = "/spec/containers/0/image";
pub(super) const COMMAND: &str = "/spec/containers/0/command";

/// A patch with a value.
pub fn patch(operation: &str, path: &str, value: &str) -> JsonPatch {
    JsonPatch {
        operation: operation.into(),
        path: path.into(),
        from: None,
        value: Some(value.into()),
    }
}

/// A patch that sets an annotation.
pub(crate) fn annotate(key: &str, value: &str) -> JsonPatch {
    let path = format!("/metadata/annotations/{}", key.replace('/', "~1"));
    patch("add", &path, value)
}

/// A rule for every object of a resource.
pub fn rule(group_resource: &str, patches: Vec<JsonPatch>) -> ResourceModifierRule {
    let conditions = ModifierConditions {
        group_resource: group_resource.into(),
        ..Default::default()
    };
    ResourceModifierRule {
        conditions,
        patches,
    }
}

/// A rule that patches a field only where it has the value `was`.
pub(crate) fn rule_if(group_resource: &str, was: &str, patch: JsonPatch) -> ResourceModifierRule {
    let (path, value) = (patch.path.clone(), was.into());
    let mut rule = rule(group_resource, vec![patch]);
    rule.conditions.matches = vec![FieldMatch { path, value }];
    rule
}

/// Turns every pod into one that only holds its volumes. Its labels are `trafficless=true` and `labels`.
pub fn trafficless(
    image: &str,
    command: &[String],
    labels: &BTreeMap<String, String>,
) -> ResourceModifierRule {
    let mut labels = json!(labels);
    labels["trafficless"] = "true".into();
    rule(
        "pods",
        vec![
            patch("add", LABELS, &labels.to_string()),
            patch("add", "/metadata/ownerReferences", "[]"),
            patch("replace", IMAGE, image),
            patch("add", COMMAND, &json!(command).to_string()),
        ],
    )
}

/// Lets the claims of these namespaces bind anew. Velero matches namespaces before it maps them.
pub fn volume_name_cleanup(namespaces: &[String]) -> ResourceModifierRule {
    let remove = JsonPatch {
        value: None,
        ..patch("remove", "/spec/volumeName", "")
    };
    let mut rule = rule("persistentvolumeclaims", vec![remove]);
    rule.conditions.namespaces = namespaces.to_vec();
    rule
}
