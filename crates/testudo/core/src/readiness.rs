//! Faults and conditions that several kinds report alike.

use farshore_common::conditions::Truth;
use farshore_common::{Cause, Note, ObjectRef, conditions, words};
use farshore_testudo_api::meta::annotations::FORCE_DELETE;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};

/// Why something cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// In CamelCase.
    pub reason: &'static str,
    /// What is wrong.
    pub cause: Cause,
    /// What to run, unless that is the command that describes the cause's object.
    pub command: Option<String>,
}

impl Fault {
    /// A fault of this reason.
    pub fn new(reason: &'static str, cause: impl Into<Cause>) -> Self {
        let cause = cause.into();
        Self {
            reason,
            cause,
            command: None,
        }
    }
}

/// A Cluster, by its full resource name: other operators have a kind `Cluster` too.
pub fn cluster_ref(name: &str) -> ObjectRef {
    ObjectRef::new("clusters.testudo.softcdata.com", "", name)
}

/// The cause of a failed read, with the Cluster as the object at fault.
pub fn unavailable(cluster: &str, cause: &Cause) -> Cause {
    Cause::new(cause.kind, words::unavailable(cluster, cause)).about(cluster_ref(cluster))
}

/// Why an object that is being deleted stays, given who uses it as `Kind name`. It works as before meanwhile.
pub(super) fn deletion_blocked(users: &[String]) -> Option<String> {
    let named = words::list(users);
    (!users.is_empty()).then(|| format!("Deletion is blocked: still used by {named}. To force it, add the annotation {FORCE_DELETE}=true."))
}

/// Sets the conditions of one object and notes what changes.
pub(super) struct Report<'a> {
    conditions: &'a mut Vec<Condition>,
    generation: Option<i64>,
    now: Timestamp,
    pub notes: Vec<Note>,
}

impl<'a> Report<'a> {
    pub fn new(conditions: &'a mut Vec<Condition>, of: &ObjectMeta, now: Timestamp) -> Self {
        Self {
            conditions,
            generation: of.generation,
            now,
            notes: Vec::new(),
        }
    }

    /// Returns whether the reason is new.
    pub fn set(&mut self, type_: &str, holds: impl Into<Truth>, reason: &str, text: &str) -> bool {
        let known = self
            .conditions
            .iter()
            .any(|c| c.type_ == type_ && c.reason == reason);
        conditions::set(
            self.conditions,
            type_,
            holds.into(),
            reason,
            text,
            self.generation,
            self.now,
        );
        !known
    }

    /// The condition Ready; `fine` is its message without a fault.
    pub fn ready(&mut self, fault: Option<&Fault>, fine: &str) {
        let note = match fault {
            Some(fault) => Note::warning(fault.reason, fault.cause.clone()),
            None => Note::normal("Ready", fine),
        };
        if self.set("Ready", fault.is_none(), &note.reason, &note.message) {
            self.notes.push(note);
        }
    }

    /// A condition that is present only while it has a message.
    pub fn warn(&mut self, type_: &str, message: Option<String>) {
        let Some(message) = message else {
            return self.conditions.retain(|c| c.type_ != type_);
        };
        if self.set(type_, true, type_, &message) {
            self.notes.push(Note::warning(type_, message));
        }
    }
}
