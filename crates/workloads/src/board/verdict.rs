//! The health of a row: a short state, and the operator's own message.

use farshore_common::conditions;
use farshore_site_recovery_core::explain::symptom::Symptom;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::response_types;

response_types! {
    /// The severity, worst first.
    #[derive(Copy, Eq, PartialOrd, Ord)]
    pub enum Health {
        /// The workload is down, or its data is being damaged.
        Critical,
        /// The state cannot be determined.
        Unknown,
        /// The workload runs, but is not fully protected.
        Warning,
        /// An operation is in progress.
        Busy,
        Ok,
    }

    /// The health of an object.
    pub struct Verdict {
        pub health: Health,
        /// A short label for display. Its wording may change.
        pub state: String,
        /// The cause and the next step.
        pub message: Option<String>,
        pub since: Option<Time>,
    }
}

impl Health {
    /// A verdict of this health.
    pub fn is(self, state: impl ToString) -> Verdict {
        Verdict {
            health: self,
            state: state.to_string(),
            message: None,
            since: None,
        }
    }
}

impl Verdict {
    /// The same cause under another label, as when a workload shows what has happened to its site.
    pub(crate) fn named(mut self, state: &str) -> Self {
        self.state = state.into();
        self
    }

    pub(crate) fn by_any(self, trouble: Option<impl Into<Symptom>>) -> Self {
        trouble.into_iter().fold(self, Self::by)
    }

    /// With this message.
    pub fn because(self, message: impl Into<Option<String>>) -> Self {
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
pub fn met<'a>(all: &'a [Condition], types: &[&str]) -> Option<&'a Condition> {
    types
        .iter()
        .find_map(|type_| conditions::get(all, type_).filter(|c| c.status == "True"))
}

/// The first of these conditions that is there and not True.
pub fn unmet<'a>(all: &'a [Condition], types: &[&str]) -> Option<&'a Condition> {
    types
        .iter()
        .find_map(|type_| conditions::get(all, type_).filter(|c| c.status != "True"))
}
