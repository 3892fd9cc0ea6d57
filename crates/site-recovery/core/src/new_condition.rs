//! What a check has found, before it becomes a condition of an object.

use farshore_common::conditions::{self, Truth};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// Whether and why something holds.
#[derive(Clone)]
pub(crate) struct NewCondition {
    pub truth: Truth,
    pub reason: String,
    pub message: String,
}

impl NewCondition {
    pub fn new(truth: Truth, reason: &str, message: impl Into<String>) -> Self {
        Self {
            truth,
            reason: reason.into(),
            message: message.into(),
        }
    }

    pub fn met(reason: &str, message: impl Into<String>) -> Self {
        Self::new(Truth::True, reason, message)
    }

    pub fn unmet(reason: &str, message: impl Into<String>) -> Self {
        Self::new(Truth::False, reason, message)
    }

    pub fn unknown(reason: &str, message: impl Into<String>) -> Self {
        Self::new(Truth::Unknown, reason, message)
    }

    /// Makes it the condition of this type.
    pub fn set(
        self,
        all: &mut Vec<Condition>,
        type_: &str,
        generation: Option<i64>,
        now: Timestamp,
    ) {
        let (reason, message) = (self.reason, self.message);
        conditions::set(all, type_, self.truth, reason, message, generation, now);
    }
}
