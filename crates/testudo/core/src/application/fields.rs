//! Stops a custom resource by its `holdKinds[].fields`. The write that sets them also notes what they were.

use farshore_common::object::annotation;
use farshore_testudo_api::hold_kinds::HoldField;
use farshore_testudo_api::meta::annotations::ORIGINAL_FIELDS;
use farshore_testudo_api::restore_policy::JsonPatch;
use serde_json::{Value, json};

use crate::modifiers::system::{annotate, patch};
use crate::modifiers::value_at;

/// The fields of one kind.
pub(crate) struct HoldFields(pub(super) Vec<HoldField>);

impl HoldFields {
    /// Whether they keep the object stopped.
    pub(super) fn are_set(&self, object: &Value) -> bool {
        (self.0.iter()).all(|field| field.standby_only || *current(field, object) == held(field))
    }

    /// Whether the operator ignores the stopped object. None if no field makes it.
    pub(super) fn is_ignored(&self, object: &Value) -> Option<bool> {
        let all_set = self.0.iter().all(|it| *current(it, object) == held(it));
        self.0.iter().any(|it| it.standby_only).then_some(all_set)
    }

    /// The values with which the object runs, by their paths. Null stands for an absent field.
    fn originals(&self, object: &Value) -> Value {
        let noted: Value =
            serde_json::from_str(annotation(object, ORIGINAL_FIELDS)).unwrap_or_default();
        let all = self.0.iter().map(|field| {
            let now = current(field, object);
            // One of several fields can have its held value by the owner's choice.
            let is_own = *now != held(field) || (noted.is_null() && !self.are_set(object));
            let original = if is_own { now } else { &noted[&field.path] };
            (field.path.clone(), original.clone())
        });
        Value::Object(all.collect())
    }

    /// What a restore changes in this object of a backup.
    pub fn for_standby(&self, object: &Value) -> Vec<JsonPatch> {
        let mut originals = self.originals(object);
        // The source's pods run on while their operator ignores them. The standby's would never start.
        for field in &self.0 {
            if field.standby_only && originals[&field.path] == held(field) {
                originals[&field.path] = Value::Null;
            }
        }
        let note = annotate(ORIGINAL_FIELDS, &originals.to_string());
        let fields = self.0.iter().map(|it| patch("add", &it.path, &it.value));
        fields.chain([note]).collect()
    }

    /// The merge patch that stops a running object, and with `ignore` also sets the fields of a standby.
    pub(super) fn hold(&self, object: &Value, ignore: bool) -> Value {
        let note = self.originals(object).to_string();
        let mut patch = json!({"metadata": {"annotations": {ORIGINAL_FIELDS: note}}});
        for field in self.0.iter().filter(|field| ignore || !field.standby_only) {
            set(&mut patch, &field.path, held(field));
        }
        patch
    }

    /// The merge patch that returns an object to its operator. Unless it `runs`, it stays stopped.
    pub(super) fn release(&self, object: &Value, runs: bool) -> Value {
        let originals = self.originals(object);
        let mut patch = json!({"metadata": {"annotations": {ORIGINAL_FIELDS: null}}});
        for field in self.0.iter().filter(|field| runs || field.standby_only) {
            set(&mut patch, &field.path, originals[&field.path].clone());
        }
        patch
    }
}

fn held(field: &HoldField) -> Value {
    value_at(&field.path, &field.value)
}

fn current<'a>(field: &HoldField, object: &'a Value) -> &'a Value {
    object.pointer(&field.path).unwrap_or(&Value::Null)
}

/// Puts a value at a JSON pointer, with the parents that it needs.
pub(super) fn set(patch: &mut Value, pointer: &str, value: Value) {
    let mut at = patch;
    for key in pointer.split('/').skip(1) {
        if !at.is_object() {
            *at = json!({});
        }
        at = &mut at[key.replace("~1", "/").replace("~0", "~")];
    }
    *at = value;
}
