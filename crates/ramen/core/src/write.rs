//! One write to an object of the process's own cluster.

use farshore_common::kind::Kind;
use farshore_common::object::items;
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
fn aimed(at: &Value, mut patch: Value) -> Value {
    for key in ["name", "namespace", "resourceVersion"] {
        if let Some(value) = at["metadata"].get(key) {
            patch["metadata"][key] = value.clone();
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

    pub(super) fn patch(kind: Kind, of: &Value, patch: Value) -> Self {
        Self::Patch(kind, aimed(of, patch))
    }

    pub(super) fn status(kind: Kind, of: &Value, status: Value) -> Self {
        Self::PatchStatus(kind, aimed(of, json!({"status": status})))
    }

    pub(super) fn delete(kind: Kind, of: &Value) -> Self {
        Self::Delete(
            kind,
            aimed(of, json!({"metadata": {"uid": of["metadata"]["uid"]}})),
        )
    }
}

/// An object's finalizers, with or without this one.
pub(super) fn finalizers(of: &Value, finalizer: &str, wanted: bool) -> Value {
    let others = items(&of["metadata"]["finalizers"]).filter(|f| *f != finalizer);
    others
        .cloned()
        .chain(wanted.then(|| finalizer.into()))
        .collect()
}
