//! How something is, in one word and one sentence. The sentence is the operator's own: there is no second wording.

use farshore_common::conditions;
use farshore_site_recovery_core::explain::symptom::Symptom;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::rows::sent;

sent! {
    /// How urgent something is, the worst first.
    #[derive(Copy, Eq, PartialOrd, Ord)]
    pub enum Health {
        /// It does not run, or its data is being damaged.
        Critical,
        /// Nobody can tell.
        Unknown,
        /// It runs, and a disaster would cost more than it should.
        Warning,
        /// Work that was asked for is under way.
        Busy,
        Ok,
    }

    /// How something is.
    pub struct Verdict {
        pub health: Health,
        /// In a word or two.
        pub state: String,
        /// Why, and what to do.
        pub message: Option<String>,
        pub since: Option<Time>,
    }
}

impl Health {
    pub(crate) fn is(self, state: impl ToString) -> Verdict {
        Verdict {
            health: self,
            state: state.to_string(),
            message: None,
            since: None,
        }
    }
}

impl Verdict {
    pub(crate) fn because(self, message: impl Into<Option<String>>) -> Self {
        Self {
            message: message.into(),
            ..self
        }
    }

    pub(crate) fn since(self, time: impl Into<Option<Timestamp>>) -> Self {
        Self {
            since: time.into().map(Time),
            ..self
        }
    }

    pub(crate) fn by(self, trouble: impl Into<Symptom>) -> Self {
        let trouble = trouble.into();
        self.because(trouble.what).since(trouble.since)
    }
}

/// The first of these conditions that is True.
pub(crate) fn met<'a>(all: &'a [Condition], types: &[&str]) -> Option<&'a Condition> {
    types
        .iter()
        .find_map(|type_| conditions::get(all, type_).filter(|c| c.status == "True"))
}

/// The first of these conditions that is there and not True.
pub(crate) fn unmet<'a>(all: &'a [Condition], types: &[&str]) -> Option<&'a Condition> {
    types
        .iter()
        .find_map(|type_| conditions::get(all, type_).filter(|c| c.status != "True"))
}
