//! What all Kubernetes objects have, whether they are typed or JSON. What is absent reads as empty.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kube::core::{Selector, SelectorExt};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::meta;

/// An object that the functions of this module can read.
pub trait Object {
    /// Its metadata.
    fn metadata(&self) -> Metadata<'_>;
    /// `status.phase`.
    fn phase(&self) -> &str;
}

/// The two forms of an object's metadata.
#[derive(Clone, Copy)]
pub enum Metadata<'a> {
    /// Of an object that we judge.
    Typed(&'a ObjectMeta),
    /// Of one that passes through, or whose kind is the user's choice.
    Json(&'a Value),
}

impl Object for Value {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Json(&self["metadata"])
    }

    fn phase(&self) -> &str {
        text(&self["status"]["phase"])
    }
}

impl Object for ObjectMeta {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(self)
    }

    fn phase(&self) -> &str {
        ""
    }
}

impl<T: Object + ?Sized> Object for &T {
    fn metadata(&self) -> Metadata<'_> {
        (**self).metadata()
    }

    fn phase(&self) -> &str {
        (**self).phase()
    }
}

/// A projection of an object that is also copied, so that the copy keeps the fields which the projection lacks.
#[derive(Clone, Debug, PartialEq)]
pub struct WithJson<T>(Arc<(T, Box<str>)>);

impl<T> WithJson<T> {
    /// The complete object.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.0.1).unwrap_or_default()
    }
}

impl<T> Deref for WithJson<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for WithJson<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // Caches keep it, and a JSON tree takes ten times the memory of its text.
        let json = Box::<serde_json::value::RawValue>::deserialize(from)?;
        let typed = serde_json::from_str(json.get()).map_err(D::Error::custom)?;
        Ok(Self(Arc::new((typed, json.into()))))
    }
}

impl<T: Object> Object for WithJson<T> {
    fn metadata(&self) -> Metadata<'_> {
        (**self).metadata()
    }

    fn phase(&self) -> &str {
        (**self).phase()
    }
}

/// A string; empty for anything else.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The items of a list; none for anything else.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl<'a> Metadata<'a> {
    fn field(self, key: &str, typed: fn(&ObjectMeta) -> &Option<String>) -> &'a str {
        match self {
            Self::Typed(meta) => typed(meta).as_deref().unwrap_or_default(),
            Self::Json(meta) => text(&meta[key]),
        }
    }
}

/// `metadata.name`.
pub fn name(object: &(impl Object + ?Sized)) -> &str {
    object.metadata().field("name", |meta| &meta.name)
}

/// `metadata.namespace`.
pub fn namespace(object: &(impl Object + ?Sized)) -> &str {
    object.metadata().field("namespace", |meta| &meta.namespace)
}

/// `metadata.uid`.
pub fn uid(object: &(impl Object + ?Sized)) -> &str {
    object.metadata().field("uid", |meta| &meta.uid)
}

/// `metadata.resourceVersion`.
pub fn resource_version(object: &dyn Object) -> &str {
    (object.metadata()).field("resourceVersion", |meta| &meta.resource_version)
}

/// `namespace/name`.
pub fn path(object: &(impl Object + ?Sized)) -> String {
    format!("{}/{}", namespace(object), name(object))
}

/// All labels.
pub fn labels(object: &dyn Object) -> Cow<'_, BTreeMap<String, String>> {
    match object.metadata() {
        Metadata::Typed(meta) => meta.labels.as_ref().map(Cow::Borrowed),
        Metadata::Json(meta) => Deserialize::deserialize(&meta["labels"]).ok(),
    }
    .unwrap_or_default()
}

/// A label.
pub fn label<'a>(object: &'a dyn Object, key: &str) -> &'a str {
    match object.metadata() {
        Metadata::Typed(meta) => meta::label(meta, key),
        Metadata::Json(meta) => text(&meta["labels"][key]),
    }
}

/// An annotation.
pub fn annotation<'a>(object: &'a dyn Object, key: &str) -> &'a str {
    match object.metadata() {
        Metadata::Typed(meta) => meta::annotation(meta, key),
        Metadata::Json(meta) => text(&meta["annotations"][key]),
    }
}

/// Its finalizers.
pub fn finalizers(object: &dyn Object) -> Vec<&str> {
    match object.metadata() {
        Metadata::Typed(meta) => (meta.finalizers.iter().flatten())
            .map(String::as_str)
            .collect(),
        Metadata::Json(meta) => items(&meta["finalizers"]).map(text).collect(),
    }
}

/// Whether it has this finalizer.
pub fn has_finalizer(object: &dyn Object, finalizer: &str) -> bool {
    finalizers(object).contains(&finalizer)
}

/// `status.phase`.
pub fn phase(object: &(impl Object + ?Sized)) -> &str {
    object.phase()
}

/// When it was created.
pub fn creation_time(object: &dyn Object) -> Option<Timestamp> {
    match object.metadata() {
        Metadata::Typed(meta) => meta.creation_timestamp.as_ref().map(|at| at.0),
        Metadata::Json(meta) => text(&meta["creationTimestamp"]).parse().ok(),
    }
}

/// When its grace period ends, if it is being deleted.
pub fn deletion_time(object: &dyn Object) -> Option<Timestamp> {
    match object.metadata() {
        Metadata::Typed(meta) => meta.deletion_timestamp.as_ref().map(|at| at.0),
        Metadata::Json(meta) => text(&meta["deletionTimestamp"]).parse().ok(),
    }
}

/// Whether it is being deleted.
pub fn is_deleted(object: &(impl Object + ?Sized)) -> bool {
    match object.metadata() {
        Metadata::Typed(meta) => meta.deletion_timestamp.is_some(),
        Metadata::Json(meta) => meta["deletionTimestamp"].is_string(),
    }
}

/// An entry of `metadata.ownerReferences`.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    pub api_version: &'a str,
    pub kind: &'a str,
    pub name: &'a str,
    pub uid: &'a str,
    pub is_controller: bool,
}

/// Its owners.
pub fn owners(object: &dyn Object) -> Vec<Owner<'_>> {
    match object.metadata() {
        Metadata::Typed(meta) => (meta.owner_references.iter().flatten())
            .map(|owner| Owner {
                api_version: &owner.api_version,
                kind: &owner.kind,
                name: &owner.name,
                uid: &owner.uid,
                is_controller: owner.controller == Some(true),
            })
            .collect(),
        Metadata::Json(meta) => items(&meta["ownerReferences"])
            .map(|owner| Owner {
                api_version: text(&owner["apiVersion"]),
                kind: text(&owner["kind"]),
                name: text(&owner["name"]),
                uid: text(&owner["uid"]),
                is_controller: owner["controller"] == true,
            })
            .collect(),
    }
}

/// The owner that controls it.
pub fn controller(object: &dyn Object) -> Option<Owner<'_>> {
    owners(object).into_iter().find(|owner| owner.is_controller)
}

/// Whether an object of this kind owns it.
pub fn is_owned_by(object: &dyn Object, kind: &str) -> bool {
    owners(object).iter().any(|owner| owner.kind == kind)
}

/// The object of this name.
pub fn find<'a, T: Object>(objects: &'a [T], in_namespace: &str, named: &str) -> Option<&'a T> {
    objects
        .iter()
        .find(|o| namespace(o) == in_namespace && name(o) == named)
}

/// Whether a pod or a VM instance has run to its end.
pub fn has_finished(object: &dyn Object) -> bool {
    matches!(object.phase(), "Succeeded" | "Failed")
}

/// The condition of this type, if it is True.
pub fn true_condition<'a>(object: &'a Value, type_: &str) -> Option<&'a Value> {
    items(&object["status"]["conditions"]).find(|c| c["type"] == type_ && c["status"] == "True")
}

/// The names that the manifest of a pod, or a template of one, has for a PVC.
pub fn volumes_of<'a>(pod: &'a Value, claim: &'a str) -> impl Iterator<Item = &'a str> {
    items(&pod["spec"]["volumes"])
        .filter(move |volume| volume["persistentVolumeClaim"]["claimName"] == claim)
        .map(|volume| text(&volume["name"]))
}

/// Whether a selector selects it. An invalid one selects nothing.
pub fn matches(selector: &LabelSelector, object: &dyn Object) -> bool {
    Selector::try_from(selector.clone()).is_ok_and(|selector| selector.matches(&labels(object)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::projection::Claim;

    fn claim() -> Value {
        json!({
            "metadata": {
                "namespace": "shop", "name": "data", "uid": "1", "resourceVersion": "7",
                "labels": {"app": "db"}, "annotations": {"note": "x"}, "finalizers": ["keep"],
                "creationTimestamp": "1970-01-01T00:00:01Z", "deletionTimestamp": "1970-01-01T00:00:02Z",
                "ownerReferences": [{"kind": "Job"}, {"apiVersion": "v1", "kind": "Pod", "name": "db", "uid": "2", "controller": true}],
            },
            "spec": {"volumeName": "pv", "fieldOfALaterKubernetes": [1]},
            "status": {"phase": "Bound"},
        })
    }

    #[test]
    fn a_projection_reads_as_its_json_does() {
        let (json, typed) = (claim(), Claim::deserialize(claim()).unwrap());
        for it in [&json as &dyn Object, &typed] {
            let texts = [
                uid(it),
                resource_version(it),
                label(it, "app"),
                annotation(it, "note"),
                phase(it),
            ];
            assert_eq!(texts, ["1", "7", "db", "x", "Bound"]);
            assert_eq!((path(it), labels(it).len()), ("shop/data".into(), 1));
            let times = [creation_time(it), deletion_time(it)];
            assert_eq!(times.map(|at| at.unwrap().as_second()), [1, 2]);
            assert!(is_deleted(it) && has_finalizer(it, "keep") && is_owned_by(it, "Job"));
            let by = controller(it).unwrap();
            assert_eq!(
                [by.api_version, by.kind, by.name, by.uid],
                ["v1", "Pod", "db", "2"]
            );
        }
    }

    #[test]
    fn a_copy_keeps_the_fields_that_the_projection_lacks() {
        let read: WithJson<Claim> = serde_json::from_str(&claim().to_string()).unwrap();
        assert_eq!(
            (read.spec.volume_name.as_str(), read.json()),
            ("pv", claim())
        );
    }
}
