//! The conditions of one decision. A condition's observedGeneration moves only when the decision sets it: one that was
//! not evaluated keeps its old generation, and whoever reads it takes it for unknown.

use farshore_common::conditions::{self, Truth};
use farshore_common::words::Wait;
use farshore_ramen_api::conditions::UNSUPPORTED;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

pub(super) struct Report {
    pub conditions: Vec<Condition>,
    pub generation: Option<i64>,
    pub now: Timestamp,
}

impl Report {
    pub fn new(conditions: &[Condition], generation: Option<i64>, now: Timestamp) -> Self {
        Self {
            conditions: conditions.into(),
            generation,
            now,
        }
    }

    pub fn say(
        &mut self,
        type_: &str,
        truth: impl Into<Truth>,
        reason: &str,
        message: impl Into<String>,
    ) {
        conditions::set(
            &mut self.conditions,
            type_,
            truth.into(),
            reason,
            message,
            self.generation,
            self.now,
        );
    }

    /// Sets a condition whose message says since when it has this value, and why the last attempt failed.
    pub fn wait(
        &mut self,
        type_: &str,
        truth: impl Into<Truth>,
        reason: &str,
        wait: Wait,
        trouble: Option<&str>,
    ) {
        let truth = truth.into();
        let old =
            conditions::get(&self.conditions, type_).filter(|old| old.status == truth.as_str());
        let since = wait
            .since
            .or(old.map(|old| old.last_transition_time.0))
            .or(Some(self.now));
        self.say(type_, truth, reason, Wait { since, ..wait }.after(trouble));
    }

    /// Sets a condition that is not there yet.
    pub fn begin(&mut self, type_: &str, truth: Truth, reason: &str, message: &str) {
        if conditions::get(&self.conditions, type_).is_none() {
            self.say(type_, truth, reason, message);
        }
    }

    pub fn drop(&mut self, type_: &str) {
        conditions::remove(&mut self.conditions, type_);
    }

    /// Names the fields that are set and have no effect.
    pub fn unsupported(&mut self, fields: &[(&str, bool)]) {
        let set: Vec<&str> = fields
            .iter()
            .filter(|(_, set)| *set)
            .map(|(field, _)| *field)
            .collect();
        if set.is_empty() {
            return self.drop(UNSUPPORTED);
        }
        let message = format!(
            "Without effect: {}. Only PVs and PVCs are protected, by the storage's own replication; deploy everything else from Git",
            set.join(", ")
        );
        self.say(UNSUPPORTED, true, "FieldsIgnored", message);
    }
}

/// A condition, if it was evaluated for this generation.
pub(super) fn current<'a>(
    all: &'a [Condition],
    type_: &str,
    generation: Option<i64>,
) -> Option<&'a Condition> {
    conditions::get(all, type_).filter(|condition| condition.observed_generation == generation)
}

/// Whether a condition is True for this generation.
pub(super) fn holds(all: &[Condition], type_: &str, generation: Option<i64>) -> bool {
    current(all, type_, generation).is_some_and(|condition| condition.status == "True")
}
