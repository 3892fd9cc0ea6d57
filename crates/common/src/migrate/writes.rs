//! The writes that store a migrated object. A process may be killed after any of them, so their order loses nothing: a value
//! is stored in its new place before it leaves the old one.

use serde_json::{Value, json};

use crate::merge_patch::difference;

/// A merge patch, which is a conflict if the object has changed since it was read.
#[derive(Clone, Debug, PartialEq)]
pub enum Patch {
    /// Of the spec and the metadata.
    Object(Value),
    /// Of the status.
    Status(Value),
}

/// The next write that brings the `stored` object closer to its `opened` form. None if they are equal.
///
/// The spec comes before the status, which may record that the spec is migrated. Annotations are removed last, because the
/// status may take their content.
pub fn next_write(stored: &Value, opened: &Value) -> Option<Patch> {
    let mut patch = difference(stored, opened)?;
    let status = patch.as_object_mut()?.remove("status");
    let version = &stored["metadata"]["resourceVersion"];
    if let Some(status) = status {
        if let Some(Value::Object(metadata)) = patch.get_mut("metadata") {
            if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
                annotations.retain(|_, value| !value.is_null());
            }
            metadata.retain(|key, value| key != "annotations" || has_fields(value));
        }
        if !patch.as_object()?.values().any(has_fields) {
            let patch = json!({"metadata": {"resourceVersion": version}, "status": status});
            return Some(Patch::Status(patch));
        }
    }
    patch["metadata"]["resourceVersion"] = version.clone();
    Some(Patch::Object(patch))
}

fn has_fields(patch: &Value) -> bool {
    patch.as_object().is_some_and(|fields| !fields.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thing(annotations: Value, spec: Value, status: Value) -> Value {
        json!({"metadata": {"resourceVersion": "7", "annotations": annotations}, "spec": spec, "status": status})
    }

    #[test]
    fn the_spec_is_written_before_the_status_and_an_annotation_is_removed_last() {
        let (note, none) = (json!({"note": "1"}), json!({}));
        let (spec, status) = (json!({"a": 1}), json!({"note": 1}));
        let opened = thing(none.clone(), spec.clone(), status.clone());
        let next = |stored: Value| next_write(&stored, &opened);
        assert_eq!(
            next(thing(note.clone(), none.clone(), none.clone())),
            Some(Patch::Object(
                json!({"metadata": {"resourceVersion": "7"}, "spec": spec})
            ))
        );
        assert_eq!(
            next(thing(note.clone(), spec.clone(), none)),
            Some(Patch::Status(
                json!({"metadata": {"resourceVersion": "7"}, "status": status})
            ))
        );
        assert_eq!(
            next(thing(note, spec, status)),
            Some(Patch::Object(
                json!({"metadata": {"resourceVersion": "7", "annotations": {"note": null}}})
            ))
        );
        assert_eq!(next(opened.clone()), None);
    }
}
