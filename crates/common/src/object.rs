//! Reading Kubernetes objects that are JSON.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt};
use serde::Deserialize;
use serde_json::Value;

/// A string; empty for anything else.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The items of a list; none for anything else.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// `metadata.name`.
pub fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

/// `metadata.namespace`.
pub fn namespace(object: &Value) -> &str {
    text(&object["metadata"]["namespace"])
}

/// `namespace/name`.
pub fn path(object: &Value) -> String {
    format!("{}/{}", namespace(object), name(object))
}

/// A label; empty if it is absent.
pub fn label<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["labels"][key])
}

/// An annotation; empty if it is absent.
pub fn annotation<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["annotations"][key])
}

/// Whether it has this finalizer.
pub fn has_finalizer(object: &Value, finalizer: &str) -> bool {
    items(&object["metadata"]["finalizers"]).any(|f| f == finalizer)
}

/// `status.phase`.
pub fn phase(object: &Value) -> &str {
    text(&object["status"]["phase"])
}

/// Whether it is being deleted.
pub fn is_deleted(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

/// Whether an object of this kind owns it.
pub fn is_owned_by(object: &Value, kind: &str) -> bool {
    items(&object["metadata"]["ownerReferences"]).any(|owner| owner["kind"] == kind)
}

/// The object of this name.
pub fn find<'a>(objects: &'a [Value], in_namespace: &str, named: &str) -> Option<&'a Value> {
    objects
        .iter()
        .find(|o| namespace(o) == in_namespace && name(o) == named)
}

/// Whether a pod has run to its end.
pub fn has_finished(pod: &Value) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

/// The names that a pod, or a template of one, has for a PVC.
pub fn volumes_of<'a>(pod: &'a Value, claim: &'a str) -> impl Iterator<Item = &'a str> {
    items(&pod["spec"]["volumes"])
        .filter(move |volume| volume["persistentVolumeClaim"]["claimName"] == claim)
        .map(|volume| text(&volume["name"]))
}

/// Whether a selector selects it. An invalid one selects nothing.
pub fn matches(selector: &LabelSelector, object: &Value) -> bool {
    let labels = Deserialize::deserialize(&object["metadata"]["labels"]).unwrap_or_default();
    Selector::try_from(selector.clone()).is_ok_and(|selector| selector.matches(&labels))
}
