//! How data that an earlier release stored becomes what this release would have stored.
//!
//! Each engine's `core` has its ordered list of [`Step`]s in its own `migrate`. Every reader opens what it reads with them, so
//! no other code meets an old format. See docs/development/releases.md.

mod writes;

use std::fmt;

use serde_json::Value;

pub use self::writes::{Patch, next_write};
use crate::object::{annotation, name};

/// The format that this release writes.
pub const FORMAT: i64 = 5;
/// The field in which a copy or a record names its format. Formats 1 to 4 lack it, and the steps tell them apart by their shape.
pub const FIELD: &str = "format";
/// The annotation in which a CRD names the format of its objects. A number in each object would cost a write for each, and
/// would travel through Git with its manifest.
pub const ANNOTATION: &str = "farshore.io/format";
/// The field manager of the writes that store a migrated object.
pub const MANAGER: &str = "farshore-migration";

/// One change of the stored form of a kind.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// One of the engine's own kinds.
    pub kind: &'static str,
    /// Texts of which the stored JSON has at least one if the step has anything to do. Other objects are not parsed for it.
    /// Without any, every object is.
    pub marks: &'static [&'static str],
    /// Changes the object. It must leave alone what it has changed before, what this release writes, and a new object.
    pub apply: fn(&mut Value),
}

/// What `kubectl dr install` reports about stored objects before it upgrades their operator.
#[derive(Clone, Copy, Debug)]
pub struct Notice {
    /// The plural of their kind.
    pub resource: &'static str,
    /// Whether it concerns an object, as that is stored.
    pub applies: fn(&Value) -> bool,
    /// What the upgrade means for the object.
    pub text: &'static str,
    /// Whether the upgrade is refused until no such object is left.
    pub blocks: bool,
}

/// Brings an object of this kind to the current format.
pub fn open(steps: &[Step], kind: &str, object: &mut Value) {
    for step in steps.iter().filter(|step| step.kind == kind) {
        (step.apply)(object);
    }
}

/// False if no step changes an object of this kind whose JSON is within the text.
pub fn may_apply(steps: &[Step], kind: &str, text: &str) -> bool {
    steps.iter().any(|step| {
        step.kind == kind
            && (step.marks.is_empty() || step.marks.iter().any(|mark| text.contains(mark)))
    })
}

/// As [`open`], from JSON text. None if the object is current already.
pub fn open_text(steps: &[Step], kind: &str, json: &str) -> Option<Value> {
    if !may_apply(steps, kind, json) {
        return None;
    }
    let stored: Value = serde_json::from_str(json).ok()?;
    let mut opened = stored.clone();
    open(steps, kind, &mut opened);
    (opened != stored).then_some(opened)
}

/// Opens each object with a `kind` and `metadata` in a document, at any depth.
pub fn open_within(steps: &[Step], document: &mut Value) {
    if let (Some(kind), true) = (document["kind"].as_str(), document["metadata"].is_object()) {
        let kind = kind.to_owned();
        return open(steps, &kind, document);
    }
    match document {
        Value::Object(fields) => fields
            .values_mut()
            .for_each(|field| open_within(steps, field)),
        Value::Array(items) => items.iter_mut().for_each(|item| open_within(steps, item)),
        _ => {}
    }
}

/// Data that a later release has written. It is neither read, nor overwritten, nor deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewerFormat(pub i64);

/// A clause after the name of the data: `has format 6, …`.
impl fmt::Display for NewerFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "has format {}, and this release reads formats 1 to {FORMAT}",
            self.0
        )
    }
}

/// Refuses a format that this release does not know. 0 stands for data that names none.
pub fn check(format: i64) -> Result<(), NewerFormat> {
    if format > FORMAT {
        return Err(NewerFormat(format));
    }
    Ok(())
}

/// The format of a CRD's objects. 0 if it names none.
pub fn format_of_crd(crd: &Value) -> i64 {
    annotation(crd, ANNOTATION).parse().unwrap_or(0)
}

/// Refuses a downgrade: the objects of this installed CRD may have fields that this release would erase.
pub fn check_crd(crd: &Value) -> Result<(), String> {
    check(format_of_crd(crd)).map_err(|newer| {
        format!(
            "CRD {} {newer}. A downgrade is not supported. Install the newer release again",
            name(crd)
        )
    })
}

/// Whether a hub takes a site's copy for its own, although the copy names no writer, as in format 1. Each engine then had its
/// own epoch, of which the hub has the `highest`. `wrote_it` compares the content with the hub's objects.
pub fn adopts_unsigned_copy(epoch: i64, highest: i64, wrote_it: impl FnOnce() -> bool) -> bool {
    epoch <= highest && wrote_it()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const RENAME: &[Step] = &[Step {
        kind: "Thing",
        marks: &["\"old\""],
        apply: |thing| {
            if let Some(value) = thing["spec"]
                .as_object_mut()
                .and_then(|it| it.remove("old"))
            {
                thing["spec"]["new"] = value;
            }
        },
    }];

    #[test]
    fn only_an_outdated_object_of_the_steps_kind_is_changed() {
        let opened = open_text(RENAME, "Thing", r#"{"spec": {"old": 1}}"#);
        assert_eq!(opened, Some(json!({"spec": {"new": 1}})));
        assert_eq!(open_text(RENAME, "Other", r#"{"spec": {"old": 1}}"#), None);
        assert_eq!(
            open_text(RENAME, "Thing", r#"{"spec": {"a": "old"}}"#),
            None
        );
    }

    #[test]
    fn the_objects_in_a_copy_are_opened() {
        let copy = |field: &str| json!({"all": [{"kind": "Thing", "metadata": {}, "spec": {field: 1}}], "old": 2});
        let mut stored = copy("old");
        open_within(RENAME, &mut stored);
        assert_eq!(stored, copy("new"));
    }

    #[test]
    fn a_newer_format_is_refused_by_name() {
        let crd = |format: i64| json!({"metadata": {"name": "things.example.com", "annotations": {ANNOTATION: format.to_string()}}});
        assert_eq!(check_crd(&json!({})), Ok(()));
        assert_eq!(check_crd(&crd(FORMAT)), Ok(()));
        let refusal = check_crd(&crd(99)).unwrap_err();
        assert!(refusal.starts_with("CRD things.example.com has format 99, "));
    }
}
