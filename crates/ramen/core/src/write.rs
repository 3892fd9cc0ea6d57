//! One write to an object of the process's own cluster.

use farshore_common::kind::Kind;
use farshore_common::object::{self, Object, name, namespace, resource_version, uid};
use serde_json::{Value, json};

/// One request. `of` is the object as it was observed: the request fails if somebody has written since.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// Creates this manifest. It is no error if the object exists.
    Create(Kind, Value),
    /// A merge patch, with the object's name and version in it.
    Patch(Kind, Value),
    /// The same, to the status.
    PatchStatus(Kind, Value),
    /// Deletes the object with this name and UID.
    Delete(Kind, Value),
}

/// A patch that names its object, and holds for the version that was observed only.
fn aimed(at: &dyn Object, mut patch: Value) -> Value {
    let values = [name(at), namespace(at), resource_version(at)];
    for (key, value) in ["name", "namespace", "resourceVersion"]
        .into_iter()
        .zip(values)
    {
        if !value.is_empty() {
            patch["metadata"][key] = value.into();
        }
    }
    patch
}

impl Write {
    pub(super) fn create(kind: Kind, mut manifest: Value) -> Self {
        manifest["apiVersion"] = json!(kind.api_version);
        manifest["kind"] = json!(kind.kind);
        Self::Create(kind, manifest)
    }

    pub(super) fn patch(kind: Kind, of: &dyn Object, patch: Value) -> Self {
        Self::Patch(kind, aimed(of, patch))
    }

    pub(super) fn status(kind: Kind, of: &Value, status: Value) -> Self {
        Self::PatchStatus(kind, aimed(of, json!({"status": status})))
    }

    pub(super) fn finalizers(kind: Kind, of: &dyn Object, all: Value) -> Self {
        Self::patch(kind, of, json!({"metadata": {"finalizers": all}}))
    }

    pub(super) fn delete(kind: Kind, of: &dyn Object) -> Self {
        Self::Delete(kind, aimed(of, json!({"metadata": {"uid": uid(of)}})))
    }
}

/// An object's finalizers, with or without this one.
pub(super) fn finalizers(of: &dyn Object, finalizer: &str, wanted: bool) -> Value {
    let others = object::finalizers(of)
        .into_iter()
        .filter(|f| *f != finalizer);
    others.chain(wanted.then_some(finalizer)).collect()
}
