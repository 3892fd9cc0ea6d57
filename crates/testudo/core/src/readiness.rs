//! How Clusters, StorageRepositories and DisasterConfigs say whether they can be used.

use farshore_common::{Note, conditions};
use farshore_testudo_api::meta::annotations::FORCE_DELETE;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};

/// Why something cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// In CamelCase.
    pub reason: &'static str,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Fault {
    /// A fault of this reason.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
        }
    }
}

/// Why an object that is being deleted stays, given who uses it as `Kind name`. It works as before meanwhile.
pub(super) fn deletion_blocked(users: &[String]) -> Option<String> {
    let named = farshore_common::words::list(users);
    (!users.is_empty()).then(|| format!("It is deleted once it is no longer used by {named}. To delete it at once, annotate it with {FORCE_DELETE}=true."))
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
    pub fn set(&mut self, type_: &str, holds: bool, reason: &str, message: &str) -> bool {
        let known = self
            .conditions
            .iter()
            .any(|c| c.type_ == type_ && c.reason == reason);
        conditions::set(
            self.conditions,
            type_,
            holds.into(),
            reason,
            message,
            self.generation,
            self.now,
        );
        !known
    }

    /// The condition Ready; `fine` is its message without a fault.
    pub fn ready(&mut self, fault: Option<&Fault>, fine: &str) {
        let note = match fault {
            Some(fault) => Note::warning(fault.reason, &fault.message),
            None => Note::normal("Ready", fine),
        };
        if self.set("Ready", fault.is_none(), &note.reason, &note.message) {
            self.notes.push(note);
        }
    }

    /// A condition that is there only while it has something to say.
    pub fn warn(&mut self, type_: &str, message: Option<String>) {
        let Some(message) = message else {
            return self.conditions.retain(|c| c.type_ != type_);
        };
        if self.set(type_, true, type_, &message) {
            self.notes.push(Note::warning(type_, message));
        }
    }
}
